package autounseal

import (
	"encoding/binary"

	"github.com/lockstep-kms/lockstep/storage"
)

// EncodeOperatorSeal encodes the report that tells other members whether an operator has sealed the whole cluster. The
// report is one flag byte, followed by the time at which the flag last changed.
func EncodeOperatorSeal(h storage.OperatorSeal) []byte {
	sealed := byte(0)
	if h.Cluster {
		sealed = 1
	}
	return binary.BigEndian.AppendUint64([]byte{sealed}, uint64(h.At))
}

// MergeOperatorSeal merges into h the reports of other members, encoded by EncodeOperatorSeal. The most recent report
// wins.
func MergeOperatorSeal(h storage.OperatorSeal, told [][]byte) storage.OperatorSeal {
	for _, t := range told {
		if len(t) != 9 || t[0] > 1 {
			continue
		}
		if at := int64(binary.BigEndian.Uint64(t[1:])); at > h.At || at == h.At && t[0] == 1 {
			h.Cluster, h.At = t[0] == 1, at
		}
	}
	return h
}

// Seal returns a function that updates a storage.OperatorSeal to say that an operator has sealed the node. If cluster
// is true, the function also records that the whole cluster was sealed, and when.
func Seal(cluster bool, now int64) func(storage.OperatorSeal) storage.OperatorSeal {
	return func(h storage.OperatorSeal) storage.OperatorSeal {
		h.Node, h.Damaged = true, false
		if cluster {
			h.Cluster, h.At = true, max(now, h.At+1)
		}
		return h
	}
}

// Unseal returns a function that updates a storage.OperatorSeal to say that key shares unsealed the node at the given
// time.
func Unseal(now int64) func(storage.OperatorSeal) storage.OperatorSeal {
	return func(h storage.OperatorSeal) storage.OperatorSeal {
		if h.Cluster {
			h.Cluster, h.At = false, max(now, h.At+1)
		}
		h.Node, h.Damaged = false, false
		return h
	}
}

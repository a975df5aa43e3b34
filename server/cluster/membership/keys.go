package membership

import (
	"bytes"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

// keysRecord lists the former certificate keys and the next key of one node. It is stored as a record of kind node, and
// Name is "~" followed by the node's name. A key of a removed node is refused under any node name.
//
//	{0: schema 1, 1: "~" and the node's name, 11: [{1: key hash, 2: removed}, ...], 12: key hash}
//
// The id is not a valid node name, so release 1 keeps the record and ignores it.
type keysRecord struct {
	Schema uint8       `cbor:"0,keyasint"`
	Name   string      `cbor:"1,keyasint"`
	Keys   []formerKey `cbor:"11,keyasint"`           // oldest first
	Next   []byte      `cbor:"12,keyasint,omitempty"` // the key that the node is about to use; see Offer
}

type formerKey struct {
	Hash []byte `cbor:"1,keyasint"`
	// The key belonged to a removed node, and no operator has allowed it since.
	Removed bool `cbor:"2,keyasint,omitempty"`
}

func (k formerKey) equal(l formerKey) bool {
	return k.Removed == l.Removed && bytes.Equal(k.Hash, l.Hash)
}

// keysPrefix starts the ids of key records. No node name starts with it, and it sorts after all node names.
const keysPrefix = "~"

const maxFormerKeys = 64 // per node; the oldest keys are dropped

// keysOf returns the former keys and the next key of the named node.
func keysOf(v *fsm.View, name string) keysRecord {
	if rec, live := v.Get(fsm.KindNode, fsm.ID(keysPrefix+name)); live {
		return decodeKeys(rec.Body)
	}
	return keysRecord{}
}

func decodeKeys(body []byte) keysRecord {
	k, err := rpc.Decode[keysRecord](body)
	if err != nil || k.Schema != 1 {
		return keysRecord{}
	}
	return k
}

func (k keysRecord) equal(l keysRecord) bool {
	return slices.EqualFunc(k.Keys, l.Keys, formerKey.equal) && bytes.Equal(k.Next, l.Next)
}

// HasKey reports whether hash is the node's current certificate key or the next key that it has offered.
func (n Node) HasKey(v *fsm.View, hash []byte) bool {
	return bytes.Equal(n.KeyHash, hash) || bytes.Equal(keysOf(v, n.Name).Next, hash)
}

// indexOfKey returns the index of hash in keys, or -1.
func indexOfKey(keys []formerKey, hash []byte) int {
	return slices.IndexFunc(keys, func(k formerKey) bool { return bytes.Equal(k.Hash, hash) })
}

// removedNodesWithKey returns the names of the removed nodes that had the certificate key with the given hash. It
// leaves out a node if an operator has allowed the key again.
func removedNodesWithKey(v *fsm.View, hash []byte) (names []string) {
	all := All(v)
	v.Ascend(fsm.KindNode, keysPrefix, func(id fsm.ID, rec fsm.Record) bool {
		name := string(id[len(keysPrefix):])
		keys := decodeKeys(rec.Body).Keys
		if i := indexOfKey(keys, hash); i >= 0 {
			delete(all, name) // The key record overrides the node record for this key.
			if keys[i].Removed {
				names = append(names, name)
			}
		}
		return true
	})
	for name, n := range all { // These nodes were removed by a release 1 leader, which writes no key records.
		if n.Removed && bytes.Equal(n.KeyHash, hash) {
			names = append(names, name)
		}
	}
	return names
}

// CheckKeyNotRemoved returns an error if a node presents the key of a removed node. A member may keep its current key
// even if a removed node had the same key.
func CheckKeyNotRemoved(v *fsm.View, name string, hash []byte) error {
	if n, _, known := Find(v, name); known && !n.Removed && bytes.Equal(n.KeyHash, hash) ||
		len(removedNodesWithKey(v, hash)) == 0 {
		return nil
	}
	return rpc.Removedf("the certificate of node %s has the key of a node that was removed; 'lockstep operator allow "+
		"%s --key %s' lets it join again. Alternatively, issue a new certificate and allow the node's name",
		name, name, Fingerprint(hash))
}

// afterReplace returns the node's key record as it must be after the old node record is replaced by the next one.
func (k keysRecord) afterReplace(old, next Node) keysRecord {
	keys := slices.Clone(k.Keys)
	add := func(hash []byte) {
		if len(hash) > 0 && indexOfKey(keys, hash) < 0 {
			keys = append(keys, formerKey{Hash: hash, Removed: old.Removed})
		}
	}
	add(old.KeyHash)
	if next.Removed || next.NodeID != old.NodeID || bytes.Equal(next.KeyHash, k.Next) {
		add(k.Next)
		k.Next = nil
	}
	if removed := next.Removed && !next.Allowed; removed || old.Removed && !next.Removed {
		for i := range keys {
			keys[i].Removed = true
		}
	}
	if i := indexOfKey(keys, next.KeyHash); i >= 0 && !next.Removed {
		keys = slices.Delete(keys, i, i+1)
	}
	k.Keys = keys[max(0, len(keys)-maxFormerKeys):]
	return k
}

// keyKnown reports whether any node has or had the key.
func keyKnown(v *fsm.View, hash []byte) (known bool) {
	for _, n := range All(v) {
		known = known || bytes.Equal(n.KeyHash, hash)
	}
	v.Ascend(fsm.KindNode, keysPrefix, func(_ fsm.ID, rec fsm.Record) bool {
		known = known || indexOfKey(decodeKeys(rec.Body).Keys, hash) >= 0
		return true
	})
	return known
}

// OfferedKey returns the next key that the named node has offered, or nil.
func OfferedKey(v *fsm.View, name string) []byte { return keysOf(v, name).Next }

// Offer returns the transaction that stores the given key as the named node's next key. It applies only if the node's
// record is unchanged.
func Offer(v *fsm.View, name string, key []byte, based int64) *fsm.Txn {
	keys := keysOf(v, name)
	if len(keys.Next) > 0 && indexOfKey(keys.Keys, keys.Next) < 0 {
		keys.Keys = append(slices.Clone(keys.Keys), formerKey{Hash: keys.Next})
	}
	keys.Next = key
	t := membershipTxn(v, "node.key_offered", based, []fsm.Write{keysWrite(v, name, keys)})
	revision, _ := v.Revision(fsm.KindNode, fsm.ID(name))
	t.Guards = append(t.Guards, fsm.Guard{Kind: fsm.KindNode, ID: fsm.ID(name), Revision: revision})
	return t
}

// AdmitCertificateKey returns the transaction that lets a node join with the key of a removed node. It returns nil if
// the key is already allowed.
func AdmitCertificateKey(v *fsm.View, hash []byte, based int64) (*fsm.Txn, error) {
	var writes []fsm.Write
	for _, name := range removedNodesWithKey(v, hash) {
		keys := keysOf(v, name)
		keys.Keys = slices.Clone(keys.Keys)
		if i := indexOfKey(keys.Keys, hash); i >= 0 {
			keys.Keys[i].Removed = false
		} else {
			keys.Keys = append(keys.Keys, formerKey{Hash: hash})
		}
		writes = append(writes, keysWrite(v, name, keys))
	}
	switch {
	case len(writes) > 0:
		return membershipTxn(v, "node.key_allowed", based, writes), nil
	case keyKnown(v, hash):
		return nil, nil
	}
	return nil, rpc.Errorf(rpc.KindNotFound, "the key %s does not belong to a removed node; to accept a node with "+
		"a new certificate, run 'lockstep operator allow' with only the node's name", Fingerprint(hash))
}

func keysWrite(v *fsm.View, name string, keys keysRecord) fsm.Write {
	keys.Schema, keys.Name = 1, keysPrefix+name
	return nodeWrite(v, fsm.ID(keys.Name), rpc.Encode(keys))
}

// fingerprintPrefix starts a key's fingerprint. The hash follows in hexadecimal, as OpenSSL prints it.
const fingerprintPrefix = "SHA256:"

// Fingerprint formats the SHA-256 hash of a certificate's SubjectPublicKeyInfo.
func Fingerprint(hash []byte) string { return fingerprintPrefix + hex.EncodeToString(hash) }

// ParseFingerprint returns the hash in a string that Fingerprint produced.
func ParseFingerprint(text string) ([]byte, error) {
	digits, ok := strings.CutPrefix(text, fingerprintPrefix)
	hash, err := hex.DecodeString(digits)
	if !ok || err != nil || len(hash) != 32 {
		return nil, rpc.Errorf(rpc.KindInvalid,
			"a key fingerprint must be %s followed by 64 hexadecimal digits", fingerprintPrefix)
	}
	return hash, nil
}

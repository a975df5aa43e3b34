package check

import (
	"fmt"
	"slices"
	"time"
)

// RevokedRight is a right that one side of a failover had revoked, as it was found after the rejoin.
type RevokedRight struct {
	Name, Node string
	Honoured   bool
	Named      bool // whether the rejoin listed the revocation as missing
}

func (h *History) findSilentRevival() string {
	for _, r := range h.AfterRejoins {
		if r.Honoured && !r.Named {
			return fmt.Sprintf("%s was revoked, %s honours it after the rejoin, and nobody was told", r.Name, r.Node)
		}
	}
	return ""
}

// KeyVersion is the number in a ciphertext, with the material that decrypted it.
type KeyVersion struct {
	Key      string
	Number   uint32
	Material string

	Rotated     time.Duration // when the material was created, or Never if that is unknown
	EncryptedBy string
	EncryptedAt time.Duration
}

// inheritedClash reports whether a failover explains that one number has two values. The survivors' log may end with a
// write that was never committed, and whose number a later leader of the other nodes used again. So the value that the
// new history shows must have been written before the failover.
func (h *History) inheritedClash(written time.Duration, inNew, inOld Op) bool {
	return slices.ContainsFunc(h.Failovers, func(f Failover) bool {
		return written < f.Begin && f.inNew(inNew.Node, inNew.End) && f.mayLack(inOld.Node, inOld.End)
	})
}

func (v KeyVersion) use() Op { return Op{Node: v.EncryptedBy, End: v.EncryptedAt} }

// written returns the start of the call that wrote the value of a secret.
func (h *History) written(seen Op) time.Duration {
	for _, o := range h.Ops {
		if o.Verb == Edit && o.Object == seen.Object && o.Value == seen.Value {
			return o.Begin
		}
	}
	return Never
}

// findReusedNumber describes a version number that names two values of a key or secret.
func (h *History) findReusedNumber() string {
	for i, v := range h.KeyVersions {
		for _, other := range h.KeyVersions[:i] {
			if v.Key == other.Key && v.Number == other.Number && v.Material != other.Material &&
				!h.inheritedClash(v.Rotated, v.use(), other.use()) &&
				!h.inheritedClash(other.Rotated, other.use(), v.use()) {
				return fmt.Sprintf("version %d of key %s is both %s and %s",
					v.Number, v.Key, v.Material, other.Material)
			}
		}
	}
	if len(h.Failovers) == 0 && !slices.ContainsFunc(h.Ops, func(o Op) bool { return o.Verb == Restore }) {
		return "" // Within one history, the model of folders judges the numbers of secrets.
	}
	seen := map[string][]Op{}
	for _, o := range h.Ops {
		if o.Outcome != Done || o.Folder.Action != PutSecret && o.Folder.Action != GetVersion {
			continue
		}
		for _, other := range seen[o.Object] {
			if o.Folder.Version == other.Folder.Version && o.Value != other.Value &&
				!h.inheritedClash(h.written(o), o, other) && !h.inheritedClash(h.written(other), other, o) &&
				!h.mayBeMadeAnew(seen[o.Object][0]) {
				return fmt.Sprintf("one version has two values:\n  %v\n  %v", other, o)
			}
		}
		seen[o.Object] = append(seen[o.Object], o)
	}
	return ""
}

// mayBeMadeAnew reports whether a secret may have ceased to exist after the first call that showed it.
func (h *History) mayBeMadeAnew(first Op) bool {
	destroys := func(o Op) bool { return o.Object == first.Object && o.Folder.Action == DestroySecret }
	forks := func(f Failover) bool { return f.CompleteAt <= first.End && first.Begin <= f.Retired }
	return slices.ContainsFunc(h.Ops, destroys) || slices.ContainsFunc(h.Failovers, forks) ||
		h.rolledBack(first.End, Never)
}

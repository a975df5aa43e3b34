package membership

import (
	"bytes"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

// keysRecord is the body of a record of kind node that lists the certificate keys which the node called Name[1:] had before its
// present one, and the one that it will have next. A key that a removed node had is refused, whatever name it shows.
//
//	{0: schema 1, 1: "~" and the node's name, 11: [{1: key hash, 2: removed}, ...], 12: key hash}
//
// To release 1 it is the record of a name that no node can have: it keeps the record as it is.
type keysRecord struct {
	Schema uint8       `cbor:"0,keyasint"`
	Name   string      `cbor:"1,keyasint"`
	Keys   []formerKey `cbor:"11,keyasint"`           // oldest first
	Next   []byte      `cbor:"12,keyasint,omitempty"` // offered by the present incarnation, see Offer
}

type formerKey struct {
	Hash    []byte `cbor:"1,keyasint"`
	Removed bool   `cbor:"2,keyasint,omitempty"` // a node was removed that had it, and no operator has allowed it since
}

func (k formerKey) equal(l formerKey) bool {
	return k.Removed == l.Removed && bytes.Equal(k.Hash, l.Hash)
}

// keysPrefix starts the ids of key records. No node name starts with it, and it sorts after all node names.
const keysPrefix = "~"

const maxFormerKeys = 64 // of a node; the oldest are forgotten

// keysOf returns the keys that the node called name had before or will have next.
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

// HasKey reports whether a certificate with this key is that of the node whose record is n: its present one, or the one that it
// has offered.
func (n Node) HasKey(v *fsm.View, hash []byte) bool {
	return bytes.Equal(n.KeyHash, hash) || bytes.Equal(keysOf(v, n.Name).Next, hash)
}

// place returns where keys has hash, -1 for nowhere.
func place(keys []formerKey, hash []byte) int {
	return slices.IndexFunc(keys, func(k formerKey) bool { return bytes.Equal(k.Hash, hash) })
}

// barring returns the names of the removed nodes for whose sake a key is refused.
func barring(v *fsm.View, hash []byte) (names []string) {
	all := All(v)
	v.Ascend(fsm.KindNode, keysPrefix, func(id fsm.ID, rec fsm.Record) bool {
		name := string(id[len(keysPrefix):])
		keys := decodeKeys(rec.Body).Keys
		if i := place(keys, hash); i >= 0 {
			delete(all, name) // which says no more of this key
			if keys[i].Removed {
				names = append(names, name)
			}
		}
		return true
	})
	for name, n := range all { // removed by a leader of release 1, which lists no keys
		if n.Removed && bytes.Equal(n.KeyHash, hash) {
			names = append(names, name)
		}
	}
	return names
}

// Barred refuses a node that shows the key of one that was removed. A member may keep its key, also when it shares it with
// one that was removed.
func Barred(v *fsm.View, name string, hash []byte) error {
	if n, _, known := Find(v, name); known && !n.Removed && bytes.Equal(n.KeyHash, hash) || len(barring(v, hash)) == 0 {
		return nil
	}
	return rpc.Removedf("the certificate of node %s has the key of a node that was removed; 'lockstep operator allow %s --key %s' lets it join again, a new certificate does too once its name is allowed", name, name, Fingerprint(hash))
}

// follow returns the other keys of a node once next has taken the place of its record old.
func (k keysRecord) follow(old, next Node) keysRecord {
	keys := slices.Clone(k.Keys)
	add := func(hash []byte) {
		if len(hash) > 0 && place(keys, hash) < 0 {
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
	if i := place(keys, next.KeyHash); i >= 0 && !next.Removed {
		keys = slices.Delete(keys, i, i+1)
	}
	k.Keys = keys[max(0, len(keys)-maxFormerKeys):]
	return k
}

// keyKnown reports whether a node has or had a key.
func keyKnown(v *fsm.View, hash []byte) (known bool) {
	for _, n := range All(v) {
		known = known || bytes.Equal(n.KeyHash, hash)
	}
	v.Ascend(fsm.KindNode, keysPrefix, func(_ fsm.ID, rec fsm.Record) bool {
		known = known || place(decodeKeys(rec.Body).Keys, hash) >= 0
		return true
	})
	return known
}

// Offered returns the key that the node called name will have next, nil for none.
func Offered(v *fsm.View, name string) []byte { return keysOf(v, name).Next }

// Offer is the transaction that makes key the next one of the node called name, as long as its record stays as it is.
func Offer(v *fsm.View, name string, key []byte, based int64) *fsm.Txn {
	keys := keysOf(v, name)
	if len(keys.Next) > 0 && place(keys.Keys, keys.Next) < 0 {
		keys.Keys = append(slices.Clone(keys.Keys), formerKey{Hash: keys.Next})
	}
	keys.Next = key
	t := membershipTxn(v, "node.key_offered", based, []fsm.Write{keysWrite(v, name, keys)})
	revision, _ := v.Revision(fsm.KindNode, fsm.ID(name))
	t.Guards = append(t.Guards, fsm.Guard{Kind: fsm.KindNode, ID: fsm.ID(name), Revision: revision})
	return t
}

// AllowKey is the transaction that lets a node join with the key of one that was removed; nil when it may already.
func AllowKey(v *fsm.View, hash []byte, based int64) (*fsm.Txn, error) {
	var writes []fsm.Write
	for _, name := range barring(v, hash) {
		keys := keysOf(v, name)
		keys.Keys = slices.Clone(keys.Keys)
		if i := place(keys.Keys, hash); i >= 0 {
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
	return nil, rpc.Errorf(rpc.KindNotFound, "no node that was removed had the key %s; a node with a new certificate needs its name allowed only", Fingerprint(hash))
}

func keysWrite(v *fsm.View, name string, keys keysRecord) fsm.Write {
	keys.Schema, keys.Name = 1, keysPrefix+name
	return nodeWrite(v, fsm.ID(keys.Name), rpc.Encode(keys))
}

// fingerprintPrefix begins the text of a key's fingerprint; the hash follows in hexadecimal, as OpenSSL prints it.
const fingerprintPrefix = "SHA256:"

// Fingerprint names a certificate's key by the SHA-256 of its SubjectPublicKeyInfo.
func Fingerprint(hash []byte) string { return fingerprintPrefix + hex.EncodeToString(hash) }

// ParseFingerprint returns the hash in a text that Fingerprint made.
func ParseFingerprint(text string) ([]byte, error) {
	digits, ok := strings.CutPrefix(text, fingerprintPrefix)
	hash, err := hex.DecodeString(digits)
	if !ok || err != nil || len(hash) != 32 {
		return nil, rpc.Errorf(rpc.KindInvalid, "the fingerprint of a key is %s and 64 hexadecimal digits", fingerprintPrefix)
	}
	return hash, nil
}

package fsm

import (
	"crypto/sha256"
	"encoding/binary"
	"math/bits"
)

// The state digest is a multiset hash. Every element of the state is hashed with SHA-256, and the hashes are summed
// modulo 2^256. The sum is then hashed together with the parts of the state that are not sets:
//
//	element  SHA-256(label | CBOR of the element)
//	digest   SHA-256("lockstep/fsm/state/1" 0x00 | sum 32, big-endian | CBOR of [epoch, index, log time, [floor...],
//	         records, scopes, remembered transactions])
//
// A write subtracts the old element and adds the new element, so the cost of updating the digest is proportional to the
// change. Elements are encoded exactly as in a snapshot. The digest detects corruption and divergence, but it is not
// secure against an attacker who can choose records freely.
const (
	labelRecord = "lockstep/fsm/record/1\x00"
	labelScope  = "lockstep/fsm/scope/1\x00"
	labelMemo   = "lockstep/fsm/memo/1\x00"
	labelState  = "lockstep/fsm/state/1\x00"
)

// sum is an unsigned 256 bit number, least significant word first.
type sum [4]uint64

func (s *sum) add(h [32]byte) {
	var carry uint64
	for i := range s {
		s[i], carry = bits.Add64(s[i], binary.BigEndian.Uint64(h[24-8*i:]), carry)
	}
}

func (s *sum) sub(h [32]byte) {
	var borrow uint64
	for i := range s {
		s[i], borrow = bits.Sub64(s[i], binary.BigEndian.Uint64(h[24-8*i:]), borrow)
	}
}

func (s *sum) append(b []byte) []byte {
	for i := range s {
		b = binary.BigEndian.AppendUint64(b, s[3-i])
	}
	return b
}

// Digest returns the digest of the whole state of the view.
func (v *View) Digest() [32]byte { return v.t.digest() }

func (t *tables) digest() [32]byte { return stateDigest(t.sum, t.appendMeta(nil)) }

// stateDigest returns the digest of a state with the given sum of elements. meta is the result of appendMeta.
func stateDigest(elements sum, meta []byte) [32]byte {
	b := elements.append(append(make([]byte, 0, 256), labelState...))
	return sha256.Sum256(append(b, meta...))
}

// appendMeta appends the parts of the state that are not in any table. The same bytes form the meta section of a
// snapshot.
func (t *tables) appendMeta(b []byte) []byte {
	b = appendArray(b, 7)
	b = appendUint(b, t.epoch)
	b = appendUint(b, t.index)
	b = appendUint(b, uint64(t.logTime))
	b = t.appendFloors(b)
	records := 0
	for _, table := range t.records {
		records += table.Len()
	}
	b = appendUint(b, uint64(records))
	b = appendUint(b, uint64(t.scopes.Len()))
	return appendUint(b, uint64(t.memos.Len()))
}

// appendFloors appends the revision floor of each kind (see View.Floor). It omits zeros at the end of the list, but
// always includes the kinds of the first release. A newer release, which knows more kinds, thus encodes a state in the
// same way as an older release.
func (t *tables) appendFloors(b []byte) []byte {
	n := numKinds
	for n > numKindsRelease1 && t.floors[n-1] == 0 {
		n--
	}
	b = appendArray(b, n)
	for _, floor := range t.floors[:n] {
		b = appendUint(b, floor)
	}
	return b
}

// hasher hashes the elements of the state for the digest, reusing one buffer.
type hasher struct{ scratch []byte }

func (s *hasher) hashRecord(kind Kind, id ID, e *entry) [32]byte {
	s.scratch = e.append(append(s.scratch[:0], labelRecord...), kind, id)
	return sha256.Sum256(s.scratch)
}

// hashEncodedRecord is like hashRecord, for a record as a snapshot holds it.
func (s *hasher) hashEncodedRecord(encoded []byte) [32]byte {
	s.scratch = append(append(s.scratch[:0], labelRecord...), encoded...)
	return sha256.Sum256(s.scratch)
}

func (s *hasher) hashScope(id ScopeID, sc scope) [32]byte {
	s.scratch = sc.append(append(s.scratch[:0], labelScope...), id)
	return sha256.Sum256(s.scratch)
}

func (s *hasher) hashMemo(m *memo) [32]byte {
	s.scratch = m.append(append(s.scratch[:0], labelMemo...))
	return sha256.Sum256(s.scratch)
}

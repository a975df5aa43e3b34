package auth

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
)

// Revoked lists revoked sessions of one account whose access key ids have the same RevocationList. An entry is:
//
//	8 bytes   bytes 1 to 8 of the SHA-256 of the session's access key id
//	4 bytes   the first bytes of the SHA-256 of the session's holder; see holder
//	4 bytes   the session's expiry in Unix minutes, rounded up, big-endian
//
// A Revoked is never modified in place.
type Revoked []byte

const (
	revokedEntry = 16  // bytes of an entry
	maxRevoked   = 256 // entries of a list

	// revokedSlack is how long an entry outlasts its session, in ms. A node whose clock is behind by less than this
	// never accepts the session again.
	revokedSlack = 2 * IssuedAhead
)

// RevocationList returns the number of the list in which the session with this access key id is entered.
func RevocationList(accessKeyID string) uint8 { return sha256.Sum256([]byte(accessKeyID))[0] }

// Valid reports whether the list consists of whole entries.
func (l Revoked) Valid() bool { return len(l)%revokedEntry == 0 }

// Has reports whether the session with this access key id is in the list.
func (l Revoked) Has(accessKeyID string) bool {
	id := sha256.Sum256([]byte(accessKeyID))
	for entry := range slices.Chunk(l, revokedEntry) {
		if [8]byte(entry) == [8]byte(id[1:]) {
			return true
		}
	}
	return false
}

// Unexpired returns the entries that are still needed at the given time, in Unix ms.
func (l Revoked) Unexpired(now int64) (kept Revoked) {
	for entry := range slices.Chunk(l, revokedEntry) {
		if int64(binary.BigEndian.Uint32(entry[12:]))*60_000+revokedSlack > now {
			kept = append(kept, entry...)
		}
	}
	return kept
}

// With returns the list with s added, or false if there is no room for s. No entry is ever dropped to make room.
//
// A holder gets an entry only while it has fewer than are free. So one holder takes at most half of the list, the next
// half of the rest, and one who has none finds room until nine holders have taken all that they can.
func (l Revoked) With(s *Session) (Revoked, bool) {
	id, holder := sha256.Sum256([]byte(s.AccessKeyID)), sha256.Sum256([]byte(s.holder()))
	held := 0
	for entry := range slices.Chunk(l, revokedEntry) {
		if [4]byte(entry[8:]) == [4]byte(holder[:]) {
			held++
		}
	}
	if held >= maxRevoked-len(l)/revokedEntry {
		return nil, false
	}
	expires := max(s.Expires, s.sealedExpires)
	return binary.BigEndian.AppendUint32(slices.Concat(l, id[1:9], holder[:4]), uint32(expires/60_000+1)), true
}

// Fullest returns the number of entries of the holder that has the most, and the number at which With refuses it.
func (l Revoked) Fullest() (held, limit int) {
	counts := map[[4]byte]int{}
	for entry := range slices.Chunk(l, revokedEntry) {
		counts[[4]byte(entry[8:])]++
		held = max(held, counts[[4]byte(entry[8:])])
	}
	free := maxRevoked - len(l)/revokedEntry
	return held, max(1, (held+free+1)/2)
}

// Union returns the list with the entries that only the other has, and their number. The result may exceed the limit of
// With, because each of those revocations was acknowledged.
func (l Revoked) Union(other Revoked) (all Revoked, added int) {
	known := map[[8]byte]bool{}
	for entry := range slices.Chunk(l, revokedEntry) {
		known[[8]byte(entry)] = true
	}
	all = slices.Clone(l)
	for entry := range slices.Chunk(other, revokedEntry) {
		if !known[[8]byte(entry)] {
			all = append(all, entry...)
			added++
		}
	}
	return all, added
}

// holder names the role or access key whose share of a list a session uses. Children have a share of their own, since
// whoever has a session can make any number of them, and must not keep that session from being revoked.
func (s *Session) holder() string {
	if len(s.Parents) > 0 {
		return s.RoleID + s.OfKey + "/children"
	}
	return s.RoleID + s.OfKey
}

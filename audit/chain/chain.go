// Package chain defines the format that makes an audit trail tamper-evident: how a record links to the previous record,
// how a head is signed, what a checkpoint contains, how the files are named, and how a line is parsed.
//
// The records of a node form one hash chain across restarts. Each line of the trail ends with its link, inside the
// record's last field, additionalEventData:
//
//	... ,"seq":77,"prev":"<43 characters>","hash":"<43 characters>"}}
//
//	seq   position of the record in the node's chain; starts at 1 and increases by 1
//	prev  hash of the previous line; 32 zero bytes for the very first record
//	hash  SHA-256 of all bytes of the line before ,"hash":"
//
// Both hashes are in base64url without padding (RFC 4648).
//
// Any change to a line is thus detected: the hash covers all bytes but the line's ending, and that ending has only one
// valid form. The hash also covers all earlier lines, so a signed hash, called a head, authenticates all of them. A
// link has exactly one encoding. If ReadLink accepts a line and the hash matches, AppendLink reproduces the same bytes.
//
// The most important invariant is that a line is hashed exactly as it is written, so nothing may modify it afterwards.
package chain

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"hash"
	"strconv"
	"time"
)

// Hash is the SHA-256 hash of a line. The zero value precedes the first record.
type Hash [sha256.Size]byte

// String returns the hash in base64url without padding.
func (h Hash) String() string { return base64.RawURLEncoding.EncodeToString(h[:]) }

// ParseHash parses the output of Hash.String and accepts nothing else. It checks the length itself, because the base64
// decoder ignores line breaks.
func ParseHash(s string) (h Hash, err error) {
	if len(s) != hashTextLen {
		return h, errHash
	}
	if n, err := base64.RawURLEncoding.Strict().Decode(h[:], []byte(s)); err != nil || n != len(h) {
		return h, errHash
	}
	return h, nil
}

var errHash = errors.New("a hash must be 43 base64url characters")

// Link is a record's position in the chain, as stated in its line.
type Link struct {
	Seq  uint64
	Prev Hash // hash of the previous line
	Hash Hash // hash of this line
}

const (
	hashTextLen = 43 // length of an encoded hash
	seqKey      = `,"seq":`
	prevKey     = `,"prev":"`
	hashKey     = `,"hash":"`
	lineEnd     = `}}`

	// bytes at the end of a line that its hash does not cover
	unhashedLen = len(hashKey) + hashTextLen + len(`"`) + len(lineEnd)

	// LinkSize is the maximum number of bytes that AppendLink appends.
	LinkSize = len(seqKey) + 20 + len(prevKey) + hashTextLen + len(`"`) + unhashedLen
)

// AppendLink completes the record that starts at b[start] and returns the hash of the line. The record's last object,
// additionalEventData, must still be open and must already have a field.
func AppendLink(b []byte, start int, seq uint64, prev Hash) ([]byte, Hash) {
	b = appendPlace(b, seq, prev)
	hash := Hash(sha256.Sum256(b[start:]))
	return appendEnd(b, hash), hash
}

// Unlinked is a record that has no place in the chain yet. The link comes last in a line, so all that precedes it can
// be hashed beforehand, and for many records in parallel. An Unlinked can be used again.
type Unlinked struct {
	Text   []byte
	digest hash.Hash
	sum    Hash
}

// Set takes a record in the form that AppendLink expects, and hashes it.
func (u *Unlinked) Set(text []byte) *Unlinked {
	if u.digest == nil {
		u.digest = sha256.New()
	}
	u.Text = text
	u.digest.Reset()
	u.digest.Write(text)
	return u
}

// AppendLine appends the record to b, and completes it as AppendLink does. It may be called once after each Set.
func (u *Unlinked) AppendLine(b []byte, seq uint64, prev Hash) ([]byte, Hash) {
	b = append(b, u.Text...)
	hashed := len(b)
	b = appendPlace(b, seq, prev)
	u.digest.Write(b[hashed:])
	u.digest.Sum(u.sum[:0])
	return appendEnd(b, u.sum), u.sum
}

func appendPlace(b []byte, seq uint64, prev Hash) []byte {
	return appendHash(strconv.AppendUint(append(b, seqKey...), seq, 10), prevKey, prev)
}

func appendEnd(b []byte, h Hash) []byte { return append(appendHash(b, hashKey, h), lineEnd...) }

func appendHash(b []byte, key string, h Hash) []byte {
	b = append(b, key...)
	b = base64.RawURLEncoding.AppendEncode(b, h[:])
	return append(b, '"')
}

// ErrNoLink is returned for a line that does not end with a chain link.
var ErrNoLink = errors.New("the record's hash chain fields are missing or malformed")

// ReadLink parses the link at the end of a line, which must not include its newline. It does not verify the hash; use
// Fits for that.
func ReadLink(line []byte) (l Link, err error) {
	rest, ok := bytes.CutSuffix(line, []byte(lineEnd))
	if rest, l.Hash, err = cutHash(rest, hashKey); !ok || err != nil {
		return Link{}, ErrNoLink
	}
	if rest, l.Prev, err = cutHash(rest, prevKey); err != nil {
		return Link{}, ErrNoLink
	}
	digits := rest[len(rest)-countDigits(rest):]
	if !bytes.HasSuffix(rest[:len(rest)-len(digits)], []byte(seqKey)) {
		return Link{}, ErrNoLink
	}
	l.Seq, err = strconv.ParseUint(string(digits), 10, 64)
	if err != nil || digits[0] == '0' {
		return Link{}, ErrNoLink
	}
	return l, nil
}

// Fits reports whether l.Hash matches the line that l was read from.
func (l Link) Fits(line []byte) bool { return sha256.Sum256(line[:len(line)-unhashedLen]) == l.Hash }

// Ended reports whether a line ends as a complete record does, with a hash field and closing braces. Such a line was
// not cut short by an interrupted write, even if it cannot be parsed.
func Ended(line []byte) bool {
	return len(line) >= unhashedLen && bytes.HasPrefix(line[len(line)-unhashedLen:], []byte(hashKey)) &&
		bytes.HasSuffix(line, []byte(lineEnd))
}

// cutHash removes the output of appendHash from the end of b and returns the hash.
func cutHash(b []byte, key string) (rest []byte, h Hash, err error) {
	b, ok := bytes.CutSuffix(b, []byte{'"'})
	if !ok || len(b) < hashTextLen {
		return b, h, errHash
	}
	if h, err = ParseHash(string(b[len(b)-hashTextLen:])); err != nil {
		return b, h, err
	}
	if rest, ok = bytes.CutSuffix(b[:len(b)-hashTextLen], []byte(key)); !ok {
		return b, h, errHash
	}
	return rest, h, nil
}

// countDigits counts the digits at the end of b. It stops at 21, which is one more than a uint64 can have.
func countDigits(b []byte) (n int) {
	for n < min(len(b), 21) && b[len(b)-1-n] >= '0' && b[len(b)-1-n] <= '9' {
		n++
	}
	return n
}

// Head is the statement that a node signs to authenticate its chain. It names the hash of record Seq, and so covers all
// records up to and including Seq.
type Head struct {
	Cluster string // the cluster's id, hexadecimal
	Node    string
	Seq     uint64
	Hash    Hash  // hash of record Seq
	Time    int64 // signing time in milliseconds since 1970
}

// message returns the bytes to sign: a domain separator, then the fields, with each string prefixed by its length.
//
//	"lockstep audit head v1" 0 | len cluster 2 | cluster | len node 2 | node | seq 8 | hash 32 | time 8
func (h Head) message() []byte {
	b := append([]byte("lockstep audit head v1"), 0)
	for _, s := range []string{h.Cluster, h.Node} {
		b = binary.BigEndian.AppendUint16(b, uint16(len(s)))
		b = append(b, s...)
	}
	b = binary.BigEndian.AppendUint64(b, h.Seq)
	b = append(b, h.Hash[:]...)
	return binary.BigEndian.AppendUint64(b, uint64(h.Time))
}

// Sign signs the head with Ed25519 (RFC 8032).
func (h Head) Sign(key ed25519.PrivateKey) []byte { return ed25519.Sign(key, h.message()) }

// Verify reports whether sig is the head's signature.
func (h Head) Verify(key ed25519.PublicKey, sig []byte) bool {
	return len(key) == ed25519.PublicKeySize && len(h.Cluster) < 1<<16 && len(h.Node) < 1<<16 && ed25519.Verify(key, h.message(), sig)
}

// Checkpoint is a copy of a cluster's anchors, taken at one moment: the latest signed head of each node. Audit files
// are verified against it offline.
type Checkpoint struct {
	ClusterID string   `json:"cluster_id"`
	Anchors   []Anchor `json:"anchors"`
	Former    []Anchor `json:"former,omitempty"` // the last anchors of nodes that were replaced under the same name
}

// FormerSeparator joins a node's name and id to the name under which the anchor of a replaced node is stored. No node
// name contains it. Releases 1 to 4 list such a name in Checkpoint.Anchors.
const FormerSeparator = "/"

// Anchor is the latest signed head of one node's chain, as stored in the cluster's replicated state.
type Anchor struct {
	Node      string    `json:"node"`
	PublicKey []byte    `json:"public_key"` // Ed25519 public key of the node's audit key
	Seq       uint64    `json:"seq"`
	Hash      string    `json:"hash"`             // formatted by Hash.String
	Time      time.Time `json:"time"`             // time at which the node signed the head
	Removed   bool      `json:"removed,omitzero"` // The node was no longer a member.
}

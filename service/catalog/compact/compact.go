// Package compact implements the compact encoding of a key's record. Most keys have one version of material and no
// unusual settings. For these keys, the compact form is two fifths the size of the general CBOR form and much faster to
// decode. In the layout below, lengths are in bytes and numbers are big-endian:
//
//	version 1 (= 2) | default policy 1 | key id 16 | material id 32 | created 8 | text...
//
//	text   length, as a varint | UTF-8
//
// The texts are the account, region, state, spec, usage, origin and description, followed by the name and value of each
// tag, sorted by name. State, spec, usage and origin are stored as empty texts if they have the default values of a new
// key. The version byte distinguishes the two forms, because no CBOR map begins with that byte.
package compact

import (
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"maps"
	"reflect"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lockstep-kms/lockstep/kms"
)

// version is the first byte of a record in the compact form.
const version = 2

// Byte offsets of the fields.
const (
	idOffset       = 2
	materialOffset = idOffset + 16
	createdOffset  = materialOffset + 32
	textsOffset    = createdOffset + 8
)

var errMalformed = errors.New("the compact encoding of a key record is malformed")

// IsSimpleKey reports whether k is a simple key: it has one version of material and sets only Rotation and the fields
// of the compact form. All other fields must be zero, so that the compact form never silently drops a field that is
// later added to kms.Key.
func IsSimpleKey(k *kms.Key) bool {
	if k.Schema != 1 || len(k.Materials) != 1 || kms.IsMultiRegionID(k.ID) {
		return false
	}
	m := k.Materials[0]
	if len(m.ID) != 64 || strings.TrimLeft(m.ID, "0123456789abcdef") != "" || m != (kms.Material{Version: 1, ID: m.ID, Created: k.Created}) {
		return false
	}
	rest := *k
	rest.Schema, rest.Scope, rest.ID, rest.State, rest.Spec, rest.Usage, rest.Origin = 0, kms.Scope{}, "", "", "", "", ""
	rest.Description, rest.Tags, rest.Created, rest.Materials, rest.DefaultPolicy, rest.Rotation = "", nil, 0, nil, false, nil
	return reflect.ValueOf(&rest).Elem().IsZero()
}

// textFields returns pointers to the fields that are stored as texts. An empty text stands for the corresponding entry
// of textDefaults.
func textFields(k *kms.Key) [len(textDefaults)]*string {
	return [...]*string{&k.Scope.Account, &k.Scope.Region, (*string)(&k.State), (*string)(&k.Spec), (*string)(&k.Usage), (*string)(&k.Origin), &k.Description}
}

// textDefaults holds the default value of each field that textFields returns, in the same order.
var textDefaults = [...]string{"", "", string(kms.StateEnabled), string(kms.SymmetricDefault),
	string(kms.EncryptDecrypt), string(kms.OriginAWSKMS), ""}

// Encode returns the compact form of k. It returns false if that form cannot represent k exactly.
func Encode(k *kms.Key) ([]byte, bool) {
	id, err := kms.KeyIDBytes(k.ID)
	if err != nil || !IsSimpleKey(k) || k.Rotation != nil {
		return nil, false
	}
	b := append(make([]byte, 0, 128), version, 0)
	if k.DefaultPolicy {
		b[1] = 1
	}
	b, _ = hex.AppendDecode(append(b, id[:]...), []byte(k.Materials[0].ID)) // IsSimpleKey has validated the hex digits.
	b = binary.BigEndian.AppendUint64(b, uint64(k.Created))
	for i, text := range textFields(k) {
		switch *text {
		case textDefaults[i]:
			b = appendText(b, "")
		case "":
			return nil, false
		default:
			b = appendText(b, *text)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(k.Tags)) {
		b = appendText(appendText(b, name), k.Tags[name])
	}
	return b, true
}

func appendText(b []byte, text string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(text))), text...)
}

// Is reports whether b, the plaintext of a key's record, is in the compact form.
func Is(b []byte) bool { return len(b) > 0 && b[0] == version }

// Decode parses the compact form. The returned key shares no memory with b.
func Decode(b []byte) (*kms.Key, error) {
	if !Is(b) || len(b) < textsOffset || b[1] > 1 {
		return nil, errMalformed
	}
	k := &kms.Key{Schema: 1, DefaultPolicy: b[1] == 1, ID: kms.KeyIDFromBytes([16]byte(b[idOffset:])),
		Created: int64(binary.BigEndian.Uint64(b[createdOffset:]))}
	k.Materials = []kms.Material{{Version: 1, ID: hex.EncodeToString(b[materialOffset:createdOffset]),
		Created: k.Created}}
	r := reader{rest: b[textsOffset:]}
	for i, text := range textFields(k) {
		*text = cmp.Or(r.text(), textDefaults[i])
	}
	for last := ""; len(r.rest) > 0; {
		name := r.text()
		if k.Tags == nil {
			k.Tags = map[string]string{}
		} else if name <= last {
			return nil, errMalformed
		}
		k.Tags[name], last = r.text(), name
	}
	if r.failed {
		return nil, errMalformed
	}
	return k, nil
}

// reader reads the length-prefixed texts of a record. Malformed input sets failed.
type reader struct {
	rest   []byte
	failed bool
}

func (r *reader) text() string {
	length, n := binary.Uvarint(r.rest)
	if n <= 0 || length > uint64(len(r.rest)-n) || !utf8.Valid(r.rest[n:][:length]) {
		r.rest, r.failed = nil, true
		return ""
	}
	text := string(r.rest[n:][:length])
	r.rest = r.rest[n+len(text):]
	return text
}

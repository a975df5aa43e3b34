// Package compact is the short form of a key's record. Most keys have one material and nothing unusual; for them it takes two fifths of
// the bytes of the general form, which is CBOR, and a fraction of the time to read. Lengths in bytes, numbers big-endian:
//
//	version 1 (= 2) | default policy 1 | key id 16 | material id 32 | created 8 | text...
//
//	text   length, as a varint | UTF-8
//
// The texts are account, region, state, spec, usage, origin and description, then name and value of each tag in the order of the names.
// State, spec, usage and origin are empty where they are those of a key made with no options. No CBOR map begins with the version's byte.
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

const version = 2

// Where the parts begin.
const (
	atID       = 2
	atMaterial = atID + 16
	atCreated  = atMaterial + 32
	atTexts    = atCreated + 8
)

var errMalformed = errors.New("the short form of a key is malformed")

// Ordinary reports whether k has nothing but what the short form holds, and perhaps a rotation. It names those fields and wants the rest to be
// empty, so a field that is added to keys is never lost.
func Ordinary(k *kms.Key) bool {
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

// texts returns the fields that are stored as texts; usual has what an empty one stands for.
func texts(k *kms.Key) [len(usual)]*string {
	return [...]*string{&k.Scope.Account, &k.Scope.Region, (*string)(&k.State), (*string)(&k.Spec), (*string)(&k.Usage), (*string)(&k.Origin), &k.Description}
}

var usual = [...]string{"", "", string(kms.StateEnabled), string(kms.SymmetricDefault), string(kms.EncryptDecrypt), string(kms.OriginAWSKMS), ""}

// Encode returns the short form of k, if Decode would give all of k back.
func Encode(k *kms.Key) ([]byte, bool) {
	id, err := kms.KeyIDBytes(k.ID)
	if err != nil || !Ordinary(k) || k.Rotation != nil {
		return nil, false
	}
	b := append(make([]byte, 0, 128), version, 0)
	if k.DefaultPolicy {
		b[1] = 1
	}
	b, _ = hex.AppendDecode(append(b, id[:]...), []byte(k.Materials[0].ID)) // Ordinary has checked it
	b = binary.BigEndian.AppendUint64(b, uint64(k.Created))
	for i, text := range texts(k) {
		switch *text {
		case usual[i]:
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

// Is reports whether the plaintext of a key's record is in the short form.
func Is(b []byte) bool { return len(b) > 0 && b[0] == version }

// Decode reads the short form. The key shares no memory with b.
func Decode(b []byte) (*kms.Key, error) {
	if !Is(b) || len(b) < atTexts || b[1] > 1 {
		return nil, errMalformed
	}
	k := &kms.Key{Schema: 1, DefaultPolicy: b[1] == 1, ID: kms.KeyIDFromBytes([16]byte(b[atID:])), Created: int64(binary.BigEndian.Uint64(b[atCreated:]))}
	k.Materials = []kms.Material{{Version: 1, ID: hex.EncodeToString(b[atMaterial:atCreated]), Created: k.Created}}
	r := reader{rest: b[atTexts:]}
	for i, text := range texts(k) {
		*text = cmp.Or(r.text(), usual[i])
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

package catalog

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"reflect"

	"github.com/fxamacker/cbor/v2"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/service/catalog/compact"
)

// schema is the version of every record body this release writes and reads.
const schema = 1

// Material is the body of a key material record. The key's record refers to the material, and KeyID and Version link
// the material back to the key.
type Material struct {
	Schema  uint8         `cbor:"0,keyasint"` // always 1
	KeyID   [16]byte      `cbor:"1,keyasint"`
	Version uint32        `cbor:"2,keyasint"`
	Plain   kms.Sensitive `cbor:"3,keyasint"`
	HMAC    kms.Sensitive `cbor:"4,keyasint,omitempty"` // the HMAC key that Vault kept beside moved material
}

// Wipe overwrites the record's secrets.
func (m *Material) Wipe() {
	secret.Wipe(m.Plain)
	secret.Wipe(m.HMAC)
}

// codec encodes record bodies as CBOR with integer keys (RFC 8949, core deterministic encoding) and decodes them
// strictly. Most key records use a separate, shorter encoding; see package compact.
type codec struct {
	// enc encodes into caller-supplied buffers, because the library's own buffers are pooled and never wiped.
	enc cbor.UserBufferEncMode
	dec cbor.DecMode
}

// recordCodec is the codec for all record bodies. It is immutable.
var recordCodec = newCodec()

func newCodec() codec {
	enc, err := cbor.CoreDetEncOptions().UserBufferEncMode()
	if err != nil {
		panic(err) // The options are constant, so this cannot happen.
	}
	dec, err := cbor.DecOptions{
		DupMapKey:         cbor.DupMapKeyEnforcedAPF,
		IndefLength:       cbor.IndefLengthForbidden,
		TagsMd:            cbor.TagsForbidden,
		UTF8:              cbor.UTF8RejectInvalid,
		ExtraReturnErrors: cbor.ExtraDecErrorUnknownField,
		MaxNestedLevels:   8,
		MaxArrayElements:  4096,
		MaxMapPairs:       4096,
	}.DecMode()
	if err != nil {
		panic(err) // The options are constant, so this cannot happen.
	}
	return codec{enc, dec}
}

// decode parses and validates the plaintext of a record of the given kind.
func (c codec) decode(kind fsm.Kind, plain []byte) (any, error) {
	if kind == fsm.KindKey && compact.Is(plain) {
		return compact.Decode(plain)
	}
	k := KindOf(kind)
	if k.newBody == nil {
		return nil, fmt.Errorf("this release cannot read records of kind %v", kind)
	}
	body := k.newBody()
	if err := c.dec.Unmarshal(plain, body); err != nil {
		return nil, err
	}
	if s := reflect.ValueOf(body).Elem().FieldByName("Schema").Uint(); s != schema {
		return nil, fmt.Errorf("schema %d is not known to this release", s)
	}
	return body, k.check(body)
}

// checkAnchor rejects an audit anchor whose seed or hash has the wrong length.
func checkAnchor(a *kms.AuditAnchor) error {
	if len(a.Seed) != ed25519.SeedSize || a.Seq > 0 && len(a.Hash) != sha256.Size {
		return errors.New("the audit key's seed or the audit log's hash is not 32 bytes long")
	}
	return nil
}

// checkKey validates the invariants of a key that other code relies on.
func checkKey(k *kms.Key) error {
	if _, err := kms.KeyIDBytes(k.ID); err != nil {
		return err
	}
	if len(k.Materials) == 0 && k.Origin != kms.OriginExternal {
		return errors.New("the key has no material")
	}
	if (k.External != nil) != (k.Origin == kms.OriginExternalKeyStore) {
		return errors.New("the key must have both origin EXTERNAL_KEY_STORE and an external key, or neither")
	}
	last := uint32(0)
	for i := range k.Materials {
		if k.Materials[i].Version <= last {
			return errors.New("the key's material versions are not in ascending order")
		}
		last = k.Materials[i].Version
	}
	if k.Announced != nil && k.Announced.Version <= last {
		return errors.New("the key's upcoming version number is not higher than its existing version numbers")
	}
	return nil
}

// checkGrant rejects a grant that cannot be indexed because its key id is invalid or its own id is empty.
func checkGrant(g *kms.Grant) error {
	if _, err := kms.KeyIDBytes(g.KeyID); err != nil {
		return err
	}
	if g.ID == "" {
		return errors.New("the grant has no id")
	}
	return nil
}

// open decrypts and decodes the body of a record. It also works on tombstones.
func (c codec) open(b *seal.Barrier, ref fsm.Ref, r fsm.Record) (any, error) {
	plain, err := b.Open(uint8(ref.Kind), string(ref.ID), r.Revision, r.Body)
	if err != nil {
		return nil, err
	}
	defer secret.Wipe(plain)
	return c.decode(ref.Kind, plain)
}

// Unmarshal is the inverse of Marshal.
func Unmarshal(data []byte, v any) error { return recordCodec.dec.Unmarshal(data, v) }

// OpenVersion decrypts a version of a record that is not in the view: an ancestor, or a planned write.
func OpenVersion(v *View, ref fsm.Ref, revision uint64, body []byte) (any, error) {
	return recordCodec.open(v.session.barrier, ref, fsm.Record{Revision: revision, Body: body})
}

// Marshal encodes v in the same way as record bodies. If the encoding takes at most size bytes, the returned slice is
// its only copy in memory, so the caller can wipe it.
func Marshal(v any, size int) ([]byte, error) {
	var b bytes.Buffer
	b.Grow(size)
	err := recordCodec.enc.MarshalToBuffer(v, &b)
	return b.Bytes(), err
}

// Write encrypts body and returns the write that stores it as one record. body must point to the record type of ref's
// kind. The caller chooses the revision; see View.Put. Errors come from the barrier, which returns CodeSealed once it
// has been wiped.
func Write(b *seal.Barrier, ref fsm.Ref, revision uint64, body any, scopes ...fsm.ScopeID) (fsm.Write, error) {
	size := 512
	if m, ok := body.(*Material); ok {
		size += len(m.Plain) + len(m.HMAC)
	}
	if s, ok := body.(*kms.KeyStore); ok {
		size += len(s.Name) + len(s.Endpoint) + len(s.Path) + len(s.ErrorMessage)
	}
	if o, ok := body.(*kms.Object); ok {
		size += ObjectSize(o)
	}
	if i, ok := body.(*kms.OpenItem); ok {
		size += len(i.Name) + len(i.How) + len(i.Field) + len(i.Body) + 1024*(1+len(i.Needs))
	}
	plain, err := Marshal(body, size)
	if err != nil {
		return fsm.Write{}, err
	}
	return encryptRecord(b, ref, revision, plain, scopes)
}

// encryptRecord encrypts plain and returns the write that stores it. It wipes plain.
func encryptRecord(b *seal.Barrier, ref fsm.Ref, revision uint64, plain []byte, scopes []fsm.ScopeID) (
	w fsm.Write, err error) {
	defer secret.Wipe(plain)
	w = fsm.Write{Kind: ref.Kind, ID: ref.ID, Revision: revision, Scopes: scopes}
	w.Body, w.Term, err = b.Seal(uint8(ref.Kind), string(ref.ID), revision, plain)
	return w, err
}

// WipeBody overwrites the credential or value in a record's body, if it has one.
func WipeBody(body any) {
	switch body := body.(type) {
	case *Material:
		body.Wipe()
	case *kms.Credential:
		secret.Wipe(body.Secret)
	case *kms.KeyStore:
		secret.Wipe(body.Secret)
	case *kms.Object:
		secret.Wipe(body.Value)
	case *kms.OpenItem:
		secret.Wipe(body.Body)
	case *kms.Provider:
		secret.Wipe(body.ClientSecret)
	}
}

package catalog

import (
	"encoding/hex"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog/compact"
)

// packedKey is the compact form in which the trees hold a key. In a large cluster most keys are idle, and most fields
// of a Key are empty or the same for all keys. A packedKey keeps only the fields that differ, in a fifth of the space,
// and the Key is built on demand. Building it needs no decryption and cannot fail. Once a packedKey is part of a View,
// it is immutable except for its cached Key.
type packedKey struct {
	// unpacked is the complete Key. It is set at the first lookup, or from the start if the fields below cannot
	// represent the key.
	unpacked atomic.Pointer[Key]
	handles  *handles
	class    *keyClass
	labels   string // set for every key; see KeySummary.Labels

	record         fsm.ID
	revision       uint64
	policy         *Policy // nil if the key has the account's default policy
	created        int64
	material       [32]byte // id of the key's only material
	descriptionLen int      // length of the description at the start of labels
	tags           map[string]string
	rotation       *kms.Rotation
}

// keyClass holds the attributes that many keys have in common.
type keyClass struct {
	KeyKind
	scope     kms.Scope
	usage     kms.KeyUsage
	origin    kms.Origin
	partition string
	policy    *Document // the account's default key policy
}

// classOf returns the shared keyClass for k, creating it if necessary.
func (b *builder) classOf(k *kms.Key) *keyClass {
	c := keyClass{KeyKind{k.Spec, k.State}, k.Scope, k.Usage, k.Origin, b.partition, b.accounts[k.Scope.Account].policy}
	known := b.classes[c]
	if known == nil {
		known = new(c)
		b.classes[c] = known
	}
	return known
}

// pack copies the contents of a key's record into p. The caller must set p's other fields first.
func (p *packedKey) pack(k *kms.Key, raw [16]byte) {
	labels := []string{k.Description}
	for name, value := range k.Tags {
		labels = append(labels, " ", name, "=", value)
	}
	p.labels, p.descriptionLen = strings.Join(labels, ""), len(k.Description)
	if !compact.IsSimpleKey(k) {
		whole := p.entry(*k, raw)
		whole.Materials = slices.Clip(whole.Materials) // Clipping forces a later append to make a copy.
		p.unpacked.Store(whole)
		return
	}
	p.created, p.tags, p.rotation = k.Created, k.Tags, k.Rotation
	_, _ = hex.Decode(p.material[:], []byte(k.Materials[0].ID)) // IsSimpleKey has already validated the id.
}

func (p *packedKey) unpack(raw [16]byte) *Key {
	k := p.entry(kms.Key{
		Schema: schema, ID: kms.KeyIDFromBytes(raw), Description: p.labels[:p.descriptionLen], Tags: p.tags,
		Created:       p.created,
		DefaultPolicy: p.policy == nil, Rotation: p.rotation,
	}, raw)
	k.Materials = []kms.Material{{Version: 1, ID: hex.EncodeToString(p.material[:]), Created: p.created}}
	return k
}

// entry builds a Key from a record body. The Key shares the strings of p's class.
func (p *packedKey) entry(body kms.Key, raw [16]byte) *Key {
	c := p.class
	k := &Key{Key: body, Raw: raw, Record: p.record, Revision: p.revision, handles: p.handles}
	k.Scope, k.State, k.Spec, k.Usage, k.Origin = c.scope, c.State, c.Spec, c.usage, c.origin
	k.ARN = kms.ARN(c.partition, c.scope, "key/"+k.ID)
	k.ID = k.ARN[len(k.ARN)-len(k.ID):]
	if k.Policy = (Policy{Document: c.policy}); p.policy != nil {
		k.Policy = *p.policy
	}
	return k
}

// key returns the item's Key without caching it, so that iterating over all keys does not make the catalog grow.
func (i keyItem) key() *Key {
	if k := i.packed.unpacked.Load(); k != nil {
		return k
	}
	return i.packed.unpack(i.raw())
}

// cachedKey is like key, but caches the Key because it is likely to be requested again.
func (i keyItem) cachedKey() *Key {
	if i.packed.unpacked.Load() == nil {
		i.packed.unpacked.CompareAndSwap(nil, i.packed.unpack(i.raw()))
	}
	return i.packed.unpacked.Load()
}

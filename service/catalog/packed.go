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

// packedKey is a key as the trees hold it. Most keys of a large cluster are idle, and most of what a Key says is empty or the same for all of
// them. So only what differs is kept, in a fifth of the space, and the Key is made when somebody asks. Nothing is decrypted for that,
// and it cannot fail. Once published, only whole changes.
type packedKey struct {
	whole   atomic.Pointer[Key] // from the first look-up on; from the start if the fields below cannot hold all of the key
	handles *handles
	class   *keyClass
	labels  string // see Glance.Labels; of every key

	record    fsm.ID
	revision  uint64
	policy    *Policy // nil: the account's default one
	created   int64
	material  [32]byte // id of the only one
	described int      // bytes of labels that are the description
	tags      map[string]string
	rotation  *kms.Rotation
}

// keyClass is what many keys have in common.
type keyClass struct {
	KeyKind
	scope     kms.Scope
	usage     kms.KeyUsage
	origin    kms.Origin
	partition string
	policy    *Document // the account's default one
}

// classOf returns the one instance of a key's class.
func (b *builder) classOf(k *kms.Key) *keyClass {
	c := keyClass{KeyKind{k.Spec, k.State}, k.Scope, k.Usage, k.Origin, b.partition, b.accounts[k.Scope.Account].policy}
	known := b.classes[c]
	if known == nil {
		known = new(c)
		b.classes[c] = known
	}
	return known
}

// pack takes what a key's record says; the other fields are set before.
func (p *packedKey) pack(k *kms.Key, raw [16]byte) {
	labels := []string{k.Description}
	for name, value := range k.Tags {
		labels = append(labels, " ", name, "=", value)
	}
	p.labels, p.described = strings.Join(labels, ""), len(k.Description)
	if !compact.Ordinary(k) {
		whole := p.entry(*k, raw)
		whole.Materials = slices.Clip(whole.Materials) // who appends gets a copy
		p.whole.Store(whole)
		return
	}
	p.created, p.tags, p.rotation = k.Created, k.Tags, k.Rotation
	_, _ = hex.Decode(p.material[:], []byte(k.Materials[0].ID)) // Ordinary has checked it
}

func (p *packedKey) unpack(raw [16]byte) *Key {
	k := p.entry(kms.Key{
		Schema: schema, ID: kms.KeyIDFromBytes(raw), Description: p.labels[:p.described], Tags: p.tags, Created: p.created,
		DefaultPolicy: p.policy == nil, Rotation: p.rotation,
	}, raw)
	k.Materials = []kms.Material{{Version: 1, ID: hex.EncodeToString(p.material[:]), Created: p.created}}
	return k
}

// entry makes the Key of a body, with the strings of its class.
func (p *packedKey) entry(body kms.Key, raw [16]byte) *Key {
	c := p.class
	k := &Key{Key: body, Raw: raw, Record: p.record, Revision: p.revision, handles: p.handles}
	k.Scope, k.State, k.Spec, k.Usage, k.Origin = c.scope, c.State, c.Spec, c.usage, c.origin
	k.ARN = kms.ARN(c.partition, c.scope, "key/"+k.ID)
	k.ID = k.ARN[len(k.ARN)-len(k.ID):]
	if k.Policy = (Policy{Document: c.policy, key: k}); p.policy != nil {
		k.Policy = *p.policy
	}
	return k
}

// key returns the item's key and leaves it packed: going through all keys does not make the catalog grow.
func (i keyItem) key() *Key {
	if k := i.packed.whole.Load(); k != nil {
		return k
	}
	return i.packed.unpack(i.raw())
}

// keyInUse is key for one that is likely to be asked for again.
func (i keyItem) keyInUse() *Key {
	if i.packed.whole.Load() == nil {
		i.packed.whole.CompareAndSwap(nil, i.packed.unpack(i.raw()))
	}
	return i.packed.whole.Load()
}

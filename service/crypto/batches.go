package crypto

import (
	"cmp"
	"crypto/rand"
	"maps"
	"reflect"
	"slices"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/material"
	"github.com/lockstep-kms/lockstep/service/paging"
	"github.com/lockstep-kms/lockstep/service/validate"
)

func batchHandlers(all map[*kms.Operation]*gate.Handler) {
	symmetric := gate.Conditions(func(_ *gate.Facts, name string) (policy.Values, bool) { return ofAlgorithm(name, "") })
	all[kms.OpEncrypt].Or(gate.Read(nil, encryptBatch, gate.Itemized, symmetric))
	all[kms.OpDecrypt].Or(gate.Read(nil, decryptBatch, gate.Itemized, symmetric))
	all[kms.OpGenerateDataKey].Or(gate.Read(nil, dataKeyBatch, gate.Itemized, symmetric))
	all[kms.OpGenerateDataKeyWithoutPlaintext].Or(gate.Read(nil, dataKeyBatch, gate.Itemized, symmetric))
}

func encryptBatch(r *gate.Request, q *kms.EncryptBatchRequest) (any, error) {
	length := validate.Shape{Least: 1, Most: maxPlaintext(r)}
	return serveBatch(r, q.Items, func(b *batch, item *kms.EncryptItem, out *kms.BatchResult) (*pairing, error) {
		p := b.underKey(item.EncryptionContext, length.Length("plaintext", len(item.Plaintext)))
		err := p.refusal
		if err == nil {
			out.CiphertextBlob, err = seal(r, p.key, kms.AlgorithmSymmetricDefault, p.context, item.Plaintext)
		}
		return p, err
	})
}

func dataKeyBatch(r *gate.Request, q *kms.GenerateDataKeyBatchRequest) (any, error) {
	return serveBatch(r, q.Items, func(b *batch, item *kms.DataKeyItem, out *kms.BatchResult) (*pairing, error) {
		p := b.underKey(item.EncryptionContext, checkDataKeyItem(item))
		if p.refusal != nil {
			return p, p.refusal
		}
		plaintext := make([]byte, dataKeyLength(item.KeySpec, item.NumberOfBytes))
		rand.Read(plaintext) // never fails: the runtime ends the process first
		ciphertext, err := seal(r, p.key, kms.AlgorithmSymmetricDefault, p.context, plaintext)
		if err != nil || r.Op == kms.OpGenerateDataKeyWithoutPlaintext {
			secret.Wipe(plaintext)
			plaintext = nil
		}
		out.Plaintext, out.CiphertextBlob = plaintext, ciphertext
		return p, err
	})
}

var dataKeySpecs = validate.Shape{Words: validate.Words(reflect.TypeFor[kms.DataKeySpec]())}

func checkDataKeyItem(item *kms.DataKeyItem) error {
	switch {
	case item.KeySpec == "":
		return validate.Named("NumberOfBytes").Number("numberOfBytes", dataKeyLength("", item.NumberOfBytes))
	case item.NumberOfBytes != nil:
		return errTwoSizes()
	}
	return dataKeySpecs.Refuse("keySpec", string(item.KeySpec))
}

func decryptBatch(r *gate.Request, q *kms.DecryptBatchRequest) (any, error) {
	return serveBatch(r, q.Items, func(b *batch, item *kms.DecryptItem, out *kms.BatchResult) (*pairing, error) {
		s := decryptSource(&kms.DecryptRequest{CiphertextBlob: item.CiphertextBlob, EncryptionContext: item.EncryptionContext})
		header, _ := material.ParseHeader(s.ciphertext) // checkSource refuses what has none
		p := b.pair(header.KeyID, s.context, checkSource(r, s), func() (*catalog.Key, error) { return sourceKey(r, s) })
		p.keyless = p.resource.ARN == ""
		err := p.refusal
		if err == nil {
			out.Plaintext, _, err = open(r, p.key, s)
		}
		return p, err
	})
}

// batch is one decision on the items of a request.
type batch struct {
	r       *gate.Request
	decided map[pairID]*pairing
	allowed map[[16]byte]*pairing // by key: decisions that never asked for the context, and so hold for every one
	all     []*pairing            // in the order of their first items
	context []byte                // canonical, of the item at hand
}

type pairID struct {
	key     [16]byte // zero: the request's
	context string   // canonical
}

// pairing is the decision on one key with one context, and what became of its items.
type pairing struct {
	context   map[string]string
	key       *catalog.Key
	resource  audit.Resource
	refusal   error
	malformed bool // the refusal holds whatever the state
	keyless   bool // no key was found for its ciphertexts that the caller may know of

	items, served int
	failure       error // of the first item that failed
	failures      map[kms.Code]int
}

// serveBatch serves each item, and leaves the call's audit records with the request.
func serveBatch[Item any](r *gate.Request, items []Item, serve func(*batch, *Item, *kms.BatchResult) (*pairing, error)) (any, error) {
	b := &batch{r: r, decided: make(map[pairID]*pairing, len(items)), allowed: map[[16]byte]*pairing{}}
	answer := &kms.BatchAnswer{Results: make([]kms.BatchResult, len(items))}
	defer func() { r.SetParts(b.parts()) }() // also of a call that fails halfway
	for i := range items {
		out := &answer.Results[i]
		p, err := serve(b, &items[i], out)
		if p.items++; err == nil {
			p.served++
			out.KeyID = p.key.ARN
			continue
		}
		if !p.malformed {
			var end error
			if err, end = r.OfItem(err); end != nil {
				gate.WipeAnswer(answer)
				for _, p := range b.all {
					p.served = 0
				}
				return nil, end
			}
		}
		e := kms.AsError(err)
		out.Error = &kms.ItemError{Code: e.Code, Message: e.Message}
		if p.failure == nil {
			p.failure, p.failures = err, map[kms.Code]int{}
		}
		p.failures[e.Code]++
	}
	return answer, nil
}

// underKey is pair for the key that the request names.
func (b *batch) underKey(context map[string]string, malformed error) *pairing {
	return b.pair([16]byte{}, context, malformed, func() (*catalog.Key, error) {
		return keyToSeal(b.r, b.r.Op.Action, kms.AlgorithmSymmetricDefault, context)
	})
}

// pair returns the decision on a key and a context, which decide makes the first time. A malformed item gets none.
func (b *batch) pair(key [16]byte, context map[string]string, malformed error, decide func() (*catalog.Key, error)) *pairing {
	canonical, err := material.AppendContext(b.context[:0], context)
	if b.context = canonical; err != nil {
		context = nil // too long for a record
	}
	malformed = cmp.Or(malformed, err)
	if p := b.decided[pairID{key, string(canonical)}]; p != nil && malformed == nil {
		return p
	}
	p := &pairing{context: context, refusal: malformed, malformed: malformed != nil}
	if b.all = append(b.all, p); p.malformed {
		return p
	}
	b.decided[pairID{key, string(canonical)}] = p
	if more, err := b.r.NextItem(); !more {
		p.refusal = cmp.Or(err, error(kms.Errorf(kms.CodeLimitExceeded, "The policies take too much work for so many keys and contexts in one batch: send this item in another.")))
		return p
	}
	if first := b.allowed[key]; first != nil {
		p.key, p.resource = first.key, first.resource
		return p
	}
	contextual := b.r.DependsOnContext(func() { p.key, p.refusal = decide() })
	p.resource = b.r.TakeResource()
	if p.refusal == nil && !contextual {
		b.allowed[key] = p
	}
	return p
}

// parts makes one record for each key, and more where its contexts do not fit into one. Denied items have a record of their own, or a search
// for denials would miss them. Other items without a key stand with the first key of the caller's account.
func (b *batch) parts() (parts []gate.Part) {
	type subject struct {
		audit.Resource
		denied bool
	}
	var own audit.Resource
	if i := slices.IndexFunc(b.all, func(p *pairing) bool { return p.resource.AccountID == b.r.Scope.Account }); i >= 0 {
		own = b.all[i].resource
	}
	var subjects []subject
	of := map[subject][]*pairing{}
	for _, p := range b.all {
		s := subject{p.resource, kms.CodeOf(p.failure) == kms.CodeAccessDenied}
		if s.ARN == "" && !s.denied {
			s.Resource = own
		}
		if of[s] == nil {
			subjects = append(subjects, s)
		}
		of[s] = append(of[s], p)
	}
	for _, s := range subjects {
		pairings := of[s]
		for entries := paging.Each(pairings, (*pairing).entry); len(entries) > 0; {
			contexts, n := audit.FirstEntries("contexts", entries)
			parts = append(parts, partOf(s.Resource, pairings[:n], contexts))
			entries, pairings = entries[n:], pairings[n:]
		}
	}
	return parts
}

func partOf(resource audit.Resource, pairings []*pairing, contexts audit.Pair) gate.Part {
	part, items := gate.Part{Resource: resource}, 0
	for _, p := range pairings {
		items += p.items
		if part.Served += p.served; p.served > 0 {
			part.Key = p.key
		}
	}
	if part.Served == 0 {
		part.Err = pairings[0].failure
	}
	part.Parameters = []audit.Pair{audit.Int("items", int64(items)), audit.Int("failed", int64(items-part.Served)), contexts}
	return part
}

// entry is what a record shows of a pairing.
func (p *pairing) entry() audit.Pair {
	members := append(make([]audit.Pair, 0, 2), audit.Int("items", int64(p.items)))
	if p.failure != nil {
		var counts []audit.Pair
		for _, code := range slices.Sorted(maps.Keys(p.failures)) {
			counts = append(counts, audit.Int(string(code), int64(p.failures[code])))
		}
		members = append(members, audit.Members("errors", counts...))
	}
	if p.keyless {
		members = append(members, audit.Bool("keyUnknown", true))
	}
	if len(p.context) > 0 {
		members = append(members, audit.Pair{Key: "encryptionContext", Object: p.context})
	}
	return audit.Members("", members...)
}

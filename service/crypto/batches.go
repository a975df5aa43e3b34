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
	symmetric := gate.Conditions(func(_ *gate.Facts, name string) (policy.Values, bool) {
		return algorithmCondition(name, "")
	})
	all[kms.OpEncrypt].AddAlternate(gate.Read(nil, encryptBatch, gate.Itemized, symmetric))
	all[kms.OpDecrypt].AddAlternate(gate.Read(nil, decryptBatch, gate.Itemized, symmetric))
	all[kms.OpReEncrypt].AddAlternate(gate.Read(nil, reEncryptBatch, gate.Itemized,
		gate.RequestConditions(reEncryptConditions)))
	all[kms.OpGenerateDataKey].AddAlternate(gate.Read(nil, dataKeyBatch, gate.Itemized, symmetric))
	all[kms.OpGenerateDataKeyWithoutPlaintext].AddAlternate(gate.Read(nil, dataKeyBatch, gate.Itemized, symmetric))
}

func encryptBatch(r *gate.Request, q *kms.EncryptBatchRequest) (any, error) {
	return serveBatch(r, q.Items, func(b *batch, item *kms.EncryptItem, out *kms.BatchResult) (*itemGroup, error) {
		p := b.groupForRequestKey(item.EncryptionContext, checkPlaintext(r, len(item.Plaintext)))
		if p.refusal != nil {
			return p, p.refusal
		}
		return p, p.encrypt(r, item.Plaintext, out)
	})
}

func dataKeyBatch(r *gate.Request, q *kms.GenerateDataKeyBatchRequest) (any, error) {
	return serveBatch(r, q.Items, func(b *batch, item *kms.DataKeyItem, out *kms.BatchResult) (*itemGroup, error) {
		p := b.groupForRequestKey(item.EncryptionContext, checkDataKeyItem(item))
		if p.refusal != nil {
			return p, p.refusal
		}
		plaintext := make([]byte, dataKeyLength(item.KeySpec, item.NumberOfBytes))
		rand.Read(plaintext) // rand.Read never returns an error; it crashes the process instead.
		err := p.encrypt(r, plaintext, out)
		if err != nil || r.Op == kms.OpGenerateDataKeyWithoutPlaintext {
			secret.Wipe(plaintext)
			plaintext = nil
		}
		out.Plaintext = plaintext
		return p, err
	})
}

var dataKeySpecs = validate.Shape{Enum: validate.EnumValues(reflect.TypeFor[kms.DataKeySpec]())}

func checkDataKeyItem(item *kms.DataKeyItem) error {
	switch {
	case item.KeySpec == "":
		return validate.Named("NumberOfBytes").CheckNumber("numberOfBytes", dataKeyLength("", item.NumberOfBytes))
	case item.NumberOfBytes != nil:
		return errSpecOrSizeRequired()
	}
	return dataKeySpecs.CheckText("keySpec", string(item.KeySpec))
}

func decryptBatch(r *gate.Request, q *kms.DecryptBatchRequest) (any, error) {
	return serveBatch(r, q.Items, func(b *batch, item *kms.DecryptItem, out *kms.BatchResult) (*itemGroup, error) {
		s := decryptSource(&kms.DecryptRequest{CiphertextBlob: item.CiphertextBlob, EncryptionContext: item.EncryptionContext})
		header, _ := material.ParseHeader(s.ciphertext) // checkDecryptInput rejects a ciphertext without a header.
		key := itemKey{header.KeyID, true}
		p := b.group(key, s.context, checkDecryptInput(r, s), func(*itemGroup) (*catalog.Key, error) {
			return sourceKey(r, s)
		})
		p.keyUnknown = p.resource.ARN == ""
		if p.refusal != nil {
			return p, p.refusal
		}

		plaintext, m, err := decryptWithKey(r, p.key, s)
		if err == nil {
			out.Plaintext, out.KeyVersion = plaintext, keyVersion(p.key, m)
		}
		return p, err
	})
}

func reEncryptBatch(r *gate.Request, q *kms.ReEncryptBatchRequest) (any, error) {
	return serveBatch(r, q.Items, func(b *batch, item *kms.DecryptItem, out *kms.BatchResult) (*itemGroup, error) {
		s := reEncryptSource(&kms.ReEncryptRequest{CiphertextBlob: item.CiphertextBlob,
			SourceEncryptionContext: item.EncryptionContext})
		if s.isVaultText() { // It does not name its key.
			s.key = q.KeyID
		}

		header, _ := material.ParseHeader(s.ciphertext) // checkDecryptInput rejects a ciphertext without a header.
		key := itemKey{header.KeyID, s.key == ""}
		p := b.group(key, s.context, checkDecryptInput(r, s), func(p *itemGroup) (*catalog.Key, error) {
			return p.allowReEncrypt(r, s)
		})
		p.keyUnknown = p.sourceResource.ARN == ""
		if p.refusal != nil {
			return p, p.refusal
		}

		if s.key != "" { // Decrypting it may consult the policies again.
			r.SetItem(s.asReEncrypt())
		}
		plaintext, _, err := decryptWithKey(r, p.source, s)
		defer secret.Wipe(plaintext)
		if err == nil {
			err = checkReEncryptSize(len(plaintext))
		}
		if err != nil {
			return p, err
		}
		return p, p.encrypt(r, plaintext, out)
	})
}

// asReEncrypt returns the single request whose condition keys apply to an item of a batch.
func (s decryptInput) asReEncrypt() *kms.ReEncryptRequest {
	return &kms.ReEncryptRequest{CiphertextBlob: s.ciphertext, SourceKeyID: s.key}
}

// allowReEncrypt authorizes both keys of a re-encryption. It sets the group's source, and returns the destination.
func (p *itemGroup) allowReEncrypt(r *gate.Request, s decryptInput) (_ *catalog.Key, err error) {
	r.SetItem(s.asReEncrypt())
	p.source, err = sourceKey(r, s)
	p.sourceResource = r.TakeResource()
	if err != nil {
		return nil, err
	}

	return keyForEncryption(r, r.Op.Action, kms.AlgorithmSymmetricDefault, s.context)
}

// encrypt puts the ciphertext of an allowed item into its result.
func (p *itemGroup) encrypt(r *gate.Request, plaintext []byte, out *kms.BatchResult) error {
	ciphertext, err := encryptWithKey(r, p.key, kms.AlgorithmSymmetricDefault, p.context, plaintext)
	if err == nil {
		out.CiphertextBlob, out.KeyVersion = ciphertext, keyVersion(p.key, p.key.Current())
	}
	return err
}

// batch holds the authorization decisions for the items of one batch request.
type batch struct {
	r          *gate.Request
	groupsByID map[groupID]*itemGroup
	// allowedForAnyContext maps a key id to a group whose authorization did not depend on the encryption context: no
	// policy or grant read it. The authorization is valid for any context, so later groups with the same key reuse it.
	allowedForAnyContext map[itemKey]*itemGroup
	groups               []*itemGroup // all groups, ordered by their first item
	context              []byte       // canonical encryption context of the current item
}

// itemKey is the key of an item. The zero value stands for the key named in the request.
type itemKey struct {
	id           [16]byte
	inCiphertext bool
}

type groupID struct {
	key     itemKey
	context string // encryption context in canonical form
}

// itemGroup holds the authorization decision for one key and encryption context, and the outcome of the items that
// share them.
type itemGroup struct {
	context    map[string]string
	key        *catalog.Key
	resource   audit.Resource
	refusal    error
	malformed  bool // The item itself is invalid, whatever keys and policies exist.
	keyUnknown bool // The ciphertexts' key does not exist, or its existence is hidden from the caller.

	source         *catalog.Key // only for a re-encryption
	sourceResource audit.Resource

	details []audit.Pair // further members of the group's entry in the audit record

	itemCount, servedCount int
	failure                error // error of the first item that failed
	failures               map[kms.Code]int
}

// serveBatch calls serve for each item of a batch request and collects the results. It passes the batch's audit records
// to r.SetParts.
func serveBatch[Item any](r *gate.Request, items []Item, serve func(*batch, *Item, *kms.BatchResult) (
	*itemGroup, error)) (any, error) {
	b := &batch{r: r, groupsByID: make(map[groupID]*itemGroup, len(items)),
		allowedForAnyContext: map[itemKey]*itemGroup{}}
	answer := &kms.BatchAnswer{Results: make([]kms.BatchResult, len(items))}
	defer func() { r.SetParts(auditParts(r, b.groups)) }() // A call that fails halfway is audited too.
	for i := range items {
		out := &answer.Results[i]
		p, err := serve(b, &items[i], out)
		if p.itemCount++; err == nil {
			p.servedCount++
			out.KeyID = p.key.ARN
			continue
		}
		if !p.malformed {
			end := err // If the key is allowed but still being created, the gate finishes that and starts over.
			if _, unfinished := err.(*gate.NeedsCreate); !unfinished || p.refusal != nil {
				err, end = r.ItemOutcome(err)
			}
			if end != nil {
				gate.WipeAnswer(answer)
				for _, p := range b.groups {
					p.servedCount = 0
				}
				return nil, end
			}
		}
		e := kms.AsError(err)
		out.Error = &kms.ItemError{Code: e.Code, Message: validate.RESTMessage(e, reflect.TypeFor[Item]())}
		p.countFailure(e)
	}
	return answer, nil
}

func (p *itemGroup) countFailure(e *kms.Error) {
	if p.failure == nil {
		p.failure, p.failures = e, map[kms.Code]int{}
	}
	p.failures[e.Code]++
}

// groupForRequestKey returns the item group for the key named in the request and the given context.
func (b *batch) groupForRequestKey(context map[string]string, malformed error) *itemGroup {
	return b.group(itemKey{}, context, malformed, func(*itemGroup) (*catalog.Key, error) {
		return keyForEncryption(b.r, b.r.Op.Action, kms.AlgorithmSymmetricDefault, context)
	})
}

// group returns the item group for a key and an encryption context. It calls decide the first time that it sees the
// pair. A malformed item gets its own group, without an authorization decision.
func (b *batch) group(key itemKey, context map[string]string, malformed error,
	decide func(*itemGroup) (*catalog.Key, error)) *itemGroup {
	canonical, err := material.AppendContext(b.context[:0], context)
	if b.context = canonical; err != nil {
		context = nil // The context is too long for an audit record.
	}
	malformed = cmp.Or(malformed, err)
	if p := b.groupsByID[groupID{key, string(canonical)}]; p != nil && malformed == nil {
		return p
	}
	p := &itemGroup{context: context, refusal: malformed, malformed: malformed != nil}
	if b.groups = append(b.groups, p); p.malformed {
		return p
	}
	b.groupsByID[groupID{key, string(canonical)}] = p
	if more, err := b.r.NextItem(); !more {
		p.refusal = cmp.Or(err, error(kms.Errorf(kms.CodeLimitExceeded, "The batch has too many keys and contexts, "+
			"so the policies for this item were not evaluated. Send this item in another batch.")))
		return p
	}
	if first := b.allowedForAnyContext[key]; first != nil {
		p.key, p.resource = first.key, first.resource
		p.source, p.sourceResource = first.source, first.sourceResource
		return p
	}
	contextual := b.r.DependsOnContext(func() { p.key, p.refusal = decide(p) })
	p.resource = b.r.TakeResource()
	if p.refusal == nil && !contextual {
		b.allowedForAnyContext[key] = p
	}
	return p
}

// auditParts builds the batch's audit records: one per key, or several if the key's encryption contexts do not fit in
// one record. Denied items get a separate record, so that a search for denials finds them. An item that failed in
// another way before its key was found is added to the record of the batch's first key in the caller's account.
func auditParts(r *gate.Request, groups []*itemGroup) (parts []gate.Part) {
	type subject struct {
		audit.Resource
		source audit.Resource
		denied bool
	}
	var own audit.Resource
	if i := slices.IndexFunc(groups, func(p *itemGroup) bool {
		return p.resource.AccountID == r.Scope.Account
	}); i >= 0 {
		own = groups[i].resource
	}
	var subjects []subject
	of := map[subject][]*itemGroup{}
	for _, p := range groups {
		s := subject{p.resource, p.sourceResource, kms.CodeOf(p.failure) == kms.CodeAccessDenied}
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
		for entries := paging.Each(pairings, (*itemGroup).auditEntry); len(entries) > 0; {
			contexts, n := audit.FirstEntries("contexts", entries)
			parts = append(parts, newAuditPart(s.Resource, pairings[:n], contexts))
			entries, pairings = entries[n:], pairings[n:]
		}
	}
	return parts
}

func newAuditPart(resource audit.Resource, pairings []*itemGroup, contexts audit.Pair) gate.Part {
	part, items := gate.Part{Resource: resource, Source: pairings[0].sourceResource}, 0
	for _, p := range pairings {
		items += p.itemCount
		if part.Served += p.servedCount; p.servedCount > 0 {
			part.Key, part.SourceKey = p.key, p.source
		}
	}
	if part.Served == 0 {
		part.Err = pairings[0].failure
	}
	part.Parameters = []audit.Pair{audit.Int("items", int64(items)), audit.Int("failed", int64(items-part.Served)), contexts}
	return part
}

// auditEntry returns the group's entry in an audit record.
func (p *itemGroup) auditEntry() audit.Pair {
	members := append(make([]audit.Pair, 0, 2), audit.Int("items", int64(p.itemCount)))
	if p.failures != nil {
		var counts []audit.Pair
		for _, code := range slices.Sorted(maps.Keys(p.failures)) {
			counts = append(counts, audit.Int(string(code), int64(p.failures[code])))
		}
		members = append(members, audit.Members("errors", counts...))
	}
	if p.keyUnknown {
		members = append(members, audit.Bool("keyUnknown", true))
	}
	if len(p.context) > 0 {
		members = append(members, audit.Pair{Key: "encryptionContext", Object: auditedContext(p.context)})
	}
	return audit.Members("", append(members, p.details...)...)
}

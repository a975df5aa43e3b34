package crypto

import (
	"cmp"
	"crypto"
	"errors"
	"reflect"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/material"
	"github.com/lockstep-kms/lockstep/service/validate"
)

type (
	// TransitBatch is the Vault door's request for one operation on many items with one key. Q is TransitRequest or
	// TransitSignRequest. The batch is audited like a REST batch, but most errors fail all of it; see FailsOnlyItem.
	TransitBatch[Q any] struct {
		KeyID string           `is:"required,Key"`
		Items []TransitItem[Q] `is:"required,TransitItems"`
	}

	// TransitItem is one item of a TransitBatch.
	TransitItem[Q any] struct {
		Request   *Q    // names the batch's key
		Malformed error // set if the door found the item invalid
	}

	// TransitBatchAnswer holds a result and an error for each item, of which one is set.
	TransitBatchAnswer struct {
		Results []TransitAnswer
		Errors  []error
	}
)

// MaxTransitItems is the maximum number of items in a TransitBatch.
const MaxTransitItems = 1000

// parseTransitItems checks only the number of items, because an invalid item must not fail the others.
func parseTransitItems(_ *gate.Request, m *validate.Field, v reflect.Value) error {
	return (&validate.Shape{Min: 1, Max: MaxTransitItems}).CheckLength(m.Name, v.Len())
}

// FailsOnlyItem reports whether err fails only one item of a TransitBatch. That is so for invalid input and for a key
// version that is too old. Any other error concerns the caller, the node or the key.
func FailsOnlyItem(err error) bool {
	return kms.CodeOf(err).Class() == kms.ClassInvalid || errors.Is(err, ErrTooOld)
}

// transitMessage is the request of one item.
type transitMessage[Q any] interface {
	*Q
	// parameters validates the item and returns its parameters.
	parameters(r *gate.Request) (itemParameters, error)
}

// itemParameters holds everything of an item that policies or audit records can see.
type itemParameters struct {
	policyInput
	keyVersion, numberOfBytes int
}

// policyInput holds everything of an item that policies can see. Items with equal values share one decision.
type policyInput struct {
	context          [len(contextNames)]string
	hash             crypto.Hash
	prehashed, pkcs1 bool
}

// contextNames lists the names that the encryption context of an item can have.
var contextNames = [...]string{kms.VaultContext, kms.VaultAssociatedData}

func (q *TransitRequest) parameters(r *gate.Request) (itemParameters, error) {
	p, pairs := itemParameters{keyVersion: q.KeyVersion, numberOfBytes: q.NumberOfBytes}, 0
	for i, name := range contextNames {
		if p.context[i] = q.EncryptionContext[name]; p.context[i] != "" {
			pairs++
		}
	}
	if pairs != len(q.EncryptionContext) { // Another pair would escape the policies and the audit record.
		return p, kms.Errorf(kms.CodeValidation,
			"The encryption context has a pair that the Vault API does not support.")
	}
	if err := q.CheckSizes(maxPlaintext(r)); err != nil {
		return p, err
	}
	return p, nil
}

func (q *TransitSignRequest) parameters(*gate.Request) (itemParameters, error) {
	p := itemParameters{policyInput: policyInput{hash: q.Hash, prehashed: q.Prehashed, pkcs1: q.PKCS1}}
	p.context[0] = q.EncryptionContext[kms.VaultContext]
	return p, material.CheckContext(q.EncryptionContext)
}

// transitBatch holds the decisions and the audit entries of one TransitBatch.
type transitBatch[Q any] struct {
	r         *gate.Request
	operation transitOperation[Q]

	view    *catalog.View // the view on which the decisions were made
	allowed map[policyInput]keyDecision
	// allowedAnyContext holds the decisions that did not read the context, by their input without it.
	allowedAnyContext map[policyInput]keyDecision

	groups     []*itemGroup // all groups, ordered by their first item
	groupsByID map[transitGroupID]*itemGroup
	invalid    *itemGroup // the items that are invalid whatever keys and policies exist
}

// keyDecision is the key that an item may use, with its entry among the resources of an audit record.
type keyDecision struct {
	key      *catalog.Key
	resource audit.Resource
}

type transitGroupID struct {
	itemParameters
	key *catalog.Key
}

// serveTransitBatch applies o to the items in order, until one fails the whole batch.
func serveTransitBatch[Q any, P transitMessage[Q]](r *gate.Request, o transitOperation[Q], q *TransitBatch[Q]) (
	any, error) {
	b := &transitBatch[Q]{r: r, operation: o, groupsByID: map[transitGroupID]*itemGroup{}}
	defer func() { r.SetParts(auditParts(r, b.groups)) }() // A call that fails halfway is audited too.
	answer := &TransitBatchAnswer{Results: make([]TransitAnswer, len(q.Items)), Errors: make([]error, len(q.Items))}
	slow := false
	for i, item := range q.Items {
		if err := r.StartItem(i, item.Request, slow); err != nil {
			return nil, b.abort(answer, len(q.Items)-i, err)
		}
		parameters, err := P(item.Request).parameters(r)
		if err = cmp.Or(item.Malformed, err); err != nil {
			answer.Errors[i], slow = err, false
			b.countInvalid(err)
			continue
		}
		p, err := b.groupOf(item.Request, parameters)
		if p.itemCount++; err == nil {
			slow = isSlow(p.key)
			answer.Results[i], err = o.apply(r, p.key, item.Request)
		}
		if err == nil {
			p.servedCount++
			continue
		}
		answer.Errors[i] = err
		p.countFailure(kms.AsError(err))
		if !FailsOnlyItem(err) || r.NeedsConfirming(err) {
			return nil, b.abort(answer, len(q.Items)-i-1, err)
		}
	}
	return answer, nil
}

// abort ends the batch with err, which it returns. No item counts as served, and the audit records get that error.
func (b *transitBatch[Q]) abort(answer *TransitBatchAnswer, notTried int, err error) error {
	gate.WipeAnswer(answer)
	for _, p := range b.groups {
		p.servedCount, p.failure = 0, nil
	}
	if notTried > 0 {
		rest := &itemGroup{itemCount: notTried, details: []audit.Pair{audit.Bool("notTried", true)}}
		b.groups = append(b.groups, rest)
	}
	return err
}

func (b *transitBatch[Q]) countInvalid(err error) {
	if b.invalid == nil {
		b.invalid = new(itemGroup)
		b.groups = append(b.groups, b.invalid)
	}
	b.invalid.itemCount++
	b.invalid.countFailure(kms.AsError(err))
}

// decide authorizes an item, unless an earlier decision covers it.
func (b *transitBatch[Q]) decide(q *Q, input policyInput) (d keyDecision, err error) {
	if b.view != b.r.View {
		b.view = b.r.View
		b.allowed, b.allowedAnyContext = map[policyInput]keyDecision{}, map[policyInput]keyDecision{}
	}
	anyContext := input
	clear(anyContext.context[:])
	if d, ok := b.allowedAnyContext[anyContext]; ok {
		return d, nil
	}
	if d, ok := b.allowed[input]; ok {
		return d, nil
	}
	contextual := b.r.DependsOnContext(func() { d.key, err = b.operation.authorize(b.r, q) })
	d.resource = b.r.TakeResource()
	switch {
	case err != nil:
		d.key = nil
	case contextual:
		b.allowed[input] = d
	default:
		b.allowedAnyContext[anyContext] = d
	}
	return d, err
}

// groupOf authorizes an item and returns the group in which it is audited, even if it is refused.
func (b *transitBatch[Q]) groupOf(q *Q, parameters itemParameters) (*itemGroup, error) {
	d, err := b.decide(q, parameters.policyInput)
	for i, value := range parameters.context {
		if value != "" {
			parameters.context[i] = kms.NotRecorded
		}
	}

	id := transitGroupID{parameters, d.key}
	if p := b.groupsByID[id]; p != nil {
		return p, err
	}
	p := &itemGroup{key: d.key, resource: d.resource}
	p.details = parameters.auditDetails()
	if err == nil && b.operation.details != nil {
		p.details = append(p.details, b.operation.details(d.key, q)...)
	}
	b.groupsByID[id], b.groups = p, append(b.groups, p)
	return p, err
}

// auditDetails returns the members of a group's audit entry that describe its items' parameters.
func (p itemParameters) auditDetails() (details []audit.Pair) {
	var context []audit.Pair
	for i, name := range contextNames {
		context = audit.AppendTexts(context, name, p.context[i])
	}
	if context != nil {
		details = append(details, audit.Members("encryptionContext", context...))
	}
	if p.keyVersion != 0 {
		details = append(details, audit.Int("keyVersion", int64(p.keyVersion)))
	}
	if p.numberOfBytes != 0 {
		details = append(details, audit.Int("numberOfBytes", int64(p.numberOfBytes)))
	}
	return details
}

package vault

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"net/http"
	"slices"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/crypto"
)

// maxBatch is the maximum number of items in batch_input.
const maxBatch = crypto.MaxTransitItems

// maxSharedField is the size limit, in bytes, of a field alongside batch_input. All items inherit such a field. It
// equals the size limit of an encryption context.
const maxSharedField = 8192

// payloadFields lists the fields that a batch item never inherits from the enclosing request. The Python client hvac
// sends dummy values for such fields alongside batch_input.
var payloadFields = []string{"plaintext", "ciphertext", "input", "signature", "hmac", "reference"}

// result is the response to one input of a transit operation.
type result struct {
	Ciphertext string        `json:"ciphertext,omitzero"`
	Error      string        `json:"error,omitzero"`
	HMAC       string        `json:"hmac,omitzero"`
	KeyVersion int           `json:"key_version,omitzero"`
	Plaintext  kms.Sensitive `json:"plaintext,omitzero"`
	PublicKey  []byte        `json:"public_key,omitzero"`
	Reference  *string       `json:"reference,omitzero"` // set for every item of a batch
	Signature  string        `json:"signature,omitzero"`
	Valid      *bool         `json:"valid,omitzero"`
}

// input is a parsed single request or batch item, with its outcome once the gate has been called.
type input[Q any] struct {
	*fields
	op        *kms.Operation
	message   *Q
	reference string

	answer *crypto.TransitAnswer
	err    error
}

// batchable describes a route that accepts either a single input or a list in batch_input.
type batchable[Q any] struct {
	parse   func(*request) (*kms.Operation, *Q)
	result  func(*input[Q]) (result, error)
	failure int // default HTTP status of a batch in which an item failed
	// onMissingKey, if set, is called if the key does not exist. Unless it fails, the inputs are sent again.
	onMissingKey func(r *request, inputs []input[Q], notFound error) error
}

// serve is the route's handler.
func (b batchable[Q]) serve(r *request) (*response, error) {
	partial := r.number("partial_failure_response_code", b.failure)
	if partial < 200 || partial > 599 || partial == http.StatusNoContent || partial == http.StatusNotModified {
		r.refuse("partial_failure_response_code must be an HTTP status (200 to 599) that allows a body")
	}
	if items := r.items(); items != nil && r.firstErr == nil {
		return b.serveBatch(r, items, partial)
	}
	inputs := []input[Q]{{fields: r.fields}}
	inputs[0].op, inputs[0].message = b.parse(r)
	if err := b.run(r, inputs, callSingle); err != nil {
		return nil, err
	}
	data, err := b.result(&inputs[0])
	return &response{data: &data, warnings: keyWarnings(inputs)}, err
}

func (b batchable[Q]) serveBatch(r *request, items []fields, partial int) (*response, error) {
	whole, inputs := r.fields, make([]input[Q], len(items))
	for i := range inputs {
		in := &inputs[i]
		r.fields = &items[i]
		in.fields, in.reference = r.fields, r.text("reference")
		in.op, in.message = b.parse(r)
	}
	r.fields = whole
	if err := b.run(r, inputs, callBatch); err != nil {
		return nil, err
	}
	results, failed := make([]result, len(inputs)), 0
	a := &response{data: object{"batch_results": results}}
	for i := range inputs {
		in := &inputs[i]
		var err error
		if results[i], err = b.result(in); err != nil {
			_, results[i].Error = renderError(kms.AsError(err))
			failed++
		}
		results[i].Reference = &in.reference
		if a.warnings == nil {
			a.warnings = in.unknownFieldWarnings()
		}
	}
	a.warnings = append(a.warnings, keyWarnings(inputs)...)
	if failed == len(inputs) {
		a.status = b.failure
	} else if failed > 0 {
		a.status = partial
	}
	return a, nil
}

// keyWarnings returns the warnings about the key that served the inputs.
func keyWarnings[Q any](inputs []input[Q]) []string {
	for i := range inputs {
		if a := inputs[i].answer; a != nil && a.NotConvergent {
			return []string{notConvergentWarning}
		}
	}
	return nil
}

// run passes the inputs to the gate with send, which fills in their outcomes. An error fails the whole request.
func (b batchable[Q]) run(r *request, inputs []input[Q], send func(*request, []input[Q]) error) error {
	err := send(r, inputs)
	if kms.CodeOf(err) == kms.CodeNotFound && b.onMissingKey != nil {
		if err = b.onMissingKey(r, inputs, err); err == nil {
			err = send(r, inputs)
		}
	}
	return keyError(err)
}

func callSingle[Q any](r *request, inputs []input[Q]) error {
	in := &inputs[0]
	if in.answer, in.err = call[crypto.TransitAnswer](r, in.op, in.message); crypto.FailsOnlyItem(in.err) {
		return nil
	}
	return in.err
}

// callBatch calls the gate once for each operation among the valid inputs, in their order. Only verify has two
// operations: one for signatures and one for HMACs. Invalid inputs are audited with the first call.
func callBatch[Q any](r *request, inputs []input[Q]) error {
	op := inputs[max(0, slices.IndexFunc(inputs, func(in input[Q]) bool { return in.firstErr == nil }))].op
	first, second := make([]*input[Q], 0, len(inputs)), []*input[Q](nil)
	for i := range inputs {
		if in := &inputs[i]; in.op == op || in.firstErr != nil {
			first = append(first, in)
		} else {
			second = append(second, in)
		}
	}
	if err := callItems(r, op, first); err != nil || second == nil {
		return err
	}
	return callItems(r, second[0].op, second)
}

func callItems[Q any](r *request, op *kms.Operation, inputs []*input[Q]) error {
	q := &crypto.TransitBatch[Q]{KeyID: r.alias(), Items: make([]crypto.TransitItem[Q], len(inputs))}
	for i, in := range inputs {
		q.Items[i] = crypto.TransitItem[Q]{Request: in.message, Malformed: in.firstErr}
	}
	a, err := call[crypto.TransitBatchAnswer](r, op, q)
	if err != nil && !crypto.FailsOnlyItem(err) {
		return err
	}
	for i, in := range inputs {
		if err != nil { // The key's name or the region is invalid, which is reported for each item.
			in.err = cmp.Or(in.firstErr, err)
		} else {
			in.answer, in.err = &a.Results[i], a.Errors[i]
		}
	}
	return nil
}

// items returns the objects in batch_input.
func (f *fields) items() []fields {
	list := f.raw("batch_input")
	if list == nil {
		return nil
	}
	items := f.splitItems(list)
	if items == nil {
		f.refuse("batch_input must be a list of 1 to %d objects", maxBatch)
	}
	for _, name := range payloadFields {
		if m := f.own(name); m != nil {
			clear(m.value)
			m.value = nil
		}
	}
	bound := func(item *fields) bool { return len(item.raw("context")) > len(`""`) }
	for i := range items {
		if bound(&items[i]) != bound(&items[0]) {
			f.refuse("context must be set in all items of batch_input, or in none")
		}
	}
	// Every item uses the fields that it inherits, so one long value could cost a thousand times its size.
	for _, m := range f.members {
		if m.name != "batch_input" && len(m.value) > maxSharedField {
			f.refuse("%s is longer than %d bytes", kms.Printable(m.name), maxSharedField)
		}
	}
	return items
}

// splitItems returns the objects of a JSON list, or nil unless it is a list of 1 to maxBatch objects. Their values are
// parts of list, so they are wiped with it.
func (f *fields) splitItems(list jsontext.Value) []fields {
	// The list was validated with the body. The decoder reads a Buffer in place, so there is no copy to wipe.
	d := jsontext.NewDecoder(bytes.NewBuffer(list), jsontext.AllowDuplicateNames(true))
	next := func() jsontext.Value {
		v, _ := d.ReadValue()
		end := int(d.InputOffset())
		return list[end-len(v) : end]
	}
	if first, _ := d.ReadToken(); first.Kind() != '[' {
		return nil
	}
	items := make([]fields, 0, min(bytes.Count(list, []byte("{")), maxBatch))
	var members []field
	for d.PeekKind() == '{' && len(items) < maxBatch {
		_, _ = d.ReadToken()
		for members = members[:0]; d.PeekKind() == '"'; {
			name := string(f.unquote(next()))
			members = append(members, field{name: name, value: next()})
		}
		_, _ = d.ReadToken()
		items = append(items, fields{members: slices.Clone(members), parent: f})
		items[len(items)-1].sort()
	}
	if len(items) == 0 || d.PeekKind() != ']' {
		return nil
	}
	return items
}

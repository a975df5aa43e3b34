package vault

import (
	"bytes"
	"errors"
	"net/http"
	"slices"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/crypto"
)

// maxBatch is the maximum number of items in batch_input.
const maxBatch = 1000

// maxSharedField is the size limit, in bytes, of a field that is sent alongside batch_input and that all items inherit.
// It equals the size limit of an encryption context.
const maxSharedField = 8192

// payloadFields lists the fields that a batch item never inherits from the enclosing request. The Python client hvac
// sends dummy values for such fields alongside batch_input.
var payloadFields = []string{"plaintext", "ciphertext", "input", "signature", "hmac", "reference"}

// batched returns the handler for a route that accepts either a single input or a list in batch_input. The function one
// handles a single input. Each item is a separate call to the gate, and is authorized and audited separately. failure
// is the default HTTP status of a batch in which an item failed.
func batched(one func(*request) (object, error), failure int) handler {
	return func(r *request) (*response, error) {
		partial := r.number("partial_failure_response_code", failure)
		if partial < 200 || partial > 599 || partial == http.StatusNoContent || partial == http.StatusNotModified {
			r.refuse("partial_failure_response_code must be a status from 200 to 599 that has a body")
		}
		whole, items := r.fields, r.items()
		defer func() {
			r.fields = whole
			for _, item := range items {
				item.wipe()
			}
		}()
		if items == nil || r.firstErr != nil {
			data, err := one(r)
			return &response{data: data}, keyError(err)
		}
		results, failed := make([]object, len(items)), 0
		a := &response{data: object{"batch_results": results}}
		for i, item := range items {
			if i > 0 && r.http.Context().Err() != nil {
				return nil, kms.Errorf(kms.CodeUnavailable, "the request was canceled")
			}
			r.fields = item
			reference := item.text("reference")
			data, err := one(r)
			if err != nil {
				// Invalid input, or a key version that is too old, fails only this item. Any other error concerns the
				// caller, the node or the key, and fails the whole batch.
				if kms.CodeOf(err).Class() != kms.ClassInvalid && !errors.Is(err, crypto.ErrTooOld) {
					return nil, keyError(err)
				}
				_, message := renderError(kms.AsError(err))
				data = object{"error": message}
				failed++
			}
			data["reference"], results[i] = reference, data
			if a.warnings == nil {
				a.warnings = item.unknownFieldWarnings()
			}
		}
		if failed == len(items) {
			a.status = failure
		} else if failed > 0 {
			a.status = partial
		}
		return a, nil
	}
}

// items returns the objects in batch_input. The caller must wipe them.
func (f *fields) items() (items []*fields) {
	input := f.raw("batch_input")
	if input == nil {
		return nil
	}
	// The decoder reads a Buffer in place, so there is no copy to wipe.
	d := jsontext.NewDecoder(bytes.NewBuffer(input))
	if first, _ := d.ReadToken(); first.Kind() == '[' {
		for d.PeekKind() == '{' && len(items) < maxBatch {
			v, _ := d.ReadValue() // The input was validated when the body was parsed.
			item := parseFields(v)
			item.parent = f
			items = append(items, item)
		}
	}
	if items == nil || d.PeekKind() != ']' {
		f.refuse("batch_input must be a list of 1 to %d objects", maxBatch)
	}
	for _, name := range payloadFields {
		clear(f.values[name])
		delete(f.values, name)
	}
	bound := func(item *fields) bool { return len(item.raw("context")) > len(`""`) }
	if slices.ContainsFunc(items, func(item *fields) bool { return bound(item) != bound(items[0]) }) {
		f.refuse("context must be set in all items of batch_input, or in none")
	}
	// Every item reads the fields that it inherits, so one long value could cost a thousand times its size.
	for name, v := range f.values {
		if name != "batch_input" && len(v) > maxSharedField {
			f.refuse("%s is longer than %d bytes", kms.Printable(name), maxSharedField)
		}
	}
	return items
}

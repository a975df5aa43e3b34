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

// maxBatch is how many items batch_input may have.
const maxBatch = 1000

// maxShared is how many bytes a member beside batch_input may have: as many as an encryption context.
const maxShared = 8192

// payloads are the members that an item never takes from the request around it. hvac sends a dummy beside batch_input.
var payloads = []string{"plaintext", "ciphertext", "input", "signature", "hmac", "reference"}

// batched makes the handler of a route that takes one input, or batch_input. Each item is a call of the gate with its own decision
// and audit record. failure is the status of a batch in which an item failed.
func batched(one func(*request) (object, error), failure int) handler {
	return func(r *request) (*answer, error) {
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
		if items == nil || r.malformed != nil {
			data, err := one(r)
			return &answer{data: data}, keyError(err)
		}
		results, failed := make([]object, len(items)), 0
		a := &answer{data: object{"batch_results": results}}
		for i, item := range items {
			if i > 0 && r.http.Context().Err() != nil {
				return nil, kms.Errorf(kms.CodeUnavailable, "the request was canceled")
			}
			r.fields = item
			reference := item.text("reference")
			data, err := one(r)
			if err != nil {
				if kms.CodeOf(err).Class() != kms.ClassInvalid && !errors.Is(err, crypto.ErrTooOld) { // it is about the caller, the node or the key
					return nil, keyError(err)
				}
				_, message := render(kms.AsError(err))
				data = object{"error": message}
				failed++
			}
			data["reference"], results[i] = reference, data
			if a.warnings == nil {
				a.warnings = item.unknown()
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

// items returns the objects of batch_input, which the caller wipes.
func (f *fields) items() (items []*fields) {
	input := f.raw("batch_input")
	if input == nil {
		return nil
	}
	d := jsontext.NewDecoder(bytes.NewBuffer(input)) // which reads a Buffer in place: no copy is left to wipe
	if first, _ := d.ReadToken(); first.Kind() == '[' {
		for d.PeekKind() == '{' && len(items) < maxBatch {
			v, _ := d.ReadValue() // it was parsed before
			item := parseFields(v)
			item.parent = f
			items = append(items, item)
		}
	}
	if items == nil || d.PeekKind() != ']' {
		f.refuse("batch_input must be a list of 1 to %d objects", maxBatch)
	}
	for _, name := range payloads {
		clear(f.values[name])
		delete(f.values, name)
	}
	bound := func(item *fields) bool { return len(item.raw("context")) > len(`""`) }
	if slices.ContainsFunc(items, func(item *fields) bool { return bound(item) != bound(items[0]) }) {
		f.refuse("context must be set in all items of batch_input, or in none")
	}
	// Every item reads what it inherits, so one long value would cost a thousand times its size.
	for name, v := range f.values {
		if name != "batch_input" && len(v) > maxShared {
			f.refuse("%s is longer than %d bytes", kms.Printable(name), maxShared)
		}
	}
	return items
}

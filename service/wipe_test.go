package service_test

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// eachSensitive calls do with every kms.Sensitive in a response.
func eachSensitive(v reflect.Value, path string, do func(path string, v reflect.Value)) {
	if v.Type() == reflect.TypeFor[kms.Sensitive]() {
		do(path, v)
		return
	}
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		if !v.IsNil() {
			eachSensitive(v.Elem(), path, do)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() {
				eachSensitive(v.Field(i), path+"."+f.Name, do)
			}
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			eachSensitive(v.Index(i), path+"[]", do)
		}
	}
}

// filledValue returns a value of type t in which every pointer is non-nil, and every slice other than a byte slice has
// an element.
func filledValue(t reflect.Type) reflect.Value {
	v := reflect.New(t)
	fill(v.Elem(), 0)
	return v
}

func fill(v reflect.Value, depth int) {
	if depth > 8 {
		return
	}
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), depth+1)
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				fill(v.Field(i), depth+1)
			}
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			v.SetBytes([]byte("secret material"))
			return
		}
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0), depth+1)
	}
}

// holdsSensitive reports whether the response of an operation contains a secret.
func holdsSensitive(op *kms.Operation) (has bool) {
	eachSensitive(filledValue(op.AnswerType()), "", func(string, reflect.Value) { has = true })
	return has
}

// TestEverySecretOfAnAnswerIsWiped checks that every secret in every response type is wiped, so that a new secret field
// cannot be forgotten.
func TestEverySecretOfAnAnswerIsWiped(t *testing.T) {
	var all int
	for _, op := range servicetest.Operations {
		v := filledValue(op.AnswerType())
		gate.WipeAnswer(v.Interface())
		eachSensitive(v, op.Name, func(path string, v reflect.Value) {
			if all++; strings.Trim(string(v.Bytes()), "\x00") != "" {
				t.Errorf("%s is not overwritten", path)
			}
		})
	}
	if all < 9 {
		t.Errorf("only %d secrets were found", all)
	}
	gate.WipeAnswer(nil)
}

// TestAnAnswerKeptBackIsWiped checks that a response is wiped if it is withheld because of a failed audit record or a
// lost lease.
func TestAnAnswerKeptBackIsWiped(t *testing.T) {
	lost := kms.Errorf(kms.CodeNoLease, "The node has not heard from the leader.")
	w := newWorld(t, servicetest.TwoRegions)
	var kept any
	w.Service.KeepAnswers(func(answer any) { kept = answer })
	for i, op := range servicetest.Operations {
		if !op.Crypto || !holdsSensitive(op) {
			continue
		}
		s := w.NewSubject(t, w.Alice, op, fmt.Sprintf("alias/%d", i))
		request := servicetest.ValidRequests[op].Request(s)
		ask := func(f servicetest.Faults, code kms.Code) (length int, wiped bool) {
			kept, wiped = nil, true
			w.SetFaults(f)
			left, err := w.Do(s.Caller, op, request)
			servicetest.Want(t, op.Name, err, code)
			w.SetFaults(servicetest.Faults{})
			if kept == nil || err == nil && left != kept {
				t.Fatalf("%s: the answer was not kept", op.Name)
			}
			eachSensitive(reflect.ValueOf(kept), "", func(_ string, v reflect.Value) {
				length += v.Len()
				wiped = wiped && strings.Trim(string(v.Bytes()), "\x00") == ""
			})
			return length, wiped
		}
		without := op == kms.OpGenerateDataKeyWithoutPlaintext || op == kms.OpGenerateDataKeyPairWithoutPlaintext
		if length, wiped := ask(servicetest.Faults{}, ""); (length == 0) != without || wiped != without {
			t.Errorf("%s: an answer that left has %d bytes of secrets, overwritten: %t", op.Name, length, wiped)
		}
		var asked int
		if length, wiped := ask(servicetest.Faults{Lease: func() error {
			if asked++; asked > 1 { // The lease holds until the response is built.
				return lost
			}
			return nil
		}}, kms.CodeNoLease); (length == 0) != without || !wiped {
			t.Errorf("%s: without the lease, %d bytes of secrets are overwritten: %t", op.Name, length, wiped)
		}
		if length, wiped := ask(servicetest.Faults{Audit: func([]byte) error { return servicetest.ErrFault }}, kms.CodeAuditBlocked); (length == 0) != without || !wiped {
			t.Errorf("%s: without a record, %d bytes of secrets are overwritten: %t", op.Name, length, wiped)
		}
		w.Must(t, w.Alice, kms.OpGetCallerIdentity, &kms.Empty{}) // Audit records can be written again.
	}
}

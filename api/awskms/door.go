package awskms

import (
	"encoding/json/v2"
	"errors"
	"net/http"
	"reflect"
	"slices"

	"github.com/lockstep-kms/lockstep/api/aws"
	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/validate"
)

const (
	contentType  = "application/x-amz-json-1.1"
	targetHeader = "X-Amz-Target"
)

// api describes an AWS API that this door serves. It is immutable.
type api struct {
	prefix       string            // prefix of the operation's name in X-Amz-Target
	namespace    string            // what botocore puts before the prefix, unlike the other SDKs
	scope        aws.Scope         // the signature scope that the API accepts
	messageField string            // name of the JSON field that holds an error's message
	errorNames   map[string]string // maps AWS KMS error names to this API's names where they differ
}

// kmsAPI describes AWS KMS, whose name in the protocol is TrentService.
var kmsAPI = api{prefix: "TrentService.", scope: aws.Scope{Name: gate.AWSDoor, Services: []string{"kms"}},
	messageField: "message"}

// action connects one operation to the structs of its AWS request and response. It is immutable after bind.
type action struct {
	api       *api
	operation *kms.Operation
	input     reflect.Type // struct type of AWS's request
	output    reflect.Type // struct type of AWS's response
	fields    []validate.Field
	convert   func(in any) (any, error)     // converts AWS's request to the service's request
	render    func(request, answer any) any // converts the service's response to AWS's response
}

// bind returns the action for op. The function request converts AWS's request to the service's request, and gets only
// validated input. The function answer converts the service's response to AWS's response.
func bind[In, Q, A, Out any](op *kms.Operation, request func(*In) (*Q, error), answer func(*Q, *A) *Out) *action {
	return &action{
		api:       &kmsAPI,
		operation: op,
		input:     reflect.TypeFor[In](),
		output:    reflect.TypeFor[Out](),
		fields:    fieldsOf(reflect.TypeFor[In]()),
		convert:   func(in any) (any, error) { return request(in.(*In)) },
		render: func(q, a any) any {
			of, _ := a.(*A) // An operation with an empty response may return nil.
			return answer(q.(*Q), of)
		},
	}
}

// actions returns all actions that the door serves.
func actions() []*action {
	return slices.Concat(cryptoActions(), keyActions(), materialActions(), grantActions(), aliasActions(),
		storeActions(), taggingActions(), cloudTrailActions())
}

// Door serves AWS KMS's operations. It is safe for concurrent use.
type Door struct {
	edge    *aws.Edge
	actions map[string]*action // by the value of X-Amz-Target
}

// New returns the door.
func New(edge *aws.Edge) *Door {
	d := &Door{edge: edge, actions: map[string]*action{}}
	for _, a := range actions() {
		d.actions[a.api.prefix+a.operation.Name] = a
		d.actions[a.api.namespace+a.api.prefix+a.operation.Name] = a
	}
	return d
}

// ServeHTTP serves a POST / request that has exactly one X-Amz-Target header.
func (d *Door) ServeHTTP(w http.ResponseWriter, q *http.Request) {
	var a *action
	if names := q.Header[targetHeader]; len(names) == 1 {
		a = d.actions[names[0]]
	}
	if a == nil {
		d.edge.Refused(kmsAPI.scope.Name, kms.CodeNotFound)
		d.edge.Write(w, q, http.StatusBadRequest, contentType, nil, nil, kmsAPI.errorBody("UnknownOperationException",
			""))
		return
	}
	in := d.edge.Admit(w, q)
	defer in.Release()
	in.Expect(a.operation)
	r := aws.Request{Operation: a.operation}
	if in.Refusal() == nil {
		r.Request, r.Malformed = a.decodeRequest(in.Body)
	}
	result, err := d.edge.Do(w, q, in, &a.api.scope, r)
	if err != nil {
		d.refuse(w, q, a.api, result, err)
		return
	}
	answer, err := json.Marshal(a.render(r.Request, result.Answer))
	defer clear(answer)
	gate.WipeAnswer(result.Answer)
	if err != nil {
		d.edge.Failed(w, q, err)
		d.refuse(w, q, a.api, result, err)
		return
	}
	d.edge.Write(w, q, http.StatusOK, contentType, result, nil, answer)
}

func (d *Door) refuse(w http.ResponseWriter, q *http.Request, of *api, result *gate.Result, err error) {
	x, message := exceptionOf(err)
	if name := invalidField(""); errors.As(err, &name) {
		x.name = string(name)
	}
	d.edge.Write(w, q, x.status, contentType, result, err, of.errorBody(x.name, message))
}

// decodeRequest decodes and validates a body. On error, the returned request is nil.
func (a *action) decodeRequest(body []byte) (any, error) {
	in := reflect.New(a.input)
	if err := door.Decode(body, in.Interface()); err != nil {
		return nil, err
	}
	if err := validateInput(in.Elem(), a.fields, body); err != nil {
		return nil, err
	}
	q, err := a.convert(in.Interface())
	if err != nil {
		return nil, err
	}
	return q, nil
}

// errorBody renders the JSON body of an error, given its AWS KMS name. Like AWS, it omits an empty message.
func (of *api) errorBody(name, message string) []byte {
	if other := of.errorNames[name]; other != "" {
		name = other
	}
	members := map[string]string{"__type": name}
	if message != "" {
		members[of.messageField] = message
	}
	b, err := json.Marshal(members, json.Deterministic(true))
	if err != nil { // Only a message that is not valid UTF-8 can cause this.
		return []byte(`{"__type":"` + name + `"}`)
	}
	return b
}

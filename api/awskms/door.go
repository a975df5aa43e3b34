package awskms

import (
	"cmp"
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
	d.serve(w, q, a, awsJSON{})
}

// serve serves a request for an action, which is nil if the request names none.
func (d *Door) serve(w http.ResponseWriter, q *http.Request, a *action, p protocol) {
	if a == nil {
		d.edge.Refused(kmsAPI.scope.Name, kms.CodeNotFound)
		body := p.encodeError(&kmsAPI, "UnknownOperationException", "")
		d.edge.Write(w, q, http.StatusBadRequest, p.contentType(), nil, nil, body)
		return
	}
	in := d.edge.Admit(w, q)
	defer in.Release()
	in.Expect(a.operation)
	r := aws.Request{Operation: a.operation}
	if in.Refusal() == nil {
		r.Request, r.Malformed = p.decode(a, in.Body)
	}
	result, err := d.edge.Do(w, q, in, &a.api.scope, r)
	if err != nil {
		d.refuse(w, q, a.api, p, result, err)
		return
	}
	answer, err := p.encode(a.render(r.Request, result.Answer))
	defer clear(answer)
	gate.WipeAnswer(result.Answer)
	if err != nil {
		d.edge.Failed(w, q, err)
		d.refuse(w, q, a.api, p, result, err)
		return
	}
	d.edge.Write(w, q, http.StatusOK, p.contentType(), result, nil, answer)
}

func (d *Door) refuse(w http.ResponseWriter, q *http.Request, of *api, p protocol, result *gate.Result, err error) {
	x, message := exceptionOf(err)
	if name := invalidField(""); errors.As(err, &name) {
		x.name = string(name)
	}
	body := p.encodeError(of, cmp.Or(of.errorNames[x.name], x.name), message)
	d.edge.Write(w, q, x.status, p.contentType(), result, err, body)
}

// decodeRequest decodes and validates a body. On error, the returned request is nil.
func (a *action) decodeRequest(body []byte) (any, error) {
	in := reflect.New(a.input)
	if err := door.Decode(body, in.Interface()); err != nil {
		return nil, err
	}
	return a.accept(in, body)
}

// accept validates AWS's request, to which in points, and converts it. The parameter body is its JSON, if it has any.
func (a *action) accept(in reflect.Value, body []byte) (any, error) {
	if err := validateInput(in.Elem(), a.fields, body); err != nil {
		return nil, err
	}
	q, err := a.convert(in.Interface())
	if err != nil {
		return nil, err
	}
	return q, nil
}

// protocol is an encoding of requests and responses.
type protocol interface {
	contentType() string
	decode(a *action, body []byte) (any, error) // returns the service's request, or nil with an error
	encode(answer any) ([]byte, error)
	encodeError(of *api, name, message string) []byte // omits an empty message, as AWS does
}

// awsJSON is AWS JSON 1.1.
type awsJSON struct{}

func (awsJSON) contentType() string                        { return contentType }
func (awsJSON) decode(a *action, body []byte) (any, error) { return a.decodeRequest(body) }
func (awsJSON) encode(answer any) ([]byte, error)          { return json.Marshal(answer) }

func (awsJSON) encodeError(of *api, name, message string) []byte {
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

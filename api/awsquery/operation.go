package awsquery

import (
	"reflect"

	"github.com/lockstep-kms/lockstep/kms"
)

// api describes one of the AWS services that this door implements.
type api struct {
	name              string // service name in SigV4 scopes
	version           string
	namespace         string // XML namespace of responses
	internalErrorCode string // error code for internal failures
}

var (
	sts = &api{name: "sts", version: "2011-06-15", namespace: "https://sts.amazonaws.com/doc/2011-06-15/",
		internalErrorCode: "InternalFailure"}
	iam = &api{name: "iam", version: "2010-05-08", namespace: "https://iam.amazonaws.com/doc/2010-05-08/",
		internalErrorCode: "ServiceFailure"}
)

// operation describes how one AWS operation is served. It converts AWS's parameters to a service request, and the
// service's response to AWS's result.
type operation struct {
	api *api
	op  *kms.Operation
	// decode parses the form into the operation's request struct, which AWS calls its input shape.
	decode func(form) (shape any, err error)
	// requests converts the decoded struct to service requests. There is one request, except for
	// SimulatePrincipalPolicy, which needs one for each pair of action and resource.
	requests func(shape any) []any
	// result builds the content of the Result element from the service's responses. It is nil if the operation has no
	// Result element.
	result func(shape any, answers []any) any
}

// newOperation returns the AWS operation that is implemented by op. The function request converts AWS's parameters to
// the service's request. The function result, which may be nil, converts the service's response to AWS's result.
func newOperation[Shape, Request, Answer, Result any](a *api, op *kms.Operation, request func(*Shape) *Request,
	result func(*Shape, *Answer) *Result) *operation {
	members := fieldsOf(reflect.TypeFor[Shape]())
	o := &operation{api: a, op: op,
		decode:   func(f form) (any, error) { s := new(Shape); return s, decode(f, s, members) },
		requests: func(shape any) []any { return []any{request(shape.(*Shape))} }}
	if result != nil {
		o.result = func(shape any, answers []any) any { return result(shape.(*Shape), answers[0].(*Answer)) }
	}
	return o
}

// newOperationNoResult is like newOperation, for an operation whose response has no Result element.
func newOperationNoResult[Shape, Request any](a *api, op *kms.Operation, request func(*Shape) *Request) *operation {
	return newOperation[Shape, Request, kms.Empty, struct{}](a, op, request, nil)
}

// operations returns every operation of this door.
func operations() []*operation {
	var all []*operation
	for _, some := range [][]*operation{stsOperations(), userOperations(), accessKeyOperations(), groupOperations(), roleOperations(),
		managedPolicyOperations(), attachmentOperations[userParam](&kms.UserPolicyOperations),
		attachmentOperations[groupParam](&kms.GroupPolicyOperations),
		attachmentOperations[roleParam](&kms.RolePolicyOperations),
		boundaryOperations[userParam](&kms.UserPolicyOperations),
		boundaryOperations[roleParam](&kms.RolePolicyOperations), providerOperations(), accountAliasOperations(),
		absentResourceOperations(), {simulateOperation()}} {
		all = append(all, some...)
	}
	return all
}

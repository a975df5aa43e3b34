package awsquery

import (
	"bytes"
	"net/http"
	"reflect"
	"slices"

	"github.com/lockstep-kms/lockstep/api/aws"
	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/auth/sigv4"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// Door serves form-encoded requests to POST /. It is safe for concurrent use.
type Door struct {
	edge       *aws.Edge
	region     string // the region that is passed to the service for IAM calls
	scopes     map[*api]*aws.Scope
	operations map[*api]map[string]*operation
}

// iamSigningRegion is the region for which clients sign IAM requests. IAM is a global service, so this holds whichever
// regions the cluster serves. A client with a custom endpoint, such as the SDK for Go v2, may sign for its own region
// instead. See https://docs.aws.amazon.com/general/latest/gr/iam-service.html.
const iamSigningRegion = "us-east-1"

// New returns a door that serves the given regions. IAM has no regions, so its calls run in the first region.
func New(e *aws.Edge, regions []string) *Door {
	d := &Door{edge: e, region: regions[0], operations: map[*api]map[string]*operation{sts: {}, iam: {}},
		scopes: map[*api]*aws.Scope{
			sts: {Name: "sts", Services: []string{"sts"}, Regions: regions},
			iam: {Name: "iam", Services: []string{"iam"}, Regions: append(slices.Clone(regions), iamSigningRegion)},
		}}
	for _, o := range operations() {
		d.operations[o.api][o.op.Name] = o
	}
	return d
}

// ServeHTTP implements http.Handler.
func (d *Door) ServeHTTP(w http.ResponseWriter, q *http.Request) {
	in := d.edge.Admit(w, q)
	defer in.Release()
	f, err := parseForm(string(in.Body)) // Even a refused request is parsed, because its form names the operation.
	if err == nil && q.URL.RawQuery != "" {
		err = errMalformed("Parameters must be sent in the request body, not in the URL.")
	}
	a := apiOf(q.Header, f)
	o, unknown := d.operation(a, f)
	if unknown != nil {
		code := kms.CodeNotFound
		if earlier := firstError(in.Refusal(), err); earlier != nil {
			code = kms.CodeOf(earlier)
		}
		d.edge.Refused(a.name, code)
		d.writeError(w, q, a, nil, firstError(in.Refusal(), err, unknown))
		return
	}
	in.Expect(o.op)
	r := aws.Request{Operation: o.op, Malformed: err}
	if a == iam {
		r.Region = d.region
	}
	var shape any
	requests := []any{nil}
	if in.Refusal() == nil && err == nil {
		delete(f, "Action")
		delete(f, "Version")
		if shape, r.Malformed = o.decode(f); r.Malformed == nil {
			requests = o.requests(shape)
		}
	}
	var result *gate.Result
	var answers []any
	for _, r.Request = range requests {
		if result, err = d.edge.Do(w, q, in, d.scopes[a], r); err != nil {
			d.writeError(w, q, a, result, err)
			return
		}
		answers = append(answers, result.Answer)
	}
	var b bytes.Buffer
	name := o.op.Name
	b.WriteString("<" + name + `Response xmlns="` + a.namespace + `">`)
	if o.result != nil {
		appendXML(&b, name+"Result", reflect.ValueOf(o.result(shape, answers)))
	}
	b.WriteString("<ResponseMetadata>")
	appendText(&b, "RequestId", door.RequestID(w))
	b.WriteString("</ResponseMetadata></" + name + "Response>\n")
	defer clear(b.Bytes()) // The response may contain a secret access key or a session token.
	d.edge.Write(w, q, http.StatusOK, contentType, result, nil, b.Bytes())
}

const contentType = "text/xml"

func firstError(errs ...error) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// apiOf returns the API that a request is for, STS or IAM. It uses the service name in the request's signature. If the
// signature names neither API, it uses the Version parameter.
func apiOf(h http.Header, f form) *api {
	switch service := sigv4.Service(h); {
	case service == iam.name, service != sts.name && f["Version"] == iam.version:
		return iam
	default:
		return sts
	}
}

// operation returns the operation that a form requests, or an error if the name is unknown.
func (d *Door) operation(a *api, f form) (*operation, error) {
	action, version := f["Action"], f["Version"]
	if action == "" {
		return nil, &apiError{"MissingAction", http.StatusBadRequest, "The request must contain the parameter Action."}
	}
	if version == "" {
		version = "NO_VERSION_SPECIFIED"
	}
	if o := d.operations[a][action]; o != nil && version == a.version {
		return o, nil
	}
	return nil, &apiError{"InvalidAction", http.StatusBadRequest, "Could not find operation " + kms.Printable(action) +
		" for version " + kms.Printable(version)}
}

// writeError writes err as an XML error response.
func (d *Door) writeError(w http.ResponseWriter, q *http.Request, a *api, result *gate.Result, err error) {
	e := toAPIError(a, err)
	fault := "Sender"
	if e.status >= 500 {
		fault = "Receiver"
	}
	var b bytes.Buffer
	b.WriteString(`<ErrorResponse xmlns="` + a.namespace + `"><Error>`)
	appendText(&b, "Type", fault)
	appendText(&b, "Code", e.code)
	appendText(&b, "Message", e.message)
	b.WriteString("</Error>")
	appendText(&b, "RequestId", door.RequestID(w))
	b.WriteString("</ErrorResponse>\n")
	d.edge.Write(w, q, e.status, contentType, result, err, b.Bytes())
}

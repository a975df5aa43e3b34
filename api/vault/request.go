package vault

import (
	"cmp"
	"encoding/base64"
	"errors"
	"net/http"
	"strings"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/vaultrules"
)

// request holds the state of one HTTP request. A handler reads the request's fields and then calls the gate even if
// they were invalid. The gate audits the refusal, and reveals the reason only to authenticated callers.
type request struct {
	*fields
	door      *Door
	admission *door.Admission
	w         http.ResponseWriter
	http      *http.Request
	body      []byte            // JSON, even if the client sent a form
	vars      map[string]string // values of the route's path variables
	token     kms.SensitiveString
	refused   error // set if the body could not be read or the node is busy
	responses []any // responses from the gate, which must be wiped
	skipped   []int // the versions that the last call to the gate skipped

	warning string // the last warning of a call to the gate

	mount, mountType string // as in target
	noMount          bool   // set once the gate has found that the account lacks the mount

	rules    vaultrules.Call // see rulesFor
	version1 version1Request

	keyAlias        string // cached result of alias
	keyAliasInvalid bool
}

func (d *Door) newRequest(w http.ResponseWriter, q *http.Request, in *door.Admission) *request {
	body, refused := in.Body, in.Refusal()
	if refused != nil {
		body = nil
	}
	r := &request{door: d, w: w, http: q, body: body, token: tokenOf(q.Header), admission: in, refused: refused}
	if isForm(q, body) {
		converted, err := formToJSON(body)
		r.body, r.fields = converted, parseFields(converted)
		r.buffers = append(r.buffers, converted)
		r.firstErr = cmp.Or(err, r.firstErr)
	} else {
		r.fields = parseFields(body)
	}
	if !isZeroDuration(q.Header.Get("X-Vault-Wrap-Ttl")) {
		r.refuse("response wrapping is not supported: send the request without X-Vault-Wrap-TTL")
	}
	if namespace := strings.Trim(q.Header.Get("X-Vault-Namespace"), "/"); namespace != "" && namespace != "root" {
		r.refuse("namespaces are not supported: the token selects the account, so send the request without X-Vault-Namespace")
	}
	return r
}

func (r *request) wipe() {
	r.fields.wipe()
	for _, a := range r.responses {
		gate.WipeAnswer(a)
	}
}

func tokenOf(h http.Header) kms.SensitiveString {
	token := h.Get("X-Vault-Token")
	if scheme, rest, _ := strings.Cut(h.Get("Authorization"), " "); token == "" && strings.EqualFold(scheme, "Bearer") {
		token = strings.TrimSpace(rest)
	}
	return kms.SensitiveString(token)
}

// authHeader converts a Vault token into an Authorization header for the authenticator. A token of the form
// ACCESS_KEY_ID.SECRET is an access key, and any other token is a session token. The header is always set, so that a
// client certificate never substitutes for a missing token.
func authHeader(token kms.SensitiveString) http.Header {
	value := "Bearer " + string(token)
	if id, secret, ok := strings.Cut(string(token), "."); ok && auth.IsAccessKeyID(id) {
		value = "Basic " + base64.StdEncoding.EncodeToString([]byte(id+":"+secret))
	}
	return http.Header{"Authorization": {value}}
}

// call runs an operation through the gate and returns its response, which has type A.
func call[A any](r *request, op *kms.Operation, message any, options ...func(*gate.Call)) (*A, error) {
	if r.rules.View.KVVersion1 {
		return nil, errServed
	}
	answer, err := r.do(op, message, options...)
	if r.rules.View.KVVersion1 {
		r.version1.answer, r.version1.err = answer, err
		return nil, errServed
	}
	if err != nil {
		return nil, err
	}
	return answer.(*A), nil
}

// do passes one call to the gate, which may resolve it to another operation; see asVersion1.
func (r *request) do(op *kms.Operation, message any, options ...func(*gate.Call)) (any, error) {
	if err := r.countUse(op); err != nil {
		return nil, err
	}
	q, source := r.http, r.door.shared.Source(r.http)
	c := &gate.Call{
		Operation: op, Request: message, Refused: r.refused, Malformed: r.firstErr, Dialect: r.rulesFor(op),
		Region:       q.Header.Get(wire.HeaderRegion),
		MaxPlaintext: r.door.maxPlaintext, DefaultPlaintext: r.door.defaultPlaintext,
		RequestID: door.RequestID(r.w), Source: source, UserAgent: q.UserAgent(), Door: doorName, TLS: q.TLS != nil,
		Auth: auth.Request{Method: q.Method, Host: q.Host, Header: authHeader(r.token), Source: source, TLS: q.TLS},
	}
	for _, option := range options {
		option(c)
	}
	result, err := r.admission.Do(q.Context(), r.door.service, c)
	if err != nil {
		r.noMount = errors.Is(err, vaultrules.ErrNoMount)
		return nil, err
	}
	r.responses = append(r.responses, result.Answer)
	r.skipped = result.SkippedVersions
	r.warning = cmp.Or(result.Warning, r.warning)
	return result.Answer, nil
}

// allowStale lets a read use the node's own state under its lease, without asking the leader. Cryptographic operations
// do the same. Such a read also works during a leader election.
func allowStale(c *gate.Call) { c.AllowStale = true }

// unsupported returns the handler for a Vault route that Lockstep cannot serve. The error message tells the caller what
// to do instead.
func unsupported(why string) handler {
	return func(r *request) (*response, error) {
		r.refuse("%s", why)
		_, err := r.identify()
		return nil, err
	}
}

package vault

import (
	"encoding/base64"
	"net/http"
	"strings"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// request is one HTTP request while it is served. A handler reads its fields and then calls the gate, whatever was wrong with
// them: the gate records the refusal, and tells its reason only to callers whom it has authenticated.
type request struct {
	*fields
	door    *Door
	w       http.ResponseWriter
	http    *http.Request
	vars    map[string]string // of the route
	token   kms.SensitiveString
	refused error // the body was not read, or the node is busy
	answers []any // of the gate, to be wiped
}

func (d *Door) newRequest(w http.ResponseWriter, q *http.Request, vars map[string]string, body []byte, refused error) *request {
	if refused != nil {
		body = nil
	}
	r := &request{fields: parseFields(body), door: d, w: w, http: q, vars: vars, token: tokenOf(q.Header), refused: refused}
	if ttl := q.Header.Get("X-Vault-Wrap-TTL"); ttl != "" && ttl != "0" {
		r.refuse("response wrapping is not supported: send the request without X-Vault-Wrap-TTL")
	}
	if namespace := strings.Trim(q.Header.Get("X-Vault-Namespace"), "/"); namespace != "" && namespace != "root" {
		r.refuse("namespaces are not supported: the token selects the account, so send the request without X-Vault-Namespace")
	}
	return r
}

func (r *request) wipe() {
	r.fields.wipe()
	for _, a := range r.answers {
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

// proof turns a token into the header that the authenticator knows: ACCESS_KEY_ID.SECRET is an access key, anything else a session
// token. There is always a header, so that a client certificate never stands in for a missing token.
func proof(token kms.SensitiveString) http.Header {
	value := "Bearer " + string(token)
	if id, secret, ok := strings.Cut(string(token), "."); ok && auth.IsAccessKeyID(id) {
		value = "Basic " + base64.StdEncoding.EncodeToString([]byte(id+":"+secret))
	}
	return http.Header{"Authorization": {value}}
}

// call asks the gate for an operation whose answer has the type A.
func call[A any](r *request, op *kms.Operation, message any, options ...func(*gate.Call)) (*A, error) {
	q, source := r.http, r.door.edge.Source(r.http)
	c := &gate.Call{
		Operation: op, Request: message, Refused: r.refused, Malformed: r.malformed,
		Region: q.Header.Get(wire.HeaderRegion), MaxPlaintext: r.door.maxPlaintext,
		RequestID: door.RequestID(r.w), Source: source, UserAgent: q.UserAgent(), Door: doorName, TLS: q.TLS != nil,
		Auth: auth.Request{Method: q.Method, Host: q.Host, Header: proof(r.token), Source: source, TLS: q.TLS},
	}
	for _, option := range options {
		option(c)
	}
	result, err := r.door.service.Do(q.Context(), c)
	if err != nil {
		return nil, err
	}
	r.answers = append(r.answers, result.Answer)
	return result.Answer.(*A), nil
}

// leased lets a read rely on the lease, as cryptography does, so that it is answered during an election, too.
func leased(c *gate.Call) { c.Stale = true }

// unsupported is the handler of a route that Vault has and Lockstep cannot serve. It says what to do instead.
func unsupported(why string) handler {
	return func(r *request) (*answer, error) {
		r.refuse("%s", why)
		_, err := r.identify()
		return nil, err
	}
}

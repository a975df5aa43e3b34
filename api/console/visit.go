package console

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"net/http"
	"net/url"
	"strings"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// visit is one request for a page. Templates see what is exported.
type visit struct {
	Section string
	Health  sys.Health                // of this node
	Who     *kms.CallerIdentityAnswer // nil: nobody is signed in
	Data    map[string]any            // what the page shows
	Problem *kms.Error
	Note    note   // of the form that led here
	Same    []same // commands and calls that do what the page does
	Behind  bool   // the node could not confirm that its state is the latest

	door          *Door
	w             http.ResponseWriter
	q             *http.Request
	form          url.Values
	authorization string // for the gate
	template      string
	next          string // where the browser is sent instead
}

// Field returns a field of the form or the query, without the space around it.
func (v *visit) Field(name string) string { return strings.TrimSpace(v.form.Get(name)) }

// Text returns a text area as it was typed: browsers send its lines with CRLF.
func (v *visit) Text(name string) string { return strings.ReplaceAll(v.form.Get(name), "\r\n", "\n") }

// Region is the one that the page is about.
func (v *visit) Region() string {
	return cmp.Or(v.q.PathValue("region"), v.Field("region"), v.door.Regions[0])
}

// Regions are those that are served.
func (v *visit) Regions() []string { return v.door.Regions }

// Operator reports whether the visitor is of the account that runs the cluster.
func (v *visit) Operator() bool { return v.Who != nil && v.Who.Account == v.door.Operator }

// Page names the template.
func (v *visit) Page() string { return v.template }

// RequestID finds the visit in the log and the audit trail.
func (v *visit) RequestID() string { return door.RequestID(v.w) }

// With returns the address of this page with one parameter changed, from the start of its listing.
func (v *visit) With(name, value string) string {
	query := v.q.URL.Query()
	query.Del("marker")
	query.Set(name, value)
	maps.DeleteFunc(query, func(_ string, values []string) bool { return values[0] == "" })
	return strings.TrimSuffix(v.q.URL.EscapedPath()+"?"+query.Encode(), "?")
}

func (v *visit) posted() bool { return v.q.Method == http.MethodPost }

// origin is the console's as the browser knows it, which a proxy may hide.
func (v *visit) origin() string {
	if origin := v.q.Header.Get("Origin"); v.posted() && strings.HasPrefix(origin, "http") { // read has refused those of others
		return origin
	}
	if v.q.TLS == nil {
		return "http://" + v.q.Host
	}
	return "https://" + v.q.Host
}

// do hands an operation to the gate. The first call of a visit confirms the node's state, so the reads after it need not.
func (v *visit) do(op *kms.Operation, request any) (any, error) {
	source := v.door.Door.Source(v.q)
	c := &gate.Call{Operation: op, Request: request, RequestID: v.RequestID(), Source: source, UserAgent: v.q.UserAgent(),
		Door: kms.ConsoleDoor, TLS: v.q.TLS != nil, Stale: !op.Mutates && (v.Who != nil || v.Behind),
		Auth: auth.Request{Method: v.q.Method, Host: v.q.Host, Source: source, Header: http.Header{"Authorization": {v.authorization}}}}
	if v.q.TLS != nil {
		state := *v.q.TLS
		state.PeerCertificates, state.VerifiedChains = nil, nil // a browser shows its certificate for whoever makes it ask
		c.Auth.TLS = &state
	}
	if v.Who != nil {
		c.Region = v.Region()
	}
	if op.Mutates && v.Field("once") != "" { // a form that is sent twice changes once
		c.IdempotencyKey = digest(v.form.Encode())
	}
	result, err := v.door.Service.Do(v.q.Context(), c)
	if err != nil {
		return nil, err
	}
	return result.Answer, nil
}

// call is do with the type of the answer.
func call[A any](v *visit, op *kms.Operation, request any) (*A, error) {
	answer, err := v.do(op, request)
	if err != nil {
		return nil, err
	}
	return answer.(*A), nil
}

// part is an answer, or why there is none: who may see only some of a page gets that much.
type part struct {
	Answer  any
	Problem *kms.Error
}

// ask calls an operation for the part of the page that the template knows by name.
func (v *visit) ask(name string, op *kms.Operation, request any) (any, error) {
	v.offer(op, request)
	answer, err := v.do(op, request)
	p := part{Answer: answer}
	if err != nil {
		p.Problem = kms.AsError(err)
	}
	v.Data[name] = p
	return answer, err
}

// answered returns the answer of a part, nil if it has none.
func answered[A any](v *visit, name string) *A {
	p, _ := v.Data[name].(part)
	answer, _ := p.Answer.(*A)
	return answer
}

// change calls an operation, and leads to a page that says what was done.
func (v *visit) change(op *kms.Operation, request any, next, done string) error {
	if _, err := v.do(op, request); err != nil {
		return err
	}
	v.offer(op, request)
	v.lead(next, note{Text: done, Same: v.Same})
	return nil
}

func errForm() error {
	return kms.Errorf(kms.CodeInvalidRequest, "The page does not know this form. Load it again.")
}

// digest tells texts apart without keeping them.
func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:16])
}

// pairs reads lines of NAME=VALUE.
func pairs(text string) (map[string]string, error) {
	if strings.TrimSpace(text) == "" {
		return nil, nil // operations tell none from an empty list
	}
	all := map[string]string{}
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		name, value, ok := strings.Cut(line, "=")
		if _, twice := all[name]; !ok || twice {
			return nil, kms.Errorf(kms.CodeValidation, "Write one NAME=VALUE on each line, and each name once; %.60q is not that.", line)
		}
		all[name] = value
	}
	return all, nil
}

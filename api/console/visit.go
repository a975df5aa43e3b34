package console

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/internal/sitename"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/iam"
)

// visit is one request for a page. Templates can use its exported fields and methods.
type visit struct {
	Section string
	Health  sys.Health                // health of this node
	Who     *kms.CallerIdentityAnswer // nil if nobody is signed in
	Data    map[string]any            // the data that the page shows
	Problem *kms.Error
	Note    flashMessage        // message from the form that redirected here
	Same    []equivalentCommand // CLI commands and curl calls equivalent to the page's actions
	Behind  bool                // The node could not confirm that its state is up to date.

	door          *Door
	w             http.ResponseWriter
	q             *http.Request
	admission     *door.Admission
	query         url.Values      // the parameters of the URL
	form          url.Values      // the fields of a POST's form, or else the parameters of the URL
	fieldsRead    map[string]bool // names of the fields that the page has asked for
	authorization string          // Authorization header to pass to the gate
	subject       string          // the ID of the key, or the name of the secret or folder, that the page is about
	managedKey    bool            // whether the subject is a managed key
	offers        map[offerTopic]*iam.Offered
	template      string
	redirectURL   string    // URL to redirect to instead of rendering the page
	download      *download // file to send instead of the page
	revoked       bool      // whether the visit has made a revocation
	unconfirmed   []string  // nodes that may serve without the visit's changes
	warnings      []string  // warnings about the secret's value that the visit writes
}

// download is a file for the browser to save.
type download struct {
	name    string
	content []byte
}

// Region returns the region that the page is about.
func (v *visit) Region() string {
	return cmp.Or(v.q.PathValue("region"), v.Field("region"), v.door.Regions[0])
}

// Regions returns the regions that the node serves.
func (v *visit) Regions() []string { return v.door.Regions }

// Operator reports whether the visitor belongs to the operator account.
func (v *visit) Operator() bool { return v.Who != nil && v.Who.Account == v.door.Operator }

// Page returns the name of the page's template.
func (v *visit) Page() string { return v.template }

// RequestID returns the id that identifies the visit in the log and the audit trail.
func (v *visit) RequestID() string { return door.RequestID(v.w) }

func (v *visit) isPost() bool { return v.q.Method == http.MethodPost }

// isRefresh reports whether the page's script fetches the page, to swap parts of it.
func (v *visit) isRefresh() bool { return v.q.Header.Get("Sec-Fetch-Dest") == "empty" }

// ShowsSections reports whether the page needs its navigation, which costs a call.
func (v *visit) ShowsSections() bool { return !v.isRefresh() }

// origin returns the console's origin as the browser sees it, which may differ behind a proxy.
func (v *visit) origin() string {
	// The Origin header of a POST can be trusted, because parseRequest has rejected posts from other origins.
	if origin := v.q.Header.Get("Origin"); v.isPost() && strings.HasPrefix(origin, "http") {
		return origin
	}
	if v.q.TLS == nil {
		return "http://" + v.q.Host
	}
	return "https://" + v.q.Host
}

// do runs an operation through the gate as the visitor. The call that authenticates the visitor has already checked
// with the leader that this node's state is current. Later reads of the same visit skip that check.
func (v *visit) do(op *kms.Operation, request any) (any, error) {
	source := v.door.Door.Source(v.q)
	c := &gate.Call{Operation: op, Request: request, RequestID: v.RequestID(), Source: source, UserAgent: v.q.UserAgent(),
		Door: kms.ConsoleDoor, TLS: v.q.TLS != nil, AllowStale: !op.Mutates && (v.Who != nil || v.Behind),
		Auth: auth.Request{Method: v.q.Method, Host: v.q.Host, Source: source, Header: http.Header{"Authorization": {v.authorization}}}}
	if v.q.TLS != nil {
		state := *v.q.TLS
		// Ignore client certificates, because a browser presents its certificate no matter which site triggered the
		// request.
		state.PeerCertificates, state.VerifiedChains = nil, nil
		c.Auth.TLS = &state
	}
	if v.Who != nil {
		c.Region = v.Region()
	}
	if op.Mutates && v.Field("once") != "" { // A form that is submitted twice takes effect only once.
		c.IdempotencyKey = digest(v.form.Encode())
	}
	c.NoCreate = !v.isPost() // Anyone can craft a link, so following one must not create a managed key.
	result, err := v.admission.Do(v.q.Context(), v.door.Service, c)
	if err != nil {
		return nil, err
	}
	v.revoked = v.revoked || op.Revokes
	v.unconfirmed = append(v.unconfirmed, result.Unconfirmed...)
	return result.Answer, nil
}

// call is like do, but returns a typed response.
func call[A any](v *visit, op *kms.Operation, request any) (*A, error) {
	answer, err := v.do(op, request)
	if err != nil {
		return nil, err
	}
	return answer.(*A), nil
}

// pagePart holds the response or the error for one part of a page. Each part has its own error, so that a visitor who
// lacks the permission for one part still sees the other parts.
type pagePart struct {
	Answer  any
	Problem *kms.Error
}

// loadPart calls an operation and stores the result as the page part that the template refers to by name.
func (v *visit) loadPart(name string, op *kms.Operation, request any) (any, error) {
	v.showEquivalent(op, request)
	answer, err := v.do(op, request)
	p := pagePart{Answer: answer}
	if err != nil {
		p.Problem = kms.AsError(err)
	}
	v.Data[name] = p
	return answer, err
}

// partResponse returns the response stored for a page part, or nil if there is none.
func partResponse[A any](v *visit, name string) *A {
	p, _ := v.Data[name].(pagePart)
	answer, _ := p.Answer.(*A)
	return answer
}

// change runs an operation that changes something. On success, it redirects to the given URL (next) and shows a
// confirmation (done) there.
func (v *visit) change(op *kms.Operation, request any, next, done string) error {
	if _, err := v.do(op, request); err != nil {
		return err
	}
	v.showEquivalent(op, request)
	v.redirect(next, flashMessage{Text: done, Same: v.Same})
	return nil
}

// describeLateNodes describes the nodes and sites that the visit's revocation has not reached.
func (v *visit) describeLateNodes() (said string) {
	if len(v.unconfirmed) > 0 {
		slices.Sort(v.unconfirmed)
		said = " Not confirmed by " + strings.Join(slices.Compact(v.unconfirmed), ", ") +
			". A node that is still running may serve without this change until its lease expires."
	}
	if !v.revoked || v.door.Sites == nil {
		return said
	}
	for _, s := range v.door.Sites(v.q.Context()).Sites {
		if len(s.Unfenced) > 0 {
			said += " Nodes" + sitename.At(s.Name) + " were left behind by a failover or recovery, and may serve " +
				"the old state while they run."
		} else if s.ServesUntil != nil {
			said += " Nodes" + sitename.At(s.Name) + " are unreachable, and may serve the old state until " +
				s.ServesUntil.Format("2006-01-02 15:04 MST") + "."
		}
	}
	return said
}

func errUnknownForm() error {
	return kms.Errorf(kms.CodeInvalidRequest, "The form was not recognized. Reload the page.")
}

// digest returns a short hash, so that texts can be compared without storing them.
func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:16])
}

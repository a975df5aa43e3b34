package console

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/gorilla/mux"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/iam"
)

// page describes how one URL of the console is rendered and how its forms are handled.
type page struct {
	path     string
	template string // template name in pages/
	section  string // navigation section; "" for pages that need no session
	show     func(*visit) error
	// handlePost handles a POST of one of the page's forms. Unless it redirects, the page is shown afterwards, together
	// with any error that handlePost returned.
	handlePost func(*visit) error
}

const (
	homePath   = "/ui/"
	signInPath = "/ui/sign-in"
	loginPath  = "/ui/login"
	startPath  = "/ui/start"
	provePath  = "/ui/start/prove"
	unsealPath = "/ui/unseal"
)

var pages = []page{
	{homePath + "{$}", "sign-in", "", showHome, nil},
	{signInPath, "sign-in", "", showSignIn, signIn},
	{signInPath + "/{account}", "onward", "", finishProviderSignIn, nil},
	{loginPath, "login", "", beginLogin, answerLogin},
	{startPath, "start", "", showStart, handleInitForm},
	{provePath, "prove", "", showVerifyShares, verifySavedShare},
	{unsealPath, "unseal", "", showUnseal, unseal},
	{"/ui/cluster", "cluster", "Cluster", showCluster, nil},
	{"/ui/cluster/backups", "backups", "Cluster", showBackups, nil},
	{"/ui/cluster/shares", "shares", "Cluster", showShares, nil},
	{"/ui/cluster/open-items", "open-items", "Cluster", showOpenItems, nil},
	{"/ui/cluster/approvals", "approvals", "Cluster", showApprovals, nil},
	{"/ui/keys", "keys", "Keys", showKeys, nil},
	{"/ui/keys/new", "key-new", "Keys", showNewKey, createKey},
	{storesPath, "key-stores", "Keys", showStores, changeStore},
	{"/ui/keys/{region}/{key}", "key", "Keys", showKey, changeKey},
	{"/ui/keys/{region}/{key}/policy", "key-policy", "Keys", showKeyPolicy, nil},
	{"/ui/keys/{region}/{key}/grants", "key-grants", "Keys", showGrants, changeKey},
	{"/ui/keys/{region}/{key}/access", "key-access", "Keys", showKeyAccess, changeKey},
	{"/ui/keys/{region}/{key}/try", "key-try", "Keys", showTry, tryKey},
	{"/ui/keys/{region}/{key}/retire", "key-retire", "Keys", showRetire, changeKey},
	{"/ui/secrets", "secrets", "Secrets", showSecrets, allowFolder},
	{"/ui/secrets/secret", "secret", "Secrets", showSecret, changeSecret},
	{"/ui/secrets/write", "secret-write", "Secrets", showSecretForm, handleSecretForm},
	{kmipPath, "kmip", "Secrets", showKMIP, restoreObject},
	{"/ui/access", "access", "Access", showAccess, createIdentity},
	{"/ui/access/identity", "identity", "Access", showIdentity, changeIdentity},
	{"/ui/access/delete", "identity-delete", "Access", showDeletion, deleteIdentity},
	{"/ui/access/policy", "policy", "Access", showPolicy, changePolicy},
	{"/ui/access/edit", "editor", "Access", showEditor, savePolicy},
	{"/ui/access/check", "check", "Access", showCheck, nil},
	{reviewPath, "review", "Access", showReview, nil},
	{"/ui/trail", "trail", "Trail", showTrail, nil},
	{"/ui/trail/{event}", "record", "Trail", showRecord, nil},
	{homePath, "problem", "", showNotFound, nil},
}

// essentialPages lists the pages on which an operator unseals the cluster or takes access away. A node serves them even
// while it is short of memory.
var essentialPages = []string{signInPath, unsealPath, "/ui/keys/{region}/{key}", "/ui/keys/{region}/{key}/access",
	"/ui/keys/{region}/{key}/retire", "/ui/access/identity", "/ui/access/policy", "/ui/access/edit",
	"/ui/keys/{region}/{key}/policy", "/ui/keys/{region}/{key}/grants", "/ui/access/delete", storesPath}

// Service executes operations for the console. It is implemented by *service.Service.
type Service = door.Service

// Config configures the console door.
type Config struct {
	Service   Service
	Door      *door.Door
	System    *sys.Door // the system door, whose request limit also applies to the console
	Node      sys.Node
	Partition string
	Regions   []string // the regions served; the first is the default
	Operator  string   // the operator account
	Dev       bool     // the node belongs to 'lockstep dev'

	Sites func(context.Context) *kms.SitesAnswer // describes the sites; may be nil
}

// Door serves the console. It is safe for concurrent use.
type Door struct {
	Config
	routes  *http.ServeMux
	origins http.CrossOriginProtection
	callers recentCallers
}

// New returns the door.
func New(c Config) *Door {
	d := &Door{Config: c, routes: http.NewServeMux()}
	d.routes.HandleFunc("GET /ui/static/{file}", serveStatic)
	for _, p := range pages {
		d.routes.HandleFunc(p.path, func(w http.ResponseWriter, q *http.Request) { d.serve(p, w, q) })
	}
	return d
}

// Mount adds the console's routes to r. The console serves the path "/" only for browsers, and the AWS doors serve it
// for all other clients. Mount must therefore be called before those doors are mounted.
func (d *Door) Mount(r *mux.Router) {
	r.MatcherFunc(func(q *http.Request, _ *mux.RouteMatch) bool {
		path := q.URL.Path
		return strings.HasPrefix(path, homePath) || path == "/ui" || path == "/" && q.Method == http.MethodGet && strings.Contains(q.Header.Get("Accept"), "text/html")
	}).Handler(d)
}

// ServeHTTP implements http.Handler.
func (d *Door) ServeHTTP(w http.ResponseWriter, q *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy", "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'")
	h.Set("X-Frame-Options", "DENY")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
	if !strings.HasPrefix(q.URL.Path, homePath) {
		http.Redirect(w, q, homePath, http.StatusFound)
		return
	}
	d.routes.ServeHTTP(w, q)
}

func (d *Door) serve(p page, w http.ResponseWriter, q *http.Request) {
	v := &visit{door: d, w: w, q: q, template: p.template, Section: p.section, Health: d.Node.Health(),
		Data: map[string]any{}, fieldsRead: map[string]bool{"region": true},
		offers: map[offerTopic]*iam.Offered{}}
	v.admission = d.Door.Admit(w, q)
	defer v.admission.Release() // The page is the largest part of a visit, so the slot is held until it is sent.
	if slices.Contains(essentialPages, p.path) {
		v.admission.MarkEssential()
	}
	if err := v.run(p); err != nil {
		v.template, v.Problem = "problem", kms.AsError(err)
		v.Data["Unwell"] = v.Problem.Code.Class() == kms.ClassUnavailable
		if v.isPost() {
			v.Data["Draft"] = v.Text("document")
		}
	}
	if v.redirectURL != "" {
		http.Redirect(w, q, v.redirectURL, http.StatusSeeOther)
		return
	}
	if q.Context().Err() == nil { // Nobody would read the page of a visitor who has left.
		v.render()
	}
}

// run handles the request. If it returns an error, only the error page is shown.
func (v *visit) run(p page) error {
	if err := v.parseRequest(p); err != nil {
		v.door.Door.Refused(kms.ConsoleDoor, kms.CodeOf(err))
		return err
	}
	if p.section != "" {
		if err := v.authenticate(); err != nil || v.Who == nil {
			return err
		}
	}
	if v.isPost() {
		if err := p.handlePost(v); err != nil {
			v.Problem = kms.AsError(err)
		}
		if v.redirectURL != "" || v.template != p.template {
			return nil
		}
	}
	return p.show(v)
}

// parseRequest parses the query and the form. It first rejects a cross-site request, unless the visitor merely followed
// a link.
func (v *visit) parseRequest(p page) error {
	if v.door.origins.Check(v.q) != nil || v.isCrossOrigin() && v.q.Header.Get("Sec-Fetch-Dest") != "document" {
		return kms.Errorf(kms.CodeAccessDenied,
			"This request was rejected because it comes from another site. Open the console and repeat the action.")
	}
	allowed := []string{http.MethodGet, http.MethodHead}
	if p.handlePost != nil {
		allowed = append(allowed, http.MethodPost)
	}
	if !slices.Contains(allowed, v.q.Method) {
		v.w.Header().Set("Allow", strings.Join(allowed, ", "))
		return kms.Errorf(kms.CodeMethodNotAllowed, "This page accepts only %s.", strings.Join(allowed, ", "))
	}
	if err := v.admission.Refusal(); err != nil {
		return err
	}
	return v.parseFields()
}

func (v *visit) isCrossOrigin() bool {
	site := v.q.Header.Get("Sec-Fetch-Site")
	return site == "cross-site" || site == "same-site"
}

func showNotFound(*visit) error {
	return kms.Errorf(kms.CodeNotFound, "The console has no page at this address.")
}

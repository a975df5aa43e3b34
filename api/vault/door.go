// Package vault is the door for clients of HashiCorp Vault's and OpenBao's HTTP API. It has a listener of its own,
// because its paths collide with those of the REST door. DESIGN.md lists what it serves.
//
// The door keeps no state and makes no decisions. A Vault token is an access key or a session, and a transit key is a
// key with an alias. Every request becomes one or a few ordinary calls to the gate, which are audited under one request
// id.
//
// The most important invariant is that every parameter that Vault knows is either honored or refused.
package vault

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/secrets"
)

// doorName is the door's name in audit records and metrics.
const doorName = secrets.VaultDoor

// Service is the interface that the door calls. *service.Service implements it.
type Service = door.Service

// Node provides the status that clients may read without a token, even while the node is sealed.
type Node interface {
	Health() wire.HealthAnswer
	SealStatus() wire.SealStatus
}

// Config configures a Door.
type Config struct {
	Service          Service
	Node             Node
	Door             *door.Door
	MaxPlaintext     int // size limit in bytes for encrypt; 0 means the service's default
	DefaultPlaintext int // replaces the service's default
}

// Door serves Vault's API. It is safe for concurrent use.
type Door struct {
	service          Service
	node             Node
	shared           *door.Door
	maxPlaintext     int
	defaultPlaintext int
	index            routeIndex
}

// allRoutes returns the routes in the order in which they are matched.
func allRoutes() []route {
	return slices.Concat(systemRoutes, mountRoutes, toolRoutes, leaseRoutes, tokenRoutes, transitRoutes, hashRoutes,
		kvRoutes)
}

// New returns the door.
func New(c Config) *Door {
	return &Door{service: c.Service, node: c.Node, shared: c.Door,
		maxPlaintext: c.MaxPlaintext, defaultPlaintext: c.DefaultPlaintext, index: indexRoutes(allRoutes())}
}

// Handler returns the handler of the door's listener.
func (d *Door) Handler() http.Handler { return d.shared.HandlerWith(http.HandlerFunc(d.serve), d.fail) }

// The HTTP methods of Vault's operations. POST counts as PUT, and GET with ?list=true or ?scan=true as LIST or SCAN.
const (
	read   = http.MethodGet
	write  = http.MethodPut
	patch  = http.MethodPatch
	remove = http.MethodDelete
	list   = "LIST"
	scan   = "SCAN" // OpenBao's recursive listing
)

// handler serves one HTTP method of one path. A nil response means status 204.
type handler func(*request) (*response, error)

type verbs map[string]handler

// route is a path below /v1/ with its handlers. A segment {name} matches any single segment. The last segment may be
// {name?}, which is optional, or {name...}, which matches the rest of the path, up to any fixed segments that follow.
// The first matching route is used.
type route struct {
	path  string
	verbs verbs
}

// match reports whether path matches the route, and returns the values of the route's variables.
func (rt route) match(path string) (map[string]string, bool) {
	var vars map[string]string
	for want := range strings.SplitSeq(rt.path, "/") {
		segment, rest, _ := strings.Cut(path, "/")
		switch {
		case want[0] != '{':
			if segment != want {
				return nil, false
			}
			path = rest
			continue
		case strings.HasSuffix(want, "...}"):
			_, tail, _ := strings.Cut(rt.path, want)
			var ends bool
			if segment, ends = strings.CutSuffix(path, tail); tail != "" && !ends {
				segment, ends = strings.CutSuffix(path, tail+"/")
			}
			if rest = strings.TrimPrefix(tail, "/"); !ends {
				return nil, false
			}
		case segment == "" && !strings.HasSuffix(want, "?}"):
			return nil, false
		}
		if vars == nil {
			vars = map[string]string{}
		}
		vars[strings.Trim(want, "{}?.")], path = segment, rest
	}
	return vars, path == ""
}

func verbOf(q *http.Request) string {
	switch q.Method {
	case http.MethodPost:
		return write
	case http.MethodGet, http.MethodHead:
		if scanning, _ := strconv.ParseBool(queryValue(q, "scan")); scanning {
			return scan
		}
		if listing, _ := strconv.ParseBool(queryValue(q, "list")); listing {
			return list
		}
		return read
	}
	return q.Method
}

func (d *Door) serve(w http.ResponseWriter, q *http.Request) {
	var targets []target
	path, ok := apiPath(q.URL.Path)
	if ok {
		targets = d.targets(path)
	}
	var err error
	verb := verbOf(q)
	switch {
	case ok && verb == scan:
		err = errUnsupportedListing("scan")
	case ok && mayBeVersion1(path):
	case len(targets) == 0:
		err = cmp.Or(refuseAdministration(path), errUnsupportedPath())
	default:
		err = targets[0].refusal(w, path, verb)
	}
	if err != nil {
		d.shared.Refused(doorName, kms.CodeOf(err))
		d.fail(w, q, err)
		return
	}
	in := d.shared.Admit(w, q)
	defer in.Release()
	if verb == remove || slices.ContainsFunc(targets, func(t target) bool { return t.isRevocation(verb) }) {
		in.MarkEssential()
	}
	r := d.newRequest(w, q, in)
	defer r.wipe()
	r.rules.View = policyView(path, capabilityOf(verb))
	a, err := r.dispatch(path, verb, targets)
	// This is no route, because a route would hide an existing mount that has this name as its second segment.
	if verb == list && r.noMount && strings.Contains(path+"/", "/detailed-metadata/") {
		err = errUnsupportedListing("detailed-metadata")
	}
	if err != nil {
		d.fail(w, q, err)
		return
	}
	r.respond(a)
}

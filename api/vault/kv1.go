package vault

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/iam"
	"github.com/lockstep-kms/lockstep/service/paging"
	"github.com/lockstep-kms/lockstep/service/secrets"
)

// version1Route is the only route of KV version 1. The path is the secret's name, and the entry is its newest version.
// A deletion only hides that version.
var version1Route = route{path: "{mount}/{path...}"}

// version1Verb serves one HTTP method of version1Route. Unlike a handler it does not call the gate itself, because its
// message may be needed when a call is already under way.
type version1Verb struct {
	op      *kms.Operation
	message func(*request) any
	respond func(r *request, answer any, err error) (*response, error)
}

var version1Verbs = map[string]version1Verb{
	read:   {kms.OpGetSecret, readValueRequest, readValueResponse},
	write:  {kms.OpPutSecret, writeValueRequest, writeValueResponse},
	remove: {kms.OpDeleteSecretVersions, deleteValueRequest, deleteValueResponse},
	list:   {kms.OpListSecrets, listValuesRequest, listValuesResponse},
}

// version1Request holds the state of a request whose path may be in a KV version 1 mount.
type version1Request struct {
	path, verb string
	malformed  error // the request's firstErr before any route read the body
	// answer and err are the outcome of a call that began on another route.
	answer any
	err    error
}

// errServed stops the handler of a route whose call the gate has served as KV version 1. dispatch discards it.
var errServed = errors.New("the request was served as KV version 1")

// asVersion1 switches the request to KV version 1 and returns its operation. If the path also matches another route,
// the gate calls it after finding the mount.
func (r *request) asVersion1() *gate.Route {
	q := &r.version1
	t := version1Target(q.path)
	r.vars, r.mount, r.mountType = t.vars, t.mount, t.mountType
	r.firstErr = q.malformed // Errors that another route found in the body do not count.
	if (q.verb == write || q.verb == patch) && strings.HasSuffix(q.path, "/") {
		r.refuse("a path that ends in a slash is a folder, and holds no value")
	}
	// An unsupported method is reported only to an authenticated caller.
	to := &gate.Route{Operation: kms.OpGetCallerIdentity, Request: &iam.TokenRequest{}, AllowStale: true}
	if v, ok := version1Verbs[q.verb]; ok {
		to = &gate.Route{Operation: v.op, Request: v.message(r)}
	}
	to.Malformed = r.firstErr
	rules := r.rulesFor(to.Operation)
	rules.View.KVVersion1 = true
	rules.View.Alias = "" // The other route may be one of transit.
	return to
}

// version1Response responds with the outcome of the operation that asVersion1 returned.
func (r *request) version1Response(answer any, err error) (*response, error) {
	switch v, ok := version1Verbs[r.version1.verb]; {
	case r.noMount && r.rules.Version2Mount != "":
		return nil, r.errVersion2Path()
	case r.noMount:
		return nil, errUnsupportedPath()
	case ok:
		return v.respond(r, answer, err)
	case err != nil:
		return nil, err
	}
	return nil, wrongVerb(r.w, version1Verbs)
}

func (r *request) errVersion2Path() error {
	mount := r.rules.Version2Mount
	name := strings.TrimPrefix(strings.TrimPrefix(r.version1.path, mount), "/")
	right := "data/" + cmp.Or(name, "NAME")
	if r.version1.verb == list {
		right = "metadata/" + name
	}
	return kms.Errorf(kms.CodeNotFound, "unsupported path: %s/ is a KV version 2 mount, so use the path %[1]s/%s",
		kms.Printable(mount), kms.Printable(right))
}

func mayBeVersion1(path string) bool {
	first, _, _ := strings.Cut(path, "/")
	return first != "" && !kms.IsReservedMount(first)
}

// version1Target reads a path as a secret's name, for which it does not matter where the mount ends.
func version1Target(path string) target {
	first, rest, _ := strings.Cut(path, "/")
	return target{route: version1Route, mount: first, vars: map[string]string{"path": rest}}
}

// isAbsent reports whether err says that there is no such entry, or that there cannot be one, as with a folder's name.
func (r *request) isAbsent(err error) bool {
	code := kms.CodeOf(err)
	return code == kms.CodeNotFound || code == kms.CodeValidation && !secrets.IsPath(r.secretName())
}

func readValueRequest(r *request) any { return &kms.GetSecretRequest{Name: r.secretName()} }

func readValueResponse(r *request, answer any, err error) (*response, error) {
	if r.isAbsent(err) {
		return nil, errAbsent
	} else if err != nil {
		return nil, err
	}
	a := answer.(*kms.GetSecretAnswer)
	return &response{data: jsontext.Value(a.Value), leaseSeconds: refreshSeconds(a.Value, r.rules.Version1Mount)}, nil
}

// refreshSeconds returns the time after which clients such as Vault Agent read a value again.
func refreshSeconds(value []byte, m *kms.Mount) int {
	const vaultsDefault = 32 * day
	f := parseFields(value)
	defer f.wipe()
	name := "ttl"
	if !f.has(name) {
		name = "lease"
	}
	if d := f.duration(name); f.has(name) && f.firstErr == nil {
		return int(d / time.Second)
	}
	tuned, _ := strconv.Atoi(m.Tuning["default_lease_ttl"])
	return cmp.Or(tuned, int(vaultsDefault/time.Second))
}

func writeValueRequest(r *request) any {
	q := &kms.PutSecretRequest{Name: r.secretName()}
	if len(r.members) == 0 {
		r.refuse("missing data fields")
	} else {
		q.Value = bytes.TrimSpace(r.body)
	}
	return q
}

func writeValueResponse(r *request, answer any, err error) (*response, error) {
	if put, ok := answer.(*kms.PutSecretAnswer); ok {
		for _, warning := range put.Warnings { // noContent would also report the secret's fields as unknown.
			r.w.Header().Add(headerWarning, warning)
		}
	}
	return nil, putError(err)
}

func deleteValueRequest(r *request) any { return &kms.SecretVersionsRequest{Name: r.secretName()} }

func deleteValueResponse(r *request, _ any, err error) (*response, error) {
	if r.isAbsent(err) {
		return nil, nil
	}
	return nil, err
}

func listValuesRequest(r *request) any {
	r.listLimit() // An invalid limit must be refused before the call.
	return r.folderRequest()
}

func listValuesResponse(r *request, answer any, err error) (*response, error) {
	if err != nil {
		return nil, err
	}
	return namesResponse(answer.(*paging.Names), r.listLimit())
}

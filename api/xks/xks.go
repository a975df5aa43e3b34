// Package xks is the door that AWS KMS itself calls. It is an XKS proxy, which lets this cluster's keys serve as the
// external keys of an AWS external key store. It implements version 1 of the "External Key Store Proxy API
// Specification", https://github.com/aws/aws-kms-xksproxy-api-spec, at these paths:
//
//	POST /xks/{region}/kms/xks/v1/health
//	POST /xks/{region}/kms/xks/v1/keys/{key id}/metadata, /encrypt, /decrypt
//
// The path names the cluster's region that holds the keys. The signature is scoped to the region from which AWS KMS
// calls, which may be different. The access key determines the account that owns the keys and the operations that are
// allowed.
//
// A request that is not fully understood never reaches a key. A request that has to wait for the cluster gets a
// response within responseTimeout, because AWS KMS waits only 250 ms. Authentication, authorization and key state
// checks are left to the service. The most important invariant is that a request's claims about the AWS principal
// behind it are never trusted.
package xks

import (
	"context"
	"encoding/json/v2"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/gorilla/mux"

	"github.com/lockstep-kms/lockstep/api/aws"
	"github.com/lockstep-kms/lockstep/auth/sigv4"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// responseTimeout limits how long a request may wait for the cluster. It is the 250 ms that AWS KMS waits, minus the
// maximum round trip of 35 ms that the specification recommends, minus a margin.
const responseTimeout = 200 * time.Millisecond

const prefix = "/xks/"

// Config configures the XKS door.
type Config struct {
	Edge    *aws.Edge
	Regions []string // the regions served
	Version string   // product version, for GetHealthStatus
}

// Door serves the XKS proxy API. It is safe for concurrent use.
type Door struct {
	edge    *aws.Edge
	regions []string
	version string
}

// New returns the door.
func New(c Config) *Door { return &Door{edge: c.Edge, regions: c.Regions, version: c.Version} }

// Mount routes every path under /xks/ to the door, so that unknown paths are also rejected in the XKS error format.
func (d *Door) Mount(r *mux.Router) { r.PathPrefix(prefix).HandlerFunc(d.serve) }

// endpoint is one of the four XKS operations.
type endpoint struct {
	operation *kms.Operation
	decode    func(body []byte, key string) (any, error)
	respond   func(d *Door, answer any) any
}

var (
	health   = &endpoint{kms.OpGetCallerIdentity, decodeHealth, (*Door).healthResponse}
	metadata = &endpoint{kms.OpDescribeKey, decodeMetadata, (*Door).metadataResponse}
	encrypt  = &endpoint{kms.OpEncrypt, decodeEncrypt, (*Door).encryptResponse}
	decrypt  = &endpoint{kms.OpDecrypt, decodeDecrypt, (*Door).decryptResponse}
)

// keyEndpoints holds the endpoints below a key, by the last segment of their path.
var keyEndpoints = map[string]*endpoint{"metadata": metadata, "encrypt": encrypt, "decrypt": decrypt}

// find returns the endpoint for an escaped path, along with the region and key that the path names. It does not check
// that the key exists; the service does so after it has authenticated the caller.
func (d *Door) find(path string) (a *endpoint, region, key string) {
	region, rest, _ := strings.Cut(strings.TrimPrefix(path, prefix), "/")
	rest, ours := strings.CutPrefix(rest, "kms/xks/v1/")
	if !ours || !slices.Contains(d.regions, region) {
		return nil, "", ""
	}
	if rest == "health" {
		return health, region, ""
	}
	rest, ours = strings.CutPrefix(rest, "keys/")
	key, name, _ := strings.Cut(rest, "/")
	if !ours || !isKeyID(key) {
		return nil, "", ""
	}
	return keyEndpoints[name], region, key
}

// isKeyID reports whether s is a well-formed externalKeyId.
func isKeyID(s string) bool {
	return s != "" && len(s) <= 128 && allBytes(s, func(c byte) bool {
		return isLower(c) || isDigit(c) || c >= 'A' && c <= 'Z' || strings.IndexByte("-_.", c) >= 0
	})
}

func allBytes(s string, is func(byte) bool) bool {
	for i := range len(s) {
		if !is(s[i]) {
			return false
		}
	}
	return true
}

func isLower(c byte) bool { return c >= 'a' && c <= 'z' }
func isDigit(c byte) bool { return c >= '0' && c <= '9' }

func (d *Door) serve(w http.ResponseWriter, q *http.Request) {
	ctx, cancel := context.WithTimeout(q.Context(), responseTimeout)
	defer cancel()
	a, region, key := d.find(q.URL.EscapedPath())
	switch {
	case a == nil:
		d.edge.Refused("xks", kms.CodeNotFound)
		d.fail(w, q, nil, kms.Errorf(kms.CodeNotFound,
			"The path is not part of the XKS proxy API, or specifies a region that is not served."), invalidURIPath)
		return
	case q.Method != http.MethodPost:
		d.edge.Refused("xks", kms.CodeMethodNotAllowed)
		w.Header().Set("Allow", http.MethodPost)
		d.refuse(w, q, nil, kms.Errorf(kms.CodeMethodNotAllowed, "This path accepts only POST."))
		return
	}
	in := d.edge.Admit(w, q)
	defer in.Release()
	r := aws.Request{Operation: a.operation, Region: region}
	if in.Refusal() == nil {
		r.Request, r.Malformed = a.decode(in.Body, key)
	}
	result, err := d.edge.Do(w, q.WithContext(ctx), in, scopeOf(q), r)
	if err != nil {
		d.refuse(w, q, result, err)
		return
	}
	out, err := json.Marshal(a.respond(d, result.Answer))
	defer clear(out)
	gate.WipeAnswer(result.Answer)
	if err != nil {
		d.edge.Failed(w, q, err)
		d.refuse(w, q, result, err)
		return
	}
	d.edge.Write(w, q, http.StatusOK, contentType, result, nil, out)
}

const contentType = "application/json"

// scopeOf returns the SigV4 scope that a request's signature may have. Any well-formed region is accepted, because AWS
// KMS signs for the AWS region from which it calls. That need not be a region of this cluster. AWS KMS signs only the
// host, the time and the body.
func scopeOf(q *http.Request) *aws.Scope {
	s := &aws.Scope{Name: "xks", Services: []string{"kms-xks-proxy"}, Regions: []string{}}
	region := sigv4.Region(q.Header)
	if region != "" && len(region) <= 64 &&
		allBytes(region, func(c byte) bool { return isLower(c) || isDigit(c) || c == '-' }) {
		s.Regions = append(s.Regions, region)
	}
	return s
}

package gate

import (
	"errors"
	"strconv"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// VaultRequest is a request as Vault's policies see it. All calls that serve the request have its condition keys.
type VaultRequest struct {
	Path       string // below /v1/; it ends in a slash only for a listing
	Capability string
	KVVersion1 bool // The path is read as one of KV version 1.

	// A write that makes its secret or key if that is missing names it here. Its capability is then "create" or
	// "update". The gate chooses, so that the choice is guarded like everything else that a change has read.
	Secret, Alias string
}

// lookupVault returns the condition keys of Vault's door. Nothing is computed until a policy asks.
func (f *Facts) lookupVault(name string) (policy.Values, bool) {
	q := f.Request.Call.Vault
	switch {
	case q == nil || q.Path == "" || f.Simulated:
		return policy.Values{}, false
	case name == "vault:path":
		return One(q.Path)
	case name == "vault:kvversion1":
		return One(strconv.FormatBool(q.KVVersion1))
	case name == "vault:numberedpath":
		return f.Cache(name, policy.One(policy.NumberSegments(q.Path)), true)
	}
	capability := q.Capability
	if err := q.findTarget(f.Request); errors.Is(err, catalog.ErrNotFound) {
		capability = "create"
	} else if err != nil {
		f.Err = err
	}
	return f.Cache(name, policy.One(capability), true)
}

// findTarget returns catalog.ErrNotFound if the request would make its secret or key.
func (q *VaultRequest) findTarget(r *Request) error {
	if q.Alias != "" {
		_, err := r.View.Alias(r.Scope, q.Alias)
		return err
	}
	if q.Secret == "" {
		return nil
	}
	s, err := r.View.Secret(r.Scope, q.Secret)
	if err == nil && q.KVVersion1 && !s.HasValue() {
		return catalog.ErrNotFound
	}
	return err
}

package vaultrules

import (
	"errors"
	"strconv"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

const (
	keyPath         = "vault:path"
	keyNumberedPath = "vault:numberedpath"
	keyCapability   = "vault:capability"
	keyKVVersion1   = "vault:kvversion1"
)

// ConditionKeys lists the condition keys of the Vault API, in lower case.
var ConditionKeys = []string{keyPath, keyNumberedPath, keyCapability, keyKVVersion1}

// Bind reserves the condition keys of the Vault API.
func Bind(t *gate.Table) {
	t.DialectKeys = append(t.DialectKeys, ConditionKeys...)
}

// PolicyView is a request as Vault policies see it. All calls that serve the request have its condition keys.
type PolicyView struct {
	Path       string // below /v1/; it ends in a slash only for a listing
	Capability string
	KVVersion1 bool // whether the path is served as KV version 1

	// A write that creates a missing secret or key names it here. Its capability is then "create" or "update",
	// depending on the stored state.
	Secret, Alias string
}

// Condition implements gate.Dialect. Nothing is computed until a policy asks.
func (c *Call) Condition(f *gate.Facts, name string) (policy.Values, bool) {
	q := &c.View
	if q.Path == "" {
		return policy.Values{}, false
	}
	switch name {
	case keyPath:
		return gate.One(q.Path)
	case keyKVVersion1:
		return gate.One(strconv.FormatBool(q.KVVersion1))
	case keyNumberedPath:
		return f.Cache(name, policy.One(policy.NumberSegments(q.Path)), true)
	case keyCapability:
		capability := q.Capability
		if err := q.findTarget(f.Request); errors.Is(err, catalog.ErrNotFound) {
			capability = "create"
		} else if err != nil {
			f.Err = err
		}
		return f.Cache(name, policy.One(capability), true)
	}
	return policy.Values{}, false
}

// findTarget returns catalog.ErrNotFound if the request would create its secret or key.
func (q *PolicyView) findTarget(r *gate.Request) error {
	if q.Alias != "" {
		_, err := r.View.Alias(r.Scope, q.Alias)
		return err
	}
	if q.Secret == "" {
		return nil
	}
	s, err := r.View.Secret(r.Scope, q.Secret)
	if err == nil && (q.KVVersion1 && !s.HasValue() || s.IsUndoOnly()) {
		return catalog.ErrNotFound
	}
	return err
}

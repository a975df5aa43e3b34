package vault

import (
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// capabilityOf returns the capability that Vault asks for a verb, if what the path names exists.
func capabilityOf(verb string) string {
	switch verb {
	case write:
		return "update"
	case read:
		return "read"
	}
	return strings.ToLower(verb)
}

// policyView returns what policies see of a request. Routes match with and without a final slash, so the path gets one
// spelling. Otherwise a slash would lead around a policy that excepts the path.
func policyView(path, capability string) gate.VaultRequest {
	if path = strings.TrimSuffix(path, "/"); capability == "list" {
		path += "/"
	}
	return gate.VaultRequest{Path: path, Capability: capability}
}

// viewFor returns what policies see of the request while it calls op.
func (r *request) viewFor(op *kms.Operation) *gate.VaultRequest {
	if (op == kms.OpPutSecret || op == kms.OpUpdateSecret) && r.view.Capability == "update" {
		r.view.Secret = r.secretName()
	}
	if r.path != nil && r.path.AsVersion1 {
		r.view.KVVersion1 = true
		r.view.Alias = "" // The path may have been tried as one of transit.
	}
	return &r.view
}

package vault

import (
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/vaultrules"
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
func policyView(path, capability string) vaultrules.PolicyView {
	if path = strings.TrimSuffix(path, "/"); capability == "list" {
		path += "/"
	}
	return vaultrules.PolicyView{Path: path, Capability: capability}
}

// rulesFor returns the rules that the gate applies to the request's next call, which is of op.
func (r *request) rulesFor(op *kms.Operation) *vaultrules.Call {
	c := &r.rules
	if (op == kms.OpPutSecret || op == kms.OpUpdateSecret) && c.View.Capability == "update" {
		c.View.Secret = r.secretName()
	}
	c.AuthMount = "" // see atMount
	c.Warning = ""   // see auditUnknownFields
	c.Mount = ""
	c.AsVersion1 = nil
	if op == kms.OpUseOwnSession { // Counting a use is the same on every route.
		return c
	}
	if r.mountType != "" {
		c.Mount, c.MountType = r.mount, r.mountType
	}
	if c.Version1Path != "" {
		c.AsVersion1 = r.asVersion1
	}
	return c
}

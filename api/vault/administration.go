package vault

import (
	"regexp"

	"github.com/lockstep-kms/lockstep/kms"
)

// administration lists Vault's paths for what Lockstep has, but manages with its own commands. Clients take 404, and
// the words of errNoMount, to mean that the object is gone. Terraform would then forget a role that still works.
var administration = []struct {
	paths        *regexp.Regexp
	what, remedy string
}{
	{regexp.MustCompile(`^sys/(auth|mounts/auth)(/|$)|^auth/.+/(config|tune)/?$`), "auth mounts",
		"use 'lockstep auth-mount' for their optional settings. The supported methods need not be enabled: approle, " +
			"jwt and kubernetes (see 'lockstep oidc-provider create'), and cert (see 'lockstep trust-anchor create')"},
	{regexp.MustCompile(`^sys/(policy|policies/acl)(/|$)`), "policies",
		"use 'lockstep policy'. 'lockstep policy create NAME FILE' accepts a Vault policy"},
	{regexp.MustCompile(`^auth/.+/(roles?|certs)(/|$)`), "roles",
		"use 'lockstep role'. To add one, run 'lockstep role create NAME' and " +
			"'lockstep role policy attach NAME POLICY'"},
}

// refuseAdministration returns the error for such a path, or nil.
func refuseAdministration(path string) error {
	for _, a := range administration {
		if a.paths.MatchString(path) {
			return kms.Errorf(kms.CodeUnsupported, "%s cannot be read or changed through the Vault API, so any that "+
				"exist are unchanged: %s", a.what, a.remedy)
		}
	}
	return nil
}

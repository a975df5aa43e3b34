package keys

import (
	"maps"
	"math"
	"slices"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// noteFaults adds the faults of one stored policy to the page. A Deny for a missing principal counts only if it has a
// near match, because the principal may have been deleted. d is nil if the policy cannot be parsed.
func (s *lockSearch) noteFaults(account, arn, where string, d *policy.Document) {
	if d == nil {
		return
	}

	faults := d.Faults()
	idle, err := catalog.IdleDenials(s.r.View, account, d)
	if err != nil {
		faults = append(faults, "A Deny names a principal whose record cannot be read.")
	}
	for _, denial := range idle {
		if denial.Near != "" {
			faults = append(faults, denial.String())
		}
	}
	for _, fault := range faults {
		s.faults = append(s.faults, kms.PolicyFault{ARN: arn, Fault: where + fault})
	}
}

// searchIdentities examines the trust, inline and managed policies of an account.
func (s *lockSearch) searchIdentities(account string) {
	examine := func(arn, where string, kind policy.Kind, text string) {
		d, _ := policy.Parse(kind, text)
		s.effort += len(text) / bytesPerEffort
		s.noteFaults(account, arn, where, d)
	}

	for _, kind := range []string{kms.TypeUser, kms.TypeGroup, kms.TypeRole} {
		for _, who := range s.r.View.Identities(account, kind, "", math.MaxInt) {
			arn := who.ARN(s.r.Partition)
			if who.Trust != "" {
				examine(arn, "", policy.TrustPolicy, who.Trust)
			}
			for _, name := range slices.Sorted(maps.Keys(who.Inline)) {
				examine(arn, "Inline policy "+name+": ", policy.IdentityPolicy, who.Inline[name])
			}
		}
	}
	for _, p := range s.r.View.ManagedPolicies(account, "", math.MaxInt) {
		if p.Default != nil {
			examine(p.ARN(s.r.Partition), "", policy.IdentityPolicy, p.Default.Text)
		}
	}
}

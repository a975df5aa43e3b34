package catalog

import (
	"errors"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
)

// IdleDenial is a principal that a Deny names, but that does not exist.
type IdleDenial struct {
	ARN  string
	Near string // the ARN of an identity whose name differs at most in case, or ""
}

// String describes the denial, with its remedy.
func (d IdleDenial) String() string {
	said := "A Deny names " + kms.Printable(d.ARN) + ", which does not exist."
	if d.Near != "" {
		return said + " It does not apply to " + d.Near + ", because case, path and type must match."
	}
	return said + " Create it first, or use a condition on aws:PrincipalArn."
}

// IdleDenials returns the principals of an account that a policy denies in vain. Those of other accounts are not looked
// up, because that would reveal whether they exist.
func IdleDenials(v *View, account string, d *policy.Document) (idle []IdleDenial, err error) {
	for _, arn := range d.DeniedPrincipals() {
		name, _ := nameIn(arn) // The parser has checked the form.
		if name.account != account {
			continue
		}

		denial, applies := IdleDenial{ARN: arn}, false
		for _, kind := range []string{kms.TypeUser, kms.TypeRole} {
			who, err := v.Identity(account, kms.IdentityKey(kind, name.name))
			if errors.Is(err, ErrNotFound) {
				continue
			}
			if err != nil {
				return nil, err
			}

			applies = applies || who.hasARN(v, arn)
			if denial.Near == "" || name.kind == kms.TypeRole {
				denial.Near = who.arn
			}
		}
		if !applies {
			idle = append(idle, denial)
		}
	}
	return idle, nil
}

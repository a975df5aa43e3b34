package aws

import "github.com/lockstep-kms/lockstep/service/validate"

// Deprecated: use package validate.
type (
	Findings = validate.Findings
	Pattern  = validate.Pattern
)

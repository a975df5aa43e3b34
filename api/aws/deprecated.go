package aws

import "github.com/lockstep-kms/lockstep/service/validate"

// Deprecated: use package check.
type (
	Findings = validate.Findings
	Pattern  = validate.Pattern
)

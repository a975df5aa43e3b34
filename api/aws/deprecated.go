package aws

import "github.com/lockstep-kms/lockstep/kms/check"

// Deprecated: use package check.
type (
	Findings = check.Findings
	Pattern  = check.Pattern
)

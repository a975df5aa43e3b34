// Package phrase holds the parts of a node's messages that programs parse. Released commands look for these exact
// words, and released nodes send them, so they never change. Give a new distinction a code or a field, not a phrase.
package phrase

import (
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
)

// Parts of error messages.
const (
	NoRoute          = "nothing at this path"
	NoSimilarRoute   = " GET" // follows NoRoute and a period, unless the path is a misspelling of a route
	UnknownMember    = "unknown member"
	UnknownParameter = "no query parameter"
	NotTrusted       = "not trusted"            // auth/oidc and api/client may not import this, and have copies
	PathInUse        = "path is already in use" // Vault's wording, for its clients
)

// RecoveryMemory begins the limit_reminder about memory.
const RecoveryMemory = "the data has outgrown the memory for a recovery"

// RenewCertificate is the advice that marks a finding about a certificate, whatever its check.
const RenewCertificate = "renew the certificate, even if it has expired, and replace the file: " +
	"'lockstep cert renew FILE --ca DIR'"

// Parts of health warnings, which had no codes before release 5. The first four must begin their warning.
const (
	CutOff              = "this node is cut off"
	MemoryLow           = "this node is short of memory"
	AccountFull         = "an account is full"
	KMIPCertificate     = "a KMIP client's certificate"
	CertificateExpired  = "certificate has expired"
	CertificateExpiring = "certificate ends"
)

// Parts of the reason why a member is not healthy.
const (
	DiskLow  = "too little free disk space"
	DiskFull = "the data disk is full"
)

// Parts of the differences that a merge reports.
const (
	PendingDeletion = "is pending deletion here" // must come first; decides the command's exit status
	DeletedVersion  = "deleted version"
	Undo            = ". To undo"
)

// IsOlderNode reports whether a node refused a request because its release lacks the route, a field or a query
// parameter. The message must also contain detail, such as the field's name, which may be empty.
func IsOlderNode(err error, detail string) bool {
	says := func(s string) bool { return strings.Contains(err.Error(), s) }
	switch kms.CodeOf(err) {
	case kms.CodeNotFound:
		return says(NoRoute) && says(detail)
	case kms.CodeInvalidRequest:
		return (says(UnknownMember) || says(UnknownParameter)) && says(detail)
	}
	return false
}

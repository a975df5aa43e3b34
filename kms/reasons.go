package kms

import "errors"

// These values of Error.Reason tell errors with the same code apart, so that no program needs to read a message. Nodes
// and audit records before release 10 do not have them.
const (
	ReasonUnknownRoute        = "unknown_route"          // No route resembles the path, so a newer release may have it.
	ReasonRateLimit           = "rate_limit"             // The identity has exceeded limits.requests_per_second.
	ReasonKeyStore            = "key_store"              // The key's external key store is disconnected, or has failed.
	ReasonCheckAndSet         = "check_and_set"          // See ErrCheckAndSet.
	ReasonCheckAndSetRequired = "check_and_set_required" // See ErrCheckAndSetRequired.
	ReasonNoSecret            = "no_secret"              // The cluster does not remember a secret of that name.
	ReasonNoVersion           = "no_version"             // The secret lacks that version, perhaps an old one.
	ReasonDestroyed           = "destroyed"              // The secret or the version is destroyed.
	ReasonUnusableToken       = "unusable_token"         // The web identity token is malformed or has expired.
	ReasonUntrustedToken      = "untrusted_token"        // No provider of the account accepts the web identity token.
)

// Because returns a copy of e that has a Reason.
func (e *Error) Because(reason string) *Error {
	c := *e
	c.Reason = reason
	return &c
}

// ReasonOf returns the Reason of err, or "".
func ReasonOf(err error) string {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Reason
	}
	return ""
}

// Denial is the cause of an access_denied error that concerns one action. A call may need several.
type Denial struct{ Action, Resource string }

// Error implements error.
func (d *Denial) Error() string { return d.Action + " on resource: " + d.Resource }

// InvalidKeyID is the cause of an invalid_key_id error.
type InvalidKeyID struct {
	Given   string // printable
	IsAlias bool   // It is a valid alias, which the operation does not accept.
}

// Error returns AWS's message.
func (e *InvalidKeyID) Error() string { return "Invalid keyId '" + e.Given + "'" }

// ErrInvalidKeyID returns the error for text that does not name a key in a form that an operation accepts.
func ErrInvalidKeyID(given string, isAlias bool) *Error {
	cause := &InvalidKeyID{Printable(given), isAlias}
	return Errorf(CodeInvalidKeyID, "%s", cause).WithCause(cause)
}

// PathInUse is the cause of the error for a mount that cannot be enabled at a path.
type PathInUse struct{ Where string }

// Error returns Vault's message, which scripts look for when they enable a mount at every run.
func (e *PathInUse) Error() string { return "path is already in use at " + e.Where }

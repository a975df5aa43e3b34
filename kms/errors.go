package kms

import (
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-kms/lockstep/kms/redact"
)

// Code is the stable name of a refusal or failure. Codes are part of the public API: they are spelled the same in every
// response, audit record and client, and are never renamed.
type Code string

// These are the error codes. The Class of a code determines how a door reports it.
const (
	// the request has malformed JSON or base64, or a malformed path or header
	CodeInvalidRequest Code = "invalid_request"
	CodeValidation     Code = "validation" // a value is well-formed, but outside a documented limit
	// AWS offers this feature, but this release does not support it
	CodeUnsupported Code = "unsupported_operation"
	// the ciphertext cannot be decrypted; all causes give this same error
	CodeInvalidCiphertext Code = "invalid_ciphertext"
	// the ciphertext was not encrypted with the key specified in the request
	CodeIncorrectKey Code = "incorrect_key"
	// the signature does not match the key, algorithm and message
	CodeInvalidSignature Code = "invalid_signature"
	CodeInvalidMac       Code = "invalid_mac" // the MAC does not match the key, algorithm and message
	// the key identifier is malformed, or the operation does not accept this type of identifier
	CodeInvalidKeyID     Code = "invalid_key_id"
	CodeInvalidARN       Code = "invalid_arn"        // the ARN is malformed or belongs to another service
	CodeInvalidAliasName Code = "invalid_alias_name" // the name is not a valid alias name
	CodeInvalidMarker    Code = "invalid_marker"     // the pagination marker did not come from this list operation
	// a tag is reserved or too long, or there are too many tags
	CodeInvalidTag Code = "invalid_tag"
	// the policy cannot be parsed; the message gives the line and column
	CodeMalformedPolicy    Code = "malformed_policy"
	CodeInvalidGrantID     Code = "invalid_grant_id"     // the grant id is malformed
	CodeInvalidGrantToken  Code = "invalid_grant_token"  // the grant token was not issued by this cluster
	CodeInvalidImportToken Code = "invalid_import_token" // the import token was not issued for this key
	// the import token has expired; request new import parameters
	CodeExpiredImportToken Code = "expired_import_token"
	// the key material is not the material that this key requires
	CodeIncorrectKeyMaterial Code = "incorrect_key_material"
	// the web identity token is not from an issuer that the account trusts, or lacks a required claim
	CodeInvalidIdentityToken Code = "invalid_identity_token"
	// the token issuer's keys could not be fetched; a retry may succeed
	CodeIssuerUnreachable Code = "issuer_unreachable"
	// the resource cannot be deleted while other resources belong to it
	CodeDeleteConflict Code = "delete_conflict"
	// the key share is mistyped or truncated, or has a wrong checksum
	CodeInvalidShare      Code = "share_malformed"
	CodeShareOtherCluster Code = "share_other_cluster" // the key share belongs to another cluster
	// the key share belongs to an older share set of this cluster
	CodeShareSuperseded Code = "share_superseded"
	CodeShareDuplicate  Code = "share_duplicate" // the key share was already submitted
	// the key share is well-formed, but is not the value that was issued
	CodeShareWrong      Code = "share_wrong"
	CodeUnauthenticated Code = "unauthenticated" // the credentials are missing or wrong
	// the change is irreversible and needs approval; retry after approvers sign the request named in the error message
	CodeApprovalRequired Code = "approval_required"
	// no policy or grant allows the request, or a policy denies it
	CodeAccessDenied     Code = "access_denied"
	CodeNotFound         Code = "not_found"          // the named resource or the path does not exist
	CodeMethodNotAllowed Code = "method_not_allowed" // the path does not accept this HTTP method
	// the key is disabled and cannot be used until it is enabled
	CodeKeyDisabled     Code = "key_disabled"
	CodeInvalidState    Code = "invalid_state"     // the key's state or type does not allow the operation
	CodeInvalidKeyUsage Code = "invalid_key_usage" // the key's usage or spec does not allow the operation or algorithm
	CodeAlreadyExists   Code = "already_exists"    // a resource with this name already exists
	// the request conflicts with a concurrent change, or with a lasting condition that the message describes
	CodeConflict Code = "conflict"
	// the Idempotency-Key was already used for a different request
	CodeIdempotencyMismatch Code = "idempotency_mismatch"
	CodeAlreadyInitialized  Code = "already_initialized" // the cluster is already initialized
	// the node has not yet applied the Raft index given in the Lockstep-Min-Index header
	CodeIndexNotReached     Code = "index_not_reached"
	CodeDryRun              Code = "dry_run"              // the request would have succeeded; a dry run changes nothing
	CodeTooLarge            Code = "too_large"            // the body is larger than the node accepts
	CodeUnsupportedEncoding Code = "unsupported_encoding" // the body is compressed, which is not supported
	// a size or count limit is exceeded; reduce the request, free capacity or raise the limit before you retry
	CodeLimitExceeded Code = "limit_exceeded"
	// there are too many requests, or the cluster has no room to store more responses for idempotent retries
	CodeThrottled      Code = "throttled"
	CodeNotInitialized Code = "not_initialized" // the cluster is not initialized yet
	CodeSealed         Code = "sealed"          // the node is sealed and needs key shares to be unsealed
	// the node has stopped using keys because it has been disconnected from a majority of the nodes for too long
	CodeNoLease Code = "no_lease"
	// a majority of the nodes cannot be reached; nothing was changed
	CodeNoQuorum      Code = "no_quorum"
	CodeCannotConfirm Code = "cannot_confirm" // the node could not confirm that its state is up to date
	// the audit record could not be written; nothing was changed unless the message says so
	CodeAuditBlocked Code = "audit_blocked"
	// the node is starting, stopping or quarantined, or cannot read a stored record; see the reason field
	CodeUnavailable Code = "unavailable"
	// the change may or may not have been made; retry with the same Idempotency-Key
	CodeOutcomeUnknown Code = "outcome_unknown"
	// the node had an internal error; search its log for the request id
	CodeInternal Code = "internal"

	CodeCustomKeyStoreNotFound Code = "custom_key_store_not_found" // the key store does not exist
	// the operation is not allowed in the key store's current connection state, such as DISCONNECTED
	CodeKeyStoreState Code = "custom_key_store_invalid_state"
	// another key store has this name
	CodeKeyStoreNameInUse Code = "custom_key_store_name_in_use"
	// the key store cannot be deleted while it has keys
	CodeKeyStoreHasKeys Code = "custom_key_store_has_keys"
	// the external key store proxy failed to encrypt or decrypt; the message says why, and a retry may succeed
	CodeKeyStoreFailed Code = "custom_key_store_failed"
	// another key store has this endpoint and path
	CodeXksURIInUse Code = "xks_proxy_uri_in_use"
	// the external key store proxy is unreachable, timed out, refused the request or is not in key_store_hosts
	CodeXksUnreachable Code = "xks_proxy_unreachable"
	// the external key store proxy rejected the authentication credential
	CodeXksCredential Code = "xks_proxy_incorrect_credential"
	// the URI path or TLS certificate of the external key store proxy is wrong
	CodeXksConfiguration Code = "xks_proxy_invalid_configuration"
	// the response from the external key store proxy does not follow the XKS specification
	CodeXksResponse Code = "xks_proxy_invalid_response"
	// another Lockstep key in the same key store already uses this external key
	CodeXksKeyInUse Code = "xks_key_in_use"
	// the external key store proxy cannot find the external key
	CodeXksKeyNotFound Code = "xks_key_not_found"
	// the external key is not an enabled AES-256 key that encrypts and decrypts
	CodeXksKeyInvalid Code = "xks_key_invalid_configuration"
)

// Class groups codes by what a caller can do about them.
type Class int

// These are the classes, ordered by the HTTP status that the REST door returns for them.
const (
	ClassInvalid         Class = iota + 1 // 400: the request must be changed
	ClassUnauthenticated                  // 401
	ClassDenied                           // 403
	ClassNotFound                         // 404
	ClassMethod                           // 405
	ClassState                            // 409: wrong state or conflict
	ClassPrecondition                     // 412: a condition in the request, such as a dry run, prevented the operation
	ClassTooLarge                         // 413
	ClassThrottled                        // 429: retry later
	ClassInternal                         // 500
	ClassUnavailable                      // 503: retry later or on another node
	ClassUnknown                          // 504: the operation may or may not have taken effect
)

var classByCode = map[Code]Class{
	CodeInvalidRequest: ClassInvalid, CodeValidation: ClassInvalid, CodeUnsupported: ClassInvalid,
	CodeInvalidCiphertext: ClassInvalid, CodeIncorrectKey: ClassInvalid, CodeInvalidSignature: ClassInvalid, CodeInvalidMac: ClassInvalid,
	CodeInvalidKeyID: ClassInvalid, CodeInvalidARN: ClassInvalid, CodeInvalidAliasName: ClassInvalid, CodeInvalidMarker: ClassInvalid, CodeInvalidTag: ClassInvalid,
	CodeMalformedPolicy: ClassInvalid, CodeInvalidGrantID: ClassInvalid, CodeInvalidGrantToken: ClassInvalid,
	CodeInvalidImportToken: ClassInvalid, CodeExpiredImportToken: ClassInvalid, CodeIncorrectKeyMaterial: ClassInvalid,
	CodeInvalidIdentityToken: ClassInvalid, CodeIssuerUnreachable: ClassInvalid, CodeDeleteConflict: ClassState,
	CodeInvalidShare: ClassInvalid, CodeShareOtherCluster: ClassInvalid, CodeShareSuperseded: ClassInvalid,
	CodeShareDuplicate: ClassInvalid, CodeShareWrong: ClassInvalid,
	CodeUnauthenticated: ClassUnauthenticated, CodeAccessDenied: ClassDenied, CodeNotFound: ClassNotFound, CodeCustomKeyStoreNotFound: ClassNotFound,
	CodeMethodNotAllowed: ClassMethod, CodeApprovalRequired: ClassDenied,
	CodeKeyDisabled: ClassState, CodeInvalidState: ClassState, CodeInvalidKeyUsage: ClassState, CodeAlreadyExists: ClassState,
	CodeConflict: ClassState, CodeIdempotencyMismatch: ClassState, CodeAlreadyInitialized: ClassState,
	CodeIndexNotReached: ClassPrecondition, CodeDryRun: ClassPrecondition, CodeTooLarge: ClassTooLarge, CodeUnsupportedEncoding: ClassInvalid,
	CodeLimitExceeded: ClassInvalid, CodeThrottled: ClassThrottled,
	CodeNotInitialized: ClassUnavailable, CodeSealed: ClassUnavailable, CodeNoLease: ClassUnavailable,
	CodeNoQuorum: ClassUnavailable, CodeCannotConfirm: ClassUnavailable, CodeAuditBlocked: ClassUnavailable,
	CodeUnavailable: ClassUnavailable, CodeOutcomeUnknown: ClassUnknown, CodeInternal: ClassInternal,

	CodeKeyStoreState: ClassState, CodeKeyStoreNameInUse: ClassState, CodeKeyStoreHasKeys: ClassState,
	CodeKeyStoreFailed: ClassState, CodeXksURIInUse: ClassState, CodeXksUnreachable: ClassInvalid,
	CodeXksCredential: ClassInvalid, CodeXksConfiguration: ClassInvalid, CodeXksResponse: ClassInvalid,
	CodeXksKeyInUse: ClassState, CodeXksKeyNotFound: ClassInvalid, CodeXksKeyInvalid: ClassInvalid,
}

// Codes returns all error codes, in no particular order. Tests iterate over them.
func Codes() []Code {
	all := make([]Code, 0, len(classByCode))
	for c := range classByCode {
		all = append(all, c)
	}
	return all
}

// Class returns the class of c; an unknown code is ClassInternal.
func (c Code) Class() Class {
	if k, ok := classByCode[c]; ok {
		return k
	}
	return ClassInternal
}

// Error is the error type used by every layer. Message is a whole sentence for the caller. It never contains a Go error
// chain, a secret, or information that the caller may not see. The wrapped cause is for the log only.
type Error struct {
	Code        Code
	Message     string
	Reason      string        // a machine-readable word such as ReasonBusy; for ClassUnavailable, by default the code
	RetryAfter  time.Duration // how long to wait before a retry, for ClassUnavailable and ClassThrottled
	Unexplained bool          // AWS sends this error without a message, so the AWS doors omit the message too.
	cause       error
}

// Errorf returns an Error with a formatted message. It redacts what looks like a secret, because a message may quote
// one that was typed in place of a name.
func Errorf(code Code, format string, args ...any) *Error {
	return &Error{Code: code, Message: redact.Text(fmt.Sprintf(format, args...))}
}

// ReasonBusy is the Reason of a throttled request that the node refused because it had no capacity left. The request
// had no effect, and another node may serve it.
const ReasonBusy = "node_busy"

// Busy returns the error for a request that the node has no capacity for.
func Busy(message string) *Error {
	return &Error{Code: CodeThrottled, Message: message, Reason: ReasonBusy}
}

// WithoutText returns a copy of e whose message is not sent to AWS clients.
func (e *Error) WithoutText() *Error {
	c := *e
	c.Unexplained = true
	return &c
}

// Error returns "code: message".
func (e *Error) Error() string { return string(e.Code) + ": " + e.Message }

// Unwrap returns the cause kept for the log, or nil.
func (e *Error) Unwrap() error { return e.cause }

// WithCause returns a copy of e that carries err for the log.
func (e *Error) WithCause(err error) *Error {
	c := *e
	c.cause = err
	return &c
}

// RetryIn returns a copy of e that tells the caller to retry after d.
func (e *Error) RetryIn(d time.Duration) *Error {
	c := *e
	c.RetryAfter = d
	return &c
}

// Is reports whether target is an *Error with the same code, so that errors.Is(err, kms.Errorf(kms.CodeSealed, ""))
// tests for the code.
func (e *Error) Is(target error) bool {
	t, ok := target.(*Error)
	return ok && t.Code == e.Code
}

// AsError returns err as an *Error. An error of any other type becomes CodeInternal, with a message that reveals no
// internal details. The cause stays available for the log.
func AsError(err error) *Error {
	if err == nil {
		return nil
	}
	var e *Error
	if errors.As(err, &e) {
		return e
	}
	return Errorf(CodeInternal, "The node could not complete the request because of an internal error; search the "+
		"node's log for the request ID.").WithCause(err)
}

// CodeOf returns the code of err, or "" for nil.
func CodeOf(err error) Code {
	if err == nil {
		return ""
	}
	return AsError(err).Code
}

// IsRefusal reports whether err can depend on the caller's permissions or on an object's state. An out-of-date node can
// produce such an error wrongly. A node therefore confirms the error against up-to-date state before sending it. Some
// of these codes are also used for requests that are invalid in any state. IsRefusal returns true for those errors too,
// although they need no confirmation.
func IsRefusal(err error) bool {
	if err == nil || errors.Is(err, ErrKeyStore) {
		return false
	}
	switch c := AsError(err).Code; c {
	case CodeUnauthenticated, CodeAccessDenied, CodeNotFound, CodeKeyDisabled, CodeInvalidState, CodeInvalidKeyUsage,
		CodeAlreadyExists, CodeLimitExceeded, CodeIncorrectKey, CodeInvalidCiphertext, CodeInvalidTag, CodeUnsupported,
		CodeInvalidGrantID, CodeInvalidGrantToken, CodeInvalidImportToken, CodeExpiredImportToken, CodeIncorrectKeyMaterial, CodeDryRun,
		CodeKeyStoreState, CodeKeyStoreNameInUse, CodeKeyStoreHasKeys, CodeXksURIInUse, CodeXksKeyInUse,
		CodeApprovalRequired,
		CodeInvalidIdentityToken, CodeDeleteConflict, CodeValidation, CodeMalformedPolicy, CodeCustomKeyStoreNotFound, CodeLevelNotTaken:
		return true
	default:
		return false
	}
}

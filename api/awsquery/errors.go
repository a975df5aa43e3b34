package awsquery

import (
	"errors"
	"net/http"

	"github.com/lockstep-kms/lockstep/api/aws"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
)

// apiError is an error in the form that clients of the query protocol expect.
type apiError struct {
	code    string
	status  int
	message string
}

// Error implements error, so that the door can return an apiError directly for problems that it detects itself.
func (r *apiError) Error() string { return r.code + ": " + r.message }

// errorCode is an AWS error code with its HTTP status.
type errorCode struct {
	code   string
	status int
}

// authErrorCodes maps authentication failures to the errors that STS and IAM return. See
// https://docs.aws.amazon.com/STS/latest/APIReference/CommonErrors.html.
var authErrorCodes = map[auth.FailureKind]errorCode{
	auth.FailureMissing:      {"MissingAuthenticationToken", http.StatusForbidden},
	auth.FailureUnknown:      {"InvalidClientTokenId", http.StatusForbidden},
	auth.FailureMismatch:     {"SignatureDoesNotMatch", http.StatusForbidden},
	auth.FailureSkew:         {"SignatureDoesNotMatch", http.StatusForbidden},
	auth.FailureIncomplete:   {"IncompleteSignature", http.StatusBadRequest},
	auth.FailureInvalidToken: {"InvalidClientTokenId", http.StatusForbidden},
	auth.FailureExpired:      {"ExpiredToken", http.StatusForbidden},
}

// iamErrorCodes maps the service's error codes to IAM's, as listed for each operation in
// https://docs.aws.amazon.com/IAM/latest/APIReference/. For STS, stsErrorCodes takes precedence.
var iamErrorCodes = map[kms.Code]errorCode{
	kms.CodeInvalidRequest:       {"MalformedInput", http.StatusBadRequest},
	kms.CodeValidation:           {"ValidationError", http.StatusBadRequest},
	kms.CodeUnsupported:          {"InvalidInput", http.StatusBadRequest},
	kms.CodeLevelNotTaken:        {"InvalidInput", http.StatusBadRequest},
	kms.CodeInvalidARN:           {"InvalidInput", http.StatusBadRequest},
	kms.CodeInvalidMarker:        {"ValidationError", http.StatusBadRequest},
	kms.CodeInvalidTag:           {"InvalidInput", http.StatusBadRequest},
	kms.CodeMalformedPolicy:      {"MalformedPolicyDocument", http.StatusBadRequest},
	kms.CodeInvalidIdentityToken: {"InvalidIdentityToken", http.StatusBadRequest},
	kms.CodeIssuerUnreachable:    {"IDPCommunicationError", http.StatusBadRequest}, // SDKs retry on this error code.
	kms.CodeDeleteConflict:       {"DeleteConflict", http.StatusConflict},
	kms.CodeUnauthenticated:      {"InvalidClientTokenId", http.StatusForbidden}, // see authErrorCodes
	kms.CodeApprovalRequired:     {"AccessDenied", http.StatusForbidden},
	kms.CodeAccessDenied:         {"AccessDenied", http.StatusForbidden},
	kms.CodeNotFound:             {"NoSuchEntity", http.StatusNotFound},
	kms.CodeInvalidState:         {"UnmodifiableEntity", http.StatusBadRequest},
	kms.CodeAlreadyExists:        {"EntityAlreadyExists", http.StatusConflict},
	kms.CodeConflict:             {"ConcurrentModification", http.StatusConflict},
	kms.CodeTooLarge:             {"RequestEntityTooLarge", http.StatusRequestEntityTooLarge},
	kms.CodeLimitExceeded:        {"LimitExceeded", http.StatusConflict},
	kms.CodeThrottled:            {"Throttling", http.StatusBadRequest},
}

// stsErrorCodes lists the errors that STS names differently from IAM. In STS, CodeLimitExceeded comes from the size of
// session policies and tags, or from the cost of policy evaluation.
var stsErrorCodes = map[kms.Code]errorCode{
	kms.CodeInvalidARN:    {"ValidationError", http.StatusBadRequest},
	kms.CodeInvalidTag:    {"ValidationError", http.StatusBadRequest},
	kms.CodeLimitExceeded: {"PackedPolicyTooLarge", http.StatusBadRequest},
	kms.CodeUnsupported:   {"ValidationError", http.StatusBadRequest},
	kms.CodeLevelNotTaken: {"ValidationError", http.StatusBadRequest},
}

// toAPIError converts err to the form that clients of the given API expect. If AWS has no equivalent of err's code, the
// result depends on the code's class, such as kms.ClassUnavailable.
func toAPIError(a *api, err error) *apiError {
	if r, ok := errors.AsType[*apiError](err); ok {
		return r
	}
	e := kms.AsError(err)
	if f, ok := aws.Failure(err); ok {
		k, ok := authErrorCodes[f.Kind]
		if !ok {
			k = iamErrorCodes[kms.CodeUnauthenticated]
		}
		return &apiError{k.code, k.status, f.Message}
	}
	k, ok := stsErrorCodes[e.Code]
	if !ok || a != sts {
		k, ok = iamErrorCodes[e.Code]
	}
	if !ok {
		switch e.Code.Class() {
		case kms.ClassUnavailable:
			k = errorCode{"ServiceUnavailable", http.StatusServiceUnavailable}
		case kms.ClassInternal, kms.ClassUnknown:
			// Clients retry after status 500. That is safe even if the change may have been applied, because the
			// service recognizes the retry and returns the result of the first attempt.
			k = errorCode{a.internalErrorCode, http.StatusInternalServerError}
		default:
			k = iamErrorCodes[kms.CodeValidation]
		}
	}
	return &apiError{k.code, k.status, e.Message}
}

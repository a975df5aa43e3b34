package xks

import (
	"encoding/json/v2"
	"net/http"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// failure is an error name from the XKS specification, with its HTTP status.
type failure struct {
	name   string
	status int
}

// These are the errors from the table "Error codes" of the XKS specification.
var (
	validation           = failure{"ValidationException", http.StatusBadRequest}
	invalidState         = failure{"InvalidStateException", http.StatusBadRequest}
	invalidCiphertext    = failure{"InvalidCiphertextException", http.StatusBadRequest}
	invalidKeyUsage      = failure{"InvalidKeyUsageException", http.StatusBadRequest}
	authenticationFailed = failure{"AuthenticationFailedException", http.StatusUnauthorized}
	accessDenied         = failure{"AccessDeniedException", http.StatusForbidden}
	keyNotFound          = failure{"KeyNotFoundException", http.StatusNotFound}
	invalidURIPath       = failure{"InvalidUriPathException", http.StatusNotFound}
	throttling           = failure{"ThrottlingException", http.StatusTooManyRequests}
	unsupported          = failure{"UnsupportedOperationException", http.StatusNotImplemented}
	dependencyTimeout    = failure{"DependencyTimeoutException", http.StatusServiceUnavailable}
	internal             = failure{"InternalException", http.StatusInternalServerError}

	// methodNotAllowed has the status that the specification requires. The specification defines no error name for it.
	methodNotAllowed = failure{"UnsupportedOperationException", http.StatusMethodNotAllowed}
)

// failureOf maps an error code to an XKS failure. If the specification has no direct equivalent of the code, the result
// depends on the code's class, such as kms.ClassInvalid.
func failureOf(c kms.Code) failure {
	switch c {
	case kms.CodeInvalidCiphertext, kms.CodeIncorrectKey:
		return invalidCiphertext
	case kms.CodeInvalidKeyUsage:
		return invalidKeyUsage
	case kms.CodeInvalidKeyID: // No key can have this ID.
		return keyNotFound
	case kms.CodeUnsupported, kms.CodeLevelNotTaken:
		return unsupported
	case kms.CodeIndexNotReached:
		return dependencyTimeout
	}
	switch c.Class() {
	case kms.ClassInvalid:
		return validation
	case kms.ClassUnauthenticated:
		return authenticationFailed
	case kms.ClassDenied:
		return accessDenied
	case kms.ClassNotFound:
		return keyNotFound
	case kms.ClassMethod:
		return methodNotAllowed
	case kms.ClassState:
		return invalidState
	case kms.ClassTooLarge: // The request is larger than the specification requires a proxy to support.
		return unsupported
	case kms.ClassThrottled:
		return throttling
	case kms.ClassUnavailable, kms.ClassUnknown:
		return dependencyTimeout
	}
	return internal
}

// maxMessage is the maximum length of an errorMessage, in characters.
const maxMessage = 511

// sanitizeMessage truncates s and limits it to printable ASCII, as the specification requires.
func sanitizeMessage(s string) string {
	s = strings.Map(func(c rune) rune {
		if c < ' ' || c > '~' {
			return '?'
		}
		return c
	}, s)
	return s[:min(len(s), maxMessage)]
}

func (d *Door) refuse(w http.ResponseWriter, q *http.Request, r *gate.Result, err error) {
	d.fail(w, q, r, err, failureOf(kms.CodeOf(err)))
}

func (d *Door) fail(w http.ResponseWriter, q *http.Request, r *gate.Result, err error, f failure) {
	body, _ := json.Marshal(struct { // Marshalling ASCII strings cannot fail.
		Name    string `json:"errorName"`
		Message string `json:"errorMessage"`
	}{f.name, sanitizeMessage(kms.AsError(err).Message)})
	d.edge.Write(w, q, f.status, contentType, r, err, body)
}

package vault

import (
	"cmp"
	"encoding/json/v2"
	"errors"
	"iter"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// object is a JSON object. A nil map or slice is written as null.
type object = map[string]any

// response holds the contents of Vault's response envelope.
type response struct {
	status       int // HTTP status; 0 means 200
	data         any
	auth         object
	warnings     []string
	leaseSeconds int
	topLevel     object // additional top-level fields
	noEnvelope   bool   // whether topLevel is the whole body, without the envelope
	// names, if set, is streamed into the empty list "keys" of data.
	names iter.Seq[string]
}

// envelope is the body of most responses. Frequent responses are structs, because encoding an object is slow.
type envelope struct {
	Auth          object    `json:"auth"`
	Data          any       `json:"data"`
	LeaseDuration int       `json:"lease_duration"`
	LeaseID       string    `json:"lease_id"`
	Renewable     bool      `json:"renewable"`
	RequestID     string    `json:"request_id"`
	Warnings      []string  `json:"warnings"`
	WrapInfo      *struct{} `json:"wrap_info"`
	TopLevel      object    `json:",embed"`
}

var encoding = json.JoinOptions(
	json.Deterministic(true), json.FormatNilMapAsNull(true), json.FormatNilSliceAsNull(true))

const (
	headerWarning    = "Lockstep-Warning" // carries one warning of a response that has no body
	maxWarningHeader = 1024               // Proxies such as nginx accept only 4 KiB of response headers by default.
)

// noContent returns a 204 response that sends its warnings as headers. A warning must not change the status, because
// clients such as hvac return another type for 200.
func noContent() *response { return &response{status: http.StatusNoContent} }

func (r *request) respond(a *response) {
	if queryValue(r.http, "wait") != "" {
		a = cmp.Or(a, &response{status: http.StatusNoContent})
		a.warnings = append(a.warnings, "the parameter wait had no effect: only the REST API supports it")
	}
	if a == nil {
		r.w.WriteHeader(http.StatusNoContent)
		return
	}
	if a.status == http.StatusNoContent && !a.noEnvelope {
		for _, warning := range append(a.warnings, r.unknownFieldWarnings()...) {
			r.w.Header().Add(headerWarning, kms.PrintableTo(warning, maxWarningHeader))
		}
		r.w.WriteHeader(a.status)
		return
	}
	var body any = a.topLevel
	if !a.noEnvelope {
		body = &envelope{Auth: a.auth, Data: a.data, LeaseDuration: a.leaseSeconds, RequestID: door.RequestID(r.w),
			Warnings: append(a.warnings, r.unknownFieldWarnings()...), TopLevel: a.topLevel}
	}
	r.door.send(r.w, r.http, cmp.Or(a.status, http.StatusOK), body, a.names)
}

// send writes a response. names is nil unless the response is a listing.
func (d *Door) send(w http.ResponseWriter, q *http.Request, status int, body any, names iter.Seq[string]) {
	out, err := json.Marshal(body, encoding)
	defer clear(out)
	if err != nil {
		d.fail(w, q, err)
		return
	}
	epoch, index := d.shared.Index()
	if names != nil {
		d.shared.WriteParts(w, q, epoch, index, withNames(out, names))
		return
	}
	d.shared.Write(w, q, status, epoch, index, out)
}

// errAbsent makes Door.fail send status 404 with an empty list of errors. That is Vault's response to reading or
// listing something that does not exist.
var errAbsent = errors.New("nothing is there")

// fail sends an error response. The body always has an "errors" field, because some clients look for that field and
// ignore the status.
func (d *Door) fail(w http.ResponseWriter, q *http.Request, err error) {
	if err == errAbsent {
		d.send(w, q, http.StatusNotFound, object{"errors": []string{}}, nil)
		return
	}
	d.shared.Failed(w, q, err)
	e := kms.AsError(err)
	status, message := renderError(e)
	if status == http.StatusTooManyRequests || status == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", strconv.Itoa(max(1, int((e.RetryAfter+time.Second-1)/time.Second))))
	}
	messages := []string{message}
	if e.Code == kms.CodeUnauthenticated && tokenOf(q.Header) != "" {
		messages = append(messages, invalidToken)
	}
	d.send(w, q, status, object{"errors": messages}, nil)
}

// invalidToken makes Vault Agent and Vault Proxy log in again if it appears anywhere in a 403 response.
const invalidToken = "invalid token"

// renderError returns the HTTP status and message for an error. Clients recognize some errors by Vault's exact wording,
// so the messages of those errors begin with that wording.
func renderError(e *kms.Error) (status int, message string) {
	message = strings.ToValidUTF8(e.Message, "?")
	switch e.Code {
	case kms.CodeUnauthenticated:
		return http.StatusForbidden, "permission denied"
	case kms.CodeAccessDenied, kms.CodeApprovalRequired: // The message can quote a name from the request.
		message = strings.ReplaceAll(message, invalidToken, "invalid%20token")
		return http.StatusForbidden, "permission denied: " + message
	case kms.CodeSealed:
		return http.StatusServiceUnavailable, "Vault is sealed"
	case kms.CodeInvalidCiphertext, kms.CodeIncorrectKey:
		return http.StatusBadRequest, "cipher: message authentication failed"
	case kms.CodeConflict, kms.CodeIssuerUnreachable: // Nothing was changed, and a retry may succeed.
		return http.StatusServiceUnavailable, message
	case kms.CodeOutcomeUnknown:
		// Use status 501, because Vault's Go client retries a write after any other 5xx status. A retry has no
		// idempotency key, so it could apply the change twice, for example rotate a key twice.
		return http.StatusNotImplemented, "the change may or may not have been made: read the current state before you send it again"
	case kms.CodeAuditBlocked:
		if errors.Is(e, gate.ErrApplied) {
			return http.StatusNotImplemented, "the change was made, but its audit record could not be written yet: do not send it again"
		}
	}
	if e.Code.Class() == kms.ClassState {
		return http.StatusBadRequest, message
	}
	return door.Status(e.Code), message
}

package door

import (
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"io"
	"iter"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"strconv"
	"time"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/internal/connlimit"
	"github.com/lockstep-kms/lockstep/kms"
)

// Status returns the HTTP status for an error code.
func Status(c kms.Code) int {
	if c == kms.CodeUnsupportedEncoding {
		return http.StatusUnsupportedMediaType
	}
	switch c.Class() {
	case kms.ClassInvalid:
		return http.StatusBadRequest
	case kms.ClassUnauthenticated:
		return http.StatusUnauthorized
	case kms.ClassDenied:
		return http.StatusForbidden
	case kms.ClassNotFound:
		return http.StatusNotFound
	case kms.ClassMethod:
		return http.StatusMethodNotAllowed
	case kms.ClassState:
		return http.StatusConflict
	case kms.ClassPrecondition:
		return http.StatusPreconditionFailed
	case kms.ClassTooLarge:
		return http.StatusRequestEntityTooLarge
	case kms.ClassThrottled:
		return http.StatusTooManyRequests
	case kms.ClassUnavailable:
		return http.StatusServiceUnavailable
	case kms.ClassUnknown:
		return http.StatusGatewayTimeout
	default:
		return http.StatusInternalServerError
	}
}

// Error writes the error response for err. If err is not a *kms.Error, the client gets an internal error without
// details, and the details are logged.
func (d *Door) Error(w http.ResponseWriter, q *http.Request, err error) {
	epoch, index := d.index()
	d.ErrorAt(w, q, epoch, index, err)
}

// Names lists the doors that serve operations, as they are named in audit records and metrics.
var Names = []string{"rest", "awskms", "sts", "iam", "xks", "vault", kms.ConsoleDoor, kms.KMIPDoor}

// NoDoor is the door name used for requests that reached no door.
const NoDoor = "none"

// Refuse is like Error, but also counts the request as refused before it reached the service.
func (d *Door) Refuse(w http.ResponseWriter, q *http.Request, door string, err error) {
	d.Refused(door, kms.CodeOf(err))
	d.Error(w, q, err)
}

// Refused counts a request that was refused before it reached the service; see Config.
func (d *Door) Refused(door string, code kms.Code) { d.onRefused(door, code) }

// ErrorAt is like Error, but the response reports the given version of the replicated state instead of the node's
// current version. Pass the epoch and index of the state that the service used for the request.
func (d *Door) ErrorAt(w http.ResponseWriter, q *http.Request, epoch, index uint64, err error) {
	e := kms.AsError(err)
	id := RequestID(w)
	detail := wire.ErrorDetail{Code: e.Code, Message: e.Message, RequestID: id, Reason: e.Reason}
	h := w.Header()
	switch e.Code.Class() {
	case kms.ClassUnavailable:
		if detail.Reason == "" {
			detail.Reason = string(e.Code)
		}
		h.Set("Retry-After", retryAfter(e))
	case kms.ClassThrottled:
		h.Set("Retry-After", retryAfter(e))
	case kms.ClassUnauthenticated:
		if h.Get("WWW-Authenticate") == "" {
			h.Set("WWW-Authenticate", `Basic realm="lockstep", charset="UTF-8"`)
		}
	}
	d.Failed(w, q, e)
	body, _ := json.Marshal(wire.ErrorBody{Error: detail}, AnyText) // It has only strings.
	d.Write(w, q, Status(e.Code), epoch, index, body)
}

// Failed logs why the node could not serve a request, with the request's id. Every door calls it once per error
// response.
//
// Internal errors are logged at error level. Errors such as a sealed node or a missing leader are logged at debug
// level. The node has already logged such a condition when it began, and any client could flood the log by repeating
// its request. Errors caused by the caller are not logged.
func (d *Door) Failed(w http.ResponseWriter, q *http.Request, err error) {
	d.LogFailure(Context(w, q), err)
}

// LogFailure is like Failed, for a context that has the request's id.
func (d *Door) LogFailure(ctx context.Context, err error) {
	e := kms.AsError(err)
	level := slog.LevelDebug
	switch e.Code.Class() {
	case kms.ClassInternal:
		level = slog.LevelError
	case kms.ClassUnavailable, kms.ClassUnknown:
	default:
		return
	}
	cause := e.Unwrap()
	if cause == nil {
		cause = e
	}
	d.log.Log(ctx, level, "request failed", "code", string(e.Code), "cause", cause.Error())
}

// retryAfter returns the Retry-After value in whole seconds, at least 1.
func retryAfter(e *kms.Error) string {
	return strconv.FormatInt(max(1, int64((e.RetryAfter+time.Second-1)/time.Second)), 10)
}

// AnyText replaces invalid UTF-8 instead of failing. It is for messages, which may quote any bytes, and not for data.
var AnyText = jsontext.AllowInvalidUTF8(true)

// Answer writes v as a JSON response, with the epoch and index of the state that v was read from.
func (d *Door) Answer(w http.ResponseWriter, q *http.Request, status int, epoch, index uint64, v any,
	opts ...json.Options) {
	body, err := json.Marshal(v, opts...)
	if err != nil {
		d.Error(w, q, err)
		return
	}
	d.Write(w, q, status, epoch, index, body)
}

// Write writes an already encoded JSON body, followed by a newline for readers in a terminal.
func (d *Door) Write(w http.ResponseWriter, q *http.Request, status int, epoch, index uint64, body []byte) {
	h := w.Header()
	d.setJSONHeader(h, epoch, index)
	if len(body) >= 2048 { // For shorter bodies, net/http sets Content-Length itself.
		h["Content-Length"] = []string{strconv.Itoa(len(body) + 1)}
	}
	w.WriteHeader(status)
	d.Send(w, q, body)
	d.Send(w, q, d.newline)
}

func (d *Door) setJSONHeader(h http.Header, epoch, index uint64) {
	h["Content-Type"] = d.jsonContentType
	h["Cache-Control"] = d.noStore
	h[wire.HeaderIndex] = []string{FormatIndex(epoch, index)}
}

// PartSize is the least size of every part but the last for WriteParts. A part of this size counts against the budget
// of Send, which limits the number of clients that stall such a response.
const PartSize = maxSmallBody + 1

// WriteParts is like Write with status 200, for a body that is too large to keep in memory. It stops when the client is
// gone. The lean listener buffers such a response, so only a listener without it gains anything.
func (d *Door) WriteParts(w http.ResponseWriter, q *http.Request, epoch, index uint64, parts iter.Seq[[]byte]) {
	d.setJSONHeader(w.Header(), epoch, index)
	w.WriteHeader(http.StatusOK)
	for part := range parts {
		if d.send(w, q, part) != nil {
			return
		}
	}
	d.Send(w, q, d.newline)
}

// Send writes the body of a response. Large responses that clients have not read yet share a memory budget. When the
// budget is exceeded, the client address that holds the most of it has its oldest responses aborted.
func (d *Door) Send(w http.ResponseWriter, q *http.Request, body []byte) {
	_ = d.send(w, q, body) // A write error means that the client is gone, so it cannot be reported.
}

func (d *Door) send(w http.ResponseWriter, q *http.Request, body []byte) error {
	if len(body) > maxSmallBody {
		cut := func() { _ = http.NewResponseController(w).SetWriteDeadline(time.Unix(1, 0)) }
		defer d.unsentBudget.Admit(connlimit.Source(d.Source(q)), len(body), cut)()
	}
	_, err := w.Write(body)
	return err
}

// FormatIndex formats a version of the replicated state as "EPOCH.INDEX". The index is a position in the Raft log. The
// epoch identifies the cluster's history, and changes when a backup is restored.
func FormatIndex(epoch, index uint64) string {
	var b [41]byte
	s := strconv.AppendUint(b[:0], epoch, 10)
	s = append(s, '.')
	return string(strconv.AppendUint(s, index, 10))
}

// NewRequestID returns a random UUID. It must be unique, not secret.
func NewRequestID() string {
	var raw [16]byte
	hi, lo := rand.Uint64(), rand.Uint64()
	for i := range 8 {
		raw[i], raw[8+i] = byte(hi>>(8*i)), byte(lo>>(8*i))
	}
	raw[6], raw[8] = raw[6]&0x0f|0x40, raw[8]&0x3f|0x80
	return kms.UUID(raw)
}

// MaxResponseTime is the longest time that a response may take. It equals the largest allowed revocation_bound, because
// a write that waits for every member may have to wait until a member's lease expires.
const MaxResponseTime = time.Hour

// Extend gives w the given duration plus one minute, counted from now, to write its response. This lets a slow handler
// respond after the server's write timeout would have expired.
func Extend(w http.ResponseWriter, by time.Duration) {
	// The error is ignored, because it only means that w has no deadlines, like httptest.ResponseRecorder.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(by + time.Minute))
}

// Stream sends a response whose body is written by the function content. If that function fails after its first write,
// Stream aborts the connection, so that the client notices that the body is incomplete.
func (d *Door) Stream(w http.ResponseWriter, q *http.Request, epoch, index uint64, content func(io.Writer) error) {
	h := w.Header()
	h.Set("Content-Type", "application/octet-stream")
	h["Cache-Control"] = d.noStore
	h[wire.HeaderIndex] = []string{FormatIndex(epoch, index)}
	out := &stream{w: w}
	if err := content(out); err != nil {
		if !out.wroteBody {
			d.Error(w, q, err)
			return
		}
		d.Failed(w, q, err)
		panic(http.ErrAbortHandler)
	}
}

// stream is a response writer that gives the client a minute to receive each write.
type stream struct {
	w         http.ResponseWriter
	wroteBody bool
}

// Write implements io.Writer.
func (s *stream) Write(b []byte) (int, error) {
	s.wroteBody = true
	Extend(s.w, 0)
	return s.w.Write(b)
}

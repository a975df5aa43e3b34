package door

import (
	"errors"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

const (
	initialBufferSize = 4 << 10
	maxSmallBody      = 64 << 10 // A larger request body counts against Config.LargeBodies.
)

// buffers is a pool of small body buffers. A buffer is wiped before it is returned to the pool.
type buffers struct{ pool sync.Pool }

// releaseBody wipes the body and returns its buffer. A large body then stops counting against Config.LargeBodies.
func (a *Admission) releaseBody() {
	full := a.Body[:cap(a.Body)]
	clear(a.Body)
	a.Body = nil
	release(&a.largeBodySlot)
	if len(full) == initialBufferSize {
		a.door.buffers.pool.Put((*[initialBufferSize]byte)(full))
	}
}

// compressionCodings lists the content codings that compress a body: https://www.iana.org/assignments/http-parameters.
// Other values of Content-Encoding do not affect the bytes; for example, AWS clients send "amz-1.0".
var compressionCodings = []string{"gzip", "x-gzip", "deflate", "br", "zstd", "compress", "x-compress", "dcb", "dcz"}

// checkEncoding refuses a compressed body, because a decompressor would keep plaintext in buffers that cannot be wiped.
func checkEncoding(w http.ResponseWriter, value string) error {
	for coding := range strings.SplitSeq(value, ",") {
		if coding = strings.ToLower(strings.TrimSpace(coding)); slices.Contains(compressionCodings, coding) {
			w.Header().Set("Accept-Encoding", "identity") // RFC 9110, 15.5.16
			return kms.Errorf(kms.CodeUnsupportedEncoding,
				"The body is compressed (Content-Encoding: %s). Send it uncompressed, without that header.", coding)
		}
	}
	return nil
}

// readBody reads the whole request body. The body must be uncompressed, arrive within Config.BodyTimeout and fit in
// Config.BodyLimit. At most Config.LargeBodies requests at a time may hold a body over 64 KiB.
func (a *Admission) readBody(w http.ResponseWriter) error {
	d, q := a.door, a.request
	if q.ContentLength == 0 {
		return nil
	}
	for _, value := range q.Header["Content-Encoding"] {
		if err := checkEncoding(w, value); err != nil {
			return err
		}
	}
	if q.ContentLength > d.bodyLimit {
		return d.tooLarge(w)
	}
	// Without a deadline, a slow sender could hold its buffer indefinitely. net/http clears the deadline at the end of
	// the body. The error is ignored because a writer without deadlines, such as a test recorder, has no slow senders.
	_ = http.NewResponseController(w).SetReadDeadline(a.began.Add(d.bodyTimeout))
	if err := a.fill(); err != nil {
		a.releaseBody()
		if err == errLargeBusy || err == errShortOfMemory {
			a.discardBody(w)
		}
		return d.bodyError(w, err)
	}
	return nil
}

// discardBody reads the rest of a throttled body for up to Config.QueueTime. A client that is still sending when the
// connection closes sees a reset instead of the refusal.
func (a *Admission) discardBody(w http.ResponseWriter) {
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(a.door.queueTime))
	buffer := make([]byte, initialBufferSize) // io.Discard would leave plaintext in its pool.
	defer clear(buffer)
	rest := io.LimitReader(a.request.Body, a.door.bodyLimit)
	for {
		if _, err := rest.Read(buffer); err != nil {
			return
		}
	}
}

var (
	errBodyLimit = errors.New("body over the limit")
	errLargeBusy = errors.New("too many large bodies")
)

// fill reads the body to its end.
func (a *Admission) fill() error {
	if first, ok := a.door.buffers.pool.Get().(*[initialBufferSize]byte); ok {
		a.Body = first[:0]
	} else {
		a.Body = make([]byte, 0, initialBufferSize)
	}
	for {
		if len(a.Body) == cap(a.Body) {
			if err := a.grow(); err != nil {
				return err
			}
		}
		n, err := a.request.Body.Read(a.Body[len(a.Body):cap(a.Body)])
		a.Body = a.Body[:len(a.Body)+n]
		if int64(len(a.Body)) > a.door.bodyLimit {
			return errBodyLimit
		}
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// grow quadruples the buffer, up to the length that the request announced, and wipes the old buffer.
func (a *Admission) grow() error {
	most := a.door.bodyLimit
	if announced := a.request.ContentLength; announced >= int64(len(a.Body)) {
		most = announced
	}
	size := min(4*cap(a.Body), int(most)+1) // The extra byte lets fill see the end of the body, or that it is too long.
	if size > maxSmallBody {
		if a.largeBodySlot == nil {
			if a.largeBodySlot = a.door.acquire(a.door.largeBodies, a.request); a.largeBodySlot == nil {
				return errLargeBusy
			}
		}
		if !a.reserveMemory(size, size) {
			return errShortOfMemory
		}
	}
	larger := make([]byte, len(a.Body), size)
	copy(larger, a.Body)
	clear(a.Body)
	a.Body = larger
	return nil
}

func (d *Door) tooLarge(w http.ResponseWriter) error {
	w.Header().Set("Connection", "close")
	return kms.Errorf(kms.CodeTooLarge, "The body is larger than %d bytes.", d.bodyLimit)
}

func (d *Door) bodyError(w http.ResponseWriter, err error) error {
	w.Header().Set("Connection", "close")
	switch {
	case errors.Is(err, errBodyLimit):
		return d.tooLarge(w)
	case err == errShortOfMemory:
		return err
	case errors.Is(err, errLargeBusy):
		return kms.Busy("Too many large requests are being read; try again later.")
	case errors.Is(err, os.ErrDeadlineExceeded):
		return kms.Errorf(kms.CodeInvalidRequest, "The body did not arrive within %s.", d.bodyTimeout)
	default:
		return kms.Errorf(kms.CodeInvalidRequest, "The body could not be read completely.")
	}
}

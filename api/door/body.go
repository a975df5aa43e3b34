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

// Body is a request body. Release wipes it, so no reference to Bytes may be used afterwards.
type Body struct {
	Bytes         []byte
	door          *Door
	largeBodySlot Slot // nil for a small body
}

// Release wipes the body and returns its buffer. A large body then stops counting against Config.LargeBodies.
func (b *Body) Release() {
	if b.Bytes == nil {
		return
	}
	full := b.Bytes[:cap(b.Bytes)]
	clear(b.Bytes)
	b.Bytes = nil
	if b.largeBodySlot != nil {
		b.largeBodySlot.Release()
		b.largeBodySlot = nil
	}
	if len(full) == initialBufferSize {
		b.door.buffers.pool.Put((*[initialBufferSize]byte)(full))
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
			return kms.Errorf(kms.CodeUnsupportedEncoding, "The body is compressed (Content-Encoding: %s). Send it as it is, without that header.", coding)
		}
	}
	return nil
}

// ReadBody reads the whole request body. The body must be uncompressed, arrive within Config.BodyTimeout and fit in
// Config.BodyLimit. At most Config.LargeBodies requests at a time may hold a body over 64 KiB.
func (d *Door) ReadBody(w http.ResponseWriter, q *http.Request) (b Body, err error) {
	if q.ContentLength == 0 {
		return b, nil
	}
	for _, value := range q.Header["Content-Encoding"] {
		if err := checkEncoding(w, value); err != nil {
			return b, err
		}
	}
	if q.ContentLength > d.bodyLimit {
		return b, d.tooLarge(w)
	}
	// Without a deadline, a slow sender could hold its buffer indefinitely. net/http clears the deadline at the end of
	// the body. The error is ignored because a writer without deadlines, such as a test recorder, has no slow senders.
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(d.bodyTimeout))
	b.door = d
	if first, ok := d.buffers.pool.Get().(*[initialBufferSize]byte); ok {
		b.Bytes = first[:0]
	} else {
		b.Bytes = make([]byte, 0, initialBufferSize)
	}
	if err := b.fill(q); err != nil {
		b.Release()
		return b, d.bodyError(w, err)
	}
	return b, nil
}

var (
	errBodyLimit = errors.New("body over the limit")
	errLargeBusy = errors.New("too many large bodies")
)

// fill reads the body to its end.
func (b *Body) fill(q *http.Request) error {
	for {
		if len(b.Bytes) == cap(b.Bytes) {
			if err := b.grow(q); err != nil {
				return err
			}
		}
		n, err := q.Body.Read(b.Bytes[len(b.Bytes):cap(b.Bytes)])
		b.Bytes = b.Bytes[:len(b.Bytes)+n]
		if int64(len(b.Bytes)) > b.door.bodyLimit {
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

// grow quadruples the buffer and wipes the old buffer.
func (b *Body) grow(q *http.Request) error {
	size := min(4*cap(b.Bytes), int(b.door.bodyLimit)+1)
	if size > maxSmallBody && b.largeBodySlot == nil {
		if b.largeBodySlot = b.door.Acquire(b.door.largeBodies, q); b.largeBodySlot == nil {
			return errLargeBusy
		}
	}
	larger := make([]byte, len(b.Bytes), max(size, cap(b.Bytes)+1))
	copy(larger, b.Bytes)
	clear(b.Bytes)
	b.Bytes = larger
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
	case errors.Is(err, errLargeBusy):
		return kms.Errorf(kms.CodeThrottled, "Too many large requests are being read; try again later.")
	case errors.Is(err, os.ErrDeadlineExceeded):
		return kms.Errorf(kms.CodeInvalidRequest, "The body did not arrive within %s.", d.bodyTimeout)
	default:
		return kms.Errorf(kms.CodeInvalidRequest, "The body could not be read to its end.")
	}
}

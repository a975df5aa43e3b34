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
	firstBuffer = 4 << 10
	smallBody   = 64 << 10 // a larger body needs one of the few places
)

// buffers keeps small body buffers. They are wiped before they come back.
type buffers struct{ pool sync.Pool }

// Body is a request body. Release wipes it; nothing may point into Bytes after that.
type Body struct {
	Bytes []byte
	door  *Door
	large Slot // nil for a small body
}

// Release wipes the body and gives its room back.
func (b *Body) Release() {
	if b.Bytes == nil {
		return
	}
	full := b.Bytes[:cap(b.Bytes)]
	clear(b.Bytes)
	b.Bytes = nil
	if b.large != nil {
		b.large.Release()
		b.large = nil
	}
	if len(full) == firstBuffer {
		b.door.buffers.pool.Put((*[firstBuffer]byte)(full))
	}
}

// codings are those that a body may be compressed with: https://www.iana.org/assignments/http-parameters. Other values of
// Content-Encoding say nothing of its bytes (clients of AWS send "amz-1.0").
var codings = []string{"gzip", "x-gzip", "deflate", "br", "zstd", "compress", "x-compress", "dcb", "dcz"}

// checkEncoding refuses a compressed body, because a decompressor would keep plaintext in buffers that cannot be wiped.
func checkEncoding(w http.ResponseWriter, value string) error {
	for coding := range strings.SplitSeq(value, ",") {
		if coding = strings.ToLower(strings.TrimSpace(coding)); slices.Contains(codings, coding) {
			w.Header().Set("Accept-Encoding", "identity") // RFC 9110, 15.5.16
			return kms.Errorf(kms.CodeUnsupportedEncoding, "The body is compressed (Content-Encoding: %s). Send it as it is, without that header.", coding)
		}
	}
	return nil
}

// ReadBody reads the whole body, which must not be compressed, must arrive within the body timeout and hold at most the body
// limit. It never holds more than 64 KiB for a request unless one of the LargeBodies places is free.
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
	// Without a deadline a slow sender holds its buffer as long as it likes. net/http lifts it at the
	// body's end. A writer that has no deadlines (a recorder in a test) has no slow senders either.
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(d.bodyTimeout))
	b.door = d
	if first, ok := d.buffers.pool.Get().(*[firstBuffer]byte); ok {
		b.Bytes = first[:0]
	} else {
		b.Bytes = make([]byte, 0, firstBuffer)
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

// grow quadruples the buffer and leaves nothing in the old one.
func (b *Body) grow(q *http.Request) error {
	size := min(4*cap(b.Bytes), int(b.door.bodyLimit)+1)
	if size > smallBody && b.large == nil {
		if b.large = b.door.Acquire(b.door.large, q); b.large == nil {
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

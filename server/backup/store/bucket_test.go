package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/server/backup/store/s3test"
)

func bucket(t *testing.T, s *s3test.Store) *Bucket {
	t.Helper()
	b, err := NewBucket("s3://"+s3test.Bucket+"/kms/prod/", s.Getenv)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestBucket(t *testing.T) {
	s := s3test.Start(t)
	testContract(t, bucket(t, s))
	objects, uploads := s.Keys()
	if !slices.Equal(objects, []string{"kms/prod/a", "kms/prod/c"}) || len(uploads) != 0 {
		t.Errorf("the store has %q, and %q is unfinished", objects, uploads)
	}
}

// TestStoresThatFail checks that an upload fails and leaves nothing behind if the store rejects it, cuts it off or
// stalls. It covers single-part and multipart uploads.
func TestStoresThatFail(t *testing.T) {
	is := func(q *http.Request, method, what string) bool {
		return q.Method == method && strings.Contains(q.URL.RawQuery, what)
	}
	for name, tt := range map[string]struct {
		meddle func(w http.ResponseWriter, q *http.Request) bool
		want   func(error) bool
	}{
		"refuses": {func(w http.ResponseWriter, q *http.Request) bool {
			if is(q, "PUT", "") {
				// Otherwise the client may see a broken pipe before it sees the response.
				_, _ = io.Copy(io.Discard, q.Body)
				http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
			}
			return is(q, "PUT", "")
		}, func(err error) bool {
			return errors.Is(err, fs.ErrPermission) && strings.Contains(err.Error(), "AccessDenied")
		}},
		"hangs": {func(_ http.ResponseWriter, q *http.Request) bool {
			if is(q, "PUT", "") {
				// Reading the body lets the server notice when the client disconnects.
				_, _ = io.Copy(io.Discard, q.Body)
				<-q.Context().Done()
			}
			return is(q, "PUT", "")
		}, func(err error) bool { return errors.Is(err, context.DeadlineExceeded) }},
		"cuts answers off": {func(w http.ResponseWriter, q *http.Request) bool {
			if is(q, "GET", "GetObject") {
				w.Header().Set("Content-Length", "100")
				_, _ = w.Write([]byte("torn"))
			}
			return is(q, "GET", "GetObject")
		}, func(err error) bool { return errors.Is(err, io.ErrUnexpectedEOF) }},
	} {
		for _, size := range []int{5, partSize + 5} {
			t.Run(fmt.Sprint(name, " ", size), func(t *testing.T) {
				t.Parallel()
				s := s3test.Start(t)
				s.Intercept(tt.meddle)
				b := bucket(t, s)
				if name == "hangs" { // On a busy machine, the other cases could reach a short timeout too.
					b.timeout = 3 * time.Second
				}
				write := func(w io.Writer) error { _, err := w.Write(make([]byte, size)); return err }
				err := b.Put(t.Context(), "a", write, func(r io.ReaderAt, size int64) error {
					_, err := io.Copy(io.Discard, io.NewSectionReader(r, 0, size))
					return err
				})
				if objects, uploads := s.Keys(); !tt.want(err) || len(objects)+len(uploads) != 0 {
					t.Errorf("%v; the store has %q and %q", err, objects, uploads)
				}
			})
		}
	}
}

// TestTornAnswer checks that a request is retried if its response is cut off once.
func TestTornAnswer(t *testing.T) {
	s := s3test.Start(t)
	b := bucket(t, s)
	torn := 0
	s.Intercept(func(w http.ResponseWriter, q *http.Request) bool {
		if q.Method != "GET" || q.Header.Get("Range") == "" || torn == 2 {
			return false
		}
		torn++
		w.Header().Set("Content-Length", "4")
		_, _ = w.Write([]byte("te"))
		return true
	})
	got := make([]byte, 4)
	err := b.Put(t.Context(), "a", func(w io.Writer) error { _, err := io.WriteString(w, "text"); return err }, func(r io.ReaderAt, _ int64) error {
		_, err := r.ReadAt(got, 0)
		return err
	})
	if err != nil || string(got) != "text" || torn != 2 {
		t.Errorf("%q, %v, torn %d times", got, err, torn)
	}
}

func TestWhereBucketsAre(t *testing.T) {
	s := s3test.Start(t)
	for _, at := range []string{"s3://", "s3:///a", "s3://store:9000/bucket", "s3://key:secret@bucket", "s3://bucket?region=x", "/srv", "S4://a"} {
		if _, err := NewBucket(at, s.Getenv); err == nil || strings.Contains(err.Error(), "secret@") {
			t.Errorf("%s: %v", at, err)
		}
	}
	listen, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	listen.Close()
	for name, tt := range map[string]struct {
		at   string
		env  map[string]string
		want func(error) bool
	}{
		"another bucket": {"s3://other", nil, func(err error) bool { return errors.Is(err, fs.ErrNotExist) }},
		"no credentials": {"s3://backups", map[string]string{"AWS_SECRET_ACCESS_KEY": ""}, func(err error) bool {
			return errors.Is(err, fs.ErrPermission) && strings.Contains(err.Error(), "must be set together")
		}},
		"another's key":   {"s3://backups", map[string]string{"AWS_ACCESS_KEY_ID": "AKIAOTHER"}, func(err error) bool { return errors.Is(err, fs.ErrPermission) }},
		"nobody is there": {"s3://backups", map[string]string{"AWS_ENDPOINT_URL_S3": "http://" + listen.Addr().String()}, func(err error) bool { var n net.Error; return errors.As(err, &n) }},
	} {
		b, err := NewBucket(tt.at, func(v string) string {
			if value, ok := tt.env[v]; ok {
				return value
			}
			return s.Getenv(v)
		})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := b.List(t.Context()); !tt.want(err) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := NewBucket("s3://backups", func(v string) string { return map[string]string{"AWS_CA_BUNDLE": os.DevNull}[v] }); err == nil {
		t.Error("a CA bundle without certificates is taken")
	}
}

func TestBucketWhenKilled(t *testing.T) {
	if os.Getenv(killedAt) != "" {
		b, err := NewBucket("s3://"+s3test.Bucket, os.Getenv)
		if err != nil {
			t.Fatal(err)
		}
		testKilledPut(t, b, true)
	}
	s := s3test.Start(t)
	b, err := NewBucket("s3://"+s3test.Bucket, s.Getenv)
	if err != nil {
		t.Fatal(err)
	}
	testKilledPut(t, b, true, s.Env()...)
	if _, uploads := s.Keys(); len(uploads) != 0 {
		t.Errorf("unfinished uploads stay: %q", uploads)
	}
}

// The first attempt to finish an upload stores a file and returns 500. The retry finds that the file exists.
func TestUploadIsStoredDespiteAnError(t *testing.T) {
	for name, tt := range map[string]struct {
		size   int
		rival  string // what another writer stores instead
		wanted error
	}{"one part": {size: 5}, "two parts": {size: partSize + 5}, "another's file": {5, "rival", fs.ErrExist}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := s3test.Start(t)
			var stored atomic.Bool
			s.Intercept(func(w http.ResponseWriter, q *http.Request) bool {
				if q.Header.Get("If-None-Match") == "" {
					return false
				}
				if stored.Swap(true) {
					http.Error(w, "<Error><Code>PreconditionFailed</Code></Error>", http.StatusPreconditionFailed)
					return true
				}

				q = q.Clone(q.Context())
				q.Header.Del("If-None-Match")
				if tt.rival != "" {
					q.Body = io.NopCloser(strings.NewReader(tt.rival))
				}
				s.ServeHTTP(httptest.NewRecorder(), q)
				http.Error(w, "<Error><Code>InternalError</Code></Error>", http.StatusInternalServerError)
				return true
			})

			checked := false
			write := func(w io.Writer) error { _, err := w.Write(make([]byte, tt.size)); return err }
			check := func(io.ReaderAt, int64) error { checked = true; return nil }
			err := bucket(t, s).Put(t.Context(), "a", write, check)
			if objects, _ := s.Keys(); !errors.Is(err, tt.wanted) || checked != (err == nil) || len(objects) != 1 {
				t.Errorf("got %v, checked: %t, files %q; want %v and one file", err, checked, objects, tt.wanted)
			}
		})
	}
}

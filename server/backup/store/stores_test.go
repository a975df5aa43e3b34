package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/lockstep-kms/lockstep/internal/awsenv"
	"github.com/lockstep-kms/lockstep/server/backup/store/s3test"
)

// with returns env with one more variable.
func with(env awsenv.Env, name, value string) awsenv.Env {
	return func(v string) string {
		if v == name {
			return value
		}
		return env(v)
	}
}

func putZeros(ctx context.Context, b *Bucket, name string, size int) error {
	return b.Put(ctx, name, func(w io.Writer) error { _, err := w.Write(make([]byte, size)); return err },
		func(io.ReaderAt, int64) error { return nil })
}

// refuseRequests makes a store refuse the requests for which rule returns a status.
func refuseRequests(s *s3test.Store, rule func(q *http.Request) int) {
	s.Intercept(func(w http.ResponseWriter, q *http.Request) bool {
		status := rule(q)
		if status != 0 {
			_, _ = io.Copy(io.Discard, q.Body)
			http.Error(w, "<Error><Code>Refused</Code></Error>", status)
		}
		return status != 0
	})
}

func creates(q *http.Request) bool {
	return q.Method == "PUT" && !q.URL.Query().Has("uploadId") || q.Method == "POST" && q.URL.Query().Has("uploadId")
}

func TestStoresOfOtherMakers(t *testing.T) {
	for name, tt := range map[string]struct {
		checksums string
		status    int
		refuses   func(q *http.Request) bool
	}{
		"wants the algorithm announced": {"when_supported", 400, func(q *http.Request) bool {
			return q.Method == "POST" && !creates(q) && q.Header.Get("X-Amz-Checksum-Algorithm") != "CRC32" ||
				q.Method == "PUT" && q.Header.Get("X-Amz-Checksum-Crc32") == ""
		}},
		"wants Content-MD5": {"", 400, func(q *http.Request) bool {
			return q.Method == "PUT" &&
				(q.Header.Get("Content-Md5") == "" || q.Header.Get("X-Amz-Checksum-Crc32") != "")
		}},
		"wants conditional writes": {"", 403, func(q *http.Request) bool {
			return creates(q) && q.Header.Get("If-None-Match") != "*"
		}},
		"has no conditional writes": {"", 501, func(q *http.Request) bool {
			return q.Header.Get("If-None-Match") != ""
		}},
		"rewrites Accept-Encoding": {"", 403, func(q *http.Request) bool {
			return strings.Contains(q.Header.Get("Authorization"), "accept-encoding")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			s := s3test.Start(t)
			refuseRequests(s, func(q *http.Request) int { return map[bool]int{true: tt.status}[tt.refuses(q)] })
			b, err := NewBucket("s3://"+s3test.Bucket, with(s.Getenv, "AWS_REQUEST_CHECKSUM_CALCULATION", tt.checksums))
			if err != nil {
				t.Fatal(err)
			}
			for _, size := range []int{5, partSize + 5} {
				if err := putZeros(t.Context(), b, fmt.Sprint(size), size); err != nil {
					t.Errorf("%d bytes: %v", size, err)
				}
			}
		})
	}
}

// TestAnotherWriterIsFirst checks that a file that appears between the HEAD and the PUT is neither replaced nor
// removed.
func TestAnotherWriterIsFirst(t *testing.T) {
	s := s3test.Start(t)
	b := bucket(t, s)
	if err := putZeros(t.Context(), b, "a", 5); err != nil {
		t.Fatal(err)
	}
	refuseRequests(s, func(q *http.Request) int {
		if q.Method == "HEAD" {
			return 404
		}
		return map[string]int{"*": 412}[q.Header.Get("If-None-Match")]
	})
	err := putZeros(t.Context(), b, "a", 7)
	if files, _ := b.List(t.Context()); !errors.Is(err, fs.ErrExist) || len(files) != 1 || files[0].Size != 5 {
		t.Errorf("%v, and there is %v", err, files)
	}
}

func TestForbiddenHeadOfAMissingKey(t *testing.T) {
	s := s3test.Start(t)
	b := bucket(t, s)
	var unreadable atomic.Bool
	refuseRequests(s, func(q *http.Request) int {
		if objects, _ := s.Keys(); q.Method == "HEAD" && (len(objects) == 0 || unreadable.Load()) {
			return 403
		}
		return 0
	})
	if err := putZeros(t.Context(), b, "a", 5); err != nil {
		t.Fatal(err)
	}
	unreadable.Store(true)
	if err := putZeros(t.Context(), b, "a", 7); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("a file that is there and cannot be read: %v", err)
	}
}

func TestPathStyle(t *testing.T) {
	s := s3test.Start(t)
	for force, want := range map[string]string{"": "store.test/backups", "false": "backups.store.test/"} {
		var got atomic.Value
		refuseRequests(s, func(q *http.Request) int { got.Store(q.Host + q.URL.Path); return 403 })
		env := with(with(s.Getenv, "AWS_ENDPOINT_URL_S3", "http://store.test"), pathStyleVariable, force)
		b, err := NewBucket("s3://backups", env)
		if err != nil {
			t.Fatal(err)
		}
		toStore := func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, strings.TrimPrefix(s.URL, "http://"))
		}
		b.client = s3.New(b.client.Options(), func(o *s3.Options) {
			o.HTTPClient = &http.Client{Transport: &http.Transport{DialContext: toStore}}
		})
		if _, err := b.List(t.Context()); got.Load() != want {
			t.Errorf("%q: asked for %v, %v", force, got.Load(), err)
		}
	}
	if _, err := NewBucket("s3://backups", with(s.Getenv, pathStyleVariable, "maybe")); err == nil {
		t.Error("a value that is neither true nor false is taken")
	}
}

// versioned simulates one object in a versioned bucket. Its version ids are "data" and, after a plain delete, "marker".
type versioned struct {
	mu             sync.Mutex
	ids            []string
	locked, unseen bool
}

func (v *versioned) serve(w http.ResponseWriter, q *http.Request) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	switch id, lists := q.URL.Query().Get("versionId"), q.URL.Query().Has("versions"); {
	case lists && v.unseen, id == "data" && v.locked:
		http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
	case lists:
		fmt.Fprint(w, "<ListVersionsResult>")
		for i, id := range v.ids {
			fmt.Fprintf(w, "<%s><Key>kms/prod/a</Key><VersionId>%s</VersionId><IsLatest>%t</IsLatest></%[1]s>",
				map[string]string{"data": "Version", "marker": "DeleteMarker"}[id], id, i == len(v.ids)-1)
		}
		fmt.Fprint(w, "</ListVersionsResult>")
	case id != "":
		v.ids = slices.DeleteFunc(v.ids, func(other string) bool { return other == id })
	case q.Method == "DELETE":
		v.ids = append(v.ids, "marker")
		w.Header().Set("X-Amz-Delete-Marker", "true")
	default:
		w.Header().Set("X-Amz-Version-Id", "data")
		return false
	}
	return true
}

func TestOnlyANamedPermissionIsMissingForAVersion(t *testing.T) {
	for message, want := range map[string]bool{"Access Denied": false,
		"Access Denied because object protected by object lock.":          false,
		"User: node is not authorized to perform: s3:DeleteObjectVersion": true} {
		s, v := s3test.Start(t), &versioned{ids: []string{"data"}}
		s.Intercept(func(w http.ResponseWriter, q *http.Request) bool {
			if !q.URL.Query().Has("versionId") {
				return v.serve(w, q)
			}
			http.Error(w, "<Error><Code>AccessDenied</Code><Message>"+message+"</Message></Error>",
				http.StatusForbidden)
			return true
		})

		err := bucket(t, s).Purge(t.Context(), "a")
		if !errors.Is(err, ErrVersionRemains) || errors.Is(err, fs.ErrPermission) != want {
			t.Errorf("got %v, want a remaining version, and a missing permission: %v", err, want)
		}
	}
}

func TestPurgeInAVersionedBucket(t *testing.T) {
	for name, tt := range map[string]struct {
		store         *versioned
		purge, hidden error
		names, left   []string
	}{
		"removable": {store: &versioned{}},
		"locked":    {&versioned{locked: true}, ErrVersionRemains, nil, []string{"a"}, []string{"data", "marker"}},
		"unseen":    {&versioned{unseen: true}, ErrVersionRemains, ErrVersionsUnseen, nil, []string{"data", "marker"}},
	} {
		s := s3test.Start(t)
		b := bucket(t, s)
		if err := putZeros(t.Context(), b, "a", 5); err != nil {
			t.Fatal(err)
		}
		tt.store.ids = []string{"data"}
		s.Intercept(tt.store.serve)
		if err := b.Purge(t.Context(), "a"); !errors.Is(err, tt.purge) || !slices.Equal(tt.store.ids, tt.left) {
			t.Errorf("%s: %v, and %q is left", name, err, tt.store.ids)
		}
		if names, err := b.Hidden(t.Context()); !errors.Is(err, tt.hidden) || !slices.Equal(names, tt.names) {
			t.Errorf("%s: hidden are %q, %v", name, names, err)
		}
	}
}

// Package s3test is a fake S3 service for tests. It listens on loopback, has one bucket, and implements as much of S3
// as backups need.
package s3test

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// Bucket is the name of the only bucket, and AccessKeyID is the only access key that is accepted.
const (
	Bucket      = "backups"
	AccessKeyID = "AKIAS3TEST"
)

// Store is a fake S3 service. Its fields may be set between requests.
type Store struct {
	URL string

	mu        sync.Mutex
	objects   map[string][]byte            // guarded by mu
	uploads   map[string]map[string][]byte // guarded by mu; maps an upload's key and id to its parts by number
	intercept func(w http.ResponseWriter, q *http.Request) bool
}

// Start starts a Store that runs until the end of the test.
func Start(t testing.TB) *Store {
	s := &Store{objects: map[string][]byte{}, uploads: map[string]map[string][]byte{}}
	h := httptest.NewServer(s)
	t.Cleanup(h.Close)
	s.URL = h.URL
	return s
}

// Env returns the environment variables for a client of the Store.
func (s *Store) Env() []string {
	return []string{"AWS_ENDPOINT_URL_S3=" + s.URL, "AWS_ACCESS_KEY_ID=" + AccessKeyID, "AWS_SECRET_ACCESS_KEY=secret", "AWS_REGION=eu-west-1"}
}

// Getenv looks a variable up in Env.
func (s *Store) Getenv(name string) string {
	for _, v := range s.Env() {
		if value, ok := strings.CutPrefix(v, name+"="); ok {
			return value
		}
	}
	return ""
}

// Intercept installs f to see each request first. f returns true if it has written the response.
func (s *Store) Intercept(f func(w http.ResponseWriter, q *http.Request) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.intercept = f
}

// Keys returns the keys of the objects in the bucket, and of the uploads that were neither completed nor aborted.
func (s *Store) Keys() (objects, uploads []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return sortedKeys(s.objects), sortedKeys(s.uploads)
}

func sortedKeys[V any](m map[string]V) (keys []string) {
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}

func writeError(w http.ResponseWriter, status int, code string) {
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>said by the store</Message></Error>", code)
}

func (s *Store) ServeHTTP(w http.ResponseWriter, q *http.Request) {
	s.mu.Lock()
	meddle := s.intercept
	s.mu.Unlock()
	if meddle != nil && meddle(w, q) {
		return
	}
	body, err := io.ReadAll(io.LimitReader(q.Body, 64<<20))
	bucket, key, _ := strings.Cut(strings.TrimPrefix(q.URL.Path, "/"), "/")
	switch {
	case err != nil || int64(len(body)) != max(0, q.ContentLength):
		writeError(w, http.StatusBadRequest, "IncompleteBody")
		return
	case !strings.Contains(q.Header.Get("Authorization"), "AWS4-HMAC-SHA256 Credential="+AccessKeyID+"/"):
		writeError(w, http.StatusForbidden, "InvalidAccessKeyId")
		return
	case bucket != Bucket:
		writeError(w, http.StatusNotFound, "NoSuchBucket")
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	ask := q.URL.Query()
	id := key + "?" + ask.Get("uploadId")
	parts, known := s.uploads[id]
	switch {
	case ask.Has("uploadId") && !known:
		writeError(w, http.StatusNotFound, "NoSuchUpload")
	case key == "" && ask.Has("uploads"):
		s.listUploads(w, ask.Get("prefix"))
	case key == "":
		s.list(w, ask.Get("prefix"), ask.Get("continuation-token"))
	case ask.Has("uploads"):
		id := strconv.Itoa(len(s.uploads) + 1)
		s.uploads[key+"?"+id] = map[string][]byte{}
		fmt.Fprintf(w, "<InitiateMultipartUploadResult><UploadId>%s</UploadId></InitiateMultipartUploadResult>", id)
	case ask.Has("partNumber"):
		parts[ask.Get("partNumber")] = body
		w.Header().Set("ETag", `"`+ask.Get("partNumber")+`"`)
	case known && q.Method == http.MethodPost:
		s.complete(w, key, id, body)
	case known:
		delete(s.uploads, id)
		w.WriteHeader(http.StatusNoContent)
	case q.Method == http.MethodPut:
		s.objects[key] = body
	case q.Method == http.MethodDelete:
		delete(s.objects, key)
		w.WriteHeader(http.StatusNoContent)
	case s.objects[key] == nil:
		writeError(w, http.StatusNotFound, "NoSuchKey")
	default:
		http.ServeContent(w, q, "", time.Time{}, bytes.NewReader(s.objects[key]))
	}
}

func (s *Store) complete(w http.ResponseWriter, key, id string, body []byte) {
	var list struct {
		Part []struct{ PartNumber, ETag string }
	}
	if err := xml.Unmarshal(body, &list); err != nil || len(list.Part) != len(s.uploads[id]) {
		writeError(w, http.StatusBadRequest, "InvalidPart")
		return
	}
	whole := []byte{}
	for _, p := range list.Part {
		whole = append(whole, s.uploads[id][p.PartNumber]...)
	}
	s.objects[key] = whole
	delete(s.uploads, id)
	fmt.Fprintf(w, "<CompleteMultipartUploadResult><Key>%s</Key></CompleteMultipartUploadResult>", key)
}

// list lists two objects per page.
func (s *Store) list(w http.ResponseWriter, prefix, after string) {
	fmt.Fprint(w, "<ListBucketResult>")
	n := 0
	for _, key := range sortedKeys(s.objects) {
		if rest, ok := strings.CutPrefix(key, prefix); !ok || key <= after || strings.Contains(rest, "/") {
			continue
		}
		if n++; n > 2 {
			fmt.Fprintf(w, "<IsTruncated>true</IsTruncated><NextContinuationToken>%s</NextContinuationToken>", after)
			break
		}
		fmt.Fprintf(w, "<Contents><Key>%s</Key><Size>%d</Size></Contents>", key, len(s.objects[key]))
		after = key
	}
	fmt.Fprint(w, "</ListBucketResult>")
}

func (s *Store) listUploads(w http.ResponseWriter, prefix string) {
	fmt.Fprint(w, "<ListMultipartUploadsResult>")
	for _, upload := range sortedKeys(s.uploads) {
		if key, id, _ := strings.Cut(upload, "?"); strings.HasPrefix(key, prefix) {
			fmt.Fprintf(w, "<Upload><Key>%s</Key><UploadId>%s</UploadId></Upload>", key, id)
		}
	}
	fmt.Fprint(w, "</ListMultipartUploadsResult>")
}

package store

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestBucketInAnotherRegion(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Amz-Bucket-Region", "eu-west-1")
		w.WriteHeader(http.StatusMovedPermanently)
	}))
	defer s.Close()
	env := map[string]string{"AWS_ENDPOINT_URL_S3": s.URL, "AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b"}
	b, err := NewBucket("s3://backups", func(name string) string { return env[name] })
	if err != nil {
		t.Fatal(err)
	}
	_, listed := b.List(t.Context())
	_, opened := b.Open(t.Context(), "a.backup")
	for _, err := range []error{listed, opened} {
		if !errors.Is(err, ErrRegion) || !strings.Contains(err.Error(), "set AWS_REGION=eu-west-1") {
			t.Errorf("got %v", err)
		}
	}
}

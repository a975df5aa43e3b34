package backupcmd

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
)

func TestThrottledPartIsRetried(t *testing.T) {
	const size = 10 << 20
	bodies := map[int]string{
		200: `{}`,
		400: `{"error":{"code":"invalid_request","message":"too large"}}`,
		429: `{"error":{"code":"throttled","message":"short of memory"}}`,
		503: `{"error":{"code":"audit_blocked","message":"cannot write the audit log"}}`,
	}

	for name, row := range map[string]struct {
		statuses []int
		sizes    []int64
		succeeds bool
	}{
		"busy node":          {[]int{429, 200}, []int64{size, size}, true},
		"busy after a doubt": {[]int{503, 429, 200}, []int64{size, size, size}, true},
		"refusal":            {[]int{400}, []int64{size}, false},
	} {
		var sizes []int64
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
			var part struct{ Size int64 }
			_ = json.NewDecoder(q.Body).Decode(&part)
			status := row.statuses[len(sizes)]
			sizes = append(sizes, part.Size)

			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(status)
			_, _ = io.WriteString(w, bodies[status])
		}))
		c, err := client.New(client.Config{Addrs: []string{node.URL}})
		if err != nil {
			t.Fatal(err)
		}

		u := &upload{client: c, manifest: &archive.Manifest{Size: size}}
		err = u.send(t.Context(), ceremony.StageSnapshotRequest{Data: []byte{1}})
		node.Close()
		if (err == nil) != row.succeeds || !slices.Equal(sizes, row.sizes) {
			t.Errorf("%s: got %v after sizes %v, want success = %t after %v", name, err, sizes, row.succeeds, row.sizes)
		}
	}
}

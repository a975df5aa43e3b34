package vault

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/kms"
)

func (c caller) putSecrets(names ...string) {
	for _, name := range names {
		c.direct(kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: name})
	}
}

func TestAFolderIsListedInPages(t *testing.T) {
	c := newCaller(t)
	c.putSecrets("kv/a", "kv/a-b", "kv/a/x", "kv/a/y", "kv/a/z/1", `kv/b"`, "kv/c/x", "kv2/a")
	for query, want := range map[string]string{
		"":                    `["a","a-b","a/","b\"","c/"]`,
		"?limit=3":            `["a","a-b","a/"]`,
		"?after=a&limit=2":    `["a-b","a/"]`,
		"?after=a/&limit=0":   `["b\"","c/"]`,
		"?after=a/&limit=-1":  `["b\"","c/"]`,
		"?after=a/x":          `["b\"","c/"]`,
		"?after=c":            `["c/"]`,
		"/a?after=x&limit=10": `["y","z/"]`,
	} {
		c.send("LIST", "kv/metadata"+query, "").is(200, `"data":{"keys":`+want+`}`)
	}
	c.send("LIST", "kv/metadata?after=c/", "").is(404, `{"errors":[]}`)
	c.send("LIST", "kv/metadata?limit=x", "").is(400, "limit")
	c.as(c.user("other", "", "*")).send("LIST", "kv/metadata", "").is(403, "kv:ListSecrets")
}

// partWriter is a response writer that keeps only the sizes of the writes, and fails them with err.
type partWriter struct {
	*httptest.ResponseRecorder
	sizes []int
	err   error
}

func (w *partWriter) Write(b []byte) (int, error) {
	w.sizes = append(w.sizes, len(b))
	return len(b), w.err
}

func TestALongListingIsStreamed(t *testing.T) {
	c := newCaller(t)
	var names []string
	for i := range 1500 {
		names = append(names, fmt.Sprintf("%04d%s", i, strings.Repeat("n", 500)))
		c.putSecrets("kv/" + names[i])
	}
	var whole struct{ Data struct{ Keys []string } }
	before := c.node.RecordCount()
	body := c.send("LIST", "kv/metadata", "").is(200).Body.Bytes()
	if err := json.Unmarshal(body, &whole); err != nil || !slices.Equal(whole.Data.Keys, names) {
		t.Errorf("%d names: %v", len(whole.Data.Keys), err)
	}
	if n := c.node.RecordCount() - before; n != 1 {
		t.Errorf("%d records", n)
	}
	q := httptest.NewRequest("LIST", "/v1/kv/metadata", nil)
	q.Header = c.header
	w := &partWriter{ResponseRecorder: httptest.NewRecorder()}
	if n := allocated(func() { c.door.ServeHTTP(w, q) }); n > len(body)*2/3 || slices.Max(w.sizes) > 2*door.PartSize {
		t.Errorf("a listing of %d bytes allocated %d, and was written as %v", len(body), n, w.sizes)
	}
	gone := &partWriter{ResponseRecorder: httptest.NewRecorder(), err: errors.New("broken pipe")}
	if c.door.ServeHTTP(gone, q); len(gone.sizes) != 1 {
		t.Errorf("%d writes to a client that is gone", len(gone.sizes))
	}
}

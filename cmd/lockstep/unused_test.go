package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

func TestUnusedKeysOfAService(t *testing.T) {
	root := newRoot(t)
	root.does("key create --alias alias/app")
	root.gets(0, "key list --usage", "none since")
	if out := root.does("key list --unused 90d"); strings.Contains(out, "alias/app") {
		t.Errorf("a new key is unused:\n%s", out)
	}
	root.piping(`{"a":"b"}`).does("secret put kv/db --key alias/app")
	root.gets(0, "key list --usage -o json", `"protects_secrets": true`)
	root.gets(0, "key list --usage -o json", `"last_used_at"`)
	root.gets(2, "key list --unused 0d", "positive")
	root.gets(2, "key list --unused 90d --limit 1", "omit --limit")
}

func TestUnusedKeysAreCertain(t *testing.T) {
	t.Parallel()
	old, recent := time.Now().AddDate(0, 0, -91), time.Now().AddDate(0, 0, -89)
	type page = kms.SearchKeysAnswer
	for name, tt := range map[string]struct {
		change func(*page)
		listed bool
		says   string
		inJSON string
	}{
		"never used":   {func(*page) {}, true, "trial period", ""},
		"used before":  {func(p *page) { p.Keys[0].LastUsedAt = old }, true, "", ""},
		"used":         {func(p *page) { p.Keys[0].LastUsedAt = recent }, false, "", `"uncertain": {}`},
		"young":        {func(p *page) { p.Keys[0].CreatedAt = recent }, false, "", `"uncertain": {}`},
		"restored":     {func(p *page) { p.Keys[0].TrackedSince = recent }, false, "k  restored", `"k": "restored`},
		"unreadable":   {func(p *page) { p.Keys[0].TrackedSince = time.Time{} }, false, "unreadable", "unreadable"},
		"secrets":      {func(p *page) { p.Keys[0].ProtectsSecrets = true }, false, "k  secrets", `"k": "secrets`},
		"public":       {func(p *page) { p.Keys[0].KeySpec = kms.RSA2048 }, false, "offline", "offline"},
		"multi-region": {func(p *page) { p.Keys[0].KeyID = "mrk-1" }, false, "another region", "another region"},
		"silent":       {func(p *page) { p.SilentNodes = 1 }, false, "missing from 1 of", "missing from 1 of"},
		"denied":       {func(p *page) { p.Keys = nil }, false, "k  kms:DescribeKey", `"k": "kms:DescribeKey`},
	} {
		first := page{NextMarker: "more",
			Keys: []kms.FoundKey{{KeyID: "k", KeySpec: kms.SymmetricDefault, CreatedAt: old, TrackedSince: old}}}
		tt.change(&first)
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var answer any = first
			if r.URL.Path == "/v1/keys" {
				answer = kms.ListKeysAnswer{Keys: []kms.KeyEntry{{KeyID: "k"}}}
			} else if r.URL.Query().Has("marker") {
				answer = page{}
			}
			w.Header().Set("Content-Type", "application/json")
			json.NewEncoder(w).Encode(answer)
		}))
		t.Cleanup(s.Close)
		p := person{t, map[string]string{"LOCKSTEP_ADDR": s.URL, "LOCKSTEP_SESSION_TOKEN": "token"}, ""}
		out := p.gets(0, "key list --unused 90d -o json", tt.inJSON)
		if strings.Contains(out, "key_id") != tt.listed {
			t.Errorf("%s: %s", name, out)
		}
		p.gets(0, "key list --unused 90d", tt.says)

		_, _, said := lockstep(t, p.env, "", "key", "list", "--unused", "90d", "-o", "json")
		if said != "" && !strings.HasPrefix(said, "Warning: ") {
			t.Errorf("%s: got %q on standard error with JSON, want at most a warning", name, said)
		}
	}
}

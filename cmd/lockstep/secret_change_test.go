package main

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

// intercepted returns a flag that sends a command's requests past a callback.
func (p person) intercepted(before func(*http.Request)) string {
	target, _ := url.Parse(p.env["LOCKSTEP_ADDR"])
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		before(r)
		httputil.NewSingleHostReverseProxy(target).ServeHTTP(w, r)
	}))
	p.t.Cleanup(s.Close)
	return " --addr " + s.URL
}

func TestSecretEnvFiles(t *testing.T) {
	root := newRoot(t)
	root.piping("#OLD=c\nexport A=\"it's\\r\\n\"").does("secret put kv/a --env-file -")
	root.piping("B='$A'").does("secret patch kv/a --env-file -")
	root.piping(root.does("secret get kv/a -o env")).does("secret put kv/b --env-file -")
	root.piping("").gets(1, "secret put kv/b --env-file -", "nothing was written")
	root.piping("A=1\nA=2").gets(1, "secret put kv/b --env-file -", "line 2")
	root.piping("A=1").gets(1, "secret put kv/b", "--env-file")
	root.gets(2, "secret put kv/b a=b --env-file -", "cannot be used")
	root.gets(2, "secret put kv/b --env-file a --env-file b", "one file")
	root.gets(2, "secret put kv/b --env-file=", "takes one file")
	root.gets(2, "secret get kv/b -o env --field A", "cannot be used")
	root.gets(0, "secret get kv/b", `{"A":"it's\r\n","B":"$A"}`)
	for _, file := range []string{"A_SECRET_ID=a\nB_SECRET_ID=b", "#SECRET_ID=a", "SECRET_ID="} {
		root.piping(file).gets(1, "role secret-id import shop", "exactly one")
	}
}

func TestSecretPatchAndRollback(t *testing.T) {
	root := newRoot(t)
	const first = `{"z": [1.10, "<\u00e4"], "old": 1, "a": null}`
	root.piping(first).does("secret put kv/a", "secret update kv/a --cas-required")
	for range 2 {
		root.gets(0, "secret patch kv/a b=c --idempotency-key 0123456789abcdef", "VERSION  2")
	}
	root.does("secret patch kv/a --remove old")
	root.gets(1, "secret patch kv/a --remove old", "field that does not exist")
	root.gets(2, "secret patch kv/a a=b --remove a", "both")
	root.gets(1, "secret patch kv/a a=b --cas 1", "nothing was written")
	root.gets(2, "secret patch kv/a", "FIELD=VALUE")
	root.gets(2, "secret rollback kv/a", "--version")
	root.gets(0, "secret get kv/a", `{"a":null,"b":"c","z":[1.10, "<\u00e4"]}`)
	root.does("secret delete kv/a", "secret rollback kv/a --version 1", "secret update kv/a --cas-required=false")
	root.gets(0, "secret get kv/a", first)

	overtaken := root.intercepted(func(r *http.Request) {
		if r.Method != http.MethodGet {
			root.does("secret put kv/a other=writer")
		}
	})
	root.gets(1, "secret patch kv/a a=b"+overtaken, "nothing was written")
	root.gets(1, "secret rollback kv/a --version 1"+overtaken, "nothing was written")
}

func TestSecretWritesWarnOfWhatBreaksAnApplication(t *testing.T) {
	const newline, run = "ends with a newline", "will refuse this secret"
	root := newRoot(t)
	root.does("secret put kv/a A=b")
	var requests atomic.Int32
	counted := root.intercepted(func(*http.Request) { requests.Add(1) })

	for _, step := range []struct{ arguments, input, warning, stored string }{
		{"stripe-key=hunter2", "", run, `"stripe-key":"hunter2"`},
		{"stripe-key=b", "", "", `"stripe-key":"b"`},
		{"PATH=hunter2", "", run, `"PATH":"hunter2"`},
		{"--env-file -", "other-key=hunter2", run, `"other-key":"hunter2"`},
		{"A=-", "hunter2\r\n", newline, `"hunter2\r\n"`},
		{"A=-", "a\nb\n", "", `"a\nb\n"`},
		{"--env-file - --expand", "A=$2b$10$abc", "", `"$2b$10$abc"`},
	} {
		requests.Store(0)
		code, _, said := lockstep(t, root.env, step.input,
			strings.Fields("secret patch kv/a "+step.arguments+counted)...)
		said = strings.Join(strings.Fields(said), " ")
		if code != 0 || strings.Count(said, "Warning") != min(len(step.warning), 1) ||
			!strings.Contains(said, step.warning) || strings.Contains(said, "hunter2") || requests.Load() != 2 {
			t.Errorf("%v: got status %d, %d requests and %q; want 0, 2 and the warning once, without the value",
				step, code, requests.Load(), said)
		}
		root.gets(0, "secret get kv/a", step.stored)
	}
}

func TestSecretPutRefusesAValueWithoutAField(t *testing.T) {
	root := newRoot(t)
	for argument, want := range map[string]bool{
		"postgres://a:hunter2@db/app?sslmode=require":     true,
		`{"password":"hunter2=="}`:                        true,
		"hunter2AAA==":                                    true,
		"url=postgres://a:hunter2@db/app?sslmode=require": false,
		"key=hunter2AAA==":                                false,
		"hunter2" + strings.Repeat("A", 36) + "=":         true,
		"A_LONG_NAME_OF_AN_EMPTY_VARIABLE=":               false,
		"ApplicationInsightsConnectionString=":            false,
		"empty=":                                          false,
	} {
		code, _, said := lockstep(t, root.env, "", "secret", "put", "kv/a", argument)
		if (code == 2) != want || strings.Contains(said, "without FIELD=") != want ||
			strings.Contains(said, "hunter2") {
			t.Errorf("%s: got status %d and %q; want a refusal: %v, and no value", argument, code, said, want)
		}
	}
}

func TestSecretGetIntoFile(t *testing.T) {
	root, file := newRoot(t), filepath.Join(t.TempDir(), "out")
	printed := root.piping("x\r\n").does("secret put kv/a a-b=-", "secret get kv/a --field a-b --out "+file)
	for _, failing := range []string{"kv/a --field b", "kv/none --field a-b", "kv/a -o env"} {
		root.gets(1, "secret get --out "+file+" "+failing, "")
	}
	got, _ := os.ReadFile(file)
	if info, err := os.Stat(file); err != nil || info.Mode() != 0o600 || string(got) != "x\r\n" || printed != "" {
		t.Errorf("%q, %q, %v, %v", got, printed, info, err)
	}
}

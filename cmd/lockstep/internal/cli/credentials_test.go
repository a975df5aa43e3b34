package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestCredentialsFile(t *testing.T) {
	a := &App{Streams: Streams{Env: func(string) string { return "from the environment" }}}
	for content, good := range map[string]bool{
		"LOCKSTEP_ACCESS_KEY_ID=id\nLOCKSTEP_SECRET_ACCESS_KEY=hush=":                                                true,
		"\uFEFF# ours\r\nexport LOCKSTEP_ACCESS_KEY_ID='id' # new\r\n\r\nLOCKSTEP_SECRET_ACCESS_KEY = \"hush=\"\r\n": true,
		`{"access_key": {"access_key_id": "id"}, "secret_access_key": "hush="}`:                                      true,

		`{"secret_access_key": "hush`:     false,
		"LOCKSTEP_SECRET_ACCESS_KEY=hush": false,
		"hush":                            false,
		"":                                false,
	} {
		file := filepath.Join(t.TempDir(), "credentials")
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		with, err := a.WithCredentials(file)
		switch {
		case good != (err == nil), err != nil && strings.Contains(err.Error(), "hush"):
			t.Errorf("%q: %v", content, err)
		case good && (with.Env(idVariable) != "id" || with.Env(secretVariable) != "hush=" || with.Env(tokenVariable) != "" || with.Env("LOCKSTEP_ADDR") == ""):
			t.Errorf("%q is misread", content)
		}
	}
}

func FuzzCredentials(f *testing.F) {
	f.Add([]byte("export LOCKSTEP_SESSION_TOKEN='t'\n"))
	f.Add([]byte(`{"access_key": {"access_key_id": "id"}, "secret_access_key": "s"}`))
	f.Fuzz(func(t *testing.T, content []byte) {
		if v, err := parseCredentials(content); err == nil && v[secretVariable]+v[tokenVariable]+v["LOCKSTEP_CLIENT_CERT"] == "" {
			t.Error("a file without an identity was accepted")
		}
	})
}

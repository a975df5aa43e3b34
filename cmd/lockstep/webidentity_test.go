package main

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

const tokenFileVariable = "LOCKSTEP_WEB_IDENTITY_TOKEN_FILE"

// newJob returns a caller with the role ci, and a function that replaces its token.
func newJob(root person) (job person, rotate func(subject string, life time.Duration) string) {
	issuer := oidctest.New(root.t)
	issuer.SetNow(time.Now)
	root.piping(issuer.Keys()).does("oidc-provider create " + issuer.URL() + " --client-id lockstep --jwks-file -")
	root.does("role create ci --subject job/* --issuer "+issuer.URL(), "role policy attach ci LockstepAdministrator")
	file := filepath.Join(root.t.TempDir(), "token")
	job = person{t: root.t, env: map[string]string{"LOCKSTEP_ADDR": root.env["LOCKSTEP_ADDR"], "LOCKSTEP_ROLE": "ci",
		"LOCKSTEP_ACCOUNT": st.Operator, tokenFileVariable: file, "HOME": root.t.TempDir()}}
	return job, func(subject string, life time.Duration) string {
		token := issuer.Token(map[string]any{"aud": "lockstep", "sub": subject, "exp": time.Now().Add(life).Unix()})
		if err := os.WriteFile(file, []byte(token+"\n"), 0o600); err != nil {
			root.t.Fatal(err)
		}
		return token
	}
}

func TestTokenFileLogin(t *testing.T) {
	root := newRoot(t)
	job, rotate := newJob(root)
	token := rotate("job/1", time.Hour)
	job.sees("whoami", "assumed-role/ci/", "SOURCE LOCKSTEP_ROLE")
	job.does("key create --alias k", "key allow k --role ci")
	for _, c := range []struct {
		name, value string
		status      int
		says        string
	}{
		{"LOCKSTEP_ROLE", st.IAMARN(st.Operator, "role/ci"), 0, "assumed-role/ci/"},
		{"LOCKSTEP_ROLE", "", 1, "also set LOCKSTEP_ROLE"},
		{"LOCKSTEP_ROLE", "other", 1, "check that the role exists"},
		{"LOCKSTEP_ROLE", "arn:ci", 1, "role get"},
		{"LOCKSTEP_ACCOUNT", "999999999999", 1, "another account"},
		{tokenFileVariable, "", 1, "also set " + tokenFileVariable},
		{tokenFileVariable, "/nowhere", 1, tokenFileVariable},
		{tokenFileVariable, os.DevNull, 1, "is empty"},
		{tokenFileVariable, token, 1, "contains a token"},
		{"LOCKSTEP_SESSION_TOKEN", "wins", 1, "unauthenticated"},
	} {
		before := job.env[c.name]
		job.env[c.name] = c.value
		job.gets(c.status, "whoami", c.says)
		job.env[c.name] = before
	}
	rotate("job/1", -time.Hour)
	job.gets(1, "whoami", "write a new token")
	job.does("health") // It needs no identity.
	if files, _ := os.ReadDir(job.env["HOME"]); len(files) > 0 {
		t.Errorf("the login wrote %v", files)
	}
}

type loginCounter int

func (n *loginCounter) RoundTrip(q *http.Request) (*http.Response, error) {
	if strings.HasSuffix(q.URL.Path, "web-identity") {
		*n++
	}
	return http.DefaultTransport.RoundTrip(q)
}

func TestTokenFileIsReadAgain(t *testing.T) {
	root := newRoot(t)
	job, rotate := newJob(root)
	a := &cli.App{Streams: cli.Streams{Err: io.Discard, Env: func(name string) string { return job.env[name] }}}
	a.ClientFlags(&cobra.Command{})
	var logins loginCounter
	connect := func() *client.Client {
		cfg, _ := a.ClientConfig() // New rejects an empty configuration.
		cfg.HTTP = &http.Client{Transport: &logins}
		c, err := client.New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	call := func(c *client.Client, ok bool, want loginCounter) {
		t.Helper()
		if _, err := c.GetCallerIdentity(t.Context()); (err == nil) != ok || logins != want {
			t.Fatalf("%d logins, want %d: %v", logins, want, err)
		}
	}
	c := connect()
	rotate("job/1", time.Hour)
	call(c, true, 1)
	call(connect(), true, 1)
	root.does("role revoke-sessions ci")
	call(c, true, 2)
	rotate("stranger", time.Hour)
	root.does("role revoke-sessions ci")
	call(c, false, 3)
	rotate("job/2", time.Hour)
	call(c, true, 4)
}

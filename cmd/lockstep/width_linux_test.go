package main

import (
	"bytes"
	"io"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
)

// onScreen runs a command line whose output is a terminal of 80 columns, and returns what that shows.
func onScreen(t *testing.T, env map[string]string, stdin string, args ...string) (code int, shown, stderr string) {
	t.Helper()
	user, screen := openTerminal(t)
	if err := unix.IoctlSetWinsize(int(screen.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: 24, Col: 80}); err != nil {
		t.Fatal(err)
	}
	read := make(chan []byte)
	go func() {
		b, _ := io.ReadAll(user) // A terminal ends with an error.
		read <- b
	}()
	var errs bytes.Buffer
	code = run(t.Context(), args, cli.Streams{In: strings.NewReader(stdin), Out: screen, Err: &errs,
		Env: func(name string) string { return env[name] }})
	screen.Close()
	return code, strings.ReplaceAll(string(<-read), "\r\n", "\n"), errs.String()
}

func TestTablesKeepAliasesAndAddresses(t *testing.T) {
	t.Parallel()
	env := serve(t, &node{})
	_, shown, _ := onScreen(t, env, "", "key", "list")
	if !strings.Contains(shown, testKey+"  alias/app  Enabled  SYMMETRIC_DEFAULT\n") {
		t.Errorf("key list:\n%s", shown)
	}
	if _, shown, _ := onScreen(t, env, "", "status"); !strings.Contains(shown, "  "+env["LOCKSTEP_ADDR"]+"  ") {
		t.Errorf("status:\n%s", shown)
	}
}

func TestWhoCanHasATableOfRolesOnATerminal(t *testing.T) {
	root := newRoot(t)
	root.createsRole("app")
	root.does("user create ann", "key create --alias k", "key allow k --role app")
	root.piping(`{"Statement":{"Effect":"Allow","Action":"sts:*","Resource":"*"}}`).does("user policy put ann assume")
	_, shown, _ := onScreen(t, root.env, "", "who-can", "k", "decrypt")
	if _, table, _ := strings.Cut(shown, "BY ASSUMING"); !strings.Contains(table, "user/ann") {
		t.Error(shown)
	}
}

func TestFilesDoNotGarbleATerminal(t *testing.T) {
	t.Parallel()
	env := serveFiles(t)
	code, shown, stderr := onScreen(t, env, "hello", "file", "encrypt", "alias/app")
	if code != 2 || shown != "" || !strings.Contains(stderr, "--armor") {
		t.Errorf("%d %q %q", code, shown, stderr)
	}
	for plain, want := range map[string]string{"hällo\n": "hällo\n", "\x1b]0;title\a": "", "\xff": ""} {
		_, armored, _ := onScreen(t, env, plain, "file", "encrypt", "alias/app", "--armor")
		code, shown, stderr := onScreen(t, env, armored, "file", "decrypt")
		if shown != want || want == "" && (code != 1 || !strings.Contains(stderr, "--out FILE")) {
			t.Errorf("%q: %d %q %q", plain, code, shown, stderr)
		}
	}
}

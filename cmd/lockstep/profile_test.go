package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/filecmd"
)

// twoClusters returns variables whose profile and LOCKSTEP_ADDR lead to different nodes. It counts all their requests.
func twoClusters(t *testing.T) (env map[string]string, requests *atomic.Int32) {
	requests = new(atomic.Int32)
	start := func() string {
		n := &node{}
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			requests.Add(1)
			handler(n, n).ServeHTTP(w, r)
		}))
		t.Cleanup(s.Close)
		return s.URL
	}

	dir := t.TempDir()
	saveFile(t, dir+"/profile.yaml", "addr: "+start())
	return map[string]string{"LOCKSTEP_PROFILE": dir, "LOCKSTEP_ADDR": start(), "LOCKSTEP_ACCESS_KEY_ID": "AKIATEST",
		"LOCKSTEP_SECRET_ACCESS_KEY": "the-secret"}, requests
}

func TestEveryCommandRefusesTwoClusters(t *testing.T) {
	t.Parallel()
	env, requests := twoClusters(t)
	dir := t.TempDir()
	for name, content := range commandFiles {
		saveFile(t, dir+"/"+name, content)
	}

	var rows []commandTest
	for _, line := range []string{"file encrypt k --out $DIR/out", "run --secret kv/a -- false", "status", "top",
		"doctor", "doctor --caller ann", "health", "health --all", "whoami", "login admin", "logout", "audit tail",
		"kubernetes --socket $DIR/none/s --key k", "operator init", "operator unseal", "operator unseal --cluster",
		"operator seal", "operator status", "operator level", "operator failover", "operator snapshot save $DIR/out",
		"operator snapshot release --yes", "operator snapshot restore --yes " + testBackup} {
		rows = append(rows, commandTest{args: line, stdin: "input"})
	}
	for _, table := range []map[string]commandTest{generalCommands(), keyCommands(), storeCommands(), useCommands(),
		identityCommands(), policyCommands(), sessionCommands(), secretCommands()} {
		for _, row := range table {
			rows = append(rows, row)
		}
	}

	for _, row := range rows {
		var said strings.Builder
		args := strings.Fields(strings.ReplaceAll(row.args, "$DIR", dir))
		code := run(t.Context(), args, cli.Streams{In: strings.NewReader(row.stdin), Out: io.Discard, Err: &said,
			Env: func(name string) string { return env[name] }})
		if code != 1 || !strings.Contains(said.String(), "nothing was done") || requests.Load() > 0 {
			t.Fatalf("%s: got status %d and %d requests, want a refusal: %s", row.args, code, requests.Load(), &said)
		}
	}
	if _, err := os.Stat(dir + "/out"); err == nil {
		t.Error("a refused command left its output file")
	}

	outputOf(t, env, "", "alias", "delete", "alias/a", "--addr", env["LOCKSTEP_ADDR"])
}

func TestCompletionAndAgeRefuseTwoClusters(t *testing.T) {
	t.Parallel()
	env, requests := twoClusters(t)
	if offered := outputOf(t, env, "", cobra.ShellCompRequestCmd, "encrypt", ""); strings.Contains(offered, "alias/") {
		t.Errorf("the shell is offered %q, want no key", offered)
	}

	recipient := strings.TrimSpace(outputOf(t, env, "", "file", "recipient", testARN))
	var said strings.Builder
	plugin := &cli.App{Streams: cli.Streams{Out: &said, Err: &said, Env: func(name string) string { return env[name] },
		In: strings.NewReader("-> add-recipient " + recipient + "\n\n-> wrap-file-key\n" + strings.Repeat("A", 22) +
			"\n-> done\n\n-> ok\n\n")}}
	filecmd.RunPlugin(t.Context(), plugin, []string{"--age-plugin=recipient-v1"})
	if !strings.HasPrefix(said.String(), "-> error") || requests.Load() > 0 {
		t.Errorf("got %d requests and %q, want an error for age", requests.Load(), &said)
	}
}

func TestOfflineCommandsIgnoreTwoClusters(t *testing.T) {
	t.Parallel()
	env, _ := twoClusters(t)
	person{t, env, ""}.does("operator snapshot verify "+testBackup, "profile show")
}

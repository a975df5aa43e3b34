//go:build long

package integration

import (
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/manual"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
)

// TestTutorial runs the commands of docs/tutorial.md in one shell against 'lockstep dev'. A line that ends in
// "# fails" must fail, and a text block must appear in the output of the block before it.
func TestTutorial(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"aws", "curl", "jq", "openssl"} {
		need.Program(t, name)
	}
	_, blocks := manual.Split(manual.Section(t, docs+"tutorial.md", ""))
	const separator = "--- next block"
	var script string
	var want []string // the expected output of each block of commands
	mustFail := regexp.MustCompile(`(?m)^(.*?) +# fails$`)
	for _, block := range blocks {
		if strings.HasPrefix(block.Code, "lockstep dev ") {
			continue // The test starts the cluster itself, on free ports.
		}
		if block.Language == "text" {
			want[len(want)-1] = strings.TrimSpace(block.Code)
			continue
		}
		script += mustFail.ReplaceAllString(block.Code, "if $1; then exit 1; fi") + "echo " + separator + "\n"
		want = append(want, "")
	}
	if len(want) < 5 {
		t.Fatalf("the tutorial has only %d blocks of commands", len(want))
	}

	dir := t.TempDir()
	d := startDev(t, freeBase(t, 2), filepath.Join(dir, "data"), filepath.Join(dir, "lockstep.env"), "--vault")
	check(t, os.Symlink(testcluster.Binary(t), filepath.Join(dir, "lockstep")))
	cmd := exec.CommandContext(background(t), "bash", "-e", "-o", "pipefail", "-c", "umask 022\n"+script)
	cmd.Dir = dir
	cmd.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "HOME=" + dir, "AWS_EC2_METADATA_DISABLED=true"}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	outputs := strings.Split(string(out), separator)
	for i, text := range want {
		if !strings.Contains(outputs[i], text) {
			t.Errorf("block %d does not print %q:\n%s", i+1, text, outputs[i])
		}
	}

	credentials, _ := filepath.Glob(filepath.Join(dir, "*.json"))
	for _, path := range append(credentials, filepath.Join(dir, "lockstep.env")) {
		info, err := os.Stat(path)
		check(t, err)
		if mode := info.Mode().Perm(); mode != 0o600 {
			t.Errorf("%s has mode %o, want 600", path, mode)
		}
	}

	// The console's first page does not ask a newcomer for backups, although the Backups page does.
	jar, _ := cookiejar.New(nil)
	browser := &http.Client{Jar: jar}
	read := func(r *http.Response, err error) string {
		check(t, err)
		defer r.Body.Close()
		page, err := io.ReadAll(r.Body)
		check(t, err)
		return string(page)
	}
	read(browser.PostForm(d.addrs()[0]+"/ui/sign-in",
		url.Values{"id": {d.env["LOCKSTEP_ACCESS_KEY_ID"]}, "secret": {d.env["LOCKSTEP_SECRET_ACCESS_KEY"]}}))
	for path, want := range map[string]bool{"/ui/cluster": false, "/ui/cluster/backups": true} {
		if page := read(browser.Get(d.addrs()[0] + path)); strings.Contains(page, "Needs attention") != want {
			t.Errorf("%s:\n%s", path, page)
		}
	}
	page := read(browser.Get(d.addrs()[0] + "/ui/cluster"))
	if !strings.Contains(page, ">Healthy<") || !strings.Contains(page, "still being measured") {
		t.Errorf("got %s, want a healthy cluster whose disk growth is being measured", page)
	}
}

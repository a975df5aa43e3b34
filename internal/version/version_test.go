package version

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/internal/testutil/need"
)

func TestRecorded(t *testing.T) {
	a, b := strings.Repeat("a", 40), strings.Repeat("b", 40)
	for name, c := range map[string]struct {
		module, revision, modified, stamp string
		want                              Source
	}{
		"checkout":         {"v1.3.0", a, "false", "", Source{Commit: a}},
		"changed checkout": {"v1.3.0+dirty", a, "true", "", Source{Commit: a, Modified: true}},
		"archive":          {"(devel)", "", "", b, Source{Commit: b}},
		"imported archive": {"(devel)", a, "false", b, Source{Commit: a}},
		"changed release":  {"(devel)", "", "", b + "+modified", Source{Commit: b, Modified: true}},
		"module":           {"v0.0.0-20261227095540-f265373a0123", "", "", "", Source{Commit: "f265373a0123"}},
		"module after tag": {"v1.3.1-0.20261227095540-f265373a0123", "", "", "", Source{Commit: "f265373a0123"}},
		"module at tag":    {"v1.3.0", "", "", "", Source{Commit: "v1.3.0"}},
		"placeholder":      {"(devel)", "", "", "$Format:%H$", Source{Commit: Unknown}},
	} {
		info := &debug.BuildInfo{Main: debug.Module{Version: c.module}, Settings: []debug.BuildSetting{
			{Key: "vcs.revision", Value: c.revision}, {Key: "vcs.modified", Value: c.modified}}}
		if got := recorded(info, c.stamp); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

// A binary keeps the commit of its own time when the checkout moves on, and never takes one from another repository.
func TestCheckedOut(t *testing.T) {
	need.Program(t, "git")
	root, start := t.TempDir(), time.Unix(1_700_000_000, 0)
	git := func(at time.Time, args ...string) string {
		t.Helper()
		cmd := exec.Command("git", append([]string{"-c", "user.name=t", "-c", "user.email=t@example.com"}, args...)...)
		cmd.Dir, cmd.Env = root, []string{fmt.Sprintf("GIT_COMMITTER_DATE=%d +0000", at.Unix())}
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("git %s: %v: %s", args, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	commit := func(at time.Time) Source {
		git(at, "commit", "--allow-empty", "-m", "change")
		return Source{Commit: git(at, "rev-parse", "HEAD"), Inferred: true}
	}
	git(start, "init")
	first, second, unknown := commit(start), commit(start.Add(time.Hour)), Source{Commit: Unknown}
	history := map[time.Duration]Source{-time.Minute: unknown, time.Minute: first, 2 * time.Hour: second}
	for after, want := range history {
		if got := checkedOut(t.Context(), root, start.Add(after)); got != want {
			t.Errorf("after %s: got %+v, want %+v", after, got, want)
		}
	}
	inner := filepath.Join(root, "vendored")
	if err := os.Mkdir(inner, 0o700); err != nil {
		t.Fatal(err)
	}
	if got := checkedOut(t.Context(), inner, start.Add(time.Minute)); got != unknown {
		t.Errorf("a copy inside another repository has %+v", got)
	}
}

// Some formats cannot refer to Number, and repeat it.
func TestFilesRepeatTheVersion(t *testing.T) {
	if !regexp.MustCompile(`^1\.\d+\.\d+(-[0-9a-z.]+)?$`).MatchString(Number) {
		t.Errorf("%s is not a semantic version with the major version 1", Number)
	}
	for file, pattern := range map[string]string{
		"CHANGELOG.md":                    `(?m)^## (\S+)`,
		"deploy/helm/lockstep/Chart.yaml": `(?m)^version: (\S+)`,
		"deploy/kubernetes.yaml":          `image: \S+:(\S+)`,
		"sdk/python/pyproject.toml":       `(?m)^version = "(\S+)"`,
		"sdk/javascript/package.json":     `"version": "(\S+)"`,
	} {
		text, err := os.ReadFile("../../" + file)
		if err != nil {
			t.Fatal(err)
		}
		if match := regexp.MustCompile(pattern).FindSubmatch(text); match == nil || string(match[1]) != Number {
			t.Errorf("%s has %q, and the version is %s", file, match, Number)
		}
	}
}

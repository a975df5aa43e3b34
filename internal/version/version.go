// Package version has the product's version, and finds the commit that a binary was built from.
package version

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"
	"time"
)

// Number is the version of this source. Release N is 1.N, because another major version would change the import path.
// Nodes show it to people, and decide by levels alone what their peers can read.
const Number = "1.10.0-dev"

// Unknown stands for the commit of a binary that has no trace of it.
const Unknown = "unknown"

// Source identifies the code of a binary.
type Source struct {
	Commit   string // a hash, a prefix of one, a tag, or Unknown
	Modified bool   // the checkout had uncommitted changes
	Inferred bool   // Commit comes from the checkout's history, so Modified is not known
}

var (
	hashPattern   = regexp.MustCompile(`^[0-9a-f]{40,64}$`)
	pseudoVersion = regexp.MustCompile(`[-.]\d{14}-([0-9a-f]{12})$`)
	cachedRun     = regexp.MustCompile(`^[0-9a-f]{64}-d$`) // the directory of a binary in Go's build cache
)

// Recorded returns the source as the build recorded it.
func Recorded() Source {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		info = &debug.BuildInfo{}
	}
	return recorded(info, stamp)
}

// recorded prefers Go's own record to the stamp, because an unpacked archive may have become a repository since.
func recorded(info *debug.BuildInfo, stamp string) Source {
	settings := map[string]string{}
	for _, s := range info.Settings {
		settings[s.Key] = s.Value
	}
	if commit := settings["vcs.revision"]; commit != "" {
		return Source{Commit: commit, Modified: settings["vcs.modified"] == "true"}
	}
	if commit, modified := strings.CutSuffix(stamp, "+modified"); hashPattern.MatchString(commit) {
		return Source{Commit: commit, Modified: modified}
	}
	// A downloaded module has only its version, which is a tag or ends in the beginning of the hash.
	if match := pseudoVersion.FindStringSubmatch(info.Main.Version); match != nil {
		return Source{Commit: match[1]}
	}
	if strings.HasPrefix(info.Main.Version, "v") {
		return Source{Commit: info.Main.Version}
	}
	return Source{Commit: Unknown}
}

// Find is like Recorded, but also covers 'go run' and -buildvcs=false, which record nothing. It then asks git which
// commit was checked out when the binary was written. That needs the checkout to be where it was. Find may start a
// program, so nodes use Recorded.
func Find(ctx context.Context) Source {
	source := Recorded()
	_, file, _, _ := runtime.Caller(0)
	if source.Commit != Unknown || !filepath.IsAbs(file) {
		return source
	}
	binary, err := os.Executable()
	if err != nil {
		return source
	}
	info, err := os.Stat(binary)
	if err != nil {
		return source
	}
	built := info.ModTime()
	if cachedRun.MatchString(filepath.Base(filepath.Dir(binary))) {
		built = time.Now() // 'go run' has just found that this old file is what the checkout compiles to.
	}
	return checkedOut(ctx, filepath.Join(file, "..", "..", ".."), built)
}

// checkedOut returns the commit that the checkout in root had at a time.
func checkedOut(ctx context.Context, root string, at time.Time) Source {
	// Without this check, git would answer for a repository that merely contains root.
	if _, err := os.Stat(filepath.Join(root, ".git")); err != nil {
		return Source{Commit: Unknown}
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	git := exec.CommandContext(ctx, "git", "-C", root, "rev-parse", "--verify", fmt.Sprintf("HEAD@{%d}", at.Unix()))
	git.Env = []string{} // GIT_DIR would name another repository, and git needs none of the user's credentials.
	// For a time before the checkout existed, git succeeds with a warning, which keeps the pattern from matching.
	out, err := git.CombinedOutput()
	if commit := strings.TrimSpace(string(out)); err == nil && hashPattern.MatchString(commit) {
		return Source{Commit: commit, Inferred: true}
	}
	return Source{Commit: Unknown}
}

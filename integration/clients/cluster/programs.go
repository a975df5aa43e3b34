package cluster

import (
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// Sops is the source of sops, for Program.
const Sops = "github.com/getsops/sops/v3/cmd/sops@v3.13.3"

var builds sync.Mutex

// Program returns the path of a program, and builds it first if this version has not been built yet.
func Program(t *testing.T, source string) string {
	t.Helper()
	builds.Lock()
	defer builds.Unlock()
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	pkg, version, _ := strings.Cut(source, "@")
	dir := filepath.Join(cache, "lockstep-clients", path.Base(pkg)+"@"+version)
	name := filepath.Join(dir, path.Base(pkg))
	if _, err := os.Stat(name); err == nil {
		return name
	}
	cmd := exec.Command("go", "install", source)
	cmd.Env = append(os.Environ(), "GOBIN="+dir, "GOWORK=off")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("building %s: %v\n%s", source, err, out)
	}
	return name
}

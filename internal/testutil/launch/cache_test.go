package launch

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

var smallModule = map[string]string{
	"go.mod": "module github.com/lockstep-kms/lockstep\n\ngo 1.27\n",
	"cmd/main.go": `package main
		import "github.com/lockstep-kms/lockstep/lib"
		func main() { print(lib.Text) }`,
	"lib/lib.go":     "package lib\nimport _ \"embed\"\n//go:embed text\nvar Text string",
	"lib/ignored.go": "//go:build ignore\n\npackage lib",
	"lib/text":       "embedded",
	"scripts/a/b.sh": "true",
	"launch/user_test.go": `package launch
		import "testing"
		func TestOutside(t *testing.T) { NeverCache() }
		func TestBuild(t *testing.T) {
			if err := Build(t.Context(), t.TempDir(), "cmd"); err != nil { t.Fatal(err) }
			if err := DependOn("../scripts"); err != nil { t.Fatal(err) }
		}`,
}

// TestCachedResults asks the real go command, in a module that has a copy of this package.
func TestCachedResults(t *testing.T) {
	root := t.TempDir()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	write := func(name, content string) {
		path := filepath.Join(root, name)
		must(os.MkdirAll(filepath.Dir(path), 0o700))
		must(os.WriteFile(path, []byte(content), 0o600))
		must(os.Chtimes(path, time.Time{}, time.Now().Add(-time.Hour))) // Reading a recent file disables the cache.
	}
	cached := func(test string) bool {
		cmd := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-run", test, "./launch")
		cmd.Dir = root
		cmd.Env = append(os.Environ(), "GOWORK=off", "GOFLAGS=-buildvcs=false")
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return strings.Contains(string(out), "(cached)")
	}
	for name, content := range smallModule {
		write(name, content)
	}
	for _, name := range []string{"launch.go", "cache.go"} {
		source, err := os.ReadFile(name)
		must(err)
		write("launch/"+name, string(source))
	}

	cached("TestBuild")
	for _, name := range []string{"lib/lib.go", "lib/ignored.go", "lib/text", "lib/new.go", "scripts/a/b.sh"} {
		if !cached("TestBuild") {
			t.Fatal("the result is not cached although nothing has changed")
		}
		content, exists := smallModule[name]
		if !exists {
			content = "package lib"
		}
		write(name, content+"\n")
		if cached("TestBuild") {
			t.Errorf("the result is still cached after a change to %s", name)
		}
	}
	cached("TestOutside")
	if cached("TestOutside") {
		t.Error("the result is cached despite NeverCache")
	}
}

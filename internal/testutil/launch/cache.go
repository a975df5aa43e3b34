package launch

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// 'go test' reuses a result until the test binary changes, or a file of its module that the test process has looked at.
// It does not see the files that a child process reads.

// DependOn makes a cached test result depend on files or directory trees that only child processes read.
// It has no effect before testing.M.Run.
func DependOn(paths ...string) error {
	for _, path := range paths {
		// Walk calls os.Lstat for each file, which is what 'go test' records.
		if err := filepath.Walk(path, func(_ string, _ os.FileInfo, err error) error { return err }); err != nil {
			return err
		}
	}
	return nil
}

// sourceFiles is a template for 'go list'. A file can stop being ignored when its build constraint changes.
const sourceFiles = `{{if and .Module .Module.Main}}
{{- range .GoFiles}}{{$.Dir}}/{{println .}}{{end}}
{{- range .IgnoredGoFiles}}{{$.Dir}}/{{println .}}{{end}}
{{- range .EmbedFiles}}{{$.Dir}}/{{println .}}{{end}}
{{- end}}`

// dependOnSource is like DependOn, for the source of packages and of everything that they import.
func dependOnSource(ctx context.Context, root string, packages []string) error {
	files, err := runGo(ctx, root, append([]string{"list", "-deps", "-f", sourceFiles}, packages...))
	if err != nil {
		return err
	}
	for line := range strings.Lines(files) {
		file := filepath.Clean(strings.TrimSuffix(line, "\n"))
		for _, path := range []string{file, filepath.Dir(file)} { // A new file changes its directory.
			if _, err := os.Stat(path); err != nil {
				return err
			}
		}
	}
	return nil // Root has read go.mod, which determines the source of all other modules.
}

func runGo(ctx context.Context, dir string, args []string) (string, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "GOWORK=off")
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("go %s: %w\n%s", args[0], err, stderr.String())
	}
	return string(out), nil
}

// NeverCache keeps 'go test' from caching the package's result. It is for tests of files outside their module, which
// DependOn cannot cover. Call it during or after testing.M.Run.
func NeverCache() {
	if inputs := flag.Lookup("test.testlogfile"); inputs != nil {
		_ = os.Remove(inputs.Value.String()) // The file exists only if the result could be cached.
	}
}

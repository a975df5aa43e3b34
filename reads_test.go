package lockstep_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A path can name /dev/zero, or a disk image by mistake, so the product reads nothing whole without a limit.
func TestReadsAreBounded(t *testing.T) {
	readsWhole := regexp.MustCompile(`\b(os\.ReadFile|io\.ReadAll|tls\.LoadX509KeyPair)\b`)
	isBounded := regexp.MustCompile(`io\.ReadAll\((io\.LimitReader|http\.MaxBytesReader)\(`)
	readKernelFiles := []string{"cmd/lockstep/internal/volumecmd/device.go", "internal/platform/platform_linux.go"}

	for pkg := range importGraph(t) {
		if forTests(pkg) || matches(pkg, []string{"examples/..."}) {
			continue
		}
		files, err := filepath.Glob(pkg + "/*.go")
		if err != nil {
			t.Fatal(err)
		}

		for _, file := range files {
			if strings.HasSuffix(file, "_test.go") || slices.Contains(readKernelFiles, filepath.ToSlash(file)) {
				continue
			}
			source, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}

			for i, line := range strings.Split(string(source), "\n") {
				if readsWhole.MatchString(line) && !isBounded.MatchString(line) {
					t.Errorf("%s:%d reads without a limit: use text.ReadFile or io.LimitReader", file, i+1)
				}
			}
		}
	}
}

// Package plant puts known bugs into a build of the simulator, to show that the simulator finds them. A bug is a few
// text replacements, which are applied through 'go build -overlay' and never change the source files. No build tag or
// variable can therefore enable a bug in a release.
package plant

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"

	"github.com/lockstep-kms/lockstep/integration/chaos/check"
)

// Bug is a mistake that a developer could plausibly make.
type Bug struct {
	Name      string
	Rules     []check.Rule // the bug counts as caught if one of these rules is broken
	TraceText string       // text that the trace must also contain, if the rule alone is not specific enough
	// Careless restricts the runs to schedules in which the operator makes mistakes, because no other schedule can
	// reveal the bug.
	Careless bool
	Sites    bool // restricts the runs to schedules with sites
	Hostile  bool // restricts the runs to schedules with a hostile administrator
	// Consensus selects schedules of consensus.
	Consensus bool
	// Test is the directed test that must fail, for a bug that random schedules do not reach. Rules is then empty.
	Test  Test
	edits []edit
}

// Test names a test of a package.
type Test struct{ Package, Name string }

// edit replaces text that occurs exactly once in a file. In the new text, OLD stands for the old text, and BUG is true
// while the bug is enabled. With BUG false, the code must behave as before.
type edit struct{ file, old, new string }

// EnvVar is the environment variable that names the enabled bug. One build contains all bugs, because building takes
// longer than finding a bug.
const EnvVar = "LOCKSTEP_PLANT"

// switchFile is the template of a source file that is added to each package with a bug. The file reads the name of the
// enabled bug from the environment.
const switchFile = `//go:build plant

package %s

import (
	"os"
	"time"
)

var planted, plantedNow = os.Getenv(%q), time.Now
`

// Tree is the source tree with all bugs in it.
type Tree struct {
	root, dir, overlay string
	building           *sync.Mutex
}

// Plant puts all bugs into the source tree that contains the working directory. It writes only into dir.
func Plant(ctx context.Context, dir string) (Tree, error) {
	module, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}", "github.com/lockstep-kms/lockstep").Output()
	if err != nil {
		return Tree{}, fmt.Errorf("planting needs Go, and a working directory in Lockstep's source: %w", err)
	}
	t := Tree{root: strings.TrimSpace(string(module)), dir: dir, overlay: filepath.Join(dir, "overlay.json"),
		building: new(sync.Mutex)}
	files, err := sources(t.root, Bugs)
	if err != nil {
		return Tree{}, err
	}
	return t, WriteOverlay(t.overlay, files)
}

// ScheduleDir returns the directory of the schedules that expose the bugs.
func (t Tree) ScheduleDir() string { return filepath.Join(t.root, bugTablePath, "testdata") }

// Simulator builds bench/chaos, and returns the program's path.
func (t Tree) Simulator(ctx context.Context) (string, error) {
	return t.build(ctx, "bench/chaos", "build")
}

// build runs a command of Go that builds a package into a program, unless that program exists.
func (t Tree) build(ctx context.Context, pkg string, command ...string) (string, error) {
	t.building.Lock()
	defer t.building.Unlock()
	program := filepath.Join(t.dir, filepath.Base(pkg)+".exe") // Windows needs the extension.
	if _, err := os.Stat(program); err == nil {
		return program, nil
	}
	args := append(command, "-tags=plant", "-ldflags=-w", "-overlay", t.overlay, "-o", program, "./"+pkg)
	build := exec.CommandContext(ctx, "go", args...)
	// An interrupted build leaves temporary files, so keep them in dir.
	build.Dir, build.Env = t.root, append(os.Environ(), "GOTMPDIR="+t.dir)
	if said, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("building with the bugs of %s: %w\n%s", bugTablePath, err, said)
	}
	return program, nil
}

// RunTest runs a directed test with the named bug enabled, or none. It returns what the test printed if it failed, and
// otherwise "".
func (t Tree) RunTest(ctx context.Context, test Test, bug string) (failure string, err error) {
	program, err := t.build(ctx, test.Package, "test", "-c", "-vet=off")
	if err != nil {
		return "", err
	}
	run := exec.CommandContext(ctx, program, "-test.run=^"+test.Name+"$", "-test.timeout=2m")
	run.Dir, run.Env = filepath.Join(t.root, test.Package), append(os.Environ(), EnvVar+"="+bug)
	said, err := run.CombinedOutput()
	if _, failed := errors.AsType[*exec.ExitError](err); failed && ctx.Err() == nil {
		return string(said), nil
	}
	return "", err
}

const bugTablePath = "integration/chaos/plant"

// sources returns the contents of the files that the bugs change or add, by path.
func sources(root string, bugs []Bug) (map[string]string, error) {
	files := map[string]string{}
	for _, bug := range bugs {
		for _, e := range bug.edits {
			if err := e.apply(files, filepath.Join(root, e.file), bug.Name); err != nil {
				return nil, fmt.Errorf("the planted bug %[1]s no longer fits %[2]s: %[3]w\nchange its entry in %[4]s so that it makes the same mistake "+
					"in today's code, then try it: go run ./bench/chaos -plant %[1]s", bug.Name, e.file, err,
					bugTablePath)
			}
		}
	}
	return files, nil
}

func (e edit) apply(files map[string]string, path, bug string) error {
	if files[path] == "" {
		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		files[path] = string(content)
	}
	if n := strings.Count(files[path], e.old); n != 1 {
		return fmt.Errorf("%q occurs %d times instead of once", e.old, n)
	}
	words := strings.NewReplacer("OLD", e.old, "BUG", fmt.Sprintf("(planted == %q)", bug))
	files[path] = strings.Replace(files[path], e.old, words.Replace(e.new), 1)
	parsed, err := parser.ParseFile(token.NewFileSet(), e.file, files[path], parser.SkipObjectResolution)
	if err == nil {
		files[filepath.Join(filepath.Dir(path), "planted.go")] = fmt.Sprintf(switchFile, parsed.Name, EnvVar)
	}
	return err
}

// WriteOverlay writes the overlay file for 'go build -overlay', and the replacement files next to it.
func WriteOverlay(overlay string, files map[string]string) error {
	replace := map[string]string{}
	for path, text := range files {
		beside := filepath.Join(filepath.Dir(overlay), fmt.Sprint(len(replace), "-", filepath.Base(path)))
		if err := os.WriteFile(beside, []byte(text), 0o600); err != nil {
			return err
		}
		replace[path] = beside
	}
	text, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return err
	}
	return os.WriteFile(overlay, text, 0o600)
}

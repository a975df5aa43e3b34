package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/bench/internal/trusted"
	"github.com/lockstep-kms/lockstep/integration/chaos/plant"
)

const (
	module = trusted.Module
	// patience is how long tests may pass with a mutant before it counts as a survivor.
	patience = time.Minute
	// off is the number of no mutant.
	off = -1
	// untimed is the time that is assumed for a test before its first run.
	untimed = 30 * time.Second
)

// judge runs tests against a build that contains all mutants.
type judge struct {
	out   io.Writer
	dir   string
	env   []string
	links map[string][]string // by package, the packages that its tests link
	tests map[string][]test   // by package, once it is surveyed
}

// test is a top-level test, with the outcome of one run.
type test struct {
	pkg, name string
	took      time.Duration
	reached   []string // the numbers of mutants
	failure   string   // the first complaint, or "" if the test passed
}

func command(ctx context.Context, dir string, env []string, args ...string) (string, error) {
	c := exec.CommandContext(ctx, args[0], args[1:]...)
	c.Dir = dir
	c.Env = append(c.Environ(), env...)
	c.WaitDelay = time.Second
	said, err := c.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%w\n%s%s", err, said, exit.Stderr)
	}
	return string(said), err
}

// isolated wraps a command so that it has only a loopback network of its own, and its children end with it. A mutant
// can remove the check that keeps a test from dialing a forbidden address.
func isolated(args ...string) []string {
	return append([]string{"unshare", "--net", "--pid", "--kill-child", "--mount-proc",
		"sh", "-c", `ip link set lo up && "$@"; exit`, "sh"}, args...)
}

// goList returns the lines that 'go list' prints, with the packages of this module as directories.
func goList(ctx context.Context, format string, args ...string) ([]string, error) {
	said, err := command(ctx, "", nil, append([]string{"go", "list", "-f", format}, args...)...)
	return strings.Split(strings.TrimSpace(strings.ReplaceAll(said, module, "")), "\n"), err
}

func newJudge(ctx context.Context, out io.Writer, dir string, mutants []mutant) (*judge, error) {
	if _, err := command(ctx, "", nil, isolated("true")...); err != nil {
		return nil, fmt.Errorf("isolating the tests needs Linux, root, unshare and ip: %w", err)
	}
	files, err := sources(mutants)
	if err != nil {
		return nil, err
	}
	lines, err := goList(ctx, `{{.ImportPath}} {{join .Deps " "}}`, "-test", "./...")
	if err != nil {
		return nil, err
	}
	overlay := filepath.Join(dir, "overlay.json")
	j := &judge{out: out, dir: dir, links: map[string][]string{}, tests: map[string][]test{}}
	// GOFLAGS also reaches the programs that tests build. Failing tests must leave no files behind.
	j.env = []string{"GOFLAGS=" + os.Getenv("GOFLAGS") + " -buildvcs=false -overlay=" + overlay, "TMPDIR=" + dir,
		"RAPID_NOFAILFILE=true",
		"RAPID_SHRINKTIME=0s", "RAPID_SEED=1"}
	for _, line := range lines {
		words := strings.Fields(line)
		if pkg, ok := strings.CutSuffix(words[0], ".test"); ok && pkg+"/" != module {
			j.links[pkg] = words[1:]
		}
	}
	return j, plant.WriteOverlay(overlay, files)
}

// rounds lists the packages that judge a mutant, as patterns. Each round is only for what has survived those before it.
var rounds = []string{"OWN$", "PARENT$", "TOP", "service", "server", "api", "cmd", ""}

// trial is the state of the judgement of one mutant.
type trial struct {
	mutant
	id       int
	asked    []string // packages
	passed   int      // tests that have reached the mutant without catching it
	spent    time.Duration
	caughtBy *test
}

func (tr *trial) open() bool { return tr.caughtBy == nil && tr.spent < patience }

// try runs the tests of one round that reach a mutant, until one of them catches it.
func (j *judge) try(ctx context.Context, tr *trial, round string) error {
	own := path.Dir(tr.place.Filename)
	top, _, _ := strings.Cut(own, "/")
	words := strings.NewReplacer("OWN", own, "PARENT", path.Dir(own), "TOP", top)
	near := regexp.MustCompile("^" + words.Replace(round))
	for _, pkg := range slices.Sorted(maps.Keys(j.links)) {
		judges := near.MatchString(pkg) && slices.Contains(j.links[pkg], own)
		if !judges || !tr.open() || slices.Contains(tr.asked, pkg) {
			continue
		}
		tr.asked = append(tr.asked, pkg)
		if err := j.survey(ctx, pkg); err != nil {
			return fmt.Errorf("the tests of %s: %w", pkg, err)
		}
		for _, t := range j.tests[pkg] {
			if tr.open() && t.reaches(tr) {
				j.ask(ctx, tr, t)
			}
		}
	}
	return ctx.Err()
}

// replay runs the test that has caught a mutant before. It tries a few times, because some tests are concurrent.
func (j *judge) replay(ctx context.Context, tr *trial, t test) error {
	if j.links[t.pkg] == nil {
		return nil
	}
	if err := j.build(ctx, t.pkg); err != nil {
		return fmt.Errorf("the tests of %s: %w", t.pkg, err)
	}
	t.took = untimed
	for i := 0; i < 3 && tr.caughtBy == nil; i++ {
		if t = j.run(ctx, t, off); t.reaches(tr) {
			j.ask(ctx, tr, t)
		}
	}
	return ctx.Err()
}

// reaches reports whether a run without a mutant passed, and came to the mutant's condition.
func (t test) reaches(tr *trial) bool {
	return t.failure == "" && slices.Contains(t.reached, strconv.Itoa(tr.id))
}

// ask runs a passing test with a mutant, and records the outcome.
func (j *judge) ask(ctx context.Context, tr *trial, t test) {
	with := j.run(ctx, t, tr.id)
	if with.failure != "" && j.confirm(ctx, t, tr.id) {
		tr.caughtBy = &with
		fmt.Fprintf(j.out, "%s\n    caught by %s %s\n    %.76s\n", tr.mutant, t.pkg, t.name, with.failure)
		return
	}
	tr.passed++
	tr.spent += with.took
}

// confirm reports whether a test passes without a mutant under the present load, and then fails with it.
func (j *judge) confirm(ctx context.Context, t test, id int) bool {
	without := j.run(ctx, t, off)
	return without.failure == "" && j.run(ctx, without, id).failure != "" && ctx.Err() == nil
}

func (j *judge) program(pkg string) string { return filepath.Join(j.dir, pkg, "test.exe") }

// build builds the tests of a package, once.
func (j *judge) build(ctx context.Context, pkg string) error {
	if _, err := os.Stat(j.program(pkg)); err == nil {
		return nil
	}
	if slices.Contains(j.links[pkg], "integration/testcluster") { // Otherwise each test would link the product anew.
		product := filepath.Join(j.dir, "lockstep")
		_, err := command(ctx, "", j.env, "go", "build", "-ldflags=-w", "-o", product, "./cmd/lockstep")
		if err != nil {
			return err
		}
		j.env = append(j.env, "LOCKSTEP_TEST_BINARY="+product)
	}
	_, err := command(ctx, pkg, j.env, "go", "test", "-c", "-vet=off", "-ldflags=-w", "-o", j.program(pkg))
	return err
}

// survey runs each test of a package once without a mutant, and sorts the tests by their time.
func (j *judge) survey(ctx context.Context, pkg string) error {
	if j.tests[pkg] != nil {
		return nil
	}
	if err := j.build(ctx, pkg); err != nil {
		return err
	}
	list, err := command(ctx, pkg, j.env, j.program(pkg), "-test.list=^(Test|Fuzz|Example)")
	if err != nil {
		return err
	}
	names := strings.Fields(list)
	tests := make([]test, len(names))
	var running sync.WaitGroup
	slots := make(chan struct{}, 3) // Many tests mostly wait.
	for i, name := range names {
		slots <- struct{}{}
		running.Go(func() {
			tests[i] = j.run(ctx, test{pkg: pkg, name: name, took: untimed}, off)
			<-slots
		})
	}
	running.Wait()
	for _, t := range tests {
		if t.failure != "" && ctx.Err() == nil {
			fmt.Fprintf(j.out, "%s %s fails without a change, and is no judge\n", pkg, t.name)
		}
	}
	slices.SortFunc(tests, func(a, b test) int { return cmp.Compare(a.took, b.took) })
	j.tests[pkg] = tests
	return ctx.Err()
}

var complaint = regexp.MustCompile(`(?m)^(panic: |fatal error: | +\w+\.go:\d+: ).*`)

// run runs a test again. The test hangs, and so fails, if it takes ten times as long as before and 15 seconds more.
func (j *judge) run(ctx context.Context, before test, id int) test {
	t := test{pkg: before.pkg, name: before.name}
	marks, err := os.MkdirTemp(j.dir, "")
	if err != nil {
		t.failure = err.Error()
		return t
	}
	defer os.RemoveAll(marks)
	limit := (10*before.took + 15*time.Second).Round(time.Second)
	ctx, cancel := context.WithTimeout(ctx, 2*limit) // The test's own time-out does not cover its initialization.
	defer cancel()
	env := append([]string{"MUTANT=" + strconv.Itoa(id), "MUTANT_MARKS=" + marks}, j.env...)
	began := time.Now()
	_, err = command(ctx, t.pkg, env, isolated(j.program(t.pkg), "-test.run=^"+t.name+"$", "-test.failfast",
		"-test.timeout="+limit.String())...)
	t.took = time.Since(began)
	if err != nil {
		status, said, _ := strings.Cut(err.Error(), "\n")
		t.failure = cmp.Or(strings.TrimSpace(complaint.FindString(said)), status)
	}
	files, _ := os.ReadDir(marks) // Without its marks, the test judges nothing.
	for _, file := range files {
		t.reached = append(t.reached, file.Name())
	}
	return t
}

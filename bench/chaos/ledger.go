package main

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/integration/chaos"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
)

// portion is what one command has run. A ledger has a line of JSON for each.
type portion struct {
	Commit      string // the last one that changed code
	Code        string // a hash of that code, which outlasts a rebase
	Arguments   string
	First, Next uint64 // seeds
	Schedules   int
	Seconds     int
	Lived       time.Duration // by the clusters
	Failed      []failure
	Counts      map[string]int
}

type failure struct {
	Seed uint64
	Rule check.Rule
}

// add reports whether the result is the first one to break its rule.
func (p *portion) add(s chaos.Schedule, r chaos.Result) (news bool) {
	p.Schedules++
	p.Lived += r.Length
	p.Counts[fmt.Sprint("cluster of-", s.Nodes)]++
	slipped := false
	for name, n := range r.Counts {
		p.Counts[name] += n
		slipped = slipped || strings.HasPrefix(name, "slip ")
	}
	if slipped {
		p.Counts["cluster with-a-slip"]++
	}
	if len(r.Violations) == 0 {
		return false
	}
	rule := r.Violations[0].Rule
	news = !slices.ContainsFunc(p.Failed, func(f failure) bool { return f.Rule == rule })
	p.Failed = append(p.Failed, failure{s.Seed, rule})
	return news
}

// ledger is the portions that ran on the present code.
type ledger struct {
	path, commit, code string // "" without a file
	portions           []portion
}

func openLedger(path string, real, careless bool) (*ledger, error) {
	if path == "" {
		return &ledger{}, nil
	}
	commit, code, err := presentCode()
	if err != nil {
		return nil, err
	}
	if real { // such runs have sums and seeds of their own
		code += " (real)"
	}
	if careless {
		code += " (careless)"
	}
	return readLedger(path, commit, code)
}

func presentCode() (commit, code string, err error) {
	git := func(args ...string) ([]byte, error) {
		return exec.Command("git", append(args, "--", ":/*.go", ":/go.mod", ":/!*_test.go")...).Output()
	}
	if changed, err := git("status", "--porcelain"); err != nil || len(changed) > 0 {
		return "", "", errors.New("a ledger counts the runs of a commit: run this in a git checkout whose code is committed")
	}
	last, logErr := git("log", "-1", "--format=%H")
	files, listErr := git("ls-files", "--stage", "--full-name")
	return fmt.Sprintf("%.10s", last), fmt.Sprintf("%.5x", sha256.Sum256(files)), errors.Join(logErr, listErr)
}

func readLedger(path, commit, code string) (*ledger, error) {
	l := &ledger{path: path, commit: commit, code: code}
	if err := l.append(nil); err != nil { // better now than after a night
		return nil, err
	}
	content, err := os.ReadFile(path)
	for lines := json.NewDecoder(bytes.NewReader(content)); err == nil && lines.More(); {
		var p portion
		if err = lines.Decode(&p); p.Code == code {
			l.portions = append(l.portions, p)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("the ledger %s: %w", path, err)
	}
	return l, nil
}

// firstSeed sees to it that no schedule counts twice.
func (l *ledger) firstSeed(wanted uint64) (uint64, error) {
	next := uint64(1)
	for _, p := range l.portions {
		next = max(next, p.Next)
	}
	if wanted != 0 && wanted < next {
		return 0, fmt.Errorf("the ledger has come to seed %d: leave out -seed to go on there", next)
	}
	return max(wanted, next), nil
}

func (l *ledger) add(p portion) error {
	p.Commit, p.Code, p.Arguments = l.commit, l.code, strings.Join(os.Args[1:], " ")
	l.portions = append(l.portions, p)
	line, err := json.Marshal(p)
	if err != nil || l.path == "" {
		return err
	}
	return l.append(append(line, '\n'))
}

func (l *ledger) append(line []byte) error {
	f, err := os.OpenFile(l.path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(line)
	return errors.Join(err, f.Close())
}

// print sums all portions up, in 80 columns.
func (l *ledger) print(w io.Writer) {
	sum := portion{Counts: map[string]int{}}
	begun := 0
	for _, p := range l.portions {
		begun += int(p.Next - p.First)
		sum.Schedules, sum.Seconds, sum.Lived, sum.Failed = sum.Schedules+p.Schedules, sum.Seconds+p.Seconds, sum.Lived+p.Lived, append(sum.Failed, p.Failed...)
		for name, n := range p.Counts {
			sum.Counts[name] += n
		}
	}
	groups := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(sum.Counts)) {
		group, what, _ := strings.Cut(name, " ")
		groups[group] = append(groups[group], fmt.Sprint(what, " ", sum.Counts[name]))
	}
	for _, f := range sum.Failed {
		groups["FAILED"] = append(groups["FAILED"], fmt.Sprintf("seed %d (%s)", f.Seed, f.Rule))
	}
	for _, group := range []string{"cluster", "step", "skipped", "succeeded", "slip", "deletion", "history", "advice",
		"call", "FAILED"} {
		printGroup(w, group, groups[group])
	}
	if begun > sum.Schedules {
		fmt.Fprintf(w, "begun but not judged, since a run was interrupted: %d\n", begun-sum.Schedules)
	}
	if l.path != "" {
		fmt.Fprintf(w, "commit %s, code %s, portions: %d\n", l.commit, l.code, len(l.portions))
	}
	fmt.Fprintf(w, "%d schedules in %v (%d an hour), %v of cluster time: %d failed\n", sum.Schedules, time.Duration(sum.Seconds)*time.Second,
		sum.Schedules*3600/max(1, sum.Seconds), sum.Lived.Round(time.Second), len(sum.Failed))
}

func printGroup(w io.Writer, name string, items []string) {
	for len(items) > 0 {
		n := 1
		for n < len(items) && len(strings.Join(items[:n+1], ", ")) <= 69 {
			n++
		}
		fmt.Fprintf(w, "%-10s %s\n", name, strings.Join(items[:n], ", "))
		name, items = "", items[n:]
	}
}

package main

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"flag"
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

// runRecord summarizes one run of the command. The ledger holds one line of JSON per run.
type runRecord struct {
	Commit      string // the last commit that changed code
	Code        string // a hash of the source files; unlike Commit, it stays the same after a rebase
	Arguments   string
	First, Next uint64 // the range of seeds; Next is exclusive
	Schedules   int
	Seconds     int
	Lived       time.Duration // total running time of the clusters
	Failed      []failure
	Counts      map[string]int
}

type failure struct {
	Seed uint64
	Rule check.Rule
}

// add adds a result to the record. It reports whether the result is the first in this run to violate its rule. Only a
// result's first violation counts.
func (p *runRecord) add(s chaos.Schedule, r chaos.Result) (news bool) {
	p.Schedules++
	p.Lived += r.Length
	p.Counts["cluster of-"+cmp.Or(s.Sites, fmt.Sprint(s.Nodes))]++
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

// ledger holds the summaries of this command's runs on the current source code. They are kept in a file, so that the
// totals of several runs add up.
type ledger struct {
	path, commit, code string // all three are "" if there is no ledger file
	runs               []runRecord
}

func openLedger(o options) (*ledger, error) {
	if o.ledger == "" {
		return &ledger{}, nil
	}
	commit, code, err := currentCode()
	if err != nil {
		return nil, err
	}
	if o.real { // Runs with these flags get their own totals and seeds, as if the code differed.
		code += " (real)"
	}
	if o.careless {
		code += " (careless)"
	}
	if o.hostile {
		code += " (hostile)"
	}
	if o.reverted {
		code += " (reverted)"
	}
	if o.discard {
		code += " (discard)"
	}
	if o.unnamed {
		code += " (unnamed)"
	}
	if o.sites {
		code += " (sites)"
	}
	if o.consensus {
		code += " (consensus)"
	}
	return readLedger(o.ledger, commit, code)
}

func currentCode() (commit, code string, err error) {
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
	if err := l.append(nil); err != nil { // Check that the file is writable now, not after a long run.
		return nil, err
	}
	content, err := os.ReadFile(path)
	for lines := json.NewDecoder(bytes.NewReader(content)); err == nil && lines.More(); {
		var p runRecord
		if err = lines.Decode(&p); p.Code == code {
			l.runs = append(l.runs, p)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("the ledger %s: %w", path, err)
	}
	return l, nil
}

// firstSeed returns the seed to start from, so that no schedule is counted twice.
func (l *ledger) firstSeed(wanted uint64) (uint64, error) {
	next := uint64(1)
	for _, p := range l.runs {
		next = max(next, p.Next)
	}
	if wanted != 0 && wanted < next {
		return 0, fmt.Errorf("the ledger has come to seed %d: leave out -seed to go on there", next)
	}
	return max(wanted, next), nil
}

func (l *ledger) add(p runRecord) error {
	p.Commit, p.Code, p.Arguments = l.commit, l.code, recordedArguments(flag.CommandLine)
	l.runs = append(l.runs, p)
	line, err := json.Marshal(p)
	if err != nil || l.path == "" {
		return err
	}
	return l.append(append(line, '\n'))
}

// recordedArguments lists the flags that were set, without the paths, which mean nothing on another machine.
func recordedArguments(flags *flag.FlagSet) string {
	var all []string
	flags.Visit(func(f *flag.Flag) {
		if kind, _ := flag.UnquoteUsage(f); kind != "file" && kind != "directory" {
			all = append(all, fmt.Sprintf("-%s=%s", f.Name, f.Value))
		}
	})
	return strings.Join(all, " ")
}

func (l *ledger) append(line []byte) error {
	f, err := os.OpenFile(l.path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(line)
	return errors.Join(err, f.Close())
}

// print writes the totals of all runs, in 80 columns.
func (l *ledger) print(w io.Writer) {
	sum := runRecord{Counts: map[string]int{}}
	begun := 0
	for _, p := range l.runs {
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
		"site", "reverted", "metadata", "raft", "audit", "folder", "object", "revoked", "attack", "blocked",
		"signature", "approved", "target", "call", "FAILED"} {
		printGroup(w, group, groups[group])
	}
	if begun > sum.Schedules {
		fmt.Fprintf(w, "begun but not judged, since a run was interrupted: %d\n", begun-sum.Schedules)
	}
	if l.path != "" {
		fmt.Fprintf(w, "commit %s, code %s, portions: %d\n", l.commit, l.code, len(l.runs))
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

// Command mutate measures whether the tests notice a wrong condition in the trusted core. Run it in the top folder:
//
//	go run ./bench/mutate -seed 7             draws 60 conditions, and fails if fewer than 54 are caught
//	go run ./bench/mutate fsm/apply.go:40:5   tries the named changes, and fails if one survives
//
// A condition is the head of an 'if', or a case of a 'switch' without a value, in the packages that the security page
// names. Each is drawn with the same chance. A condition with && or || loses one of its operands, and any other is
// negated. A negated 'err != nil' is easy to catch, so the summary counts each kind of change by itself.
//
// All changes are compiled into one build through an overlay, and a variable of the environment enables one of them.
// The judges are the tests of 'go test ./...', nearest package first, that reach the change. A change is caught if one
// test passes without it, fails with it, and then does both again, so that a busy machine does not pass for a catch.
// A change survives if no test reaches it, or if its tests have passed for a minute.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
)

const (
	drawn  = 60
	wanted = 54
)

func main() {
	seed := flag.Uint64("seed", 1, "selects the conditions, unless arguments name them as FILE:LINE:COLUMN")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Stdout, *seed, flag.Args())
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "mutate:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, out io.Writer, seed uint64, places []string) error {
	conditions, err := coreConditions(ctx)
	if err != nil {
		return err
	}
	if len(places) == 0 {
		fmt.Fprintf(out, "Seed %d draws %d of %d conditions.\n", seed, drawn, len(conditions))
		return measure(ctx, out, draw(conditions, seed), wanted)
	}
	mutants, err := find(conditions, places)
	if err != nil {
		return err
	}
	return measure(ctx, out, mutants, len(mutants))
}

// measure prints the verdict on each mutant, and fails if fewer than least are caught.
func measure(ctx context.Context, out io.Writer, mutants []mutant, least int) error {
	dir, err := os.MkdirTemp("", "mutate")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	j, err := newJudge(ctx, out, dir, mutants)
	if err != nil {
		return err
	}
	var trials []*trial
	for id, m := range mutants {
		trials = append(trials, &trial{mutant: m, id: id})
	}
	for i, round := range rounds {
		fmt.Fprintf(out, "Round %d of %d\n", i+1, len(rounds))
		for _, tr := range trials {
			if err := j.try(ctx, tr, round); err != nil {
				return err
			}
			if i == 0 && tr.caughtBy == nil {
				fmt.Fprintf(out, "%s\n    not caught in its own package\n", tr.mutant)
			}
		}
	}
	return summarize(out, trials, least)
}

func summarize(out io.Writer, trials []*trial, least int) error {
	tried := map[kind]int{}
	caught := map[kind]int{}
	for _, tr := range trials {
		tried[tr.kind]++
		if tr.caughtBy != nil {
			caught[tr.kind]++
			continue
		}
		fmt.Fprintf(out, "%s\n    SURVIVED; tests that reached it: %d, in %.0f s\n", tr.mutant, tr.passed,
			tr.spent.Seconds())
	}
	total := 0
	for _, k := range []kind{negatedError, negated, removed} {
		fmt.Fprintf(out, "%2d of %2d %s\n", caught[k], tried[k], k)
		total += caught[k]
	}
	fmt.Fprintf(out, "%2d of %2d caught in all\n", total, len(trials))
	if total < least {
		return fmt.Errorf("fewer than %d were caught: test each survivor, or delete it as dead", least)
	}
	return nil
}

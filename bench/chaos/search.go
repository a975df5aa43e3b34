package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-kms/lockstep/integration/chaos"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
)

// search runs the schedules of consecutive seeds, several at a time.
type search struct {
	options
	schedule  func(seed uint64) chaos.Schedule
	newPlayer func() player
	firstOnly bool // stop at the first failure

	mu                      sync.Mutex
	startedAt, lastProgress time.Time // guarded by mu
	summary                 runRecord // guarded by mu
}

func (s *search) run(ctx context.Context) (runRecord, error) {
	s.startedAt, s.lastProgress = time.Now(), time.Now()
	s.summary = runRecord{First: s.seed, Next: s.seed, Counts: map[string]int{}}
	workers, ctx := errgroup.WithContext(ctx)
	for range s.workers {
		workers.Go(func() error {
			p := s.newPlayer()
			defer p.close()
			for seed, ok := s.next(); ok; seed, ok = s.next() {
				if err := s.try(ctx, p, s.schedule(seed)); err != nil || ctx.Err() != nil {
					return err
				}
			}
			return nil
		})
	}
	err := workers.Wait()
	s.summary.Seconds = int(time.Since(s.startedAt).Seconds())
	return s.summary, err
}

func (s *search) next() (seed uint64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.lastProgress) > time.Minute {
		s.lastProgress = time.Now()
		fmt.Fprintf(os.Stderr, "%v: %d schedules, %d failed\n", time.Since(s.startedAt).Round(time.Second),
			s.summary.Schedules, len(s.summary.Failed))
	}
	if s.schedules > 0 && s.summary.Next-s.seed >= uint64(s.schedules) || s.timeLimit > 0 &&
		time.Since(s.startedAt) > s.timeLimit || s.firstOnly && len(s.summary.Failed) > 0 {
		return 0, false
	}
	s.summary.Next++
	return s.summary.Next - 1, true
}

func (s *search) try(ctx context.Context, p player, schedule chaos.Schedule) error {
	o, err := p.play(ctx, schedule)
	if ctx.Err() != nil {
		return nil
	}
	if err != nil {
		return fmt.Errorf("seed %d: %w", schedule.Seed, err)
	}
	s.mu.Lock()
	news := s.summary.add(schedule, o.Result)
	s.mu.Unlock()
	if len(o.Violations) == 0 {
		return nil
	}
	if err := s.saveFailure(fmt.Sprint("seed-", schedule.Seed), schedule, o); err != nil || !news ||
		s.shortenTimeout == 0 {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, s.shortenTimeout)
	defer cancel()
	rule := o.Violations[0].Rule
	short := schedule.Shorten(func(shorter chaos.Schedule) bool {
		again, fails := reproduces(ctx, p, shorter, rule)
		if fails {
			o = again
		}
		return fails
	})
	return s.saveFailure(fmt.Sprint("seed-", schedule.Seed, "-short"), short, o)
}

// reproduces reports whether schedule s violates rule. It tries several times, because goroutine scheduling differs
// between runs.
func reproduces(ctx context.Context, p player, s chaos.Schedule, rule check.Rule) (outcome, bool) {
	for try := 0; try < 4 && ctx.Err() == nil; try++ {
		o, err := p.play(ctx, s)
		if err == nil && slices.ContainsFunc(o.Violations, func(v check.Violation) bool { return v.Rule == rule }) {
			return o, true
		}
	}
	return outcome{}, false
}

// saveFailure writes a failing schedule, its trace and its audit logs to files, and prints how to repeat it.
func (s *search) saveFailure(name string, schedule chaos.Schedule, o outcome) error {
	path, verdict := filepath.Join(s.out, name), ""
	for _, v := range o.Violations {
		verdict += v.String() + "\n"
	}
	flags := "-repeat"
	if s.real {
		flags = "-real -repeat"
	}
	fmt.Fprintf(os.Stderr, "%s, %d steps: %s  trace:  %[4]s.log\n  repeat: go run ./bench/chaos %[5]s %[4]s.txt\n", name, len(schedule.Steps), verdict, path, flags)
	if err := o.AuditLogs.Put(path + "-audit"); err != nil {
		return err
	}
	return errors.Join(os.MkdirAll(s.out, 0o755), os.WriteFile(path+".txt", []byte(schedule.String()), 0o644), os.WriteFile(path+".log", []byte(o.Trace+verdict), 0o644))
}

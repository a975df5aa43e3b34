package consensus

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// A node that forgot its vote may vote again once the lifetime has passed, so a candidate must not add a later vote to
// one that is older.
func TestVotesOfATermExpireTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := &electionTimer{longest: 5 * time.Second}
		after := func(d time.Duration) func() error { return func() error { time.Sleep(d); return nil } }
		if err := e.requestVote(7, after(3*time.Second)); err != nil {
			t.Errorf("the first vote: %v", err)
		}
		if err := e.requestVote(7, after(3*time.Second)); !errors.Is(err, errVoteExpired) {
			t.Errorf("a vote 6 s after the first was asked for: %v", err)
		}
		if err := e.requestVote(8, after(3*time.Second)); err != nil {
			t.Errorf("a vote of the next term: %v", err)
		}
	})
}

func TestNoElectionBeginsWhileOneIsUnderWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const write = 500 * time.Millisecond
		var timeout time.Duration
		e := &electionTimer{configured: 350 * time.Millisecond, longest: 5 * time.Second,
			leaderless: func() bool { return true }, setTimeout: func(d time.Duration) { timeout = d }}
		expect := func(when string, want error) {
			t.Helper()
			if err := e.checkIdle(); !errors.Is(err, want) {
				t.Errorf("%s: %v, want %v", when, err, want)
			}
		}
		for range writesPerVote {
			_ = e.write(func() error {
				time.Sleep(write)
				expect("in a write", errElectionUnderWay)
				return nil
			})
		}
		if timeout < 2*writesPerVote*write {
			t.Errorf("two votes do not fit into %v", timeout)
		}
		time.Sleep(timeout)
		expect("after the election", nil)
		e.notePreVote()
		time.Sleep(writesPerVote * write)
		expect("while a candidate stores its own vote", errElectionUnderWay)
		e.reset()
		expect("under a leader", nil)
	})
}

package consensus

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// follower is a pipeline that records the requests it is sent and accepts them, unless it is mute.
type follower struct {
	got     chan raft.AppendEntriesRequest
	answers chan raft.AppendFuture
	mute    bool
}

func (f *follower) AppendEntries(q *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if f.got <- *q; !f.mute {
		f.answers <- &answered{asked: *q, answer: raft.AppendEntriesResponse{Term: q.Term, Success: true}}
	}
	return nil, nil
}
func (f *follower) Consumer() <-chan raft.AppendFuture { return f.answers }
func (f *follower) Close() error                       { return nil }

// leading returns a pipeline that has sent entry 5 of term 7, its follower, and a function that sets the commit index.
func leading(t *testing.T, mute bool) (*pacedPipeline, *follower, func(uint64)) {
	var committed atomic.Uint64
	f := &follower{make(chan raft.AppendEntriesRequest, 9), make(chan raft.AppendFuture, 9), mute}
	p := newPacedPipeline(newPipeline(f),
		&pipelineSignals{commitIndexIn: func(uint64) uint64 { return committed.Load() }},
		func(*raft.AppendEntriesRequest) {})
	t.Cleanup(func() { p.Close() })
	go func() {
		for {
			select {
			case <-p.Consumer():
			case <-p.closed:
				return
			}
		}
	}()
	p.signals.lastStoredIndex.Store(5)
	p.AppendEntries(&raft.AppendEntriesRequest{Term: 7, PrevLogEntry: 4, PrevLogTerm: 6, LeaderCommitIndex: 4, Entries: []*raft.Log{{Index: 5, Term: 7}}}, nil)
	<-f.got
	return p, f, func(index uint64) {
		committed.Store(index)
		p.signals.commits.fire()
		synctest.Wait()
	}
}

func TestCommitsAreToldAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, f, commit := leading(t, false)
		commit(4)
		commit(8)
		commit(9)
		if len(f.got) != 1 {
			t.Fatalf("%d requests, and there was one thing to tell", len(f.got))
		}
		if q := <-f.got; q.Term != 7 || q.PrevLogEntry != 5 || q.PrevLogTerm != 7 || q.LeaderCommitIndex != 5 || len(q.Entries) != 0 {
			t.Errorf("%+v", q)
		}
	})
}

func TestPipelineRestsOnlyWithNothingToSay(t *testing.T) {
	for name, c := range map[string]struct {
		stored          uint64
		commits         []uint64
		mute            bool
		stirAfter, rest time.Duration
	}{
		"idle":          {5, []uint64{5}, false, time.Hour, maxIdleDelay},
		"stirred":       {5, []uint64{5}, false, time.Millisecond, time.Millisecond},
		"not committed": {5, []uint64{4}, false, time.Hour, 0},
		"a new entry":   {6, []uint64{5}, false, time.Hour, 0},
		"not answered":  {5, []uint64{5}, true, time.Hour, 0},
		"deposed":       {5, []uint64{5, 0}, false, time.Hour, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			p, _, commit := leading(t, c.mute)
			for _, index := range c.commits {
				commit(index)
			}
			p.signals.lastStoredIndex.Store(c.stored)
			defer time.AfterFunc(c.stirAfter, p.signals.wakeups.fire).Stop()
			begun := time.Now()
			p.AppendEntries(&raft.AppendEntriesRequest{Term: 7, PrevLogEntry: 5, PrevLogTerm: 7}, nil)
			if rest := time.Since(begun); rest != c.rest {
				t.Errorf("%s: it rests for %v, want %v", name, rest, c.rest)
			}
		})
	}
}

func TestEmptyRequestIsDroppedOnlyAheadOfAnEntry(t *testing.T) {
	for name, c := range map[string]struct {
		stored, commit uint64
		sent           int
	}{"ahead of an entry": {6, 4, 0}, "with a commit": {6, 5, 1}, "no entry follows": {5, 4, 1}} {
		synctest.Test(t, func(t *testing.T) {
			p, f, _ := leading(t, false)
			p.signals.lastStoredIndex.Store(c.stored)
			q := &raft.AppendEntriesRequest{Term: 7, PrevLogEntry: 5, PrevLogTerm: 7, LeaderCommitIndex: c.commit}
			if _, err := p.AppendEntries(q, nil); err != nil || len(f.got) != c.sent {
				t.Errorf("%s: %d requests were sent, want %d: %v", name, len(f.got), c.sent, err)
			}
		})
	}
}

// During a leadership transfer, Raft repeats its request without a pause until the follower has caught up.
func TestRepeatedlyDroppedRequestsTakeTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, _, _ := leading(t, true)
		for last := uint64(5); last < 7; last++ {
			p.signals.lastStoredIndex.Store(last + 1)
			q := &raft.AppendEntriesRequest{Term: 7, PrevLogEntry: last, PrevLogTerm: 7}
			for i := range 3 {
				begun := time.Now()
				p.AppendEntries(q, nil)
				if took := time.Since(begun); (took > 0) != (i > 0) { // The first must not delay the entry.
					t.Errorf("request %d after entry %d took %v", i, last, took)
				}
			}
			q.Entries = []*raft.Log{{Index: last + 1, Term: 7}}
			p.AppendEntries(q, nil)
		}
	})
}

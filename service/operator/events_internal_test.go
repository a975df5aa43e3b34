package operator

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/lockstep-kms/lockstep/audit/index"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// scriptedTrail is an in-memory trail in write order. Its searches sometimes stop early.
type scriptedTrail struct {
	records []index.Hit
	early   func() bool
}

func (s *scriptedTrail) Search(_ context.Context, q index.Query) (index.Page, error) {
	var p index.Page
	for i := len(s.records) - 1; i >= 0; i-- {
		h := s.records[i]
		if a := q.After; a != nil {
			after := a.File != 0 && h.At.Offset < a.Offset || a.File == 0 && (h.At.Time < a.Time || a.With && h.At.Time == a.Time)
			if !after {
				continue
			}
		}
		if n := len(p.Hits); n == q.Limit {
			p.More = &p.Hits[n-1].At
			return p, nil
		}
		if s.early() {
			at := h.At
			at.Offset++
			p.More = &at
			return p, nil
		}
		p.Hits = append(p.Hits, h)
	}
	return p, nil
}

// Paging through the records of several nodes returns them in order, without repeats or gaps. This holds for any page
// size, when nodes stop early, and while records are added.
func TestPagesOfEvents(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		stops := rapid.IntRange(0, 20).Draw(t, "stops")
		var trails []*scriptedTrail
		written := 0
		write := func(n int, at int64) {
			s := trails[n]
			if k := len(s.records); k > 0 {
				at = max(at, s.records[k-1].At.Time) // The time of a position never decreases.
			}
			written++
			s.records = append(s.records, index.Hit{Line: fmt.Appendf(nil, "%d", written), Time: at, At: index.Position{Time: at, File: 1, Offset: int64(10 * len(s.records))}})
		}
		for n := range rapid.IntRange(1, 4).Draw(t, "nodes") {
			s := &scriptedTrail{early: func() bool {
				stops--
				return stops > 0 && rapid.IntRange(0, 3).Draw(t, "early") == 0
			}}
			trails = append(trails, s)
			for range rapid.IntRange(0, 12).Draw(t, "records") {
				write(n, rapid.Int64Range(1, 8).Draw(t, "time"))
			}
		}
		first := written
		seen := map[string]bool{}
		var after *eventPosition
		before := int64(1 << 60)
		for pages := 0; ; pages++ {
			if pages > 200 {
				t.Fatal("the pages do not end")
			}
			limit := rapid.IntRange(1, 7).Draw(t, "limit")
			hits, next, err := pageOf(trails, after, limit)
			if err != nil || len(hits) > limit {
				t.Fatalf("%d records for %d, %v", len(hits), limit, err)
			}
			for _, h := range hits {
				if seen[string(h.Line)] || h.At.Time > before {
					t.Fatalf("%s of time %d after time %d; seen before: %v", h.Line, h.At.Time, before, seen[string(h.Line)])
				}
				seen[string(h.Line)], before = true, h.At.Time
			}
			if next == nil {
				break
			}
			again, err := decodeEventPosition(next.encode())
			if err != nil {
				t.Fatal(err)
			}
			after = again
			if rapid.IntRange(0, 4).Draw(t, "meanwhile") == 0 {
				write(rapid.IntRange(0, len(trails)-1).Draw(t, "node"), rapid.Int64Range(1, 12).Draw(t, "time"))
			}
		}
		for i := 1; i <= first; i++ {
			if !seen[fmt.Sprint(i)] {
				t.Fatalf("record %d was skipped", i)
			}
		}
	})
}

func FuzzEventMarker(f *testing.F) {
	f.Add(eventPosition{Node: "node-1", Position: index.Position{Time: 1, File: 2, Offset: 3}}.encode())
	f.Add(strings.Repeat("x", 24))
	f.Fuzz(func(t *testing.T, s string) {
		p, err := decodeEventPosition(s)
		if err == nil && p.encode() != s {
			t.Errorf("%q is read as %+v", s, p)
		}
	})
}

// pageOf returns one page of the merged results of the given nodes.
func pageOf(trails []*scriptedTrail, after *eventPosition, limit int) ([]index.Hit, *eventPosition, error) {
	var found []eventsAnswer
	for n, trail := range trails {
		q := &eventsQuestion{Query: index.Query{Limit: limit}, After: after}
		a, err := searchOwnTrail(context.Background(), fmt.Sprintf("node-%d", n), trail, q)
		if err != nil {
			return nil, nil, err
		}
		found = append(found, a)
	}
	hits, next := mergeEvents(found, limit, 1<<20)
	return hits, next, nil
}

// busyTrail is a trail whose searches block until the test releases them.
type busyTrail struct {
	release       chan struct{}
	running, most atomic.Int32
	bytes         atomic.Int64
}

func (b *busyTrail) Search(_ context.Context, q index.Query) (index.Page, error) {
	now := b.running.Add(1)
	defer b.running.Add(-1)
	for most := b.most.Load(); now > most && !b.most.CompareAndSwap(most, now); most = b.most.Load() {
	}
	b.bytes.Store(int64(q.Bytes))
	<-b.release
	return index.Page{}, nil
}

// Searches on behalf of other members are also limited to a few at a time, and one account cannot take the turns of the
// others.
func TestMembersAreAnsweredInTurn(t *testing.T) {
	trail := &busyTrail{release: make(chan struct{})}
	s := gate.New(gate.Config{NodeName: "node-0"}, gate.NewTable())
	l := peerSearches{gate.NewSearchTurns(), &Parts{Trail: trail}}
	look := func(account string) error {
		_, err := l.handleEventsQuestion(context.Background(), s, nil, &eventsQuestion{Account: account})
		return err
	}
	const beyond = 5
	greedy, other := make(chan error, gate.MaxSearches+beyond), make(chan error, 1)
	for range gate.MaxSearches + beyond {
		go func() { greedy <- look("greedy") }()
	}
	patience := time.After(time.Minute)
	for range beyond { // The other searches are blocked, so they cannot finish.
		select {
		case err := <-greedy:
			if kms.CodeOf(err) != kms.CodeThrottled {
				t.Errorf("beyond the share: %v", err)
			}
		case <-patience:
			close(trail.release)
			t.Fatal("an account got more than its share")
		}
	}
	go func() { other <- look("other") }()
	close(trail.release)
	if err := <-other; err != nil {
		t.Errorf("another account: %v", err)
	}
	for range gate.MaxSearches {
		if err := <-greedy; err != nil {
			t.Errorf("within the share: %v", err)
		}
	}
	if most, want := int(trail.most.Load()), max(2, runtime.GOMAXPROCS(0)); most > want {
		t.Errorf("%d looked up at a time, want %d at most", most, want)
	}
	if got := trail.bytes.Load(); got != maxNodeBytes {
		t.Errorf("an answer has up to %d bytes, want %d", got, maxNodeBytes)
	}
}

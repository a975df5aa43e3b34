package fairqueue

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// order joins the jobs, each written as QUEUE/CALLER/N, ends one running job at a time, and returns them as they ran.
// It abandons those whose names end in "!".
func order(s *Set, jobs ...string) (ran []string) {
	turns := map[string]*Turn{}
	for _, job := range jobs {
		parts := strings.Split(job, "/")
		turns[job] = s.Join(parts[0], parts[1], Unlimited)
	}

	for len(jobs) > 0 {
		i := slices.IndexFunc(jobs, func(job string) bool { return turns[job].Started() })
		ran = append(ran, jobs[i])
		if strings.HasSuffix(jobs[i], "!") {
			turns[jobs[i]].Abandon()
		} else {
			turns[jobs[i]].Leave()
		}
		jobs = slices.Delete(jobs, i, i+1)
	}

	return ran
}

func TestTurns(t *testing.T) {
	for name, row := range map[string]struct{ jobs, want string }{
		"a quiet caller is next": {"a/x/1 a/x/2 a/x/3 a/y/1", "a/x/1 a/y/1 a/x/2 a/x/3"},
		"more callers gain an account nothing": {"a/x/1 a/y/1 a/z/1 b/x/1 b/x/2",
			"a/x/1 b/x/1 a/y/1 b/x/2 a/z/1"},
	} {
		if got := strings.Join(order(New(1, Unlimited), strings.Fields(row.jobs)...), " "); got != row.want {
			t.Errorf("%s: got %s, want %s", name, got, row.want)
		}
	}
}

func TestOrderAfterAnAbandonedJob(t *testing.T) {
	for name, row := range map[string]struct{ jobs, want string }{
		"the newest job is next": {"a/x/1! a/x/2 a/x/3 a/x/4", "a/x/1! a/x/4 a/x/3 a/x/2"},
		"callers still take turns": {"a/x/1! a/x/2 a/x/3 a/y/1 a/y/2 a/z/1",
			"a/x/1! a/y/1 a/z/1 a/x/3 a/y/2 a/x/2"},
		"callers with one job each":      {"a/x/1! a/y/1 a/z/1", "a/x/1! a/z/1 a/y/1"},
		"an account overtakes only once": {"a/x/1! b/x/1 c/x/1 c/x/2 c/x/3", "a/x/1! c/x/1 b/x/1 c/x/2 c/x/3"},
	} {
		if got := strings.Join(order(New(1, Unlimited), strings.Fields(row.jobs)...), " "); got != row.want {
			t.Errorf("%s: got %s, want %s", name, got, row.want)
		}
	}
}

func TestOldJobsStartAlthoughEveryJobIsAbandoned(t *testing.T) {
	var jobs []string
	for i := range 100 {
		jobs = append(jobs, fmt.Sprintf("a/x/%d!", i))
	}

	ran := order(New(1, Unlimited), jobs...)
	for i := range 4 {
		if got := ran[i*(overtakesPerLoss+1)]; got != fmt.Sprintf("a/x/%d!", i) {
			t.Errorf("round %d begins with %s, want the oldest job", i, got)
		}
	}
}

func TestACallerFillsOnlyItsOwnPlaces(t *testing.T) {
	s := New(1, 1)
	first := s.Join("a", "x", 2)
	if s.Join("a", "x", 2) == nil || s.Join("a", "x", 2) != nil || s.Join("a", "y", 2) == nil {
		t.Fatal("want two places for each caller")
	}

	first.Leave()
	if s.Join("a", "x", 2) == nil {
		t.Error("a place was not given back")
	}
}

// Whatever joins and leaves, as many jobs run as the limits allow, and nothing is left behind.
func TestLimitsAreUsedAndKept(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		total, perQueue := rapid.IntRange(1, 5).Draw(t, "total"), rapid.IntRange(1, 3).Draw(t, "perQueue")
		s, names := New(total, perQueue), rapid.SampledFrom([]string{"a", "b", "c"})
		var turns []*Turn
		queueOf := map[*Turn]string{}
		for _, step := range rapid.SliceOf(rapid.IntRange(-20, 10)).Draw(t, "steps") {
			if step >= 0 && step < len(turns) {
				turns[step].end(step % 2 * overtakesPerLoss)
				turns = slices.Delete(turns, step, step+1)
			} else {
				queue := names.Draw(t, "queue")
				turns = append(turns, s.Join(queue, names.Draw(t, "caller"), Unlimited))
				queueOf[turns[len(turns)-1]] = queue
			}

			jobs, running := map[string]int{}, map[string]int{}
			for _, turn := range turns {
				jobs[queueOf[turn]]++
				if turn.Started() {
					running[queueOf[turn]]++
				}
			}

			got, want := 0, 0
			for queue, n := range jobs {
				got, want = got+running[queue], want+min(n, perQueue)
				if running[queue] > perQueue || !s.Busy(queue) {
					t.Fatalf("%d jobs of %s run; busy is %t", running[queue], queue, s.Busy(queue))
				}
			}
			if got != min(want, total) {
				t.Fatalf("%d jobs run, want %d", got, min(want, total))
			}
		}

		for _, turn := range turns {
			turn.Leave()
		}
		if len(s.groups) > 0 || s.root.members.Len() > 0 {
			t.Fatalf("%d groups are left", len(s.groups))
		}
	})
}

package integration

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/server/offline"
)

const wholeDay = 24 * time.Hour

// startAlone starts a cluster of one node, which keeps its leadership however loaded the machine is.
func startAlone(t *testing.T) *scheduled {
	t.Parallel()
	return startScheduledOf(t, 1, func(int, *config.Node) {})
}

// setClocks offsets all wall clocks by the given duration.
func (s *scheduled) setClocks(by time.Duration) {
	for _, c := range s.clocks {
		c.by.Store(int64(by))
	}
}

// jumpBack calls setClocks and waits until the nodes use the new time. Nothing expires after a backward jump, so it
// need not wait for a scheduler run.
func (s *scheduled) jumpBack(by time.Duration) {
	s.t.Helper()
	s.setClocks(by)
	s.waitClocksFollowed()
}

// jump calls setClocks and waits until the nodes use the new time.
func (s *scheduled) jump(by time.Duration) {
	s.t.Helper()
	s.setClocks(by)
	s.waitClocksSynced()
}

// pass simulates real elapsed time: the boot clocks advance, too.
func (s *scheduled) pass(d time.Duration) {
	s.t.Helper()
	s.passed.Add(int64(d))
	s.waitClocksSynced()
}

// waitClocksSynced waits until every node uses the clocks' time and the leader's scheduler has had a run to record it.
func (s *scheduled) waitClocksSynced() {
	s.t.Helper()
	s.waitClocksFollowed()
	s.waitSchedulerRun()
}

func (s *scheduled) waitClocksFollowed() {
	s.t.Helper()
	s.Eventually(30*time.Second, "the cluster to follow its clocks", func(ctx context.Context) error {
		for _, n := range s.Nodes {
			a, err := n.Client().Release(ctx, &ceremony.ReleaseRequest{DryRun: true})
			if err != nil {
				return err
			}
			if off := a.Now.Sub(s.clocks[0].Wall()); off.Abs() > time.Minute {
				return fmt.Errorf("%s is off by %v", n.Name, off)
			}
		}
		return nil
	})
}

// waitSchedulerRun waits until the scheduler has run a task that became due just now, and therefore any other task that
// it is allowed to run.
func (s *scheduled) waitSchedulerRun() {
	s.t.Helper()
	s.tickAfter(s.clocks[0].Wall, 500*time.Millisecond)
}

// createPendingDeletion creates a key that is scheduled for deletion in 7 days.
func (s *scheduled) createPendingDeletion(name string) string {
	s.t.Helper()
	id, week := createKey(s.t, s.Client(), name), 7
	q := &kms.ScheduleKeyDeletionRequest{KeyID: id, PendingWindowInDays: &week}
	if _, err := s.Client().ScheduleKeyDeletion(background(s.t), q); err != nil {
		s.t.Fatal(err)
	}
	return id
}

func (s *scheduled) exists(id string) bool {
	s.t.Helper()
	_, err := s.Client().DescribeKey(background(s.t), &kms.DescribeKeyRequest{KeyID: id})
	if err != nil && kms.CodeOf(err) != kms.CodeNotFound {
		s.t.Fatal(err)
	}
	return err == nil
}

func (s *scheduled) awaitDestroyed(id string) {
	s.t.Helper()
	s.Eventually(30*time.Second, "the destruction of a key", func(context.Context) error {
		if s.exists(id) {
			return fmt.Errorf("%s is still there", id)
		}
		return nil
	})
}

// warns checks that the first node's health warning contains want, or mentions no release if want is "".
func (s *scheduled) warns(want string) {
	s.t.Helper()
	h, err := s.Nodes[0].Client().Health(background(s.t))
	if err != nil || !strings.Contains(h.Warning, want) ||
		strings.Contains(h.Warning, "snapshot release") != (want != "") {
		s.t.Fatalf("health does not say %q: %+v, %v", want, h, err)
	}
}

func (s *scheduled) release(q ceremony.ReleaseRequest) *ceremony.ReleaseAnswer {
	s.t.Helper()
	a, err := s.Client().Release(background(s.t), &q)
	if err != nil {
		s.t.Fatal(err)
	}
	return a
}

// restart stops all nodes, calls meanwhile, and starts them again.
func (s *scheduled) restart(meanwhile func()) {
	s.t.Helper()
	s.Stop()
	meanwhile()
	for _, n := range s.Nodes {
		n.Start()
	}
	s.Unseal()
}

// TestDeletionsAreHeld checks that keys are kept until an operator agrees whenever the cluster did not observe the
// waiting period pass.
func TestDeletionsAreHeld(t *testing.T) {
	t.Parallel()
	const gap = "the clocks jumped or the cluster was off"
	for name, tt := range map[string]struct {
		slip func(*scheduled)
		says string
	}{
		"the clocks jump": {func(s *scheduled) { s.jump(8 * wholeDay) }, gap},
		"switched off": {func(s *scheduled) {
			s.restart(func() { s.passed.Add(int64(8 * wholeDay)) })
			s.waitClocksSynced()
		}, gap},
		"suspended": {func(s *scheduled) {
			s.restart(func() { s.suspends = true })
			s.waitClocksSynced()
			s.pass(8 * wholeDay)
		}, gap},
		"sealed": {func(s *scheduled) {
			if _, err := s.Client().Seal(background(s.t), &kms.SealRequest{Cluster: true}); err != nil {
				s.t.Fatal(err)
			}
			before, err := s.Client().Health(background(s.t))
			check(s.t, err)
			s.passed.Add(int64(8 * wholeDay))
			s.Eventually(30*time.Second, "a checkpoint by the sealed leader", func(ctx context.Context) error {
				if h, err := s.Client().Health(ctx); err != nil || h.AppliedIndex == before.AppliedIndex {
					return notYet("%+v, %v", h, err)
				}
				return nil
			})
			s.Unseal()
			s.waitClocksSynced()
		}, gap},
		"recovered": {func(s *scheduled) {
			s.restart(func() {
				if _, _, err := offline.Recover(s.Nodes[0].DataDir(), true); err != nil {
					s.t.Fatal(err)
				}
			})
			s.pass(8 * wholeDay)
		}, "was recovered"},
	} {
		t.Run(name, func(t *testing.T) {
			s := startAlone(t)
			kept, doomed := s.createPendingDeletion("kept"), s.createPendingDeletion("doomed")
			tt.slip(s)
			s.warns(tt.says)
			both := s.release(ceremony.ReleaseRequest{})
			if both.Released || both.Passed != 2 {
				t.Fatalf("a release that did not agree: %+v", both)
			}
			if _, err := s.Client().CancelKeyDeletion(background(t), &kms.KeyRequest{KeyID: kept}); err != nil {
				t.Fatal(err)
			}
			one := s.release(ceremony.ReleaseRequest{Agreed: both.List})
			if one.Released || len(one.Keys) != 1 || !strings.HasSuffix(one.Keys[0].ARN, doomed) {
				t.Fatalf("a release that agreed to another list: %+v", one)
			}
			s.release(ceremony.ReleaseRequest{Agreed: one.List})
			s.awaitDestroyed(doomed)
			s.warns("")
			if !s.exists(kept) {
				t.Error("the key whose deletion was cancelled is gone")
			}
		})
	}
}

// TestDeletionIsWaitedOut checks that a clock jump that does not reach the deletion date does not shorten the wait, and
// needs no operator.
func TestDeletionIsWaitedOut(t *testing.T) {
	s := startAlone(t)
	doomed := s.createPendingDeletion("doomed")
	s.jump(6 * wholeDay)
	s.warns("")
	s.pass(6 * wholeDay)
	if !s.exists(doomed) {
		t.Fatal("the key is gone after 6 days")
	}
	s.pass(wholeDay + time.Hour)
	s.awaitDestroyed(doomed)
}

func TestDeletionScheduledWhileClocksAreBehind(t *testing.T) {
	s := startAlone(t)
	doomed := s.createPendingDeletion("doomed")
	s.jumpBack(-8 * wholeDay)
	s.Eventually(30*time.Second, "a date by the wrong clocks", func(ctx context.Context) error {
		if _, err := s.Client().CancelKeyDeletion(ctx, &kms.KeyRequest{KeyID: doomed}); err != nil {
			return err
		}
		q := &kms.ScheduleKeyDeletionRequest{KeyID: doomed, PendingWindowInDays: new(7)}
		a, err := s.Client().ScheduleKeyDeletion(ctx, q)
		if err == nil && a.Key.DeletionDate.After(time.Now()) {
			err = fmt.Errorf("it is %v", a.Key.DeletionDate)
		}
		return err
	})
	s.jump(0)
	if !s.exists(doomed) {
		t.Fatal("the key is gone")
	}
	s.warns("deletions of keys are held (1)")
}

func TestClocksComeBack(t *testing.T) {
	t.Parallel()
	s := startScheduled(t, nil)
	ctx, cl := background(t), s.Client()
	session := func() (*client.Client, time.Time) {
		a, err := cl.GetSessionToken(ctx, &kms.GetSessionTokenRequest{DurationSeconds: new(900)})
		if err != nil {
			t.Fatal(err)
		}
		return s.Nodes[0].ClientWith(client.Config{AccessKeyID: a.AccessKeyID,
			SecretAccessKey: string(a.SecretAccessKey), SessionToken: string(a.SessionToken)}), a.Expiration
	}
	doomed := s.createPendingDeletion("doomed")
	s.jump(8 * wholeDay)
	ahead, _ := session()
	s.jumpBack(0)
	s.warns("time is 8 days ahead")
	if _, err := ahead.GetCallerIdentity(ctx); kms.CodeOf(err) != kms.CodeUnauthenticated {
		t.Errorf("a session that is dated next week: %v", err)
	}
	now, until := session()
	if _, err := now.GetCallerIdentity(ctx); err != nil || time.Until(until) > 16*time.Minute {
		t.Errorf("a session of 15 minutes ends at %v: %v", until, err)
	}
	if a := s.release(ceremony.ReleaseRequest{}); !a.Released || !a.SetBack || a.Held != 1 || a.Passed != 0 {
		t.Fatalf("%+v", a)
	}
	s.waitSchedulerRun()
	s.warns("")
	if !s.exists(doomed) {
		t.Fatal("the key is gone")
	}
}

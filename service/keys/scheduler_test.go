package keys_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/keys"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// TestDueIsDoneOnce checks that due work is done exactly once, however many nodes attempt it at the same time, and
// whether or not they learn the outcome.
func TestDueIsDoneOnce(t *testing.T) {
	for name, run := range map[string]func(t *testing.T, p *servicetest.Pair, c servicetest.ScheduledTasks) (
		uncertain int, nodes []*servicetest.Node){
		"by one node": func(t *testing.T, p *servicetest.Pair, _ servicetest.ScheduledTasks) (int,
			[]*servicetest.Node) {
			p.MustRunDue(t, p.Node, p.Node)
			return 0, nil
		},
		"one node after the other, which lags": func(t *testing.T, p *servicetest.Pair, _ servicetest.ScheduledTasks) (
			int, []*servicetest.Node) {
			p.Second.Lag(true)
			p.MustRunDue(t)
			if err := p.Second.RunDue(t.Context()); err != nil {
				t.Errorf("the node that lags: %v", err)
			}
			p.Second.Lag(false)
			return 0, nil
		},
		"two nodes at the same moment": func(t *testing.T, p *servicetest.Pair, _ servicetest.ScheduledTasks) (
			int, []*servicetest.Node) {
			// Both nodes have decided before the first one proposes.
			var met sync.WaitGroup
			met.Add(2)
			for _, n := range []*servicetest.Node{p.Node, p.Second} {
				n.Lag(true)
				var once sync.Once
				n.SetFaults(servicetest.Faults{BeforePropose: func(
					*fsm.Txn) {
					once.Do(func() { met.Done(); met.Wait() })
				}})
			}
			var both sync.WaitGroup
			for _, n := range []*servicetest.Node{p.Node, p.Second} {
				both.Go(func() {
					if err := n.RunDue(t.Context()); err != nil {
						t.Errorf("%s: %v", n.Name, err)
					}
				})
			}
			both.Wait()
			return 0, nil
		},
		"a node that does not learn it, then another": func(t *testing.T, p *servicetest.Pair,
			_ servicetest.ScheduledTasks) (
			int, []*servicetest.Node) {
			p.SetFaults(servicetest.Faults{AfterPropose: func(*fsm.Txn) error {
				return kms.Errorf(kms.CodeOutcomeUnknown, "The test loses the answer.")
			}})
			servicetest.Want(t, "the first", p.RunDue(t.Context()), kms.CodeOutcomeUnknown)
			p.SetFaults(servicetest.Faults{})
			p.MustRunDue(t, p.Second, p.Node)
			return 3, nil
		},
		"a node that is sealed, then another": func(t *testing.T, p *servicetest.Pair, _ servicetest.ScheduledTasks) (
			int, []*servicetest.Node) {
			p.Second.Catalog.Seal()
			if err := p.Second.RunDue(t.Context()); err != nil && kms.CodeOf(err) != kms.CodeSealed {
				t.Errorf("a sealed node: %v", err)
			}
			p.MustRunDue(t)
			p.Second.Unseal()
			p.MustRunDue(t, p.Second)
			return 0, nil
		},
		"a node that is sealed in the middle": func(t *testing.T, p *servicetest.Pair, _ servicetest.ScheduledTasks) (
			int, []*servicetest.Node) {
			var once sync.Once
			sealed := make(chan struct{})
			p.SetFaults(servicetest.Faults{Propose: func(*fsm.Txn) error {
				once.Do(func() { go func() { p.Catalog.Seal(); close(sealed) }() })
				return kms.Errorf(kms.CodeNoQuorum, "The test stops it.")
			}})
			if err := p.RunDue(t.Context()); err == nil {
				t.Error("what failed is said to be done")
			}
			p.SetFaults(servicetest.Faults{})
			<-sealed
			p.MustRunDue(t, p.Second)
			p.Unseal()
			p.MustRunDue(t)
			return 0, nil
		},
		"a new node from the log": func(t *testing.T, p *servicetest.Pair, _ servicetest.ScheduledTasks) (
			int, []*servicetest.Node) {
			third := p.Cluster.Node(servicetest.TwoRegions)
			p.MustRunDue(t, third, p.Node)
			fourth := p.Cluster.Node(servicetest.TwoRegions)
			p.MustRunDue(t, fourth)
			return 0, []*servicetest.Node{third, fourth}
		},
		"a clock that jumps, until a majority agrees": func(t *testing.T, p *servicetest.Pair,
			c servicetest.ScheduledTasks) (
			int, []*servicetest.Node) {
			for _, n := range []*servicetest.Node{p.Node, p.Second} {
				n.SetFaults(servicetest.Faults{Due: func(int64) bool { return false }})
			}
			p.MustRunDue(t, p.Node, p.Second)
			c.WantNotDone(t, p.World, p.Node, p.Second)
			for _, n := range []*servicetest.Node{p.Node, p.Second} {
				n.SetFaults(servicetest.Faults{})
			}
			p.MustRunDue(t, p.Second, p.Node)
			return 0, nil
		},
		"while no quorum is there, then again": func(t *testing.T, p *servicetest.Pair, c servicetest.ScheduledTasks) (
			int, []*servicetest.Node) {
			p.SetFaults(servicetest.Faults{Propose: func(*fsm.Txn) error {
				return kms.Errorf(kms.CodeNoQuorum,
					"The test has no leader.")
			}})
			servicetest.Want(t, "without quorum", p.RunDue(t.Context()), kms.CodeNoQuorum)
			p.SetFaults(servicetest.Faults{})
			c.WantNotDone(t, p.World, p.Node, p.Second)
			p.MustRunDue(t)
			return 0, nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := servicetest.NewPair(t)
			c := p.NewScheduledTasks(t)
			p.MustRunDue(t, p.Node, p.Second)
			c.WantNotDone(t, p.World, p.Node, p.Second)
			p.Advance(100 * servicetest.Day)
			uncertain, more := run(t, p, c)
			p.SetFaults(servicetest.Faults{})
			p.Second.SetFaults(servicetest.Faults{})
			c.WantDone(t, p.World, uncertain, append(more, p.Node, p.Second)...)
		})
	}
}

// TestNothingIsDoneWithoutAudit checks that no scheduled work is done while audit records cannot be written, and that
// all of it is done once afterwards.
func TestNothingIsDoneWithoutAudit(t *testing.T) {
	p := servicetest.NewPair(t)
	c := p.NewScheduledTasks(t)
	p.Advance(100 * servicetest.Day)
	blocked := servicetest.Faults{Audit: func([]byte) error { return servicetest.ErrFault }}
	p.SetFaults(blocked)
	if _, err := p.Do(p.Alice, kms.OpGenerateRandom, &kms.GenerateRandomRequest{NumberOfBytes: new(1)}); err == nil {
		t.Fatal("the audit is not blocked")
	}
	before := p.State().Index()
	servicetest.Want(t, "without audit", p.RunDue(t.Context()), kms.CodeAuditBlocked)
	if p.State().Index() != before {
		t.Error("something was written")
	}
	p.SetFaults(servicetest.Faults{})
	c.WantNotDone(t, p.World, p.Node, p.Second)
	p.MustRunDue(t, p.Node)
	p.MustRunDue(t, p.Second)
	c.WantDone(t, p.World, 0, p.Node, p.Second)
}

// TestAFailingKeyStopsNobody checks that a failing key does not block the other keys, whatever its position in the
// queue.
func TestAFailingKeyStopsNobody(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	keys := make([]string, 5)
	for i := range keys {
		keys[i] = w.CreateKey(w.Alice)
		w.ScheduleDeletion(t, keys[i], 7)
	}
	w.Advance(8 * servicetest.Day)
	for bad := range keys[:2] { // The failing key is the earliest of the remaining keys.
		ids := w.Catalog.View().IDs()
		ref := ids.Key(servicetest.AliceScope, keys[bad])
		w.SetFaults(servicetest.Faults{Propose: func(txn *fsm.Txn) error {
			for _, one := range txn.Writes {
				if one.Kind == ref.Kind && one.ID == ref.ID {
					return kms.Errorf(kms.CodeInternal, "The test refuses this key.")
				}
			}
			return nil
		}})
		servicetest.Want(t, "RunDue", w.RunDue(t.Context()), kms.CodeInternal)
		for i, key := range keys {
			if (servicetest.KeyOn(t, w.Node, key) != nil) != (i == bad) {
				t.Errorf("while %d fails, %d is there: %v", bad, i, i != bad)
			}
		}
		if bad == 0 {
			w.SetFaults(servicetest.Faults{})
			w.MustRunDue(t)
			for i := range keys {
				keys[i] = w.CreateKey(w.Alice)
				w.ScheduleDeletion(t, keys[i], 7)
			}
			w.Advance(8 * servicetest.Day)
		}
	}
}

// TestRunDueEndsWithItsContext checks that a run stops when its context ends, and leaves the remaining work for the
// next run.
func TestRunDueEndsWithItsContext(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	c := w.NewScheduledTasks(t)
	w.Advance(100 * servicetest.Day)
	ctx, cancel := context.WithCancel(t.Context())
	w.SetFaults(servicetest.Faults{BeforePropose: func(*fsm.Txn) { cancel() }})
	if err := w.RunDue(ctx); err == nil {
		t.Error("an ended run says that all is done")
	}
	w.SetFaults(servicetest.Faults{})
	w.MustRunDue(t)
	if servicetest.KeyOn(t, w.Node, c.Destroy) != nil || len(servicetest.KeyOn(t, w.Node, c.Rotate).Materials) != 2 {
		t.Error("the rest was not done")
	}
}

// TestWhatIsNotDueAnyMore checks that the scheduler re-examines a key that changes while it decides, and skips work
// that is no longer due.
func TestWhatIsNotDueAnyMore(t *testing.T) {
	for name, row := range map[string]struct {
		op    *kms.Operation
		state kms.KeyState
	}{"disabled": {kms.OpDisableKey, kms.StateDisabled}, "rotation disabled": {kms.OpDisableKeyRotation, kms.StateEnabled}, "to be deleted": {kms.OpScheduleKeyDeletion, kms.StatePendingDeletion}} {
		t.Run(name, func(t *testing.T) {
			p := servicetest.NewPair(t)
			key := p.CreateKey(p.Alice)
			p.Must(t, p.Alice, kms.OpEnableKeyRotation, &kms.EnableKeyRotationRequest{KeyID: key,
				RotationPeriodInDays: new(90)})
			p.Advance(92 * servicetest.Day)
			var once sync.Once
			p.SetFaults(servicetest.Faults{BeforePropose: func(*fsm.Txn) {
				once.Do(func() {
					p.On(t, row.op,
						servicetest.ValidRequests[row.op].Request(&servicetest.Subject{Name: key}))
				})
			}})
			p.MustRunDue(t)
			if k := servicetest.KeyOn(t, p.Node, key); len(k.Materials) != 1 || k.State != row.state {
				t.Errorf("%d materials, %s", len(k.Materials), k.State)
			}
			if all, _ := servicetest.CountAudited("RotateKey", key, p.Node, p.Second); all != 0 {
				t.Errorf("%d audit records", all)
			}
		})
	}
}

// TestScheduledWorkIsAudited checks that the audit records of scheduled work name the actor and the affected account.
func TestScheduledWorkIsAudited(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	c := w.NewScheduledTasks(t)
	w.Advance(100 * servicetest.Day)
	w.MustRunDue(t)
	for event, key := range c.Events() {
		found := false
		for _, r := range w.Records() {
			if r["eventName"] != event {
				continue
			}
			found = true
			if at, err := time.Parse(time.RFC3339Nano, r["eventTime"].(string)); err != nil || at.IsZero() {
				t.Errorf("%s: the time is %v", event, r["eventTime"])
			}
			if r["recipientAccountId"] != servicetest.AliceID || r["awsRegion"] != servicetest.FirstRegion ||
				r["readOnly"] == true || r["eventID"] == "" {
				t.Errorf("%s of %s: %v", event, key, r)
			}
		}
		if !found {
			t.Errorf("%s has no record", event)
		}
	}
}

// TestAnUnreadableKeyStopsNobody checks that a key with a related record that cannot be decrypted does not block the
// other keys.
func TestAnUnreadableKeyStopsNobody(t *testing.T) {
	w := newWorld(t, servicetest.TwoRegions)
	bad, good := w.NewKey(t, w.Alice, servicetest.RegionalKey).KeyID, w.CreateKey(w.Alice)
	servicetest.PrepareReplica(t, w.World, w.Alice, &servicetest.Subject{ID: bad})
	for _, key := range []string{bad, good} { // The bad key is due first.
		w.Must(t, w.Alice, kms.OpEnableKeyRotation, &kms.EnableKeyRotationRequest{KeyID: key,
			RotationPeriodInDays: new(map[bool]int{true: 90, false: 100}[key == bad])})
	}
	v := w.Catalog.View()
	there := kms.Scope{Account: servicetest.AliceID, Region: servicetest.SecondRegion}
	replica, err := v.Key(there, servicetest.RawKeyID(t, bad))
	if err != nil {
		t.Fatal(err)
	}
	write, err := v.Put(v.IDs().Key(there, bad), &replica.Key)
	if err != nil {
		t.Fatal(err)
	}
	write.Body[len(write.Body)-1] ^= 1
	if o := w.Commit(&fsm.Txn{ID: servicetest.NewTxnID(), Event: "test.damaged", Based: w.State().LogTime(), Writes: []fsm.Write{write}}); o[0].Status != fsm.Applied {
		t.Fatal(o[0].Status)
	}
	w.Advance(200 * servicetest.Day)
	if err := w.RunDue(t.Context()); err == nil {
		t.Error("what failed is said to be done")
	}
	if n := len(servicetest.KeyOn(t, w.Node, good).Materials); n != 2 {
		t.Errorf("the good key has %d materials", n)
	}
	if n := len(servicetest.KeyOn(t, w.Node, bad).Materials); n != 1 {
		t.Errorf("the bad key has %d materials", n)
	}
}

// TestRSARotationsHoldUpNobody checks that an account with more RSA rotations than fit into a pass delays neither other
// kinds of work nor another account's RSA rotation.
func TestRSARotationsHoldUpNobody(t *testing.T) {
	w, _ := servicetest.AliceWorld(t, servicetest.Options{})
	owners := []servicetest.Credentials{w.Alice, w.Alice, w.Bob, w.Bob}
	var ids []string
	for i, who := range owners {
		q := &kms.CreateKeyRequest{KeySpec: kms.RSA2048, KeyUsage: kms.SignVerify}
		if i == 3 {
			q = &kms.CreateKeyRequest{}
		}
		ids = append(ids, w.NewKey(t, who, q).KeyID)
		w.Must(t, who, kms.OpEnableKeyRotation, &keys.TransitScheduleRequest{KeyID: ids[i], Period: time.Hour})
		w.Advance(time.Minute) // This exceeds the jitter, so the keys come due in this order.
	}
	w.Advance(time.Hour)
	w.SetFaults(servicetest.Faults{BeforePropose: func(*fsm.Txn) { w.Advance(6 * time.Second) }})
	for _, want := range [][4]int{{2, 1, 2, 2}, {2, 2, 2, 2}} {
		if err := w.RunDue(t.Context()); err != nil {
			t.Fatal(err)
		}
		var got [4]int
		for i, who := range owners {
			a := w.Must(t, who, kms.OpDescribeKey, &keys.TransitDescribeRequest{KeyID: ids[i]})
			got[i] = len(a.(*keys.TransitKey).Materials)
		}
		if got != want {
			t.Errorf("the keys have %v versions, want %v", got, want)
		}
	}
}

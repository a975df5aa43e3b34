package operator_test

import (
	"errors"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func discardWith(made *ceremony.RekeyAnswer) *ceremony.KeySharesRequest {
	return &ceremony.KeySharesRequest{KeyShares: made.Shares, DiscardOldKeyring: true}
}

// tombstones returns what a merge reads of each tombstone.
func (c *rekeying) tombstones(t *testing.T) map[fsm.Ref][]any {
	all := map[fsm.Ref][]any{}
	for _, kind := range fsm.Kinds() {
		for _, id := range c.State().Deleted(kind) {
			ref := fsm.Ref{Kind: kind, ID: id}
			r, _ := c.State().GetAny(kind, id)
			body, err := c.Catalog.View().Open(ref)
			if !r.Bare() {
				servicetest.Want(t, ref.String(), err, "")
			}
			all[ref] = []any{r.Revision, r.Stamp, r.Scopes, body}
		}
	}
	return all
}

// The leader stops before or after each transaction, and the next one continues.
func TestDiscardSurvivesInterruptions(t *testing.T) {
	c := newRekeying(t)
	deleteAlias := func(name string) {
		c.Must(t, c.Alice, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: name, TargetKeyID: c.key})
		c.Must(t, c.Alice, kms.OpDeleteAlias, &kms.DeleteAliasRequest{AliasName: name})
	}
	deleteAlias("alias/loses-its-body")
	for range 70 {
		c.Advance(time.Minute)
		c.CreateKey(c.Alice)
	}
	deleteAlias("alias/keeps-its-body")
	c.Must(t, c.Root, kms.OpRekeyFinish, discardWith(c.begin(t, false)))
	records, tombstones := c.bodies(t), c.tombstones(t)
	if s := c.status(t); s.OldKeys.Records != uint64(len(records)+len(tombstones)) || s.Discard.DroppedAt != nil {
		t.Fatalf("%+v, %+v", s.OldKeys, s.Discard)
	}
	nodes, cut := []*servicetest.Node{c.second, c.third, c.Node}, errors.New("the power is cut")
	for i := 0; c.State().Discard().Pending(); i++ {
		if i == 30 {
			t.Fatalf("%+v", c.status(t).OldKeys)
		}
		n, f := nodes[i%len(nodes)], servicetest.Faults{Propose: func(*fsm.Txn) error { return cut }}
		if i%2 == 1 {
			f = servicetest.Faults{AfterPropose: func(*fsm.Txn) error { return cut }}
		}
		c.Advance(time.Second)
		servicetest.Want(t, n.Name, n.CatchUp(t.Context()), "")
		n.SetFaults(f)
		if err := n.Reseal(t.Context()); !errors.Is(err, cut) {
			t.Fatal(err)
		}
		n.SetFaults(servicetest.Faults{})
	}
	for _, n := range nodes {
		servicetest.Want(t, n.Name, n.CatchUp(t.Context()), "")
		if c.decryptsOn(t, n); n.Catalog.View().Barrier().OldestTerm() != 2 {
			t.Errorf("%s has the old keys", n.Name)
		}
	}
	if !reflect.DeepEqual(c.bodies(t), records) || !reflect.DeepEqual(c.tombstones(t), tombstones) {
		t.Error("a record or tombstone has changed")
	}
}

func TestDiscardWaitsForEveryNode(t *testing.T) {
	c := newRekeying(t)
	made := c.begin(t, false)
	c.Must(t, c.Root, kms.OpRekeyFinish, discardWith(made))
	reseal := func() { servicetest.Want(t, "reseal", c.Reseal(t.Context()), "") }
	reseal()
	reseal()
	for _, n := range []*servicetest.Node{c.second, c.third} { // A node without the new keys cannot read the query.
		servicetest.Want(t, n.Name, n.CatchUp(t.Context()), "")
	}
	erased := servicetest.Faults{Copies: ceremony.Copies{Erased: c.State().Discard().Began}}
	c.SetFaults(erased)
	c.second.SetFaults(erased)
	rejoined := erased
	rejoined.Copies.Former = []ceremony.FormerState{{Since: kms.Time(c.Now())}}
	for _, third := range []servicetest.Faults{{}, rejoined} {
		c.third.SetFaults(third)
		reseal()
		if s := c.status(t).Discard; s.Done || s.Overdue || !reflect.DeepEqual(s.WaitingFor, []string{c.third.Name}) {
			t.Fatalf("%+v", s)
		}
	}
	c.third.SetFaults(erased)

	failedOver, gone := erased, []string{"gone"}
	failedOver.Sites = &kms.SitesAnswer{Sites: []kms.Site{{LeftBehind: gone}}}
	for _, n := range []*servicetest.Node{c.Node, c.second, c.third} {
		n.SetFaults(failedOver)
	}
	reseal()
	if s := c.status(t).Discard; s.Done || !slices.Equal(s.WaitingFor, gone) || !slices.Equal(s.LeftBehind, gone) {
		t.Fatalf("got %+v, want it to wait for the node that was left behind", s)
	}

	c.SetFaults(erased)
	reseal()
	c.third.SetFaults(servicetest.Faults{})
	if s := c.status(t).Discard; !s.Done || s.WaitingFor != nil {
		t.Fatalf("a later outage has undone it: %+v", s)
	}
	again := c.Must(t, c.Root, kms.OpRekey, &ceremony.RekeyRequest{Shares: 3, Threshold: 2, KeyShares: made.Shares})
	pending := c.status(t).Discard
	c.Must(t, c.Root, kms.OpRekeyFinish, finishWith(again.(*ceremony.RekeyAnswer).Shares...))
	if pending != nil || c.status(t).Discard != nil {
		t.Error("a plain rekey seems to have discarded its keyring")
	}
}

func TestDiscardEndsTokens(t *testing.T) {
	for _, discard := range []bool{false, true} {
		c := newRekeying(t)
		s := c.Must(t, c.Alice, kms.OpGetSessionToken, &kms.GetSessionTokenRequest{}).(*kms.SessionTokenAnswer)
		before := c.Catalog.View()
		if _, ok := before.Session(string(s.SessionToken)); !ok { // That also caches it.
			t.Fatal("the session is not valid")
		}
		q := discardWith(c.begin(t, false))
		q.DiscardOldKeyring = discard
		c.Must(t, c.Root, kms.OpRekeyFinish, q)
		if _, ok := c.Catalog.View().Session(string(s.SessionToken)); ok == discard {
			t.Errorf("discard %t: the session is valid: %t", discard, ok)
		}
		// A request that began before the rekey.
		if token, err := before.SealToken("test", nil, nil); err != nil || seal.TokenTerm(token) != 1 {
			t.Errorf("an old session can obtain a token under the new keys: %v", err)
		}
	}
}

func TestDiscardRefusals(t *testing.T) {
	for name, prepare := range map[string]func(*rekeying){
		"shares only": func(*rekeying) {},
		"unmerged": func(c *rekeying) {
			c.SetFaults(servicetest.Faults{Sites: &kms.SitesAnswer{Sites: []kms.Site{{Unmerged: []string{"a"}}}}})
		},
		"unreadable": func(c *rekeying) {
			c.Commit(&fsm.Txn{ID: servicetest.NewTxnID(), Event: "test", Based: c.Now(), Writes: []fsm.Write{{
				Kind: fsm.KindMaterial, ID: "damaged", Revision: 1, Term: 1, Body: []byte("damaged")}}})
			servicetest.Want(t, "catching up", c.CatchUp(t.Context()), "")
		},
	} {
		c := newRekeying(t)
		made := c.begin(t, name == "shares only")
		prepare(c)
		_, err := c.Do(c.Root, kms.OpRekeyFinish, discardWith(made))
		servicetest.Want(t, name, err, kms.CodeConflict)
		c.Must(t, c.Root, kms.OpRekeyFinish, finishWith(made.Shares...))
	}
}

func TestOverdueDiscardAllowsAnotherRekey(t *testing.T) {
	c := newRekeying(t)
	made := c.begin(t, false)
	c.Must(t, c.Root, kms.OpRekeyFinish, discardWith(made))
	again := &ceremony.RekeyRequest{Shares: 3, Threshold: 2, KeyShares: made.Shares}
	_, err := c.Do(c.Root, kms.OpRekey, again)
	servicetest.Want(t, "a rekey would keep the old keys", err, kms.CodeConflict)
	if c.Advance(time.Hour); !c.status(t).Discard.Overdue {
		t.Error("it is not overdue")
	}
	made = c.Must(t, c.Root, kms.OpRekey, again).(*ceremony.RekeyAnswer)
	_, err = c.Do(c.Root, kms.OpRekeyFinish, finishWith(made.Shares...))
	servicetest.Want(t, "without the flag", err, kms.CodeConflict)
	c.Must(t, c.Root, kms.OpRekeyFinish, discardWith(made))
	if c.status(t).Discard.Overdue {
		t.Error("it is still overdue")
	}
}

func TestDiscardLeavesHalfOfTheTimeToOtherWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRekeying(t)
		for range 70 {
			c.CreateKey(c.Alice)
		}
		c.Must(t, c.Root, kms.OpRekeyFinish, discardWith(c.begin(t, false)))
		const commit = 200 * time.Millisecond
		var busy time.Duration
		c.SetFaults(servicetest.Faults{Propose: func(*fsm.Txn) error {
			busy += commit
			<-time.After(commit)
			return nil
		}})

		began := time.Now()
		servicetest.Want(t, "reseal", c.Reseal(t.Context()), "")
		if got, want := time.Since(began), 2*busy-commit; got != want || busy < 3*commit {
			t.Errorf("got %v for %v of commits, want %v", got, busy, want)
		}
	})
}

package operator_test

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// replace cancels the pending rekey on the second node, and begins another.
func (c *rekeying) replace(t *testing.T) *ceremony.RekeyAnswer {
	t.Helper()
	_, err := c.second.Do(c.Root, kms.OpRekeyCancel, &kms.Empty{})
	servicetest.Want(t, "cancel", err, "")
	answer, err := c.second.Do(c.Root, kms.OpRekey,
		&ceremony.RekeyRequest{Shares: 3, Threshold: 2, KeyShares: []kms.SensitiveString{c.KeyShare()}})
	servicetest.Want(t, "another rekey", err, "")
	return answer.(*ceremony.RekeyAnswer)
}

// laxCollector redeems every ticket for the shares of its rekey, whatever the terms.
type laxCollector struct {
	gate.Collector
	rekey *ceremony.RekeyAnswer
}

func (c *laxCollector) Redeem(context.Context, string, ceremony.Terms) ([]kms.SensitiveString, string, error) {
	return c.rekey.Shares, "test", nil
}

func (*laxCollector) Spend(context.Context, string) {}

// The members have loaded the keys of the first rekey, so finishing the second would seal them all.
func TestRekeyIsNotFinishedWithTheKeysOfAnother(t *testing.T) {
	c := newRekeying(t)
	collector := &laxCollector{rekey: c.begin(t, false)}
	c.Gate.Collector = collector
	c.SetFaults(servicetest.BeforeFirstProposal(func() { collector.rekey = c.replace(t) }))
	_, err := c.Do(c.Root, kms.OpRekeyFinish, finishWith(ceremony.TicketPrefix+"test"))
	if kms.CodeOf(err) != kms.CodeConflict || !strings.Contains(err.Error(), "Another rekey") {
		t.Fatalf("got %v, want a conflict with another rekey", err)
	}
	_, err = c.Do(c.Root, kms.OpRekeyFinish, finishWith(collector.rekey.Shares...))
	servicetest.Want(t, "a new request", err, "")
	c.decryptsOn(t, c.third)
}

func TestMemberLoadsNoKeysOfAReplacedRekey(t *testing.T) {
	c := newRekeying(t)
	log := servicetest.NewLogCapture()
	member := c.Cluster.Node(servicetest.Options{Logger: slog.New(log)})
	first := c.begin(t, false)
	c.SetFaults(servicetest.Faults{Isolated: sync.OnceValue(func() bool { // It runs before the members are asked.
		c.replace(t)
		servicetest.Want(t, "catch up", member.CatchUp(t.Context()), "")
		return false
	})})
	if _, err := c.Do(c.Root, kms.OpRekeyFinish, finishWith(first.Shares...)); err == nil {
		t.Error("the cancelled rekey was finished")
	}
	if lines := strings.Join(log.All(), "\n"); !strings.Contains(lines, "No such rekey is in progress") {
		t.Errorf("the member logged %q", lines)
	}
	c.decryptsOn(t, member)
}

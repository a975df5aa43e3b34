package collect

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

var testTerms = ceremony.RootAccessKeyTerms("000000000000")

// alone returns a collector without other members, and a list that records why its collections ended.
func alone(tb testing.TB) (*Collector, *[]string) {
	var ended []string
	c := New(Config{Node: "a", AllowUnlocked: true, Open: func() bool { return true },
		Others: func(context.Context) []string { return nil }, Leader: func() string { return "b" },
		Ended: func(_ ceremony.Collection, why string) { ended = append(ended, why) }})
	tb.Cleanup(func() { c.Wipe("the test ended") })
	return c, &ended
}

func submission(number int) *Submission {
	return &Submission{Terms: testTerms, Subject: "set", Threshold: 2,
		Shares: map[int]kms.SensitiveString{number: "share"}}
}

func submit(tb testing.TB, c *Collector, s *Submission) *ceremony.CollectAnswer {
	tb.Helper()
	answer, err := c.Submit(tb.Context(), s)
	if err != nil {
		tb.Fatal(err)
	}
	return answer
}

func TestTicketHoldsForItsTermsAndAnHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ended := alone(t)
		submit(t, c, submission(1))
		time.Sleep(Expiry - time.Second)
		ticket := string(submit(t, c, submission(2)).Ticket)
		time.Sleep(Expiry - time.Second)
		if _, _, err := c.Redeem(t.Context(), ticket, ceremony.ResetTerms("key")); kms.CodeOf(err) != kms.CodeConflict {
			t.Errorf("other terms: %v", err)
		}
		if shares, _, err := c.Redeem(t.Context(), ticket, testTerms); len(shares) != 2 {
			t.Errorf("its own terms: %d shares, %v", len(shares), err)
		}
		time.Sleep(2 * time.Second)
		_, _, err := c.Redeem(t.Context(), ticket, testTerms)
		if kms.CodeOf(err) != kms.CodeNotFound || !slices.Equal(*ended, []string{"expired"}) {
			t.Errorf("after an hour: %v, ended as %q", err, *ended)
		}
	})
}

func TestForeignSetsLeaveRoomForTheOwn(t *testing.T) {
	c, _ := alone(t)
	for i := range maxForeignCollections + 1 {
		s := submission(1)
		s.Subject, s.Source = string(rune('a'+i)), string(rune('a'+i))
		if _, err := c.Submit(t.Context(),
			s); (kms.CodeOf(err) == kms.CodeLimitExceeded) != (i == maxForeignCollections) {
			t.Errorf("set %d: %v", i, err)
		}
	}
	submit(t, c, submission(1))
}

// FuzzServe sends a call to a collector with a full collection. Without the ticket no call gets the shares.
func FuzzServe(f *testing.F) {
	for _, q := range []request{{List: true}, {Submit: submission(3)}, {Submit: &Submission{Threshold: -1}},
		{Cancel: "id@a"}, {Ticket: "ticket:x@a"}, {Ticket: "ticket:x@a", Terms: &testTerms}, {}} {
		payload, err := cbor.Marshal(q)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(payload)
	}
	f.Fuzz(func(t *testing.T, payload []byte) {
		c, _ := alone(t)
		submit(t, c, submission(1))
		submit(t, c, submission(2))
		answer, err := c.Serve(slices.Clone(payload))
		if err != nil {
			return
		}
		var r reply
		if err := cbor.Unmarshal(answer, &r); err != nil || len(r.Shares) > 0 {
			t.Fatalf("%d shares, %v", len(r.Shares), err)
		}
	})
}

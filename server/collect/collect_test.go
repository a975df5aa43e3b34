package collect

import (
	"bytes"
	"context"
	"errors"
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

// mockKeyring marks a message in place of encrypting it.
type mockKeyring struct{}

func (mockKeyring) InUse() bool { return true }

func (mockKeyring) Seal(aad, plain []byte) ([]byte, error) {
	return slices.Concat([]byte("!"), aad, plain), nil
}

func (mockKeyring) Open(aad, sealed []byte) ([]byte, error) {
	plain, ok := bytes.CutPrefix(sealed, slices.Concat([]byte("!"), aad))
	if !ok {
		return nil, errors.New("not sealed")
	}
	return bytes.Clone(plain), nil
}

func TestOnlyUnsealedMembersGetTicketsAndShares(t *testing.T) {
	holder, _ := alone(t)
	holder.cfg.Keyring = mockKeyring{}
	member := func(keys Keyring) *Collector {
		return New(Config{Node: "b", Keyring: keys, Open: func() bool { return false },
			Others: func(context.Context) []string { return []string{"a"} }, Leader: func() string { return "a" },
			Call: func(_ context.Context, _ string, q []byte) ([]byte, error) { return holder.Serve(bytes.Clone(q)) }})
	}
	unsealed, diskCopy := member(mockKeyring{}), member(nil)
	submit(t, unsealed, submission(1))
	ticket := string(submit(t, unsealed, submission(2)).Ticket)

	if answer, err := diskCopy.Submit(t.Context(), submission(3)); err == nil {
		t.Errorf("got %+v, want a refusal of an invented share", answer)
	}
	if shares, _, _ := diskCopy.Redeem(t.Context(), ticket, testTerms); shares != nil {
		t.Error("a member without the keyring got the shares")
	}
	if shares, _, err := unsealed.Redeem(t.Context(), ticket, testTerms); len(shares) != 2 {
		t.Errorf("got %d shares, %v, want 2", len(shares), err)
	}
}

//go:build long

package integration

import (
	"context"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/internal/testutil/effort"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// TestRekeyKilled kills the nodes at various times while a rekey is finishing. Afterwards exactly one of the two sets
// of shares must unseal them.
func TestRekeyKilled(t *testing.T) {
	t.Parallel()
	r := newRekeying(t)
	taken, times := 0, []time.Duration{20 * time.Millisecond, 300 * time.Millisecond, 0, 5 * time.Millisecond,
		80 * time.Millisecond}[:effort.Pick(2, 5)]
	for _, after := range times {
		answer, err := r.c.Client().Rekey(background(t),
			&ceremony.RekeyRequest{Shares: 5, Threshold: 3, KeyShares: secrets(r.c.Shares[:3])})
		check(t, err)
		var made []string
		for _, s := range answer.Shares {
			made = append(made, string(s))
		}
		ended := make(chan struct{})
		asked := r.c.Followers()[0].Client()
		go func() {
			defer close(ended)
			ctx, cancel := context.WithTimeout(background(t), 5*time.Second)
			defer cancel()
			// The outcome is checked below.
			_, _ = asked.RekeyFinish(ctx, &ceremony.KeySharesRequest{KeyShares: secrets(made[2:])})
		}()
		select {
		case <-ended:
		case <-time.After(after):
		}
		r.powerCut()
		<-ended
		if before, now := r.opens(r.c.Shares[0]), r.opens(made[0]); before == now {
			t.Fatalf("killed after %v: the old shares unseal: %v, and the new ones: %v", after, before, now)
		} else if now {
			taken++
			r.c.Shares = made
		}
		r.c.Unseal()
		r.decrypts()
		if s, err := r.c.Client().RekeyStatus(background(t)); err != nil {
			t.Fatal(err)
		} else if s.Pending != nil {
			check(t, r.c.Client().RekeyCancel(background(t)))
		}
	}
	t.Logf("%d of %d were finished", taken, len(times))
}

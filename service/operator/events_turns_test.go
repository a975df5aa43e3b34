package operator_test

import (
	"cmp"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/audit/index"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// busyTrail is a trail whose Search blocks until it is released.
type busyTrail struct{ let chan struct{} }

func (b *busyTrail) Search(context.Context, index.Query) (index.Page, error) {
	<-b.let
	return index.Page{}, nil
}

// Only a few lookups run at a time, and one caller cannot starve the others.
func TestEventsAreLookedUpInTurn(t *testing.T) { synctest.Test(t, testEventsAreLookedUpInTurn) }

func testEventsAreLookedUpInTurn(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	look := func(who servicetest.Credentials) error {
		_, err := w.Do(who, kms.OpLookupEvents, &kms.LookupEventsRequest{Limit: 1000})
		return err
	}
	carl := w.NewUser(t, "carl", servicetest.Permit("*", "*"))
	trail := &busyTrail{let: make(chan struct{})}
	w.Controls.Trail = trail
	const share, beyond = 64, 5 // one caller's share, and the number of extra requests
	greedy, other := make(chan error, share+beyond), make(chan error, 2)
	for range share + beyond {
		go func() { greedy <- look(w.Alice) }()
	}
	patience := time.After(time.Minute)
	for range beyond { // Only the extra requests can have finished.
		select {
		case err := <-greedy:
			servicetest.Want(t, "beyond the share", err, kms.CodeThrottled)
		case <-patience:
			close(trail.let)
			t.Fatal("a caller got more than its share")
		}
	}
	go func() { other <- look(w.Bob) }()
	go func() { other <- look(carl) }()
	synctest.Wait()
	close(trail.let)
	servicetest.Want(t, "another account or user", cmp.Or(<-other, <-other), "")
	for range share {
		servicetest.Want(t, "within the share", <-greedy, "")
	}
	servicetest.Want(t, "afterwards", look(w.Alice), "")
}

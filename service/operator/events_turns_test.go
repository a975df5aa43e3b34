package operator_test

import (
	"context"
	"testing"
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

// Only a few lookups run at a time, and one account cannot starve the others.
func TestEventsAreLookedUpInTurn(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	look := func(who servicetest.Credentials) error {
		_, err := w.Do(who, kms.OpLookupEvents, &kms.LookupEventsRequest{Limit: 1000})
		return err
	}
	trail := &busyTrail{let: make(chan struct{})}
	w.Trail = trail
	const share, beyond = 8, 5 // one account's share, and the number of extra requests
	greedy, other := make(chan error, share+beyond), make(chan error, 1)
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
			t.Fatal("an account got more than its share")
		}
	}
	go func() { other <- look(w.Bob) }()
	close(trail.let)
	servicetest.Want(t, "another account", <-other, "")
	for range share {
		servicetest.Want(t, "within the share", <-greedy, "")
	}
	servicetest.Want(t, "afterwards", look(w.Alice), "")
}

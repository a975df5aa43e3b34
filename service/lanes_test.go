package service_test

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// Concurrent changes to one key all succeed, through either node, whichever part of the key they change.
func TestChangesOfOneKeyGetThrough(t *testing.T) {
	p := servicetest.NewPair(t)
	key := p.CreateKey(p.Alice)
	const clients, changes = 8, 40
	var all sync.WaitGroup
	for c := range clients {
		n := []*servicetest.Node{p.Node, p.Second}[c%2]
		all.Go(func() {
			for i := range changes {
				var err error
				if tag := fmt.Sprint("c", c); i%2 == 0 {
					_, err = n.Do(p.Alice, kms.OpTagResource,
						&kms.TagResourceRequest{KeyID: key, Tags: map[string]string{tag: fmt.Sprint(i)}})
				} else {
					_, err = n.Do(p.Alice, kms.OpUpdateKeyDescription, &kms.UpdateKeyDescriptionRequest{KeyID: key,
						Description: tag})
				}
				if err != nil {
					t.Errorf("client %d, change %d: %v", c, i, err)
				}
			}
		})
	}
	all.Wait()
	tags := p.Must(t, p.Alice, kms.OpListResourceTags,
		&kms.KeyListRequest{KeyID: key}).(*kms.ListResourceTagsAnswer).Tags
	if len(tags) != clients {
		t.Errorf("%d tags of %d clients", len(tags), clients)
	}
}

// Changes that queue for one key while the cluster is unresponsive must not use up all of the node's request slots.
// Requests beyond a caller's share are refused at once, and a request that times out in the queue does not get a
// conflict error.
func TestFewWaitForOneKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, servicetest.Options{})
		key, others := w.CreateKey(w.Alice), w.CreateKey(w.Bob)
		change := func(who servicetest.Credentials, key string) error {
			_, err := w.Do(who, kms.OpTagResource, &kms.TagResourceRequest{KeyID: key, Tags: map[string]string{"a": "b"}})
			return err
		}
		hang, met := make(chan struct{}), false
		let := sync.OnceFunc(func() { close(hang) })
		defer let()
		w.SetFaults(servicetest.Faults{BeforePropose: func(*fsm.Txn) {
			if !met { // The first change hits a conflict, and so takes the lane.
				met = true
				w.TouchKey(t, key)
				return
			}
			<-hang
		}})
		first := make(chan error, 1)
		go func() { first <- change(w.Alice, key) }()
		synctest.Wait()
		const share, beyond = 1024, 5 // one caller's share, and the number of extra requests
		answers := make(chan error, share+beyond)
		for range share - 1 + beyond {
			go func() { answers <- change(w.Alice, key) }()
		}
		synctest.Wait()
		if len(answers) != beyond {
			t.Errorf("%d are turned away, want %d", len(answers), beyond)
		}
		for range len(answers) {
			servicetest.Want(t, "beyond the share", <-answers, kms.CodeThrottled)
		}
		time.Sleep(10 * time.Second) // This advances the synctest bubble's fake clock.
		synctest.Wait()
		for range share - 1 {
			servicetest.Want(t, "in vain", <-answers, kms.CodeUnavailable)
		}
		let()
		servicetest.Want(t, "the first", <-first, "")
		servicetest.Want(t, "another account", change(w.Bob, others), "")
		servicetest.Want(t, "afterwards", change(w.Alice, key), "")
	})
}

// Package autounseal unseals a node after its start, without people, by a provider that keeps a key for it. While the node is unsealed, it
// tests that this would work.
//
// It promises that key shares unseal the node at any time, also while a provider is asked, that nothing waits for a provider, and that a
// node which only key shares may unseal stays sealed.
package autounseal

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/internal/tick"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/seal/provider"
)

const (
	lookEvery  = time.Second     // by what is in memory
	askAgain   = 5 * time.Second // whether shares alone are to unseal
	firstRetry = time.Second
	lastRetry  = time.Minute
	testEvery  = 10 * time.Minute // that the node could unseal itself
	patience   = 30 * time.Second // with one attempt
)

// Node is what is to be unsealed.
type Node interface {
	// SealConfig returns the cluster's configuration and the epoch of its state. It is false until the node has heard of both from a leader.
	SealConfig() (c seal.Config, epoch uint64, known bool)
	Sealed() bool
	// SharesOnly reports whether an operator has sealed the node, or the cluster: shares alone unseal it then. It is not known before a majority was heard.
	SharesOnly(ctx context.Context) (only, known bool)
	// Open puts a barrier to use that the key called name gave for a configuration and an epoch; it refuses when others count, or shares alone, since.
	Open(ctx context.Context, c seal.Config, epoch uint64, b *seal.Barrier, name string) error
}

// Unsealer unseals one node. Its fields are set before Run.
type Unsealer struct {
	Node          Node
	Provider      provider.Provider
	At            string // the provider's address
	AllowUnlocked bool
	Logger        *slog.Logger

	seen   situation // owned by Run, as are those below
	due    time.Time // nothing is asked of the provider before
	failed int       // times in this situation

	mu    sync.Mutex
	state ceremony.AutoUnseal // guarded by mu
	needs []string            // guarded by mu: see Clusters
	why   string              // guarded by mu: what the log said last
}

// situation is what an attempt depends on: in another one it is made at once.
type situation struct {
	sealed bool
	config [32]byte
	epoch  uint64
}

// State says how it stands; "" when the node has no provider.
func (u *Unsealer) State() ceremony.AutoUnseal {
	if u == nil {
		return ""
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.state
}

// Clusters returns the ids of the clusters that have to be up for this node to unseal by itself, as far as it knows.
func (u *Unsealer) Clusters() []string {
	if u == nil {
		return nil
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.needs
}

// Run looks after the node until ctx ends.
func (u *Unsealer) Run(ctx context.Context) {
	u.note(ceremony.AutoUnsealWaiting, nil)
	for {
		u.look(ctx)
		select {
		case <-ctx.Done():
			return
		case <-tick.Next(lookEvery):
		}
	}
}

func (u *Unsealer) look(ctx context.Context) {
	c, epoch, known := u.Node.SealConfig()
	if !known {
		if u.Node.Sealed() {
			u.note(ceremony.AutoUnsealWaiting, nil)
		}
		return
	}
	if now := (situation{u.Node.Sealed(), c.MAC, epoch}); now != u.seen {
		u.seen, u.due, u.failed = now, time.Time{}, 0
	}
	if time.Now().Before(u.due) {
		return
	}
	if len(c.Wrappers) > 0 {
		only, known := u.Node.SharesOnly(ctx)
		if only || !known && u.seen.sealed {
			state := ceremony.AutoUnsealShares
			if !only {
				state = ceremony.AutoUnsealWaiting
			}
			u.note(state, nil)
			u.due = time.Now().Add(askAgain)
			return
		}
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	err := u.attempt(ctx, c, epoch)
	needs := u.Provider.Clusters(ctx)
	u.mu.Lock()
	u.needs = needs
	u.mu.Unlock()
	switch {
	case errors.Is(err, errNoWrapper):
		u.note(ceremony.AutoUnsealMissing, err)
	case err != nil:
		u.note(ceremony.AutoUnsealFailing, err)
	case slices.Contains(needs, hex.EncodeToString(c.ClusterID[:])):
		u.note(ceremony.AutoUnsealCycle, errCycle)
		u.seen.sealed = false
	default:
		u.note(ceremony.AutoUnsealReady, nil)
		u.seen.sealed = false
	}
	wait := testEvery
	if err != nil {
		wait = min(firstRetry<<min(u.failed, 10), lastRetry)
		u.failed++
	}
	u.due = time.Now().Add(wait/2 + rand.N(wait/2)) // nodes that lost their power together do not ask together
}

var errNoWrapper = errors.New("the cluster has no key of this provider: none was added, or key shares, state or TPM were replaced since; 'lockstep operator auto-unseal add' makes one")

var errCycle = errors.New("the cluster that has its key is itself unsealed by this one: when both are down, only key shares unseal them")

// attempt opens the configuration by the provider. A sealed node goes on with that; for one that is unsealed it is a test.
func (u *Unsealer) attempt(ctx context.Context, c seal.Config, epoch uint64) error {
	failed := errNoWrapper
	for _, w := range c.Wrappers {
		if w.Epoch != epoch || !provider.Knows(u.At, w.Name) {
			continue
		}
		b, err := provider.Open(ctx, u.Provider, c, w, u.AllowUnlocked)
		switch {
		case errors.Is(err, provider.ErrOtherKey):
			continue
		case err != nil:
			failed = err
			continue
		case u.seen.sealed:
			err = u.Node.Open(ctx, c, epoch, b, w.Name)
		default:
			b.Wipe()
		}
		return err
	}
	return failed
}

// note keeps the state, and logs what is new of it.
func (u *Unsealer) note(state ceremony.AutoUnseal, err error) {
	why := fmt.Sprint(err)
	u.mu.Lock()
	before, said := u.state, u.why
	u.state, u.why = state, why
	u.mu.Unlock()
	if before == state && said == why {
		return
	}
	switch {
	case state == ceremony.AutoUnsealShares:
		u.Logger.Warn("an operator has sealed the node or the cluster: only key shares unseal it ('lockstep operator unseal')")
	case state == ceremony.AutoUnsealCycle:
		u.Logger.Warn("two clusters unseal each other", "provider", u.At, "error", err)
	case err != nil && u.seen.sealed:
		u.Logger.Warn("the node did not unseal by itself and tries again; key shares unseal it at any time ('lockstep operator unseal')", "provider", u.At, "error", err)
	case err != nil:
		u.Logger.Warn("the node would not unseal by itself after a restart", "provider", u.At, "error", err)
	case state == ceremony.AutoUnsealReady && u.seen.sealed:
		u.Logger.Info("the node has unsealed itself", "provider", u.At)
	case state == ceremony.AutoUnsealReady && (before == ceremony.AutoUnsealFailing || before == ceremony.AutoUnsealMissing):
		u.Logger.Info("the node can unseal by itself again", "provider", u.At)
	}
}

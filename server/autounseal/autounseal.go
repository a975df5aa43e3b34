// Package autounseal unseals a freshly started node without an operator. It uses a key that a provider protects. While
// the node is unsealed, the package periodically tests that auto-unsealing would work.
//
// Key shares can unseal the node at any time, even during a call to the provider. Nothing else waits for a provider. A
// node that an operator has sealed stays sealed until it gets key shares.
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
	checkEvery      = time.Second     // interval between checks of the in-memory state
	sharesOnlyRetry = 5 * time.Second // delay before asking again whether only key shares may unseal
	stoppedRetry    = 5 * time.Second // delay before looking again whether an operator has resumed the provider
	minRetryDelay   = time.Second
	maxRetryDelay   = time.Minute
	testEvery       = 10 * time.Minute // interval between tests that the node could unseal itself
	attemptTimeout  = 30 * time.Second // timeout of one attempt
)

// Node is the node to unseal.
type Node interface {
	// SealConfig returns the cluster's seal configuration and the epoch of its state, a number that increases with each
	// restore or recovery. known is false until the node has learned both from a leader.
	SealConfig() (c seal.Config, epoch uint64, known bool)
	Sealed() bool
	// SharesOnly reports whether an operator has sealed the node or the cluster, in which case only key shares may
	// unseal it. known is false until a majority has responded.
	SharesOnly(ctx context.Context) (only, known bool)
	// Open unseals the node with the keyring in b. The parameter name identifies the provider's key that decrypted the
	// keyring. The parameters c and epoch are the values that SealConfig returned for this attempt. Open fails if
	// either value has changed since, or if only key shares may unseal the node now.
	Open(ctx context.Context, c seal.Config, epoch uint64, b *seal.Barrier, name string) error
}

// Unsealer auto-unseals one node. Set its exported fields before calling Run.
type Unsealer struct {
	Node          Node
	Provider      provider.Provider
	At            string // the provider's address
	AllowUnlocked bool
	Logger        *slog.Logger

	inputs         attemptInputs // This field and the next two are owned by Run.
	nextAttempt    time.Time     // earliest time of the next call to the provider
	failedAttempts int           // failed attempts since the inputs last changed

	mu               sync.Mutex
	state            ceremony.AutoUnseal // guarded by mu
	requiredClusters []string            // guarded by mu: see Clusters
	lastError        string              // guarded by mu: the error that was logged last
	stopped          bool                // guarded by mu: see Stopped
}

// attemptInputs is the state that an attempt depends on. When it changes, the next attempt is made immediately.
type attemptInputs struct {
	sealed bool
	config [32]byte
	epoch  uint64
}

// State returns the auto-unseal status, or "" if the node has no provider.
func (u *Unsealer) State() ceremony.AutoUnseal {
	if u == nil {
		return ""
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.state
}

// Stopped reports whether the provider is failing because it waits for an operator; see provider.ErrStopped.
func (u *Unsealer) Stopped() bool {
	if u == nil {
		return false
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.stopped
}

// Clusters returns the ids of the clusters that must be up for this node to unseal itself, as far as the node knows.
func (u *Unsealer) Clusters() []string {
	if u == nil {
		return nil
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.requiredClusters
}

// Run unseals the node when needed, and tests the provider, until ctx ends.
func (u *Unsealer) Run(ctx context.Context) {
	u.setState(ceremony.AutoUnsealWaiting, nil)
	for {
		u.check(ctx)
		select {
		case <-ctx.Done():
			return
		case <-tick.Next(checkEvery):
		}
	}
}

func (u *Unsealer) check(ctx context.Context) {
	c, epoch, known := u.Node.SealConfig()
	if !known {
		if u.Node.Sealed() {
			u.setState(ceremony.AutoUnsealWaiting, nil)
		}
		return
	}
	if now := (attemptInputs{u.Node.Sealed(), c.MAC, epoch}); now != u.inputs {
		u.inputs, u.nextAttempt, u.failedAttempts = now, time.Time{}, 0
	}
	if !u.Stopped() && u.State() != ceremony.AutoUnsealShares && provider.Stopped(u.Provider) {
		u.nextAttempt = time.Time{} // A PIN was refused while a key was added. Do not claim to be ready until the test.
	}
	if time.Now().Before(u.nextAttempt) {
		return
	}
	if len(c.Wrappers) > 0 {
		only, known := u.Node.SharesOnly(ctx)
		if only || !known && u.inputs.sealed {
			state := ceremony.AutoUnsealShares
			if !only {
				state = ceremony.AutoUnsealWaiting
			}
			u.setState(state, nil)
			u.nextAttempt = time.Now().Add(sharesOnlyRetry)
			return
		}
	}
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	err := u.attempt(ctx, c, epoch)
	needs := u.Provider.Clusters(ctx)
	u.mu.Lock()
	u.requiredClusters = needs
	u.mu.Unlock()
	switch {
	case errors.Is(err, errNoWrapper):
		u.setState(ceremony.AutoUnsealMissing, err)
	case err != nil:
		u.setState(ceremony.AutoUnsealFailing, err)
	case slices.Contains(needs, hex.EncodeToString(c.ClusterID[:])):
		u.setState(ceremony.AutoUnsealCycle, errCycle)
		u.inputs.sealed = false
	default:
		u.setState(ceremony.AutoUnsealReady, nil)
		u.inputs.sealed = false
	}
	wait := testEvery
	if errors.Is(err, provider.ErrStopped) {
		wait = stoppedRetry
	} else if err != nil {
		wait = min(minRetryDelay<<min(u.failedAttempts, 10), maxRetryDelay)
		u.failedAttempts++
	}
	// Add jitter, so that nodes that lost power together do not call the provider at the same time.
	u.nextAttempt = time.Now().Add(wait/2 + rand.N(wait/2))
}

var errNoWrapper = errors.New("the cluster has no key for this provider; 'lockstep operator auto-unseal add' creates " +
	"one. An existing auto-unseal key stops working after you discard the keyring, or replace the cluster's data " +
	"(as in a restore) or the provider's key")

var errCycle = errors.New("the cluster that holds the auto-unseal key is itself unsealed by this cluster: if both " +
	"are down, only key shares can unseal them")

// attempt uses the provider to decrypt the keyring of configuration c. If the node is sealed, attempt unseals it.
// Otherwise the attempt is only a test, and the keyring is wiped again.
func (u *Unsealer) attempt(ctx context.Context, c seal.Config, epoch uint64) error {
	failed := errNoWrapper
	if provider.Stopped(u.Provider) { // Without a key nothing calls the provider, but adding one would fail.
		failed = provider.ErrStopped
	}
	for _, w := range c.Wrappers {
		if w.Epoch != epoch || !provider.SameScheme(u.At, w.Name) {
			continue
		}
		b, err := provider.Open(ctx, u.Provider, c, w, u.AllowUnlocked)
		switch {
		case errors.Is(err, provider.ErrOtherKey):
			continue
		case err != nil:
			failed = err
			continue
		case u.inputs.sealed:
			err = u.Node.Open(ctx, c, epoch, b, w.Name)
		default:
			b.Wipe()
		}
		return err
	}
	return failed
}

// setState stores the state and logs it if the state or the error has changed.
func (u *Unsealer) setState(state ceremony.AutoUnseal, err error) {
	why := fmt.Sprint(err)
	u.mu.Lock()
	before, said := u.state, u.lastError
	u.state, u.lastError, u.stopped = state, why, errors.Is(err, provider.ErrStopped)
	u.mu.Unlock()
	if before == state && said == why {
		return
	}
	switch {
	case state == ceremony.AutoUnsealShares:
		u.Logger.Warn("an operator has sealed the node or the cluster: only key shares unseal it ('lockstep operator unseal')")
	case state == ceremony.AutoUnsealCycle:
		u.Logger.Warn("two clusters unseal each other; both stay sealed if both restart",
			"provider", u.At, "error", err)
	case errors.Is(err, provider.ErrStopped):
		u.Logger.Error("auto-unseal is waiting for an operator; key shares can unseal the node at any time "+
			"('lockstep operator unseal')", "provider", u.At, "error", err)
	case err != nil && u.inputs.sealed:
		u.Logger.Warn("auto-unseal failed and will be retried; key shares can unseal the node at any time "+
			"('lockstep operator unseal')", "provider", u.At, "error", err)
	case err != nil:
		u.Logger.Warn("the node would not unseal by itself after a restart", "provider", u.At, "error", err)
	case state == ceremony.AutoUnsealReady && u.inputs.sealed:
		u.Logger.Info("the node has unsealed itself", "provider", u.At)
	case state == ceremony.AutoUnsealReady && (before == ceremony.AutoUnsealFailing || before == ceremony.AutoUnsealMissing):
		u.Logger.Info("the node can unseal by itself again", "provider", u.At)
	}
}

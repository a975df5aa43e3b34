package autounseal

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/seal/provider"
)

// world is a fake node and its provider, which stores keys unencrypted.
type world struct {
	t   *testing.T
	log bytes.Buffer

	mu         sync.Mutex
	config     seal.Config
	epoch      uint64
	known      bool
	sealed     bool
	sharesOnly bool
	alone      bool
	fails      error
	asked      int
	by         []string
	clusters   []string
}

func (w *world) SealConfig() (seal.Config, uint64, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.config, w.epoch, w.known
}

func (w *world) Sealed() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.sealed
}

func (w *world) SharesOnly(context.Context) (only, known bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.sharesOnly, !w.alone
}

func (w *world) Open(_ context.Context, _ seal.Config, _ uint64, b *seal.Barrier, name string) error {
	b.Wipe()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.sealed, w.by = false, append(w.by, name)
	return nil
}

func (w *world) Encrypt(_ context.Context, _ string, key []byte) (string, []byte, error) {
	return "file:a", bytes.Clone(key), nil
}

func (w *world) Decrypt(_ context.Context, _, _ string, ciphertext []byte) (secret.Bytes, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.asked++
	return bytes.Clone(ciphertext), w.fails
}

func (w *world) Clusters(context.Context) []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.clusters
}

// set calls f to modify the world while all goroutines are blocked.
func (w *world) set(f func()) {
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

// run starts an Unsealer for a sealed node whose cluster has a key from the node's provider.
func run(t *testing.T, f func(*world, *Unsealer)) {
	synctest.Test(t, func(t *testing.T) {
		c, _, b, err := seal.Initialize(seal.Params{Shares: 3, Threshold: 2, AllowUnlocked: true})
		if err != nil {
			t.Fatal(err)
		}
		defer b.Wipe()
		w := &world{t: t, epoch: 1, known: true, sealed: true}
		wrapper, err := provider.Wrap(t.Context(), w, b, c)
		if err != nil {
			t.Fatal(err)
		}
		wrapper.Epoch = 1
		if w.config, err = b.WithWrappers(c, []seal.Wrapper{wrapper}); err != nil {
			t.Fatal(err)
		}
		w.asked = 0
		u := &Unsealer{Node: w, Provider: w, At: "file:/k", AllowUnlocked: true, Logger: slog.New(slog.NewTextHandler(&w.log, nil))}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		w.mu.Lock() // Hold the lock until f has set up the world.
		go u.Run(ctx)
		w.mu.Unlock()
		f(w, u)
	})
}

func (w *world) is(u *Unsealer, state ceremony.AutoUnseal, sealed bool) {
	w.t.Helper()
	synctest.Wait()
	if got := u.State(); got != state || w.Sealed() != sealed {
		w.t.Errorf("it is %q, sealed %v; want %q, %v\n%s", got, w.Sealed(), state, sealed, w.log.String())
	}
}

func TestUnseals(t *testing.T) {
	run(t, func(w *world, u *Unsealer) {
		w.is(u, ceremony.AutoUnsealReady, false)
		if len(w.by) != 1 || w.by[0] != "file:a" {
			t.Errorf("unsealed by %q", w.by)
		}
		// The cluster has moved on to keys that the node did not receive.
		w.set(func() { w.sealed = true })
		time.Sleep(2 * checkEvery)
		w.is(u, ceremony.AutoUnsealReady, false)
	})
}

func TestProviderFails(t *testing.T) {
	run(t, func(w *world, u *Unsealer) {
		w.set(func() { w.sealed, w.fails = true, errors.New("nobody is there") })
		time.Sleep(time.Hour)
		w.is(u, ceremony.AutoUnsealFailing, true)
		if w.asked < 60 || w.asked > 150 {
			t.Errorf("the provider was asked %d times in an hour", w.asked)
		}
		if lines := strings.Count(w.log.String(), "nobody is there"); lines != 1 || !strings.Contains(w.log.String(), "lockstep operator unseal") {
			t.Errorf("%s", w.log.String())
		}
		w.set(func() { w.fails = nil })
		time.Sleep(maxRetryDelay)
		w.is(u, ceremony.AutoUnsealReady, false)
	})
}

// An unsealed node detects in advance that a restart would leave it sealed.
func TestTestsWhileUnsealed(t *testing.T) {
	run(t, func(w *world, u *Unsealer) {
		w.is(u, ceremony.AutoUnsealReady, false)
		w.set(func() { w.fails = errors.New("the credentials have expired") })
		time.Sleep(testEvery)
		w.is(u, ceremony.AutoUnsealFailing, false)
		w.set(func() { w.fails = nil })
		time.Sleep(maxRetryDelay)
		w.is(u, ceremony.AutoUnsealReady, false)
		if !strings.Contains(w.log.String(), "would not unseal by itself") || !strings.Contains(w.log.String(), "by itself again") {
			t.Error(w.log.String())
		}
	})
}

func TestSharesOnly(t *testing.T) {
	run(t, func(w *world, u *Unsealer) {
		w.set(func() { w.sealed, w.sharesOnly, w.asked = true, true, 0 })
		time.Sleep(time.Hour)
		w.is(u, ceremony.AutoUnsealShares, true)
		if w.asked != 0 {
			t.Errorf("the provider was asked %d times", w.asked)
		}
		w.set(func() { w.sealed, w.sharesOnly = false, false }) // unsealed with key shares
		time.Sleep(2 * checkEvery)
		w.is(u, ceremony.AutoUnsealReady, false)
	})
}

// The state reports a missing key, both if no key is from this provider and if none was created since the last restore.
func TestNoKey(t *testing.T) {
	for name, change := range map[string]func(*world, *Unsealer){
		"of another provider": func(w *world, _ *Unsealer) { w.config.Wrappers = []seal.Wrapper{{Name: "aws-kms:k", Epoch: 1}} },
		"none":                func(w *world, _ *Unsealer) { w.config.Wrappers = nil },
		"restored":            func(w *world, _ *Unsealer) { w.epoch = 2 },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(w *world, u *Unsealer) {
				w.set(func() { w.sealed, w.asked, w.config.MAC[0] = true, 0, w.config.MAC[0]+1; change(w, u) })
				time.Sleep(time.Hour)
				w.is(u, ceremony.AutoUnsealMissing, true)
				if w.asked != 0 || !strings.Contains(w.log.String(), "auto-unseal add") {
					t.Errorf("the provider was asked %d times: %s", w.asked, w.log.String())
				}
			})
		})
	}
}

// If a node's key file matches none of the cluster's provider keys, its key must be added.
func TestOtherKeyFile(t *testing.T) {
	run(t, func(w *world, u *Unsealer) {
		w.set(func() { w.sealed, w.fails = true, fmt.Errorf("%w: a, not b", provider.ErrOtherKey) })
		time.Sleep(time.Hour)
		w.is(u, ceremony.AutoUnsealMissing, true)
	})
}

// If the cluster that holds the provider key is itself unsealed by this cluster, auto-unseal works only while one of
// the two is up.
func TestCycle(t *testing.T) {
	run(t, func(w *world, u *Unsealer) {
		w.is(u, ceremony.AutoUnsealReady, false)
		w.set(func() { w.clusters = []string{"0a", hex.EncodeToString(w.config.ClusterID[:])} })
		time.Sleep(testEvery)
		w.is(u, ceremony.AutoUnsealCycle, false)
		if got := u.Clusters(); len(got) != 2 || !strings.Contains(w.log.String(), "unseal each other") {
			t.Errorf("%q: %s", got, w.log.String())
		}
		w.set(func() { w.clusters = w.clusters[:1] })
		time.Sleep(testEvery)
		w.is(u, ceremony.AutoUnsealReady, false)
	})
}

// Until a node hears from a leader, it cannot know whether an operator has sealed the cluster.
func TestWaitsForALeader(t *testing.T) {
	run(t, func(w *world, u *Unsealer) {
		w.set(func() { w.sealed, w.known, w.asked = true, false, 0 })
		time.Sleep(time.Hour)
		if synctest.Wait(); !w.Sealed() || w.asked != 0 {
			t.Errorf("sealed %v, asked %d times", w.Sealed(), w.asked)
		}
		w.set(func() { w.known = true })
		time.Sleep(2 * checkEvery)
		w.is(u, ceremony.AutoUnsealReady, false)
	})
	run(t, func(w *world, u *Unsealer) { // Knowing a leader is not enough while no majority responds.
		w.set(func() { w.sealed, w.alone, w.asked = true, true, 0 })
		time.Sleep(time.Hour)
		w.is(u, ceremony.AutoUnsealWaiting, true)
		if w.asked != 0 {
			t.Errorf("asked %d times", w.asked)
		}
		w.set(func() { w.alone = false })
		time.Sleep(2 * sharesOnlyRetry)
		w.is(u, ceremony.AutoUnsealReady, false)
	})
	var none *Unsealer
	if none.State() != "" {
		t.Error("a node without a provider has a state")
	}
}

func TestStoppedProviderResumesSoon(t *testing.T) {
	run(t, func(w *world, u *Unsealer) {
		w.set(func() { w.sealed, w.fails = true, provider.ErrStopped })
		time.Sleep(time.Hour)
		w.is(u, ceremony.AutoUnsealFailing, true)
		if !u.Stopped() || strings.Count(w.log.String(), "waiting for an operator") != 1 {
			t.Error(u.Stopped(), w.log.String())
		}
		w.set(func() { w.fails = nil })
		time.Sleep(stoppedRetry + checkEvery)
		w.is(u, ceremony.AutoUnsealReady, false)
		if u.Stopped() {
			t.Error("it still says that it has stopped")
		}
	})
}

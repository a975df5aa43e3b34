package catalog

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/seal"
)

// maxQueuedChanges is how many changes may queue up before the catalog reloads all records instead. A reload takes
// seconds with a million keys. The limit must exceed the number of changes that arrive in that time, for example while
// a newly started node applies its log.
const maxQueuedChanges = 1 << 20

// Catalog keeps a decrypted view of a state machine's records while the node is unsealed. It is safe for concurrent
// use.
type Catalog struct {
	fsm        *fsm.FSM
	partition  string
	log        *slog.Logger
	onKeysLost func(error) // set by OnKeysLost; may be nil

	session atomic.Pointer[session] // nil while sealed; writes are guarded by sealLock

	// sealLock is a lock that Unseal and Seal hold. It is a channel rather than a mutex because Seal waits on a timer
	// while holding it.
	sealLock   chan struct{}
	cancel     context.CancelFunc // stops the follow goroutine; guarded by sealLock
	followDone chan struct{}      // closed when the follow goroutine exits; guarded by sealLock
	feed       *fsm.Feed          // guarded by sealLock

	mu      sync.Mutex
	waiters map[*waiter]struct{} // guarded by mu
}

// New returns a sealed catalog. partition is the ARN partition, such as "aws". A nil logger discards all output.
func New(f *fsm.FSM, partition string, logger *slog.Logger) *Catalog {
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	return &Catalog{fsm: f, partition: partition, log: logger, sealLock: make(chan struct{}, 1),
		waiters: map[*waiter]struct{}{}}
}

// Unseal decrypts the existing records and follows the state machine from then on. It fails with ctx's error or with
// the error that stopped the state machine.
//
// The catalog takes ownership of b, which holds the keyring. It wipes b at Seal, or at once if Unseal fails or the
// catalog is already unsealed.
func (c *Catalog) Unseal(ctx context.Context, b *seal.Barrier) error {
	c.sealLock <- struct{}{}
	defer func() { <-c.sealLock }()
	if c.session.Load() != nil {
		b.Wipe()
		return nil
	}
	s, feed := newSession(b, c.partition, c.log), c.fsm.Subscribe(maxQueuedChanges)
	batch, err := feed.Next(ctx)
	builder := newBuilder(s, c.partition, c.log, nil)
	if err == nil {
		err = s.followKeys(batch.View)
	}
	if err == nil {
		err = builder.load(batch.View)
	}
	if err != nil {
		feed.Close()
		b.Wipe()
		return err
	}
	s.view.Store(builder.publish(batch.View))
	// Loading takes a while, and the caller may have been told to seal in the meantime.
	if err := ctx.Err(); err != nil {
		feed.Close()
		s.wipe()
		return err
	}
	c.session.Store(s)
	c.wake(nil)
	following, cancel := context.WithCancel(context.Background())
	c.cancel, c.followDone, c.feed = cancel, make(chan struct{}), feed
	go c.follow(following, s, builder, feed, c.followDone)
	return nil
}

// follow publishes a new view for each batch that the state machine applies, until ctx ends. It owns the builder.
func (c *Catalog) follow(ctx context.Context, s *session, b *builder, feed *fsm.Feed, ended chan<- struct{}) {
	defer close(ended)
	defer feed.Close()
	for {
		batch, err := feed.Next(ctx)
		if err == nil {
			b, err = c.advance(s, b, batch)
		}
		if err != nil {
			if ctx.Err() == nil {
				c.log.Error("the catalog has stopped: it no longer follows the state machine",
					"index", s.view.Load().Index(), "error", err)
			}
			return
		}
	}
}

// ErrRestored reports that the state was restored from a backup, which may be encrypted under different keys.
var ErrRestored = errors.New("the cluster was restored from a backup")

// advance applies one batch and publishes the resulting view. If the batch is a Reset, advance rebuilds the trees from
// scratch.
func (c *Catalog) advance(s *session, b *builder, batch fsm.Batch) (*builder, error) {
	err := ErrRestored
	if batch.View.RestoreEpoch() == s.view.Load().RestoreEpoch() {
		err = s.followKeys(batch.View)
	}
	if err != nil {
		if c.onKeysLost != nil && kms.CodeOf(err) != kms.CodeSealed {
			go c.onKeysLost(err)
		}
		return b, err
	}
	if batch.Reset {
		b = newBuilder(s, c.partition, c.log, s.view.Load())
		err = b.load(batch.View)
		s.keepOnly(batch.View, b.keptHandles)
		b.previousView, b.keptHandles = nil, nil
	} else {
		err = b.update(batch.View, batch.Changes)
	}
	if err != nil {
		return b, err
	}
	s.view.Store(b.publish(batch.View))
	c.wake(nil)
	s.caches.sweepIfDue(s.view.Load(), batch)
	return b, nil
}

// Seal makes further calls to Pin fail, and waits up to 5 s for existing Pins to end. It then wipes all
// decrypted data and the keyring. It does nothing if the catalog is already sealed.
func (c *Catalog) Seal() { c.sealWithin(drainTime) }

func (c *Catalog) sealWithin(limit time.Duration) {
	c.sealLock <- struct{}{}
	defer func() { <-c.sealLock }()
	s := c.session.Load()
	if s == nil {
		return
	}
	s.closed.Store(true)
	close(s.sealing)
	c.session.Store(nil)
	c.wake(errSealed())
	c.cancel()
	timer := time.NewTimer(limit)
	defer timer.Stop()
	s.drain(timer.C)
	<-c.followDone
	s.wipe()
}

// Sealed reports whether the catalog is sealed.
func (c *Catalog) Sealed() bool { return c.session.Load() == nil }

// BackupMAC calls seal.Barrier.BackupMAC on the catalog's barrier. It fails if the catalog is sealed.
func (c *Catalog) BackupMAC(config seal.Config, manifest []byte) ([32]byte, error) {
	pin, err := c.Pin()
	if err != nil {
		return [32]byte{}, err
	}
	defer pin.Unpin()
	return pin.session.barrier.BackupMAC(config, manifest)
}

// View returns the current decrypted view, or nil while the catalog is sealed. Requests use Pin instead.
func (c *Catalog) View() *View {
	if s := c.session.Load(); s != nil {
		return s.view.Load()
	}
	return nil
}

// OpenedIndex returns the log index of the current view, or 0 while the catalog is sealed.
func (c *Catalog) OpenedIndex() uint64 {
	if v := c.View(); v != nil {
		return v.Index()
	}
	return 0
}

// RevocationBound returns the revocation bound setting of the current view, or the default while the catalog is sealed.
func (c *Catalog) RevocationBound() time.Duration {
	if v := c.View(); v != nil {
		return v.RevocationBound()
	}
	return kms.DefaultRevocationBound
}

// errSealed returns the error that explains why there is no view. A node that has applied nothing yet, such as an
// isolated node after a restart, cannot know whether the cluster is initialized. It reports that it is sealed, which is
// true either way.
func (c *Catalog) errSealed() error {
	if v := c.fsm.View(); v.Index() > 0 && v.Count(fsm.KindSealConfig) == 0 {
		return kms.Errorf(kms.CodeNotInitialized, "The cluster is not initialized.")
	}
	return errSealed()
}

// waiter represents a blocked call to WaitOpened.
type waiter struct {
	index uint64        // immutable
	done  chan struct{} // closed when the view reaches index or the catalog is sealed
	err   error         // set before done is closed
}

// WaitOpened blocks until OpenedIndex is at least index. It returns ctx's error if ctx ends first, and CodeSealed or
// CodeNotInitialized if the catalog is sealed before or during the wait.
func (c *Catalog) WaitOpened(ctx context.Context, index uint64) error {
	if v := c.View(); v != nil && v.Index() >= index {
		return nil
	}
	c.mu.Lock()
	switch v := c.View(); {
	case v == nil:
		c.mu.Unlock()
		return c.errSealed()
	case v.Index() >= index:
		c.mu.Unlock()
		return nil
	}
	w := &waiter{index: index, done: make(chan struct{})}
	c.waiters[w] = struct{}{}
	c.mu.Unlock()
	select {
	case <-w.done:
		return w.err
	case <-ctx.Done():
		c.mu.Lock()
		delete(c.waiters, w)
		c.mu.Unlock()
		return ctx.Err()
	}
}

// wake releases the waiters whose index the view has reached. If err is not nil, it releases all waiters with that
// error.
func (c *Catalog) wake(err error) {
	index := c.OpenedIndex()
	c.mu.Lock()
	defer c.mu.Unlock()
	for w := range c.waiters {
		if err != nil || w.index <= index {
			w.err = err
			delete(c.waiters, w)
			close(w.done)
		}
	}
}

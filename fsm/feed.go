package fsm

import (
	"context"
	"errors"
)

// ErrClosed is returned by a closed Feed.
var ErrClosed = errors.New("fsm: the feed is closed")

// defaultFeedLimit is how many changes a feed holds when Subscribe is given no limit.
const defaultFeedLimit = 8192

// Feed is one subscriber's queue of changes. The state machine never blocks on a feed. A subscriber that falls further
// behind than its limit gets a single Reset instead of the changes it missed.
type Feed struct {
	fsm   *FSM
	limit int
	wake  chan struct{} // capacity 1

	// The following fields are guarded by fsm.mu.
	changes      []Change // undelivered changes, in log order
	needsReset   bool
	viewAdvanced bool // whether the view has advanced since the last delivery
	closed       bool
}

// Batch holds the changes since the previous call to Feed.Next.
type Batch struct {
	View    *View    // the state after the last of Changes
	Changes []Change // applied transactions in log order; may be empty if only the index advanced
	// Reset means that changes were missed or a snapshot was installed. The subscriber must reload everything from
	// View.
	Reset bool
}

// Subscribe returns a feed that holds up to limit undelivered changes, or a default number if limit is 0. The feed's
// first batch is a Reset.
func (f *FSM) Subscribe(limit int) *Feed {
	if limit <= 0 {
		limit = defaultFeedLimit
	}
	d := &Feed{fsm: f, limit: limit, wake: make(chan struct{}, 1), needsReset: true}
	f.mu.Lock()
	f.feeds = append(f.feeds, d)
	f.mu.Unlock()
	return d
}

// Next blocks until the state has advanced beyond the previous batch. It can fail with ctx's error or with ErrClosed.
// If the state machine has stopped, Next first delivers all earlier changes and then returns the state machine's error.
// Only one goroutine may call Next at a time.
func (d *Feed) Next(ctx context.Context) (Batch, error) {
	for {
		b, ready, err := d.takeBatch()
		if ready || err != nil {
			return b, err
		}
		select {
		case <-d.wake:
		case <-ctx.Done():
			return Batch{}, ctx.Err()
		}
	}
}

func (d *Feed) takeBatch() (Batch, bool, error) {
	d.fsm.mu.Lock()
	defer d.fsm.mu.Unlock()
	switch {
	case d.closed:
		return Batch{}, false, ErrClosed
	case d.needsReset, d.viewAdvanced:
		b := Batch{View: d.fsm.view.Load(), Changes: d.changes, Reset: d.needsReset}
		d.changes, d.needsReset, d.viewAdvanced = nil, false, false
		return b, true, nil
	}
	return Batch{}, false, d.fsm.err
}

// Close ends the feed. Next returns ErrClosed from now on.
func (d *Feed) Close() {
	d.fsm.mu.Lock()
	defer d.fsm.mu.Unlock()
	d.closed = true
	d.changes = nil
	for i, other := range d.fsm.feeds {
		if other == d {
			d.fsm.feeds = append(d.fsm.feeds[:i:i], d.fsm.feeds[i+1:]...)
			break
		}
	}
	d.notify()
}

// push adds changes. The caller holds fsm.mu.
func (d *Feed) push(changes []Change, reset bool) {
	d.viewAdvanced = true
	if reset || len(d.changes)+len(changes) > d.limit {
		d.needsReset = true
	}
	if d.needsReset {
		d.changes = nil
	} else {
		d.changes = append(d.changes, changes...)
	}
	d.notify()
}

func (d *Feed) notify() {
	select {
	case d.wake <- struct{}{}:
	default:
	}
}

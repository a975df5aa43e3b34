package seal

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
)

// Timing of a Relay.
const (
	defaultRelayEvery = 500 * time.Millisecond
	askTimeout        = 2 * time.Second
	deliveryTimeout   = 5 * time.Second
)

// RelayConfig tells a Relay how to reach the other members. Its functions must return when their context ends.
type RelayConfig struct {
	// Members returns the names of the other members of the cluster.
	Members func(ctx context.Context) []string
	// Sealed asks a member whether it is sealed. An error means that the member did not respond.
	Sealed func(ctx context.Context, member string) (bool, error)
	// Deliver submits a share to a member. age is the time since the share was given to the Relay. The member responds
	// with kms.CodeShareDuplicate if it already has the share, and with kms.CodeConflict if the share was given before
	// the member was sealed. Deliver must not retain the share, which is wiped after it returns.
	Deliver func(ctx context.Context, member string, share secret.Bytes, age time.Duration) error

	Expiry        time.Duration // how long shares are held, counted from the first share; default DefaultExpiry
	Every         time.Duration // interval between attempts to reach a member; default 500 ms
	AllowUnlocked bool          // hold shares even if memory cannot be locked
	Logger        *slog.Logger  // nil discards all output
}

// Relay holds submitted key shares and keeps delivering all of them to every sealed member, including a member that
// restarts midway. A member refuses a share that was submitted before the member was last sealed, and the Relay does
// not send it that share again. A Relay is safe for concurrent use, and runs goroutines only while it holds shares.
//
// The Relay wipes the shares once its work is done: it holds a threshold of shares, and every member has reported being
// unsealed since the last share arrived. It also wipes them when they expire, when shares of another set arrive, and in
// Drop and Close.
type Relay struct {
	config RelayConfig

	mu     sync.Mutex
	round  *round // nil if no shares are held; guarded by mu
	closed bool   // guarded by mu
	tasks  sync.WaitGroup
}

// round tracks the delivery of the shares of one set. Fields that are not marked immutable are guarded by the Relay's
// mu.
type round struct {
	config Config          // immutable
	wake   chan struct{}   // immutable
	ctx    context.Context // immutable; done when the round ended
	end    context.CancelFunc

	holding   shareBuffer     // the shares, whose memory is closed when the round ends
	submitted []time.Time     // when each share in holding was last submitted
	count     uint64          // number of submissions so far
	checking  bool            // whether checkMembers is running
	busy      map[string]bool // members for which visit is running
	// unsealed holds the members that reported being unsealed. Each value is count at the time the member was asked,
	// which shows whether a share has arrived since.
	unsealed map[string]uint64
	// refused holds, for each member, the submission time of the newest share that the member refused as too old.
	refused map[string]time.Time
}

// NewRelay returns a Relay that holds nothing.
func NewRelay(config RelayConfig) *Relay {
	if config.Expiry <= 0 {
		config.Expiry = DefaultExpiry
	}
	if config.Every <= 0 {
		config.Every = defaultRelayEvery
	}
	if config.Logger == nil {
		config.Logger = slog.New(slog.DiscardHandler)
	}
	return &Relay{config: config}
}

// Add accepts one share of c's set and starts delivering it. A share that is already held counts as submitted now. Once
// a threshold is held, a new share replaces the share that was submitted longest ago. Add returns the same errors as
// Unsealer.Submit for an invalid share, and kms.CodeUnavailable if memory cannot be locked or the Relay is closed.
func (r *Relay) Add(c Config, text string) error {
	s, err := c.checkShare(text)
	if err != nil {
		return err
	}
	defer s.wipe()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return kms.Errorf(kms.CodeUnavailable, "This node is stopping.")
	}
	if r.round != nil && (!r.round.holding.belongsTo(c) || r.round.ctx.Err() != nil) {
		r.drop(r.round)
	}
	if r.round == nil {
		if err := r.begin(c); err != nil {
			return err
		}
	}
	r.round.addShare(s)
	r.round.poke()
	return nil
}

// Held returns how many shares are held for delivery.
func (r *Relay) Held() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.round == nil {
		return 0
	}
	return len(r.round.holding.xs)
}

// Drop wipes the held shares and cancels deliveries in progress, without waiting for them. The Relay can be used again.
func (r *Relay) Drop() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.round != nil {
		r.drop(r.round)
	}
}

// Close wipes the held shares, cancels deliveries in progress and waits for them to finish.
func (r *Relay) Close() {
	r.mu.Lock()
	r.closed = true
	if r.round != nil {
		r.drop(r.round)
	}
	r.mu.Unlock()
	r.tasks.Wait()
}

// begin sets up the delivery of c's shares and starts its goroutine. The caller must hold mu.
func (r *Relay) begin(c Config) error {
	h, err := newShareBuffer(c, r.config.AllowUnlocked)
	if err != nil {
		return err
	}
	n := &round{config: c, holding: h, wake: make(chan struct{}, 1),
		busy: map[string]bool{}, unsealed: map[string]uint64{}, refused: map[string]time.Time{}}
	n.ctx, n.end = context.WithTimeout(context.Background(), r.config.Expiry)
	r.round = n
	r.tasks.Go(func() { r.run(n) })
	return nil
}

// drop stops the delivery n and wipes its shares. It is safe to call more than once. The caller must hold mu.
func (r *Relay) drop(n *round) {
	n.end()
	n.holding.close()
	if r.round == n {
		r.round = nil
	}
}

// addShare stores a verified share and records its submission time. The caller must hold mu.
func (n *round) addShare(s *share) {
	now := time.Now()
	n.count++
	i := slices.Index(n.holding.xs, s.x)
	switch {
	case i >= 0:
	case !n.holding.full():
		i = len(n.holding.xs)
		n.holding.add(s)
		n.submitted = append(n.submitted, now)
	default:
		i = slices.Index(n.submitted, slices.MinFunc(n.submitted, time.Time.Compare))
		n.holding.replace(i, s)
	}
	n.submitted[i] = now
}

// replace overwrites the i-th share with s, which must already be verified.
func (h *shareBuffer) replace(i int, s *share) {
	copy(h.slot(i), s.y[:])
	h.xs[i] = s.x
}

// poke makes run check the members immediately.
func (n *round) poke() {
	select {
	case n.wake <- struct{}{}:
	default:
	}
}

// run calls checkMembers periodically until the delivery n ends, and then wipes the shares.
func (r *Relay) run(n *round) {
	ticker := time.NewTicker(r.config.Every)
	defer ticker.Stop()
	for {
		select {
		case <-n.ctx.Done():
			r.mu.Lock()
			defer r.mu.Unlock()
			r.drop(n)
			return
		case <-n.wake:
		case <-ticker.C:
		}
		r.mu.Lock()
		if !n.checking && n.ctx.Err() == nil {
			n.checking = true
			count := n.count
			r.tasks.Go(func() { r.checkMembers(n, count) })
		}
		r.mu.Unlock()
	}
}

// checkMembers starts a goroutine for each member, which delivers the shares if the member is sealed. If n holds a
// threshold of shares and no member needs them any more, checkMembers ends n instead.
func (r *Relay) checkMembers(n *round, count uint64) {
	ctx, cancel := context.WithTimeout(n.ctx, askTimeout)
	defer cancel()
	members := r.config.Members(ctx)
	r.mu.Lock()
	defer r.mu.Unlock()
	n.checking = false
	if n.ctx.Err() != nil {
		return
	}
	if n.holding.full() && !slices.ContainsFunc(members, n.awaitedBy) {
		r.drop(n)
		return
	}
	for _, member := range members {
		if !n.busy[member] {
			n.busy[member] = true
			count := n.count
			r.tasks.Go(func() { r.visit(n, member, count) })
		}
	}
	if n.count != count {
		n.poke()
	}
}

// awaitedBy reports whether a member may still need a share. A member needs none if it has reported being unsealed
// since the last share arrived, or if it has refused all the shares. The caller must hold mu.
func (n *round) awaitedBy(member string) bool {
	if count, ok := n.unsealed[member]; ok && count == n.count {
		return false
	}
	return slices.ContainsFunc(n.submitted, n.refused[member].Before)
}

// visit asks a member whether it is sealed and, if so, delivers n's shares to it. count is the value of n.count when
// the visit began.
func (r *Relay) visit(n *round, member string, count uint64) {
	ctx, cancel := context.WithTimeout(n.ctx, askTimeout)
	sealed, err := r.config.Sealed(ctx, member)
	cancel()
	switch {
	case err != nil:
		r.config.Logger.Debug("a member's seal status could not be fetched", "member", member, "error", err)
	case sealed:
		r.deliverAll(n, member)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(n.busy, member)
	delete(n.unsealed, member)
	if err == nil && !sealed {
		n.unsealed[member] = count
	}
	if n.count != count {
		n.poke()
	}
}

// deliverAll makes one attempt to deliver each of n's shares to a member.
func (r *Relay) deliverAll(n *round, member string) {
	ctx, cancel := context.WithTimeout(n.ctx, deliveryTimeout)
	defer cancel()
	for i := range int(n.config.Threshold) {
		text, given := r.shareText(n, member, i)
		if text == nil {
			continue
		}
		err := r.config.Deliver(ctx, member, text, time.Since(given))
		text.Wipe()
		switch code := kms.CodeOf(err); {
		case err == nil || code == kms.CodeShareDuplicate:
		case code == kms.CodeConflict:
			r.noteRefusal(n, member, given)
		default:
			r.config.Logger.Debug("key share not delivered", "member", member, "error", err)
			return
		}
	}
}

// noteRefusal records that a member refuses the shares submitted up to the given time, because it was sealed later.
func (r *Relay) noteRefusal(n *round, member string, given time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n.refused[member].Before(given) {
		n.refused[member] = given
	}
}

// shareText returns the text of n's i-th share and its submission time. It returns nil if there is no such share, if
// the member has refused it, or if n has ended.
func (r *Relay) shareText(n *round, member string, i int) (secret.Bytes, time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n.ctx.Err() != nil || i >= len(n.holding.xs) || !n.refused[member].Before(n.submitted[i]) {
		return nil, time.Time{}
	}
	s := n.holding.share(n.config, i)
	defer s.wipe()
	return s.text(), n.submitted[i]
}

package seal

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
)

// Timing of a Relay.
const (
	defaultRelayInterval = 500 * time.Millisecond
	askTimeout           = 2 * time.Second
	deliveryTimeout      = 5 * time.Second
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
// restarts midway. A member refuses any share that was submitted before the member was last sealed. The Relay does not
// resend a refused share to that member. A Relay is safe for concurrent use, and runs goroutines only while it holds
// shares.
//
// The Relay wipes the shares once its work is done: it holds a threshold of shares, and every member has reported being
// unsealed since the last share arrived. It also wipes the shares when they expire or when shares of another set
// arrive. Drop and Close wipe them too.
type Relay struct {
	config RelayConfig

	mu       sync.Mutex
	delivery *delivery // nil if no shares are held; guarded by mu
	closed   bool      // guarded by mu
	expired  lapse     // guarded by mu
	tasks    sync.WaitGroup
}

// delivery tracks the delivery of the shares of one set. Fields that are not marked immutable are guarded by the
// Relay's mu.
type delivery struct {
	config Config          // immutable
	wake   chan struct{}   // immutable
	ctx    context.Context // immutable; done once the delivery has ended
	cancel context.CancelFunc

	shares          shareBuffer     // the shares, whose memory is closed when the delivery ends
	submittedAt     []time.Time     // when each held share was last submitted
	submissionCount uint64          // number of submissions so far
	checking        bool            // whether checkMembers is running
	busy            map[string]bool // members for which deliverIfSealed is running
	// unsealedAtCount holds the members that reported being unsealed. Each value is the submissionCount at the time
	// when the member was asked. It shows whether a share has arrived since.
	unsealedAtCount map[string]uint64
	// refusedUpTo holds, for each member, the submission time of the newest share that the member refused as too old.
	refusedUpTo map[string]time.Time
}

// NewRelay returns a Relay that holds nothing.
func NewRelay(config RelayConfig) *Relay {
	if config.Expiry <= 0 {
		config.Expiry = DefaultExpiry
	}
	if config.Every <= 0 {
		config.Every = defaultRelayInterval
	}
	if config.Logger == nil {
		config.Logger = slog.New(slog.DiscardHandler)
	}
	return &Relay{config: config}
}

// Add accepts one share of c's set and starts delivering it. If the share is already held, Add renews its submission
// time. Once a threshold is held, a new share replaces the share with the oldest submission time. Add returns the same
// errors as Unsealer.Submit for an invalid share, and kms.CodeUnavailable if memory cannot be locked or the Relay is
// closed.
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
	if r.delivery != nil && (!r.delivery.shares.belongsTo(c) || r.delivery.ctx.Err() != nil) {
		r.drop(r.delivery)
	}
	if r.delivery == nil {
		if err := r.begin(c); err != nil {
			return err
		}
	}
	r.delivery.addShare(s)
	r.expired.renew(s.x)
	if r.delivery.shares.full() {
		r.expired = lapse{}
	}
	r.delivery.checkNow()
	return nil
}

// Held returns how many shares are held for delivery.
func (r *Relay) Held() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.delivery == nil {
		return 0
	}
	return len(r.delivery.shares.shareNumbers)
}

// Expired returns how many shares expired before there were enough, and were not submitted again.
func (r *Relay) Expired() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.expired.count()
}

// Drop wipes the held shares and cancels deliveries in progress, without waiting for them. The Relay can be used again.
func (r *Relay) Drop() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.delivery != nil {
		r.drop(r.delivery)
	}
}

// Close wipes the held shares, cancels deliveries in progress and waits for them to finish.
func (r *Relay) Close() {
	r.mu.Lock()
	r.closed = true
	if r.delivery != nil {
		r.drop(r.delivery)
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
	n := &delivery{config: c, shares: h, wake: make(chan struct{}, 1),
		busy: map[string]bool{}, unsealedAtCount: map[string]uint64{}, refusedUpTo: map[string]time.Time{}}
	n.ctx, n.cancel = context.WithTimeout(context.Background(), r.config.Expiry)
	r.delivery = n
	r.tasks.Go(func() { r.run(n) })
	return nil
}

// drop stops the delivery n and wipes its shares. It is safe to call more than once. The caller must hold mu.
func (r *Relay) drop(n *delivery) {
	if r.delivery == n && errors.Is(n.ctx.Err(), context.DeadlineExceeded) && !n.shares.full() {
		r.expired.add(n.shares.shareNumbers)
	}
	n.cancel()
	n.shares.close()
	if r.delivery == n {
		r.delivery = nil
	}
}

// addShare stores a verified share and records its submission time. The caller must hold mu.
func (n *delivery) addShare(s *share) {
	now := time.Now()
	n.submissionCount++
	i := slices.Index(n.shares.shareNumbers, s.x)
	switch {
	case i >= 0:
	case !n.shares.full():
		i = len(n.shares.shareNumbers)
		n.shares.add(s)
		n.submittedAt = append(n.submittedAt, now)
	default:
		i = slices.Index(n.submittedAt, slices.MinFunc(n.submittedAt, time.Time.Compare))
		n.shares.replace(i, s)
	}
	n.submittedAt[i] = now
}

// replace overwrites the i-th share with s, which must already be verified.
func (h *shareBuffer) replace(i int, s *share) {
	copy(h.slot(i), s.y[:])
	h.shareNumbers[i] = s.x
}

// checkNow wakes Relay.run, which then checks the members immediately.
func (n *delivery) checkNow() {
	select {
	case n.wake <- struct{}{}:
	default:
	}
}

// run calls checkMembers periodically until the delivery n ends, and then wipes the shares.
func (r *Relay) run(n *delivery) {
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
			count := n.submissionCount
			r.tasks.Go(func() { r.checkMembers(n, count) })
		}
		r.mu.Unlock()
	}
}

// checkMembers starts a goroutine for each member, which delivers the shares if the member is sealed. If a threshold of
// shares is held and no member needs them any more, checkMembers ends the delivery instead.
func (r *Relay) checkMembers(n *delivery, count uint64) {
	ctx, cancel := context.WithTimeout(n.ctx, askTimeout)
	defer cancel()
	members := r.config.Members(ctx)
	r.mu.Lock()
	defer r.mu.Unlock()
	n.checking = false
	if n.ctx.Err() != nil {
		return
	}
	if n.shares.full() && !slices.ContainsFunc(members, n.neededBy) {
		r.drop(n)
		return
	}
	for _, member := range members {
		if !n.busy[member] {
			n.busy[member] = true
			count := n.submissionCount
			r.tasks.Go(func() { r.deliverIfSealed(n, member, count) })
		}
	}
	if n.submissionCount != count {
		n.checkNow()
	}
}

// neededBy reports whether a member may still need a share. A member needs none if it has reported being unsealed
// since the last share arrived, or if it has refused all the shares. The caller must hold mu.
func (n *delivery) neededBy(member string) bool {
	if count, ok := n.unsealedAtCount[member]; ok && count == n.submissionCount {
		return false
	}
	return slices.ContainsFunc(n.submittedAt, n.refusedUpTo[member].Before)
}

// deliverIfSealed asks a member whether it is sealed and, if so, delivers the held shares to it. count is the value of
// n.submissionCount just before this call.
func (r *Relay) deliverIfSealed(n *delivery, member string, count uint64) {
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
	delete(n.unsealedAtCount, member)
	if err == nil && !sealed {
		n.unsealedAtCount[member] = count
	}
	if n.submissionCount != count {
		n.checkNow()
	}
}

// deliverAll makes one attempt to deliver each held share to a member.
func (r *Relay) deliverAll(n *delivery, member string) {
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

// noteRefusal records that a member refuses all shares up to the given submission time. The member was sealed after
// that time.
func (r *Relay) noteRefusal(n *delivery, member string, given time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n.refusedUpTo[member].Before(given) {
		n.refusedUpTo[member] = given
	}
}

// shareText returns the text and submission time of the i-th held share. It returns nil if there is no such share, if
// the member has refused it, or if the delivery has ended.
func (r *Relay) shareText(n *delivery, member string, i int) (secret.Bytes, time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n.ctx.Err() != nil || i >= len(n.shares.shareNumbers) || !n.refusedUpTo[member].Before(n.submittedAt[i]) {
		return nil, time.Time{}
	}
	s := n.shares.share(n.config, i)
	defer s.wipe()
	return s.text(), n.submittedAt[i]
}

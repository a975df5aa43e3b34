package seal

import (
	"crypto/rand"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
)

// DefaultExpiry is how long an unseal attempt and a relay hold shares.
const DefaultExpiry = 15 * time.Minute

// Progress reports the progress of unsealing. The field Sealed is not the state of the node. The field is always true,
// except in the result of the Submit call that reaches the threshold.
type Progress struct {
	Sealed       bool
	Threshold    int       // number of shares needed
	Shares       int       // number of shares in the set
	Progress     int       // shares collected
	AttemptID    string    // identifies the attempt for Cancel; set only by Submit
	AttemptLabel string    // 4 characters that tell attempts apart; "" if no attempt is running
	ExpiresAt    time.Time // when the collected shares are wiped; zero if no attempt is running
	Expired      int       // shares of attempts that expired, and that were not submitted again
}

// Unsealer collects shares on one node, one attempt at a time. A rejected share never changes the attempt. An attempt
// ends when the threshold is reached, when it expires (counted from its first share), when it is cancelled, or when the
// cluster's set of shares changes. An Unsealer is safe for concurrent use.
type Unsealer struct {
	expiry        time.Duration
	allowUnlocked bool
	// OnExpiry is told how many shares an attempt had when it expired. It may be nil, and must be set before any use.
	OnExpiry func(shares int)

	mu      sync.Mutex
	attempt *attempt // guarded by mu; nil if no attempt is running
	expired lapse    // guarded by mu
}

// attempt is one unseal attempt. It is guarded by the Unsealer's mu.
type attempt struct {
	id, label string
	shares    shareBuffer
	expiresAt time.Time
	timer     *time.Timer
}

// NewUnsealer returns an Unsealer whose attempts expire after expiry, or after DefaultExpiry if expiry is not positive.
func NewUnsealer(expiry time.Duration, allowUnlocked bool) *Unsealer {
	if expiry <= 0 {
		expiry = DefaultExpiry
	}
	return &Unsealer{expiry: expiry, allowUnlocked: allowUnlocked}
}

// Submit adds one share of c's set to the current attempt. If attemptID is "", the share joins the running attempt or
// starts a new one. Any other attemptID must be the ID of the running attempt. When the threshold is reached, the
// attempt ends and Submit returns the Barrier, which the caller then owns.
//
// Errors are of type *kms.Error. CodeInvalidShare, CodeShareOtherCluster, CodeShareSuperseded, CodeShareWrong,
// CodeShareDuplicate and CodeConflict (wrong attempt ID) leave the attempt unchanged. CodeUnavailable means that memory
// cannot be locked or that the configuration failed verification. A failed verification ends the attempt.
func (u *Unsealer) Submit(c Config, text, attemptID string) (Progress, *Barrier, error) {
	s, err := c.checkShare(text)
	if err != nil {
		return u.Status(c), nil, err
	}
	defer s.wipe()
	u.mu.Lock()
	defer u.mu.Unlock()
	u.dropStale(c)
	if attemptID != "" && (u.attempt == nil || !secret.Equal([]byte(attemptID), []byte(u.attempt.id))) {
		return u.progress(c), nil, kms.Errorf(kms.CodeConflict,
			"The specified unseal attempt has ended; start again without an attempt ID.")
	}
	if u.attempt != nil && u.attempt.shares.has(s.x) {
		return u.progress(c), nil, kms.Errorf(kms.CodeShareDuplicate, "This key share was already submitted in this "+
			"attempt. Previously submitted shares still count.")
	}
	if u.attempt == nil {
		if err := u.begin(c); err != nil {
			return u.progress(c), nil, err
		}
	}
	a := u.attempt
	a.shares.add(s)
	u.expired.renew(s.x)
	p := u.progress(c)
	p.AttemptID = a.id
	if len(a.shares.shareNumbers) < int(c.Threshold) {
		return p, nil, nil
	}
	b, err := a.shares.unseal(c, u.allowUnlocked)
	u.drop()
	u.expired = lapse{}
	if err != nil {
		return u.progress(c), nil, err
	}
	p.Sealed, p.Expired = false, 0
	return p, b, nil
}

// Status returns the progress without the attempt's id.
func (u *Unsealer) Status(c Config) Progress {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.dropStale(c)
	return u.progress(c)
}

// Cancel ends the attempt with the given ID and wipes its shares. It returns kms.CodeNotFound for any other ID.
func (u *Unsealer) Cancel(attemptID string) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.attempt == nil || !secret.Equal([]byte(attemptID), []byte(u.attempt.id)) {
		return kms.Errorf(kms.CodeNotFound, "No unseal attempt with this ID is running on this node.")
	}
	u.drop()
	return nil
}

// Close wipes the collected shares. The Unsealer remains usable.
func (u *Unsealer) Close() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.drop()
	u.expired = lapse{}
}

// begin starts a new attempt. The caller must hold mu.
func (u *Unsealer) begin(c Config) error {
	h, err := newShareBuffer(c, u.allowUnlocked)
	if err != nil {
		return err
	}
	a := &attempt{id: rand.Text(), label: strings.ToLower(rand.Text()[:4]), shares: h,
		expiresAt: time.Now().Add(u.expiry)}
	a.timer = time.AfterFunc(u.expiry, func() {
		u.mu.Lock()
		defer u.mu.Unlock()
		if u.attempt != a {
			return
		}
		u.expired.add(a.shares.shareNumbers)
		if u.OnExpiry != nil {
			u.OnExpiry(len(a.shares.shareNumbers))
		}
		u.drop()
	})
	u.attempt = a
	return nil
}

// dropStale ends the attempt if it is for a different set than c's. The caller must hold mu.
func (u *Unsealer) dropStale(c Config) {
	if u.attempt != nil && !u.attempt.shares.belongsTo(c) {
		u.drop()
	}
}

// drop ends the attempt and wipes its shares. The caller must hold mu.
func (u *Unsealer) drop() {
	if u.attempt == nil {
		return
	}
	u.attempt.timer.Stop()
	u.attempt.shares.close()
	u.attempt = nil
}

// progress returns the state of the attempt. The caller must hold mu.
func (u *Unsealer) progress(c Config) Progress {
	p := Progress{Sealed: true, Threshold: int(c.Threshold), Shares: int(c.Shares), Expired: u.expired.count()}
	if a := u.attempt; a != nil {
		p.Progress, p.AttemptLabel, p.ExpiresAt = len(a.shares.shareNumbers), a.label, a.expiresAt
	}
	return p
}

// shareBuffer holds up to a threshold of shares of one set in locked memory. It is not safe for concurrent use.
type shareBuffer struct {
	cluster      [16]byte
	set          [8]byte
	threshold    int
	shareNumbers []byte         // numbers of the shares held; not secret
	mem          *secret.Locked // one slot per share value, and one for the unseal key
}

func newShareBuffer(c Config, allowUnlocked bool) (shareBuffer, error) {
	mem, err := secret.NewLocked((int(c.Threshold)+1)*keySize, allowUnlocked)
	if err != nil {
		return shareBuffer{}, errMemory(err)
	}
	return shareBuffer{cluster: c.ClusterID, set: c.SetID, threshold: int(c.Threshold), mem: mem}, nil
}

func (h *shareBuffer) belongsTo(c Config) bool { return h.cluster == c.ClusterID && h.set == c.SetID }

func (h *shareBuffer) has(x byte) bool { return slices.Contains(h.shareNumbers, x) }

func (h *shareBuffer) full() bool { return len(h.shareNumbers) == h.threshold }

// slot returns the memory for the i-th value.
func (h *shareBuffer) slot(i int) []byte { return h.mem.Bytes()[i*keySize : (i+1)*keySize] }

// add stores a copy of a verified share. The share must be new, and the buffer must not be full.
func (h *shareBuffer) add(s *share) {
	copy(h.slot(len(h.shareNumbers)), s.y[:])
	h.shareNumbers = append(h.shareNumbers, s.x)
}

// share returns a copy of the i-th stored share, which belongs to c's set. The caller must wipe it.
func (h *shareBuffer) share(c Config, i int) *share {
	return &share{
		fingerprint: fingerprint(h.cluster), set: h.set, t: c.Threshold, n: c.Shares, x: h.shareNumbers[i],
		y: [keySize]byte(h.slot(i)),
	}
}

// unseal combines the shares of a full buffer into the unseal key and uses it to decrypt c's keys.
func (h *shareBuffer) unseal(c Config, allowUnlocked bool) (*Barrier, error) {
	ys := make([][]byte, len(h.shareNumbers))
	for i := range ys {
		ys[i] = h.slot(i)
	}
	key := h.slot(h.threshold)
	if err := combine(key, h.shareNumbers, ys); err != nil {
		return nil, errConfig("the key shares cannot be combined")
	}
	return openBarrier(c, key, allowUnlocked)
}

func (h *shareBuffer) close() {
	_ = h.mem.Close() // Close wipes first, so only releasing the page can fail.
}

// Package collect gathers the key shares for a ceremony from holders who submit them one at a time, at any node.
//
// A collection lives in the locked memory of the node that was the leader when the first share arrived. Other nodes
// find it by asking all members, so it survives an election. The node that a holder contacts validates the share and
// determines the terms, which are the ceremony's kind and parameters. This package trusts that node for both. Once a
// collection is complete, its holders get a secret called the ticket. The shares are handed out only to a caller that
// presents the ticket and the same terms. The shares are wiped when the ceremony succeeds, is cancelled or expires, and
// when their node is sealed or stops.
package collect

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
)

// Expiry is how long a collection waits for its last share, and then how long the complete collection is kept.
const Expiry = time.Hour

const (
	// maxOwnCollections limits the collections of the cluster's own shares. Only share holders can start such a
	// collection.
	maxOwnCollections = 32
	// maxForeignCollections and maxForeignPerSource limit the collections of a share set that the caller describes,
	// such as the set of an old backup. Anybody can invent such a set, so these collections do not count against
	// maxOwnCollections.
	maxForeignCollections = 8
	maxForeignPerSource   = 2

	shareSlotSize = 128 // bytes reserved for one share
	labelLength   = 6
)

// Submission holds validated shares and describes the ceremony that they are submitted for.
type Submission struct {
	Terms ceremony.Terms
	// Subject identifies the share set and the target of the ceremony. Only one collection per kind and subject exists
	// at a time, so holders who disagree on a parameter get an error instead of waiting for each other.
	Subject   string
	Threshold int
	Shares    map[int]kms.SensitiveString // by share number
	Preview   bool                        // only describe the collection; do not count the shares
	Source    string                      // the caller's address if the shares are not the cluster's own, else ""
}

// Config configures a Collector.
type Config struct {
	Node          string
	AllowUnlocked bool
	Open          func() bool                    // reports whether this node may hold shares now
	Others        func(context.Context) []string // returns the names of the other members
	Leader        func() string                  // returns the leader's name, or "" if it is unknown
	// Call sends a payload to the Serve method of another member's Collector. It must refuse peers that may not see
	// shares.
	Call func(ctx context.Context, node string, payload []byte) ([]byte, error)
	// Keyring, if not nil, protects the calls that add or fetch shares.
	Keyring Keyring
	// Ended is called with the reason when the shares of a collection on this node have been wiped. It must not block.
	Ended func(c ceremony.Collection, why string)
}

// Collector holds one node's collections and forwards calls to the other nodes. It is safe for concurrent use. Its
// errors are of type *kms.Error.
type Collector struct {
	cfg Config

	mu          sync.Mutex
	collections map[string]*collection // by id; guarded by mu
}

// collection holds the shares submitted for one ceremony. It is guarded by the Collector's mu.
type collection struct {
	id, ticket      string
	terms           ceremony.Terms
	subject, source string
	threshold       int
	shareNumbers    []int
	mem             *secret.Locked // one zero-padded slot of shareSlotSize bytes per entry of shareNumbers
	expiresAt       time.Time
	timer           *time.Timer
}

// New returns a Collector.
func New(c Config) *Collector { return &Collector{cfg: c, collections: map[string]*collection{}} }

// Wipe ends every collection on this node. The Collector can be used again.
func (c *Collector) Wipe(why string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, one := range c.collections {
		c.end(one, why)
	}
}

// Progress returns the number of shares that this node holds for a ceremony.
func (c *Collector) Progress(kind ceremony.Kind, subject string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if one := c.find(&Submission{Terms: ceremony.Terms{Kind: kind}, Subject: subject}); one != nil {
		return len(one.shareNumbers)
	}
	return 0
}

// add adds the submitted shares that the collection does not have yet, starting a collection if necessary. The caller
// must hold mu.
func (c *Collector) add(s *Submission) (*ceremony.CollectAnswer, error) {
	if !s.valid() {
		return nil, errUnreadable()
	}
	one := c.find(s)
	switch {
	case one != nil && !one.terms.Equal(s.Terms):
		return nil, kms.Errorf(kms.CodeConflict, "Shares are being collected for an operation with different "+
			"parameters (%s), and your share was not counted. Specify the same parameters, or discard those shares: "+
			"'lockstep operator cancel-collect %s'.",
			one.terms, one.id)
	case one == nil && s.Preview:
		return &ceremony.CollectAnswer{Collection: ceremony.Collection{
			Ceremony: s.Terms.Kind, Terms: s.Terms.List, Threshold: s.Threshold, Submitted: []int{}}}, nil
	case s.Preview:
		return &ceremony.CollectAnswer{Collection: c.describe(one)}, nil
	case one == nil:
		var err error
		if one, err = c.begin(s); err != nil {
			return nil, err
		}
	}
	if !one.full() {
		if !one.addShares(s.Shares) {
			return nil, kms.Errorf(kms.CodeShareDuplicate, "This key share was already submitted and counts only "+
				"once. %d of %d shares have been collected; the others have to come from other holders.",
				len(one.shareNumbers), one.threshold)
		}
		if one.full() {
			one.expiresAt = time.Now().Add(Expiry)
			one.timer.Reset(Expiry)
		}
	}
	answer := &ceremony.CollectAnswer{Collection: c.describe(one)}
	// Any holder can get the ticket again, so a failed ceremony does not need a second round of submissions.
	if one.full() {
		answer.Ticket = kms.SensitiveString(one.ticket)
	}
	return answer, nil
}

func (s *Submission) valid() bool {
	for _, share := range s.Shares {
		if len(share) > shareSlotSize {
			return false
		}
	}
	return len(s.Shares) > 0 && s.Threshold > 0 && s.Threshold <= seal.MaxShares
}

// find returns the collection for a submission's kind and subject, or nil. The caller must hold mu.
func (c *Collector) find(s *Submission) *collection {
	for _, one := range c.collections {
		if one.terms.Kind == s.Terms.Kind && one.subject == s.Subject {
			return one
		}
	}
	return nil
}

// begin starts a collection for a submission. The caller must hold mu.
func (c *Collector) begin(s *Submission) (*collection, error) {
	alike, ofSource := 0, 0
	for _, one := range c.collections {
		if (one.source == "") == (s.Source == "") {
			alike++
		}
		if one.source == s.Source {
			ofSource++
		}
	}
	if alike >= maxOwnCollections || s.Source != "" &&
		(alike >= maxForeignCollections || ofSource >= maxForeignPerSource) {
		return nil, kms.Errorf(kms.CodeLimitExceeded, "Shares are being collected for too many ceremonies. Complete "+
			"or cancel one, or wait until one expires. Alternatively, submit the required number of shares at once, "+
			"without --collect.")
	}
	mem, err := secret.NewLocked(s.Threshold*shareSlotSize, c.cfg.AllowUnlocked)
	if err != nil {
		return nil, kms.Errorf(kms.CodeUnavailable, "The node cannot lock memory for the shares.").WithCause(err)
	}
	one := &collection{id: c.newName(), ticket: ceremony.TicketPrefix + c.newName(), terms: s.Terms, subject: s.Subject,
		source: s.Source, threshold: s.Threshold, mem: mem, expiresAt: time.Now().Add(Expiry)}
	one.timer = time.AfterFunc(Expiry, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.collections[one.id] == one && !time.Now().Before(one.expiresAt) {
			c.end(one, "expired")
		}
	})
	c.collections[one.id] = one
	return one, nil
}

// newName returns a random id or ticket. It ends with this node's name, so that other nodes know where to send it.
func (c *Collector) newName() string {
	return fmt.Sprintf("%s@%s", strings.ToLower(rand.Text()), c.cfg.Node)
}

// findBy returns the collection whose id or ticket, as selected by field, equals name. The caller must hold mu.
func (c *Collector) findBy(name string, field func(*collection) string) *collection {
	for _, one := range c.collections {
		if secret.Equal([]byte(field(one)), []byte(name)) {
			return one
		}
	}
	return nil
}

// end wipes and removes a collection. The caller must hold mu.
func (c *Collector) end(one *collection, why string) {
	one.timer.Stop()
	_ = one.mem.Close() // Close wipes the memory first; only releasing the page can fail.
	delete(c.collections, one.id)
	c.cfg.Ended(c.describe(one), why)
}

func (c *Collector) describe(one *collection) ceremony.Collection {
	at := one.expiresAt.UTC().Truncate(time.Second)
	return ceremony.Collection{ID: one.id, Label: one.id[:labelLength], Ceremony: one.terms.Kind, Terms: one.terms.List,
		Threshold: one.threshold, Progress: len(one.shareNumbers),
		Submitted: slices.Sorted(slices.Values(one.shareNumbers)),
		Node:      c.cfg.Node, ExpiresAt: &at}
}

func (one *collection) full() bool { return len(one.shareNumbers) == one.threshold }

func (one *collection) slot(i int) []byte {
	return one.mem.Bytes()[i*shareSlotSize : (i+1)*shareSlotSize]
}

// addShares copies in the shares that the collection does not have yet, and reports whether there were any.
func (one *collection) addShares(shares map[int]kms.SensitiveString) (took bool) {
	for _, number := range slices.Sorted(maps.Keys(shares)) {
		if !one.full() && !slices.Contains(one.shareNumbers, number) {
			copy(one.slot(len(one.shareNumbers)), shares[number])
			one.shareNumbers, took = append(one.shareNumbers, number), true
		}
	}
	return took
}

func (one *collection) shares() []kms.SensitiveString {
	all := make([]kms.SensitiveString, len(one.shareNumbers))
	for i := range all {
		all[i] = kms.SensitiveString(strings.TrimRight(string(one.slot(i)), "\x00"))
	}
	return all
}

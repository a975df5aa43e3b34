// Package collect gathers the key shares of a ceremony from holders who submit them one by one, at any node.
//
// A collection lives in the locked memory of one node: the one that led when its first share came. The other nodes find
// it by asking all members, so it survives an election. The node that a holder talks to checks the share and works out
// the terms; this package trusts it with both. Shares leave a collection only in exchange for its ticket and its exact
// terms. They are wiped when the ceremony succeeds, is cancelled or expires, and when their node is sealed or stops.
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

// Expiry is how long a collection waits for its last share, and then how long its ticket is valid.
const Expiry = time.Hour

const (
	// maxOwn bounds the collections of the cluster's own shares, which only holders can begin.
	maxOwn = 32
	// maxForeign and maxForeignOfSource bound those of a set that the caller describes, as that of an old backup.
	// Anybody can invent such a set, so these never take the room of the others.
	maxForeign         = 8
	maxForeignOfSource = 2

	shareRoom   = 128 // bytes for one share
	labelLength = 6
)

// Submission is shares that were checked, and what they are for.
type Submission struct {
	Terms ceremony.Terms
	// Subject names the set of shares and what the ceremony acts on. One collection of a kind and a subject runs at a
	// time, so that holders who differ in a parameter are told so instead of waiting for each other.
	Subject   string
	Threshold int
	Shares    map[int]kms.SensitiveString // by their numbers
	Preview   bool                        // the shares are not to count
	Source    string                      // the caller's address if the set is not the cluster's own; else ""
}

// Config is what New needs.
type Config struct {
	Node          string
	AllowUnlocked bool
	Open          func() bool                    // reports whether this node may hold shares now
	Others        func(context.Context) []string // names the other members
	Leader        func() string                  // "" when none is known
	// Call has another member's Collector serve a payload. It must refuse peers that may not see shares.
	Call func(ctx context.Context, node string, payload []byte) ([]byte, error)
	// Ended is told of a collection on this node whose shares were wiped, and why. It must not wait.
	Ended func(c ceremony.Collection, why string)
}

// Collector is one node's part. It is safe for concurrent use. Errors are *kms.Error.
type Collector struct {
	cfg Config

	mu  sync.Mutex
	all map[string]*collection // by id; guarded by mu
}

// collection is guarded by the Collector's mu.
type collection struct {
	id, ticket      string
	terms           ceremony.Terms
	subject, source string
	threshold       int
	numbers         []int
	mem             *secret.Locked // shareRoom bytes for each of numbers, padded with zeros
	expiresAt       time.Time
	timer           *time.Timer
}

// New returns a Collector.
func New(c Config) *Collector { return &Collector{cfg: c, all: map[string]*collection{}} }

// Wipe ends every collection on this node. The Collector can be used again.
func (c *Collector) Wipe(why string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, one := range c.all {
		c.end(one, why)
	}
}

// add counts the shares that the collection lacks, and begins one if there is none. It needs mu.
func (c *Collector) add(s *Submission) (*ceremony.CollectAnswer, error) {
	if !s.valid() {
		return nil, errUnreadable()
	}
	one := c.find(s)
	switch {
	case one != nil && !one.terms.Equal(s.Terms):
		return nil, kms.Errorf(kms.CodeConflict, "Shares are being collected for other terms (%s), and yours was not "+
			"counted. Give the same parameters, or discard those shares: 'lockstep operator cancel-collect %s'.",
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
		if !one.take(s.Shares) {
			return nil, kms.Errorf(kms.CodeShareDuplicate, "This key share was submitted before, and counts once. "+
				"%d of %d shares are there; the others have to come from other holders.",
				len(one.numbers), one.threshold)
		}
		if one.full() {
			one.expiresAt = time.Now().Add(Expiry)
			one.timer.Reset(Expiry)
		}
	}
	answer := &ceremony.CollectAnswer{Collection: c.describe(one)}
	if one.full() { // Any holder gets the ticket again, so a ceremony that failed needs no second round.
		answer.Ticket = kms.SensitiveString(one.ticket)
	}
	return answer, nil
}

func (s *Submission) valid() bool {
	for _, share := range s.Shares {
		if len(share) > shareRoom {
			return false
		}
	}
	return len(s.Shares) > 0 && s.Threshold > 0 && s.Threshold <= seal.MaxShares
}

// find needs mu.
func (c *Collector) find(s *Submission) *collection {
	for _, one := range c.all {
		if one.terms.Kind == s.Terms.Kind && one.subject == s.Subject {
			return one
		}
	}
	return nil
}

// begin needs mu.
func (c *Collector) begin(s *Submission) (*collection, error) {
	alike, ofSource := 0, 0
	for _, one := range c.all {
		if (one.source == "") == (s.Source == "") {
			alike++
		}
		if one.source == s.Source {
			ofSource++
		}
	}
	if alike >= maxOwn || s.Source != "" && (alike >= maxForeign || ofSource >= maxForeignOfSource) {
		return nil, kms.Errorf(kms.CodeLimitExceeded, "Shares are being collected for too many ceremonies. Complete "+
			"or cancel one, wait until one expires, or give a threshold of shares at once, without --collect.")
	}
	mem, err := secret.NewLocked(s.Threshold*shareRoom, c.cfg.AllowUnlocked)
	if err != nil {
		return nil, kms.Errorf(kms.CodeUnavailable, "The node cannot lock memory for the shares.").WithCause(err)
	}
	one := &collection{id: c.newName(), ticket: ceremony.TicketPrefix + c.newName(), terms: s.Terms, subject: s.Subject,
		source: s.Source, threshold: s.Threshold, mem: mem, expiresAt: time.Now().Add(Expiry)}
	one.timer = time.AfterFunc(Expiry, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.all[one.id] == one && !time.Now().Before(one.expiresAt) {
			c.end(one, "expired")
		}
	})
	c.all[one.id] = one
	return one, nil
}

// newName returns an id or a ticket. It ends with the node, so that others know where to send it.
func (c *Collector) newName() string {
	return fmt.Sprintf("%s@%s", strings.ToLower(rand.Text()), c.cfg.Node)
}

// named returns the collection that has this id or ticket, as of says. It needs mu.
func (c *Collector) named(name string, of func(*collection) string) *collection {
	for _, one := range c.all {
		if secret.Equal([]byte(of(one)), []byte(name)) {
			return one
		}
	}
	return nil
}

// end needs mu.
func (c *Collector) end(one *collection, why string) {
	one.timer.Stop()
	_ = one.mem.Close() // It wipes first; only giving the page back can fail.
	delete(c.all, one.id)
	c.cfg.Ended(c.describe(one), why)
}

func (c *Collector) describe(one *collection) ceremony.Collection {
	at := one.expiresAt.UTC().Truncate(time.Second)
	return ceremony.Collection{ID: one.id, Label: one.id[:labelLength], Ceremony: one.terms.Kind, Terms: one.terms.List,
		Threshold: one.threshold, Progress: len(one.numbers), Submitted: slices.Sorted(slices.Values(one.numbers)),
		Node: c.cfg.Node, ExpiresAt: &at}
}

func (one *collection) full() bool { return len(one.numbers) == one.threshold }

func (one *collection) slot(i int) []byte { return one.mem.Bytes()[i*shareRoom : (i+1)*shareRoom] }

// take copies the shares that are missing, and reports whether there were any.
func (one *collection) take(shares map[int]kms.SensitiveString) (took bool) {
	for _, number := range slices.Sorted(maps.Keys(shares)) {
		if !one.full() && !slices.Contains(one.numbers, number) {
			copy(one.slot(len(one.numbers)), shares[number])
			one.numbers, took = append(one.numbers, number), true
		}
	}
	return took
}

func (one *collection) shares() []kms.SensitiveString {
	all := make([]kms.SensitiveString, len(one.numbers))
	for i := range all {
		all[i] = kms.SensitiveString(strings.TrimRight(string(one.slot(i)), "\x00"))
	}
	return all
}

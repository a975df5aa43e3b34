package collect

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// callTimeout is how long another member may take to respond.
const callTimeout = 2 * time.Second

// request is a CBOR-encoded call to the node that holds a collection. It asks for exactly one action.
type request struct {
	List   bool        `cbor:"1,keyasint,omitempty"`
	Submit *Submission `cbor:"2,keyasint,omitempty"`
	Cancel string      `cbor:"3,keyasint,omitempty"` // id of the collection to cancel
	// Ticket asks for the collection's shares if Terms is set. Otherwise it asks to wipe them.
	Ticket string          `cbor:"4,keyasint,omitempty"`
	Terms  *ceremony.Terms `cbor:"5,keyasint,omitempty"`
	// Sealed is another request, encrypted with the keyring. The reply is then encrypted too, and bound to it.
	Sealed []byte `cbor:"6,keyasint,omitempty"`
}

// touchesShares reports whether the request can get a ticket or shares.
func (q *request) touchesShares() bool { return q.Submit != nil || q.Terms != nil }

// Keyring proves that both ends of a call are unsealed. A copy of a member's disk passes every other check, and could
// complete a collection with invented shares to get its ticket.
type Keyring interface {
	// InUse reports whether all members encrypt their calls.
	InUse() bool
	Seal(aad, plain []byte) ([]byte, error)
	Open(aad, sealed []byte) ([]byte, error)
}

func (c *Collector) encrypts(q *request) bool {
	return q.touchesShares() && c.cfg.Keyring != nil && c.cfg.Keyring.InUse()
}

// reply is the response to a request.
type reply struct {
	Code    kms.Code                `cbor:"1,keyasint,omitempty"` // error code, if the request failed
	Message string                  `cbor:"2,keyasint,omitempty"`
	Listed  []listedCollection      `cbor:"3,keyasint,omitempty"`
	Answer  *ceremony.CollectAnswer `cbor:"4,keyasint,omitempty"`
	Shares  []kms.SensitiveString   `cbor:"5,keyasint,omitempty"`
}

type listedCollection struct {
	Collection ceremony.Collection `cbor:"1,keyasint"`
	Subject    string              `cbor:"2,keyasint"`
}

// Submit adds shares to the collection for their ceremony, on whichever node holds that collection.
func (c *Collector) Submit(ctx context.Context, s *Submission) (*ceremony.CollectAnswer, error) {
	all, open := c.listAll(ctx)
	node := c.cfg.Node
	// Start new collections on the leader, so that concurrent first shares end up in the same collection.
	if leader := c.cfg.Leader(); slices.Contains(open, leader) {
		node = leader
	}
	if i := slices.IndexFunc(all, func(l listedCollection) bool {
		return l.Collection.Ceremony == s.Terms.Kind && l.Subject == s.Subject
	}); i >= 0 {
		node = all[i].Collection.Node
	}
	r, err := c.ask(ctx, node, &request{Submit: s})
	if err == nil && r.Answer == nil {
		err = errUnreadable()
	}
	return r.Answer, err
}

// Collections lists the collections of the given kinds on all nodes that respond.
func (c *Collector) Collections(ctx context.Context, kinds ...ceremony.Kind) (found []ceremony.Collection) {
	all, _ := c.listAll(ctx)
	for _, l := range all {
		if slices.Contains(kinds, l.Collection.Ceremony) {
			found = append(found, l.Collection)
		}
	}
	return found
}

// Cancel wipes the shares of a collection and returns the collection's description.
func (c *Collector) Cancel(ctx context.Context, id string) (*ceremony.Collection, error) {
	r, err := c.askOwner(ctx, id, &request{Cancel: id}, errNoCollection())
	if err != nil {
		return nil, err
	}
	return &r.Answer.Collection, nil
}

// Redeem returns the shares and the label of a complete collection. ticket is the secret that Submit returned when the
// collection became complete. The shares must have been submitted for the ceremony and parameters in t. The ticket
// stays valid until Spend is called.
func (c *Collector) Redeem(ctx context.Context, ticket string, t ceremony.Terms) (
	[]kms.SensitiveString, string, error) {
	r, err := c.askOwner(ctx, ticket, &request{Ticket: ticket, Terms: &t}, errNoTicket())
	if err != nil {
		return nil, "", err
	}
	return r.Shares, r.Answer.Label, nil
}

// Spend wipes the shares of a ceremony that has succeeded. If the node that holds them is unreachable, they expire
// there instead.
func (c *Collector) Spend(ctx context.Context, ticket string) {
	_, _ = c.askOwner(context.WithoutCancel(ctx), ticket, &request{Ticket: ticket}, errNoTicket())
}

// listAll returns the collections of all nodes, with the most shares first. It also returns the names of the nodes that
// responded and may hold shares. A ceremony can have two collections, but only if the node holding the first was
// unreachable for a while.
func (c *Collector) listAll(ctx context.Context) (all []listedCollection, open []string) {
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, node := range append(c.cfg.Others(ctx), c.cfg.Node) {
		asking.Go(func() {
			if r, err := c.ask(ctx, node, &request{List: true}); err == nil {
				mu.Lock()
				defer mu.Unlock()
				all, open = append(all, r.Listed...), append(open, node)
			}
		})
	}
	asking.Wait()
	slices.SortFunc(all, func(a, b listedCollection) int {
		return cmp.Or(b.Collection.Progress-a.Collection.Progress, strings.Compare(a.Collection.ID, b.Collection.ID))
	})
	return all, open
}

// askOwner sends q to the node named at the end of an id or ticket. The name comes from a client, so only members are
// called.
func (c *Collector) askOwner(ctx context.Context, name string, q *request, unknown error) (reply, error) {
	_, node, _ := strings.Cut(name, "@")
	if node != c.cfg.Node && !slices.Contains(c.cfg.Others(ctx), node) {
		return reply{}, unknown
	}
	r, err := c.ask(ctx, node, q)
	if err == nil && r.Answer == nil {
		err = errUnreadable()
	}
	return r, err
}

func (c *Collector) ask(ctx context.Context, node string, q *request) (r reply, err error) {
	if node == c.cfg.Node {
		return c.serve(q)
	}
	payload, err := cbor.Marshal(q)
	if err != nil {
		return r, kms.AsError(err)
	}
	defer secret.Wipe(payload)
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	call := c.cfg.Call
	if c.encrypts(q) {
		call = c.callSealed
	}
	answer, err := call(ctx, node, payload)
	if err != nil {
		return r, kms.Errorf(kms.CodeUnavailable,
			"Node %s holds the collected shares and did not respond; submit the share again.", node).WithCause(err)
	}
	defer secret.Wipe(answer)
	if cbor.Unmarshal(answer, &r) != nil {
		return reply{}, errUnreadable()
	}
	if r.Code != "" {
		return reply{}, kms.Errorf(r.Code, "%s", r.Message)
	}
	return r, nil
}

func (c *Collector) callSealed(ctx context.Context, node string, plain []byte) ([]byte, error) {
	sealed, err := c.cfg.Keyring.Seal(nil, plain)
	if err != nil {
		return nil, err
	}
	payload, _ := cbor.Marshal(request{Sealed: sealed}) // Bytes always encode.
	answer, err := c.cfg.Call(ctx, node, payload)
	if err != nil {
		return nil, err
	}
	return c.cfg.Keyring.Open(sealed, answer)
}

// Serve handles a call from another member and wipes its payload.
func (c *Collector) Serve(payload []byte) ([]byte, error) {
	defer secret.Wipe(payload)
	var q request
	if cbor.Unmarshal(payload, &q) != nil || c.encrypts(&q) || (q.Sealed != nil && c.cfg.Keyring == nil) {
		return nil, errUnreadable()
	}
	if q.Sealed == nil {
		return c.encodeReply(&q)
	}

	plain, err := c.cfg.Keyring.Open(nil, q.Sealed)
	defer secret.Wipe(plain)
	var inner request
	if err != nil || cbor.Unmarshal(plain, &inner) != nil {
		return nil, errUnreadable()
	}
	answer, err := c.encodeReply(&inner)
	if err != nil {
		return nil, err
	}
	defer secret.Wipe(answer)
	return c.cfg.Keyring.Seal(q.Sealed, answer)
}

func (c *Collector) encodeReply(q *request) ([]byte, error) {
	r, err := c.serve(q)
	if err != nil {
		r = reply{Code: kms.CodeOf(err), Message: kms.AsError(err).Message}
	}
	return cbor.Marshal(r)
}

func (c *Collector) serve(q *request) (r reply, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.cfg.Open() { // Check under mu, so that no share is added after sealing has called Wipe.
		return r, kms.Errorf(kms.CodeSealed, "Node %s is sealed, and holds no collected shares.", c.cfg.Node)
	}
	switch {
	case q.List:
		for _, one := range c.collections {
			r.Listed = append(r.Listed, listedCollection{c.describe(one), one.subject})
		}
		return r, nil
	case q.Submit != nil:
		r.Answer, err = c.add(q.Submit)
		return r, err
	case q.Ticket == "":
		one := c.findBy(q.Cancel, func(one *collection) string { return one.id })
		if one == nil {
			return r, errNoCollection()
		}
		c.end(one, "cancelled")
		return reply{Answer: &ceremony.CollectAnswer{Collection: c.describe(one)}}, nil
	}
	one := c.findBy(q.Ticket, func(one *collection) string { return one.ticket })
	switch {
	case one == nil:
		return r, errNoTicket()
	case q.Terms == nil:
		c.end(one, "completed")
	case !one.terms.Equal(*q.Terms):
		return r, kms.Errorf(kms.CodeConflict, "The shares were collected for an operation with different parameters "+
			"(%s; %s). Nothing was changed.",
			one.terms.Kind, one.terms)
	default:
		r.Shares = one.shares()
	}
	r.Answer = &ceremony.CollectAnswer{Collection: c.describe(one)}
	return r, nil
}

func errNoCollection() error {
	return kms.Errorf(kms.CodeNotFound, "No share collection has this ID. The collection was completed or cancelled, "+
		"or has expired.")
}

func errNoTicket() error {
	return kms.Errorf(kms.CodeNotFound, "The collected shares are gone. Shares are discarded when they expire, when "+
		"the ceremony is completed or cancelled, or when their node is sealed or restarted. If the ceremony was not "+
		"completed, the holders must submit them again.")
}

func errUnreadable() error {
	return kms.Errorf(kms.CodeInvalidRequest, "A message from another member cannot be read.")
}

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

// callTimeout is how long another member may take to answer.
const callTimeout = 2 * time.Second

// request is a call of the node that holds a collection, in CBOR. Exactly one thing is asked.
type request struct {
	List   bool            `cbor:"1,keyasint,omitempty"`
	Submit *Submission     `cbor:"2,keyasint,omitempty"`
	Cancel string          `cbor:"3,keyasint,omitempty"` // an id
	Ticket string          `cbor:"4,keyasint,omitempty"` // redeemed with Terms, and spent without
	Terms  *ceremony.Terms `cbor:"5,keyasint,omitempty"`
}

// reply is the answer to a request.
type reply struct {
	Code    kms.Code                `cbor:"1,keyasint,omitempty"` // of a refusal
	Message string                  `cbor:"2,keyasint,omitempty"`
	Listed  []listed                `cbor:"3,keyasint,omitempty"`
	Answer  *ceremony.CollectAnswer `cbor:"4,keyasint,omitempty"`
	Shares  []kms.SensitiveString   `cbor:"5,keyasint,omitempty"`
}

type listed struct {
	Collection ceremony.Collection `cbor:"1,keyasint"`
	Subject    string              `cbor:"2,keyasint"`
}

// Submit adds shares to the collection of their terms, wherever it is.
func (c *Collector) Submit(ctx context.Context, s *Submission) (*ceremony.CollectAnswer, error) {
	all, open := c.survey(ctx)
	node := c.cfg.Node
	if leader := c.cfg.Leader(); slices.Contains(open, leader) { // where two first shares meet
		node = leader
	}
	if i := slices.IndexFunc(all, func(l listed) bool {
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

// Collections lists the collections of some kinds on all nodes that answer.
func (c *Collector) Collections(ctx context.Context, kinds ...ceremony.Kind) (found []ceremony.Collection) {
	all, _ := c.survey(ctx)
	for _, l := range all {
		if slices.Contains(kinds, l.Collection.Ceremony) {
			found = append(found, l.Collection)
		}
	}
	return found
}

// Cancel wipes the shares of a collection, and returns what it was.
func (c *Collector) Cancel(ctx context.Context, id string) (*ceremony.Collection, error) {
	r, err := c.askHolder(ctx, id, &request{Cancel: id}, errNoCollection())
	if err != nil {
		return nil, err
	}
	return &r.Answer.Collection, nil
}

// Redeem returns the shares that a ticket stands for, and the label of their collection, if they were submitted for
// these terms. The ticket stays valid until it is spent.
func (c *Collector) Redeem(ctx context.Context, ticket string, t ceremony.Terms) (
	[]kms.SensitiveString, string, error) {
	r, err := c.askHolder(ctx, ticket, &request{Ticket: ticket, Terms: &t}, errNoTicket())
	if err != nil {
		return nil, "", err
	}
	return r.Shares, r.Answer.Label, nil
}

// Spend wipes the shares of a ceremony that has succeeded. If their node cannot be reached, they expire.
func (c *Collector) Spend(ctx context.Context, ticket string) {
	_, _ = c.askHolder(context.WithoutCancel(ctx), ticket, &request{Ticket: ticket}, errNoTicket())
}

// survey returns the collections of all nodes, those with most shares first, and the nodes that may hold shares. There
// are two for one subject only if the node of the first could not be reached for a while.
func (c *Collector) survey(ctx context.Context) (all []listed, open []string) {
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
	slices.SortFunc(all, func(a, b listed) int {
		return cmp.Or(b.Collection.Progress-a.Collection.Progress, strings.Compare(a.Collection.ID, b.Collection.ID))
	})
	return all, open
}

// askHolder asks the node that an id or a ticket ends with. The name comes from outside, so only members are called.
func (c *Collector) askHolder(ctx context.Context, name string, q *request, unknown error) (reply, error) {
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
	answer, err := c.cfg.Call(ctx, node, payload)
	if err != nil {
		return r, kms.Errorf(kms.CodeUnavailable, "%s holds the collected shares and did not answer; submit the share "+
			"again.", node).WithCause(err)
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

// Serve answers the call of another member, and wipes its payload.
func (c *Collector) Serve(payload []byte) ([]byte, error) {
	defer secret.Wipe(payload)
	var q request
	if cbor.Unmarshal(payload, &q) != nil {
		return nil, errUnreadable()
	}
	r, err := c.serve(&q)
	if err != nil {
		r = reply{Code: kms.CodeOf(err), Message: kms.AsError(err).Message}
	}
	return cbor.Marshal(r)
}

func (c *Collector) serve(q *request) (r reply, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.cfg.Open() { // Under mu, so that no share comes in after the Wipe that follows sealing.
		return r, kms.Errorf(kms.CodeSealed, "%s is sealed, and holds no collected shares.", c.cfg.Node)
	}
	switch {
	case q.List:
		for _, one := range c.all {
			r.Listed = append(r.Listed, listed{c.describe(one), one.subject})
		}
		return r, nil
	case q.Submit != nil:
		r.Answer, err = c.add(q.Submit)
		return r, err
	case q.Ticket == "":
		one := c.named(q.Cancel, func(one *collection) string { return one.id })
		if one == nil {
			return r, errNoCollection()
		}
		c.end(one, "cancelled")
		return reply{Answer: &ceremony.CollectAnswer{Collection: c.describe(one)}}, nil
	}
	one := c.named(q.Ticket, func(one *collection) string { return one.ticket })
	switch {
	case one == nil:
		return r, errNoTicket()
	case q.Terms == nil:
		c.end(one, "completed")
	case !one.terms.Equal(*q.Terms):
		return r, kms.Errorf(kms.CodeConflict, "The shares were collected for other terms (%s; %s). "+
			"Nothing was changed.",
			one.terms.Kind, one.terms)
	default:
		r.Shares = one.shares()
	}
	r.Answer = &ceremony.CollectAnswer{Collection: c.describe(one)}
	return r, nil
}

func errNoCollection() error {
	return kms.Errorf(kms.CodeNotFound, "No collection has this id: it was completed or cancelled, or has expired.")
}

func errNoTicket() error {
	return kms.Errorf(kms.CodeNotFound, "The collected shares are gone: the ceremony was completed or cancelled, "+
		"they expired, or their node was sealed or restarted. Unless it was completed, the holders submit them again.")
}

func errUnreadable() error {
	return kms.Errorf(kms.CodeInvalidRequest, "A message of another member cannot be read.")
}

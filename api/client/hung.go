package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptrace"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

// A client cannot tell a hung node from a slow one. So it lets a slow attempt run, and hedges: it asks others too.

const (
	hedgeDelay = 300 * time.Millisecond // longest wait for a node before the next one is asked too
	// A call that hedges in vain adds hedgeCost to the client's debt, and every call repays 1. Half of maxDebt is
	// reserved for calls that have used half of their time, so that slow operations cannot disable failover.
	hedgeCost = 10
	maxDebt   = 6 * hedgeCost
)

// isSlowByNature reports whether a read can keep a healthy node busy for longer than hedgeDelay. A hedge would then
// only multiply the work.
func isSlowByNature(op *kms.Operation, request any) bool {
	if r, ok := request.(*kms.GenerateDataKeyPairRequest); ok && r != nil {
		return strings.HasPrefix(string(r.KeyPairSpec), "RSA_")
	}
	switch op {
	case kms.OpGetParametersForImport: // It generates an RSA key.
		return true
	case kms.OpLookupEvents, kms.OpDestructionStatus: // They run on all nodes.
		return true
	case kms.OpWhoCan, kms.OpWhoCanAccess, kms.OpListAccess, kms.OpDescribeAccess, kms.OpListLockedKeys:
		return true // They evaluate the policies of a whole account.
	}
	return false
}

// routing is what calls have taught a client about its nodes.
type routing struct {
	preferred atomic.Int32 // index of the node that calls try first
	hasServed atomic.Bool  // A call has succeeded.

	mu      sync.Mutex
	avoided map[*node]avoidance // guarded by mu
	debt    int                 // guarded by mu
}

type avoidance struct {
	since, probeAt time.Time
	wasPreferred   bool
}

// Avoid makes operations try the node at addr, as given in Meta.Addr, last. That ends when the node is found healthy,
// which is checked every 5 s. The client itself avoids nodes that do not respond.
func (c *Client) Avoid(addr string) {
	if i := slices.IndexFunc(c.nodes, func(n *node) bool { return n.baseURL == addr }); i >= 0 {
		c.routing.avoid(c.nodes[i], probeInterval)
	}
}

func (r *routing) avoid(n *node, probeIn time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.avoided[n] = avoidance{time.Now(), time.Now().Add(probeIn),
		r.avoided[n].wasPreferred || int(r.preferred.Load()) == n.index}
}

func (r *routing) readmit(n *node) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.avoided[n].wasPreferred {
		r.preferred.Store(int32(n.index))
	}
	delete(r.avoided, n)
}

func (r *routing) isAvoided(n *node) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.avoided[n].since.IsZero()
}

// charge adds cost to the debt, unless the result would exceed limit.
func (r *routing) charge(cost, limit int) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.debt+cost > limit {
		return false
	}
	r.debt = max(0, r.debt+cost)
	return true
}

// sortAvoided moves avoided nodes to the end, the latest last. It probes those that are due in the background, so that
// no call is spent on finding out whether a node is back.
func (c *Client) sortAvoided(nodes []*node) {
	r := c.routing
	r.mu.Lock()
	defer r.mu.Unlock()
	slices.SortStableFunc(nodes, func(a, b *node) int { return r.avoided[a].since.Compare(r.avoided[b].since) })
	for n, a := range r.avoided {
		if len(c.nodes) > 1 && !time.Now().Before(a.probeAt) {
			a.probeAt = time.Now().Add(probeInterval)
			r.avoided[n] = a
			go func() {
				if c.serves(context.Background(), n) {
					r.readmit(n)
				}
			}()
		}
	}
}

func (c *Client) serves(ctx context.Context, n *node) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	h, err := c.healthOf(ctx, n)
	return err == nil && h.CanServeCrypto && c.seen.check(n) == nil
}

// isSilent reports whether a health check of n gets no response within the limit.
func (c *Client) isSilent(ctx context.Context, n *node, limit time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	_, err := c.healthOf(ctx, n)
	return isTimeout(err)
}

// timeLeft returns how long an attempt may take.
func (c *Client) timeLeft(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(c.cfg.Timeout, time.Until(deadline))
	}
	return c.cfg.Timeout
}

// hedge runs attempt, which asks n. While that is slow, it starts try for one of the others after another, as long
// as mayMove. The first node for which try is true wins, which cancels the rest. Nothing outlives the call.
// The nodes that the winner has overtaken are avoided.
func (c *Client) hedge(ctx context.Context, t target, n *node, others []*node, mayMove func() bool,
	attempt func(context.Context), try func(context.Context, *node) bool) (winner *node) {
	r, began, limit := c.routing, time.Now(), c.timeLeft(ctx)
	delay := max(time.Millisecond, min(hedgeDelay, limit/time.Duration(len(others)+2)))
	if others[0] == n { // A second connection helps only if the address is a load balancer's.
		delay = max(delay, limit/3)
	}
	cost := hedgeCost
	if t.slow {
		cost = 0 // Being slow is no sign of trouble, and a health check is little beside such a read.
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var running sync.WaitGroup
	var won sync.Once
	var winnerTook time.Duration
	asked := []*node{n}
	paid := false
	running.Add(1)
	timer := time.AfterFunc(delay, func() {
		defer running.Done()
		for ; len(others) > 0 && ctx.Err() == nil && mayMove(); sleep(ctx, delay) {
			c.sortAvoided(others)
			next, allowed := others[0], maxDebt/2
			if time.Since(began) >= limit/2 {
				allowed = maxDebt
			}
			// Once one call has found n hung, all that wait for it may follow.
			free := r.isAvoided(n) && !r.isAvoided(next)
			if !paid && !free {
				paid = r.charge(cost, allowed)
			}
			if paid || free {
				others = others[1:]
				asked = append(asked, next)
				running.Go(func() {
					sent := time.Now()
					if try(ctx, next) {
						won.Do(func() { winner = next; winnerTook = time.Since(sent); cancel() })
					}
				})
			}
		}
	})
	attempt(ctx)
	cancel()
	if timer.Stop() {
		running.Done()
	}
	running.Wait()
	if winner == nil {
		return nil
	}

	// A winner that was slow too may have won by chance. The hedge then counts as vain, and the others are probed
	// at once.
	probeIn := probeInterval
	if t.hedged && winnerTook > hedgeDelay {
		probeIn = 0
	} else if paid {
		r.charge(-cost, maxDebt)
	}
	for _, overtaken := range asked[:max(1, slices.Index(asked, winner))] {
		r.avoid(overtaken, probeIn)
	}
	c.sortAvoided(nil)
	return winner
}

// askHedged makes a read at n, and at the others too if n is slow. It returns the node whose result counts, and records
// the errors of the others in failed.
func (c *Client) askHedged(ctx context.Context, t target, o *options, n *node, others []*node, failed []error,
	ask askFunc) (_ *node, err error) {
	template, hedges := *o, make([]*options, len(c.nodes))
	var sent atomic.Int32
	winner := c.hedge(ctx, t, n, others, func() bool { return true },
		func(ctx context.Context) { err = c.askIfNewest(ctx, t, o, n, ask) },
		func(ctx context.Context, m *node) bool {
			own := new(template)
			own.meta = new(Meta)
			own.answer = reflect.New(reflect.TypeOf(own.answer).Elem()).Interface()
			hedges[m.index] = own
			for again := !t.once && c.cfg.Attempts > len(others)+1; ; again = false {
				sent.Add(1)
				err := c.askIfNewest(ctx, t, own, m, ask)
				if !errors.Is(err, context.Canceled) {
					failed[m.index] = err
				}
				if isConclusive(err) || !again || !mayRetry(err, t.retry) || !pause(ctx, err) {
					return isConclusive(err)
				}
			}
		})
	o.meta.Attempts += int(sent.Load())
	if winner == nil || err == nil {
		return n, err
	}
	won := hedges[winner.index]
	won.meta.Attempts = o.meta.Attempts
	*o.meta = *won.meta
	reflect.ValueOf(o.answer).Elem().Set(reflect.ValueOf(won.answer).Elem())
	return winner, failed[winner.index]
}

// mayBeOlderNode reports whether a refusal may mean that the node lacks a route or a field which others have.
func mayBeOlderNode(e *Error) bool {
	return e.Err.Code == kms.CodeInvalidRequest || e.Err.Reason == kms.ReasonUnknownRoute
}

// isConclusive reports whether every node would give this result, so that a slower one is not worth waiting for.
func isConclusive(err error) bool {
	e, answered := errors.AsType[*Error](err)
	if !answered {
		return err == nil
	}
	return e.RequestID != "" && !mayRetry(err, retryAlways) && !mayBeOlderNode(e) &&
		(e.Status <= http.StatusConflict || e.Err.Code == kms.CodeDryRun)
}

// askConnected is askHedged for a request that must not run at two nodes at once. It leaves n only if another node has
// reported its health, and either no connection to n is made yet, or n ignores a health check too. The second case is
// an ordinary time-out, after which a slow read is repeated, and so is a write, with its idempotency key.
func (c *Client) askConnected(ctx context.Context, t target, o *options, n *node, others []*node, failed []error,
	ask askFunc) (_ *node, err error) {
	var dialed, connected atomic.Bool // A custom transport may report neither.
	trace := &httptrace.ClientTrace{GetConn: func(string) { dialed.Store(true) },
		GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }}
	unsent := func() bool { return dialed.Load() && !connected.Load() }
	repeatable := func() bool { return (t.slow && !unsent()) || (t.isChange && !o.noTimeout && connected.Load()) }
	patience := min(probeTimeout, c.timeLeft(ctx)/3)
	winner := c.hedge(ctx, t, n, others, func() bool { return repeatable() || unsent() },
		func(ctx context.Context) { err = c.askIfNewest(httptrace.WithClientTrace(ctx, trace), t, o, n, ask) },
		func(ctx context.Context, m *node) bool {
			for repeatable() {
				hung := c.isSilent(ctx, n, patience) && c.serves(ctx, m)
				if hung || !t.slow || !sleep(ctx, time.Second) { // The node may yet hang during a slow read.
					return hung
				}
			}
			return c.serves(ctx, m) && unsent()
		})
	if winner == nil {
		return n, err
	}
	if !unsent() {
		if errors.Is(err, context.Canceled) && ctx.Err() == nil {
			err = fmt.Errorf("%s has stopped responding: %w", n.baseURL, context.DeadlineExceeded)
		}
		return n, err
	}
	if failed[n.index] == nil {
		failed[n.index] = &net.OpError{Op: "dial", Net: "tcp", Err: os.ErrDeadlineExceeded}
	}
	o.meta.Attempts++
	return winner, c.askIfNewest(ctx, t, o, winner, ask)
}

// askAround makes an attempt at n, which one of the others may take over, and avoids n if it gave no response.
func (c *Client) askAround(ctx context.Context, t target, o *options, n *node, others []*node, failed []error,
	ask askFunc) (at *node, err error) {
	if !t.anyNode() || ctx.Err() != nil {
		return n, c.askIfNewest(ctx, t, o, n, ask)
	}
	began := time.Now()
	switch mayMove := len(others) > 0 && t.retry == retryAlways; {
	case mayMove && t.hedged:
		at, err = c.askHedged(ctx, t, o, n, others, failed, ask)
	case mayMove && len(c.nodes) > 1:
		at, err = c.askConnected(ctx, t, o, n, others, failed, ask)
	default:
		at, err = n, c.askIfNewest(ctx, t, o, n, ask)
	}
	gaveUp := err != nil && ctx.Err() != nil && !errors.As(err, new(*Error))
	if isTimeout(err) || gaveUp && time.Since(began) >= hedgeDelay {
		c.routing.avoid(at, probeInterval)
	} else if gaveUp { // An early cancellation says little about the node, so it is probed at once.
		c.routing.avoid(at, 0)
		c.sortAvoided(nil)
	}
	return at, err
}

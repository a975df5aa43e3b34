package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

const (
	maxResponseBytes = 16 << 20               // maximum size of a response body
	pauseMax         = 2 * time.Second        // longest pause between two rounds over the addresses
	pauseMin         = 100 * time.Millisecond // shortest pause between two rounds over the addresses
	retryWindow      = 10 * time.Minute       // how long the cluster remembers an idempotency key
)

// balancedAttempts outlasts the few seconds in which a load balancer notices that a node cannot serve.
const balancedAttempts = 5

// retryPolicy says when a request may be sent again.
type retryPolicy int

const (
	retryIfUnsent retryPolicy = iota // retry only if no connection could be made
	retryAlways                      // for reads, cryptographic operations, and writes with an idempotency key
)

// target says which nodes a call may go to and when it may be sent again.
type target struct {
	firstAddrOnly bool // use only the first address
	retry         retryPolicy
	bySite        bool // prefer the nodes of Config.Site
	isChange      bool // has an idempotency key
	writes        bool // a change, or a system route such as init
	aboutNode     bool // begin at the first address, even if that node was left behind
	once          bool // try no node twice
	hedged        bool // may run at several nodes at once
	slow          bool // a read that takes long even on a healthy node
}

// anyNode reports whether it does not matter which node gets the call.
func (t target) anyNode() bool { return t.bySite || t.retry == retryAlways && !t.firstAddrOnly }

func targetOf(rt wire.Route, request any) target {
	switch r := request.(type) {
	case *InitRequest:
		return target{firstAddrOnly: true, retry: retryIfUnsent}
	case *ceremony.RestoreSnapshotRequest, *ceremony.MergeSnapshotRequest:
		return target{retry: retryIfUnsent}
	case *wire.CancelUnsealRequest:
		return target{aboutNode: true, retry: retryIfUnsent}
	case *ceremony.RejoinSiteRequest: // Every step of a rejoin can be repeated.
		return target{retry: retryAlways}
	case *UnsealRequest:
		return target{firstAddrOnly: !r.Cluster, retry: retryIfUnsent}
	case *RootAccessKeyRequest: // A retry is safe, because a new root access key replaces the previous one.
		return target{retry: retryAlways}
	case *ceremony.AddAutoUnsealRequest: // Stay on one node, because each node adds its own auto-unseal provider.
		return target{firstAddrOnly: true, retry: retryAlways}
	case *kms.SealRequest:
		return target{firstAddrOnly: !r.Cluster, aboutNode: !r.Cluster, retry: retryAlways}
	default: // UnsealRecipients must find the node that a cluster-wide Unseal finds.
		return target{firstAddrOnly: rt.Operation == nil && rt.Name != wire.UnsealRecipients, retry: retryAlways}
	}
}

// call sends one request to the cluster and decodes the response into answer.
func (c *Client) call(ctx context.Context, rt wire.Route, request, answer any, opts []Option) error {
	o := applyOptions(opts)
	t := targetOf(rt, request)
	t.bySite = rt.Operation != nil && !t.firstAddrOnly // The shares of an unseal must all reach the same node.
	t.isChange = rt.Operation != nil && rt.Operation.Mutates
	t.writes = t.isChange || (rt.Operation == nil && rt.Method != http.MethodGet)
	isRead := t.bySite && !t.isChange
	t.slow = isRead && isSlowByNature(rt.Operation, request)
	t.hedged = isRead && !t.slow
	if t.isChange && o.idempotencyKey == "" {
		o.idempotencyKey = newIdempotencyKey()
	}
	send, err := c.prepare(rt, request, o)
	if err != nil {
		return err
	}
	send.replayable = isRead && c.cfg.Attempts > 1
	o.answer = answer
	ask := func(ctx context.Context, n *node, o *options) error {
		if o.wait == "all" && c.cfg.OnLongWait != nil {
			defer c.watchWait(ctx, n)()
		}
		return c.attempt(ctx, n, send, o, o.answer)
	}
	return c.withSession(ctx, send, func() error { return c.tryNodes(ctx, t, o, ask) })
}

// preparedRequest is an encoded request that can be sent to any address.
type preparedRequest struct {
	method, path string
	body         []byte
	header       http.Header
	open         bool // The route needs no identity.
	replayable   bool // net/http may resend the request if a kept connection turns out to be closed.
}

func (c *Client) prepare(rt wire.Route, request any, o *options) (*preparedRequest, error) {
	p := &preparedRequest{method: rt.Method, path: rt.Path, header: http.Header{"User-Agent": {c.cfg.UserAgent}}}
	p.open = rt.Open
	query := url.Values{}
	if request != nil {
		if err := encodeRequest(rt, request, p, query); err != nil {
			return nil, err
		}
	}
	if o.wait != "" {
		query.Set("wait", o.wait)
	}
	if o.timeout > 0 {
		query.Set("timeout", o.timeout.String())
	}
	if o.stale {
		query.Set("stale", "true")
	}
	if len(query) > 0 {
		p.path += "?" + query.Encode()
	}
	for name, value := range map[string]string{wire.HeaderRegion: c.cfg.Region, wire.HeaderAccount: c.cfg.Account, wire.HeaderMinIndex: o.minIndex} {
		if value != "" {
			p.header.Set(name, value)
		}
	}
	if o.idempotencyKey != "" {
		// The header name is in lower case so that net/http does not recognize it. Otherwise net/http would resend the
		// request by itself after a broken connection and return only the second error. That error could say that no
		// connection was made, although the first attempt may have applied the change.
		p.header[strings.ToLower(wire.HeaderIdempotencyKey)] = []string{o.idempotencyKey}
	}
	if p.body != nil {
		p.header.Set("Content-Type", "application/json")
	}
	if rt.Operation == nil || !rt.Open { // Do not send credentials to a route that needs no identity.
		if value := c.authorization(); value != "" {
			p.header.Set("Authorization", value)
		}
	}
	return p, nil
}

// queryText formats the value of a query parameter, or returns "" if the value is unset. List elements are joined with
// commas, so an element must not contain a comma.
func queryText(name string, v reflect.Value) (string, error) {
	if v.IsZero() {
		return "", nil
	}
	list, ok := v.Interface().([]string)
	if !ok {
		return fmt.Sprint(v.Interface()), nil
	}
	for _, s := range list {
		if s == "" || strings.Contains(s, ",") {
			return "", kms.Errorf(kms.CodeValidation, "%s contains an element that is empty or has a comma.", name)
		}
	}
	return strings.Join(list, ","), nil
}

// encodeRequest puts each field of the request where the route expects it: in the path, the query or the body.
func encodeRequest(rt wire.Route, request any, p *preparedRequest, query url.Values) error {
	v := reflect.Indirect(reflect.ValueOf(request))
	hasBody := false
	for i := range v.NumField() {
		tag := v.Type().Field(i).Tag
		switch value := v.Field(i); {
		case tag.Get("path") != "":
			name := "{" + tag.Get("path") + "}"
			if !strings.Contains(p.path, name) {
				continue
			}
			s := strings.TrimPrefix(value.String(), rt.NamePrefix)
			if s == "" || s == "." || s == ".." {
				return kms.Errorf(kms.CodeValidation, "%s is missing or malformed.", v.Type().Field(i).Name)
			}
			p.path = strings.Replace(p.path, name, url.PathEscape(s), 1)
		case tag.Get("query") != "":
			text, err := queryText(v.Type().Field(i).Name, value)
			if err != nil {
				return err
			}
			if text != "" {
				query.Set(tag.Get("query"), text)
			}
		default:
			hasBody = true
		}
	}
	if !hasBody {
		return nil
	}
	body, err := json.Marshal(request)
	if err != nil {
		return kms.Errorf(kms.CodeInvalidRequest, "The request cannot be encoded as JSON.")
	}
	p.body = body
	return nil
}

// combineErrors returns the error to report after all attempts have failed.
func (c *Client) combineErrors(failed []error) error {
	var u Unanswered
	for i, err := range failed {
		if err != nil {
			u.Nodes = append(u.Nodes, NodeError{Addr: c.nodes[i].baseURL, Err: err})
		}
	}
	if len(u.Nodes) == 1 {
		return u.Nodes[0].Err
	}
	return &u
}

func (c *Client) withTimeout(ctx context.Context, o *options, n *node, ask askFunc) error {
	limit := c.cfg.Timeout + o.timeout
	if o.noTimeout || o.wait == "all" && o.timeout == 0 {
		return ask(ctx, n, o) // WaitAll without a limit may wait until the slowest member's lease expires.
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return ask(ctx, n, o)
}

// nodesInTryOrder returns the nodes, starting with the node that last responded.
func (c *Client) nodesInTryOrder() []*node {
	last := slices.Index(c.order, c.nodes[c.routing.preferred.Load()])
	return slices.Concat(c.order[last:], c.order[:last])
}

// pause sleeps for the Retry-After time of err, but at least pauseMin and at most pauseMax. It returns false if ctx
// ends first.
func pause(ctx context.Context, err error) bool {
	wait := pauseMin
	if e, ok := errors.AsType[*Error](err); ok {
		wait = min(max(wait, e.Err.RetryAfter), pauseMax)
	}
	return sleep(ctx, wait)
}

func sleep(ctx context.Context, wait time.Duration) bool {
	t := time.NewTimer(wait)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-t.C:
		return true
	}
}

// mayRetry reports whether a request that failed with err may be retried, on the same node or another.
func mayRetry(err error, again retryPolicy) bool {
	e, answered := errors.AsType[*Error](err)
	switch {
	case !answered && neverSent(err):
		return true
	case again == retryIfUnsent:
		return false
	case answered:
		class := e.Err.Code.Class()
		return class == kms.ClassUnavailable || class == kms.ClassUnknown || e.Err.Code == kms.CodeIssuerUnreachable ||
			isBusy(err)
	default:
		return true
	}
}

// attempt sends p to one node and decodes the response.
func (c *Client) attempt(ctx context.Context, n *node, p *preparedRequest, o *options, answer any) error {
	return c.exchange(ctx, n, p, o, func(r *http.Response, body []byte) error {
		if r.StatusCode < 200 || r.StatusCode > 299 {
			return responseError(n, r, body)
		}
		return decodeResponse(n, r.StatusCode, body, o, answer)
	})
}

// exchange sends p to one node and passes the response and its body to the callback.
func (c *Client) exchange(ctx context.Context, n *node, p *preparedRequest, o *options,
	take func(*http.Response, []byte) error) error {
	return c.send(ctx, n, p, o, func(r *http.Response) error {
		body, err := readResponseBody(n, r)
		if err != nil {
			return err
		}
		return take(r, body)
	})
}

// stream is like exchange, for a response that is too large to hold in memory.
func (c *Client) stream(ctx context.Context, n *node, p *preparedRequest, o *options,
	take func(*http.Response) error) error {
	return c.send(ctx, n, p, o, func(r *http.Response) error {
		if r.StatusCode == http.StatusOK {
			return take(r)
		}
		body, err := readResponseBody(n, r)
		if err != nil {
			return err
		}
		return responseError(n, r, body)
	})
}

func readResponseBody(n *node, r *http.Response) ([]byte, error) {
	body, err := io.ReadAll(io.LimitReader(r.Body, maxResponseBytes+1))
	if err != nil {
		return nil, fmt.Errorf("reading the response from %s: %w", n.baseURL, err)
	}
	if len(body) > maxResponseBytes {
		return nil, fmt.Errorf("the response from %s is larger than %d bytes", n.baseURL, maxResponseBytes)
	}
	return body, nil
}

// send sends p to one node.
func (c *Client) send(ctx context.Context, n *node, p *preparedRequest, o *options,
	take func(*http.Response) error) error {
	q, err := http.NewRequestWithContext(ctx, p.method, n.baseURL+p.path, bytes.NewReader(p.body))
	if err != nil {
		return markUnsent(fmt.Errorf("client: %w", err))
	}
	q.Header = p.header.Clone()
	if o.ifNewest {
		if err := c.addIfNewest(q, n); errors.As(err, new(*Error)) {
			return err
		} else if err != nil {
			return markUnsent(err)
		}
	}
	if p.replayable {
		// net/http looks for this header, and nodes ignore it. It is unique because a gateway may cache by it.
		q.Header.Set("X-Idempotency-Key", newIdempotencyKey())
	} else if o.idempotencyKey == "" && p.method != http.MethodGet {
		q.GetBody = nil // Prevent net/http from resending the request by itself.
	}
	r, err := c.do(q, n, p.replayable)
	if err != nil {
		return err
	}
	defer r.Body.Close()
	o.meta.Index, o.meta.RequestID = r.Header.Get(wire.HeaderIndex), r.Header.Get(wire.HeaderRequestID)
	o.meta.Warning = r.Header.Get(wire.HeaderWarning)
	o.meta.Unconfirmed = nil
	if names := r.Header.Get(wire.HeaderUnconfirmed); names != "" {
		o.meta.Unconfirmed = strings.Split(names, ",")
	}
	return take(r)
}

func decodeResponse(n *node, status int, body []byte, o *options, answer any) error {
	var waiting struct {
		Awaiting []string          `json:"awaiting"`
		Sites    []kms.AwaitedSite `json:"awaiting_sites"`
		Skipped  []int             `json:"skipped_versions"`
	}
	targets := []any{answer}
	if status == http.StatusAccepted || o.idempotencyKey != "" { // Only changes have these fields.
		targets = append(targets, &waiting)
	}
	for _, target := range targets {
		if err := json.Unmarshal(body, target); err != nil {
			return fmt.Errorf("cannot parse the response from %s", n.baseURL)
		}
	}
	o.meta.Awaiting, o.meta.AwaitingSites = waiting.Awaiting, waiting.Sites
	o.meta.SkippedVersions = waiting.Skipped
	return nil
}

// Nodes of release 9 give these refusals no reason, and programs must be able to repeat a lost check-and-set.
var (
	checkAndSetLost    = regexp.MustCompile(`^The newest version of .+ is \d+, not \d+; nothing was written`)
	checkAndSetMissing = regexp.MustCompile(`^(Writing to .+ requires|A write of .+ needs) the check-and-set parameter`)
)

// responseError converts an unsuccessful response to an *Error. A response that did not come from a node, such as a
// proxy's error page, is reported as unavailable if its status is 5xx, and as an invalid request otherwise.
func responseError(n *node, r *http.Response, body []byte) error {
	var in wire.ErrorBody
	if err := json.Unmarshal(body, &in); err != nil || in.Error.Code == "" {
		in.Error = wire.ErrorDetail{Code: kms.CodeUnavailable, Reason: reasonNotANode,
			Message: fmt.Sprintf("%s returned %s, which is not a Lockstep response%s.", n.baseURL, r.Status,
				n.proxyNote())}
		if r.StatusCode < 500 {
			in.Error.Code = kms.CodeInvalidRequest
		}
		if r.StatusCode == http.StatusBadRequest && strings.HasPrefix(n.baseURL, "http://") {
			in.Error.Message += " The server may require https://."
		}
	}
	e := kms.Errorf(in.Error.Code, "%s", in.Error.Message)
	e.Reason = in.Error.Reason
	switch {
	case e.Reason == kms.ReasonCheckAndSet, e.Code == kms.CodeInvalidState && checkAndSetLost.MatchString(e.Message):
		e = e.WithCause(kms.ErrCheckAndSet)
	case e.Reason == kms.ReasonCheckAndSetRequired,
		e.Code == kms.CodeValidation && checkAndSetMissing.MatchString(e.Message):
		e = e.WithCause(kms.ErrCheckAndSetRequired)
	}
	if s, err := strconv.Atoi(r.Header.Get("Retry-After")); err == nil && s > 0 {
		e.RetryAfter = time.Duration(s) * time.Second
	}
	return &Error{Err: e, Status: r.StatusCode, RequestID: in.Error.RequestID, Addr: n.baseURL}
}

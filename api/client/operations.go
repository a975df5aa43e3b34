package client

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync/atomic"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

//go:generate go run ./generate

// do calls a route and returns its response.
func do[Answer any](ctx context.Context, c *Client, rt wire.Route, request any, opts []Option) (*Answer, error) {
	answer := new(Answer)
	if err := c.call(ctx, rt, request, answer, opts); err != nil {
		return nil, err
	}
	return answer, nil
}

// Decrypt decrypts a ciphertext. If the request has no key ID, the key named in the ciphertext is used.
func (c *Client) Decrypt(ctx context.Context, r *kms.DecryptRequest, opts ...Option) (*kms.DecryptAnswer, error) {
	route := c.routes[kms.OpDecrypt.Name][0]
	if r.KeyID != "" {
		route = c.routes[kms.OpDecrypt.Name][1]
	}
	return do[kms.DecryptAnswer](ctx, c, route, r, opts)
}

// Members lists the nodes of the cluster.
func (c *Client) Members(ctx context.Context, opts ...Option) (*kms.MembersAnswer, error) {
	return do[kms.MembersAnswer](ctx, c, c.routes[kms.OpReadMembers.Name][0], nil, opts)
}

// SaveSnapshot writes a backup of the cluster to w. Config.Timeout does not apply.
func (c *Client) SaveSnapshot(ctx context.Context, w io.Writer, opts ...Option) error {
	return c.saveSnapshot(ctx, nil, w, opts)
}

// SavePreviousState downloads a node's previous state to w. A node saves that state as a backup before a restore, and
// the restore's response gives its path. Pass that path, or its base name, as file. The node that has the file must be
// among the client's addresses.
func (c *Client) SavePreviousState(ctx context.Context, file string, w io.Writer, opts ...Option) error {
	name := file[strings.LastIndexAny(file, `/\`)+1:] // The node may use a different path separator than the client.
	if name == "" {
		return kms.Errorf(kms.CodeValidation, "The name of the saved state is missing.")
	}
	return c.saveSnapshot(ctx, &ceremony.SaveSnapshotRequest{PreviousState: name}, w, opts)
}

func (c *Client) saveSnapshot(ctx context.Context, request any, w io.Writer, opts []Option) error {
	o := applyOptions(opts)
	send, err := c.prepare(c.routes[kms.OpSaveSnapshot.Name][0], request, o)
	if err != nil {
		return err
	}
	begun := false
	// Setting o.wait turns off the timeout in withTimeout. The node does not see this option, because the request is
	// already encoded.
	o.wait = "all"
	ask := func(ctx context.Context, n *node, o *options) error {
		if begun && request != nil {
			return errors.New("the connection was lost while downloading the saved state; try again when the node " +
				"that saved it is reachable")
		}
		if begun {
			return errors.New("the connection to the node was lost during the backup; run the snapshot save again")
		}
		return c.stream(ctx, n, send, o, func(r *http.Response) error {
			begun = true
			_, err := io.Copy(w, r.Body)
			return err
		})
	}
	t := target{retry: retryAlways, bySite: true}
	return c.withSession(ctx, send, func() error { return c.tryNodes(ctx, t, o, ask) })
}

// getSystem sends an unauthenticated GET for a system route to a node, and passes the response to the callback.
func (c *Client) getSystem(ctx context.Context, n *node, route string, header http.Header,
	take func(*http.Response, []byte) error) error {
	header.Set("User-Agent", c.cfg.UserAgent)
	send, o := &preparedRequest{method: http.MethodGet, path: wire.SystemRoute(route).Path, header: header},
		applyOptions(nil)
	return c.withTimeout(ctx, o, n, func(ctx context.Context, n *node, o *options) error {
		return c.exchange(ctx, n, send, o, take)
	})
}

// Health returns the health of the node at the first address. A node that cannot serve requests is reported in the
// result, not as an error.
func (c *Client) Health(ctx context.Context) (*Health, error) { return c.healthOf(ctx, c.nodes[0]) }

func (c *Client) healthOf(ctx context.Context, n *node) (*Health, error) {
	answer := new(Health)
	err := c.getSystem(ctx, n, wire.Health, http.Header{}, func(r *http.Response, body []byte) error {
		if !carriesHealth(r) {
			return responseError(n, r, body)
		}
		return decodeResponse(n, http.StatusOK, body, applyOptions(nil), answer)
	})
	if err != nil {
		return nil, err
	}
	c.seen.note(n, new(*answer))
	return answer, nil
}

// Metrics returns the metrics of the node at the first address, in the Prometheus text format. The token is the node's
// metrics_token; a development node needs no token.
func (c *Client) Metrics(ctx context.Context, token string) ([]byte, error) {
	header := http.Header{"Accept": {"text/plain;version=0.0.4"}}
	if token != "" {
		header.Set("Authorization", "Bearer "+token)
	}
	var text []byte
	err := c.getSystem(ctx, c.nodes[0], wire.Metrics, header, func(r *http.Response, body []byte) error {
		if r.StatusCode != http.StatusOK {
			return responseError(c.nodes[0], r, body)
		}
		text = body
		return nil
	})
	return text, err
}

// SealStatus returns the unseal progress of the node at the first address.
func (c *Client) SealStatus(ctx context.Context) (*SealStatus, error) {
	return do[SealStatus](ctx, c, wire.SystemRoute(wire.SealStatusOf), nil, nil)
}

// ClusterSealStatus is like SealStatus, for the first node that knows the cluster's key shares. It serves callers that
// need the threshold. If no node knows the shares, it returns the status of one that responds.
func (c *Client) ClusterSealStatus(ctx context.Context) (*SealStatus, error) {
	return firstFit(ctx, c, wire.SealStatusOf, func(s *SealStatus) bool { return s.Threshold > 0 })
}

// ClusterHealth is like Health, for the first node that serves. If none does, it returns the health of one that
// responds.
func (c *Client) ClusterHealth(ctx context.Context) (*Health, error) {
	return firstFit(ctx, c, wire.Health, func(h *Health) bool { return h.CanServeCrypto })
}

// firstFit reads a system route at one node after another, until a response fits. Otherwise it returns the last one.
func firstFit[Answer any](ctx context.Context, c *Client, route string, fits func(*Answer) bool) (*Answer, error) {
	o := applyOptions(nil)
	send := &preparedRequest{method: http.MethodGet, path: wire.SystemRoute(route).Path,
		header: http.Header{"User-Agent": {c.cfg.UserAgent}}}
	fit := new(Answer)
	o.answer = fit
	var last atomic.Pointer[Answer]
	t := target{retry: retryAlways, bySite: true, once: true, hedged: true}
	err := c.tryNodes(ctx, t, o, func(ctx context.Context, n *node, o *options) error {
		return c.exchange(ctx, n, send, o, func(r *http.Response, body []byte) error {
			if r.StatusCode != http.StatusOK && (route != wire.Health || !carriesHealth(r)) {
				return responseError(n, r, body)
			}
			answer := new(Answer)
			if err := decodeResponse(n, http.StatusOK, body, o, answer); err != nil {
				return err
			}
			last.Store(answer)
			if !fits(answer) {
				return errors.New("the node does not know")
			}
			*o.answer.(*Answer) = *answer
			return nil
		})
	})
	if err == nil {
		return fit, nil
	}
	if last.Load() == nil {
		return nil, err
	}
	return last.Load(), nil
}

// carriesHealth reports whether a response of the health route has a node's health, rather than an error.
func carriesHealth(r *http.Response) bool {
	return r.StatusCode == http.StatusOK || r.StatusCode == http.StatusNotImplemented ||
		r.StatusCode == http.StatusServiceUnavailable
}

// Init creates the cluster's keys through the node at the first address.
func (c *Client) Init(ctx context.Context, r InitRequest) (*InitAnswer, error) {
	return do[InitAnswer](ctx, c, wire.SystemRoute(wire.Init), &r, nil)
}

// UnsealRecipients returns the members to which the first node that responds would relay key shares.
func (c *Client) UnsealRecipients(ctx context.Context) (*wire.UnsealRecipientsAnswer, error) {
	return do[wire.UnsealRecipientsAnswer](ctx, c, wire.SystemRoute(wire.UnsealRecipients), nil, nil)
}

// Unseal submits one share to the node at the first address. After the last share, a node with very many keys can take
// longer than Config.Timeout to decrypt them. Unseal then keeps waiting for as long as the node reports that it is
// decrypting.
func (c *Client) Unseal(ctx context.Context, r UnsealRequest) (*UnsealAnswer, error) {
	rt, o, answer := wire.SystemRoute(wire.Unseal), applyOptions(nil), new(UnsealAnswer)
	send, err := c.prepare(rt, &r, o)
	if err != nil {
		return nil, err
	}
	err = c.tryNodes(ctx, targetOf(rt, &r), o, func(limited context.Context, n *node, o *options) error {
		err := c.attempt(limited, n, send, o, answer)
		if err != nil && limited.Err() != nil && c.waitForUnseal(ctx, n, &answer.SealStatus) {
			return nil
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return answer, nil
}

// waitForUnseal polls a node while it decrypts its records, and stores the last response in status. It returns true if
// the node was decrypting at first and ended up unsealed.
func (c *Client) waitForUnseal(ctx context.Context, n *node, status *SealStatus) bool {
	o := applyOptions(nil)
	send, err := c.prepare(wire.SystemRoute(wire.SealStatusOf), nil, o)
	if err != nil {
		return false
	}
	for opening, silent := false, 0; !opening || pause(ctx, nil); {
		*status = SealStatus{}
		switch err := c.withTimeout(ctx, o, n, func(ctx context.Context, n *node, o *options) error {
			return c.attempt(ctx, n, send, o, status)
		}); {
		case err == nil && status.Opening:
			opening, silent = true, 0
		case err != nil && opening && silent < 3: // Tolerate a few failures, because the node is very busy.
			silent++
		default:
			return err == nil && opening && !status.Sealed
		}
	}
	return false
}

// CreateRootAccessKey creates a new access key for the root user of an account. It requires a threshold of
// the key shares, and deletes all earlier access keys of the root user.
func (c *Client) CreateRootAccessKey(ctx context.Context, r RootAccessKeyRequest) (*RootAccessKeyAnswer, error) {
	return do[RootAccessKeyAnswer](ctx, c, wire.SystemRoute(wire.NewRootKey), &r, nil)
}

// CancelUnseal makes the first node that can be reached discard the shares of an unseal attempt.
func (c *Client) CancelUnseal(ctx context.Context, attempt string) (*SealStatus, error) {
	return do[SealStatus](ctx, c, wire.SystemRoute(wire.CancelUnseal), &wire.CancelUnsealRequest{Attempt: attempt}, nil)
}

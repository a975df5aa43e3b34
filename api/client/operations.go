package client

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

//go:generate go run ./generate

// do calls a route and returns its answer.
func do[Answer any](ctx context.Context, c *Client, rt wire.Route, request any, opts []Option) (*Answer, error) {
	answer := new(Answer)
	if err := c.call(ctx, rt, request, answer, opts); err != nil {
		return nil, err
	}
	return answer, nil
}

// Decrypt decrypts a ciphertext; without a key id, with the key that it names.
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

// SaveSnapshot writes a backup of the cluster to w, however long that takes.
func (c *Client) SaveSnapshot(ctx context.Context, w io.Writer, opts ...Option) error {
	return c.saveSnapshot(ctx, nil, w, opts)
}

// SavePreviousState writes to w the backup that a node saved before a restore. file is the path or name that the
// restore answered. The node that has it must be among the client's addresses.
func (c *Client) SavePreviousState(ctx context.Context, file string, w io.Writer, opts ...Option) error {
	name := file[strings.LastIndexAny(file, `/\`)+1:] // The node's system may be another than the client's.
	if name == "" {
		return kms.Errorf(kms.CodeValidation, "The name of the saved state is missing.")
	}
	return c.saveSnapshot(ctx, &ceremony.SaveSnapshotRequest{PreviousState: name}, w, opts)
}

func (c *Client) saveSnapshot(ctx context.Context, request any, w io.Writer, opts []Option) error {
	o := collect(opts)
	send, err := c.prepare(c.routes[kms.OpSaveSnapshot.Name][0], request, o)
	if err != nil {
		return err
	}
	begun := false
	o.wait = "all" // without the limit of an attempt; it is not sent
	return c.overNodes(ctx, target{again: anytime}, o, func(ctx context.Context, n *node) error {
		if begun {
			return errors.New("the node went away while it wrote the backup; save again")
		}
		return c.receive(ctx, n, send, o, func(r *http.Response) error {
			begun = true
			_, err := io.Copy(w, r.Body)
			return err
		})
	})
}

// look gets a system route of the first address's node, without the client's identity, and hands over what came back.
func (c *Client) look(ctx context.Context, route string, header http.Header, take func(*http.Response, []byte) error) error {
	header.Set("User-Agent", c.cfg.UserAgent)
	send, o := &prepared{method: http.MethodGet, path: wire.SystemRoute(route).Path, header: header}, collect(nil)
	return c.limited(ctx, o, c.nodes[0], func(ctx context.Context, n *node) error { return c.exchange(ctx, n, send, o, take) })
}

// Health asks the first address's node what it can do now. A node that cannot serve is no error.
func (c *Client) Health(ctx context.Context) (*Health, error) {
	answer := new(Health)
	err := c.look(ctx, wire.Health, http.Header{}, func(r *http.Response, body []byte) error {
		switch r.StatusCode {
		case http.StatusOK, http.StatusNotImplemented, http.StatusServiceUnavailable:
			return decodeAnswer(c.nodes[0], http.StatusOK, body, collect(nil), answer)
		default:
			return answeredError(c.nodes[0], r, body)
		}
	})
	if err != nil {
		return nil, err
	}
	return answer, nil
}

// Metrics returns the first address's metrics in Prometheus's text format. token is the node's metrics_token; a development
// node asks for none.
func (c *Client) Metrics(ctx context.Context, token string) ([]byte, error) {
	header := http.Header{"Accept": {"text/plain;version=0.0.4"}}
	if token != "" {
		header.Set("Authorization", "Bearer "+token)
	}
	var text []byte
	err := c.look(ctx, wire.Metrics, header, func(r *http.Response, body []byte) error {
		if r.StatusCode != http.StatusOK {
			return answeredError(c.nodes[0], r, body)
		}
		text = body
		return nil
	})
	return text, err
}

// SealStatus asks the first address's node how far unsealing is.
func (c *Client) SealStatus(ctx context.Context) (*SealStatus, error) {
	return do[SealStatus](ctx, c, wire.SystemRoute(wire.SealStatusOf), nil, nil)
}

// Init makes the cluster's keys through the first address's node.
func (c *Client) Init(ctx context.Context, r InitRequest) (*InitAnswer, error) {
	return do[InitAnswer](ctx, c, wire.SystemRoute(wire.Init), &r, nil)
}

// Unseal submits one share to the first address's node. After the last share a node with very many keys needs longer than Config.Timeout
// to decrypt them; Unseal then waits for as long as the node says that it is doing so.
func (c *Client) Unseal(ctx context.Context, r UnsealRequest) (*UnsealAnswer, error) {
	rt, o, answer := wire.SystemRoute(wire.Unseal), collect(nil), new(UnsealAnswer)
	send, err := c.prepare(rt, &r, o)
	if err != nil {
		return nil, err
	}
	err = c.overNodes(ctx, targetOf(rt, &r), o, func(limited context.Context, n *node) error {
		err := c.attempt(limited, n, send, o, answer)
		if err != nil && limited.Err() != nil && c.opens(ctx, n, &answer.SealStatus) {
			return nil
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return answer, nil
}

// opens waits while a node decrypts its records. It reports whether the node was doing so, and is unsealed now.
func (c *Client) opens(ctx context.Context, n *node, status *SealStatus) bool {
	o := collect(nil)
	send, err := c.prepare(wire.SystemRoute(wire.SealStatusOf), nil, o)
	if err != nil {
		return false
	}
	for opening, silent := false, 0; !opening || pause(ctx, nil); {
		*status = SealStatus{}
		switch err := c.limited(ctx, o, n, func(ctx context.Context, n *node) error { return c.attempt(ctx, n, send, o, status) }); {
		case err == nil && status.Opening:
			opening, silent = true, 0
		case err != nil && opening && silent < 3: // the node is very busy
			silent++
		default:
			return err == nil && opening && !status.Sealed
		}
	}
	return false
}

// CreateRootAccessKey makes a new access key for the root of the operator account, with a threshold of the key shares. All earlier
// access keys of the root are deleted.
func (c *Client) CreateRootAccessKey(ctx context.Context, r RootAccessKeyRequest) (*RootAccessKeyAnswer, error) {
	return do[RootAccessKeyAnswer](ctx, c, wire.SystemRoute(wire.NewRootKey), &r, nil)
}

// CancelUnseal makes the first address's node forget the shares of an attempt.
func (c *Client) CancelUnseal(ctx context.Context, attempt string) (*SealStatus, error) {
	return do[SealStatus](ctx, c, wire.SystemRoute(wire.CancelUnseal), &wire.CancelUnsealRequest{Attempt: attempt}, nil)
}

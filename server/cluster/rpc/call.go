// Package rpc implements calls between nodes: typed messages over the transport, and errors whose Kind tells any node
// whether the request may have taken effect.
//
// Messages are CBOR maps with integer keys. A reader ignores unknown keys, so a later release can add keys.
package rpc

import (
	"context"
	"fmt"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/lockstep-kms/lockstep/transport"
)

var (
	encMode = must(cbor.CoreDetEncOptions().EncMode())
	decMode = must(cbor.DecOptions{
		DupMapKey: cbor.DupMapKeyEnforcedAPF, IndefLength: cbor.IndefLengthForbidden,
		MaxArrayElements: 4096, MaxMapPairs: 64, MaxNestedLevels: 8, TagsMd: cbor.TagsForbidden,
	}.DecMode())
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// Encode returns the CBOR encoding of v. It is used for messages between nodes and for membership records.
func Encode(v any) []byte { return must(encMode.Marshal(v)) }

// Decode decodes the output of Encode from any release. Keys that T lacks are ignored.
func Decode[T any](data []byte) (T, error) {
	var v T
	if err := decMode.Unmarshal(data, &v); err != nil {
		return v, Errorf(KindInvalid, "a message between nodes cannot be decoded: %v", err)
	}
	return v, nil
}

// Call calls a method on the named node and decodes the response. If the response cannot be decoded, the error has no
// Kind, because it is unknown what the node did.
func Call[T any](ctx context.Context, t *transport.Transport, node, method string, request any) (T, error) {
	var none T
	payload, err := t.Call(ctx, node, method, Encode(request))
	if err != nil {
		return none, err
	}
	answer, err := Decode[T](payload)
	if err != nil {
		return none, fmt.Errorf("the response of node %s to %s: %s", node, method, err.Error())
	}
	return answer, nil
}

// Handle registers a handler of typed messages.
func Handle[Q, A any](t *transport.Transport, method string, permitted transport.Callers,
	h func(context.Context, Q) (A, error)) {
	HandlePeer(t, method, permitted, func(ctx context.Context, _ transport.Peer, q Q) (A, error) { return h(ctx, q) })
}

// HandlePeer is like Handle, for a handler that needs to know its caller.
func HandlePeer[Q, A any](t *transport.Transport, method string, permitted transport.Callers,
	h func(context.Context, transport.Peer, Q) (A, error)) {
	t.Handle(method, permitted, func(ctx context.Context, p transport.Peer, payload []byte) ([]byte, error) {
		request, err := Decode[Q](payload)
		if err != nil {
			return nil, err
		}
		answer, err := h(ctx, p, request)
		if err != nil {
			return nil, err
		}
		return Encode(answer), nil
	})
}

// RetryGap is the delay before a failed request to another node is retried.
const RetryGap = 20 * time.Millisecond

// Within runs f and returns its error. If ctx ends first, Within returns and leaves f running.
func Within(ctx context.Context, f func() error) error {
	done := make(chan error, 1)
	go func() { done <- f() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

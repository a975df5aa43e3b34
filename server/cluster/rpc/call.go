// Package rpc is how nodes call each other: typed messages over the transport, and errors whose kind says on every node what may have
// happened.
//
// Messages are CBOR maps with integer keys. A reader ignores keys that it does not know, so a later release can add some.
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

// Encode returns v as messages between nodes, and what nodes note of each other, are written.
func Encode(v any) []byte { return must(encMode.Marshal(v)) }

// Decode reads what Encode wrote, of this release or another: keys that T lacks are ignored.
func Decode[T any](data []byte) (T, error) {
	var v T
	if err := decMode.Unmarshal(data, &v); err != nil {
		return v, Errorf(KindInvalid, "a message between nodes does not decode: %v", err)
	}
	return v, nil
}

// Call asks a node by its name and decodes its answer. One that does not decode says nothing of what the node
// did: the error has no kind.
func Call[T any](ctx context.Context, t *transport.Transport, node, method string, request any) (T, error) {
	var none T
	payload, err := t.Call(ctx, node, method, Encode(request))
	if err != nil {
		return none, err
	}
	answer, err := Decode[T](payload)
	if err != nil {
		return none, fmt.Errorf("the answer of node %s to %s: %s", node, method, err.Error())
	}
	return answer, nil
}

// Handle registers a handler of typed messages.
func Handle[Q, A any](t *transport.Transport, method string, h func(context.Context, transport.Peer, Q) (A, error)) {
	t.Handle(method, func(ctx context.Context, p transport.Peer, payload []byte) ([]byte, error) {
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

// RetryGap is the time between two attempts at what another node may do by then.
const RetryGap = 20 * time.Millisecond

// Within runs f, and leaves it to itself when ctx ends.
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

package sys

import (
	"context"
	"net/http"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// Collector is the part of a Node that collects the key shares for a ceremony one at a time. A holder needs no
// credentials other than the share. The ceremony itself is authorized when it is carried out.
type Collector interface {
	// Collect submits shares for one ceremony.
	Collect(ctx context.Context, who Caller, q *ceremony.CollectRequest) (*ceremony.CollectAnswer, error)
	// CancelCollect wipes the shares of a collection and returns a description of the canceled collection.
	CancelCollect(ctx context.Context, who Caller, id string) (*ceremony.Collection, error)
}

func (d *Door) collect(w http.ResponseWriter, q *http.Request) {
	var in ceremony.CollectRequest
	d.withBody(w, q, wire.Collect, &in, func() (any, error) {
		return d.node.Collect(door.Context(w, q), d.Caller(w, q), &in)
	})
}

func (d *Door) cancelCollect(w http.ResponseWriter, q *http.Request) {
	var in ceremony.CancelCollectRequest
	d.withBody(w, q, wire.CancelCollect, &in, func() (any, error) {
		return d.node.CancelCollect(door.Context(w, q), d.Caller(w, q), in.ID)
	})
}

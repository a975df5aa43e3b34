package rejoin

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/storage"
	"github.com/lockstep-kms/lockstep/transport"
)

// These are the only calls that a node answers once it was left behind.
const (
	methodList     = "rejoin.list"      // describe its former states
	methodRead     = "rejoin.read"      // send a part of one, in the format of a backup
	methodSetAside = "rejoin.set_aside" // set its state aside, and start as a new node
)

const callTimeout = 2 * time.Minute // The first call makes the node replay its log.

// offer describes a former state of a node.
type offer struct {
	ID         string           `cbor:"1,keyasint"` // the node id that it belongs to
	Reach      membership.Reach `cbor:"2,keyasint"`
	Running    bool             `cbor:"3,keyasint"` // the node still runs with it
	SealConfig []byte           `cbor:"4,keyasint"` // empty if the state has no keys
	Path       string           `cbor:"5,keyasint"` // where it is once it has been set aside
}

type listRequest struct {
	GivenUp []string `cbor:"1,keyasint"` // the ids of states that need not be listed if they were set aside
}

type readRequest struct {
	ID     string `cbor:"1,keyasint"`
	Offset int    `cbor:"2,keyasint"`
}

type setAsideRequest struct {
	ID    string           `cbor:"1,keyasint"`
	Reach membership.Reach `cbor:"2,keyasint"` // what the caller has dealt with
	Now   int64            `cbor:"3,keyasint"` // the cluster's time, in Unix ms
}

// Register makes the node answer the calls of a rejoin.
func (n *Node) Register() {
	rpc.HandlePeer(n.Transport, methodList, n.onlyRejoiners, n.serveList)
	rpc.HandlePeer(n.Transport, methodRead, n.onlyRejoiners, n.serveRead)
	rpc.HandlePeer(n.Transport, methodSetAside, n.onlyRejoiners, n.serveSetAside)
}

type handler[Q, A any] func(context.Context, transport.Peer, Q) (A, error)

// onlyRejoiners checks the caller, which the transport leaves to the calls of a rejoin.
func (n *Node) onlyRejoiners(ctx context.Context, p transport.Peer) error {
	left, _, err := n.Cluster.LeftBehindState(ctx)
	switch now := n.FSM.View(); {
	case err != nil:
		return err
	case left != nil:
		return n.Cluster.CheckRejoiner(left, p)
	case !n.Cluster.Status().Member: // It is still joining.
		return n.Cluster.CheckRejoiner(now, p)
	}
	if err := n.Cluster.Confirm(ctx); err != nil {
		return err
	}
	return n.Cluster.Trusted(p)
}

// call calls a method of the named node, which may be this one. It believes no machine that was removed.
func call[Q, A any](ctx context.Context, n *Node, name, method string, q Q, serve handler[Q, A]) (none A, _ error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if name == n.Name {
		return serve(ctx, transport.Peer{}, q)
	}
	payload, err := n.Transport.CallPeer(ctx, name, method, rpc.Encode(q), func(p transport.Peer) error {
		return membership.CheckMachine(n.FSM.View(), p)
	})
	if err != nil {
		return none, err
	}
	return rpc.Decode[A](payload)
}

// callPatiently is call for a node that may have just started or joined. It responds once it knows the members.
func callPatiently[Q, A any](ctx context.Context, n *Node, name, method string, q Q, serve handler[Q, A]) (A, error) {
	for began := time.Now(); ; {
		a, err := call(ctx, n, name, method, q, serve)
		if rpc.KindOf(err) != rpc.KindCannotConfirm || time.Since(began) >= confirmTimeout ||
			!transport.Pause(ctx, joinPoll) {
			return a, err
		}
	}
}

func (n *Node) serveList(ctx context.Context, _ transport.Peer, q listRequest) (all []offer, err error) {
	add := func(id string, reach membership.Reach, config []byte) {
		all = append(all, offer{ID: id, Reach: reach, Running: id == n.Dir.NodeID(), SealConfig: config,
			Path: n.Dir.AsidePath(id)})
	}
	v, reach, err := n.Cluster.LeftBehindState(ctx)
	if err != nil {
		return nil, err
	}
	if v != nil {
		add(n.Dir.NodeID(), reach, cluster.SealConfigOf(v))
	}
	// A damaged state is not offered, so it stays unmerged, and does not stand in the way of the others.
	states, damage := keptIn(n.Dir)
	for _, k := range states {
		if slices.Contains(q.GivenUp, k.aside.NodeID) || k.aside.NodeID == n.Dir.NodeID() {
			continue
		}
		config, err := n.sealConfigOfKept(k)
		if rpc.KindOf(err) == rpc.KindRefused { // Memory is short. The state is whole, so it must not look lost.
			return nil, err
		}
		if damage = errors.Join(damage, err); err == nil {
			add(k.aside.NodeID, k.Reach, config)
		}
	}
	if damage != nil {
		n.Logger.Error("data that this node saved before a rejoin cannot be read", "error", damage)
	}
	return all, nil
}

func (n *Node) serveSetAside(ctx context.Context, p transport.Peer, q setAsideRequest) (done struct{}, _ error) {
	if q.ID != n.Dir.NodeID() { // An earlier call has had its effect.
		return done, nil
	}
	v, reach, err := n.Cluster.LeftBehindState(ctx)
	if err != nil {
		return done, err
	}
	if v == nil || reach != q.Reach {
		return done, rpc.Errorf(rpc.KindRefused, "the node's data has changed since the rejoin read it")
	}
	note, err := json.Marshal(kept{Since: q.Now, Reach: reach, Sponsor: cluster.Peer{Name: p.Name, Addr: p.PeerAddr}})
	if err != nil {
		return done, err
	}
	// An operator who sealed the whole old site meant this node, but not the nodes that it is about to meet.
	write := n.Dir.UpdateOperatorSeal(func(h storage.OperatorSeal) storage.OperatorSeal {
		return storage.OperatorSeal{Node: h.Node || h.Cluster, Damaged: h.Damaged && !h.Cluster}
	})
	if err := write(); err != nil {
		return done, err
	}
	if err := n.Dir.SetAside(note); err != nil {
		return done, err
	}
	n.Record("FormerStateSetAside", p.Name, n.Dir.AsidePath(q.ID))
	n.Restart()
	return done, nil
}

package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/storage"
	"github.com/lockstep-kms/lockstep/transport"
)

// A rolling upgrade from a release before level.OldestPeer would split the cluster at its second node, and raise the
// level for good. CheckVoters stops it at the first.

const greetingTimeout = 3 * time.Second

// greeting is what a running peer says of itself.
type greeting struct {
	transport.Hello
	status statusAnswer
}

// CheckVoters returns an error if a current voter runs a release that cannot work with this one. It needs no open node,
// and changes nothing. The function stored returns the state in this node's data directory, or nil if that is in use.
func CheckVoters(ctx context.Context, dial transport.Config, own storage.Label, peers []Peer,
	stored func() *fsm.View) error {
	stored = sync.OnceValue(stored)
	listsOthers := slices.ContainsFunc(peers, func(p Peer) bool { return p.Name != dial.Name })
	if !listsOthers && stored() != nil { // The first node of a cluster that has grown may list only itself.
		for name, record := range membership.All(stored()) {
			peers = append(peers, Peer{Name: name, Addr: record.PeerAddr})
		}
	}

	greetings, err := greet(ctx, dial, own, peers)
	if err != nil {
		return err
	}
	old := oldVoters(greetings, own, stored)
	if len(old) == 0 {
		return nil
	}
	return fmt.Errorf("release %d cannot join a cluster in which %s. A rolling upgrade needs release %d on every "+
		"node. Nothing was changed, so the previous release can start here again. To upgrade, save a backup, stop "+
		"all nodes, install release %[1]d on each, and start them", level.ThisRelease, strings.Join(old, " and "),
		level.OldestPeer)
}

// greet returns the greetings of those peers of this node's cluster that respond.
func greet(ctx context.Context, dial transport.Config, own storage.Label, peers []Peer) ([]greeting, error) {
	var hellos sync.Map
	dial.Local = func() transport.Hello { // It has no epoch, which could quarantine a peer.
		return transport.Hello{FeatureLevel: FeatureLevel, Release: level.ThisRelease, ClusterID: own.ClusterID,
			NodeID: own.NodeID}
	}
	dial.Check = func(p transport.Peer) error {
		hellos.Store(p.Name, p.Hello)
		return nil
	}
	dial.Resolve = func(name string) (string, error) {
		return peers[slices.IndexFunc(peers, func(p Peer) bool { return p.Name == name })].Addr, nil
	}
	t, err := transport.New(dial)
	if err != nil {
		return nil, err
	}
	defer t.Close()

	ctx, cancel := context.WithTimeout(ctx, greetingTimeout)
	defer cancel()
	all := make([]greeting, len(peers))
	var asking sync.WaitGroup
	for i, p := range peers {
		if p.Name == dial.Name {
			continue
		}
		asking.Go(func() {
			status, _ := rpc.Call[statusAnswer](ctx, t, p.Name, methodStatus, empty{}) // The hello alone tells much.
			if hello, ok := hellos.Load(p.Name); ok {
				all[i] = greeting{hello.(transport.Hello), status}
			}
		})
	}
	asking.Wait()
	return slices.DeleteFunc(all, func(g greeting) bool { return g.ClusterID != own.ClusterID }), nil
}

// oldVoters describes the current voters that are too old. It leaves out any node that may have been removed or left
// behind, because such a node must not keep a healthy one from starting.
func oldVoters(all []greeting, own storage.Label, stored func() *fsm.View) (old []string) {
	epoch := own.Newest
	for _, g := range all {
		epoch = max(epoch, g.Epoch)
	}
	isCurrent := func(known uint64) bool { return max(known, fsm.FirstEpoch) >= epoch }
	hasLeader := slices.ContainsFunc(all, func(g greeting) bool { return isCurrent(g.Epoch) && g.status.Leader != "" })

	votes := func(g greeting) bool {
		if !isCurrent(own.Began) || stored() == nil {
			return g.status.Leader != "" && !g.status.Replica
		}
		record, _, _ := membership.Find(stored(), g.Name)
		return record.NodeID == g.NodeID && !record.Removed && !record.LeftBehind && !record.Voteless()
	}
	for _, g := range all {
		isStale := !isCurrent(g.Epoch) || (hasLeader && g.status.Leader == "")
		if level.IsTooOld(g.Release, g.FeatureLevel, g.Version) && !isStale && votes(g) {
			old = append(old, g.Name+" runs "+level.Release(g.Version, g.FeatureLevel))
		}
	}
	slices.Sort(old)
	return old
}

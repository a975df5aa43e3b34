package rejoin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/sitename"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/transport"
)

// state is a former state as the cluster's records and its node describe it.
type state struct {
	node    string
	host    string // the node whose record has the entry; see membership.Former.Name
	record  membership.Former
	offer   *offer // nil unless the node has listed it
	silent  error  // why the node has listed nothing, or nil
	awaited bool   // the node is meant to be a member
	// uncompared is true if the state was merged before the cluster could store open items, and is to be
	// read again or given up.
	uncompared bool

	view   *catalog.View // its records, during withViews
	unread error         // why it has no view although the shares fit
}

// isOpen reports whether a rejoin has to merge the state. A node that still runs with it is read even after it was
// given up or merged by hand: it has turned up after all, or its revocations were only named.
func (s *state) isOpen() bool { return s.record.Settled == 0 || s.isRunning() || s.uncompared }

func (s *state) isRunning() bool { return s.offer != nil && s.offer.Running }

// survey returns the former states of a site. Those that can be read come first, and among them the furthest.
func (n *Node) survey(ctx context.Context, site string) ([]*state, error) {
	site = sitename.Stored(site)
	v := n.FSM.View()
	// Nodes without a site also come back with any named site.
	belongs := func(f membership.Former) bool { return f.Site == site || f.Site == "" }
	var mu sync.Mutex
	var asking sync.WaitGroup
	var all []*state
	for _, record := range membership.All(v) {
		if slices.ContainsFunc(record.FormerStates(v), belongs) {
			asking.Go(func() {
				found := n.ask(ctx, v, record, site)
				mu.Lock()
				defer mu.Unlock()
				all = append(all, found...)
			})
		}
	}
	asking.Wait()
	// The site that leads has been back since an earlier failover, so the operator means another.
	leader, _, _ := membership.Find(v, n.Cluster.Status().LeaderName)
	recent := func(s *state) bool { return s.isOpen() || s.record.Settled/1000 >= fsm.EpochTime(v.Began()) }
	mistaken := leader.Site == site && !slices.ContainsFunc(all, recent) &&
		len(membership.Unmerged(v, membership.All(v))) > 0
	if len(all) == 0 || mistaken {
		return nil, errNothingBehind(v, site)
	}
	slices.SortFunc(all, func(a, b *state) int {
		return cmp.Or(b.reach().Compare(a.reach()), cmp.Compare(a.node, b.node), cmp.Compare(a.record.ID, b.record.ID))
	})
	return all, nil
}

func (s *state) reach() membership.Reach {
	if s.offer == nil {
		return membership.Reach{}
	}
	return s.offer.Reach
}

// ask matches a node's offers with its record. The node may offer a state that the record lacks, if it was replaced
// while its site was cut off.
func (n *Node) ask(ctx context.Context, v *fsm.View, record membership.Node, site string) (all []*state) {
	var q listRequest
	formers := record.FormerStates(v)
	for _, f := range formers {
		if f.GivenUp {
			q.GivenUp = append(q.GivenUp, f.ID)
		}
	}
	offers, err := callPatiently(ctx, n, record.Name, methodList, q, n.serveList)
	for _, f := range formers {
		all = append(all, &state{node: cmp.Or(f.Name, record.Name), host: record.Name, record: f, silent: err,
			awaited: f.Name == "" && (!record.Removed || record.Allowed)})
	}
	for _, o := range offers {
		if i := slices.IndexFunc(all, func(s *state) bool { return s.record.ID == o.ID }); i >= 0 {
			all[i].offer = &o
		} else {
			all = append(all, &state{node: record.Name, host: record.Name,
				record: membership.Former{ID: o.ID, Site: site}, offer: &o})
		}
	}
	return all
}

const stepsByHand = "Instead of a rejoin, stop each node that needs to rejoin, move its data directory aside, pass " +
	"the directory to 'lockstep operator snapshot merge', and start the node with an empty directory."

func errNothingBehind(v *fsm.View, site string) error {
	if sites := slices.Sorted(maps.Keys(membership.Unmerged(v, membership.All(v)))); len(sites) > 0 {
		return kms.Errorf(kms.CodeConflict, "No node of %s is waiting to rejoin. Specify the returning site: "+
			"%s, as in '%s --unseal'.",
			sitename.Or(site, "the unnamed site"), strings.Join(sites, " or "), sitename.Rejoin(sites[0]))
	}
	if last, _ := v.Restored(); last.Epoch == v.Began() {
		return kms.Errorf(kms.CodeConflict, "A rejoin is not possible after a backup was restored into "+
			"empty nodes. %s", stepsByHand)
	}
	return kms.Errorf(kms.CodeConflict, "This node has no record of a failover that excluded %s. If there was a "+
		"failover, send the command to the nodes that took over. A node that was only cut off catches up by itself.",
		sitename.Or(site, "any node without a site"))
}

// whyUnread says why a state was not read, and what the operator can do.
func (s *state) whyUnread() string {
	byHand := fmt.Sprintf("merge its old data directory with 'lockstep operator snapshot merge DIR "+
		"--repeat-revocations'. Only if the directory is permanently lost, add --give-up %s", s.node)
	if s.record.Name != "" {
		return "joined the old site after the sites diverged, and is unknown to this cluster: stop it, and " + byHand
	}
	if s.silent == nil {
		return "has no readable state from before the failover or recovery: " + byHand
	}
	return describe(s.silent) + ". Then run this again, or " + byHand
}

// describe words the failure of a call for an operator.
func describe(err error) string {
	if e, ok := errors.AsType[*rpc.Error](err); ok {
		return "is refused: " + e.Msg
	}
	if e, ok := errors.AsType[*transport.RemoteError](err); ok {
		return "refuses: " + e.Message
	}
	return "does not respond: start it with this release, and check the network"
}

// ShareSets returns the seal configurations of the site's former states.
func (n *Node) ShareSets(ctx context.Context, site string) ([]seal.Config, error) {
	states, err := n.survey(ctx, site)
	return shareSets(states), err
}

func shareSets(states []*state) (sets []seal.Config) {
	for _, s := range states {
		if s.offer == nil {
			continue
		}
		if c, err := seal.DecodeConfig(s.offer.SealConfig); err == nil {
			sets = append(sets, c)
		}
	}
	return sets
}

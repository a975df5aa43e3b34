package statuscmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

// CheckAll is 'lockstep health --all'. It asks each member itself, because the leader's list still shows a node that
// has just stopped as healthy.
func CheckAll(ctx context.Context, a *cli.App) error {
	nodes, err := QueryNodes(ctx, a)
	if err != nil {
		return err
	}
	members, listErr := listMembers(ctx, a, nodes)
	for _, m := range members {
		asked := func(n status.Node) bool { return n.Addr == m.APIAddr || n.Health != nil && n.Health.Name == m.Name }
		if c, err := a.ConnectAnonymously(m.APIAddr); err == nil && !slices.ContainsFunc(nodes, asked) {
			nodes = append(nodes, queryNode(ctx, a, c, m.APIAddr))
		}
	}
	reasons := reasonsToWait(nodes, members)
	if kms.CodeOf(listErr) == kms.CodeNoQuorum {
		reasons = append(reasons, "a request found no leader with a quorum, so run 'lockstep doctor'")
	}
	result := map[string]any{"may_stop_one": len(reasons) == 0, "reasons": reasons, "nodes": nodes}
	err = a.Print(result, func(w io.Writer) {
		PrintNodes(w, nodes)
		if len(reasons) == 0 {
			fmt.Fprintln(w, "All members are serving and all voters are voting, so one node may be stopped.")
		}
	})
	if err == nil && len(reasons) > 0 {
		return errors.New("do not stop a node: " + strings.Join(reasons, "; "))
	}
	return err
}

// listMembers returns no members if no node can tell this caller.
func listMembers(ctx context.Context, a *cli.App, nodes []status.Node) ([]kms.Member, error) {
	i := slices.IndexFunc(nodes, func(n status.Node) bool {
		return n.Health != nil && n.Health.CanServeCrypto && n.Health.CanWrite && !n.LeftBehind
	})
	if i < 0 || !a.HasIdentity() {
		return nil, nil
	}
	c, err := a.ConnectTo([]string{nodes[i].Addr})
	if err != nil {
		return nil, err
	}
	answer, err := c.Members(ctx)
	if err != nil {
		return nil, err
	}
	return answer.Members, nil
}

// reasonsToWait says why no node may be stopped. Without a list of the members, it goes by the nodes' own counts.
func reasonsToWait(nodes []status.Node, members []kms.Member) []string {
	reasons := []string{}
	add := func(format string, args ...any) { reasons = append(reasons, fmt.Sprintf(format, args...)) }
	heard := map[string]*client.Health{}
	count := len(members)
	voters := status.FaultTolerance(members, "").Voters
	for _, n := range nodes {
		h := n.Health
		if h == nil || n.LeftBehind || heard[h.Name] != nil {
			continue
		}
		heard[h.Name] = h
		count = max(count, h.Members)
		voters = max(voters, h.Voters)
		if status.LacksDataDir(h) {
			add("%s has lost its data directory, so take a backup and run 'lockstep doctor'", h.Name)
		}
		if h.WouldNotStart {
			add("%s would not start again, so run 'lockstep server --config FILE --check' on it", h.Name)
		}
		if status.HasWarning(h, wire.WarningWritesStalled) {
			add("%s is the leader, but commits no changes, so run 'lockstep doctor'", h.Name)
		}
		if !h.CanServeCrypto || !h.CanWrite {
			add("%s is not fully available (%s)", h.Name, cmp.Or(h.Reason, "no leader"))
		}
	}
	if text := status.DescribeClusters(slices.Collect(maps.Values(heard))); text != "" {
		add("%s", text)
	}
	voting := 0
	for _, h := range heard {
		if h.Votes {
			voting++
		}
	}
	for _, m := range members {
		if heard[m.Name] == nil {
			add("%s is not responding at %s", m.Name, m.APIAddr)
		}
	}
	switch lost := lostMajority(heard); {
	case len(reasons) > 0:
	case len(heard) == 0:
		add("no node is responding")
	case len(heard) < count:
		add("only %d of %d members respond; if other nodes are running, give their addresses too",
			len(heard), count)
	case voting < voters:
		add("only %d of %d voters are voting", voting, voters)
	case voters < 3:
		add("with fewer than three voters, writes fail while any voter is down")
	case lost != "":
		add("%s", lost)
	}
	return reasons
}

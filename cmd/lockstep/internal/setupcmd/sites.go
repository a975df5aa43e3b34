package setupcmd

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
)

func (n node) hasSite() bool { return n.site != "" }

// checkSites refuses a new node without a site if others have one.
func (p *plan) checkSites() error {
	added := p.unknown
	if p.isNew {
		added = p.founders
	}
	for _, n := range added {
		if !n.hasSite() && slices.ContainsFunc(p.all, node.hasSite) {
			return cli.UsageErrorf("other nodes have a site, so %s needs a site too: specify %s@SITE", n.name, n)
		}
	}
	return nil
}

// isReplica reports whether a node gets no vote. Only three sites or more can keep a majority through the loss of any
// one. With fewer, the votes stay at the first site, so that changes do not depend on the link.
func (p *plan) isReplica(n node) bool {
	sites := map[string]bool{}
	for _, founder := range p.founders {
		sites[founder.site] = true
	}
	return len(sites) < 3 && n.site != p.founders[0].site
}

func (p *plan) voters() []node { return slices.DeleteFunc(slices.Clone(p.all), p.isReplica) }

// printSites says which nodes have no vote, and what their sites still need. flag selects the operator's profile.
func (p *plan) printSites(w io.Writer, flag string) {
	var names, sites []string
	for _, n := range p.asked {
		if p.isReplica(n) {
			names, sites = append(names, n.name), append(sites, n.site)
		}
	}
	if len(names) == 0 {
		return
	}
	fmt.Fprintf(w, "\nReplicas, which serve requests but do not vote: %s\n"+
		"Choose how long their site serves while it is cut off, up to 7d:\n", strings.Join(names, ", "))
	slices.Sort(sites)
	for _, site := range slices.Compact(sites) {
		fmt.Fprintf(w, "  lockstep operator site bound %s 1d %s\n", site, flag)
	}
	if !slices.ContainsFunc(p.founders, p.isReplica) {
		fmt.Fprintln(w, "Add these lines to the peers setting of the cluster's original nodes, which\n"+
			"need the addresses after a failover:")
		for _, n := range p.all {
			if p.isReplica(n) {
				fmt.Fprintf(w, "  - %s=%s\n", n.name, n.peerAddr())
			}
		}
	}
	if !p.founders[0].hasSite() {
		fmt.Fprintln(w, "Add the site setting to the cluster's original nodes too. Then restart and\n"+
			"unseal those nodes one at a time.")
	}
}

package statuscmd

import (
	"context"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// Diagnosis is the result of checking a cluster for problems.
type Diagnosis struct {
	Findings []kms.Finding     `json:"findings"`
	Bearing  *status.Tolerance `json:"bearing,omitempty"` // nil if the caller may not list the members
	Sites    *kms.SitesAnswer  `json:"sites,omitempty"`   // nil without sites, or if they cannot be listed
	// Hidden describes each check that could not be run, and what that check needs.
	Hidden []string `json:"hidden"`
	// Checklist has the items of the checklist for production that the cluster misses.
	Checklist []kms.Finding `json:"checklist"`
	// Reminders never change the exit status. OpenItems has the first few, if the caller may list them.
	Reminders []kms.Finding       `json:"reminders,omitempty"`
	OpenItems []ceremony.OpenItem `json:"open_items,omitempty"`
}

const maxOpenItemsNamed = 5

func (d *Diagnosis) setFindings(all []kms.Finding) {
	d.Findings = slices.DeleteFunc(append([]kms.Finding{}, all...), status.IsReminder)
	d.Reminders = slices.DeleteFunc(slices.Clone(all), func(f kms.Finding) bool { return !status.IsReminder(f) })
}

// Diagnose checks the cluster for problems. Like the status command, it queries every address from the command line. It
// also fetches the list of members from one node, and runs the checks that need the caller's credentials.
func Diagnose(ctx context.Context, a *cli.App, metricsToken string) (*Diagnosis, error) {
	c := &commands{App: a, token: metricsToken}
	r, err := c.collectReport(ctx)
	if err != nil {
		return nil, err
	}
	d := &Diagnosis{Hidden: []string{}}
	if hidden := c.addSites(ctx, r); hidden != "" {
		d.Hidden = append(d.Hidden, hidden)
	}
	d.Sites = r.Sites
	r.Judge(time.Now())
	for _, n := range r.Nodes {
		if n.Health != nil && n.Sample == nil {
			d.Hidden = append(d.Hidden, n.Health.Name+": disks, memory, audit trail, certificates and keys: they "+
				"need the node's metrics_token (--metrics-token, LOCKSTEP_METRICS_TOKEN)")
		}
	}
	if r.Sites != nil && r.Members > len(r.Nodes) {
		d.Hidden = append(d.Hidden, "disks, memory and certificates of the members that --addr does not name")
	}
	addrs := a.Addrs()
	if r.ListsSites() {
		if !r.Writes { // Each further check would wait for a leader in vain.
			d.Hidden = append(d.Hidden, "votes, audit files, key shares and key policies: no node takes changes")
			d.setFindings(r.Findings)
			d.Checklist = missedChecks(r, nil)
			return d, nil
		}
		addrs = bestAddrs(r)
	}
	to, err := a.ConnectTo(addrs)
	if err != nil {
		return nil, err
	}
	var members []kms.Member
	if answer, err := to.Members(ctx); err != nil {
		d.Hidden = append(d.Hidden, "votes, and how many nodes may fail: "+cli.OneLine(err))
	} else {
		members = answer.Members
		r.JudgeUnasked(answer.Members)
		d.Bearing = r.JudgeMembers(answer.Members)
		if added, err := to.GetAutoUnseal(ctx); err == nil {
			r.JudgeUnsealKeys(added.Keys, answer.Members)
		} else {
			d.Hidden = append(d.Hidden, "auto-unseal keys that were left behind: "+cli.OneLine(err))
		}
		if hidden := judgeTrails(ctx, r, to, answer.Members); hidden != "" {
			d.Hidden = append(d.Hidden, hidden)
		}
	}
	if hidden := judgeShares(ctx, r, to, time.Now()); hidden != "" {
		d.Hidden = append(d.Hidden, hidden)
	}
	d.Hidden = append(d.Hidden, judgeLockedKeys(ctx, r, to)...)
	root, err := rootInUse(ctx, to, time.Now())
	if err != nil {
		d.Hidden = append(d.Hidden, "whether the root's access key is in use: "+cli.OneLine(err))
	}
	d.Checklist = append(missedChecks(r, members), root...)
	if l := r.Level; l != nil && l.Held && l.Next != 0 {
		r.Warn("level", "level %d is held: what it adds is refused", l.Next)
	}
	if d.setFindings(r.Findings); len(d.Reminders) > 0 {
		// A failure is not added to Hidden, where it would fail --production.
		if page, err := to.ListOpenItems(ctx, &ceremony.ListOpenItemsRequest{}); err == nil {
			d.OpenItems = page.Items[:min(len(page.Items), maxOpenItemsNamed)]
		}
	}
	return d, nil
}

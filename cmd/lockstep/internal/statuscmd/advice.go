package statuscmd

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// Diagnosis is the result of checking a cluster for problems.
type Diagnosis struct {
	// NextStep is the first of Causes, or nil.
	NextStep *kms.Finding      `json:"next_step,omitempty"`
	Findings []kms.Finding     `json:"findings"`
	Bearing  *status.Tolerance `json:"bearing,omitempty"` // nil if the caller may not list the members
	Sites    *kms.SitesAnswer  `json:"sites,omitempty"`   // nil without sites, or if they cannot be listed
	// Hidden describes each check that could not be run, and what that check needs.
	Hidden []string `json:"hidden"`
	// Incomplete reports whether Hidden has a check that --production requires.
	Incomplete bool `json:"-"`
	// Checklist has the items of the checklist for production that the cluster misses.
	Checklist []kms.Finding `json:"checklist"`
	// Recommended is shown only with --production, and never changes the exit status.
	Recommended []kms.Finding `json:"recommended,omitempty"`
	// Reminders never change the exit status. OpenItems has the first few, if the caller may list them.
	Reminders []kms.Finding       `json:"reminders,omitempty"`
	OpenItems []ceremony.OpenItem `json:"open_items,omitempty"`
	// Connections has the client connections of each node that reports them.
	Connections map[string]*kms.ConnectionUsage `json:"connections,omitempty"`

	report *status.Report // nil for a stopped node
}

// Causes returns one finding for each cause, the most urgent first and the reminders last. A backup that is ahead
// ranks among the problems, because it must be merged before held deletions are released.
func (d *Diagnosis) Causes() []kms.Finding {
	r := cmp.Or(d.report, new(status.Report))
	urgent, later := slices.Clone(d.Findings), []kms.Finding{}
	for _, f := range d.Reminders {
		if f.Check == status.BackupAhead {
			urgent = append(urgent, f)
		} else {
			later = append(later, f)
		}
	}
	return append(r.Causes(urgent), r.Causes(later)...)
}

const maxOpenItemsNamed = 5

func (d *Diagnosis) setFindings(all []kms.Finding) {
	d.Findings = slices.DeleteFunc(append([]kms.Finding{}, all...), status.IsReminder)
	d.Reminders = slices.DeleteFunc(slices.Clone(all), func(f kms.Finding) bool { return !status.IsReminder(f) })
}

// Diagnose checks the cluster for problems. Like the status command, it queries every address from the command line. It
// also fetches the list of members from one node, and runs the checks that need the caller's credentials.
func Diagnose(ctx context.Context, a *cli.App, metricsToken string) (*Diagnosis, error) {
	c := &commands{App: a, token: metricsToken, impatient: true}
	r, err := c.collectReport(ctx)
	if err != nil {
		return nil, err
	}
	d := &doctor{Diagnosis: Diagnosis{report: r}}
	if hidden := c.addSites(ctx, r); hidden != "" {
		r.Unchecked = append(r.Unchecked, hidden)
		d.Incomplete = true
	}
	d.Sites = r.Sites
	r.Judge(time.Now())
	d.Incomplete = d.Incomplete || r.Sites != nil && r.Members > len(r.Nodes) ||
		slices.ContainsFunc(r.Nodes, func(n *status.Reported) bool { return n.Health != nil && n.Sample == nil })

	var blocked error
	if r.ListsSites() && !r.Writes { // Each check would wait for a leader in vain.
		blocked = errors.New("no node accepts writes")
	}
	if d.client, err = a.ConnectTo(bestAddrs(r)); err != nil {
		return nil, err
	}
	blocked = d.runChecks(ctx, blocked)
	d.Checklist = append(missedChecks(r, d.members), d.Checklist...)
	d.Recommended = append(d.Recommended, localBackups(r)...)
	if l := r.Level; l == nil {
		r.Skip("the upgrade level", "no node reports it")
	} else if l.Held && l.Next != 0 {
		r.Warn("level", "the upgrade to level %d is on hold, so its features are unavailable", l.Next)
	}
	d.Hidden = append([]string{}, r.Unchecked...)
	if d.setFindings(r.Findings); len(d.Reminders) > 0 && blocked == nil {
		// The items only illustrate a reminder, so a failure leaves nothing unchecked.
		if page, err := d.client.ListOpenItems(ctx, &ceremony.ListOpenItemsRequest{}); err == nil {
			d.OpenItems = page.Items[:min(len(page.Items), maxOpenItemsNamed)]
		}
	}
	return &d.Diagnosis, nil
}

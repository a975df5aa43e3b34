package statuscmd

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// Diagnosis is the result of checking a cluster for problems.
type Diagnosis struct {
	// NextStep is the first of Steps, or nil.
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

	// Report has the findings, from which Conclude fills the other fields.
	Report *status.Report `json:"-"`
	Steps  []status.Step  `json:"-"`
	// Causes counts the steps that the problems alone need.
	Causes int `json:"-"`
}

// Conclude renders the findings. For production, the checklist counts among the problems.
func (d *Diagnosis) Conclude(production bool) {
	r := d.Report
	problems, checklist := r.Of(status.Problem), r.Of(status.Checklist)
	if production {
		problems, checklist = append(problems, checklist...), nil
		d.Recommended = status.Render(r.Of(status.Recommended))
	}
	d.Findings, d.Checklist = status.Render(problems), status.Render(checklist)
	d.Reminders = status.Render(r.Of(status.Reminder))
	d.Hidden = append([]string{}, r.Unchecked...)

	d.Causes = len(status.Steps(problems))
	if d.Steps = status.Steps(append(problems, r.Of(status.Reminder)...)); len(d.Steps) > 0 {
		d.NextStep = &d.Steps[0].Finding
	}
}

const maxOpenItemsNamed = 5

// Diagnose checks the cluster for problems. Like the status command, it queries every address from the command line. It
// also fetches the list of members from one node, and runs the checks that need the caller's credentials.
func Diagnose(ctx context.Context, a *cli.App, metricsToken string) (*Diagnosis, error) {
	c := &commands{App: a, token: metricsToken, impatient: true}
	r, err := c.collectReport(ctx)
	if err != nil {
		return nil, err
	}
	r.Profile, _, _ = a.Profile()
	r.LacksBackups = func(dir string) bool {
		files, err := os.ReadDir(dir)
		return len(files) == 0 && !errors.Is(err, fs.ErrPermission)
	}
	d := &doctor{Diagnosis: Diagnosis{Report: r}}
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
	if a.HasIdentity() && (d.rejected || (blocked == nil && d.members == nil && d.loginFails(ctx))) {
		r.Warn(status.CredentialsRejected, cli.LostCredentialAdvice)
	}
	if blocked == nil {
		d.describeDeletions(ctx)
	}
	judgeChecklist(r, d.members)
	if d.rootKeyUse != "" {
		r.Warn(status.RootKey, d.rootKeyUse)
	}
	judgeLocalBackups(r)
	if l := r.Level; l == nil {
		r.Skip("the upgrade level", "no node reports it")
	} else if l.Held && l.Next != 0 {
		r.Warn(status.LevelHeld, l.Next)
	}
	if len(r.Of(status.Reminder)) > 0 && blocked == nil {
		// The items only illustrate a reminder, so a failure leaves nothing unchecked.
		if page, err := d.client.ListOpenItems(ctx, &ceremony.ListOpenItemsRequest{}); err == nil {
			d.OpenItems = page.Items[:min(len(page.Items), maxOpenItemsNamed)]
		}
	}
	return &d.Diagnosis, nil
}

package statuscmd

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// checks lists the checks that call the API as the user. Each one either runs or is listed as not checked.
var checks = []struct {
	name string
	run  func(context.Context, *doctor) error // returns an error if it could not run

	needsMembers bool
	ownAccount   bool // It sees only the caller's account.
	optional     bool // --production passes without it.
}{
	{name: "voters and fault tolerance", run: judgeMembers},
	{name: "members that are missing from --addr", run: judgeUnasked, needsMembers: true, optional: true},
	{name: "auto-unseal keys that were left behind", run: judgeUnsealKeys, needsMembers: true},
	{name: "whether the audit files can be read", run: judgeTrails, needsMembers: true},
	{name: "unfinished rekeys", run: plain(judgeRekey)},
	{name: "whether the key shares are still available", run: plain(judgeShares)},
	{name: "whether every key can be managed", run: judgeLockedKeys},
	{name: "disks and certificates in the cluster status", run: judgeCollected},
	{name: "saved states of unmerged nodes", run: judgeReplaced},
	{name: "usage of each limit", run: judgeLimits},
	{name: "client connections", run: judgeConnections},
	{name: "throttled requests", run: judgeThrottling},
	{name: "settings and partitions", run: judgeSettings},
	{name: "failing callers", run: judgeCallers},
	{name: "pending approvals", run: judgeApprovals},
	{name: "mounts that destroy without approval", run: judgeRetention},
	{name: "trust policies", run: plain(judgeTrust), ownAccount: true},
	{name: rootKeyCheck, run: judgeRootKey, ownAccount: true},
}

// doctor holds the state of one diagnosis.
type doctor struct {
	Diagnosis
	client  *client.Client
	members []kms.Member

	rejected   bool   // whether the credentials were
	rootKeyUse string // the last item of the checklist

	status    *kms.ClusterStatusAnswer
	statusErr error
}

// clusterStatus makes one request for all checks.
func (d *doctor) clusterStatus(ctx context.Context) (*kms.ClusterStatusAnswer, error) {
	if d.status == nil && d.statusErr == nil {
		d.status, d.statusErr = d.client.GetClusterStatus(ctx)
	}
	return d.status, d.statusErr
}

// plain adapts a check that needs only the report and a client.
func plain(run func(context.Context, *status.Report, *client.Client) error) func(context.Context, *doctor) error {
	return func(ctx context.Context, d *doctor) error { return run(ctx, d.Report, d.client) }
}

// quorumPatience is how long doctor waits for a response once it has seen that the quorum may be lost.
const quorumPatience = 2 * time.Second

var errNoQuorum = errors.New("the cluster is unavailable")

// electionPatience is longer than an election takes.
const electionPatience = 3 * time.Second

// run runs one check. It returns errNoQuorum if the other checks would fail too.
func (d *doctor) run(ctx context.Context, check func(context.Context, *doctor) error) error {
	before := *d.Report
	err := d.runOnce(ctx, check)
	if kms.CodeOf(err) != kms.CodeNoQuorum {
		return err
	}

	select {
	case <-time.After(electionPatience):
	case <-ctx.Done():
		return err
	}
	d.Report.Findings, d.Report.Unchecked = before.Findings, before.Unchecked // The check would add them again.
	d.status, d.statusErr = nil, nil
	if err = d.runOnce(ctx, check); kms.CodeOf(err) == kms.CodeNoQuorum {
		d.Report.Warn(status.QuorumMissed, cli.OneLine(err))
		return errNoQuorum
	}
	return err
}

func (d *doctor) runOnce(ctx context.Context, check func(context.Context, *doctor) error) error {
	if d.Report.MayLackQuorum() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, quorumPatience)
		defer cancel()
	}
	err := check(ctx, d)
	// An empty node's error advises a restore or init, without knowing the other nodes.
	if kms.CodeOf(err) == kms.CodeNotInitialized || (d.Report.MayLackQuorum() && cli.IsTransient(err)) {
		return errNoQuorum
	}
	return err
}

// runChecks runs all checks. If blocked is not nil, it lists them as not checked for that reason instead. It returns
// the reason why further requests are pointless, if any.
func (d *doctor) runChecks(ctx context.Context, blocked error) error {
	var partial []string
	for _, c := range checks {
		err := blocked
		if err == nil && c.needsMembers && d.Bearing == nil {
			err = errors.New("the member list is unavailable")
		}
		if err == nil {
			err = d.run(ctx, c.run)
		}
		if errors.Is(err, errNoQuorum) {
			blocked = err
		}
		if kms.CodeOf(err) == kms.CodeUnauthenticated { // More failures would only trigger the node's back-off.
			d.rejected = true
			blocked = errors.New("no valid credentials. " + cli.LostCredentialAdvice)
		}
		if err != nil {
			d.Report.Skip(c.name, cli.OneLine(err))
			d.Incomplete = d.Incomplete || !c.optional
		} else if c.ownAccount {
			partial = append(partial, c.name)
		}
	}
	if len(partial) == 0 || blocked != nil {
		return blocked
	}
	if all, err := d.client.ListAccounts(ctx, &kms.ListRequest{Limit: 2}); err != nil || len(all.Accounts) > 1 {
		d.Report.Skip(strings.Join(partial, " and ")+" in other accounts", "run doctor as an identity in each account")
	}
	return nil
}

// loginFails reports whether the exchange of a token for a session is refused. Anyone may ask who they are.
func (d *doctor) loginFails(ctx context.Context) bool {
	_, err := d.client.GetCallerIdentity(ctx)
	return kms.CodeOf(err) == kms.CodeInvalidIdentityToken || kms.CodeOf(err) == kms.CodeAccessDenied
}

func judgeCollected(ctx context.Context, d *doctor) error {
	s, err := d.clusterStatus(ctx)
	if err == nil {
		d.Report.JudgeCollected(s)
	}
	return err
}

func judgeThrottling(ctx context.Context, d *doctor) error {
	s, err := d.clusterStatus(ctx)
	if err == nil {
		d.Report.CollectThrottling(s)
	}
	return err
}

func judgeSettings(ctx context.Context, d *doctor) error {
	s, err := d.clusterStatus(ctx)
	if err == nil {
		d.Report.CollectSettings(s)
	}
	return err
}

func judgeReplaced(ctx context.Context, d *doctor) error {
	if !d.Report.Has(status.Unmerged) {
		return nil
	}
	s, err := d.client.DestructionStatus(ctx, &ceremony.DestructionStatusRequest{})
	if err == nil {
		d.Report.JudgeReplaced(s.Nodes)
	}
	return err
}

func judgeMembers(ctx context.Context, d *doctor) error {
	answer, err := d.client.Members(ctx)
	if err == nil {
		d.members = answer.Members
		d.Report.JudgeUnasked(d.members)
		d.Bearing = d.Report.JudgeMembers(d.members)
	}
	return err
}

func judgeUnasked(_ context.Context, d *doctor) error {
	var names []string
	for _, m := range slices.DeleteFunc(slices.Clone(d.members), d.Report.Asked) {
		names = append(names, m.Name)
	}
	if len(names) > 0 {
		return errors.New("add the addresses of " + strings.Join(names, ", ") + " to --addr to check them fully")
	}
	return nil
}

func judgeUnsealKeys(ctx context.Context, d *doctor) error {
	added, err := d.client.GetAutoUnseal(ctx)
	if err == nil {
		d.Report.JudgeUnsealKeys(added.Keys, d.members)
	}
	return err
}

func judgeLimits(ctx context.Context, d *doctor) error {
	s, err := d.clusterStatus(ctx)
	if err != nil {
		return err
	}
	d.Report.JudgeLimits(s.Limits)
	return nil
}

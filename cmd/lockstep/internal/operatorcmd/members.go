package operatorcmd

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/statuscmd"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/transport"
)

func (a commands) operatorMembers() *cobra.Command {
	cmd := &cobra.Command{
		Use: "members", Short: "List the nodes of the cluster", Args: cobra.NoArgs,
		Long: `Lists the nodes of the cluster. If the node that you connect to is sealed, the command requires an
operator's client certificate (--client-cert, --client-key) instead of an access key.`,
		Example: "  lockstep operator members\n  lockstep operator members -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := a.Connect()
			if err != nil {
				return err
			}
			answer, err := c.Members(cmd.Context())
			if err != nil {
				return err
			}
			return a.Print(answer, func(w io.Writer) {
				row := statuscmd.SiteRows(w,
					slices.ContainsFunc(answer.Members, func(m kms.Member) bool { return m.Site != "" }))
				row("NAME", "SITE", "ADDRESS", "VOTER", "LEADER", "SEALED", "HEALTHY", "INDEX", "VERSION", "REASON")
				cli.Spare(w, "INDEX", "VERSION")
				led := slices.ContainsFunc(answer.Members, func(m kms.Member) bool { return m.Leader && m.Healthy })
				for _, m := range answer.Members {
					var sealed, healthy any = m.Sealed, m.Healthy
					if !led && m.Site != "" && !m.Healthy && m.Reason == "" { // Only a leader hears from the others.
						sealed, healthy = "?", "?"
					}
					if m.Reason == "" && m.Standby {
						m.Reason = "standby"
					}
					if m.Reason == "" && m.Replica && (!m.Voter || m.Site == "") {
						m.Reason = "replica"
					}
					if m.Reason == "" && m.Demoted {
						m.Reason = "demoted"
					}
					row(m.Name, m.Site, m.APIAddr, m.Voter, m.Leader, sealed, healthy, m.AppliedIndex, m.Version,
						cli.Advice(w, m.Reason))
				}
			})
		},
	}
	return cli.Calls(cmd, "ReadMembers")
}

func (a commands) operatorAllow() *cobra.Command {
	var r kms.AllowMemberRequest
	cmd := &cobra.Command{
		Use: "allow NAME", Aliases: []string{"add"}, Short: "Let a new or removed node join (alias: add)",
		Long: `Allows a node to join if it is new, was removed, or has a new certificate key. After you run this
command, add the address of any cluster member to the peers setting of the joining node, and start that node. The node
joins automatically, and becomes a voter once it has caught up.

The cluster rejects any certificate that uses the key of a removed node, even if the node name is different. Create a
new certificate for each new node. To readmit a removed machine, pass its key fingerprint with --key. The log and
status output of the removed node show the exact command to run.`,
		Example: "  lockstep operator allow node-4\n  lockstep operator allow node-4 --key SHA256:9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08",
	}
	cmd.Flags().StringVar(&r.Key, "key", "", "fingerprint of a removed node's certificate key to accept again: SHA256:...")
	cli.Verbatim(cmd, "key")
	return cli.Command(a.App, cmd, cli.NewEmptyOperation(kms.OpAllowMember, (*client.Client).AllowMember), &r,
		cli.ArgsInto(&r.Name),
		cli.PrintSentence(func() string { return r.Name + " may join." }))
}

func (a commands) operatorRemove() *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "remove NAME", Short: "Remove a node and prevent it from rejoining", Args: cli.Exactly("NAME"),
		Long: `Removes a node and reports how many failures the cluster can then survive. On a terminal it asks for
confirmation. The node seals itself when it learns of its removal. With --wait all, the command returns only after the
node has stopped serving requests. A reachable node stops immediately. An unreachable node stops when its lease (its
time-limited permission to serve) expires.

The leader first contacts the voters that would remain, and refuses the removal unless a majority of them answers.`,
		Example: "  lockstep operator remove node-4\n  lockstep operator remove node-4 --wait all",
		RunE: func(cmd *cobra.Command, args []string) error {
			return removeVoter(cmd.Context(), a, args[0], "remove", "is removed", yes, (*client.Client).RemoveMember,
				&kms.RemoveMemberRequest{Name: args[0]})
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return cli.Calls(a.WriteFlags(cmd), "RemoveMember")
}

func (a commands) operatorPromote() *cobra.Command {
	var r kms.MemberRequest
	cmd := &cobra.Command{
		Use: "promote NAME", Short: "Make a demoted node a voter again",
		Long:    `Makes a demoted node a voter again, as soon as it has caught up. New nodes are promoted automatically.`,
		Example: "  lockstep operator promote node-4",
	}
	return cli.Command(a.App, cmd, cli.NewEmptyOperation(kms.OpPromoteMember, (*client.Client).PromoteMember), &r,
		cli.ArgsInto(&r.Name),
		cli.PrintSentence(func() string { return r.Name + " becomes a voter as soon as it has caught up." }))
}

func (a commands) operatorDemote() *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "demote NAME", Short: "Make a node a non-voter that keeps serving requests", Args: cli.Exactly("NAME"),
		Long: `Makes a node a non-voter. The node keeps serving all
requests, but no longer counts toward the quorum for writes. Use this for a node that is distant, slow, or about to be
stopped for a long time. The command reports how many failures the cluster can then survive, and asks for confirmation
on a terminal.`,
		Example: "  lockstep operator demote node-4",
		RunE: func(cmd *cobra.Command, args []string) error {
			return removeVoter(cmd.Context(), a, args[0], "demote", "has no vote", yes, demoteMember,
				&kms.MemberRequest{Name: args[0]})
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return cli.Calls(a.WriteFlags(cmd), "DemoteMember")
}

// voteWait is how long a demoted node may keep its vote before the command fails.
const voteWait = 3 * time.Second

// demoteMember fails if the node still votes. The cluster records a demotion first, and takes the vote only when the
// others have a majority. An operator who stopped the node before that would lose the quorum.
func demoteMember(c *client.Client, ctx context.Context, r *kms.MemberRequest, opts ...client.Option) error {
	if err := c.DemoteMember(ctx, r, opts...); err != nil {
		return err
	}
	patience, cancel := context.WithTimeout(ctx, voteWait)
	defer cancel()
	for {
		answer, err := c.Members(ctx) // A caller that may demote members might not be allowed to list them.
		if err != nil || !hasMember(answer, r.Name, func(m kms.Member) bool { return m.Voter }) {
			return nil
		}
		if !transport.Pause(patience, formationPollInterval) {
			return fmt.Errorf("the demotion is recorded, but %s keeps its vote until a majority of the other voters "+
				"is available: leave it running, bring the other voters back, and try again", r.Name)
		}
	}
}

func (a commands) operatorTransferLeader() *cobra.Command {
	var r kms.TransferLeadershipRequest
	cmd := &cobra.Command{
		Use: "transfer-leader [NAME]", Short: "Move leadership to another node", Args: cli.AtMost("NAME"),
		Long: `Moves leadership to the node that you specify or, by default, to the best candidate. A node that is
stopped or removed hands over leadership automatically.`,
		Example: "  lockstep operator transfer-leader\n  lockstep operator transfer-leader node-2",
	}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpTransferLeadership, (*client.Client).TransferLeadership), &r,
		func(args []string) error {
			if len(args) == 1 {
				r.Name = args[0]
			}
			return nil
		},
		func(w io.Writer, answer *kms.TransferLeadershipAnswer) { cli.Row(w, "LEADER", answer.LeaderName) })
}

const replacePollInterval = time.Second // interval between checks of whether the new node is ready

func (a commands) operatorReplace() *cobra.Command {
	var within time.Duration
	cmd := &cobra.Command{
		Use: "replace OLD NEW", Short: "Replace a node with a new one", Args: cli.Exactly("OLD", "NEW"),
		Long: `Lets the node NEW join, waits until it is a voter and is unsealed, and only then removes OLD. In the
configuration of NEW, set peers to the address of any cluster member. Start and unseal NEW either before you run the
command or while the command is waiting. If the command is interrupted, run it again to resume. You do not need this
command for a node that only lost its disk: start that node with an empty data directory and its old name.`,
		Example: "  lockstep operator replace node-2 node-4",
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[0] == args[1] {
				return cli.UsageErrorf("OLD and NEW must be different nodes")
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), within)
			defer cancel()
			return a.replaceMember(ctx, args[0], args[1])
		},
	}
	cmd.Flags().DurationVar(&within, "within", time.Hour, "maximum time to wait for the new node; on a timeout, the "+
		"old node is not removed")
	return cli.Calls(cmd, "ReadMembers", "AllowMember", "RemoveMember")
}

func (a commands) replaceMember(ctx context.Context, old, next string) error {
	c, err := a.Connect()
	if err != nil {
		return err
	}
	answer, err := c.Members(ctx)
	if err != nil {
		return err
	}
	if !hasMember(answer, old, nil) {
		hint := ""
		if hasMember(answer, next, nil) {
			hint = fmt.Sprintf(". %s is a member: if an earlier run removed %s, the replacement is complete", next, old)
		}
		return fmt.Errorf("there is no node called %s, so nothing was removed; "+
			"'lockstep operator members' lists the nodes%s", old, hint)
	}
	if !hasMember(answer, next, nil) {
		if err := c.AllowMember(ctx, &kms.AllowMemberRequest{Name: next}); err != nil {
			return err
		}
		fmt.Fprintf(a.Err, "%s may join: start and unseal it\n", next)
	}
	// If the old node is a voter, wait until the new node is a voter too. If the old node is a replica, the new node
	// only has to be healthy and unsealed.
	replica := hasMember(answer, old, func(m kms.Member) bool { return (m.Replica || m.Standby) && !m.Voter })
	for !hasMember(answer, next, func(m kms.Member) bool { return (m.Voter || replica) && m.Healthy && !m.Sealed }) {
		if !replica && hasMember(answer, next, func(m kms.Member) bool { return m.Standby && !m.Replica }) {
			return fmt.Errorf("node %s is a standby (a non-voter), so %s was not removed. To give %[1]s a vote, run "+
				"'lockstep operator promote %[1]s', then try again", next, old)
		}
		if !replica && hasMember(answer, next, func(m kms.Member) bool { return m.Replica && m.Site != "" }) {
			return fmt.Errorf("node %s is a replica and cannot replace a voter, so %s was not removed. If both "+
				"nodes are at the same site, run 'lockstep operator demote %[2]s' and 'lockstep operator site "+
				"switchover SITE', then try again",
				next, old)
		}
		if !replica && hasMember(answer, next, func(m kms.Member) bool { return m.Replica }) {
			return fmt.Errorf("node %s is a replica and cannot become a voter, so %s was not removed; restart %[1]s "+
				"without the replica setting", next, old)
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("node %s is not yet voting and serving requests, so %s was not removed; run the "+
				"command again to resume", next, old)
		case <-time.After(replacePollInterval):
		}
		if now, err := c.Members(ctx); err == nil {
			answer = now
		}
	}
	if hasMember(answer, old, nil) {
		if err := c.RemoveMember(ctx, &kms.RemoveMemberRequest{Name: old}); err != nil {
			return explainLostResponse(err, old)
		}
	}
	return a.Print(kms.Empty{}, func(w io.Writer) { fmt.Fprintf(w, "%s has replaced %s.\n", next, old) })
}

// explainLostResponse adds a warning to err if the response was lost: the membership change may have been made anyway.
// It returns other errors unchanged.
func explainLostResponse(err error, name string) error {
	if !responseLost(err) {
		return err
	}
	return fmt.Errorf("the response was lost, but node %s may have lost its vote anyway: 'lockstep operator members' "+
		"shows its role, and repeating the command is safe: %w", name, err)
}

// responseLost reports whether err leaves the outcome of a request unknown: a node may have received the request, but
// no result came back.
func responseLost(err error) bool {
	if u, ok := errors.AsType[*client.Unanswered](err); ok {
		return slices.ContainsFunc(u.Unwrap(), responseLost)
	}
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Op != "dial"
	}
	return kms.CodeOf(err) == kms.CodeOutcomeUnknown ||
		errors.As(err, new(*url.Error)) && !errors.As(err, new(*tls.CertificateVerificationError))
}

// hasMember reports whether the named member exists and satisfies the predicate ok. A nil predicate accepts any member.
func hasMember(a *kms.MembersAnswer, name string, ok func(kms.Member) bool) bool {
	return slices.ContainsFunc(a.Members, func(m kms.Member) bool { return m.Name == name && (ok == nil || ok(m)) })
}

// removeVoter makes a change that leaves the cluster with one voter fewer. It prints the resulting fault tolerance and,
// on a terminal, asks for confirmation first.
func removeVoter[Request any](ctx context.Context, a commands, name, verb, done string, yes bool,
	method func(*client.Client, context.Context, *Request, ...client.Option) error, r *Request) error {
	c, err := a.Connect()
	if err != nil {
		return err
	}
	var warning string                         // set by tolerance, if too few voters remain
	tolerance := func(without string) string { // describes the fault tolerance without a node; "" if unknown
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		answer, err := c.Members(ctx)
		if err != nil { // A caller that may remove members might not be allowed to list them.
			return ""
		}
		left := status.FaultTolerance(answer.Members, without)
		said := left.String() + "\n"
		if risk := kms.FewVotersRisk(left.Voters); risk != "" {
			warning = "Warning: " + risk + ".\n"
		}
		mayBeCutOff := func(m kms.Member) bool { return !m.Healthy }
		if verb == "remove" && hasMember(answer, without, mayBeCutOff) {
			said += "Do not remove a node that is only cut off from the network. It keeps serving,\nand a failover " +
				"to that node would leave you with two separate clusters.\n"
		}
		return said
	}
	if !yes && a.CanAsk() {
		without := tolerance(name)
		if without != "" {
			without = "Without " + name + ", " + without
		}
		agreed, err := a.Confirm(warning+without, verb+" "+name)
		if err != nil {
			return err
		}
		if !agreed {
			return errors.New("nothing was changed")
		}
	}
	err = cli.Call(ctx, a.App, c, cli.NoResponse(method), r, func(w io.Writer, _ *kms.Empty) {
		fmt.Fprintf(w, "%s %s.\n%s", name, done, tolerance(name))
		fmt.Fprint(w, warning)
	})
	if err == nil && a.WantsJSON() {
		tolerance(name) // JSON has no place for the description, but the warning is due all the same.
		fmt.Fprint(a.Err, warning)
	}
	return explainLostResponse(err, name)
}

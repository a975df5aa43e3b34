package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/statuscmd"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/transport"
)

// stillSealedWait is how long 'unseal --cluster' waits before it reports nodes as still sealed. The node that
// receives the shares needs a second or two to pass them on to the other nodes.
const stillSealedWait = 5 * time.Second

func (a commands) operator() *cobra.Command {
	return a.ClientFlags(cli.Group("operator", "Initialize, unseal, seal and manage the nodes",
		`Commands for cluster operators. init, unseal and seal act on the first address; with --cluster, unseal and
seal act on every node.`,
		a.operatorInit(), a.operatorUnseal(), a.operatorCancel(), a.operatorSeal(), a.operatorStatus(),
		a.operatorMembers(), a.operatorAllow(), a.operatorRemove(), a.operatorReplace(), a.operatorPromote(), a.operatorDemote(), a.operatorTransferLeader(),
		a.operatorSite(), a.operatorLevel(), a.operatorRekey(), a.operatorAutoUnseal(), a.operatorDestruction(),
		statuscmd.ReportCommand(a.App), a.operatorSnapshot(), a.operatorRootKey(),
		a.operatorCancelCollect(), a.operatorResetKeyPolicy(), a.operatorLockedKeys(),
		a.operatorFsck(), a.operatorRecover()))
}

func (a commands) operatorUnseal() *cobra.Command {
	var r client.UnsealRequest
	cmd := &cobra.Command{
		Use: "unseal [SHARE]", Short: "Submit a key share", Args: cli.AtMost("SHARE"),
		Long: `Submits a share to the first address. It comes from a hidden prompt, from standard input (one share a
line), or from the argument, which others on this machine can see while the command runs. With
--cluster the node relays the shares to every sealed node, also when it is unsealed itself. With an
identity the command then names the nodes that are still sealed after a few seconds. After a threshold of
shares, it fails if one of them answers that it still waits for shares.`,
		Example: `  lockstep operator unseal --cluster
  lockstep operator unseal --cluster < shares.txt`,
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.Connect()
			if err != nil {
				return err
			}
			shares, err := a.readShares(args)
			if err != nil {
				return err
			}
			addrs := a.Addrs()
			if r.Cluster {
				addrs = a.skipLeftBehind(cmd.Context(), addrs)
			}
			if len(addrs) < len(a.Addrs()) { // Connecting reads the TLS files again, which a pipe does not allow.
				if c, err = a.ConnectTo(addrs); err != nil {
					return err
				}
			}
			var result unsealResult
			done := a.printIfSlow("Waiting for the node. After the last share it decrypts every record.")
			result.UnsealAnswer, err = submitShares(cmd.Context(), c, r, shares)
			// A node that has not joined yet takes no shares, but the others may be waiting for them.
			for rest := addrs; r.Cluster && kms.CodeOf(err) == kms.CodeNotInitialized && len(rest) > 1; {
				rest = rest[1:]
				if next, failed := a.ConnectTo(rest); failed == nil {
					if answer, failed := submitShares(cmd.Context(), next, r, shares); !cli.IsTransient(failed) {
						result.UnsealAnswer, err = answer, failed
					}
				}
			}
			done()
			if err != nil {
				return err
			}
			var sealed []kms.Member
			if r.Cluster && !result.Sealed && a.HasIdentity() {
				sealed = stillSealedMembers(cmd.Context(), c)
			}
			for _, m := range sealed {
				result.StillSealed = append(result.StillSealed, m.Name)
			}
			if len(result.StillSealed) > 0 && len(shares) < result.Threshold {
				fmt.Fprintf(a.Err, "The share was passed on. A sealed node opens when it has %d different ones.\n",
					result.Threshold)
			}
			if err := a.Print(result, result.print); err != nil || len(shares) < result.Threshold {
				return err
			}
			return a.checkSharesArrived(cmd.Context(), sealed)
		},
	}
	f := cmd.Flags()
	f.BoolVar(&r.Cluster, "cluster", false, "relay to every sealed node")
	f.StringVar(&r.AttemptID, "attempt", "", "the attempt that the share is for; refused when another one runs")
	return cli.Calls(cmd, "Unseal")
}

// leftBehindWait is how long a node has to say that a failover left it behind.
const leftBehindWait = 2 * time.Second

// skipLeftBehind drops the addresses of nodes that a failover left behind, up to the first other node that responds.
// Such nodes cannot relay shares. The last address always stays.
func (a commands) skipLeftBehind(ctx context.Context, addrs []string) (kept []string) {
	for ; len(addrs) > 1; addrs = addrs[1:] {
		c, err := a.ConnectTo(addrs[:1])
		if err != nil {
			break
		}
		limited, cancel := context.WithTimeout(ctx, leftBehindWait)
		h, err := c.Health(limited)
		cancel()
		if err != nil {
			kept = append(kept, addrs[0])
		} else if !status.IsQuarantinedAtSite(h) {
			break
		}
	}
	return append(kept, addrs...)
}

// printIfSlow prints text after three seconds, to tell the user why a command is taking long. Calling the returned
// function before then cancels the message. Without a terminal, nothing is printed.
func (a commands) printIfSlow(text string) (done func()) {
	if !a.CanAsk() {
		return func() {}
	}
	told := make(chan struct{})
	timer := time.AfterFunc(3*time.Second, func() { fmt.Fprintln(a.Err, text); close(told) })
	return func() {
		if !timer.Stop() {
			<-told
		}
	}
}

// unsealResult is the output of the unseal command.
type unsealResult struct {
	*client.UnsealAnswer
	StillSealed []string `json:"still_sealed,omitempty"` // node names; empty if the caller may not list members
}

func (r unsealResult) print(w io.Writer) {
	printSealStatus(w, r.SealStatus)
	if r.AttemptID != "" && r.Sealed {
		cli.Row(w, "ATTEMPT ID", r.AttemptID)
	}
	if len(r.StillSealed) > 0 {
		cli.Row(w, "STILL SEALED", strings.Join(r.StillSealed, ", "))
	}
}

// checkSharesArrived returns an error if one of the members says that it still waits for shares. A node that is down,
// or is decrypting its records, is no failure of the unseal.
func (a commands) checkSharesArrived(ctx context.Context, sealed []kms.Member) error {
	var addrs []string
	for _, m := range sealed {
		addrs = append(addrs, m.APIAddr)
	}
	for i, s := range askEach(ctx, a, addrs, (*client.Client).SealStatus) {
		if s != nil && s.Initialized && s.Sealed && !s.Opening {
			return fmt.Errorf("%s is still sealed: give it the shares with 'lockstep operator unseal --addr %s'",
				sealed[i].Name, cli.QuoteForShell(addrs[i]))
		}
	}
	return nil
}

// askEach asks all addresses at once, without credentials. An address that fails to answer soon has a nil result.
func askEach[Answer any](ctx context.Context, a commands, addrs []string,
	ask func(*client.Client, context.Context) (*Answer, error)) []*Answer {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	answers := make([]*Answer, len(addrs))
	var wg sync.WaitGroup
	for i, addr := range addrs {
		if c, err := a.ConnectAnonymously(addr); err == nil {
			wg.Go(func() { answers[i], _ = ask(c, ctx) })
		}
	}
	wg.Wait()
	return answers
}

// submitShares sends shares to a node until the node is unsealed. With --cluster it always sends a full threshold of
// shares, because the node passes them on to other nodes that may still be sealed.
func submitShares(ctx context.Context, c *client.Client, r client.UnsealRequest,
	shares []kms.SensitiveString) (*client.UnsealAnswer, error) {
	var answer *client.UnsealAnswer
	for i, s := range shares {
		r.Share = s
		got, err := submitShare(ctx, c, r)
		switch {
		case err == nil:
			answer = got
		case !r.Cluster || kms.CodeOf(err) != kms.CodeShareDuplicate || i+1 == len(shares) && answer == nil:
			return nil, err
		}
		if answer != nil && !answer.Sealed && (!r.Cluster || i+1 >= answer.Threshold) {
			break
		}
	}
	return answer, nil
}

// leaderContactWait is how long a share waits for a node that has just started.
const leaderContactWait = 10 * time.Second

// submitShare sends one share. A restarted node refuses shares until a leader has reached it, which takes a moment.
func submitShare(ctx context.Context, c *client.Client, r client.UnsealRequest) (*client.UnsealAnswer, error) {
	patience, cancel := context.WithTimeout(ctx, leaderContactWait)
	defer cancel()
	for {
		answer, err := c.Unseal(ctx, r)
		if kms.CodeOf(err) != kms.CodeUnavailable || !transport.Pause(patience, formationPollInterval) {
			return answer, err
		}
	}
}

// stillSealedMembers returns the members that are still sealed after a few seconds, or nil if the caller may not list
// members.
func stillSealedMembers(ctx context.Context, c *client.Client) []kms.Member {
	ctx, cancel := context.WithTimeout(ctx, stillSealedWait)
	defer cancel()
	tick := time.NewTicker(stillSealedWait / 20)
	defer tick.Stop()
	var sealed []kms.Member
	for {
		answer, err := c.Members(ctx)
		switch {
		case err == nil:
			sealed = nil
			for _, m := range answer.Members {
				if m.Sealed {
					sealed = append(sealed, m)
				}
			}
			if len(sealed) == 0 {
				return nil
			}
		case ctx.Err() == nil && kms.CodeOf(err).Class() != kms.ClassUnavailable:
			return nil
		}
		select {
		case <-ctx.Done():
			return sealed
		case <-tick.C:
		}
	}
}

// readShares reads key shares from the arguments, a hidden prompt or standard input. It returns at least one share,
// without duplicates.
func (a commands) readShares(args []string) ([]kms.SensitiveString, error) {
	if len(args) > 0 {
		return parseShares(strings.Join(args, "\n"))
	}
	var raw []byte
	var err error
	if f, ok := a.In.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		// If a stray Enter ended the command, the share that follows it would go to the shell and its history.
		for err == nil && len(bytes.TrimSpace(raw)) == 0 {
			fmt.Fprint(a.Err, "Share (not shown): ")
			raw, err = term.ReadPassword(int(f.Fd()))
			fmt.Fprintln(a.Err)
		}
	} else {
		raw, err = a.ReadInput("")
	}
	if err != nil {
		return nil, err
	}
	defer clear(raw)
	shares, err := text.Decode(raw)
	if err != nil {
		return nil, fmt.Errorf("standard input %w", err)
	}
	defer clear(shares)
	return parseShares(string(shares))
}

func parseShares(given string) (all []kms.SensitiveString, err error) {
	if strings.Contains(given, "-----BEGIN AGE ENCRYPTED FILE-----") {
		return nil, errors.New("this share is still encrypted: 'age --decrypt --identity KEY FILE' prints it")
	}
	for _, share := range cli.SplitShares(given) {
		all = append(all, kms.SensitiveString(share))
	}
	if len(all) == 0 {
		return nil, cli.UsageErrorf("no share was given")
	}
	return all, nil
}

func printSealStatus(w io.Writer, s client.SealStatus) {
	switch {
	case !s.Initialized:
		cli.Row(w, "STATE", "not initialized")
	case !s.Sealed:
		cli.Row(w, "STATE", "unsealed")
	case s.Opening:
		cli.Pairs(w, "STATE", "sealed", "PROGRESS", "enough shares; decrypting the records")
	default:
		cli.Pairs(w, "STATE", "sealed", "PROGRESS",
			fmt.Sprintf("%d of %s (of %d)", s.Progress, text.Count(s.Threshold, "share"), s.Shares))
		if s.AttemptLabel != "" {
			cli.Row(w, "ATTEMPT", s.AttemptLabel)
		}
		if s.ExpiresAt != nil {
			cli.Row(w, "EXPIRES", *s.ExpiresAt)
		}
	}
}

func (a commands) operatorCancel() *cobra.Command {
	cmd := &cobra.Command{
		Use: "cancel-unseal ATTEMPT_ID", Short: "Discard the shares submitted so far", Args: cli.Exactly("ATTEMPT_ID"),
		Example: "  lockstep operator cancel-unseal 6f1b7d0c0f0a4f4e8a540d8f2c9f1e11",
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.Connect()
			if err != nil {
				return err
			}
			s, err := c.CancelUnseal(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			return a.Print(s, func(w io.Writer) { printSealStatus(w, *s) })
		},
	}
	return cli.Calls(cmd, "CancelUnseal")
}

func (a commands) operatorSeal() *cobra.Command {
	var r kms.SealRequest
	cmd := &cobra.Command{
		Use: "seal", Short: "Seal the first address's node, or every node", Args: cobra.NoArgs,
		Long:    "Seals a node: running requests get 5 s to finish, then every key is wiped from its memory.\nOnly key shares unseal it again, also after a restart.",
		Example: "  lockstep operator seal --addr https://node2:8200\n  lockstep operator seal --cluster",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("site") {
				return cli.UsageErrorf("--site does not choose what is sealed: name one node at a time with --addr")
			}
			c, err := a.Connect()
			if err != nil {
				return err
			}
			answer, err := c.Seal(cmd.Context(), &r)
			if err != nil {
				return err
			}
			if err := a.Print(answer, func(w io.Writer) {
				cli.Row(w, "SEALED", strings.Join(answer.Sealed, ", "))
			}); err != nil {
				return err
			}
			if len(answer.Unreachable) > 0 {
				return fmt.Errorf("these nodes could not be reached and may not be sealed: %s", strings.Join(answer.Unreachable, ", "))
			}
			return nil
		},
	}
	cmd.Flags().BoolVar(&r.Cluster, "cluster", false, "seal every node")
	return cli.Calls(cmd, "Seal")
}

func (a commands) operatorStatus() *cobra.Command {
	cmd := &cobra.Command{
		Use: "status", Short: "Show each node's health and unseal progress", Args: cobra.NoArgs,
		Long:    "Asks every address for its health and seal status. It needs no identity. Exit status 1 when no node answers.",
		Example: "  lockstep operator status\n  lockstep operator status -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := statuscmd.QueryNodes(cmd.Context(), a.App)
			if err != nil {
				return err
			}
			if err := a.Print(map[string]any{"nodes": all},
				func(w io.Writer) { statuscmd.PrintNodes(w, all) }); err != nil {
				return err
			}
			for _, n := range all {
				if n.Health != nil {
					return nil
				}
			}
			return errors.New("no node answers")
		},
	}
	return cli.Calls(cmd, "Health", "SealStatus")
}

func (a commands) health() *cobra.Command {
	cmd := &cobra.Command{
		Use: "health", Short: "Exit 0 when the first address's node can serve cryptography now", Args: cobra.NoArgs,
		Long:    "Asks the first address's node whether it can serve cryptography now: exit status 0 if it can, else 1. For container health checks.",
		Example: "  lockstep health\n  lockstep health --addr https://127.0.0.1:8200 --cacert ca.pem -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := a.Connect()
			if err != nil {
				return err
			}
			h, err := c.Health(cmd.Context())
			if err != nil {
				return err
			}
			a.NoteLevels(h.Level)
			if err := a.Print(h, func(w io.Writer) {
				cli.Pairs(w, "NODE", h.Name, "LEADER", h.LeaderName, "CRYPTO", h.CanServeCrypto, "WRITES", h.CanWrite, "INDEX", h.AppliedIndex,
					"LAG", fmt.Sprintf("%.1fs", h.LagSeconds), "REASON", h.Reason, "FIPS MODE", h.FIPS, "VERSION", h.Version)
				cli.NonZeroPairs(w, "SITE", h.Site)
				if h.CutOff {
					cli.Row(w, "CUT OFF", "serves for another "+status.Span(h.ServesForSeconds))
				}
				if h.Level != nil {
					statuscmd.PrintLevelRows(w, h.Level)
				}
				if h.Warning != "" {
					cli.Pairs(w, "WARNING", cli.Advice(w, h.Warning))
				}
			}); err != nil {
				return err
			}
			if !h.CanServeCrypto {
				return fmt.Errorf("the node cannot serve cryptography: %s", h.Reason)
			}
			return nil
		},
	}
	return a.ClientFlags(cli.Calls(cmd, "Health"))
}

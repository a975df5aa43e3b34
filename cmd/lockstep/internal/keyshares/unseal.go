package keyshares

import (
	"context"
	"maps"
	"os"
	"os/signal"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/transport"
)

// SlowUnseal explains why Submit takes long.
const SlowUnseal = "Waiting for the node. It decrypts every record after it receives the last share."

const (
	pollInterval = 200 * time.Millisecond
	relayWait    = 10 * time.Second // for the other nodes to receive the shares and decrypt their records
)

// AddUnsealFlag adds --unseal to a command that has the flags of AddFlags, and calls Unseal.
func (g *Collector) AddUnsealFlag(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().BoolVar(&g.unseal, "unseal", false, "also unseal the nodes with the same shares; not with --collect")
	cmd.Annotations[cli.OperationKey] += " Unseal UnsealRecipients"
	return cmd
}

// Unseal carries out --unseal after the node at addr has completed a ceremony, and reports whether it saw every
// member unsealed. A failure is only printed, because a script that saw an error would repeat the ceremony.
//
// Only that node gets the shares, and it relays them to its members. Another address may be a node that was left behind
// without knowing it, and would serve outdated data.
func (g *Collector) Unseal(ctx context.Context, addr string, shares []kms.SensitiveString) bool {
	if !g.unseal {
		return false
	}
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt) // The ceremony's result is still to be printed.
	defer stop()
	var own *client.Health
	var answer *client.UnsealAnswer
	c, err := g.ConnectTo([]string{addr})
	if err == nil {
		g.SayRecipients(ctx, c) // The ceremony may have changed the members.
		done := g.PrintIfSlow(SlowUnseal)
		answer, err = Submit(ctx, c, client.UnsealRequest{Cluster: true}, shares)
		done()
	}
	if err == nil {
		own, err = c.Health(ctx)
	}
	if err != nil {
		g.Say("The shares could not unseal the nodes: " + cli.OneLine(err) + ". Do not repeat this command. If " +
			"nodes are sealed, run 'lockstep operator unseal --cluster' with the cluster's current shares.")
		return false
	}
	if why := NotRelayed(answer); why != "" {
		g.Say("Some nodes stay sealed, because " + why + ".")
		return false
	}
	sealed, unsealed := g.surveyMembers(ctx, c, own.Epoch)
	for began := time.Now(); len(sealed) > 0 && time.Since(began) < relayWait && transport.Pause(ctx, pollInterval); {
		sealed, unsealed = g.surveyMembers(ctx, c, own.Epoch)
	}
	if len(unsealed) > 0 && !g.WantsJSON() {
		g.Say("Unsealed: " + strings.Join(unsealed, ", ") + ".")
	}
	if len(sealed) > 0 {
		g.Say("Still sealed: " + strings.Join(sealed, ", ") + ". Run 'lockstep operator unseal --cluster'.")
	}
	if len(sealed)+len(unsealed) < own.Members {
		g.Say("The shares are being relayed to nodes that could not be checked: see 'lockstep status'.")
		return false
	}
	return len(sealed) == 0 && len(unsealed) > 0
}

// surveyMembers asks the given addresses and, if the caller may list them, the cluster about its members. It leaves out
// nodes of another epoch, which must stay sealed.
func (g *Collector) surveyMembers(ctx context.Context, c *client.Client, epoch uint64) (sealed, unsealed []string) {
	isSealed := map[string]bool{}
	for _, h := range cli.AskEach(ctx, g.App, g.Addrs(), (*client.Client).Health) {
		if h != nil && h.Initialized && h.Epoch == epoch && !status.IsQuarantined(h) {
			isSealed[h.Name] = h.Sealed
		}
	}
	if !g.unlisted && g.HasIdentity() {
		all, err := c.Members(ctx)
		g.unlisted = err != nil && !cli.IsTransient(err)
		for i := 0; err == nil && i < len(all.Members); i++ {
			if m := all.Members[i]; m.Healthy {
				isSealed[m.Name] = isSealed[m.Name] || m.Sealed
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(isSealed)) {
		if isSealed[name] {
			sealed = append(sealed, name)
		} else {
			unsealed = append(unsealed, name)
		}
	}
	return sealed, unsealed
}

// Submit sends shares to a node until the node is unsealed. With --cluster it always sends a full threshold of
// shares, because the node passes them on to other nodes that may still be sealed.
func Submit(ctx context.Context, c *client.Client, r client.UnsealRequest,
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
		if kms.CodeOf(err) != kms.CodeUnavailable || !transport.Pause(patience, pollInterval) {
			return answer, err
		}
	}
}

package operatorcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/keyshares"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// stillSealedWait is how long 'unseal --cluster' waits before it reports nodes as still sealed. The node that
// receives the shares needs a second or two to pass them on to the other nodes.
const stillSealedWait = 5 * time.Second

func (a commands) operatorUnseal() *cobra.Command {
	var r client.UnsealRequest
	cmd := &cobra.Command{
		Use: "unseal [SHARE]", Short: "Submit a key share", Args: cli.AtMost("SHARE"),
		Long: `Submits a key share to the first sealed node in the address list, and lists the other sealed nodes.
Enter the share at a hidden prompt, on standard input, or as an argument. Line breaks, spaces, hyphens and capitals
are ignored. Other users of this machine can see arguments while the command runs.

If no node is sealed, the command verifies each share and prints its number. It fails if any is invalid.

With --cluster, the node that receives the shares relays them to every sealed node. This works even if the receiving
node is already unsealed. After a few seconds, the command lists any nodes that are still sealed. If a node did not
receive every share, the command fails when you submit the last required share.

Shares are relayed only to an address in the node's peers setting, or to one at which the node has seen that member
unsealed. For a new or moved member, the command fails and prints the command that unseals it.`,
		Example: `  lockstep operator unseal --cluster
  lockstep operator unseal --cluster < shares.txt`,
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.Connect()
			if err != nil {
				return err
			}
			if !r.Cluster {
				return a.unsealOne(cmd.Context(), c, r, args)
			}
			addrs := a.skipLeftBehind(cmd.Context(), a.Addrs())
			if len(addrs) < len(a.Addrs()) {
				if c, err = a.ConnectTo(addrs); err != nil {
					return err
				}
			}
			for _, line := range keyshares.Recipients(cmd.Context(), c) {
				a.Say(line)
			}
			shares, err := keyshares.Read(a.App, args)
			if err != nil {
				return err
			}
			var result unsealResult
			done := a.PrintIfSlow(keyshares.SlowUnseal)
			result.UnsealAnswer, err = keyshares.Submit(cmd.Context(), c, r, shares)
			// A node that has not joined yet takes no shares, but the others may be waiting for them.
			for rest := addrs; kms.CodeOf(err) == kms.CodeNotInitialized && len(rest) > 1; {
				rest = rest[1:]
				if next, failed := a.ConnectTo(rest); failed == nil {
					if answer, failed := keyshares.Submit(cmd.Context(), next, r, shares); !cli.IsTransient(failed) {
						result.UnsealAnswer, err = answer, failed
					}
				}
			}
			done()
			if err != nil {
				return err
			}
			a.remarkUnreached(a.surveySeals(cmd.Context(), a.Addrs()))
			var sealed []kms.Member
			if !result.Sealed {
				sealed = a.stillSealed(cmd.Context(), c, len(shares) >= result.Threshold)
			}
			for _, m := range sealed {
				result.StillSealed = append(result.StillSealed, m.Name)
			}
			if len(result.StillSealed) > len(result.NotRelayed) && len(shares) < result.Threshold {
				fmt.Fprintf(a.Progress(), "The share was relayed. Each sealed node needs %d different shares.\n",
					result.Threshold)
			}
			if err := a.Print(result, result.print); err != nil {
				return err
			}
			if why := keyshares.NotRelayed(result.UnsealAnswer); why != "" {
				return errors.New(why)
			}
			if len(shares) < result.Threshold {
				return nil
			}
			return a.checkSharesArrived(cmd.Context(), sealed)
		},
	}
	f := cmd.Flags()
	f.BoolVar(&r.Cluster, "cluster", false, "forward the key share to every sealed node")
	f.StringVar(&r.AttemptID, "attempt", "", "ID of the unseal attempt; fails if a different attempt is in progress")
	return cli.Calls(cmd, "Unseal", "UnsealRecipients")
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
		} else if !status.IsQuarantined(h) {
			break
		}
	}
	return append(kept, addrs...)
}

// unsealResult is the output of the unseal command.
type unsealResult struct {
	*client.UnsealAnswer
	Node        string   `json:"node,omitempty"`         // without --cluster, the node that got the shares
	StillSealed []string `json:"still_sealed,omitempty"` // the names of other nodes
	ValidShares []int    `json:"valid_shares,omitempty"` // the numbers of the shares that an unsealed node verified
}

func (r unsealResult) print(w io.Writer) {
	cli.NonZeroPairs(w, "NODE", r.Node)
	printSealStatus(w, r.SealStatus)
	if len(r.ValidShares) > 0 {
		cli.Row(w, "VALID SHARES", keyshares.FormatNumbers(r.ValidShares)+fmt.Sprintf(" (of %d)", r.Shares))
	}
	if r.AttemptID != "" && r.Sealed {
		cli.Row(w, "ATTEMPT ID", r.AttemptID)
	}
	if len(r.StillSealed) > 0 {
		cli.Row(w, "STILL SEALED", strings.Join(r.StillSealed, ", "))
		if !r.Sealed && r.Expired > 0 {
			cli.Row(w, "EXPIRED", status.DescribeExpired(r.Expired))
		}
	}
}

// checkSharesArrived returns an error if one of the members says that it still waits for shares. A node that is down,
// or is decrypting its records, is no failure of the unseal.
func (a commands) checkSharesArrived(ctx context.Context, sealed []kms.Member) error {
	var addrs []string
	for _, m := range sealed {
		addrs = append(addrs, m.APIAddr)
	}
	for i, s := range cli.AskEach(ctx, a.App, addrs, (*client.Client).SealStatus) {
		if s == nil || !s.Initialized || !s.Sealed || s.Opening {
			continue
		}

		h := cli.AskEach(ctx, a.App, addrs[i:i+1], (*client.Client).Health)[0]
		if peers := status.UnreachablePeers(h); len(peers) > 0 && h.LeaderName == "" {
			return fmt.Errorf("%s is still sealed, because it %s: run 'lockstep doctor'", sealed[i].Name,
				status.DescribeUnreachable(peers[0]))
		}
		if h != nil && h.Members > 1 && h.LeaderName == "" {
			return fmt.Errorf("%s is still sealed, and has no contact with a leader: run 'lockstep doctor'",
				sealed[i].Name)
		}
		return fmt.Errorf("%s is still sealed: if you run that machine, give it the shares with 'lockstep operator "+
			"unseal --addr %s'", sealed[i].Name, text.ShellWord(addrs[i]))
	}
	return nil
}

package operatorcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/transport"
)

const (
	clusterFormationTimeout = 2 * time.Minute        // how long to wait for a new cluster to form
	formationPollInterval   = 200 * time.Millisecond // polling interval during that wait
)

func (a commands) operatorInit() *cobra.Command {
	var r client.InitRequest
	cmd := &cobra.Command{
		Use: "init", Short: "Initialize a new cluster; prints key shares and the first access key", Args: cobra.NoArgs,
		Long: `Generates a new cluster's keys, and prints the unseal shares and the first access key. They are printed only
once and are not stored. Give each share to a different person, or keep it in a different place.

A cluster that was just started needs a moment to form. The command waits for up to 2 minutes, and reports on standard
error what it is waiting for.

To run the command from a machine other than the node, pass the value of the node's init_token setting in
LOCKSTEP_INIT_TOKEN or --init-token. If you lose the output, start over by passing --again and the init token.

To encrypt the shares, pass --recipient once for each holder. Each share is then printed as an age file
(https://age-encryption.org) that only its holder can open:
'age --decrypt --identity KEY share.age | lockstep operator unseal --cluster'.`,
		Example: `  lockstep operator init --shares 5 --threshold 3
  LOCKSTEP_INIT_TOKEN=... lockstep operator init --shares 5 --threshold 3 --again
  lockstep operator init --threshold 2 --recipient age1... --recipient age1... --recipient age1...`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			holders, err := readRecipients(cmd, r.Recipients, &r.Shares, r.Threshold)
			if err != nil {
				return err
			}
			if r.InitToken == "" {
				r.InitToken = kms.SensitiveString(a.FlagOrEnv("", "LOCKSTEP_INIT_TOKEN", ""))
			}
			c, err := a.Connect()
			if err != nil {
				return err
			}
			if h, err := c.Health(cmd.Context()); err == nil && h.Backup != nil && h.Backup.Found > 0 {
				a.Say("Warning: the backup destination has backups of an earlier cluster, and a new cluster has " +
					"none of their keys. To get those back, do not use this cluster: see 'lockstep operator " +
					"snapshot restore --help'. Otherwise, give the new cluster its own backup.to.")
			}
			keysExist := a.anyHasKeys(cmd.Context())

			answer, err := a.initialize(cmd.Context(), c, r)
			if err != nil {
				return err
			}
			if keysExist { // A cluster with keys refuses init, so an empty node has formed a cluster of its own.
				a.Say("Warning: another of these addresses already has a cluster with keys. Do not use a second one " +
					"before you have run 'lockstep doctor'.")
			}
			return a.Print(answer, func(w io.Writer) {
				printShares(w, answer.Shares, holders)
				cli.Pairs(w, "ACCESS KEY ID", answer.AccessKeyID, "SECRET ACCESS KEY", string(answer.SecretAccessKey))
				rule := fmt.Sprintf("Any %d of the %d shares unseal; fewer reveal nothing.", r.Threshold, r.Shares)
				if r.Threshold == 1 {
					rule = "One share unseals."
				}
				fmt.Fprintf(w, "\nThis is shown once. %s\nNext: lockstep operator unseal --cluster\n", rule)
			})
		},
	}
	f := cmd.Flags()
	f.IntVar(&r.Shares, "shares", 5, "number of shares, up to 32")
	f.IntVar(&r.Threshold, "threshold", 3, "number of shares needed to unseal")
	f.StringArrayVar(&r.Recipients, "recipient", nil, recipientHelp)
	f.StringVar((*string)(&r.InitToken), "init-token", "", "the node's init_token (LOCKSTEP_INIT_TOKEN)")
	f.BoolVar(&r.Again, "again", false, "start over if the output of an earlier init was lost")
	return cli.Calls(cmd, "Init")
}

// anyHasKeys reports whether there are several addresses, and a node at one of them has keys.
func (a commands) anyHasKeys(ctx context.Context) bool {
	if len(a.Addrs()) < 2 {
		return false
	}

	nodes := cli.AskEach(ctx, a.App, a.Addrs(), (*client.Client).Health)
	return slices.ContainsFunc(nodes, func(h *client.Health) bool { return h != nil && h.HasKeys })
}

// initialize waits for the cluster to elect a leader and then sends the init request. It resends the request only
// after a no_quorum error, which means that no keys were created.
func (a commands) initialize(ctx context.Context, c *client.Client, r client.InitRequest) (*client.InitAnswer, error) {
	patience, cancel := context.WithTimeout(ctx, clusterFormationTimeout)
	defer cancel()
	told := ""
	for {
		missing, err := notReadyReason(patience, c)
		if err == nil && missing == "" {
			answer, err := c.Init(ctx, r)
			switch {
			case err == nil:
				return answer, nil
			case kms.CodeOf(err) == kms.CodeNoQuorum:
				missing = err.Error()
			case errors.As(err, new(*client.Error)):
				return nil, err
			default:
				return nil, fmt.Errorf("the response was lost, and the keys may have been created: %w. If "+
					"'lockstep operator status' says that the cluster is initialized, use --again with the init "+
					"token to start over", err)
			}
		}
		if err != nil {
			return nil, err
		}
		if missing != told {
			told = missing
			fmt.Fprintf(a.Err, "lockstep: waiting for the cluster to form: %s\n",
				a.Aim(cli.OneLine(errors.New(missing))))
		}
		if !transport.Pause(patience, formationPollInterval) {
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}
			return nil, fmt.Errorf("the cluster did not form within %s, and nothing was created: %s",
				clusterFormationTimeout, told)
		}
	}
}

// notReadyReason returns the reason why a starting cluster cannot be initialized yet, or "" if it is ready. It returns
// an error only for failures that waiting will not fix.
func notReadyReason(ctx context.Context, c *client.Client) (string, error) {
	h, err := c.Health(ctx)
	switch {
	case err == nil && (h.Initialized || h.LeaderName != ""):
		return "", nil
	case err == nil && h.Warning != "":
		return h.Warning, nil
	case err == nil:
		return "no leader is elected yet", nil
	case kms.CodeOf(err).Class() == kms.ClassUnavailable, errors.As(err, new(*net.OpError)), errors.Is(err, io.EOF), errors.Is(err, context.DeadlineExceeded):
		// An EOF can be temporary too. Until the node is listening, Docker accepts connections and then closes them.
		return err.Error(), nil
	}
	return "", err
}

// Package approvalcmd implements the commands for two-person approval.
package approvalcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/crypto/ssh"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/approver"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

type commands struct{ *cli.App }

// Command returns 'lockstep approval'.
func Command(app *cli.App) *cobra.Command {
	a := commands{app}
	return a.ClientFlags(cli.Group("approval", "Require several people to approve irreversible changes",
		`While approvals are on, destroying key material or a secret value requires the
signatures of at least two approvers. Each approver is identified by an SSH key.
Changing the approvers requires as many key shares as it takes to unseal a node.
A scheduled deletion that is waiting for approval is called a held deletion.`,
		a.enable(), a.disable(), a.list(), a.show(), a.approve(), a.reject()))
}

const approvalsOff = "Approvals are off: a single credential can destroy keys and secrets."

func (a commands) list() *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List the approvers, requests and deletions awaiting " +
		"approval", Args: cli.Exactly(),
		Example: "  lockstep approval list\n  lockstep approval list --exceptions"}
	exceptions := cmd.Flags().Bool("exceptions", false,
		"also list the retention limits and expiry dates that destroy data without approval")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		c, err := a.Connect()
		if err != nil {
			return err
		}
		all, err := listAll(cmd.Context(), c, *exceptions)
		if err != nil {
			return err
		}
		return a.Print(all, func(w io.Writer) {
			if all.Enabled {
				fmt.Fprint(w, "Approvals are on. ")
				printApprovers(w, all.Approvers, all.Required)
				printRequests(w, all)
			} else {
				fmt.Fprintln(w, approvalsOff+"\nTo turn them on, see 'lockstep approval enable --help'.")
			}
			if !all.Enabled && len(all.Requests) > 0 {
				fmt.Fprintln(w, "\nThese rejected deletions stay held. 'lockstep approval disable' cancels them.")
				printRequests(w, all)
			}
			if all.Exceptions != nil {
				printExceptions(w, all.Exceptions)
			}
		})
	}
	return cli.Calls(cmd, "ListApprovals")
}

func listAll(ctx context.Context, c *client.Client, exceptions bool) (all *ceremony.ApprovalsAnswer, err error) {
	q := &ceremony.ListApprovalsRequest{Exceptions: exceptions}
	next := func(page *ceremony.ApprovalsAnswer) string { return page.NextMarker }
	for page, err := range cli.Pages(ctx, c, (*client.Client).ListApprovals, q, &q.Marker, next) {
		switch {
		case err != nil:
			return nil, err
		case all == nil:
			all = page
			q.Exceptions = false
		default:
			all.Requests = append(all.Requests, page.Requests...)
		}
	}
	all.NextMarker = ""
	return all, nil
}

func (a commands) show() *cobra.Command {
	cmd := &cobra.Command{Use: "show ID", Short: "Show a request or a deletion that is awaiting approval",
		Example: "  lockstep approval show 5d41402abc4b2a76"}
	q := &ceremony.DescribeApprovalRequest{}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpDescribeApproval, (*client.Client).DescribeApproval), q,
		cli.ArgsInto(&q.ID), func(w io.Writer, answer *ceremony.ApprovalsAnswer) {
			for _, p := range answer.Requests {
				cli.NonZeroPairs(w, "ID", p.ID, "STATE", state(p, answer.Required), "REQUESTER", p.Requester,
					"OPERATION", p.Operation, "EXPIRES", p.ExpiresAt, "DELETION DUE", p.DueAt,
					"APPROVED BY", cli.JoinWords(p.ApprovedBy), "NAMES", cli.JoinWords(p.Names))
				fmt.Fprintln(w, "\nEffects:")
				printEffects(w, p.Effects)
				if p.Held {
					fmt.Fprint(w, "\nDetails (not signed):\n"+details(p))
				}
			}
		})
}

func state(p ceremony.PendingApproval, required int) string {
	if p.RejectedBy != "" {
		return "rejected by " + cli.Cell(p.RejectedBy)
	}
	return fmt.Sprintf("%s (%d of %d approvals)", cli.Cell(p.State), len(p.ApprovedBy), required)
}

func printApprovers(w io.Writer, approvers []ceremony.Approver, required int) {
	fmt.Fprintf(w, "%d of these %d approvers must sign:\n", required, len(approvers))
	for _, one := range approvers {
		fingerprint := "(unsupported key)"
		if key, err := approver.ParseKey(one.PublicKey); err == nil {
			fingerprint = ssh.FingerprintSHA256(key)
		}
		fmt.Fprintf(w, "  %s  %s\n", fingerprint, cli.Cell(one.Name))
	}
}

func printRequests(w io.Writer, all *ceremony.ApprovalsAnswer) {
	if len(all.Requests) == 0 {
		fmt.Fprintln(w, "\nThere are no requests or held deletions.")
	}
	for _, p := range all.Requests {
		fmt.Fprintf(w, "\n%s  %s, %s\n", cli.Cell(p.ID), cli.Cell(cmp.Or(p.Operation, "held deletion")),
			state(p, all.Required))
		if p.Requester != "" {
			fmt.Fprintln(w, "  Requested by", cli.Cell(p.Requester))
		}
		printEffects(w, p.Effects)
		if len(p.Names) > 0 {
			fmt.Fprintln(w, "    "+cli.Cell(cli.JoinWords(p.Names)))
		}
		if p.Held {
			fmt.Fprint(w, details(p))
		}
	}
}

// details returns the lines that help to recognize a held deletion. Its owner chooses the texts, so they are quoted.
func details(p ceremony.PendingApproval) (lines string) {
	for _, d := range [][2]string{{"Scheduled by", p.ScheduledBy}, {"Under the name", p.ScheduledAs},
		{"Description", p.Description}} {
		if d[1] != "" {
			lines += fmt.Sprintf("    %s: %s\n", d[0], cli.Cell(strconv.Quote(d[1])))
		}
	}
	if p.LastUsedAt == nil {
		return lines + "    Last used: no use is recorded\n"
	}
	return lines + "    Last used: " + p.LastUsedAt.UTC().Format(time.RFC3339) + "\n"
}

// printEffects puts each effect's resource on its own line, because ARNs are long and must not be shortened.
func printEffects(w io.Writer, effects []string) {
	for _, effect := range effects {
		what, resource, _ := strings.Cut(cli.Cell(effect), ": ")
		fmt.Fprintf(w, "  %s:\n    %s\n", strings.Join(cli.Wrap(what, 77), "\n  "), resource)
	}
}

func printExceptions(w io.Writer, e *ceremony.ApprovalExceptions) {
	if e.Count == 0 {
		fmt.Fprintln(w, "\nNo retention limit or expiry date destroys data without approval.")
		return
	}
	fmt.Fprintln(w, "\nThese retention limits and expiry dates destroy data without further approval:")
	printEffects(w, e.Items)
	if more := e.Count - len(e.Items); more > 0 {
		fmt.Fprintf(w, "Warning: this list is incomplete. It omits %s.\n", text.Count(more, "exception"))
	}
}

// review returns the stream for text that the user must see before deciding.
func (a commands) review() io.Writer {
	if a.CanAsk() || a.WantsJSON() {
		return a.Err
	}
	return a.Out
}

func (a commands) confirm(yes bool, action string) error {
	if yes {
		return nil
	}
	if !a.CanAsk() {
		return cli.UsageErrorf("nothing was changed: review the output, then add --yes to %s", action)
	}
	if agreed, err := a.Confirm("", action); agreed || err != nil {
		return err
	}
	return errors.New("nothing was changed")
}

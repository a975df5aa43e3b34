package approvalcmd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/hiddeco/sshsig"
	"github.com/spf13/cobra"
	"golang.org/x/crypto/ssh"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// decision is one run of 'approve' or 'reject'.
type decision struct {
	commands
	approves, held, yes bool
	keyFile             string
}

func (a commands) approve() *cobra.Command {
	d := &decision{commands: a, approves: true}
	cmd := &cobra.Command{Use: "approve [ID...]", Short: "Approve requests or scheduled deletions with your SSH key",
		Long: `Shows what the requests would do, and signs that description with your SSH key.
Your signature counts as one approval. After enough approvers have signed, the
requester can send the request again. The approval is valid for one use. An
approved scheduled deletion proceeds automatically when it is due.`,
		Example: "  lockstep approval approve 5d41402abc4b2a76\n  lockstep approval approve --held --key id_ed25519",
		Args: func(_ *cobra.Command, ids []string) error {
			if d.held == (len(ids) > 0) {
				return cli.UsageErrorf("specify either request IDs or --held")
			}
			return nil
		}}
	cmd.Flags().BoolVar(&d.held, "held", false, "approve all scheduled deletions that are waiting for approval, "+
		"except those that were rejected or that you have already signed")
	cmd.Flags().BoolVar(&d.yes, "yes", false, "do not ask for confirmation")
	return cli.Calls(d.bind(cmd), "ApproveRequests", "DescribeApproval", "ListApprovals")
}

func (a commands) reject() *cobra.Command {
	d := &decision{commands: a, yes: true}
	cmd := &cobra.Command{Use: "reject ID...", Short: "Reject requests or scheduled deletions with your SSH key",
		Long: `Rejects requests, even if they are already approved. A rejection requires only
one approver. A rejected deletion stays scheduled, but does not proceed. A key
that is scheduled for deletion stays unusable until its owner cancels the
deletion.`,
		Example: "  lockstep approval reject 5d41402abc4b2a76", Args: cli.AtLeast("ID")}
	return cli.Calls(d.bind(cmd), "RejectRequests", "DescribeApproval")
}

func (d *decision) bind(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().StringVar(&d.keyFile, "key", "", "SSH key `FILE`; if it is a public key or a hardware security key, "+
		"ssh-agent does the signing (default: an approver's key in ssh-agent)")
	cli.Verbatim(cmd, "key")
	cmd.RunE = func(cmd *cobra.Command, ids []string) error { return d.run(cmd.Context(), ids) }
	return d.WriteFlags(cmd)
}

func (d *decision) run(ctx context.Context, ids []string) error {
	c, err := d.Connect()
	if err != nil {
		return err
	}
	all, err := d.fetch(ctx, c, ids)
	if err != nil {
		return err
	}
	keys, release, err := d.loadKeys(d.keyFile)
	if err != nil {
		return err
	}
	defer release()
	name, key, err := chooseKey(keys, all)
	if err != nil {
		return err
	}
	if d.approves {
		all.Requests = unsignedBy(name, all.Requests)
	}
	switch {
	case len(all.Requests) > 0:
	case d.held:
		return d.Print(all, func(w io.Writer) { fmt.Fprintf(w, "No held deletion is waiting for %s.\n", name) })
	default:
		return fmt.Errorf("%s has already approved %s. Each approver counts once", name, cli.JoinWords(ids))
	}
	batches := split(all, d.approves)
	if err := d.showStatements(batches); err != nil {
		return err
	}
	if err := d.confirm(d.yes, "approve "+text.Count(len(all.Requests), "request")+" as "+cli.Cell(name)); err != nil {
		return err
	}
	return d.send(ctx, c, name, key, batches)
}

// fetch returns the requests that the command line selects.
func (d *decision) fetch(ctx context.Context, c *client.Client, ids []string) (
	all *ceremony.ApprovalsAnswer, err error) {
	if d.held {
		if all, err = listAll(ctx, c, false); err != nil {
			return nil, err
		}
		if !all.Enabled {
			return nil, errors.New("approvals are off, so no deletion is waiting for approval")
		}
		all.Requests = slices.DeleteFunc(all.Requests, func(p ceremony.PendingApproval) bool {
			return !p.Held || p.ExpiresAt != nil || p.RejectedBy != "" // Held is not signed, but ExpiresAt is.
		})
	}
	for _, id := range slices.Compact(slices.Sorted(slices.Values(ids))) {
		one, err := c.DescribeApproval(ctx, &ceremony.DescribeApprovalRequest{ID: id})
		switch {
		case err != nil:
			return nil, err
		case len(one.Requests) != 1 || one.Requests[0].ID != id:
			return nil, fmt.Errorf("nothing was signed: the node did not return request %s; try another node", id)
		case all == nil:
			all = one
		default:
			all.Requests = append(all.Requests, one.Requests[0])
		}
	}
	return all, nil
}

func unsignedBy(name string, all []ceremony.PendingApproval) []ceremony.PendingApproval {
	return slices.DeleteFunc(slices.Clone(all), func(p ceremony.PendingApproval) bool {
		return slices.Contains(p.ApprovedBy, name)
	})
}

// split divides requests into batches that one signature can cover.
func split(all *ceremony.ApprovalsAnswer, approves bool) (batches []ceremony.ApprovalsAnswer) {
	for rest := all.Requests; len(rest) > 0; {
		batch, most := *all, ceremony.MaxSignedRequests
		if !approves {
			most = 1 // A rejection is stored in its key, which can fill most of a transaction.
		}
		for n := min(len(rest), most); n > 0; n-- {
			batch.Requests = rest[:n]
			if quoted, _ := json.Marshal(string(batch.Statement(approves))); len(quoted) <= ceremony.MaxStatementBytes {
				break
			}
		}
		batches = append(batches, batch)
		rest = rest[len(batch.Requests):]
	}
	return batches
}

// showStatements prints the exact bytes to sign. It refuses characters that could forge or hide a line.
func (d *decision) showStatements(batches []ceremony.ApprovalsAnswer) error {
	var shown, names []byte
	for _, batch := range batches {
		for _, p := range batch.Requests {
			fields := batch.ClusterID + p.ID + p.Requester + p.Operation + strings.Join(p.Effects, "")
			if strings.ContainsFunc(fields, text.IsInvisible) {
				return fmt.Errorf("nothing was signed: request %q contains control characters; try another node", p.ID)
			}
			if p.Held {
				heading := strings.TrimSpace(p.ID + "  " + strings.Join(p.Names, ", "))
				names = fmt.Appendf(names, "  %s\n%s", cli.Cell(heading), details(p))
			}
		}
		shown = fmt.Appendf(shown, "%s\n", batch.Statement(d.approves))
	}
	if names != nil {
		shown = fmt.Appendf(shown, "Current names and details (not signed; the owner can change them):\n%s\n", names)
	}
	_, err := d.review().Write(shown)
	return err
}

func (d *decision) send(ctx context.Context, c *client.Client, name string, key ssh.Signer,
	batches []ceremony.ApprovalsAnswer) error {
	opts, meta, err := d.WriteOptions()
	if err != nil {
		return err
	}
	var answer *ceremony.ApprovalsAnswer
	signed := []ceremony.PendingApproval{}
	for _, batch := range batches {
		if answer, err = d.sign(ctx, c, key, &batch, d.ForStep(batch.Requests[0].ID, opts)); err != nil {
			if len(signed) > 0 {
				err = fmt.Errorf("stopped after %s; see 'lockstep approval list': %w",
					text.Count(len(signed), "request"), err)
			}
			return err
		}
		signed = append(signed, answer.Requests...)
	}
	answer.Requests = signed
	return d.PrintChanged(answer, meta, func(w io.Writer) {
		fmt.Fprintf(w, "Signed as %s.\n", cli.Cell(name))
		for _, p := range signed {
			fmt.Fprintf(w, "%s is %s.%s\n", cli.Cell(p.ID), state(p, answer.Required), nextStep(p))
		}
	})
}

func (d *decision) sign(ctx context.Context, c *client.Client, key ssh.Signer, batch *ceremony.ApprovalsAnswer,
	opts []client.Option) (*ceremony.ApprovalsAnswer, error) {
	done := d.PromptIfSlow("Waiting for ssh-agent. If you use a security key, touch it.")
	signature, err := sshsig.Sign(bytes.NewReader(batch.Statement(d.approves)), key, sshsig.HashSHA512,
		ceremony.ApprovalNamespace)
	done()
	if err != nil {
		return nil, fmt.Errorf("cannot sign with %s: %w", ssh.FingerprintSHA256(key.PublicKey()), err)
	}
	q := &ceremony.SignApprovalsRequest{Signature: string(sshsig.Armor(signature))}
	for _, p := range batch.Requests {
		q.IDs = append(q.IDs, p.ID)
	}
	if d.approves {
		return c.ApproveRequests(ctx, q, opts...)
	}
	return c.RejectRequests(ctx, q, opts...)
}

// heldResource matches the region and the ID in the effect of a held deletion. KMIP objects have no region.
var heldResource = regexp.MustCompile(`: arn:[\w-]+:\w+:([\w-]*):.*/(.+)$`)

func nextStep(p ceremony.PendingApproval) string {
	const cancel = "\nThe deletion stays scheduled and held. To cancel it, the owner runs:\n  lockstep "
	switch found := heldResource.FindStringSubmatch(strings.Join(p.Effects, "")); {
	case p.State == "approved" && p.Held:
		return "\nThe deletion proceeds when due, unless an outage or restore has also put it on\nhold. 'lockstep " +
			"status' reports such holds."
	case p.State == "approved":
		return "\nThe requester can now send the request again."
	case p.RejectedBy == "" || !p.Held || found == nil:
		return ""
	case found[1] == "":
		return cancel + "kmip restore " + text.ShellWord(found[2])
	default:
		return cancel + "key cancel-deletion " + text.ShellWord(found[2]) + " --region " + found[1]
	}
}

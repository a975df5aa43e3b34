package migratecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/awsenv"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

func (a commands) aws() *cobra.Command {
	m := &awsMigration{app: a.App}
	var keys []string
	cmd := &cobra.Command{Use: "aws", Short: "Recreate the keys of an AWS account in this cluster", Args: cli.Exactly(),
		Long: `Reads the customer managed keys in one region of an AWS account, and creates
keys in Lockstep with the same spec, policy, aliases, tags, grants, rotation and
state. AWS does not export key material, so the new keys have new material.
Migrate ciphertexts with 'lockstep migrate aws re-encrypt'. Nothing at AWS is
changed.

You can safely run the command again. It finishes migrating any partly migrated
keys, and does not change keys that are already migrated. The exit status is 1
if a problem is reported for any key.

The command connects to AWS with AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and
AWS_REGION. It also uses AWS_SESSION_TOKEN, AWS_ENDPOINT_URL_KMS and
AWS_CA_BUNDLE if they are set.`,
		Example: "  lockstep migrate aws --dry-run\n  lockstep migrate aws\n  lockstep migrate aws --key alias/app --key alias/signer",
		RunE:    func(cmd *cobra.Command, _ []string) error { return m.run(cmd.Context(), keys) },
	}
	cmd.Flags().StringArrayVar(&keys, "key", nil, "migrate only this AWS key (ID, ARN or alias); repeatable")
	cmd.Flags().BoolVar(&m.dryRun, "dry-run", false, "read and report, but create nothing")
	cmd.Flags().BoolVar(&m.useDefaultPolicy, "default-policy", false,
		"use the default key policy instead of the AWS key's policy; the AWS policy's Deny statements no longer "+
			"apply; requires --key")
	cmd.AddCommand(a.awsReEncrypt())
	return cli.Calls(cmd, kms.OpGetCallerIdentity.Name, kms.OpGetResources.Name, kms.OpDescribeKey.Name, kms.OpCreateKey.Name, kms.OpReplicateKey.Name,
		kms.OpGetKeyRotationStatus.Name, kms.OpEnableKeyRotation.Name, kms.OpCreateGrant.Name, kms.OpDisableKey.Name,
		kms.OpCreateAlias.Name, kms.OpTagResource.Name)
}

// isFatalAWSError reports whether err would recur for every remaining key or ciphertext.
func isFatalAWSError(err error) bool {
	return errors.As(err, new(awsFatalError)) || cli.IsTransient(err) || kms.CodeOf(err) == kms.CodeUnauthenticated
}

func (m *awsMigration) connect(ctx context.Context) (err error) {
	if m.cluster, err = m.app.Connect(); err != nil {
		return err
	}

	m.app.WarnOfAWSProfile("KMS")
	if m.source, err = newAWSSource(m.app.Env); err != nil {
		return err
	}
	if m.caller, err = m.cluster.GetCallerIdentity(ctx); err != nil {
		return err
	}
	m.copies, err = findAWSCopies(ctx, m.cluster)
	return err
}

// checkSourceIsNotThisCluster returns an error if the AWS environment variables point at this cluster. Without this
// check, every run would duplicate the cluster's keys.
func (m *awsMigration) checkSourceIsNotThisCluster(ctx context.Context, key string) error {
	there, err := m.source.describe(ctx, key)
	if err != nil {
		return nil // The error is reported later, when the key is migrated.
	}
	ref, _ := kms.ParseKeyRef(there.ARN) // describe has already validated the ARN.
	if here, err := m.cluster.DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: ref.ID}); err == nil &&
		here.Key.ARN == there.ARN {
		return errors.New("the AWS variables point to this cluster: unset AWS_ENDPOINT_URL_KMS and AWS_ENDPOINT_URL, " +
			"and set your AWS credentials")
	}
	return nil
}

// warnOfDefaultRegion warns if nobody chose the Lockstep region, unless it is known to equal the AWS region.
func (m *awsMigration) warnOfDefaultRegion() {
	source := awsenv.Env(m.app.Env).Region()
	if cfg, err := m.app.ClientConfig(); err == nil && cfg.Region == "" && m.caller.Region != source {
		m.app.Say(fmt.Sprintf("Warning: without --region, the keys of AWS region %s are created in the cluster's "+
			"default region (%s). To keep their region, pass '--region %s'. The nodes must list it in their regions "+
			"setting.", source, cmp.Or(m.caller.Region, "the first that it serves"), source))
	}
}

func (m *awsMigration) run(ctx context.Context, keys []string) error {
	if m.useDefaultPolicy && len(keys) == 0 {
		return cli.UsageErrorf("--default-policy drops a key's policy, including its Deny statements, so you must " +
			"select the keys with --key")
	}
	err := m.connect(ctx)
	if err == nil && len(keys) == 0 {
		keys, err = m.source.keys(ctx)
	}
	if err == nil && len(keys) > 0 {
		err = m.checkSourceIsNotThisCluster(ctx, keys[0])
	}
	if err != nil {
		return err
	}
	m.warnOfDefaultRegion()
	outcomes := []*awsOutcome{}
	for i, key := range keys {
		o := &awsOutcome{Source: key, Result: "failed"}
		outcomes = append(outcomes, o)
		err := m.migrate(ctx, o)
		if kms.CodeOf(err) == kms.CodeMalformedPolicy {
			err = fmt.Errorf("%w; to migrate the key without its policy, use --key and --default-policy", err)
		}
		o.addProblem("not migrated", err)
		if !m.app.WantsJSON() { // Print each outcome immediately, to show progress.
			if err := m.app.Print(nil, func(w io.Writer) { o.print(w, i+1, len(keys)) }); err != nil {
				return err
			}
		}
		if isFatalAWSError(err) {
			_ = m.summarize(outcomes) // err is more informative than the summary's error.
			return fmt.Errorf("stopped at key %d of %d; run the command again to continue: %w", i+1, len(keys), err)
		}
	}
	return m.summarize(outcomes)
}

func (o *awsOutcome) print(w io.Writer, number, of int) {
	fmt.Fprintf(w, "[%d/%d] %s: %s\n", number, of, cli.Cell(cmp.Or(cli.JoinWords(o.Aliases), "key")), o.Result)
	fmt.Fprintf(w, "from %s\n", cli.Cell(o.Source))
	if o.KeyID != "" {
		fmt.Fprintf(w, "to   %s\n", o.KeyID)
	}
	for _, note := range o.Notes {
		fmt.Fprintf(w, "note: %s\n", cli.Cell(note))
	}
	for _, problem := range o.Problems {
		fmt.Fprintf(w, "PROBLEM: %s\n", cli.Cell(problem))
	}
	fmt.Fprintln(w)
}

func (m *awsMigration) summarize(outcomes []*awsOutcome) error {
	counts, troubled := map[string]int{}, 0
	for _, o := range outcomes {
		counts[o.Result]++
		troubled += min(len(o.Problems), 1)
	}
	var parts []string
	for _, result := range slices.Sorted(maps.Keys(counts)) {
		parts = append(parts, fmt.Sprintf("%d %s", counts[result], result))
	}
	err := m.app.Print(map[string]any{"keys": outcomes}, func(w io.Writer) {
		fmt.Fprintf(w, "Keys in AWS_REGION %s: %s.\n", awsenv.Env(m.app.Env).Region(),
			cmp.Or(cli.JoinWords(parts), "none"))
	})
	if err == nil && troubled > 0 {
		err = fmt.Errorf("there are problems with %d of %s: fix them and run the command again", troubled,
			text.Count(len(outcomes), "key"))
	}
	return err
}

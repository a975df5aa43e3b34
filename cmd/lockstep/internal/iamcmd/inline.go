package iamcmd

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/migratecmd/vaultdraft"
	"github.com/lockstep-kms/lockstep/kms"
)

// policies builds the policy subcommands for users, groups or roles.
func (a commands) policies(k *identityKind) *cobra.Command {
	return cli.Group("policy", "Manage the policies of a "+k.noun,
		"An inline policy belongs to one "+k.noun+"; a managed policy ('lockstep policy') can be attached to "+
			"many.\nBoth define what the "+k.noun+" may do.",
		a.inlinePut(k), a.inlineGet(k), a.inlineList(k), a.inlineDelete(k), a.attach(k), a.detach(k),
		a.listAttachedCommand(k))
}

func (a commands) inlinePut(k *identityKind) *cobra.Command {
	r := &kms.PutInlinePolicyRequest{}
	cmd := &cobra.Command{Use: "put NAME POLICY-NAME [FILE]", Short: "Write an inline policy of a " + k.noun,
		Args: cli.Between(2, 3, "NAME", "POLICY-NAME", "FILE"),
		Long: "Writes the inline policy named POLICY-NAME from the JSON document in FILE or on standard input.",
		Example: fmt.Sprintf("  lockstep %s policy put %s use-app policy.json\n  lockstep %s policy put %s use-app < policy.json",
			k.noun, k.exampleName, k.noun, k.exampleName)}
	return cli.Command(a.App, cmd, k.putInline, r, func(args []string) (err error) {
		r.Name, r.PolicyName = args[0], args[1]
		r.PolicyDocument, err = a.ReadPolicyFor(policy.IdentityPolicy, optionalArg(args, 2))
		if vaultdraft.IsPolicy(string(r.PolicyDocument)) {
			return errVaultPolicy
		}
		return err
	}, cli.PrintSentence(func() string { return r.Name + " has the policy " + r.PolicyName + "." }))
}

func (a commands) inlineGet(k *identityKind) *cobra.Command {
	r := &kms.GetInlinePolicyRequest{}
	cmd := &cobra.Command{Use: "get NAME POLICY-NAME", Short: "Show an inline policy of a " + k.noun,
		Example: fmt.Sprintf("  lockstep %s policy get %s use-app > policy.json", k.noun, k.exampleName)}
	return cli.DocumentCommand(a.App, cmd, k.getInline, r, cli.ArgsInto(&r.Name, &r.PolicyName),
		func(answer *kms.InlinePolicyAnswer) string { return answer.PolicyDocument })
}

func (a commands) inlineList(k *identityKind) *cobra.Command {
	r := &kms.IdentityRequest{}
	cmd := &cobra.Command{Use: "list NAME", Short: "List the names of a " + k.noun + "'s inline policies",
		Example: fmt.Sprintf("  lockstep %s policy list %s", k.noun, k.exampleName)}
	return cli.Command(a.App, cmd, k.listInline, r, cli.ArgsInto(&r.Name),
		func(w io.Writer, answer *kms.ListInlinePoliciesAnswer) {
			cli.Row(w, "POLICY")
			for _, name := range answer.PolicyNames {
				cli.Row(w, name)
			}
			if a.Width() > 0 {
				fmt.Fprintf(w, "For managed policies, see 'lockstep %s policy attached %s'.\n", k.noun, r.Name)
			}
		})
}

func (a commands) inlineDelete(k *identityKind) *cobra.Command {
	r := &kms.DeleteInlinePolicyRequest{}
	cmd := &cobra.Command{Use: "delete NAME POLICY-NAME", Short: "Delete an inline policy of a " + k.noun,
		Example: fmt.Sprintf("  lockstep %s policy delete %s use-app --wait all", k.noun, k.exampleName)}
	return cli.Command(a.App, cmd, k.deleteInline, r, cli.ArgsInto(&r.Name, &r.PolicyName),
		cli.PrintSentence(func() string { return "The policy " + r.PolicyName + " of " + r.Name + " is deleted." }))
}

func (a commands) attach(k *identityKind) *cobra.Command {
	r := &kms.AttachPolicyRequest{}
	cmd := &cobra.Command{Use: "attach NAME POLICY", Short: "Attach a managed policy to a " + k.noun,
		Example: fmt.Sprintf("  lockstep %s policy attach %s LockstepAuditor", k.noun,
			k.exampleName)}
	return cli.Command(a.App, cmd, k.attach, r, cli.ArgsInto(&r.Name, &r.PolicyARN), cli.PrintSentence(func() string {
		return r.Name + " has " + r.PolicyARN + "."
	}))
}

func (a commands) detach(k *identityKind) *cobra.Command {
	r := &kms.AttachPolicyRequest{}
	cmd := &cobra.Command{Use: "detach NAME POLICY", Short: "Detach a managed policy from a " + k.noun,
		Example: fmt.Sprintf("  lockstep %s policy detach %s use-app --wait all",
			k.noun, k.exampleName)}
	return cli.Command(a.App, cmd, k.detach, r, cli.ArgsInto(&r.Name, &r.PolicyARN), cli.PrintSentence(func() string {
		return r.Name + " does not have " + r.PolicyARN + "."
	}))
}

func (a commands) listAttachedCommand(k *identityKind) *cobra.Command {
	r := &kms.IdentityRequest{}
	cmd := &cobra.Command{Use: "attached NAME", Short: "List the managed policies attached to a " + k.noun,
		Example: fmt.Sprintf("  lockstep %s policy attached %s", k.noun, k.exampleName)}
	return cli.Command(a.App, cmd, k.listAttached, r, cli.ArgsInto(&r.Name),
		func(w io.Writer, answer *kms.ListAttachedPoliciesAnswer) {
			cli.Row(w, "POLICY", "ARN")
			for _, p := range answer.AttachedPolicies {
				cli.Row(w, p.PolicyName, p.PolicyARN)
			}
		})
}

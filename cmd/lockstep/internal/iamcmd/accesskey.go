package iamcmd

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

func (a commands) accessKey() *cobra.Command {
	return cli.Group("access-key", "Manage the access keys of users",
		`An access key is the ID and secret that a user signs requests with. A user can
have two access keys. To rotate, create a second access key, switch your
applications to it, and then deactivate and delete the first. Use --root instead
of a user name to manage the access keys of the account's root user.`,
		a.accessKeyCreate(), a.accessKeyList(),
		a.accessKeyStatus("activate", "Reactivate an access key", kms.AccessKeyActive),
		a.accessKeyStatus("deactivate", "Deactivate an access key without deleting it",
			kms.AccessKeyInactive),
		a.accessKeyDelete(), a.accessKeyLastUsed())
}

// userOrRootArgs adds the --root flag to cmd and declares its arguments: USER, followed by the given names. USER is
// omitted if --root is given.
func userOrRootArgs(cmd *cobra.Command, names ...string) {
	root := cmd.Flags().Bool("root", false, "manage the root user's access keys")
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if *root {
			return cli.Exactly(names...)(cmd, args)
		}
		return cli.Exactly(append([]string{"USER"}, names...)...)(cmd, args)
	}
}

// userOrRootInto returns a function that copies the arguments declared by userOrRootArgs into a request.
func userOrRootInto(cmd *cobra.Command, user *string, to ...*string) func([]string) error {
	return func(args []string) error {
		if root, _ := cmd.Flags().GetBool("root"); root {
			args = append([]string{kms.RootName}, args...)
		}
		return cli.ArgsInto(append([]*string{user}, to...)...)(args)
	}
}

func (a commands) accessKeyCreate() *cobra.Command {
	r := &kms.IdentityRequest{}
	cmd := &cobra.Command{Use: "create USER", Short: "Create an access key and print its secret once",
		Example: "  lockstep access-key create ann\n  lockstep access-key create --root -o json"}
	userOrRootArgs(cmd)
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpCreateAccessKey, (*client.Client).CreateAccessKey), r,
		userOrRootInto(cmd, &r.Name),
		func(w io.Writer, answer *kms.AccessKeyAnswer) {
			describeAccessKey(w, answer)
			cli.Row(w, "SECRET ACCESS KEY", string(answer.SecretAccessKey))
		})
}

func describeAccessKey(w io.Writer, answer *kms.AccessKeyAnswer) {
	k := &answer.AccessKey
	cli.Pairs(w, "ACCESS KEY ID", k.AccessKeyID, "USER", k.UserName, "STATUS", k.Status, "CREATED", k.CreatedAt)
}

func (a commands) accessKeyList() *cobra.Command {
	r := &kms.IdentityRequest{}
	cmd := &cobra.Command{Use: "list USER", Short: "List the access keys of a user",
		Example: "  lockstep access-key list ann\n  lockstep access-key list --root"}
	userOrRootArgs(cmd)
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpListAccessKeys, (*client.Client).ListAccessKeys), r,
		userOrRootInto(cmd, &r.Name),
		func(w io.Writer, answer *kms.ListAccessKeysAnswer) {
			cli.Row(w, "ACCESS KEY ID", "STATUS", "CREATED")
			for _, k := range answer.AccessKeys {
				cli.Row(w, k.AccessKeyID, k.Status, k.CreatedAt)
			}
		})
}

func (a commands) accessKeyStatus(use, short string, status kms.AccessKeyStatus) *cobra.Command {
	r := &kms.UpdateAccessKeyRequest{Status: status}
	cmd := &cobra.Command{Use: use + " USER ACCESS-KEY-ID", Short: short,
		Example: "  lockstep access-key " + use + " ann AKIAIOSFODNN7EXAMPLE\n  lockstep access-key " + use + " --root AKIAIOSFODNN7EXAMPLE --wait all"}
	userOrRootArgs(cmd, "ACCESS-KEY-ID")
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpUpdateAccessKey, (*client.Client).UpdateAccessKey), r,
		userOrRootInto(cmd, &r.Name, &r.AccessKeyID), describeAccessKey)
}

func (a commands) accessKeyDelete() *cobra.Command {
	r := &kms.DeleteAccessKeyRequest{}
	cmd := &cobra.Command{Use: "delete USER ACCESS-KEY-ID", Short: "Delete an access key",
		Example: "  lockstep access-key delete ann AKIAIOSFODNN7EXAMPLE --wait all"}
	userOrRootArgs(cmd, "ACCESS-KEY-ID")
	return cli.Command(a.App, cmd, cli.NewEmptyOperation(kms.OpDeleteAccessKey, (*client.Client).DeleteAccessKey), r,
		userOrRootInto(cmd, &r.Name, &r.AccessKeyID),
		cli.PrintSentence(func() string { return r.AccessKeyID + " is deleted." }))
}

func (a commands) accessKeyLastUsed() *cobra.Command {
	r := &kms.AccessKeyRequest{}
	cmd := &cobra.Command{Use: "last-used ACCESS-KEY-ID", Short: "Show when an access key was last used",
		Long: "Shows when an access key was last used. If a node is down or was killed, the result may omit " +
			"requests that the node served in the hour before it stopped.",
		Example: "  lockstep access-key last-used AKIAIOSFODNN7EXAMPLE"}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpGetAccessKeyLastUsed, (*client.Client).GetAccessKeyLastUsed),
		r, cli.ArgsInto(&r.AccessKeyID),
		func(w io.Writer, answer *kms.AccessKeyLastUsedAnswer) {
			cli.Pairs(w, "USER", answer.UserName, "LAST USED", answer.LastUsedDate)
			cli.NonZeroPairs(w, "SERVICE", answer.ServiceName, "REGION", answer.Region, "NODES SILENT",
				answer.SilentNodes)
		})
}

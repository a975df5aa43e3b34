package iamcmd

import (
	"context"
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

// newUser holds the flags of 'user create'.
type newUser struct {
	kms.CreateUserRequest
	policies  []string
	accessKey bool
}

// createdUser is the output of 'user create'. With an access key, it is a file of credentials too.
type createdUser struct {
	*kms.UserAnswer
	*kms.AccessKeyAnswer
}

func (a commands) userCreate() *cobra.Command {
	u := &newUser{}
	cmd := &cobra.Command{Use: "create NAME", Short: "Create a user", Args: cli.Exactly("NAME"),
		Example: `  lockstep user create shop --access-key
  lockstep user create ann --policy LockstepAdministrator --access-key
  lockstep user create ci --path /machines/ --tag team=payments --boundary limits`,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			u.Name = args[0]
			for i, typed := range u.policies {
				if u.policies[i], err = a.ResolvePolicy(a.Resolver(cmd.Context()), typed); err != nil {
					return err
				}
			}
			return cli.Run(cmd.Context(), a.App, a.createUser, u, func(w io.Writer, made *createdUser) {
				describeIdentity(w, &made.User)
				cli.NonZeroPairs(w, "POLICY", cli.JoinWords(u.policies))
				if u.accessKey {
					cli.Pairs(w, "ACCESS KEY ID", made.AccessKey.AccessKeyID,
						"SECRET ACCESS KEY", string(made.SecretAccessKey))
				}
			})
		}}
	pathVar(cmd, &u.Path)
	cli.TagVar(cmd, &u.Tags)
	boundaryVar(cmd, &u.PermissionsBoundary)
	cmd.Flags().StringArrayVar(&u.policies, "policy", nil, "`policy` to attach, such as LockstepAuditor; repeatable")
	cmd.Flags().BoolVar(&u.accessKey, "access-key", false, "also create an access key, and print its secret once")
	return cli.Calls(a.WriteFlags(cmd), kms.OpCreateUser.Name)
}

func (a commands) createUser(c *client.Client, ctx context.Context, u *newUser, opts ...client.Option) (
	made *createdUser, err error) {
	made = &createdUser{}
	made.UserAnswer, err = c.CreateUser(ctx, &u.CreateUserRequest, opts...)
	if kms.CodeOf(err) == kms.CodeAlreadyExists && u.accessKey {
		return nil, fmt.Errorf("%w; to create an access key, run 'lockstep access-key create %s'", err, u.Name)
	} else if err != nil {
		return nil, err
	}
	for i, arn := range u.policies {
		q := &kms.AttachPolicyRequest{Name: u.Name, PolicyARN: arn}
		if err := c.AttachUserPolicy(ctx, q, a.ForStep(strconv.Itoa(i), opts)...); err != nil {
			return nil,
				fmt.Errorf("the user was created, but attaching a policy failed, and the user has no access key; "+
					"continue with 'lockstep user policy attach %s %s': %w", u.Name, arn, err)
		}
	}
	if u.accessKey {
		q := &kms.IdentityRequest{Name: u.Name}
		if made.AccessKeyAnswer, err = c.CreateAccessKey(ctx, q, a.ForStep("key", opts)...); err != nil {
			return nil, fmt.Errorf("the user was created, but creating the access key failed; continue with "+
				"'lockstep access-key create %s': %w", u.Name, err)
		}
	}
	return made, nil
}

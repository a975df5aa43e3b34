package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/auth/builtin"
	"github.com/lockstep-kms/lockstep/auth/vocabulary"
	"github.com/lockstep-kms/lockstep/kms"
)

// This file resolves names before a command runs. What an argument names follows from its placeholder in the usage
// line, and what a flag names from the flag's name, so a new command needs nothing of its own.

// flagPlaceholders has the placeholder that each flag's value is like.
var flagPlaceholders = map[string]string{"key": "KEY", "alias": aliasPlaceholder, "boundary": "POLICY",
	"policy-arn": "POLICY", "principal": "PRINCIPAL", "grantee": "PRINCIPAL", "retiring": "PRINCIPAL",
	"action": "ACTION"}

const verbatimAnnotation = "is taken as typed"

// Verbatim exempts flags whose values the command resolves itself, or that mean something else than elsewhere.
func Verbatim(cmd *cobra.Command, flags ...string) {
	for _, flag := range flags {
		annotateFlag(cmd, flag, verbatimAnnotation, nil)
	}
}

// ResolveNames replaces the names in a command's arguments and flags with the forms that the API takes.
func (a *App) ResolveNames(cmd *cobra.Command, args []string) (err error) {
	r := a.Resolver(cmd.Context())
	for i, placeholder := range strings.Fields(cmd.Use)[1:] {
		if i == len(args) || strings.HasPrefix(placeholder, "-") {
			break
		}
		noun := strings.Fields(cmd.CommandPath())[1]
		if placeholder == "NAME" && slices.Contains([]string{"user", "group", "role"}, noun) {
			args[i], err = r.Name(noun, args[i])
		} else {
			args[i], err = a.resolve(r, placeholder, args[i])
		}
		if err != nil {
			return err
		}
	}
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if _, verbatim := f.Annotations[verbatimAnnotation]; err == nil && !verbatim {
			err = a.resolveFlag(r, f)
		}
	})
	return err
}

func (a *App) resolveFlag(r *names.Resolver, f *pflag.Flag) (err error) {
	placeholder := flagPlaceholders[f.Name]
	if _, isKey := f.Annotations[KeyFlagAnnotation]; isKey {
		placeholder = "KEY"
	}
	values := valuesOf(f)
	for i, typed := range values {
		if values[i], err = a.resolve(r, placeholder, typed); err != nil {
			return err
		}
		for _, word := range f.Annotations[wordsAnnotation] {
			if names.Alike(word, typed) {
				values[i] = word
			}
		}
	}
	if slices.Equal(values, valuesOf(f)) {
		return nil
	}
	if list, ok := f.Value.(pflag.SliceValue); ok {
		return list.Replace(values)
	}
	return f.Value.Set(values[0])
}

// valuesOf returns a copy of the values of a flag that takes text.
func valuesOf(f *pflag.Flag) []string {
	if list, ok := f.Value.(pflag.SliceValue); ok {
		return slices.Clone(list.GetSlice())
	}
	if f.Value.Type() == "string" {
		return []string{f.Value.String()}
	}
	return nil
}

func (a *App) resolve(r *names.Resolver, placeholder, typed string) (string, error) {
	if typed == "" || HasShare(typed) { // A share in the wrong place must not be sent as a name.
		return typed, nil
	}
	switch placeholder {
	case "KEY", "[KEY]":
		return names.Key(typed), nil
	case aliasPlaceholder:
		return names.Alias(typed), nil
	case "USER", "GROUP":
		return r.Name(strings.ToLower(placeholder), typed)
	case "ROLE":
		if !strings.HasPrefix(typed, "arn:") && !a.HasIdentity() {
			return "", fmt.Errorf("no credentials are set, so you must specify the role by its ARN: "+
				"arn:aws:iam::ACCOUNT:role/%s", typed)
		}
		return r.Identity("role", typed)
	case "POLICY":
		return a.ResolvePolicy(r, typed)
	case "PRINCIPAL":
		return r.Principal(typed)
	case "ACTION":
		action, known := names.Action(typed)
		if !known {
			a.Warn(fmt.Sprintf("Warning: unknown action %q. Use an action such as %s.", typed,
				SimilarAction(typed)))
		}
		return action, nil
	}
	return typed, nil
}

// SimilarAction returns the action that a typo resembles most, or else an example.
func SimilarAction(typed string) string {
	var all cobra.Command // for its spelling suggestions
	for _, action := range append(vocabulary.Actions(), "read", "write", "list") {
		all.AddCommand(&cobra.Command{Use: action[strings.IndexByte(action, ':')+1:],
			Run: func(*cobra.Command, []string) {}})
	}
	name := strings.ReplaceAll(typed[strings.IndexByte(typed, ':')+1:], "-", "")
	for all.SuggestionsMinimumDistance = range 3 {
		if found := all.SuggestionsFor(name); len(found) > 0 {
			action, _ := names.Action(found[0])
			return action
		}
	}
	return kms.OpDecrypt.Action
}

// ResolvePolicy is like r.Policy, and says so if the account's own policy has taken a built-in one's name.
func (a *App) ResolvePolicy(r *names.Resolver, typed string) (string, error) {
	arn, err := r.Policy(typed)
	if err == nil && builtin.Named(typed) != nil && !strings.Contains(arn, "::"+builtin.Account+":") {
		a.Warn("Warning: " + typed + " refers to this account's own policy, not to the built-in policy with the " +
			"same name.")
	}
	return arn, err
}

// Resolver returns a resolver that connects when it first has to ask. The options apply to its changes.
func (a *App) Resolver(ctx context.Context, ofChanges ...client.Option) *names.Resolver {
	var c *client.Client
	return &names.Resolver{Do: func(op *kms.Operation, request any) (answer any, err error) {
		if c == nil {
			if c, err = a.Connect(); err != nil {
				return nil, err
			}
		}
		if op.Mutates {
			return methods[op](ctx, c, request, ofChanges)
		}
		return methods[op](ctx, c, request, nil)
	}}
}

// ResolverOf returns a resolver that reads through a given client.
func ResolverOf(ctx context.Context, c *client.Client) *names.Resolver {
	return &names.Resolver{Do: func(op *kms.Operation, request any) (any, error) {
		return methods[op](ctx, c, request, nil)
	}}
}

type untypedMethod func(context.Context, *client.Client, any, []client.Option) (any, error)

func untyped[Request, Answer any](method Method[Request, Answer]) untypedMethod {
	return func(ctx context.Context, c *client.Client, request any, opts []client.Option) (any, error) {
		return method(c, ctx, request.(*Request), opts...)
	}
}

// methods has the operations that the packages names, allow and callers call.
var methods = map[*kms.Operation]untypedMethod{
	kms.OpGetCallerIdentity:         untyped(NoRequest((*client.Client).GetCallerIdentity)),
	kms.OpListAccounts:              untyped((*client.Client).ListAccounts),
	kms.OpListSecrets:               untyped((*client.Client).ListSecrets),
	kms.OpDescribeSecret:            untyped((*client.Client).DescribeSecret),
	kms.OpGetUser:                   untyped((*client.Client).GetUser),
	kms.OpGetRole:                   untyped((*client.Client).GetRole),
	kms.OpGetGroup:                  untyped((*client.Client).GetGroup),
	kms.OpListPolicies:              untyped((*client.Client).ListPolicies),
	kms.OpLookupEvents:              untyped((*client.Client).LookupEvents),
	kms.OpDescribeKey:               untyped((*client.Client).DescribeKey),
	kms.OpSimulatePrincipalPolicy:   untyped((*client.Client).SimulatePrincipalPolicy),
	kms.OpGetUserPolicy:             untyped((*client.Client).GetUserPolicy),
	kms.OpGetRolePolicy:             untyped((*client.Client).GetRolePolicy),
	kms.OpListUserPolicies:          untyped((*client.Client).ListUserPolicies),
	kms.OpListRolePolicies:          untyped((*client.Client).ListRolePolicies),
	kms.OpGetGroupPolicy:            untyped((*client.Client).GetGroupPolicy),
	kms.OpListGroupPolicies:         untyped((*client.Client).ListGroupPolicies),
	kms.OpPutGroupPolicy:            untyped(NoResponse((*client.Client).PutGroupPolicy)),
	kms.OpDeleteGroupPolicy:         untyped(NoResponse((*client.Client).DeleteGroupPolicy)),
	kms.OpGetClusterStatus:          untyped(NoRequest((*client.Client).GetClusterStatus)),
	kms.OpListGroupsForUser:         untyped((*client.Client).ListGroupsForUser),
	kms.OpListAttachedUserPolicies:  untyped((*client.Client).ListAttachedUserPolicies),
	kms.OpListAttachedGroupPolicies: untyped((*client.Client).ListAttachedGroupPolicies),
	kms.OpListAttachedRolePolicies:  untyped((*client.Client).ListAttachedRolePolicies),
	kms.OpWhoCan:                    untyped((*client.Client).WhoCan),
	kms.OpWhoCanAccess:              untyped((*client.Client).WhoCanAccess),
	kms.OpDescribeAccess:            untyped((*client.Client).DescribeAccess),
	kms.OpListAccess:                untyped((*client.Client).ListAccess),
	kms.OpPutUserPolicy:             untyped(NoResponse((*client.Client).PutUserPolicy)),
	kms.OpPutRolePolicy:             untyped(NoResponse((*client.Client).PutRolePolicy)),
	kms.OpDeleteUserPolicy:          untyped(NoResponse((*client.Client).DeleteUserPolicy)),
	kms.OpDeleteRolePolicy:          untyped(NoResponse((*client.Client).DeleteRolePolicy)),
}

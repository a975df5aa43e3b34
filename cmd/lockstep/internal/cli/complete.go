package cli

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockstep-kms/lockstep/kms"
)

// patience is how long the shell waits for names: who types on is faster.
const patience = 2 * time.Second

const aliasName = "alias/NAME"

// NamesKey is the annotation of flags that KeyVar defined.
const NamesKey = "names a key"

// KeyVar defines a flag that names a key, which CompleteKeys has the shell complete.
func KeyVar(cmd *cobra.Command, p *string, flag, usage string) {
	cmd.Flags().StringVar(p, flag, "", usage)
	_ = cmd.Flags().SetAnnotation(flag, NamesKey, nil)
}

// CompleteKeys has the shell offer the keys and aliases that there are, wherever below cmd an argument is called KEY, and aliases
// where one that there is has to be named.
func (a *App) CompleteKeys(cmd *cobra.Command) {
	for _, child := range cmd.Commands() {
		a.CompleteKeys(child)
	}
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if _, ok := f.Annotations[NamesKey]; ok {
			_ = cmd.RegisterFlagCompletionFunc(f.Name, func(cmd *cobra.Command, _ []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
				return a.keys(cmd.Context(), typed, true), cobra.ShellCompDirectiveNoFileComp
			})
		}
	})
	names := argumentsOf(cmd)
	if cmd.ValidArgsFunction != nil || !slices.Contains(names, "KEY") && !slices.Contains(names, aliasName) {
		return
	}
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		switch {
		case len(args) < len(names) && names[len(args)] == "KEY":
			return a.keys(cmd.Context(), typed, true), cobra.ShellCompDirectiveNoFileComp
		case len(args) < len(names) && names[len(args)] == aliasName && cmd.Name() != "create":
			return a.keys(cmd.Context(), typed, false), cobra.ShellCompDirectiveNoFileComp
		}
		return nil, cobra.ShellCompDirectiveDefault
	}
}

// argumentsOf returns what a command calls its arguments.
func argumentsOf(cmd *cobra.Command) (names []string) {
	for _, word := range strings.Fields(cmd.Use)[1:] {
		if strings.HasPrefix(word, "-") {
			break
		}
		names = append(names, strings.Trim(word, "[]."))
	}
	return names
}

// keys lists the aliases that begin with what was typed, and ids of keys if wanted. Nobody is told why there are none.
func (a *App) keys(ctx context.Context, typed string, ids bool) (found []cobra.Completion) {
	c, err := a.Connect()
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for q := (&kms.ListAliasesRequest{Limit: 100}); ; {
		page, err := c.ListAliases(ctx, q)
		if err != nil {
			break
		}
		for _, one := range page.Aliases {
			if strings.HasPrefix(one.AliasName, typed) {
				found = append(found, cobra.CompletionWithDesc(one.AliasName, one.TargetKeyID))
			}
		}
		if q.Marker = page.NextMarker; q.Marker == "" {
			break
		}
	}
	if !ids || strings.HasPrefix(typed, "al") { // no id begins so
		return found
	}
	for q := (&kms.ListRequest{Limit: 1000}); ; {
		page, err := c.ListKeys(ctx, q)
		if err != nil {
			break
		}
		for _, one := range page.Keys {
			if strings.HasPrefix(one.KeyID, typed) {
				found = append(found, one.KeyID)
			}
		}
		if q.Marker = page.NextMarker; q.Marker == "" {
			break
		}
	}
	return found
}

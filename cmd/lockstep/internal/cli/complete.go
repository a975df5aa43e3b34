package cli

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms"
)

// completionTimeout limits how long shell completion waits for the cluster to list keys and aliases. If it took
// longer, the user could type the name faster.
const completionTimeout = 2 * time.Second

const aliasPlaceholder = "alias/NAME"

// KeyFlagAnnotation marks the flags that KeyVar defined.
const KeyFlagAnnotation = "names a key"

// These mark the flags that take the name of a profile, and those that take one of a list of words.
const (
	profileAnnotation = "names a profile"
	wordsAnnotation   = "is one of"
)

func annotateFlag(cmd *cobra.Command, flag, key string, values []string) {
	_ = cmd.Flags().SetAnnotation(flag, key, values) // The flag is in only one of the two sets.
	_ = cmd.PersistentFlags().SetAnnotation(flag, key, values)
}

// KeyVar defines a flag whose value names a key. AddCompletion adds shell completion for such flags.
func KeyVar(cmd *cobra.Command, p *string, flag, usage string) {
	cmd.Flags().StringVar(p, flag, "", usage)
	annotateFlag(cmd, flag, KeyFlagAnnotation, nil)
}

// AddCompletion adds shell completion to cmd and its subcommands. It offers the existing keys and aliases for an
// argument called KEY, and the aliases for an argument that must name an existing alias.
//
// Only a run that completes calls it, because cobra keeps the functions, and with them the whole tree, for ever.
func (a *App) AddCompletion(cmd *cobra.Command) {
	for _, child := range cmd.Commands() {
		a.AddCompletion(child)
	}
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if words, ok := f.Annotations[wordsAnnotation]; ok {
			_ = cmd.RegisterFlagCompletionFunc(f.Name,
				cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp))
		}
		if _, ok := f.Annotations[profileAnnotation]; ok {
			_ = cmd.RegisterFlagCompletionFunc(f.Name, a.CompleteProfiles)
		}
		if _, ok := f.Annotations[KeyFlagAnnotation]; ok {
			_ = cmd.RegisterFlagCompletionFunc(f.Name, func(cmd *cobra.Command, _ []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
				return a.keyCompletions(cmd.Context(), typed, true), cobra.ShellCompDirectiveNoFileComp
			})
		}
	})
	names := argumentsOf(cmd)
	if i := slices.Index(names, "RESOURCE"); i >= 0 {
		names[i] = "KEY"
	}
	if cmd.ValidArgsFunction != nil || !slices.Contains(names, "KEY") && !slices.Contains(names, aliasPlaceholder) {
		return
	}
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		switch {
		case len(args) < len(names) && names[len(args)] == "KEY":
			return a.keyCompletions(cmd.Context(), typed, true), cobra.ShellCompDirectiveNoFileComp
		case len(args) < len(names) && names[len(args)] == aliasPlaceholder && cmd.Name() != "create":
			return a.keyCompletions(cmd.Context(), typed, false), cobra.ShellCompDirectiveNoFileComp
		}
		return nil, cobra.ShellCompDirectiveDefault
	}
}

// argumentsOf returns the names of a command's arguments, taken from cmd.Use.
func argumentsOf(cmd *cobra.Command) (names []string) {
	for _, word := range strings.Fields(cmd.Use)[1:] {
		if strings.HasPrefix(word, "-") {
			break
		}
		names = append(names, strings.Trim(word, "[]."))
	}
	return names
}

// keyCompletions lists the aliases that begin with the typed text. If the parameter ids is true, it lists the matching
// key ids too. It ignores errors.
func (a *App) keyCompletions(ctx context.Context, typed string, ids bool) (found []cobra.Completion) {
	c, err := a.Connect()
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, completionTimeout)
	defer cancel()
	q := &kms.ListAliasesRequest{Limit: 100}
	next := func(page *kms.ListAliasesAnswer) string { return page.NextMarker }
	for page, err := range Pages(ctx, c, (*client.Client).ListAliases, q, &q.Marker, next) {
		if err != nil {
			break
		}
		for _, one := range page.Aliases {
			if strings.HasPrefix(one.AliasName, typed) {
				found = append(found, cobra.CompletionWithDesc(one.AliasName, one.TargetKeyID))
			}
		}
	}
	if !ids || strings.HasPrefix(typed, "al") { // No key id begins with "al".
		return found
	}
	keys := &kms.ListRequest{Limit: 1000}
	nextKeys := func(page *kms.ListKeysAnswer) string { return page.NextMarker }
	for page, err := range Pages(ctx, c, (*client.Client).ListKeys, keys, &keys.Marker, nextKeys) {
		if err != nil {
			break
		}
		for _, one := range page.Keys {
			if strings.HasPrefix(one.KeyID, typed) {
				found = append(found, one.KeyID)
			}
		}
	}
	return found
}

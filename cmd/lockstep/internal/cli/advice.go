package cli

import (
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/internal/text"
)

// This file makes advice lead to the cluster that it is about. A pasted command that lacked --profile or --addr would
// take its key shares or its deletion to the default cluster. Nodes give advice too, and cannot know these flags, so
// they are added as the text is printed.

// advicePattern matches a suggested command: one in single quotes, or one that ends a line and follows an indentation
// or a colon.
var advicePattern = regexp.MustCompile(`(?m)(')lockstep ([^'\n]+)|(^ *|: )lockstep ([^\t\n]+)`)

// Aim adds the flags that chose the cluster to each command that a text suggests. Errors, questions and the sentences
// of Print pass through it by themselves. Table cells may hold a user's data, so they need [Advice].
func (a *App) Aim(text string) string {
	if a.tree == nil || !strings.Contains(text, "lockstep ") {
		return text
	}
	return advicePattern.ReplaceAllStringFunc(text, func(found string) string {
		own, _, _ := strings.Cut(found, " -- ") // Nothing after -- is read as a flag.
		_, line, _ := strings.Cut(own, "lockstep ")
		words := strings.Fields(line)
		cmd, _, _ := a.tree.Root().Find(words) // Without such a command, the result is a group above it.
		if cmd == nil || cmd.Flag("profile") == nil || slices.Contains(words, "--help") {
			return found
		}
		end := len(strings.TrimRight(own, " "))
		last := words[len(words)-1]
		if f := cmd.Flag(strings.TrimPrefix(last, "--")); f != nil && last[0] == '-' && f.NoOptDefVal == "" {
			end -= len(" " + last) // The reader is to add this flag's value.
		}
		return found[:end] + a.aimingFlags(cmd, words) + found[end:]
	})
}

// aimed wraps a callback of Print. It applies Aim to the lines that are neither rows of a table nor JSON.
func (a *App) aimed(table func(io.Writer)) func(io.Writer) {
	return func(w io.Writer) {
		p := page{aim: a.Aim}
		table(&p)
		Spare(w, p.spare...)
		for line := range strings.Lines(p.String()) {
			if !strings.Contains(line, "\t") && strings.IndexAny(strings.TrimSpace(line), `{["`) != 0 {
				line = a.Aim(line)
			}
			_, _ = io.WriteString(w, line) // Writing to memory cannot fail.
		}
	}
}

// Advice applies Aim to a cell of the table that Print has w for.
func Advice(w io.Writer, cell string) string {
	if p, ok := w.(*page); ok && p.aim != nil {
		return p.aim(cell)
	}
	return cell
}

// AimingFlags returns the flags that lead a client command to the same cluster, each after a blank.
func (a *App) AimingFlags() string { return a.aimingFlags(nil, nil) }

// aimingFlags leaves out the flags that cmd does not take, and those that are among the words already.
func (a *App) aimingFlags(cmd *cobra.Command, words []string) (flags string) {
	// A variable may have been set for one command only, and the next would then go to the default profile.
	given := func(flag, variable string) string {
		if flag == "" && a.Store().Default() != "" {
			return a.Env(variable)
		}
		return flag
	}
	all := [][2]string{{"profile", given(a.profile, "LOCKSTEP_PROFILE")}, {"addr", given(a.addr, "LOCKSTEP_ADDR")},
		{"cacert", given(a.caCert, "LOCKSTEP_CACERT")}, {"client-cert", a.clientCert}, {"client-key", a.clientKey},
		{"account", a.account}, {"region", a.region}, {"site", a.site}}
	if file := a.loadStored().credentialsFile.Load(); file != nil && cmd != nil {
		all = append(all, [2]string{"credentials", *file})
	}
	for _, f := range all {
		if f[1] != "" && (cmd == nil || cmd.Flag(f[0]) != nil) && !slices.Contains(words, "--"+f[0]) {
			flags += " --" + f[0] + " " + text.ShellWord(f[1])
		}
	}
	return flags
}

// aimedError is an error whose advice was rewritten.
type aimedError struct {
	error
	text string
}

// Error implements error.
func (e aimedError) Error() string { return e.text }

// Unwrap returns the wrapped error.
func (e aimedError) Unwrap() error { return e.error }

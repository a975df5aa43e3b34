package main

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
)

// The help of every command fits 80 columns, and has every word of its description and every flag.
func TestHelpFits(t *testing.T) {
	var out bytes.Buffer
	root := newRootCommand(cli.Streams{Out: &out, Err: &out, Env: func(string) string { return "" }})
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		out.Reset()
		cmd.InitDefaultHelpFlag()
		if err := cmd.Help(); err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(out.String()) {
			if n := utf8.RuneCountInString(line) - 1; n > 80 {
				t.Errorf("%s: shorten the word or quoted command that makes %d columns of\n%s",
					cmd.CommandPath(), n, line)
			}
		}
		for word := range strings.FieldsSeq(cmd.Long + " " + cmd.Example + " " + cmd.Flags().FlagUsages()) {
			word = strings.TrimSuffix(word, "[=true|false]")
			if !strings.Contains(out.String(), word) && word != "(default" && word != "[])" {
				t.Errorf("%s: the help lacks %q", cmd.CommandPath(), word)
			}
		}
		for _, child := range cmd.Commands() {
			visit(child)
		}
	}
	visit(root)
}

// TestHelpStays keeps the whole help of a few commands, because a library words the flags.
func TestHelpStays(t *testing.T) {
	for _, command := range []string{"", "encrypt", "key schedule-deletion", "operator snapshot restore", "dev"} {
		words := strings.Fields(command)
		_, got, _ := lockstep(t, nil, "", append(words, "--help")...)
		file := filepath.Join("testdata", "help", strings.Join(append([]string{"lockstep"}, words...), "-")+".txt")
		if os.Getenv("LOCKSTEP_UPDATE_DOCS") != "" {
			if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
				t.Fatal(err)
			}
		}

		if want, err := os.ReadFile(file); err != nil || got != string(want) {
			t.Errorf("got:\n%s\nwant %s (%v). To accept the change, run:\n"+
				"  LOCKSTEP_UPDATE_DOCS=1 go test -run TestHelpStays ./cmd/lockstep", got, file, err)
		}
	}
}

func TestEveryCommandHasASection(t *testing.T) {
	for _, cmd := range newRootCommand(cli.SystemStreams()).Commands() {
		has := func(s cli.Section) bool { return slices.Contains(s.Commands, cmd.Name()) }
		if cmd.IsAvailableCommand() && !slices.ContainsFunc(helpSections, has) {
			t.Errorf("add %s to helpSections", cmd.Name())
		}
	}
}

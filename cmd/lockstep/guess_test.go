package main

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
)

func TestGuesses(t *testing.T) {
	root := newRoot(t)
	root.does("key create --alias alias/orders", "user create shop", "secret put kv/shop/db password=x")
	text, err := os.ReadFile("testdata/guesses.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.SplitSeq(string(text), "\n") {
		if line == "" || line[0] == '#' {
			continue
		}
		guess, hint, fails := strings.Cut(line, " -> ")
		code, _, problem := lockstep(t, root.env, "", strings.Fields(guess)...)
		if (code != 0) != fails || !strings.Contains(problem, hint) || strings.Contains(problem, "hunter2") ||
			strings.Contains(problem, "snapshot merge") {
			t.Errorf("%s: status %d: %s", line, code, problem)
		}
	}
}

func TestDecryptAdvisesTheKeyFlagOnlyWithoutIt(t *testing.T) {
	root := newRoot(t)
	root.does("key create --alias orders")
	for line, want := range map[string]bool{"decrypt payments": true, "decrypt payments --key orders": false} {
		_, _, problem := lockstep(t, root.env, "", strings.Fields(line)...)
		if !strings.Contains(problem, "invalid_ciphertext") || strings.Contains(problem, "--key KEY") != want {
			t.Errorf("%s: %s", line, problem)
		}
	}
}

func TestNoSlipSuggestsARemoval(t *testing.T) {
	t.Parallel()
	root := newRootCommand(cli.SystemStreams())
	for _, removal := range removals {
		for _, name := range removal.commands {
			cmd, _, _ := root.Find(strings.Fields(name))
			if slices.Contains(writingVerbs, cmd.Name()) {
				continue
			}
			word := cmd.Name()
			cmd.VisitParents(func(group *cobra.Command) {
				for _, slip := range []string{word[:3], word + "x", word, cmd.Annotations[cli.OperationKey]} {
					err := group.ValidateArgs([]string{slip})
					if err != nil && strings.Contains(err.Error(), strconv.Quote(cmd.CommandPath())) {
						t.Errorf("%s: %v", group.CommandPath(), err)
					}
				}
			})
		}
	}
}

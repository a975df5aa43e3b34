package main

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
)

// TestEveryEmptyFlag gives each flag of each command an empty value. The file records the decision for every flag name,
// so that a new flag neither becomes a guard by its name alone nor goes unguarded without review.
func TestEveryEmptyFlag(t *testing.T) {
	refusing := map[string][]string{}
	uses := map[string]int{}
	var got []string
	root := newRootCommand(cli.SystemStreams(), cobra.ShellCompRequestCmd)
	for queue := root.Commands(); len(queue) > 0; queue = slices.Concat(queue[1:], queue[0].Commands()) {
		cmd := queue[0]
		group := cmd.HasSubCommands() && cmd.Annotations[cli.OperationKey] == ""
		if group && !cmd.LocalNonPersistentFlags().HasFlags() {
			continue // It only groups commands.
		}
		path := strings.TrimPrefix(cmd.CommandPath(), "lockstep ")
		cmd.InheritedFlags() // This call merges in the parents' flags.
		var flags []pflag.Flag
		cmd.Flags().VisitAll(func(f *pflag.Flag) { flags = append(flags, *f) })
		for _, f := range flags {
			alone := *cmd
			alone.ResetFlags()
			alone.Flags().AddFlag(&f)
			if alone.Flags().Set(f.Name, "") != nil {
				continue // Its type has no empty value.
			}
			refused := cli.CheckEmptyFlags(&alone) != nil
			if f.Name == "addr" || f.Name == "profile" || f.Name == "region" { // Only the exceptions are recorded.
				if !refused {
					got = append(got, "--"+f.Name+" may be empty in "+path)
				}
				continue
			}
			if refused || path != "server" { // The flags of the server are its settings.
				uses[f.Name]++
			}
			if refused {
				refusing[f.Name] = append(refusing[f.Name], path)
			}
			if refused && slices.Contains([]string{"list", "search", "tail"}, cmd.Name()) {
				t.Errorf("%s refuses an empty --%s, which guards nothing", path, f.Name)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(uses)) {
		switch commands := refusing[name]; {
		case len(commands) == 0:
			got = append(got, "--"+name+" may be empty")
		case len(commands) == uses[name] && (name == "wait" || name == "idempotency-key"):
			got = append(got, "--"+name+" guards every change")
		default:
			for _, path := range slices.Sorted(slices.Values(commands)) {
				got = append(got, "--"+name+" guards "+path)
			}
		}
	}
	const file = "testdata/empty_flags.txt"
	raw, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	want := strings.Split(strings.TrimSpace(string(raw)), "\n")
	for _, line := range got {
		if !slices.Contains(want, line) {
			t.Errorf("change internal/cli/flags.go, or add to %s: %s", file, line)
		}
	}
	for _, line := range want {
		if !slices.Contains(got, line) {
			t.Errorf("no longer true in %s: %s", file, line)
		}
	}
}

func TestEmptyFiltersMatchEverything(t *testing.T) {
	root := newRoot(t)
	root.does("key create --alias orders", "secret put kv/a --random x", "grant list orders --grantee=")
	root.gets(0, "alias list --key=", "orders")
	root.gets(0, "secret list --key=", "kv/")
	root.gets(0, "audit search --principal= --key=", "CreateKey")
}

func TestIgnoredEmptyFlagIsNamed(t *testing.T) {
	newRoot(t).gets(0, "secret put kv/a x=1 --random=", "--random is empty")
}

func TestUnknownPrincipalMatchesNothing(t *testing.T) {
	root := newRoot(t)
	out := root.gets(0, "audit search --principal nobody -o json", "Warning: No user")
	if !strings.Contains(out, `"events": []`) {
		t.Errorf("the search finds:\n%s", out)
	}
}

func TestMissingVersionsAreSkipped(t *testing.T) {
	root := newRoot(t)
	root.does("secret put kv/a --random x")
	for _, step := range []struct {
		verb string
		get  int // the exit status of reading version 1 afterwards
	}{{"delete", 1}, {"undelete", 0}, {"destroy --yes", 1}} {
		root.gets(1, "secret "+step.verb+" kv/a 8 9", "no version 8")
		line := "secret " + step.verb + " kv/a 1 9 --idempotency-key key-for-the-retry-of-" + step.verb
		root.gets(0, line, "version 9 did not exist")
		root.gets(step.get, "secret get kv/a", "")
		retried := root.does(line + " -o json")
		if strings.Join(strings.Fields(retried), "") != `{"skipped_versions":[9]}` {
			t.Errorf("%s: %s", step.verb, retried)
		}
	}
	root.gets(0, "audit search --event DestroySecretVersions --limit 1 -o json", "skippedVersions")
}

func TestRetryNamesASkippedVersionThatWasWrittenSince(t *testing.T) {
	root := newRoot(t)
	for name, verb := range map[string]string{"a": "delete", "b": "destroy --yes"} {
		for range 2 {
			root.does("secret put kv/" + name + " --random x")
			root.gets(0, "secret "+verb+" kv/"+name+" 1 2 --idempotency-key key-for-the-retry-of-"+name,
				"version 2 did not exist")
		}
		root.does("secret get kv/" + name)
	}
}

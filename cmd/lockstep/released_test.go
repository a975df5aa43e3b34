package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/testutil/released"
)

// TestReleased compares commands, arguments, flags and their values, exit statuses and the clients' environment
// variables with those of release 1.
func TestReleased(t *testing.T) {
	var now []string
	visitRunnable(newRootCommand(cli.SystemStreams(), cobra.ShellCompRequestCmd), func(cmd *cobra.Command) {
		var arguments, flags, required []string
		for n := range 6 {
			if cmd.Args == nil || cmd.Args(cmd, strings.Fields(strings.Repeat("x ", n))) == nil {
				arguments = append(arguments, strconv.Itoa(n))
			}
		}
		cmd.InheritedFlags() // This call merges in the parents' flags.
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			flags = append(flags, "--"+f.Name+":"+f.Value.Type())
			if f.Shorthand != "" {
				flags = append(flags, "-"+f.Shorthand+":--"+f.Name)
			}
			if f.Annotations[cobra.BashCompOneRequiredFlag] != nil {
				required = append(required, "--"+f.Name)
			}
			if _, ok := f.Annotations[cli.KeyFlagAnnotation]; ok {
				return // The flag's values come from a cluster.
			}
			if words, ok := cmd.GetFlagCompletionFunc(f.Name); ok {
				list, _ := words(cmd, nil, "")
				for _, word := range list {
					flags = append(flags, "--"+f.Name+"="+word)
				}
			}
		})
		at := cmd.CommandPath()
		now = append(now, released.Has(at, flags), released.Needs(at, required), released.Has(at+", number of arguments,", arguments))
	})
	now = append(now, exitStatuses(t)...)
	released.CheckPromises(t, "commands", append(now, clientEnvVars(t)...))
}

// exitStatuses describes the exit statuses that scripts can distinguish.
func exitStatuses(t *testing.T) (all []string) {
	refuses := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }))
	defer refuses.Close()
	for _, of := range []struct{ what, line string }{
		{"what is done", "version"},
		{"what is refused", "key list --addr " + refuses.URL},
		{"a node that cannot serve", "health --addr " + refuses.URL},
		{"a directory that is not there", "operator fsck " + filepath.Join(t.TempDir(), "none")},
		{"no such command", "keys"},
		{"a missing argument", "encrypt"},
		{"no such flag", "key list --none"},
		{"no such word", "key list --output xml"},
	} {
		code, _, _ := lockstep(t, nil, "", strings.Fields(of.line)...)
		all = append(all, fmt.Sprintf("exit status of %s: %d", of.what, code))
	}
	return all
}

// clientEnvVars lists the environment variables that a client command reads.
func clientEnvVars(t *testing.T) (all []string) {
	s := httptest.NewServer(http.NotFoundHandler())
	defer s.Close()
	run(t.Context(), []string{"whoami"}, cli.Streams{In: strings.NewReader(""), Out: io.Discard, Err: io.Discard, Env: func(name string) string {
		all = append(all, "variable "+name)
		if name == "LOCKSTEP_ADDR" {
			return s.URL
		}
		return ""
	}})
	return all
}

package main

import (
	"bytes"
	"context"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

// terminal returns a terminal on which the given text is typed.
func terminal(t *testing.T, typed string) *os.File {
	t.Helper()
	keyboard, screen := openTerminal(t)
	if _, err := keyboard.WriteString(typed); err != nil {
		t.Fatal(err)
	}
	return screen
}

// openTerminal returns the user's and the program's end of a new terminal.
func openTerminal(t *testing.T) (keyboard, screen *os.File) {
	t.Helper()
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { keyboard.Close() })
	if err := unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	n, err := unix.IoctlGetInt(int(keyboard.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	screen, err = os.OpenFile("/dev/pts/"+strconv.Itoa(n), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { screen.Close() })
	return keyboard, screen
}

func TestAdviceInPreviewsAndCells(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	a := &cli.App{Streams: cli.Streams{In: terminal(t, "no\n"), Err: &out, Env: func(string) string { return "" }}}
	mustSucceed(t, a.ClientFlags(cli.Group("lockstep", "", "")).ParseFlags([]string{"--profile", "p"}))
	_, err := a.ConfirmChanges(func(w io.Writer) { io.WriteString(w, "To undo: 'lockstep key enable k'") }, "", "merge")
	if err != nil || !strings.Contains(out.String(), "enable k --profile p'") {
		t.Error(&out, err)
	}
	person{t, serve(t, &node{}), "secret"}.sees("custom-key-store create hsm --xks-endpoint https://127.0.0.1 "+
		"--xks-access-key-id A --xks-secret-file - --site b", "--site b")
}

// Before a node loses its vote, a user at a terminal is shown the remaining fault tolerance and asked to confirm.
func TestTakingAVoteIsAskedFor(t *testing.T) {
	three := &kms.MembersAnswer{Members: []kms.Member{{Name: "node-0", Voter: true, Healthy: true}, {Name: "node-1", Voter: true, Healthy: true}, {Name: "node-2", Voter: true, Healthy: true}}}
	for _, verb := range []string{"remove", "demote"} {
		for name, tt := range map[string]struct {
			typed string
			flag  string
			asked bool
			code  int
		}{
			"yes":       {"yes\n", "", true, 0},
			"no":        {"no\n", "", true, 1},
			"nothing":   {"\n", "", true, 1},
			"not asked": {"", "--yes", false, 0},
		} {
			t.Run(verb+" "+name, func(t *testing.T) {
				after := &kms.MembersAnswer{Members: slices.Clone(three.Members)}
				after.Members[2].Voter = false
				n := &node{members: three, afterDemotion: after}
				env := serve(t, n)
				var out, errs bytes.Buffer
				args := strings.Fields("operator " + verb + " node-2 " + tt.flag)
				code := run(context.Background(), args, cli.Streams{In: terminal(t, tt.typed), Out: &out, Err: &errs, Env: func(name string) string { return env[name] }})
				changed := false
				for _, c := range n.calls {
					changed = changed || c.Operation != kms.OpReadMembers
				}
				if !strings.Contains(out.String()+errs.String(), "Warning: with 2 voters") {
					t.Errorf("no warning: %q", errs.String())
				}
				question := "Without node-2, 2 nodes vote: no node may fail.\nType yes to " + verb + " node-2: "
				if code != tt.code || changed != (tt.code == 0) || strings.Contains(errs.String(), question) != tt.asked {
					t.Errorf("%d %q %q, changed: %v", code, out.String(), errs.String(), changed)
				}
			})
		}
	}
}

//go:build long

package integration

import (
	"context"
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
)

// TestOneDirectoryIsLeft permanently destroys the disks of two of three nodes, and runs each command of
// docs/operations/recovery.md.
func TestOneDirectoryIsLeft(t *testing.T) {
	t.Parallel()
	commands := inlineCommands(t, "operations/recovery.md", "Recovering from one node")
	if len(commands) != 5 {
		t.Fatalf("the page has %q", commands)
	}
	findLatest, compare, recoverOne := commands[0], commands[1], commands[2]
	run := func(into any, command []string, dir, other string) {
		t.Helper()
		var args []string
		for _, word := range command {
			args = append(args, strings.NewReplacer("DIR", dir, "OTHER", other).Replace(word))
		}
		runForJSON(t, into, args...)
	}
	c := testcluster.Start(t, testcluster.Options{Processes: true})
	early := createKey(t, c.Client(), "all three have it")
	followers := c.Followers()
	left, behind := followers[0], followers[1]
	c.Eventually(20*time.Second, "all have the first key", func(ctx context.Context) error { return roundTrip(ctx, early, left.Client(), behind.Client()) })
	check(t, behind.Stop())
	late := createKey(t, c.Client(), "two have it")
	c.Eventually(20*time.Second, "the follower has the key, too", func(context.Context) error { return roundTrip(background(t), late, left.Client(), left.Client()) })
	c.Kill()

	for _, n := range c.Nodes {
		check(t, os.Rename(n.DataDir(), n.DataDir()+".kept"))
	}
	furthest, other := left.DataDir()+".kept", behind.DataDir()+".kept"
	var seen struct {
		Name      string
		Epoch     uint64
		Last      uint64 `json:"last_index"`
		Heard     uint64 `json:"heard_index"`
		Keys      int
		Without   []string
		Recovered bool
	}
	var all struct {
		Latest      string
		Directories []struct{ Name string }
	}
	run(&all, findLatest, other, furthest)
	if all.Latest != furthest || len(all.Directories) != 2 || all.Directories[0].Name != behind.Name {
		t.Errorf("of two directories it says %+v", all)
	}
	runForJSON(t, &seen, "operator", "recover", "--data-dir", furthest, "--dry-run")
	if seen.Name != left.Name || seen.Keys != 2 || seen.Heard < seen.Last || len(seen.Without) != 2 || seen.Recovered {
		t.Errorf("a dry run says %+v", seen)
	}
	var compared struct {
		Differences []struct {
			Kind     string
			OnlyHere int `json:"only_here"`
		}
	}
	run(&compared, compare, furthest, other)
	if text, _ := json.Marshal(compared); !strings.Contains(string(text), `{"Kind":"key","only_here":1}`) {
		t.Errorf("compared with the one behind: %s", text)
	}

	check(t, os.CopyFS(left.DataDir(), os.DirFS(furthest)))
	run(&seen, recoverOne, left.DataDir(), "")
	if !seen.Recovered || seen.Epoch <= fsm.FirstEpoch {
		t.Errorf("recover says %+v", seen)
	}
	left.Start()
	left.Unseal()
	left.WaitServing()
	for _, n := range c.Nodes {
		if n != left {
			n.Start()
			n.Unseal()
			n.WaitServing()
		}
	}
	waitForVoters(t, c, c.Nodes...)
	oneCluster(t, c)
	merge, release := commands[3], commands[4]
	o := operator{t, c, t.TempDir(), nil}
	o.must(nil, append(merge[:len(merge)-1], other)...) // This waits until the leases of the lost nodes have ended.
	o.must(nil, release...)
	for _, key := range []string{early, late} {
		if err := roundTrip(background(t), key, left.Client(), behind.Client()); err != nil {
			t.Error(err)
		}
	}
}

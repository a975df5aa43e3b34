package integration

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/manual"
)

const docs = "../docs/"

// follow runs the given code block of a section of a page under docs, and returns the commands' output.
func follow(t *testing.T, c *testcluster.Cluster, file, section string, block int) string {
	t.Helper()
	return followIn(t, c, "", file, section, block)
}

// followIn is like follow, but runs the commands in dir.
func followIn(t *testing.T, c *testcluster.Cluster, dir, file, section string, block int) string {
	t.Helper()
	var said strings.Builder
	for line := range strings.Lines(manual.Blocks(t, docs+file, section)[block]) {
		line, _, _ = strings.Cut(line, " #")
		cmd := exec.CommandContext(t.Context(), testcluster.Binary(t), strings.Fields(line)[1:]...)
		cmd.Env, cmd.Dir = environment(c), dir
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v: %s", line, err, out)
		}
		said.Write(out)
	}
	return said.String()
}

// commandLines returns the lines of the given code block of a section of a page under docs.
func commandLines(t *testing.T, file, section string, block int) []string {
	t.Helper()
	code := manual.Blocks(t, docs+file, section)[block]
	if !strings.HasPrefix(code, "lockstep ") {
		t.Fatalf("%s has %q under %q, want lockstep commands", file, code, section)
	}
	return strings.Split(strings.TrimSuffix(code, "\n"), "\n")
}

// commandArgs returns the arguments of the commands in the code blocks of a section of a page under docs.
func commandArgs(t *testing.T, file, section string) (all [][]string) {
	t.Helper()
	for block := range manual.Blocks(t, docs+file, section) {
		for _, line := range commandLines(t, file, section, block) {
			all = append(all, strings.Fields(line)[1:])
		}
	}
	return all
}

// inlineCommands returns the arguments of the commands that a section of a page under docs quotes in its text.
func inlineCommands(t *testing.T, file, section string) (all [][]string) {
	t.Helper()
	text, _ := manual.Split(manual.Section(t, docs+file, section))
	for i, span := range strings.Split(text, "`") {
		if words := strings.Fields(span); i%2 == 1 && len(words) > 1 && words[0] == "lockstep" {
			all = append(all, words[1:])
		}
	}
	return all
}

// command runs lockstep as the operator of a cluster and returns its combined output.
func command(ctx context.Context, t *testing.T, c *testcluster.Cluster, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, testcluster.Binary(t), args...)
	cmd.Env = environment(c)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// environment returns the environment variables of a cluster's operator.
func environment(c *testcluster.Cluster) []string {
	var addrs []string
	for _, n := range c.Nodes {
		addrs = append(addrs, n.APIAddr)
	}
	return append(os.Environ(), "LOCKSTEP_ACCESS_KEY_ID="+c.AccessKeyID, "LOCKSTEP_SECRET_ACCESS_KEY="+c.SecretAccessKey, "LOCKSTEP_ADDR="+strings.Join(addrs, ","))
}

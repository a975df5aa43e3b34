package cluster

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/clients/launch"
)

// Manual runs the examples of a documentation page in a temporary directory.
type Manual struct {
	Dir string

	tb   testing.TB
	c    *Cluster
	text string
}

// Manual opens a page under docs. The load balancer configurations that it links to count as its last code blocks.
func (c *Cluster) Manual(tb testing.TB, page string) *Manual {
	tb.Helper()
	m := &Manual{Dir: tb.TempDir(), tb: tb, c: c}
	root, err := launch.Root()
	m.check(err)
	text, err := os.ReadFile(filepath.Join(root, "docs", page))
	m.check(err)
	m.text = string(text)
	for _, file := range regexp.MustCompile(`deploy/balancers/[\w.-]+`).FindAllString(m.text, -1) {
		config, err := os.ReadFile(filepath.Join(root, file))
		m.check(err)
		m.text += "```\n" + string(config) + "```\n"
	}
	return m
}

func (m *Manual) check(err error) {
	m.tb.Helper()
	if err != nil {
		m.tb.Fatal(err)
	}
}

// Block finds the page's first code block that contains the given text. It returns the block with the replacement pairs
// in oldNew applied. The test fails if an old string is not in the block. Otherwise a change to the page could leave an
// example address unreplaced without anybody noticing.
func (m *Manual) Block(text string, oldNew ...string) string {
	m.tb.Helper()
	for i, block := range strings.Split(m.text, "```") {
		if _, block, _ = strings.Cut(block, "\n"); i%2 == 0 || !strings.Contains(block, text) {
			continue
		}
		for j := 0; j < len(oldNew); j += 2 {
			if !strings.Contains(block, oldNew[j]) {
				m.tb.Fatalf("the block with %q has no %q", text, oldNew[j])
			}
		}
		return strings.NewReplacer(oldNew...).Replace(block)
	}
	m.tb.Fatalf("the page has no block with %q", text)
	return ""
}

// Run runs a script with Cluster.Shell in m.Dir, and fails the test if the script fails.
func (m *Manual) Run(script string, env ...string) string {
	m.tb.Helper()
	out, err := m.c.Shell(m.tb, `cd "$DIR"; `+script, append(env, "DIR="+m.Dir)...)
	m.check(err)
	return strings.TrimSpace(out)
}

// Write creates a file in m.Dir and returns its path.
func (m *Manual) Write(name, content string) string {
	m.tb.Helper()
	path := filepath.Join(m.Dir, name)
	m.check(os.WriteFile(path, []byte(content), 0o600))
	return path
}

// Start runs a program until the test ends, with env as its only variables. It logs the program's output if the test
// fails. The name "lockstep" stands for the product's binary.
func (m *Manual) Start(env []string, program string, args ...string) *exec.Cmd {
	m.tb.Helper()
	log, err := os.CreateTemp(m.Dir, "log")
	m.check(err)
	defer log.Close()
	if program == "lockstep" {
		program, err = binary()
		m.check(err)
	}
	cmd := exec.CommandContext(m.tb.Context(), program, args...)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = m.Dir, append(env, "HOME="+m.Dir), log, log
	m.check(cmd.Start())
	m.tb.Cleanup(func() {
		if _ = cmd.Wait(); m.tb.Failed() {
			m.tb.Log(tail(log.Name()))
		}
	})
	return cmd
}

// Await polls until a condition holds.
func (m *Manual) Await(what string, condition func() error) {
	m.tb.Helper()
	m.check(eventually(what, condition))
}

// Leader waits until a node is the leader, and returns its index.
func (m *Manual) Leader() (leader int) {
	m.tb.Helper()
	m.Await("a node leads", func() error {
		out, err := m.c.Shell(m.tb, `lockstep operator members -o json | jq -r '.members[] | select(.leader).api_addr'`)
		if err != nil {
			return err
		}
		if leader = slices.Index(m.c.Nodes, strings.TrimSpace(out)); leader < 0 {
			return errors.New("none does")
		}
		return nil
	})
	return leader
}

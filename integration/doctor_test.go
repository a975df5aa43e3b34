package integration

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/transport"
)

type diagnosis struct {
	Findings []struct{ Check, Text, Advice string }
}

// checks lists the checks that have findings. It omits disk space, which depends on the test machine.
func (f diagnosis) checks() (all []string) {
	for _, one := range f.Findings {
		if one.Check != "space" {
			all = append(all, one.Check)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// TestDoctor causes problems, runs the commands that the doctor advises, and checks that the cluster is healthy again.
func TestDoctor(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{})
	examine := func(args ...string) (f diagnosis) {
		t.Helper()
		out, err := command(t.Context(), t, c, append([]string{"doctor", "-o", "json"}, args...)...)
		if decoding := json.NewDecoder(strings.NewReader(out)).Decode(&f); decoding != nil || (err == nil) != (len(f.Findings) == 0) {
			t.Fatalf("%v, %v: %s", decoding, err, out)
		}
		return f
	}
	until := func(what string, want ...string) (f diagnosis) {
		t.Helper()
		c.Eventually(30*time.Second, "the doctor finds "+what, func(context.Context) error {
			if f = examine(); !slices.Equal(f.checks(), want) {
				return notYet("%+v", f)
			}
			return nil
		})
		return f
	}
	follow := func(f diagnosis, check string, step int) {
		t.Helper()
		for _, one := range f.Findings {
			if one.Check == check {
				advice := regexp.MustCompile(`'lockstep ([^']+)'`).FindAllStringSubmatch(one.Advice, -1)[step]
				cmd := exec.CommandContext(t.Context(), testcluster.Binary(t), strings.Fields(advice[1])...)
				cmd.Env = environment(c)
				cmd.Stdin = strings.NewReader(strings.Join(c.Shares, "\n"))
				// A search cannot include a sealed node.
				out, err := cmd.CombinedOutput()
				if err != nil && !strings.Contains(string(out), "the result is incomplete") {
					t.Fatalf("%s: %v: %s", advice[0], err, out)
				}
				return
			}
		}
		t.Fatalf("nothing is found by %s: %+v", check, f)
	}
	until("nothing")

	n := c.Followers()[0]
	check(t, c.Client().DemoteMember(background(t), &kms.MemberRequest{Name: n.Name}))
	follow(until("that a vote is missing", "bearing", "no_vote"), "no_vote", 0)
	until("nothing after a vote was given")

	_, err := n.Client().Seal(background(t), &kms.SealRequest{})
	check(t, err)
	sealed := until("that a node is sealed", "sealed")
	follow(sealed, "sealed", 0) // Who sealed it?
	follow(sealed, "sealed", 1)
	until("nothing after unsealing")

	check(t, n.Stop())
	until("that a node is away", "bearing", "unheard", "unreachable")
	if f := examine("--data-dir", n.DataDir()); len(f.checks()) > 0 {
		t.Errorf("a sound data directory: %+v", f)
	}
	config, trail := filepath.Join(n.Dir, "config.yaml"), filepath.Join(n.Dir, "audit.jsonl")
	rotated := filepath.Join(n.Dir, "audit-20260102T030405.000Z.jsonl")
	check(t, os.Rename(trail, rotated))
	if f := examine("--config", config); len(f.checks()) > 0 {
		t.Errorf("sound files: %+v", f)
	}
	lines, err := os.ReadFile(rotated)
	check(t, err)
	check(t, os.WriteFile(rotated, bytes.Replace(lines, []byte("NodeUnsealed"), []byte("NodeUnseaIed"), 1), 0o600))
	usual := n.Config
	short := usual
	short.PeerTLS.CertFile, short.PeerTLS.KeyFile = filepath.Join(n.Dir, "short.pem"), filepath.Join(n.Dir, "short-key.pem")
	pair, err := c.CA.IssueNode(n.Name, []string{"127.0.0.1"}, transport.Validity{For: 48 * time.Hour})
	check(t, err)
	check(t, pair.Save(short.PeerTLS.CertFile, short.PeerTLS.KeyFile))
	n.Configure(short)
	if f := examine("--config", config); !slices.Equal(f.checks(), []string{"audit_damage", "certificate"}) {
		t.Errorf("a damaged audit file, and a certificate that ends soon: %+v", f)
	}
	n.Configure(usual)
	check(t, os.WriteFile(trail, lines, 0o600))
	check(t, os.Remove(rotated))
	forge(t, n, 1<<62, func(data []byte) ([]byte, bool) { data[0] = 9; return data, true })
	f := examine("--data-dir", n.DataDir())
	if !slices.Equal(f.checks(), []string{"data"}) {
		t.Fatalf("a damaged data directory: %+v", f)
	}
	if !strings.HasPrefix(f.Findings[0].Advice, "move the data directory away and keep it, then start the node with an empty one") {
		t.Errorf("the advice is %q", f.Findings[0].Advice)
	}
	check(t, os.Rename(n.DataDir(), filepath.Join(n.Dir, "kept")))
	n.Start()
	n.Unseal()
	until("nothing after the node was replaced")
}

// Doctor names the resources of the operator account only, and the metrics name none.
func TestDoctorNamesTheFullestHolder(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{})
	a, err := c.Client().CreateAccount(t.Context(), &kms.CreateAccountRequest{AccountID: "111122223333"})
	if err != nil {
		t.Fatal(err)
	}
	tenant := c.NewClient(a.AccessKeyID, string(a.SecretAccessKey), c.Nodes[0])
	for i, owner := range []*client.Client{tenant, c.Client()} {
		const name = "kv/fullest"
		for range 225 + i {
			put := &kms.PutSecretRequest{Name: name, Value: []byte(`{"a":"b"}`)}
			if _, err := owner.PutSecret(t.Context(), put, client.WaitNone()); err != nil {
				t.Fatal(err)
			}
		}
		out, _ := command(t.Context(), t, c, "doctor")
		if !strings.Contains(out, "of at most 250") || strings.Contains(out, name) == (owner == tenant) ||
			!strings.Contains(out, "in other accounts") {
			t.Error(out)
		}
		if regexp.MustCompile("limit_used_ratio.*" + name).Match(metricsOf(t, c.Nodes[0])) {
			t.Error("the gauge names the secret")
		}
	}
}

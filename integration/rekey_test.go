package integration

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"filippo.io/age/armor"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
)

// rekeying is a cluster of processes whose key shares are replaced, and a ciphertext from before the rekey.
type rekeying struct {
	t          *testing.T
	c          *testcluster.Cluster
	ciphertext []byte
}

func newRekeying(t *testing.T) *rekeying {
	return rekeyingOf(t, testcluster.Options{Processes: true})
}

func rekeyingOf(t *testing.T, o testcluster.Options) *rekeying {
	c := testcluster.Start(t, o)
	answer, err := c.Client().Encrypt(background(t), &kms.EncryptRequest{KeyID: createKey(t, c.Client(), "before"), Plaintext: []byte("before")})
	check(t, err)
	return &rekeying{t, c, answer.CiphertextBlob}
}

// run runs a command line of the docs page with shares on its standard input.
func (r *rekeying) run(line string, shares []string) (string, error) {
	r.t.Helper()
	var addrs []string
	for _, n := range r.c.Nodes {
		addrs = append(addrs, n.APIAddr)
	}
	cmd := exec.CommandContext(r.t.Context(), testcluster.Binary(r.t), strings.Fields(line)[1:]...)
	cmd.Env = append(os.Environ(), "LOCKSTEP_ACCESS_KEY_ID="+r.c.AccessKeyID, "LOCKSTEP_SECRET_ACCESS_KEY="+r.c.SecretAccessKey, "LOCKSTEP_ADDR="+strings.Join(addrs, ","))
	cmd.Stdin = strings.NewReader(strings.Join(shares, "\n"))
	began := time.Now()
	out, err := cmd.CombinedOutput()
	r.t.Logf("%.1f s: %s", time.Since(began).Seconds(), line)
	return string(out), err
}

// mustRun is like run, but fails the test if the command fails.
func (r *rekeying) mustRun(line string, shares []string) string {
	r.t.Helper()
	out, err := r.run(line, shares)
	if err != nil {
		r.t.Fatalf("%s: %v: %s", line, err, out)
	}
	return out
}

// decrypts checks that every node decrypts the ciphertext from before the rekey.
func (r *rekeying) decrypts() {
	r.t.Helper()
	for _, n := range r.c.Nodes {
		n.WaitServing()
		answer, err := n.Client().Decrypt(background(r.t), &kms.DecryptRequest{CiphertextBlob: r.ciphertext})
		if err != nil || string(answer.Plaintext) != "before" {
			r.t.Fatalf("%s: %v", n.Name, err)
		}
	}
}

// powerCut kills every node at once and restarts them.
func (r *rekeying) powerCut() {
	r.t.Helper()
	for _, n := range r.c.Nodes {
		n.Kill()
	}
	for _, n := range r.c.Nodes {
		n.Start()
	}
}

// opens reports whether share belongs to the set that currently unseals the cluster.
func (r *rekeying) opens(share string) bool {
	r.t.Helper()
	var code kms.Code
	r.c.Eventually(30*time.Second, "a node to judge a share", func(ctx context.Context) error {
		_, err := r.c.Nodes[0].Client().Unseal(ctx, client.UnsealRequest{Share: kms.SensitiveString(share)})
		if code = kms.CodeOf(err); code != "" && code != kms.CodeShareSuperseded && code != kms.CodeShareDuplicate {
			return err
		}
		return nil
	})
	return code != kms.CodeShareSuperseded
}

// TestRekeyCeremony follows docs/operations/key-shares.md on a serving cluster, with a power cut after each step.
func TestRekeyCeremony(t *testing.T) {
	t.Parallel()
	r := newRekeying(t)
	old := r.c.Shares
	lines := commandLines(t, "operations/key-shares.md", "Replacing key shares", 0)
	if len(lines) != 4 {
		t.Fatalf("the page has %q", lines)
	}
	var made struct {
		RekeyID string   `json:"rekey_id"`
		Shares  []string `json:"shares"`
	}
	check(t, json.Unmarshal([]byte(r.mustRun(lines[0]+" -o json", old[:3])), &made))
	if len(made.Shares) != 5 || made.RekeyID == "" {
		t.Fatalf("%d shares, id %q", len(made.Shares), made.RekeyID)
	}
	r.powerCut()
	r.c.Unseal() // with the old shares
	for _, share := range made.Shares[:2] {
		r.mustRun(lines[1], []string{share})
	}
	r.powerCut()
	r.c.Unseal()
	if said := r.mustRun(lines[2], nil); !strings.Contains(said, made.RekeyID) || !strings.Contains(said, "1, 2\n") ||
		!strings.Contains(said, "3, 4, 5\n") {
		t.Errorf("%s", said)
	}
	r.decrypts()
	if said := r.mustRun(lines[3], made.Shares[1:4]); !strings.Contains(said, "any 3 of 5 shares") ||
		strings.Contains(said, "TO UNSEAL") {
		t.Errorf("%s", said)
	}
	r.decrypts() // No node was sealed.
	createKey(t, r.c.Client(), "after")
	r.powerCut()
	if r.opens(old[0]) || !r.opens(made.Shares[0]) {
		t.Fatal("after the rekey the old shares unseal, or the new ones do not")
	}
	r.c.Shares = made.Shares
	r.c.Unseal()
	r.decrypts()
}

func secrets(shares []string) []kms.SensitiveString {
	all := make([]kms.SensitiveString, 0, len(shares))
	for _, s := range slices.Clone(shares) {
		all = append(all, kms.SensitiveString(s))
	}
	return all
}

// ageProgram stands in for the age command, using the age library. TestMain runs it when the test binary is invoked
// under that name.
func ageProgram() error {
	flags := flag.NewFlagSet("age", flag.ContinueOnError)
	decrypt, identity := flags.Bool("decrypt", false, ""), flags.String("identity", "", "")
	if err := flags.Parse(os.Args[1:]); err != nil || !*decrypt || flags.NArg() != 1 {
		return fmt.Errorf("not understood: %q, %v", os.Args, err)
	}
	key, err := os.Open(*identity)
	if err != nil {
		return err
	}
	ids, err := age.ParseIdentities(key)
	if err != nil {
		return err
	}
	file, err := os.Open(flags.Arg(0))
	if err != nil {
		return err
	}
	plain, err := age.Decrypt(armor.NewReader(file), ids...)
	if err == nil {
		_, err = io.Copy(os.Stdout, plain)
	}
	return err
}

// TestSharesToRecipients initializes a cluster with shares that are encrypted to their holders, and follows the docs
// page to distribute new shares.
func TestSharesToRecipients(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Processes: true, Nodes: 1, Uninitialized: true})
	dir := t.TempDir()
	check(t, os.Symlink(testcluster.Binary(t), filepath.Join(dir, "lockstep")))
	self, err := os.Executable()
	check(t, err)
	check(t, os.Symlink(self, filepath.Join(dir, "age")))
	env := append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "LOCKSTEP_ADDR="+c.Nodes[0].APIAddr)
	for _, name := range []string{"ann", "ben"} {
		//lint:ignore SA1019 Keys that are not post-quantum must keep working.
		id, err := age.GenerateX25519Identity()
		check(t, err)
		check(t, os.WriteFile(filepath.Join(dir, name+".key"), []byte(id.String()+"\n"), 0o600))
		env = append(env, strings.ToUpper(name)+"="+id.Recipient().String())
	}
	sh := func(line, stdin string) []byte {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "bash", "-o", "pipefail", "-c", line)
		cmd.Dir, cmd.Env, cmd.Stdin = dir, env, strings.NewReader(stdin)
		var said strings.Builder
		cmd.Stderr = &said
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%s: %v: %s", line, err, said.String())
		}
		return out
	}
	var first client.InitAnswer
	check(t, json.Unmarshal(sh(`lockstep operator init --threshold 2 --recipient "$ANN" --recipient "$BEN" -o json`, ""), &first))
	env = append(env, "LOCKSTEP_ACCESS_KEY_ID="+first.AccessKeyID, "LOCKSTEP_SECRET_ACCESS_KEY="+string(first.SecretAccessKey))
	var old strings.Builder
	for i, name := range []string{"ann", "ben"} {
		check(t, os.WriteFile(filepath.Join(dir, "first.age"), []byte(first.Shares[i]), 0o600))
		sh("age --decrypt --identity "+name+".key first.age > "+name+".share && lockstep operator unseal < "+name+".share", "")
		share, err := os.ReadFile(filepath.Join(dir, name+".share"))
		check(t, err)
		old.Write(append(share, '\n'))
	}
	c.Nodes[0].WaitServing()
	var said []byte
	for _, line := range commandLines(t, "operations/key-shares.md", "Sending shares to their holders", 0) {
		said = sh(line, old.String())
	}
	if !strings.Contains(string(said), "NOT PROVEN   2\n") {
		t.Errorf("%s", said)
	}

	// The access key is lost, and the shares are used to create a new access key.
	env = append(env, "LOCKSTEP_ACCESS_KEY_ID=", "LOCKSTEP_SECRET_ACCESS_KEY=")
	var found client.RootAccessKeyAnswer
	newRootKey := commandLines(t, "operations/key-shares.md", "When the last root access key is lost", 0)[0]
	check(t, json.Unmarshal(sh(newRootKey+" -o json", old.String()), &found))
	if _, err := c.NewClient(found.AccessKeyID, string(found.SecretAccessKey), c.Nodes[0]).ListAccounts(background(t), &kms.ListRequest{}); err != nil {
		t.Errorf("the new access key: %v", err)
	}
	_, err = c.NewClient(first.AccessKeyID, string(first.SecretAccessKey), c.Nodes[0]).ListAccounts(background(t), &kms.ListRequest{})
	mustCode(t, err, kms.CodeUnauthenticated)
}

package integration

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/config"
)

// holders runs the command line as the share holders would. Each run has the next node as its first address.
type holders struct {
	t    *testing.T
	c    *testcluster.Cluster
	turn int
}

// run returns standard output alone, and standard output combined with standard error.
func (h *holders) run(line, input string) (out, all string, err error) {
	h.turn++
	var addrs []string
	for i := range h.c.Nodes {
		addrs = append(addrs, h.c.Nodes[(h.turn+i)%len(h.c.Nodes)].APIAddr)
	}
	var stderr strings.Builder
	cmd := exec.CommandContext(h.t.Context(), testcluster.Binary(h.t), strings.Fields(line)...)
	cmd.Env = append(environment(h.c), "LOCKSTEP_ADDR="+strings.Join(addrs, ","))
	cmd.Stdin, cmd.Stderr = strings.NewReader(input), &stderr
	stdout, err := cmd.Output()
	return string(stdout), string(stdout) + stderr.String(), err
}

// done runs a command that must succeed and print says, and returns its standard output.
func (h *holders) done(line, input, says string) string {
	h.t.Helper()
	out, all, err := h.run(line, input)
	if err != nil || !strings.Contains(all, says) {
		h.t.Fatalf("%s: %v, want %q:\n%s", line, err, says, all)
	}
	h.t.Logf("%s\n%s", line, all)
	return out
}

func (h *holders) refused(line, input, says string) string {
	h.t.Helper()
	_, all, err := h.run(line, input)
	if err == nil || !strings.Contains(all, says) {
		h.t.Fatalf("%s: %v, want a refusal with %q:\n%s", line, err, says, all)
	}
	h.t.Logf("%s\n%s", line, all)
	return all
}

// collect has each holder run the command separately, and returns the output that the last holder gets.
func (h *holders) collect(line string, shares []string, says string) string {
	h.t.Helper()
	for _, share := range shares[:len(shares)-1] {
		h.done(line+" --collect", share, "")
	}
	return h.done(line+" --collect", shares[len(shares)-1], says)
}

func (h *holders) trails() string {
	var all []byte
	for _, n := range h.c.Nodes {
		trail, err := os.ReadFile(filepath.Join(n.Dir, "audit.jsonl"))
		check(h.t, err)
		all = append(all, trail...)
	}
	return string(all)
}

func TestEveryCeremonyCollectsItsShares(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	unsealKey, backup := filepath.Join(dir, "unseal.key"), filepath.Join(dir, "old.backup")
	c := testcluster.Start(t, testcluster.Options{Config: func(i int, c *config.Node) {
		longRaftTimeouts(i, c)
		c.AutoUnseal = "file:" + unsealKey
	}})
	h, old := &holders{t: t, c: c}, c.Shares
	createKey(t, c.Client(), "in the backup")
	h.done("operator snapshot save "+backup, "", "")

	const rekey = "operator rekey --shares 3 --threshold 2"
	h.refused(rekey, old[0], "share")
	h.done(rekey+" --preview", old[0], "0 of 3 shares")
	id := regexp.MustCompile(`COLLECTION ID +(\S+)`).FindStringSubmatch(h.done(rekey+" --collect", old[0], "1 of 3"))
	h.done("operator cancel-collect "+id[1], "", "wiped")
	h.done(rekey+" --collect", old[1], "1 of 3 shares")
	h.refused(rekey+" --collect", old[1], "counts only once")
	h.refused(rekey+" --collect", old[2][:len(old[2])-1], "share")
	h.refused(rekey+" --shares-only --collect", old[2], "different parameters")
	h.done("operator rekey status", "", "1 of 3 shares")
	var made struct{ Shares []string }
	// Files without a final newline are joined by cat with nothing between them.
	check(t, json.Unmarshal([]byte(h.done(rekey+" --collect -o json", old[2]+old[3], "any 2 of 3")), &made))
	h.refused("operator rekey finish --collect", old[0], "share")
	h.collect("operator rekey finish", made.Shares[:2], "has not seen share 3.")
	c.Shares = made.Shares
	h.refused("operator root-access-key --collect", old[0], "share")

	h.done("operator auto-unseal key-file "+unsealKey, "", "")
	h.collect("operator auto-unseal add", c.Shares[1:], "yes")

	merge := "operator snapshot merge " + backup
	h.done(merge+" --collect", old[0], "adds what the cluster lacks")
	h.refused(merge+" --collect --key alias/other", old[1], "different parameters")
	h.refused(merge+" --collect --secret other", old[1], "different parameters")
	h.collect(merge+" --yes", old[1:3], "nothing to add")
	h.done(merge+" --preview", old[0], "0 of 3 shares") // The shares were spent.

	restore := "operator snapshot restore " + backup
	h.refused(restore+" --collect", c.Shares[0], "share")
	h.done(restore+" --drill --collect", old[0], "only tried")
	h.refused(restore+" --yes --collect", old[1], "different parameters")
	h.collect(restore+" --drill", old[1:3], "nothing was changed")

	var root struct {
		ID     string `json:"access_key_id"`
		Secret string `json:"secret_access_key"`
	}
	first := []string{c.AccessKeyID, c.SecretAccessKey}
	check(t, json.Unmarshal([]byte(h.collect("operator root-access-key -o json", c.Shares[:2], "")), &root))
	h.refused("key list", "", "")
	c.AccessKeyID, c.SecretAccessKey = root.ID, root.Secret
	h.done("operator root-access-key --preview", c.Shares[0], "0 of 2 shares") // The shares were spent.

	// The restore would bring the old access key back, and nobody has agreed to that. The collected shares are kept.
	h.done(restore+" --collect", old[0]+"\n"+old[1], "2 of 3 shares")
	h.refused(restore+" --collect", old[2], "kept for an hour")
	h.done(restore+" --collect --yes", old[0], "restored")
	c.Shares, c.AccessKeyID, c.SecretAccessKey = old, first[0], first[1]
	c.Unseal()
	h.done("key list", "", "")

	trails := h.trails()
	for _, event := range []string{"CollectKeyShares", "CancelCollect", "CollectionEnded"} {
		if !strings.Contains(trails, `"eventName":"`+event+`"`) {
			t.Errorf("the trail has no %s", event)
		}
	}
	for _, hidden := range slices.Concat(old, made.Shares, []string{"ticket:"}) {
		if strings.Contains(trails, hidden) {
			t.Error("the trail has a share or a ticket")
		}
	}
}

func TestFreshClusterCollectsTheSharesOfABackup(t *testing.T) {
	t.Parallel()
	backup := filepath.Join(t.TempDir(), "old.backup")
	was := testcluster.Start(t, testcluster.Options{Nodes: 1})
	(&holders{t: t, c: was}).done("operator snapshot save "+backup, "", "")
	c := testcluster.Start(t, testcluster.Options{Uninitialized: true})
	awaitMembership(c)
	(&holders{t: t, c: c}).collect("operator snapshot restore "+backup, was.Shares[:3], "restored")
}

// awaitMembership waits until every node of a cluster without keys knows all members, and has confirmed that list with
// the leader. Until then, a node reports a negative lag and exchanges no shares.
func awaitMembership(c *testcluster.Cluster) {
	c.Eventually(30*time.Second, "all members at all nodes", func(ctx context.Context) error {
		joined := 0
		for _, n := range c.Nodes {
			log, _ := os.ReadFile(filepath.Join(n.Dir, "server.log"))
			joined += strings.Count(string(log), "node.joined")
		}
		indexes := map[uint64]bool{}
		for _, n := range c.Nodes {
			h, err := n.Client().Health(ctx)
			if err != nil {
				return err
			}
			indexes[h.AppliedIndex] = true
			if joined < len(c.Nodes) || len(indexes) > 1 || h.LagSeconds < 0 {
				return fmt.Errorf("%d have joined, and %s has %+v", joined, n.Name, h)
			}
		}
		return nil
	})
}

func TestResetKeyPolicyEndsALockout(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Nodes: 1})
	h, key := &holders{t: t, c: c}, createKey(t, c.Client(), "locked")
	until := func(date string) string {
		return fmt.Sprintf(`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"AWS":"000000000000"},
			"Action":"kms:*","Resource":"*","Condition":{"DateLessThan":{"aws:CurrentTime":"%sT00:00:00Z"}}}]}`, date)
	}
	h.done("operator locked-keys", "", "Every key can be managed")
	h.done("key schedule-deletion --days 7 "+key, "", "")
	h.done("key policy put "+key, until("2200-01-01"), "")
	h.done("operator locked-keys", "", string(kms.LockLater))
	h.refused("doctor", "", "'lockstep key policy put")
	h.done("key policy put --bypass-policy-lockout-safety-check "+key, until("2020-01-01"), "")
	h.refused("key cancel-deletion "+key, "", "access_denied")
	if said := h.refused("doctor", "", "reset-key-policy"); !strings.Contains(said, key) {
		t.Errorf("doctor does not name the key: %s", said)
	}

	reset := "operator reset-key-policy " + key
	h.refused(reset, c.Shares[0]+"\n"+c.Shares[1], "share")
	h.refused("operator reset-key-policy "+c.Shares[0], "", "not a key share")
	tooMany := reset + strings.Repeat(" "+c.Shares[0], 33)
	if said := h.refused(tooMany, "", "too many"); strings.Contains(said, c.Shares[0]) {
		t.Error("the error shows a share")
	}
	h.refused("key cancel-deletion "+key, "", "access_denied")
	if said := h.collect(reset, c.Shares[:3], "still scheduled"); !strings.Contains(said, "2020-01-01") {
		t.Errorf("the old policy is not printed: %s", said)
	}
	h.done("key cancel-deletion "+key, "", "")
	h.done("operator locked-keys", "", "Every key can be managed")
	h.done(reset, strings.Join(c.Shares[2:], ""), "the default one")
	if !regexp.MustCompile(`"eventName":"ResetKeyPolicy".*"collection":.*` + key).MatchString(h.trails()) {
		t.Error("the trail lacks the reset with its collection and its key")
	}
}

// An alias can move while a holder reads the terms.
func TestShareCountsOnlyForTheTermsThatWereShown(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Nodes: 1})
	h, shown, other := &holders{t: t, c: c}, createKey(t, c.Client(), "shown"), createKey(t, c.Client(), "other")
	h.done("alias create alias/locked "+shown, "", "")
	q := ceremony.CollectRequest{Ceremony: ceremony.KindResetKeyPolicy, KeyID: "alias/locked", Preview: true,
		KeyShares: []kms.SensitiveString{kms.SensitiveString(c.Shares[0])}}
	preview, err := c.Client().CollectKeyShares(t.Context(), q)
	check(t, err)

	h.done("alias update alias/locked "+other, "", "")
	q.Preview, q.AgreedTerms = false, preview.Terms
	if answer, err := c.Client().CollectKeyShares(t.Context(), q); kms.CodeOf(err) != kms.CodeConflict {
		t.Fatalf("the share counts for another key: %+v, %v", answer, err)
	}
	h.done("alias update alias/locked "+shown, "", "")
	if answer, err := c.Client().CollectKeyShares(t.Context(), q); err != nil || answer.Progress != 1 {
		t.Errorf("the share does not count for the key that was shown: %+v, %v", answer, err)
	}
}

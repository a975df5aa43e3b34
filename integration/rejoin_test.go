package integration

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/transport"
)

const rejoinA = "lockstep operator site rejoin a"

// takenOver is a cluster whose site b has taken over. During the cut, site a made one key and disabled another. Its
// first node missed both, and also the destruction of a new secret.
type takenOver struct {
	*rekeying
	a       []*testcluster.Node
	b       *testcluster.Node
	revoked string
	late    *kms.EncryptAnswer
}

// startTakenOver returns with the link back, and the nodes of site a stopped.
func startTakenOver(t *testing.T, duringCut ...func(*takenOver)) *takenOver {
	c := testcluster.Start(t, testcluster.Options{Nodes: 4, Config: func(i int, c *config.Node) {
		if c.Site = "a"; i == 3 {
			c.Site = "b"
			c.Replica = true
		}
	}})
	w := &takenOver{rekeying: &rekeying{t: t, c: c}, a: c.Nodes[:3], b: c.Nodes[3]}
	waitSites(c, w.b, func(a, b kms.Site) bool { return a.Up == 3 && b.Up == 1 })
	w.revoked = createKey(t, c.ClientOf(w.b), "both have it")
	waitAnchored(c, w.b, c.Nodes...) // The failover would lose an audit key that has not reached site b.
	c.Net.Isolate(w.b)
	w.mustRun("lockstep secret put kv/leaked a=b --addr "+w.a[0].APIAddr, nil)
	check(t, w.a[0].Stop())
	old := c.ClientOf(w.a[1:]...)
	late := createKey(t, old, "only site a has it")
	var err error
	w.late, err = old.Encrypt(background(t), &kms.EncryptRequest{KeyID: late, Plaintext: []byte("late")})
	check(t, err)
	err = old.DestroySecret(background(t), &kms.SecretRequest{Name: "kv/leaked"})
	check(t, err)
	w.mustRun("lockstep key disable "+w.revoked+" --wait none", nil)
	for _, change := range duringCut {
		change(w)
	}
	check(t, errors.Join(w.a[1].Stop(), w.a[2].Stop()))
	w.mustRefuse("lockstep operator failover --yes", c.Shares, "named sites")
	w.mustRun("lockstep operator site failover b --yes", c.Shares)
	c.Net.Heal()
	return w
}

func (w *takenOver) says(line string, shares []string, wanted ...string) string {
	w.t.Helper()
	said := w.mustRun(line, shares)
	w.t.Logf("$ %s\n%s", line, said)
	for _, want := range wanted {
		if !strings.Contains(said, want) {
			w.t.Fatalf("it does not say %q", want)
		}
	}
	return said
}

func (w *takenOver) wantUnmerged(nodes ...*testcluster.Node) {
	w.t.Helper()
	var want []string
	for _, n := range nodes {
		want = append(want, n.Name)
	}
	seen, err := w.b.Client().ListSites(background(w.t))
	check(w.t, err)
	if got := seen.Sites[0].Unmerged; !slices.Equal(got, want) {
		w.t.Fatalf("unmerged are %v, want %v", got, want)
	}
}

func (w *takenOver) decryptLate(at *testcluster.Node) error {
	_, err := at.Client().Decrypt(background(w.t), &kms.DecryptRequest{CiphertextBlob: w.late.CiphertextBlob})
	return err
}

func TestRejoin(t *testing.T) {
	t.Parallel()
	w := startTakenOver(t)
	shares := w.c.Shares
	backup := filepath.Join(t.TempDir(), "before.backup")
	w.mustRun("lockstep operator snapshot save "+backup, nil)
	w.mustRefuse(rejoinA+" --yes", shares, "does not respond")
	w.mustRefuse(rejoinA+" --yes --give-up "+w.a[0].Name, shares[:1], "1 of the 3")
	w.mustRefuse(rejoinA+" --yes --give-up typo", shares, "No node called typo")
	w.mustRefuse("lockstep operator site rejoin b --yes", shares, "returning site: a")
	w.mustRefuse("lockstep operator rejoin --yes", shares, "returning site: a")
	for _, n := range w.a { // Emptied by hand, these nodes would form a cluster of their own.
		n.Config.Peers = n.Config.Peers[:3]
	}
	w.a[0].Start()
	w.a[1].Start()
	w.mustRefuse(rejoinA+" --dry-run", shares, w.revoked)
	w.mustRefuse(rejoinA, shares, "add --yes")
	w.wantUnmerged(w.a...)
	if w.decryptLate(w.b) == nil {
		t.Fatal("a key was merged without consent")
	}

	// A node that can be read is merged, even if it is given up.
	w.mustRefuse(rejoinA+" --yes --give-up "+w.a[1].Name, shares, "listed for "+w.a[2].Name)
	w.wantUnmerged(w.a[2])
	check(t, w.decryptLate(w.b))
	w.says("lockstep key describe "+w.revoked, nil, "Disabled")
	w.mustRefuse("lockstep secret get kv/leaked", nil, "not_found")
	w.a[2].Start()
	w.says(rejoinA+" --yes", shares, "site switchover a")
	w.wantUnmerged()

	w.mustRun("lockstep operator unseal --cluster", shares[:3])
	w.mustRun("lockstep key enable "+w.revoked+" --wait all --timeout 10s", nil)
	w.says(rejoinA, shares, "BUT NOT HERE")
	w.says("lockstep key describe "+w.revoked, nil, "Enabled")
	w.mustRun("lockstep operator site switchover a", nil)
	check(t, w.decryptLate(w.a[0]))
	for _, n := range w.c.Nodes {
		verifyTrail(t, w.c, n)
	}

	left, err := w.b.Client().DestructionStatus(background(t), &ceremony.DestructionStatusRequest{})
	check(t, err)
	kept := left.Nodes[1].FormerStates[0]
	if kept.Until == nil || time.Until(*kept.Until) < 29*24*time.Hour {
		t.Fatalf("the former state is %+v", kept)
	}
	w.says("lockstep operator destruction status", nil, kept.Path, kept.Until.Format(time.DateOnly))
	w.says("lockstep operator recover --dry-run --data-dir "+kept.Path, nil, w.a[1].Name)
	w.says("lockstep operator snapshot merge --dry-run /on/another/host/"+filepath.Base(kept.Path), shares, "STATE OF")

	// A restore undoes the merge, so the nodes keep their former states until it is repeated.
	w.mustRun("lockstep operator snapshot restore --yes "+backup, shares)
	w.mustRun("lockstep operator unseal --cluster", shares[:3])
	w.b.WaitServing()
	w.wantUnmerged(w.a...)
	w.says(rejoinA+" --yes", shares, w.revoked)
	w.wantUnmerged()
	check(t, w.decryptLate(w.b))
}

// Neither replacing a node nor removing it ends the reminder. A merge of its directory does, and so does giving it up.
func TestUnmergedNodesAreRemembered(t *testing.T) {
	t.Parallel()
	w := startTakenOver(t)
	shares := w.c.Shares
	removed, replaced, dead := w.a[0], w.a[1], w.a[2]
	kept := replaced.DataDir() + ".kept"
	check(t, os.Rename(replaced.DataDir(), kept))
	replaced.Start()
	w.mustRun("lockstep operator remove --yes "+removed.Name, nil)
	removed.Start()
	waitSites(w.c, w.b, func(a, _ kms.Site) bool { return len(a.Nodes) == 1 })
	w.mustRefuse(rejoinA+" --yes", shares, "is refused")
	w.mustRun("lockstep operator snapshot merge --dry-run "+kept, shares)
	w.mustRun("lockstep operator snapshot merge --yes --key "+w.revoked+" "+kept, shares)
	w.wantUnmerged(w.a...)
	for _, command := range []string{"status", "doctor"} {
		if said, _ := w.run("lockstep "+command, nil); !strings.Contains(said, "not merged") {
			t.Errorf("%s does not remind of the merge:\n%s", command, said)
		}
	}

	w.mustRun("lockstep operator snapshot merge --yes --repeat-revocations "+kept, shares)
	check(t, removed.Stop())
	w.says("lockstep operator snapshot merge --yes "+removed.DataDir(), shares, "missing from newer data")
	w.mustRefuse("lockstep secret get kv/leaked", nil, "not_found")
	w.wantUnmerged(removed, dead)
	w.says(rejoinA+" --yes --give-up "+removed.Name+" --give-up "+dead.Name, shares, "GIVEN UP")
	w.wantUnmerged()
}

func TestRejoinAfterARekeyCollectsTheOldShares(t *testing.T) {
	t.Parallel()
	w := startTakenOver(t)
	var next struct{ Shares []string }
	made := w.mustRun("lockstep operator rekey --shares 2 --threshold 2 -o json --addr "+w.b.APIAddr, w.c.Shares)
	check(t, json.Unmarshal([]byte(made), &next))
	w.says("lockstep operator rekey finish", next.Shares, "Keep the old shares")
	for _, n := range w.a {
		n.Start()
	}
	w.mustRefuse(rejoinA+" --yes", next.Shares, "was rekeyed")
	h, err := w.b.Client().Health(background(t))
	check(t, err)
	w.wantRefused(w.a[0], "stranger", h.Epoch)
	w.wantRefused(w.a[0], w.b.Name, 1)
	w.wantRefused(w.b, w.a[0].Name, h.Epoch)
	for i, want := range []string{"1 of 3", "2 of 3", "MEMBERS AGAIN"} {
		w.says(rejoinA+" --collect --yes", w.c.Shares[i:i+1], want)
	}
	w.mustRun("lockstep operator unseal --cluster", next.Shares)
	w.a[0].WaitServing()
	check(t, w.decryptLate(w.a[0]))
}

func waitSites(c *testcluster.Cluster, at *testcluster.Node, ok func(a, b kms.Site) bool) {
	c.TB.Helper()
	c.Eventually(time.Minute, "the sites", func(ctx context.Context) error {
		seen, err := at.Client().ListSites(ctx)
		if err == nil && (seen.Leader == "" || len(seen.Sites) != 2 || !ok(seen.Sites[0], seen.Sites[1])) {
			err = fmt.Errorf("%+v", seen)
		}
		return err
	})
}

func (r *rekeying) mustRefuse(line string, shares []string, want string) {
	r.t.Helper()
	if said, err := r.run(line, shares); err == nil || !strings.Contains(said, want) {
		r.t.Fatalf("%s: %v: %s", line, err, said)
	}
}

// wantRefused asks a node for its former states, with a new certificate for the given name.
func (w *takenOver) wantRefused(at *testcluster.Node, name string, epoch uint64) {
	w.t.Helper()
	pair, err := w.c.CA.IssueNode(name, nil, transport.Validity{})
	check(w.t, err)
	cert, err := pair.TLS()
	check(w.t, err)
	peer, err := transport.New(transport.Config{Listen: "127.0.0.1:0", Name: name, Cert: cert, CA: w.c.CA.Pool(),
		Local:   func() transport.Hello { return transport.Hello{NodeID: "another", Epoch: epoch} },
		Resolve: func(string) (string, error) { return at.PeerAddr(), nil }})
	check(w.t, err)
	defer peer.Close()
	_, err = rpc.Call[any](background(w.t), peer, at.Name, "rejoin.list", struct{}{})
	if kind := rpc.KindOf(err); kind != rpc.KindRefused && kind != rpc.KindNoMember {
		w.t.Errorf("%s answers %s of epoch %d with %v", at.Name, name, epoch, err)
	}
}

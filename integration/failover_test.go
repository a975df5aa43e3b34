package integration

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/server/config"
)

// outage is a cluster without sites whose nodes are all stopped. The survivor has missed the key late.
type outage struct {
	*rekeying
	survivor    *testcluster.Node
	lost        []*testcluster.Node
	early, late string
	changes     *lostChanges
}

func startOutage(t *testing.T, options testcluster.Options) *outage {
	return startOutageWith(t, options, false)
}

func startOutageWith(t *testing.T, options testcluster.Options, changes bool) *outage {
	c := testcluster.Start(t, options)
	last := len(c.Nodes) - 1
	o := &outage{rekeying: &rekeying{t: t, c: c}, survivor: c.Nodes[last], lost: c.Nodes[:last]}
	o.early = createKey(t, c.ClientOf(o.survivor), "all have it")
	if options.Binary == "" {
		o.wantText(false, "operator failover --yes", "needs no failover")
	}
	if changes {
		o.changes = prepareLostChanges(o.rekeying)
	}
	check(t, o.survivor.Stop())
	o.late = createKey(t, c.ClientOf(o.lost...), "the survivor lacks it")
	if changes {
		o.changes.makeAt(o.lost[0])
	}
	c.Stop()
	return o
}

// wantText runs a command with the key shares, and checks its result and its output, wherever the lines break.
func (r *rekeying) wantText(succeeds bool, command string, texts ...string) string {
	r.t.Helper()
	said, err := r.run("lockstep "+command, r.c.Shares[:3])
	r.t.Log(said)
	if (err == nil) != succeeds {
		r.t.Fatalf("%s: %v", command, err)
	}
	said = strings.Join(strings.Fields(said), " ")
	for _, text := range texts {
		if !strings.Contains(said, text) {
			r.t.Fatalf("%s does not say %q", command, text)
		}
	}
	return said
}

// wantAwaited checks that a command whose wait timed out lists n. It may list healthy nodes too, because a follower
// lists every other member if the leader's response misses the deadline.
func (r *rekeying) wantAwaited(n *testcluster.Node, said string) {
	r.t.Helper()
	if !regexp.MustCompile(`(leases expire|old state): (node-\d+, )*` + n.Name + `\b`).MatchString(said) {
		r.t.Fatalf("%s is not listed as a node that may still serve", n.Name)
	}
}

func (o *outage) follow(section string, atMost int) {
	o.t.Helper()
	commands := commandArgs(o.t, "operations/recovery.md", section)
	if len(commands) > atMost {
		o.t.Fatalf("%q takes %d commands", section, len(commands))
	}
	for _, words := range commands {
		if words[1] == "failover" || words[1] == "rejoin" {
			words = append(words, "--yes")
		}
		o.wantText(true, strings.Join(words, " "))
	}
}

func (o *outage) wantNoReminder() {
	o.t.Helper()
	if said, _ := o.run("lockstep doctor", nil); strings.Contains(said, "rejoin") {
		o.t.Fatal(said)
	}
}

func TestMajorityDownByTheManual(t *testing.T) {
	t.Parallel()
	o := startOutageWith(t, testcluster.Options{}, true)
	o.survivor.Start()
	o.follow("When the majority is down", 2)
	o.survivor.WaitServing()
	o.wantText(false, "operator failover --yes", "already taken over")
	o.wantText(false, "doctor", "not merged yet", "'lockstep operator rejoin --unseal'")
	o.wantText(true, "key disable "+o.early, "Nodes left behind may still serve")
	o.wantText(false, "key enable "+o.early+" --wait all --wait-timeout 4s", "Waiting for all nodes",
		"operator remove "+o.lost[0].Name)

	// The majority returns before the network does, and continues its own history.
	o.c.Net.Isolate(o.survivor)
	for _, n := range o.lost {
		n.Start()
	}
	for _, n := range o.lost {
		n.Unseal()
		n.WaitServing()
	}
	forked := createKey(t, o.c.ClientOf(o.lost...), "after the failover")
	o.wantText(false, "doctor", "outdated copy")
	o.c.Net.Heal()
	o.awaitReason("quarantined", o.lost...)

	o.follow("When the nodes return", 3)
	members, err := o.survivor.Client().Members(background(t))
	check(t, err)
	for _, m := range members.Members {
		if !m.Voter {
			t.Errorf("%s has no vote", m.Name)
		}
	}
	o.lost[0].WaitServing()
	for _, key := range []string{o.early, o.late, forked} {
		check(t, roundTrip(background(t), key, o.survivor.Client(), o.lost[0].Client()))
	}
	o.wantText(true, "key disable "+o.early+" --wait all --wait-timeout 10s")
	o.changes.review(o.survivor)
	o.wantNoReminder()
}

func (r *rekeying) awaitReason(reason string, nodes ...*testcluster.Node) {
	for _, n := range nodes {
		r.c.Eventually(30*time.Second, n.Name+" is "+reason, func(ctx context.Context) error {
			if h, err := n.Client().Health(ctx); err != nil || h.Reason != reason {
				return notYet("%+v, %v", h, err)
			}
			return nil
		})
	}
}

func TestTwoFailoversWithoutSites(t *testing.T) {
	t.Parallel()
	o := startOutage(t, testcluster.Options{})
	var keys []string
	for _, n := range []*testcluster.Node{o.lost[0], o.survivor} {
		o.c.Stop()
		n.Start()
		o.follow("When the majority is down", 2)
		keys = append(keys, createKey(t, o.c.ClientOf(n), "only one has it"))
	}
	for _, n := range o.lost {
		n.Start()
	}
	o.awaitReason("quarantined", o.lost...)
	o.follow("When the nodes return", 3)
	for _, key := range append(keys, o.late) {
		check(t, roundTrip(background(t), key, o.survivor.Client(), o.survivor.Client()))
	}
}

func TestNoFailoverBesideReachableMajority(t *testing.T) {
	t.Parallel()
	r := rekeyingOf(t, testcluster.Options{})
	alone := r.c.Followers()[0]
	r.c.Net.Isolate(alone)
	r.wantText(false, "operator failover --yes --addr "+alone.APIAddr, "the other nodes are up")
}

func TestEmptyNodesTakeTheVotesFromSurvivingReplica(t *testing.T) {
	t.Parallel()
	o := startOutage(t, testcluster.Options{Nodes: 2, Config: func(i int, c *config.Node) { c.Replica = i == 1 }})
	voter := o.lost[0]
	voter.Wipe()
	o.survivor.Start()
	voter.Start()
	o.wantText(true, "operator failover --yes")
	o.c.Unseal()
	o.c.Eventually(30*time.Second, "the votes are as configured", func(ctx context.Context) error {
		a, err := o.c.Client().Members(ctx)
		if err != nil || len(a.Members) != 2 || !a.Members[0].Voter || a.Members[1].Voter {
			return notYet("%+v, %v", a, err)
		}
		return nil
	})
	o.wantText(false, "doctor", "not merged yet", "--give-up")
	o.wantText(true, "operator rejoin --yes --give-up "+voter.Name)
	o.wantNoReminder()
}

func TestRecoverLeavesReminders(t *testing.T) {
	t.Parallel()
	o := startOutage(t, testcluster.Options{})
	o.wantText(true, "operator recover --data-dir "+o.survivor.DataDir())
	o.survivor.Start()
	o.survivor.Unseal()
	o.survivor.WaitServing()
	o.wantText(false, "key disable "+o.early+" --wait all --wait-timeout 1s", "may serve indefinitely")

	kept := o.lost[0].DataDir() + ".kept"
	check(t, os.Rename(o.lost[0].DataDir(), kept))
	o.lost[0].Start()
	waitForVoters(t, o.c, o.lost[0], o.survivor)
	o.wantText(false, "doctor", "not merged yet, from "+o.lost[0].Name)
	o.wantText(true, "operator snapshot merge --yes "+kept) // It must not wait for the node that is still down.
	o.wantText(true, "key enable "+o.late)
	o.lost[1].Start()
	o.awaitReason("quarantined", o.lost[1])
	o.follow("When the nodes return", 3)
	o.wantNoReminder()
}

func TestRestoreAfterRecovery(t *testing.T) {
	t.Parallel()
	s := startScheduledOf(t, 2, func(int, *config.Node) {})
	o := &outage{rekeying: &rekeying{t: t, c: s.Cluster}, survivor: s.Nodes[0]}
	lost := s.Nodes[1]
	o.c.Stop()
	o.wantText(true, "operator recover --yes --data-dir "+o.survivor.DataDir())
	kept := lost.DataDir() + ".kept"
	check(t, os.Rename(lost.DataDir(), kept))
	for _, n := range s.Nodes {
		n.Start()
	}
	o.survivor.Unseal()
	waitForVoters(t, o.c, s.Nodes...)
	before, after := filepath.Join(t.TempDir(), "before"), filepath.Join(t.TempDir(), "after")
	o.wantText(true, "operator snapshot save "+before)
	o.wantAwaited(lost, o.wantText(true, "operator snapshot merge --yes --repeat-revocations --wait-timeout 1s "+kept))
	o.wantText(true, "operator snapshot save "+after)
	restore := func(backup, timeout, want string, reminds bool) string {
		t.Helper()
		output := o.wantText(true, "operator snapshot restore --yes --wait-timeout "+timeout+" "+backup, want)
		o.c.Unseal()
		o.survivor.WaitServing()
		if said, _ := o.run("lockstep doctor", nil); strings.Contains(said, "not merged yet") != reminds {
			t.Errorf("after restoring %s: %s", backup, said)
		}
		return output
	}
	o.wantAwaited(lost, restore(after, "3s", "leases expire", false))
	s.passed.Add(int64(3 * time.Minute)) // The replaced node's lease expires.
	o.survivor.WaitServing()
	// The timeout allows for a slow follower, but is shorter than a lease.
	restore(before, "20s", "every node is sealed", true)
	restore(after, "20s", "every node is sealed", false)
}

func TestGiveUpAdviceNamesEveryNode(t *testing.T) {
	t.Parallel()
	r := rekeyingOf(t, testcluster.Options{})
	survivor, lost := r.c.Nodes[2], r.c.Nodes[:2]
	r.wantText(true, "secret put kv/s v=1 --wait all")
	check(t, survivor.Stop())
	r.wantText(true, "secret put kv/s v=2")
	r.c.Stop()
	survivor.Start()
	(&outage{rekeying: r}).follow("When the majority is down", 2)
	r.wantText(true, "secret destroy-all kv/s --yes")
	for _, n := range lost {
		n.Start()
	}
	r.awaitReason("quarantined", lost...)
	advice := []string{"--give-up " + lost[0].Name, "--give-up " + lost[1].Name}
	r.wantText(false, "operator rejoin --yes", advice...)
	r.wantText(true, "operator rejoin --yes "+strings.Join(advice, " "))
}

func TestLeaseOutlastsRestoreOfShorterBound(t *testing.T) {
	t.Parallel()
	s := startScheduledOf(t, 3, func(int, *config.Node) {})
	r := &rekeying{t: t, c: s.Cluster}
	key := createKey(t, r.c.Client(), "in the backup")
	backup := filepath.Join(t.TempDir(), "short.backup")
	r.wantText(true, "operator snapshot save "+backup)
	r.wantText(true, "setting put revocation_bound 1h --wait all")
	followers := r.c.Followers()
	far, rest := followers[0], []*testcluster.Node{followers[1], r.c.Leader()}
	check(t, far.Stop()) // Its next lease has the long bound for certain.
	far.Start()
	far.Unseal()
	far.WaitServing()
	r.c.Net.Isolate(far)

	// The command waits for the node that is cut off, until the operator interrupts it.
	at := " --addr " + rest[0].APIAddr
	restore := exec.CommandContext(t.Context(), testcluster.Binary(t),
		strings.Fields("operator snapshot restore --yes "+backup+at)...)
	restore.Env = environment(r.c)
	restore.Stdin = strings.NewReader(strings.Join(r.c.Shares, "\n"))
	var said strings.Builder
	restore.Stderr = &said
	check(t, restore.Start())
	r.awaitReason("sealed", rest...)
	check(t, restore.Process.Signal(os.Interrupt))
	if err := restore.Wait(); err == nil || !strings.Contains(said.String(), "unseal --cluster") {
		t.Errorf("after an interrupt: %v, %s", err, &said)
	}
	for _, n := range rest {
		check(t, n.Stop())
		n.Start()
	}
	for _, n := range rest {
		n.Unseal()
		n.WaitServing()
	}
	s.passed.Add(int64(3 * time.Minute)) // The backup has the default bound of a minute.
	rest[0].WaitServing()
	r.wantAwaited(far, r.wantText(false, "key disable "+key+" --wait all --wait-timeout 2s"+at))
	check(t, roundTrip(background(t), key, far.Client(), far.Client()))
	r.wantAwaited(far, r.wantText(true, "operator snapshot restore --yes --wait-timeout 1s "+backup+at))
}

//go:build long && linux

package integration

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/server"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/config"
)

// TestSharedFaults is like TestIncidents, for faults that all nodes can have without failing a request.
func TestSharedFaults(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]struct {
		processes bool // The test can block connections only between nodes in its own process.
		play      func(*incident)
	}{
		"a firewall stops new connections":      {false, firewallStopsNewConnections},
		"the followers cannot reach each other": {false, followersAreApart},
		"a switch drops large packets":          {false, largePacketsAreDropped},
		"only entries are too large":            {false, onlyEntriesAreDropped},
		"a slow link raises no alarm":           {false, slowLinkIsQuiet},
		"all data directories are deleted":      {true, allDirectoriesAreDeleted},
		"two data directories are deleted":      {true, twoDirectoriesAreDeleted},
		"a rolling restart raises no alarm":     {true, rollingRestartIsQuiet},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testcluster.Binary(t) // The build must not count toward a delay.
			in := &incident{t: t, dir: t.TempDir(), backups: t.TempDir(), ciphertexts: map[string][]byte{}}
			in.c = testcluster.Start(t, testcluster.Options{Processes: row.processes, TLS: true,
				Hooks: func(_ int, s *server.TestHooks) { s.Timing = patientLeader },
				Config: func(_ int, c *config.Node) {
					c.Backup.Schedule, c.Backup.To = daily, in.backups
					c.Raft.SnapshotThreshold, c.Raft.SnapshotInterval, c.Raft.TrailingLogs = 5, time.Second, 2
					if !row.processes { // An election would fail, so a busy machine must cause none.
						c.Raft.HeartbeatTimeout, c.Raft.ElectionTimeout = 3*time.Second, 3*time.Second
					}
				}})
			waitForVoters(t, in.c, in.c.Nodes...)
			in.addKey()

			row.play(in)
			in.checkRecovered()
			in.must("health --all")
		})
	}
}

// patientLeader keeps the real intervals, but lets the leader outlast a stall.
func patientLeader(t *cluster.Timing) { t.LeaderLease = t.HeartbeatTimeout }

// awaitNextStepWithin is awaitNextStep for a finding whose delay is promised.
func (in *incident) awaitNextStepWithin(limit time.Duration, words string) string {
	in.t.Helper()
	begun := time.Now()
	step := in.awaitNextStep(words)
	if took := time.Since(begun); took > limit {
		in.t.Errorf("got the finding after %v, want it within %v", took, limit)
	}

	in.mustFail("doctor", words)
	return step
}

// mustFail waits until a command fails with the given words.
func (in *incident) mustFail(line, words string) {
	in.t.Helper()
	in.poll(line+" fails with "+words, func(context.Context) error {
		said, err := in.output(line)
		if err == nil || !strings.Contains(strings.Join(strings.Fields(said), " "), words) {
			return notYet("%v: %s", err, said)
		}

		in.t.Log(said)
		return nil
	})
}

func (in *incident) wantMetric(n *testcluster.Node, line string) {
	in.t.Helper()
	in.poll(n.Name+" reports "+line, func(ctx context.Context) error {
		all, err := n.Client().Metrics(ctx, "")
		if err != nil || !strings.Contains(string(all), "\n"+line+"\n") {
			return notYet("%v", err)
		}
		return nil
	})
}

func firewallStopsNewConnections(in *incident) {
	nodes := in.c.Nodes
	for i, n := range nodes {
		in.c.Net.Block(n, nodes[(i+1)%len(nodes)])
	}
	in.awaitNextStepWithin(time.Minute, "cannot open new connections to node-0 at "+nodes[0].Config.PeerListen)
	in.mustFail("health --all", "would cost the majority")
	in.wantMetric(nodes[1], `lockstep_peer_reachable{peer="node-0"} 0`)
	in.addKey()

	restarted := in.c.Followers()[1] // not the first address
	check(in.t, restarted.Stop())
	restarted.Start()
	in.mustFail("operator unseal --cluster", restarted.Name+" is still sealed, because it cannot open new connections")
	in.awaitNextStep("repair the firewall")
	if said, _ := in.run("doctor"); strings.Contains(said, "operator unseal") {
		in.t.Errorf("got %s, want no request for shares", said)
	}

	in.c.Net.Heal() // The shares are still being relayed, so the node unseals by itself.
}

func followersAreApart(in *incident) {
	leader, followers := in.c.Leader(), in.c.Followers()
	in.c.Net.Cut(followers[0], followers[1])
	in.awaitNextStepWithin(time.Minute, "cannot open new connections to "+followers[1].Name)

	in.mustFail("health --all", "stopping "+leader.Name+" would cost the majority")
	for _, n := range in.c.Nodes { // as behind a load balancer
		in.mustFail("doctor --addr "+n.APIAddr, "cannot open new connections")
		in.mustFail("health --all --addr "+n.APIAddr, "would cost the majority")
	}
	in.c.Net.Heal()
}

// deleteDirectories deletes data directories after the logs have been compacted, and takes the advised backup.
func deleteDirectories(in *incident, nodes ...*testcluster.Node) {
	in.poll("the logs are compacted", func(context.Context) error {
		in.addKey()
		if files, _ := os.ReadDir(nodes[0].DataDir() + "/raft/snapshots"); len(files) < 2 {
			return notYet("%d snapshots", len(files))
		}
		return nil
	})
	for _, n := range nodes {
		n.Wipe()
	}

	advice := in.awaitNextStepWithin(20*time.Second, "the data directory was deleted")
	in.mustFail("health --all", "take a backup")
	in.wantMetric(nodes[0], "lockstep_data_dir_missing 1")
	in.addKey()
	in.follow(advice, "operator snapshot save")
	in.must("operator snapshot restore lockstep.backup --drill")
}

func allDirectoriesAreDeleted(in *incident) {
	deleteDirectories(in, in.c.Nodes...)

	in.c.Stop()
	for _, n := range in.c.Nodes {
		n.Wipe()
	}
	in.startAll()
	in.awaitNextStep("snapshot restore")
	in.must("operator snapshot restore lockstep.backup --unseal")
	in.must("operator snapshot release")
}

func twoDirectoriesAreDeleted(in *incident) {
	intact := in.c.Followers()[0]
	affected := []*testcluster.Node{in.c.Leader(), in.c.Followers()[1]}
	deleteDirectories(in, affected...)

	for _, n := range affected {
		in.must("operator transfer-leader " + intact.Name)
		check(in.t, n.Stop())
		n.Wipe()
		n.Start()
		n.Unseal()
		waitForVoters(in.t, in.c, in.c.Nodes...)
	}
}

func rollingRestartIsQuiet(in *incident) {
	for _, n := range in.c.Nodes {
		check(in.t, n.Stop())
		in.poll("another node misses "+n.Name, func(ctx context.Context) error {
			h, err := in.c.Followers()[0].Client().Health(ctx)
			if err != nil || len(*h.UnreachablePeers) == 0 {
				return notYet("%v", err)
			}
			return nil
		})

		down, _ := in.run("doctor")
		n.Start()
		n.Unseal()
		n.WaitServing()
		if up, _ := in.run("doctor"); strings.Contains(down+up, "cannot open new connections") {
			in.t.Errorf("got %s and then %s, want no finding about connections", down, up)
		}
		in.must("health --all")
	}
}

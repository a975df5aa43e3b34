package chaos

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"math"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
	"github.com/lockstep-kms/lockstep/seal/provider"
	"github.com/lockstep-kms/lockstep/transport"
)

// node is a machine together with the run's observed and intended state for it.
type node struct {
	Machine
	index           int
	name            string
	site            string // "" in a cluster without sites
	api, peer       string
	electionTimeout string         // "" for the default
	anonymousClient *client.Client // client without credentials

	member atomic.Bool                   // whether the node is supposed to be in the cluster
	health atomic.Pointer[client.Health] // last health response; nil if the node did not respond

	removals, demotions atomic.Int32 // calls to remove or demote this node that may have taken effect

	// Only the goroutine that performs the schedule's steps uses the fields below.
	replica         bool
	votes           bool // The node voted when a cluster with sites was last whole.
	leftBehind      bool // A failover left the node out, and it still has its old directory.
	leaving         bool // The node will be removed once its successor is a voter.
	keptDown        bool // The schedule keeps the node down.
	pauses          bool // The node starts with PausedTimeout.
	runsOldRelease  bool // runs the previous release
	wasSetBack      bool // The node may have lost data at some time.
	upgraded        bool // has run this release at least once
	ending          Ending
	startedAt       time.Duration
	skew            time.Duration // offset of the node's wall clock
	drift           int           // clock drift in parts per million
	image           Files
	imageKnownStale bool // whether all other nodes know that this node has progressed beyond image
	advice          *advice
	advisedSince    time.Duration // when the node's messages first gave the current advice
	trail           check.Trail
	auditDiskFaulty bool
	savedStateGlobs []string // glob patterns for the backups that the node saved before restores
}

func (n *node) dataDir() string { return filepath.Join(n.Dir(), DataDir) }

const initToken = "the token of this run"

// prepareNodes creates the certificates and the configuration.
func (r *run) prepareNodes() (err error) {
	if r.certDir, err = os.MkdirTemp("", "lockstep-chaos-"); err != nil {
		return err
	}
	ca, err := transport.NewCA("chaos", transport.Validity{})
	if err != nil {
		return err
	}
	if err := ca.Save(r.certDir); err != nil {
		return err
	}
	r.http = &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: ca.Pool()}, MaxIdleConnsPerHost: 8,
		DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			return r.world.Dial(ctx, addr)
		}}}
	r.settings = map[string]string{
		"init-token":              initToken,
		"allow-unlocked-memory":   "true",
		"audit-durability":        pick(r.rng, "write", "fsync"),
		"raft-snapshot-threshold": pick(r.rng, "8", "30", "50000"), "raft-trailing-logs": pick(r.rng, "4", "20"),
		"raft-snapshot-interval": "1s", "raft-checkpoint-interval": "4s",
	}
	if r.schedule.Consensus {
		r.settings["raft-snapshot-threshold"] = pick(r.rng, "3", "8", "8", "50000", "50000")
		r.settings["raft-trailing-logs"], r.settings["raft-snapshot-interval"] = pick(r.rng, "1", "4", "30"), "300ms"
		r.settings["raft-commit-timeout"] = pick(r.rng, "5ms", "25ms", "25ms")
	}
	if slices.ContainsFunc(r.schedule.Steps, func(s Step) bool { return s.Action == revertStep }) {
		r.settings["raft-snapshot-threshold"] = pick(r.rng, "3", "8", "20", "30")
	}
	if slices.ContainsFunc(r.schedule.Steps, func(s Step) bool { return s.Action == "auto-unseal" }) {
		file := filepath.Join(r.certDir, "unseal.key")
		r.settings["auto-unseal"] = "file:" + file
		if err := provider.WriteFile(file); err != nil {
			return err
		}
	}
	if r.schedule.Upgrade {
		r.history.UpgradedAt = math.MaxInt64
	}
	for i := range r.schedule.Machines() {
		if err := r.addNode(i, ca); err != nil {
			return err
		}
	}
	r.nodesByNumber = slices.Clone(r.nodes)
	// With unequal timeouts, a candidate can outwait the elections of other nodes.
	rng := newRand(r.schedule.Seed, 7)
	if !r.hasSites() && (rng.IntN(5) == 0 || r.schedule.Consensus && rng.IntN(3) > 0) {
		for _, n := range r.nodes {
			n.electionTimeout = pick(rng, "", "1500ms")
		}
	}
	return nil
}

// install brings the cluster up as an operator would.
func (r *run) install() error {
	if err := r.prepareNodes(); err != nil {
		return err
	}
	if err := errors.Join(r.superviseNodes(), r.retryUntilOK("init", r.init)); err != nil {
		return err
	}
	r.startWatching()
	if err := r.retryUntilOK("unsealing", r.allServe); err != nil {
		return err
	}
	if err := r.users.prepare(); err != nil || !r.hasSites() {
		return err
	}
	return r.prepareSites()
}

func (r *run) startWatching() {
	for _, n := range r.nodes {
		r.watchers.do(func(ctx context.Context) { r.watch(ctx, n) })
	}
}

func (r *run) addNode(i int, ca *transport.CA) error {
	n := &node{Machine: r.world.Machine(i), index: i, name: fmt.Sprint("node-", string(rune('a'+i)))}
	n.api, n.peer = n.Addrs()
	n.trail = check.Trail{Recorded: map[string]bool{}, Intended: map[string]bool{}}
	if all := places(r.schedule.Sites); i < len(all) {
		n.site, n.replica = all[i].site, all[i].replica
	}
	n.member.Store(i < r.schedule.Nodes)
	n.runsOldRelease = n.member.Load() && r.schedule.Upgrade
	n.anonymousClient = r.connect(n, "", "")
	r.nodes = append(r.nodes, n)
	host, _, _ := net.SplitHostPort(n.peer)
	pair, err := ca.IssueNode(n.name, []string{host}, transport.Validity{})
	if err != nil {
		return err
	}
	return pair.Save(r.certificate(n))
}

func (r *run) certificate(n *node) (cert, key string) {
	return filepath.Join(r.certDir, n.name+".pem"), filepath.Join(r.certDir, n.name+"-key.pem")
}

func (r *run) init(ctx context.Context) error {
	h, err := r.nodes[0].anonymousClient.Health(ctx)
	if err != nil || h.LeaderName == "" {
		return errors.Join(errors.New("no leader"), err)
	}
	if h.Level == nil || h.Level.Taken < r.schedule.firstLevel() {
		// Wait until the cluster has taken its release's level. After init, the cluster would first wait for the
		// level-soak period, and steps that need the level would be skipped in the meantime.
		return errors.New("no level")
	}
	a, err := r.nodes[0].anonymousClient.Init(ctx, client.InitRequest{Shares: 3, Threshold: 2, InitToken: initToken,
		Again: true})
	if err == nil {
		r.keepShares(a.Shares)
		r.users.root = r.identity(a.AccessKeyID, string(a.SecretAccessKey))
	}
	return err
}

// members returns the nodes that are supposed to be in the cluster.
func (r *run) members() []*node {
	return slices.DeleteFunc(slices.Clone(r.nodes), func(n *node) bool { return !n.member.Load() })
}

func (r *run) flags(n *node) map[string]string {
	var peers []string
	for _, m := range r.members() {
		if !m.replica || m.site != "" {
			peers = append(peers, m.name+"="+m.peer)
		}
	}
	cert, key := r.certificate(n)
	f := maps.Clone(r.settings)
	maps.Copy(f, launch.Node{Name: n.name, DataDir: n.dataDir(), API: n.api, Peer: n.peer, Peers: peers,
		AuditFile: filepath.Join(n.Dir(), AuditDir, AuditFile),
		CAFile:    filepath.Join(r.certDir, transport.CACertFile), CertFile: cert, KeyFile: key}.Flags())
	f["audit-max-age"] = "0"
	r.addSinkFlags(n, f)
	f["replica"], f["level-soak"], f["stop-delay"], f["console"] = fmt.Sprint(n.replica), "3s", "0s", "false"
	if r.servesKMIP() {
		maps.Copy(f, map[string]string{"kmip-listen": n.kmipAddr(), "kmip-tls-cert-file": cert,
			"kmip-tls-key-file": key, "kmip-tls-ca-file": filepath.Join(r.certDir, transport.CACertFile)})
	}
	if address, real := strings.CutPrefix(n.vaultURL(), "https://"); real {
		f["vault-listen"] = address // A simulated machine brings its own listener.
	}
	if n.electionTimeout != "" {
		f["raft-election-timeout"] = n.electionTimeout
	}
	if n.pauses {
		f["raft-heartbeat-timeout"] = PausedTimeout.String()
		f["raft-election-timeout"] = PausedTimeout.String()
	}
	if n.site != "" && !r.unnamed() {
		f["site"] = n.site
	}
	return f
}

func (r *run) start(n *node) error {
	r.noteEnding(n)
	n.startedAt, n.advice, n.upgraded = r.now(), nil, n.upgraded || !n.runsOldRelease
	if !slices.ContainsFunc(r.members(), func(m *node) bool { return !m.upgraded }) {
		r.withLock(func(h *check.History) { h.UpgradedAt = min(h.UpgradedAt, n.startedAt) })
	}
	r.tracef("%s starts", n.name)
	return n.Start(r.flags(n), n.runsOldRelease)
}

// beginShutdown starts to end a node in the given way, without waiting for it.
func (r *run) beginShutdown(n *node, how Ending) error {
	err := n.End(how)
	if err == nil && how != Stop && n.ending != PowerCut && n.ending != TornWrite {
		n.ending = how
	}
	return err
}

// noteEnding records how the last shutdown of a stopped node may have affected its audit trail.
func (r *run) noteEnding(n *node) {
	if n.ending != Stop {
		n.trail.Crashes = append(n.trail.Crashes, r.now())
	}
	_, simulated := r.world.(Simulation) // A Simulation knows exactly which records a power cut removed.
	if !simulated && (n.ending == PowerCut || n.ending == TornWrite) && r.settings["audit-durability"] == "write" {
		n.trail.MayBeLostBefore = r.now()
	}
	n.ending = Stop
	if n.auditDiskFaulty {
		n.ending = Kill
	}
}

// halt ends the nodes and waits until they are down.
func (r *run) halt(how Ending, nodes ...*node) (err error) {
	for _, n := range nodes {
		err = errors.Join(err, r.beginShutdown(n, how))
	}
	for _, n := range nodes {
		err = errors.Join(err, r.awaitDown(n))
	}
	return err
}

func (r *run) awaitDown(n *node) error {
	for end := time.Now().Add(recoveryTimeout); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if down, why := n.Down(); down {
			n.health.Store(nil)
			return n.panicError(why)
		}
	}
	return fmt.Errorf("%s does not stop", n.name)
}

func (n *node) panicError(lastWords string) error {
	if strings.Contains(lastWords, "panic: ") || strings.Contains(lastWords, "fatal error: ") {
		return fmt.Errorf("%s: %s", n.name, lastWords)
	}
	return nil
}

// describe returns the status of each member, for error messages.
func (r *run) describe() string {
	var text strings.Builder
	for _, n := range r.members() {
		if down, why := n.Down(); down {
			fmt.Fprintf(&text, "\n  %s is down: %s", n.name, why)
		} else if h := n.health.Load(); h != nil {
			fmt.Fprintf(&text, "\n  %s follows %q at index %d: %s; %s", n.name, h.LeaderName, h.AppliedIndex, h.Reason, h.Warning)
		} else {
			fmt.Fprintf(&text, "\n  %s is not responding", n.name)
		}
	}
	return text.String()
}

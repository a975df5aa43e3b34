package integration

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/freeport"
	"github.com/lockstep-kms/lockstep/internal/testutil/released"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/transport"
)

// keep makes the archives of a new release with that release's binary. Do this only while nobody relies on them.
var keep = flag.Bool("keep-release", false, "make the directories of the last release in testdata anew")

// keptBackup is the name of the backup in an archived directory. Release 1 made no backups.
const keptBackup = "lockstep.backup"

// kept is the known.json of an archived directory that a node of some release left behind. The archive also holds the
// data directory, the audit file, the node's certificate and a backup.
type kept struct {
	Time            time.Time `json:"time"` // The node was stopped at this time. Sessions and dates are relative to it.
	Shares          []string  `json:"shares"`
	AccessKeyID     string    `json:"access_key_id"`
	SecretAccessKey string    `json:"secret_access_key"`
	transcript

	// From release 5 on:
	LostCredential *kms.AccessKeyAnswer `json:"lost_credential,omitempty"` // waits in an open item
	FormerShares   []string             `json:"former_shares,omitempty"`   // open the node's former state
}

// histories maps each archived directory to the Raft settings that produced it.
var histories = map[string]func(*config.Raft){
	"log": func(*config.Raft) {},
	"snapshot": func(r *config.Raft) {
		r.SnapshotThreshold, r.SnapshotInterval, r.TrailingLogs = 120, 20*time.Millisecond, 130
	},
}

// TestDirectoriesOfReleases opens the data that each release wrote. Requests get the same responses as then, the state
// has the same digests, and the audit trail is intact and continues.
func TestDirectoriesOfReleases(t *testing.T) {
	t.Parallel()
	for release := 1; release <= released.Last; release++ {
		for name, raft := range histories {
			t.Run(fmt.Sprintf("release%d/%s", release, name), func(t *testing.T) {
				t.Parallel()
				archive := filepath.Join("testdata", fmt.Sprint("release", release), name+".tar.gz")
				if *keep && release == released.Last {
					keepDirectory(t, archive, raft)
				}
				openDirectory(t, release, archive)
			})
		}
	}
}

// TestBackupsOfReleases restores a backup from each release into a new cluster, which must respond as that release did.
func TestBackupsOfReleases(t *testing.T) {
	t.Parallel()
	for release := 2; release <= released.Last; release++ {
		t.Run(fmt.Sprint("release", release), func(t *testing.T) { restoreKept(t, release) })
	}
}

func restoreKept(t *testing.T, release int) {
	t.Parallel()
	dir := t.TempDir()
	k := unpackKept(t, filepath.Join("testdata", fmt.Sprint("release", release), "log.tar.gz"), dir)
	clock := &pastClock{then: k.Time, start: time.Now()}
	hooks := func(_ int, s *server.TestHooks) { s.Clock = clock }
	config := func(i int, cfg *config.Node) {
		configureForWorld(i, cfg)
		cfg.VaultListen = freeport.Addr(t)
		cfg.KMIPListen = freeport.Addr(t)
	}
	c := testcluster.Start(t, testcluster.Options{Nodes: 1, TLS: true, Config: config, Uninitialized: true,
		Hooks: hooks})
	c.Shares, c.AccessKeyID, c.SecretAccessKey = k.Shares, k.AccessKeyID, k.SecretAccessKey
	c.Eventually(30*time.Second, "the new cluster takes the backup", func(context.Context) error {
		if problem, err := (operator{t, c, dir, nil}).run(nil, "operator", "snapshot", "restore",
			keptBackup); err != nil {
			return notYet("%s", problem)
		}
		return nil
	})
	c.Unseal()
	k.withoutSessions().askAgain(t, c, c.Nodes[0])
	if release >= 6 {
		finishRejection(t, c.Client())
	}
	if release >= 5 {
		finishRejoin(t, c, k.LostCredential)
		destroyWithApproval(t, c.Client(), "kv/approved", "a", "b") // A restore keeps approvers, but drops requests.
	}
}

// unpackKept extracts an archived directory into dir and returns its known.json.
func unpackKept(t *testing.T, archive, dir string) (k kept) {
	t.Helper()
	check(t, unpack(archive, dir))
	raw, err := os.ReadFile(filepath.Join(dir, "known.json"))
	check(t, err)
	check(t, json.Unmarshal(raw, &k))
	return k
}

// oldNode prepares a cluster, by default of one node. Each node's directory also holds its certificate, under own/.
func oldNode(t *testing.T, o testcluster.Options) (*testcluster.Cluster, *testcluster.Node) {
	t.Helper()
	o.Nodes, o.Stopped, o.TLS = max(o.Nodes, 1), true, true
	change := o.Config
	o.Config = func(i int, cfg *config.Node) {
		configureForWorld(i, cfg)
		own := filepath.Join(filepath.Dir(cfg.DataDir), "own")
		cfg.PeerTLS = config.TLSFiles{CAFile: filepath.Join(own, transport.CACertFile),
			CertFile: filepath.Join(own, "node.pem"), KeyFile: filepath.Join(own, "node-key.pem")}
		if change != nil {
			change(i, cfg)
		}
	}
	c := testcluster.Start(t, o)
	return c, c.Nodes[0]
}

// keepDirectory creates every kind of object on a node of the last release, and archives the node's files.
func keepDirectory(t *testing.T, archive string, raft func(*config.Raft)) {
	t.Helper()
	proxy := startKeyStoreProxy(t)
	c, n := oldNode(t, testcluster.Options{Nodes: 3, Processes: true,
		Binary: testcluster.LastRelease(t),
		Config: func(_ int, cfg *config.Node) {
			raft(&cfg.Raft)
			configureForRelease(t, released.Last, proxy, cfg)
			cfg.Site = "" // until after the rejoin
		}})
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	life := transport.Validity{For: 100 * 365 * 24 * time.Hour}
	ca, err := transport.NewCA(fmt.Sprint("of release ", released.Last), life)
	must(err)
	for _, n := range c.Nodes {
		must(ca.Save(filepath.Join(n.Dir, "own")))
		pair, err := ca.IssueNode(n.Name, []string{"127.0.0.1"}, life)
		must(err)
		must(pair.Save(n.Config.PeerTLS.CertFile, n.Config.PeerTLS.KeyFile))
		n.Start()
	}
	c.Init()
	c.Unseal()
	formerShares := c.Shares
	lost := keepRejoin(t, c)
	n.Config.Site = worldSite
	n.Config.Peers = n.Config.Peers[:1]
	n.Configure(n.Config)
	n.Start()
	c.Unseal()
	keepDiscard(t, c)
	before := len(readTrail(t, n)) // openDirectory does not repeat the events of these records.
	w := newWorld(t, c, oidctest.New(t))
	files := []string{"known.json", "audit.jsonl", "own/" + transport.CACertFile, "own/node.pem", "own/node-key.pem",
		"data"}
	w.addLevels(released.Last, proxy)
	keepApprovals(t, c)
	keepRejection(t, c.Client())
	var saved bytes.Buffer
	must(c.Client().SaveSnapshot(background(t), &saved))
	must(os.WriteFile(filepath.Join(n.Dir, keptBackup), saved.Bytes(), 0o600))
	files = append(files, keptBackup)
	released.CheckPromises(t, "audit", recordFields(t, n, before))
	must(n.Stop())
	k := kept{time.Now().UTC(), c.Shares, c.AccessKeyID, c.SecretAccessKey, w.transcript, lost, formerShares}
	raw, err := json.MarshalIndent(k, "", " ")
	must(err)
	must(os.WriteFile(filepath.Join(n.Dir, "known.json"), raw, 0o600))
	must(os.MkdirAll(filepath.Dir(archive), 0o755))
	must(pack(n.Dir, archive, files...))
}

// pack archives the named files and directories of dir.
func pack(dir, archive string, names ...string) error {
	f, err := os.Create(archive)
	if err != nil {
		return err
	}
	defer f.Close()
	z, err := gzip.NewWriterLevel(f, gzip.BestCompression)
	if err != nil {
		return err
	}
	w := tar.NewWriter(z)
	for _, name := range names {
		err := filepath.WalkDir(filepath.Join(dir, name), func(path string, d fs.DirEntry, err error) error {
			if err != nil || !d.Type().IsRegular() {
				return err
			}
			raw, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			rel, err := filepath.Rel(dir, path)
			if err == nil {
				err = w.WriteHeader(&tar.Header{Name: filepath.ToSlash(rel), Mode: 0o600, Size: int64(len(raw))})
			}
			if err == nil {
				_, err = w.Write(raw)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	if err := w.Close(); err != nil {
		return err
	}
	return z.Close()
}

// unpack extracts an archive into dir.
func unpack(archive, dir string) error {
	f, err := os.Open(archive)
	if err != nil {
		return err
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		return err
	}
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		if !filepath.IsLocal(h.Name) {
			return fmt.Errorf("%s leads out of the archive", h.Name)
		}
		path := filepath.Join(dir, h.Name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			return err
		}
		raw, err := io.ReadAll(r)
		if err == nil {
			err = os.WriteFile(path, raw, 0o600)
		}
		if err != nil {
			return err
		}
	}
}

// pastClock is a clock that starts running at a moment in the past.
type pastClock struct{ then, start time.Time }

func (c pastClock) Wall() time.Time     { return c.then.Add(c.Boot()) }
func (c pastClock) Boot() time.Duration { return time.Since(c.start) }

// openDirectory starts a node of this release on a directory of an earlier release, with the clock set to the time at
// which the earlier node stopped.
func openDirectory(t *testing.T, release int, archive string) {
	t.Helper()
	clock := &pastClock{start: time.Now()}
	proxy := startKeyStoreProxy(t)
	c, n := oldNode(t, testcluster.Options{Hooks: func(_ int, s *server.TestHooks) { s.Clock = clock },
		Config: func(_ int, cfg *config.Node) { configureForRelease(t, release, proxy, cfg) }})
	k := unpackKept(t, archive, n.Dir)
	check(t, os.Chtimes(filepath.Join(n.Dir, "audit.jsonl"), k.Time, k.Time)) // Midnight has passed since.
	clock.then = k.Time
	c.Shares, c.AccessKeyID, c.SecretAccessKey = k.Shares, k.AccessKeyID, k.SecretAccessKey
	onlyDiscarded := release >= 6 && filepath.Base(archive) == "log.tar.gz" // one snapshot, and no log before it
	if then := readState(t, n.DataDir()); sameDigests(t, then) == 0 && len(then.snapshots) > 0 && !onlyDiscarded {
		t.Error("no digest of then could be compared")
	}

	before := len(readTrail(t, n))
	n.Start()
	submitShareTwice(c, n)
	n.Unseal()
	n.WaitServing()
	verifyTrail(t, c, n)
	k.askAgain(t, c, n)
	found, err := n.Client().LookupEvents(background(t), &kms.LookupEventsRequest{EventName: "CreateTrustAnchor"})
	if err != nil || len(found.Events) != 1 {
		t.Errorf("in the audit trail of then: %+v, %v", found, err)
	}
	if release >= 6 {
		finishRejection(t, c.Client())
	}
	if release >= 5 {
		readFormerState(t, c, k.FormerShares)
		finishRejoin(t, c, k.LostCredential)
		finishApprovals(t, c)
	}
	w := newWorld(t, c, oidctest.New(t)) // in addition to the existing data
	if release >= 2 {
		w.addLevels(release, proxy)
		if release >= 5 {
			keepApprovals(t, c)
		}
		if release >= 6 {
			keepRejection(t, c.Client())
		}
		check(t, c.Client().SaveSnapshot(background(t), io.Discard))
	}
	if release == released.Last && !*keep { // With that flag, the release itself has just written the file.
		released.CheckPromises(t, "audit", recordFields(t, n, before))
	}
	verifyTrail(t, c, n)
}

// submitShareTwice leaves a refused share in the audit trail, whose fields release 5 has promised.
func submitShareTwice(c *testcluster.Cluster, n *testcluster.Node) {
	c.Eventually(30*time.Second, "a repeated share is refused", func(ctx context.Context) error {
		_, err := n.Client().Unseal(ctx, client.UnsealRequest{Share: kms.SensitiveString(c.Shares[0])})
		if kms.CodeOf(err) != kms.CodeShareDuplicate {
			return notYet("%v", err)
		}
		return nil
	})
}

// oneTimeEvents lists the events that have already happened in an archived directory, and events that a timer
// triggers.
var oneTimeEvents = []string{"InitializeCluster", "MemberJoined", "LevelTaken", "AuditHead", "UnauthenticatedRefusals"}

// recordFields lists the fields of the audit records by event, starting at the given line of the node's file.
func recordFields(t *testing.T, n *testcluster.Node, from int) (all []string) {
	t.Helper()
	raw, err := os.ReadFile(filepath.Join(n.Dir, "audit.jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	fields := map[string][]string{}
	for i, line := range slices.Collect(bytes.Lines(raw)) {
		record := decodeJSON(t, line).(map[string]any)
		if name, _ := record["eventName"].(string); i >= from && !slices.Contains(oneTimeEvents, name) {
			fields[name] = append(fields[name], fieldsOf("", record)...)
		}
	}
	byTimer := func(field string) bool { return strings.HasSuffix(field, ".records=Number") } // re-encryption
	for name, names := range fields {
		names = slices.DeleteFunc(names, byTimer)
		all = append(all, released.Has(name, names))
	}
	return all
}

func fieldsOf(at string, v any) (all []string) {
	switch v := v.(type) {
	case map[string]any:
		for name, value := range v {
			all = append(all, fieldsOf(at+"."+name, value)...)
		}
		return all
	case []any:
		for _, value := range v {
			all = append(all, fieldsOf(at+"[]", value)...)
		}
		return all
	case nil:
		return nil
	}
	return []string{fmt.Sprintf("%s=%s", strings.TrimPrefix(at, "."), strings.TrimPrefix(fmt.Sprintf("%T", v), "json."))}
}

// sameDigests replays the log from each snapshot to the next and checks that the recorded digests are reproduced. It
// returns the number of comparisons.
func sameDigests(t *testing.T, s *storedState) (compared int) {
	t.Helper()
	for i, index := range slices.Sorted(maps.Keys(s.snapshots)) {
		then, err := s.digest(index)
		if err != nil {
			t.Fatal(err)
		}
		earlier := *s
		earlier.snapshots = maps.Clone(s.snapshots)
		maps.DeleteFunc(earlier.snapshots, func(other uint64, _ []byte) bool { return other >= index })
		if i == 0 && s.first > 1 {
			continue // The log does not cover the way to this snapshot.
		}
		if now, err := earlier.digest(index); err != nil || now != then {
			t.Errorf("at index %d the digest was %x and is %x: %v", index, then, now, err)
		}
		compared++
	}
	return compared
}

// Package servicetest runs the real service on a real state machine in memory, for tests. In place of Raft, the nodes
// share one log. A test can make a node lag behind that log (Node.Lag) or inject faults into it (Faults).
//
// The package also has the helpers that the tests of package service and its subpackages share. Most of those tests
// begin with NewWorld. ValidRequests has a valid request for every operation.
package servicetest

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/audit/index"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/limit"
	"github.com/lockstep-kms/lockstep/auth/oidc"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/seal/provider"
	"github.com/lockstep-kms/lockstep/service"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/iam"
	"github.com/lockstep-kms/lockstep/service/keystore"
	"github.com/lockstep-kms/lockstep/service/keystore/keystoretest"
	"github.com/lockstep-kms/lockstep/service/operator"
)

// Operator is the id of a new Cluster's operator account.
const Operator = "000000000000"

// Epoch is the log time of a new Cluster, in milliseconds. It lies in the year 2095, so that anything that expires by
// log time is still valid by the machine's clock.
const Epoch int64 = 3_960_000_000_000

// Credentials is an access key id and its secret, or the certificate of a KMIP client.
type Credentials struct {
	AccessKeyID, Secret string
	KMIP                *tls.Certificate
}

// Header returns the Authorization header of Basic authentication.
func (c Credentials) Header() http.Header {
	h := http.Header{}
	if c != (Credentials{}) {
		h.Set("Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(c.AccessKeyID+":"+c.Secret)))
	}
	return h
}

// Cluster is a shared log and the nodes that apply it.
type Cluster struct {
	t     testing.TB
	Root  Credentials // access key of the operator account's root
	seal  seal.Config
	share secret.Bytes

	Proxy keystoretest.Proxy // serves every external key store

	mu    sync.Mutex
	log   []*raft.Log // guarded by mu
	state *fsm.FSM    // guarded by mu: the leader's state, with the whole log applied
	now   int64       // guarded by mu: log time
	nodes []*Node     // guarded by mu
}

// New returns an initialized cluster without nodes, at the newest format level.
func New(t testing.TB) *Cluster {
	t.Helper()
	return NewAt(t, level.Newest)
}

// NewAt is like New, for a cluster that has not finalized an upgrade. Use a level below level.Floor only to make
// records that are older than the levels.
func NewAt(t testing.TB, taken uint32) *Cluster {
	t.Helper()
	config, shares, barrier, err := seal.Initialize(seal.Params{Shares: 1, Threshold: 1, AllowSingle: true, AllowUnlocked: true})
	if err != nil {
		t.Fatal(err)
	}
	defer barrier.Wipe()
	c := &Cluster{t: t, seal: config, share: shares[0], state: fsm.New(fsm.Options{}), now: Epoch}
	for c.State().Level() < taken {
		c.TakeLevel()
	}
	first, err := iam.FirstRecords(barrier, Operator, c.now, 0)
	if err != nil {
		t.Fatal(err)
	}
	c.Root = Credentials{AccessKeyID: first.AccessKeyID, Secret: string(first.Secret)}
	body, err := config.Encode()
	if err != nil {
		t.Fatal(err)
	}
	c.Commit(&fsm.Txn{ID: NewTxnID(), Event: "cluster.initialized", Based: c.now,
		Writes: append(first.Writes, fsm.Write{Kind: fsm.KindSealConfig, ID: "seal", Revision: 1, Body: body})})
	return c
}

// NewTxnID returns a random transaction id.
func NewTxnID() (id fsm.TxnID) {
	rand.Read(id[:])
	return id
}

// Barrier returns a new seal.Barrier, which holds the keys that encrypt the cluster's records. The caller must wipe it.
func (c *Cluster) Barrier() *seal.Barrier {
	c.t.Helper()
	_, b, err := seal.NewUnsealer(0, true).Submit(c.seal, string(c.share), "")
	if err != nil {
		c.t.Fatal(err)
	}
	return b
}

// KeyShare returns the single key share that unseals the nodes of a new cluster.
func (c *Cluster) KeyShare() kms.SensitiveString { return kms.SensitiveString(c.share) }

// TakeLevel moves the cluster to the next format level. Like a leader, it records every level up to level.Floor.
func (c *Cluster) TakeLevel() {
	c.t.Helper()
	txn := &fsm.Txn{ID: NewTxnID(), Event: "level.taken", Based: c.Now()}
	add := func(number uint32) {
		txn.Writes = append(txn.Writes,
			fsm.Write{Kind: fsm.KindLevel, ID: fsm.LevelID(number), Revision: 1, Body: []byte{0}})
	}
	taken := c.State().Level()
	for skipped := taken + 1; skipped < level.Floor; skipped++ {
		add(skipped)
	}
	add(level.Next(taken))

	if o := c.Commit(txn); o[0].Status != fsm.Applied {
		c.t.Fatalf("%+v", o)
	}
}

// Advance moves log time forward by d.
func (c *Cluster) Advance(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.now += d.Milliseconds()
}

// Now returns log time in ms.
func (c *Cluster) Now() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.now
}

// State returns the leader's state.
func (c *Cluster) State() *fsm.View {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state.View()
}

// Faults describes the faults to inject into a node. Each func is optional. One that is set is called every time, not
// just once.
type Faults struct {
	// ReadStaged replaces the reading of the staged backup during a merge.
	ReadStaged func(context.Context, *ceremony.MergeSnapshotRequest, func(*catalog.View) (bool, error)) (uint64, error)
	MergedUpTo uint64 // the index up to which the other history counts as merged

	LeftBehindUntil int64 // the result of gate.Cluster.LeftBehindUntil

	AbsentMembers, FormerMembers map[string]int64 // the results of gate.Cluster.Absent

	BeforePropose func(*fsm.Txn)       // runs before the leader sees a transaction
	Propose       func(*fsm.Txn) error // An error fails the proposal before it is applied.
	AfterPropose  func(*fsm.Txn) error // An error fails the proposal after it is applied.
	// NoLeader simulates having no leader: a proposal succeeds only if this node remembers its outcome.
	NoLeader bool
	Confirm  func() error
	Lease    func() error
	Due      func(t int64) bool // replaces the check that log time has reached t
	Audit    func(line []byte) error
	// CutOff and Sites replace what the node says about sites.
	CutOff func() (leaseLeft time.Duration, cutOff bool)
	Sites  *kms.SitesAnswer
	// IgnoreMembers makes the node ignore other members' requests (see gate.AskMembers).
	IgnoreMembers bool
	BeforeAsk     func()          // runs before the node sends a request to the other members
	Copies        ceremony.Copies // the ages of its log, snapshots and backups that the node reports
	// Unhealthy makes the member list report the node as unhealthy.
	Unhealthy bool
	// If Isolated returns true, the node reaches no other member and sees none as healthy.
	Isolated func() bool
	// AwaitAll replaces the wait for all nodes to reach an index.
	AwaitAll func(ctx context.Context, index uint64) ([]string, error)
	// Restore replaces the restore, which otherwise does nothing.
	Restore func(context.Context, *ceremony.RestoreSnapshotRequest, gate.Approve) (
		*ceremony.RestoreSnapshotAnswer, uint64, error)
}

// Counts holds the number of calls of each kind that the service has made to a node.
type Counts struct {
	Proposals, Confirmations, Leases, Awaits int

	ClusterOps int // cluster operations, such as listing, allowing, removing and sealing members
}

// Node is one test node, with its state machine, catalog and service.
type Node struct {
	*service.Service
	Name    string
	FSM     *fsm.FSM
	Catalog *catalog.Catalog
	Log     *audit.Log

	cluster *Cluster
	lagging bool // guarded by cluster.mu

	mu     sync.Mutex
	faults Faults   // guarded by mu
	counts Counts   // guarded by mu
	lines  [][]byte // guarded by mu: audit records, without intents
	text   []byte   // guarded by mu: the same records, joined by newlines
	all    [][]byte // guarded by mu: audit records and intents

	ownSink bool // Options.Sink has the audit records instead
}

// Options configures a test node.
type Options struct {
	Limits gate.Limits

	Regions []string
	Sealed  bool // start the node sealed
	Logger  *slog.Logger
	Sink    audit.Sink       // replaces the sink that keeps audit records in memory
	Now     func() time.Time // replaces the machine's clock
	Backoff *limit.Backoff   // optional
	Quota   *limit.Quota     // optional

	CheckGrowth func() error    // optional
	Closing     context.Context // optional

	Sites    gate.Sites     // optional; see Sites
	Observer gate.Observer  // optional
	Trail    operator.Trail // replaces the trail that searches the in-memory records

	Provider provider.Provider // optional auto-unseal provider
	// ProviderSetting is the value of auto_unseal that stands for Provider.
	ProviderSetting string
}

// Node starts a node that has applied the whole log. The node is unsealed unless o.Sealed is set.
func (c *Cluster) Node(o Options) *Node {
	c.t.Helper()
	c.mu.Lock()
	n := &Node{Name: fmt.Sprintf("node-%d", len(c.nodes)+1), FSM: fsm.New(fsm.Options{}), cluster: c}
	n.Catalog = catalog.New(n.FSM, "aws", o.Logger)
	n.Catalog.OnKeysLost(func(error) { n.Catalog.Seal() })
	c.nodes = append(c.nodes, n)
	n.apply(uint64(len(c.log)))
	c.mu.Unlock()
	if n.ownSink = o.Sink != nil; !n.ownSink {
		o.Sink = sink{n}
	}
	var err error
	if n.Log, err = audit.New(audit.Options{Sinks: []audit.Sink{o.Sink}, Node: n.Name, Timeout: time.Minute, FoldAfter: math.MaxInt, FoldOwn: math.MaxInt}); err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { n.Log.Close() })
	if o.Trail == nil {
		o.Trail = &trail{node: n}
	}
	n.Service = service.New(gate.Config{
		Catalog: n.Catalog, Node: gateNode{n}, Cluster: fakeCluster{n},
		Authenticator: auth.NewAuthenticator(auth.Options{Now: o.Now, Regions: []string{"us-east-1", "eu-west-1"},
			OperatorAccount: Operator, Certificates: true}), Audit: n.Log,
		Regions: o.Regions, NodeName: n.Name, Limits: o.Limits, Logger: o.Logger, Now: o.Now,
		Backoff: o.Backoff, Quota: o.Quota,
		OIDC:     oidc.New(oidc.Config{Now: o.Now, AllowLoopbackHTTP: true}),
		Observer: o.Observer, CheckGrowth: o.CheckGrowth,
		Sites:     o.Sites,
		Closing:   o.Closing,
		KeyStores: keystore.New(keystore.Config{Transport: &c.Proxy}),
	}, &service.Controls{Cluster: fakeCluster{n}, Parts: operator.Parts{Watch: healthyWatch(n.Name), Trail: o.Trail,
		Provider: o.Provider, ProviderSetting: o.ProviderSetting}})
	if !o.Sealed {
		n.Unseal()
	}
	c.t.Cleanup(n.Catalog.Seal)
	return n
}

// Unseal unseals the node's catalog.
func (n *Node) Unseal() {
	n.cluster.t.Helper()
	if err := n.Catalog.Unseal(context.Background(), n.cluster.Barrier()); err != nil {
		n.cluster.t.Fatal(err)
	}
}

// UnsealWith unseals the node's catalog with the given key shares. They must reach the threshold of the seal
// configuration in the node's state.
func (n *Node) UnsealWith(shares ...kms.SensitiveString) error {
	r, _ := n.FSM.View().Get(fsm.KindSealConfig, catalog.SealConfigID)
	config, err := seal.DecodeConfig(r.Body)
	if err != nil {
		return err
	}
	texts := make([]string, len(shares))
	for i, s := range shares {
		texts[i] = string(s)
	}
	b, err := config.Open(texts, true)
	if err != nil {
		return err
	}
	return n.Catalog.Unseal(context.Background(), b)
}

// apply applies the log to the node's state machine up to index. The caller must hold cluster.mu.
func (n *Node) apply(index uint64) {
	if from := n.FSM.View().Index(); from < index {
		n.FSM.ApplyBatch(n.cluster.log[from:index])
	}
}

// Lag(true) stops the node from applying new log entries until Lag(false) is called. The node still catches up when the
// service calls its Propose or Confirm method.
func (n *Node) Lag(lag bool) {
	c := n.cluster
	c.mu.Lock()
	defer c.mu.Unlock()
	n.lagging = lag
	if !lag {
		n.apply(uint64(len(c.log)))
	}
}

// CatchUp waits until the catalog holds everything that is in the log.
func (n *Node) CatchUp(ctx context.Context) error {
	c := n.cluster
	c.mu.Lock()
	index := uint64(len(c.log))
	n.apply(index)
	c.mu.Unlock()
	return n.Catalog.WaitOpened(ctx, index)
}

// SetFaults replaces the faults that are injected into the node.
func (n *Node) SetFaults(f Faults) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.faults = f
}

func (n *Node) currentFaults() Faults {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.faults
}

// Counts returns the node's call counts so far.
func (n *Node) Counts() Counts {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.counts
}

// Records returns the audit records so far, decoded.
func (n *Node) Records() []map[string]any {
	n.mu.Lock()
	defer n.mu.Unlock()
	all := make([]map[string]any, len(n.lines))
	for i, line := range n.lines {
		if err := json.Unmarshal(line, &all[i]); err != nil {
			n.cluster.t.Fatalf("audit record %s: %v", line, err)
		}
	}
	return all
}

// RecordCount returns how many audit records there are so far.
func (n *Node) RecordCount() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.lines)
}

// Lines returns the audit records so far, as one text. The caller must not modify it.
func (n *Node) Lines() []byte {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clip(n.text)
}

// Call returns a call as a door would build it. Zero Credentials make an anonymous call.
func Call(who Credentials, op *kms.Operation, request any) *gate.Call {
	call := &gate.Call{
		Operation: op, Request: request, Door: "test",
		RequestID: "00000000-0000-4000-8000-000000000000", Source: "192.0.2.1", UserAgent: "servicetest",
		Auth: auth.Request{Method: "POST", Header: who.Header(), Source: "192.0.2.1"},
	}
	if who.KMIP != nil {
		call.Door = kms.KMIPDoor
		call.Auth = auth.Request{KMIP: true, Source: call.Source,
			TLS: &tls.ConnectionState{PeerCertificates: []*x509.Certificate{who.KMIP.Leaf}}}
	}
	return call
}

// Do calls an operation and returns its response.
func (n *Node) Do(who Credentials, op *kms.Operation, request any) (any, error) {
	result, err := n.Service.Do(context.Background(), Call(who, op, request))
	if err != nil {
		return nil, err
	}
	return result.Answer, nil
}

// CreateKey creates a key and returns its id.
func (n *Node) CreateKey(who Credentials) string {
	n.cluster.t.Helper()
	answer, err := n.Do(who, kms.OpCreateKey, &kms.CreateKeyRequest{})
	if err != nil {
		n.cluster.t.Fatal(err)
	}
	return answer.(*kms.KeyAnswer).Key.KeyID
}

// CreateAccount creates a tenant account and returns its root's access key.
func (n *Node) CreateAccount(id string) Credentials {
	n.cluster.t.Helper()
	answer, err := n.Do(n.cluster.Root, kms.OpCreateAccount, &kms.CreateAccountRequest{AccountID: id})
	if err != nil {
		n.cluster.t.Fatal(err)
	}
	a := answer.(*kms.CreateAccountAnswer)
	return Credentials{AccessKeyID: a.AccessKeyID, Secret: string(a.SecretAccessKey)}
}

// countCall updates the node's call counts and returns the current faults.
func (n *Node) countCall(count func(*Counts)) Faults {
	n.mu.Lock()
	defer n.mu.Unlock()
	count(&n.counts)
	return n.faults
}

// sink keeps audit records in memory. It skips the trail's own status records, such as those about starting, stopping
// and missed or dropped records.
type sink struct{ node *Node }

func (s sink) Name() string { return "memory" }

func (s sink) Write(b *audit.Batch) error {
	for line := range bytes.Lines(b.Lines) {
		if err := s.writeLine(bytes.TrimSuffix(line, []byte("\n"))); err != nil {
			return err
		}
	}
	return nil
}

func (s sink) writeLine(line []byte) error {
	if !jsontext.Value(line).IsValid() {
		s.node.cluster.t.Errorf("an audit record is not strict JSON: %.2000s", line)
	}
	f := s.node.countCall(func(*Counts) {})
	if f.Audit != nil {
		if err := f.Audit(line); err != nil {
			return err
		}
	}
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	if trailStatusRecord.Match(line) {
		return nil
	}
	line = bytes.Clone(line)
	s.node.all = append(s.node.all, line)
	if !IsIntent(line) {
		if len(s.node.text) > 0 {
			s.node.text = append(s.node.text, '\n')
		}
		s.node.text = append(s.node.text, line...)
		s.node.lines = append(s.node.lines, line)
	}
	return nil
}

var trailStatusRecord = regexp.MustCompile(
	`"eventSource":"lockstep","eventName":"Audit(Started|Stopped|RecordsMissed|RecordsDropped|Resumed)"`)

func (s sink) Close() error { return nil }

// trail searches the audit records that a node keeps in memory. It first writes them to a file, which the index reads.
type trail struct {
	node *Node

	mu      sync.Mutex
	index   *index.Index // guarded by mu; nil before the first search
	path    string       // guarded by mu
	written int          // guarded by mu: number of records in the file
}

// Search implements operator.Trail.
func (t *trail) Search(ctx context.Context, q index.Query) (index.Page, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.index == nil {
		t.path = filepath.Join(t.node.cluster.t.TempDir(), "audit.jsonl")
		t.index = index.Open(index.Options{Path: t.path, Running: t.node.Log.Running})
		t.node.cluster.t.Cleanup(func() { t.index.Close() })
	}
	f, err := os.OpenFile(t.path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return index.Page{}, err
	}
	defer f.Close()
	t.node.mu.Lock()
	lines := t.node.all[t.written:]
	t.node.mu.Unlock()
	for _, line := range lines {
		if _, err := f.Write(append(bytes.Clone(line), '\n')); err != nil {
			return index.Page{}, err
		}
	}
	t.written += len(lines)
	return t.index.Search(ctx, q)
}

// ErrFault is a generic error for injected faults to return.
var ErrFault = errors.New("servicetest: a fault was asked for")

// healthyWatch returns a status.Watch that reports a healthy node.
func healthyWatch(name string) *status.Watch {
	health := wire.HealthAnswer{Name: name, Initialized: true, CanServeCrypto: true, CanWrite: true}
	return status.NewWatch(func() wire.HealthAnswer { return health }, func() []*dto.MetricFamily { return nil }, time.Now)
}

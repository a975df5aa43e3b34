// Package servicetest runs the real service over a real state machine in memory, without Raft: a
// shared log that nodes apply when they are told to. Its faults are switches. For tests only.
//
// The package also has the helpers that the tests of service and of its subjects share. Most of those tests begin with
// NewWorld. ValidRequests has a valid request for every operation.
package servicetest

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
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
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/seal/provider"
	"github.com/lockstep-kms/lockstep/service"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/iam"
)

// Operator is the account that a Cluster begins with.
const Operator = "000000000000"

// Epoch is log time when a Cluster begins, in ms. It is in 2095, so that what expires by log time is still valid by the machine's clock.
const Epoch int64 = 3_960_000_000_000

// Credentials are an access key.
type Credentials struct{ AccessKeyID, Secret string }

// Header returns the Authorization header of Basic authentication.
func (c Credentials) Header() http.Header {
	h := http.Header{}
	if c != (Credentials{}) {
		h.Set("Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(c.AccessKeyID+":"+c.Secret)))
	}
	return h
}

// Cluster is a log and the nodes that apply it.
type Cluster struct {
	t     testing.TB
	Root  Credentials // of the operator account
	seal  seal.Config
	share secret.Bytes

	mu    sync.Mutex
	log   []*raft.Log // guarded by mu
	state *fsm.FSM    // guarded by mu: the leader's, which has applied all of log
	now   int64       // guarded by mu: log time
	nodes []*Node     // guarded by mu
}

// New returns an initialized cluster without nodes.
func New(t testing.TB) *Cluster {
	t.Helper()
	config, shares, barrier, err := seal.Initialize(seal.Params{Shares: 1, Threshold: 1, AllowSingle: true, AllowUnlocked: true})
	if err != nil {
		t.Fatal(err)
	}
	defer barrier.Wipe()
	c := &Cluster{t: t, seal: config, share: shares[0], state: fsm.New(fsm.Options{}), now: Epoch}
	first, err := iam.FirstRecords(barrier, Operator, c.now, 0)
	if err != nil {
		t.Fatal(err)
	}
	c.Root = Credentials{first.AccessKeyID, string(first.Secret)}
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

// Barrier returns a barrier of the cluster, which the caller wipes.
func (c *Cluster) Barrier() *seal.Barrier {
	c.t.Helper()
	_, b, err := seal.NewUnsealer(0, true).Submit(c.seal, string(c.share), "")
	if err != nil {
		c.t.Fatal(err)
	}
	return b
}

// KeyShare is the one that unseals the nodes of a new cluster.
func (c *Cluster) KeyShare() kms.SensitiveString { return kms.SensitiveString(c.share) }

// Commit appends one command to the log, as the leader does. Nodes apply it in their own time.
func (c *Cluster) Commit(txns ...*fsm.Txn) []fsm.Outcome {
	c.t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	all := make([]fsm.Txn, len(txns))
	for i, t := range txns {
		all[i] = *t
	}
	c.now++
	data, err := fsm.EncodeBatch(c.now, all)
	if err != nil {
		c.t.Fatal(err)
	}
	outcomes, ok := c.append(data).([]fsm.Outcome)
	if !ok {
		c.t.Fatal(c.state.Err())
	}
	return outcomes
}

// DropTombstones drops those that are old enough.
func (c *Cluster) DropTombstones() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.now++
	c.append(fsm.EncodeDropTombstones(c.now))
}

// append appends a command to the log, and returns what became of it. The caller holds mu.
func (c *Cluster) append(data []byte) any {
	l := &raft.Log{Index: uint64(len(c.log)) + 1, Type: raft.LogCommand, Data: data}
	c.log = append(c.log, l)
	answer := c.state.Apply(l)
	for _, n := range c.nodes {
		if !n.lagging {
			n.apply(uint64(len(c.log)))
		}
	}
	return answer
}

// TakeLevel has the cluster take the next level; see package level.
func (c *Cluster) TakeLevel() {
	c.t.Helper()
	id := fsm.LevelID(c.State().Level() + 1)
	if o := c.Commit(&fsm.Txn{ID: NewTxnID(), Event: "level.taken", Based: c.Now(), Writes: []fsm.Write{{Kind: fsm.KindLevel, ID: id, Revision: 1, Body: []byte{0}}}}); o[0].Status != fsm.Applied {
		c.t.Fatalf("%+v", o)
	}
}

// Advance moves log time.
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

// State returns the state that the leader has.
func (c *Cluster) State() *fsm.View {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state.View()
}

// Faults are what can be wrong with a node. Each func may be nil and is called for every use.
type Faults struct {
	// ReadStaged opens the backup of a merge.
	ReadStaged func(context.Context, *ceremony.MergeSnapshotRequest, func(*catalog.View) (bool, error)) (uint64, error)

	BeforePropose func(*fsm.Txn)       // before the leader sees a transaction
	Propose       func(*fsm.Txn) error // fails instead of proposing
	AfterPropose  func(*fsm.Txn) error // fails after the transaction was applied
	Memory        bool                 // there is no leader: proposals are answered from this node's memory or not at all
	Confirm       func() error
	Lease         func() error
	Due           func(t int64) bool // instead of: log time has come
	Audit         func(line []byte) error
	Deaf          bool                                                      // other members' questions do not reach it
	Copies        ceremony.Copies                                           // that the node says it keeps
	Unwell        bool                                                      // members say so of it
	Alone         func() bool                                               // it reaches no other member and knows of none that is well
	AwaitAll      func(ctx context.Context, index uint64) ([]string, error) // instead of answering that all have it
}

// Counts are what a node was asked.
type Counts struct {
	Proposals, Confirmations, Leases, Awaits int

	Acts int // of the cluster: members listed, allowed and removed, nodes sealed
}

// Node is one node: a state machine, its catalog and the service.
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
	lines  [][]byte // guarded by mu: audit records
}

// Options change what a node is made of.
type Options struct {
	MaxKeys uint64
	Regions []string
	Sealed  bool // begin sealed
	Logger  *slog.Logger
	Sink    audit.Sink       // instead of keeping the records in memory
	Now     func() time.Time // the node's own clock, instead of the machine's
	Backoff *limit.Backoff   // nil: none
	Quota   *limit.Quota     // nil: none

	Observer gate.Observer // nil: nobody
	Trail    gate.Trail    // instead of one that finds the records kept in memory

	Provider provider.Provider // that unseals without people; nil: none
}

// Node starts a node that has applied the log so far, unsealed unless the options say otherwise.
func (c *Cluster) Node(o Options) *Node {
	c.t.Helper()
	c.mu.Lock()
	n := &Node{Name: fmt.Sprintf("node-%d", len(c.nodes)+1), FSM: fsm.New(fsm.Options{}), cluster: c}
	c.nodes = append(c.nodes, n)
	n.apply(uint64(len(c.log)))
	c.mu.Unlock()
	n.Catalog = catalog.New(n.FSM, "aws", o.Logger)
	n.Catalog.KeysLost(func(error) { n.Catalog.Seal() })
	if o.Sink == nil {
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
	n.Service = service.New(gate.Config{Watch: wellWatch(n.Name),
		Catalog: n.Catalog, Node: gateNode{n}, Cluster: members{n}, Authenticator: auth.NewAuthenticator(auth.Options{Now: o.Now, Regions: []string{"us-east-1", "eu-west-1"}, OperatorAccount: Operator, Certificates: true}), Audit: n.Log,
		Regions: o.Regions, NodeName: n.Name, MaxKeys: o.MaxKeys, Logger: o.Logger, Now: o.Now,
		Backoff: o.Backoff, Quota: o.Quota, OIDC: oidc.New(oidc.Config{Now: o.Now, AllowLoopbackHTTP: true}), LoopbackIssuers: true,
		Observer: o.Observer, Trail: o.Trail, Provider: o.Provider,
	})
	if !o.Sealed {
		n.Unseal()
	}
	c.t.Cleanup(n.Catalog.Seal)
	return n
}

// Unseal opens the catalog.
func (n *Node) Unseal() {
	n.cluster.t.Helper()
	if err := n.Catalog.Unseal(context.Background(), n.cluster.Barrier()); err != nil {
		n.cluster.t.Fatal(err)
	}
}

// UnsealWith opens the catalog with a threshold of the key shares that the node's state asks for.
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

// apply brings the node's state machine to index. The caller holds cluster.mu.
func (n *Node) apply(index uint64) {
	if from := n.FSM.View().Index(); from < index {
		n.FSM.ApplyBatch(n.cluster.log[from:index])
	}
}

// Lag makes the node apply nothing by itself until it is called with false; a proposal or a
// confirmation still makes it catch up.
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

// Break sets what is wrong with the node from now on.
func (n *Node) Break(f Faults) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.faults = f
}

func (n *Node) broken() Faults {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.faults
}

// Counts returns what the node was asked so far.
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

// Recorded returns how many audit records there are so far.
func (n *Node) Recorded() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.lines)
}

// Lines returns the audit records so far, as one text.
func (n *Node) Lines() []byte {
	n.mu.Lock()
	defer n.mu.Unlock()
	return bytes.Join(n.lines, []byte("\n"))
}

// Call returns a call as a door would make it. The zero Credentials present no identity.
func Call(who Credentials, op *kms.Operation, request any) *gate.Call {
	return &gate.Call{
		Operation: op, Request: request, Door: "test",
		RequestID: "00000000-0000-4000-8000-000000000000", Source: "192.0.2.1", UserAgent: "servicetest",
		Auth: auth.Request{Method: "POST", Header: who.Header(), Source: "192.0.2.1"},
	}
}

// Do calls an operation and returns its answer.
func (n *Node) Do(who Credentials, op *kms.Operation, request any) (any, error) {
	result, err := n.Service.Do(context.Background(), Call(who, op, request))
	if err != nil {
		return nil, err
	}
	return result.Answer, nil
}

// CreateKey makes a key and returns its id.
func (n *Node) CreateKey(who Credentials) string {
	n.cluster.t.Helper()
	answer, err := n.Do(who, kms.OpCreateKey, &kms.CreateKeyRequest{})
	if err != nil {
		n.cluster.t.Fatal(err)
	}
	return answer.(*kms.KeyAnswer).Key.KeyID
}

// CreateAccount makes a tenant and returns its root's access key.
func (n *Node) CreateAccount(id string) Credentials {
	n.cluster.t.Helper()
	answer, err := n.Do(n.cluster.Root, kms.OpCreateAccount, &kms.CreateAccountRequest{AccountID: id})
	if err != nil {
		n.cluster.t.Fatal(err)
	}
	a := answer.(*kms.CreateAccountAnswer)
	return Credentials{a.AccessKeyID, string(a.SecretAccessKey)}
}

// note counts a use and returns the faults.
func (n *Node) note(count func(*Counts)) Faults {
	n.mu.Lock()
	defer n.mu.Unlock()
	count(&n.counts)
	return n.faults
}

// sink keeps audit records in memory, but what the audit trail says of itself at the start and about records that it lacks or could not take.
type sink struct{ node *Node }

func (s sink) Name() string { return "memory" }

func (s sink) Write(b *audit.Batch) error {
	for line := range bytes.Lines(b.Lines) {
		if err := s.take(bytes.TrimSuffix(line, []byte("\n"))); err != nil {
			return err
		}
	}
	return nil
}

func (s sink) take(line []byte) error {
	f := s.node.note(func(*Counts) {})
	if f.Audit != nil {
		if err := f.Audit(line); err != nil {
			return err
		}
	}
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	if !itself.Match(line) {
		s.node.lines = append(s.node.lines, bytes.Clone(line))
	}
	return nil
}

var itself = regexp.MustCompile(`"eventSource":"lockstep","eventName":"Audit(Started|Stopped|RecordsMissed|RecordsDropped|Resumed)"`)

func (s sink) Close() error { return nil }

// trail finds the records that a node keeps in memory: it writes them to a file first.
type trail struct {
	node *Node

	mu      sync.Mutex
	index   *index.Index // guarded by mu; nil before the first search
	path    string       // guarded by mu
	written int          // guarded by mu: records in the file
}

// Search implements service.Trail.
func (t *trail) Search(ctx context.Context, q index.Query) (index.Page, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.index == nil {
		t.path = filepath.Join(t.node.cluster.t.TempDir(), "audit.jsonl")
		t.index = index.Open(index.Options{Path: t.path})
		t.node.cluster.t.Cleanup(func() { t.index.Close() })
	}
	f, err := os.OpenFile(t.path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return index.Page{}, err
	}
	defer f.Close()
	t.node.mu.Lock()
	lines := t.node.lines[t.written:]
	t.node.mu.Unlock()
	for _, line := range lines {
		if _, err := f.Write(append(bytes.Clone(line), '\n')); err != nil {
			return index.Page{}, err
		}
	}
	t.written += len(lines)
	return t.index.Search(ctx, q)
}

// ErrFault is an error for faults that need one.
var ErrFault = errors.New("servicetest: a fault was asked for")

// wellWatch is that of a node that is well.
func wellWatch(name string) *status.Watch {
	health := wire.HealthAnswer{Name: name, Initialized: true, CanServeCrypto: true, CanWrite: true}
	return status.NewWatch(func() wire.HealthAnswer { return health }, func() []*dto.MetricFamily { return nil }, time.Now)
}

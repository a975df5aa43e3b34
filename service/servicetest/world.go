package servicetest

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"flag"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/kms"
)

// Want fails the test unless err has the code. An empty code means success.
func Want(t *testing.T, what string, err error, code kms.Code) {
	t.Helper()
	if got := kms.CodeOf(err); got != code {
		t.Fatalf("%s: %q (%v), want %q", what, got, err, code)
	}
}

// World is a cluster of one node with two tenants.
type World struct {
	*Cluster
	*Node
	Alice, Bob Credentials
}

// The accounts of the two tenants.
const (
	AliceID = "111111111111"
	BobID   = "222222222222"
)

// NewWorld starts a cluster with one node, and creates the accounts of Alice and Bob.
func NewWorld(t testing.TB, o Options) *World {
	t.Helper()
	return NewWorldAt(t, level.Newest, o)
}

// NewWorldAt is like NewWorld, for a cluster that has not finalized an upgrade.
func NewWorldAt(t testing.TB, taken uint32, o Options) *World {
	t.Helper()
	c := NewAt(t, taken)
	n := c.Node(o)
	return &World{c, n, n.CreateAccount(AliceID), n.CreateAccount(BobID)}
}

// ContainsSecret reports whether text contains secret in any plausible encoding.
func ContainsSecret(text []byte, secret string) bool {
	if len(secret) < 8 {
		return false // Such a short secret could match by chance.
	}
	forms := []string{secret, hex.EncodeToString([]byte(secret)), strings.ToUpper(hex.EncodeToString([]byte(secret)))}
	for _, e := range []*base64.Encoding{base64.RawStdEncoding, base64.RawURLEncoding} {
		for shift := range 3 { // Try every base64 alignment of the secret.
			whole := e.EncodeToString(append(make([]byte, shift), secret...))
			whole = whole[:len(whole)-len(whole)%4]
			if shift > 0 {
				whole = whole[4:]
			}
			forms = append(forms, whole)
		}
	}
	for _, form := range forms {
		if len(form) >= 8 && bytes.Contains(text, []byte(form)) {
			return true
		}
	}
	return false
}

// The regions that tests use, and the plaintext that they encrypt and sign.
const (
	FirstRegion, SecondRegion = "us-east-1", "eu-west-1"
	Message                   = "secret plaintext"
)

// TwoRegions are the options of a node that serves both regions.
var TwoRegions = Options{Regions: []string{FirstRegion, SecondRegion}}

// Must calls an operation that has to succeed.
func (w *World) Must(t testing.TB, who Credentials, op *kms.Operation, request any) any {
	t.Helper()
	answer, err := w.Do(who, op, request)
	if err != nil {
		t.Fatalf("%s: %v", op.Name, err)
	}
	return answer
}

// NewKey creates a key.
func (w *World) NewKey(t testing.TB, who Credentials, q *kms.CreateKeyRequest) kms.KeyMetadata {
	t.Helper()
	return w.Must(t, who, kms.OpCreateKey, q).(*kms.KeyAnswer).Key
}

// Pair is a two-node cluster. Tests create objects on one node and use them on the other.
type Pair struct {
	*World
	Second *Node
}

// NewPair returns a world with a second node. Both nodes serve two regions.
func NewPair(t *testing.T) *Pair {
	t.Helper()
	w := NewWorld(t, TwoRegions)
	return &Pair{w, w.Cluster.Node(TwoRegions)}
}

// On calls an operation as alice on the second node.
func (p *Pair) On(t testing.TB, op *kms.Operation, request any) any {
	t.Helper()
	answer, err := p.Second.Do(p.Alice, op, request)
	if err != nil {
		t.Fatalf("%s on the second node: %v", op.Name, err)
	}
	return answer
}

// The ARNs of the tenants' roots.
const (
	AliceRoot = "arn:aws:iam::" + AliceID + ":root"
	BobRoot   = "arn:aws:iam::" + BobID + ":root"
)

// AliceScope is Alice's account in the first region.
var AliceScope = kms.Scope{Account: AliceID, Region: "us-east-1"}

// AliceWorld returns a world, and Alice as a caller in the first region.
func AliceWorld(t *testing.T, o Options) (*World, Caller) {
	w := NewWorld(t, o)
	return w, w.In(FirstRegion)
}

// Clock is a fake node clock that a test advances. It starts at the log time.
type Clock struct{ Millis atomic.Int64 }

// NewClock returns a clock that stands at Epoch.
func NewClock() *Clock {
	c := new(Clock)
	c.Millis.Store(Epoch)
	return c
}

// Now returns the clock's time.
func (c *Clock) Now() time.Time { return time.UnixMilli(c.Millis.Load()) }

// Advance moves the clock by d.
func (c *Clock) Advance(d time.Duration) { c.Millis.Add(d.Milliseconds()) }

// Main runs the tests of a package with less frequent garbage collection. The tests allocate a lot but keep a small
// heap, so by default the collector would run very often. The limit bounds the few tests with a large heap.
func Main(m *testing.M) {
	debug.SetGCPercent(800)
	flag.Parse()
	if flag.Lookup("test.bench").Value.String() == "" { // The limit also shrinks the catalog's caches.
		debug.SetMemoryLimit(400 << 20)
	}
	m.Run()
}

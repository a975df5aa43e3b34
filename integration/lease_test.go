package integration

import (
	"context"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
)

// setRevocationBound sets the revocation bound and waits until every node uses it.
func setRevocationBound(t *testing.T, c *testcluster.Cluster, value string) {
	t.Helper()
	if _, err := c.Client().PutSetting(background(t), &kms.PutSettingRequest{Name: kms.SettingRevocationBound, Value: value}, client.WaitAll(0)); err != nil {
		t.Fatalf("setting the bound: %v", err)
	}
	// The leader assumes the old bound for a node's lease until that node polls again. A read makes the node poll.
	for _, n := range c.Nodes {
		c.Eventually(20*time.Second, "a read at "+n.Name, func(ctx context.Context) error {
			_, err := n.Client().ListKeys(ctx, &kms.ListRequest{})
			return err
		})
	}
}

// longRaftTimeouts keeps a busy machine from causing an election. Calls fail during an election, and a new leader has
// to assume leases of the default bound, one minute.
func longRaftTimeouts(_ int, cfg *config.Node) {
	cfg.Raft.HeartbeatTimeout, cfg.Raft.ElectionTimeout = 2*time.Second, 2*time.Second
}

// TestCutOffFollower isolates a follower. It must serve until its lease ends and then say why it refuses. No request
// that begins after the revocation bound may use a key that was disabled in the meantime.
func TestCutOffFollower(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{})
	setRevocationBound(t, c, "3s")
	key := createKey(t, c.Client(), "to be disabled")
	cutOff, rest := c.Followers()[0], c.Leader()
	if err := roundTrip(background(t), key, cutOff.Client(), cutOff.Client()); err != nil {
		t.Fatal(err)
	}
	c.Net.Isolate(cutOff)
	if err := roundTrip(background(t), key, cutOff.Client(), cutOff.Client()); err != nil {
		t.Fatalf("just after the cut: %v", err)
	}
	ctx := background(t)
	if _, err := rest.Client().DisableKey(ctx, &kms.KeyRequest{KeyID: key}, client.WaitNone()); err != nil {
		t.Fatal(err)
	}
	disabled := time.Now()

	var served []time.Time // start times of the served requests
	c.Eventually(20*time.Second, "the end of the lease", func(ctx context.Context) error {
		begin := time.Now()
		_, err := cutOff.Client().Encrypt(ctx, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("x")})
		switch kms.CodeOf(err) {
		case "":
			served = append(served, begin)
			return notYet("it still serves")
		case kms.CodeNoLease:
			return nil
		default:
			return err
		}
	})
	late := slices.IndexFunc(served, func(at time.Time) bool { return at.After(disabled.Add(3 * time.Second)) })
	if late >= 0 {
		t.Errorf("a request that began %s after the disable was served", served[late].Sub(disabled))
	}
	if len(served) == 0 {
		t.Error("the follower stopped at once: it did not live on its lease")
	}
	h, err := cutOff.Client().Health(ctx)
	if err != nil || h.CanServeCrypto || h.Reason != string(kms.CodeNoLease) {
		t.Errorf("its health: %+v, %v", h, err)
	}
	if err := func() error {
		_, err := cutOff.Client().DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: "11111111-2222-3333-4444-555555555555"})
		return err
	}(); kms.CodeOf(err) != kms.CodeCannotConfirm {
		t.Errorf("a refusal of a cut-off node: %v", err)
	}

	c.Net.Heal()
	cutOff.WaitServing()
	_, err = cutOff.Client().Encrypt(ctx, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("x")})
	mustCode(t, err, kms.CodeKeyDisabled)
}

// TestWaitAll checks the guarantee of wait=all. With an isolated node it returns only after that node's lease has
// ended. On a healthy cluster it does not wait for the bound.
func TestWaitAll(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{})
	setRevocationBound(t, c, "1h") // far longer than the test, so waiting for it would fail
	ctx := background(t)
	key := createKey(t, c.Client(), "healthy")
	if _, err := c.Nodes[0].Client().DisableKey(ctx, &kms.KeyRequest{KeyID: key}, client.WaitAll(0)); err != nil {
		t.Fatalf("on a healthy cluster: %v", err)
	}
	for _, n := range c.Nodes { // Use the crypto path, where no confirmation by the leader can hide a stale view.
		_, err := n.Client().Encrypt(ctx, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("x")})
		mustCode(t, err, kms.CodeKeyDisabled)
	}

	// Use a new cluster. If a busy machine caused an election in the first cluster, the new leader would have to assume
	// leases of an hour.
	c = testcluster.Start(t, testcluster.Options{Config: longRaftTimeouts})
	setRevocationBound(t, c, "4s")
	// A new leader here would assume leases of the default bound.
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	second := createKey(t, c.Client(), "cut off")
	cutOff, leader := c.Followers()[0], c.Leader()
	if err := roundTrip(ctx, second, cutOff.Client(), cutOff.Client()); err != nil {
		t.Fatal(err)
	}
	// A read that the leader confirms tells the leader that this node has the new bound. The leader then no longer
	// waits a minute for the node.
	if _, err := cutOff.Client().DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: second}); err != nil {
		t.Fatal(err)
	}
	c.Net.Isolate(cutOff)
	// On a busy machine, the healthy follower may miss the timeout too.
	c.Eventually(4*time.Second, "only "+cutOff.Name+" is awaited", func(context.Context) error {
		var m client.Meta
		request := &kms.KeyRequest{KeyID: second}
		_, err := leader.Client().DisableKey(ctx, request, client.WaitAll(300*time.Millisecond), client.WithMeta(&m))
		check(t, err)
		_, err = leader.Client().EnableKey(ctx, request)
		check(t, err)
		if !slices.Equal(m.Awaiting, []string{cutOff.Name}) {
			return notYet("the awaited nodes are %v", m.Awaiting)
		}
		return nil
	})
	if _, err := leader.Client().DisableKey(ctx, &kms.KeyRequest{KeyID: second}, client.WaitAll(0)); err != nil {
		t.Fatalf("wait=all with a node cut off: %v", err)
	}
	_, err := cutOff.Client().Encrypt(ctx, &kms.EncryptRequest{KeyID: second, Plaintext: []byte("x")})
	if err == nil {
		t.Error("wait=all returned and the cut-off node still used the key")
	}
}

// TestRestartedIsolatedNode restarts and unseals an isolated node. The node must not serve cryptography.
func TestRestartedIsolatedNode(t *testing.T) {
	t.Parallel()
	// A snapshot gives the isolated node its state after the restart, so that it can be unsealed.
	c := testcluster.Start(t, testcluster.Options{Config: func(_ int, cfg *config.Node) {
		cfg.Raft.SnapshotThreshold, cfg.Raft.SnapshotInterval = 4, 50*time.Millisecond
	}})
	key := createKey(t, c.Client(), "before")
	n := c.Followers()[0]
	h, err := n.Client().Health(background(t))
	if err != nil {
		t.Fatal(err)
	}
	c.Eventually(20*time.Second, "a snapshot with the key", func(context.Context) error {
		createKey(t, c.Client(), "another")
		files, err := filepath.Glob(filepath.Join(n.DataDir(), "raft", "snapshots", "*.snap"))
		for _, f := range files { // TERM-INDEX-TIME.snap
			if part := strings.Split(filepath.Base(f), "-"); len(part) == 3 {
				if index, err := strconv.ParseUint(part[1], 10, 64); err == nil && index >= h.AppliedIndex {
					return nil
				}
			}
		}
		return notYet("the snapshots are %v, %v", files, err)
	})
	if err := roundTrip(background(t), key, n.Client(), n.Client()); err != nil {
		t.Fatal(err)
	}
	n.Stop()
	c.Net.Isolate(n)
	n.Start()
	n.Unseal()
	ctx := background(t)
	c.Eventually(10*time.Second, "the reason", func(ctx context.Context) error {
		h, err := n.Client().Health(ctx)
		if err != nil {
			return err
		}
		if h.CanServeCrypto {
			t.Fatal("an isolated node says that it can serve")
		}
		if h.Reason != string(kms.CodeNoLease) {
			return notYet("the reason is %s", h.Reason)
		}
		return nil
	})
	_, err = n.Client().Encrypt(ctx, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("x")})
	mustCode(t, err, kms.CodeNoLease)
	_, err = n.Client().GenerateRandom(ctx, &kms.GenerateRandomRequest{NumberOfBytes: new(32)})
	mustCode(t, err, kms.CodeNoLease)
	c.Net.Heal()
	n.WaitServing()
	if err := roundTrip(ctx, key, n.Client(), n.Client()); err != nil {
		t.Errorf("back in contact: %v", err)
	}
}

// TestCryptoMakesNoEntryAndNoHop checks that cryptographic operations write no log entry and contact no other node.
func TestCryptoMakesNoEntryAndNoHop(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{})
	key := createKey(t, c.Client(), "counted")
	follower := c.Followers()[0]
	ctx := background(t)
	cl := follower.Client()
	if err := roundTrip(ctx, key, cl, cl); err != nil {
		t.Fatal(err)
	}
	before, err := cl.Health(ctx)
	if err != nil {
		t.Fatal(err)
	}
	work := func() {
		for range 200 {
			if err := roundTrip(ctx, key, cl, cl); err != nil {
				t.Fatal(err)
			}
		}
	}
	work()
	const unasked = 20 // entries that nodes write by themselves, such as audit anchors
	after, err := cl.Health(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if after.AppliedIndex > before.AppliedIndex+unasked {
		t.Errorf("400 operations moved the log from %d to %d", before.AppliedIndex, after.AppliedIndex)
	}
	// An isolated node cannot contact another node, so every operation must be served from memory.
	c.Net.Isolate(follower)
	work()
	c.Net.Heal()
}

// TestRepeatOnCutOffNode retries a create on an isolated node with a credential that has since been revoked. The node
// must return neither the first response nor the response of another request.
func TestRepeatOnCutOffNode(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Config: longRaftTimeouts})
	setRevocationBound(t, c, "2s")
	// A leader elected after this assumes leases of the default bound.
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	a, err := c.Client().CreateAccount(ctx, &kms.CreateAccountRequest{Name: "tenant"})
	if err != nil {
		t.Fatal(err)
	}
	n := c.Followers()[0]
	tenant := c.NewClient(a.AccessKeyID, string(a.SecretAccessKey), n)
	first, err := tenant.CreateKey(ctx, &kms.CreateKeyRequest{Description: "one"}, client.IdempotencyKey("k"))
	if err != nil {
		t.Fatal(err)
	}
	c.Net.Isolate(n)
	if _, err := c.Leader().Client().DisableAccount(ctx, &kms.AccountRequest{AccountID: a.Account.AccountID}, client.WaitAll(0)); err != nil {
		t.Fatal(err)
	}
	c.Eventually(10*time.Second, "the end of the lease", func(ctx context.Context) error {
		_, err := tenant.Encrypt(ctx, &kms.EncryptRequest{KeyID: first.Key.KeyID, Plaintext: []byte("x")})
		if kms.CodeOf(err) != kms.CodeNoLease {
			return notYet("the answer is %v", err)
		}
		return nil
	})
	var repeats sync.WaitGroup // Each waits for a leader until it gives up.
	for _, description := range []string{"one", "two"} {
		repeats.Go(func() {
			again, err := tenant.CreateKey(ctx, &kms.CreateKeyRequest{Description: description}, client.IdempotencyKey("k"))
			if err == nil {
				t.Errorf("the repeat of %q was answered with %s", description, again.Key.KeyID)
			} else if code := kms.CodeOf(err); code.Class() != kms.ClassUnavailable && code != kms.CodeIdempotencyMismatch {
				t.Errorf("the repeat of %q: %v", description, err)
			}
		})
	}
	repeats.Wait()
	c.Net.Heal()
	n.WaitServing()
	_, err = tenant.CreateKey(ctx, &kms.CreateKeyRequest{Description: "one"}, client.IdempotencyKey("k"))
	mustCode(t, err, kms.CodeUnauthenticated)
}

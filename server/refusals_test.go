package server

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/testutil/wait"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
	"github.com/lockstep-kms/lockstep/storage"
)

var localCaller = sys.Caller{Addr: "127.0.0.1", Loopback: true}

// wantRefusal checks an error's code and a part of its message.
func wantRefusal(t *testing.T, err error, code kms.Code, message string) {
	t.Helper()
	if kms.CodeOf(err) != code || !strings.Contains(err.Error(), message) {
		t.Errorf("got %v, want %s with %q", err, code, message)
	}
}

// startInitialized returns the sealed node of a new cluster, and its key shares.
func startInitialized(t *testing.T, changes ...func(*TestHooks)) (*node, []string) {
	t.Helper()
	n := startAlone(t, changes...).node
	a, err := n.Init(t.Context(), localCaller, &sys.InitRequest{Shares: 2, Threshold: 2})
	st.Want(t, "init", err, "")
	return n, []string{string(a.Shares[0]), string(a.Shares[1])}
}

func startUnsealed(t *testing.T) (*node, []string) {
	t.Helper()
	n, shares := startInitialized(t)
	for _, share := range shares {
		_, err := n.Unseal(t.Context(), localCaller, share, false, "")
		st.Want(t, "unseal", err, "")
	}
	return n, shares
}

// A provider's response can arrive after a restore, a rekey or an operator's seal.
func TestLateKeysDoNotUnseal(t *testing.T) {
	t.Parallel()
	n, shares := startInitialized(t)
	auto := autoUnsealNode{n}
	wait.Until(t, "the node is up to date", func() bool {
		_, _, known := auto.SealConfig()
		return known
	})
	c, epoch, _ := auto.SealConfig()
	keys := func() *seal.Barrier {
		b, err := c.Open(shares, true)
		st.Want(t, "open", err, "")
		return b
	}
	refused := func(message string, unseal func(*seal.Barrier) error) {
		t.Helper()
		b := keys()
		wantRefusal(t, unseal(b), kms.CodeConflict, message)
		if _, err := b.BackupMAC(c, nil); kms.CodeOf(err) != kms.CodeSealed || !n.catalog.Sealed() {
			t.Error("the node kept the keys")
		}
	}
	replaced := c
	replaced.MAC[0] ^= 1
	refused("were replaced", func(b *seal.Barrier) error { return auto.Open(t.Context(), replaced, epoch, b, "key") })
	refused("were replaced", func(b *seal.Barrier) error { return auto.Open(t.Context(), c, epoch+1, b, "key") })
	st.Want(t, "in time", auto.Open(t.Context(), c, epoch, keys(), "key"), "")

	c, epoch, _ = auto.SealConfig()
	n.sealOnPurpose(t.Context(), "test", false)
	refused("sealed after", func(b *seal.Barrier) error { return n.completeUnseal(t.Context(), c, b, 0) })
	refused("sealed after", func(b *seal.Barrier) error { return auto.Open(t.Context(), c, epoch, b, "key") })
}

// onLog is a log handler that receives each message in the goroutine that logs it.
type onLog func(message string)

func (f onLog) Enabled(context.Context, slog.Level) bool { return true }
func (f onLog) WithAttrs([]slog.Attr) slog.Handler       { return f }
func (f onLog) WithGroup(string) slog.Handler            { return f }
func (f onLog) Handle(_ context.Context, r slog.Record) error {
	f(r.Message)
	return nil
}

func TestInterruptedDecryptionLeavesTheNodeSealed(t *testing.T) {
	t.Parallel()
	for _, cause := range []string{"seal", "shutdown"} {
		t.Run(cause, func(t *testing.T) {
			t.Parallel()
			var interrupt func()
			logger := slog.New(onLog(func(message string) {
				if message == "decrypting the records" {
					interrupt()
				}
			}))
			n, shares := startInitialized(t, func(h *TestHooks) { h.Logger = logger })
			var sealing sync.WaitGroup
			defer sealing.Wait()
			interrupt = func() {
				if cause == "shutdown" {
					n.closed.Store(true)
					return
				}
				sealing.Go(func() { n.sealLocal(t.Context(), "test") }) // It waits for the unseal to end.
				wait.Until(t, "the seal has begun", func() bool { return !n.sealHistory.notSealedSince(0) })
			}
			c, _, err := n.sealConfig()
			st.Want(t, "seal configuration", err, "")
			b, err := c.Open(shares, true)
			st.Want(t, "open", err, "")
			wantRefusal(t, n.completeUnseal(t.Context(), c, b, 0), kms.CodeConflict, "sealed after")
			if _, err := b.BackupMAC(c, nil); kms.CodeOf(err) != kms.CodeSealed || !n.catalog.Sealed() {
				t.Error("the node kept the keys")
			}
		})
	}
}

func TestSharesAreNotCollectedForAnInvalidRecovery(t *testing.T) {
	t.Parallel()
	n, shares := startUnsealed(t)
	own, _ := n.fsm.View().Get(fsm.KindSealConfig, seal.RecordID)
	other := st.New(t)
	foreign, _ := other.State().Get(fsm.KindSealConfig, seal.RecordID)
	ours := []kms.SensitiveString{kms.SensitiveString(shares[0])}
	theirs := []kms.SensitiveString{other.KeyShare()}
	type request = ceremony.CollectRequest
	for _, tc := range []struct {
		q       request
		code    kms.Code
		message string
	}{
		{request{Ceremony: ceremony.KindRestore, KeyShares: theirs, SealConfig: foreign.Body},
			kms.CodeConflict, "from another cluster"},
		{request{Ceremony: ceremony.KindRestore, KeyShares: ours, SealConfig: own.Body[1:]},
			kms.CodeValidation, "seal configuration cannot be read"},
		{request{Ceremony: ceremony.KindRestore, KeyShares: ours, SealConfig: own.Body, Proof: []byte("short")},
			kms.CodeValidation, "manifest cannot be read"},
		{request{Ceremony: ceremony.KindRejoin, KeyShares: ours, Site: "not a name"},
			kms.CodeValidation, "Specify the site"},
		{request{Ceremony: ceremony.KindRejoin, KeyShares: theirs, Site: "not a name"},
			kms.CodeShareOtherCluster, ""},
	} {
		_, err := n.Collect(t.Context(), localCaller, &tc.q)
		wantRefusal(t, err, tc.code, tc.message)
	}
}

// A slow or full disk delays the write of the cluster ID. Backups of other clusters must be refused meanwhile.
func TestClusterIDIsKnownBeforeItIsOnDisk(t *testing.T) {
	t.Parallel()
	n, _ := startInitialized(t)
	wait.Until(t, "the directory is bound", func() bool { return n.dir.ClusterID() != "" })
	unbound, err := storage.Open(t.TempDir())
	st.Want(t, "open", err, "")
	defer unbound.Close()
	if got := (&node{dir: unbound, fsm: n.fsm}).clusterID(); got != n.dir.ClusterID() {
		t.Errorf("got %q, want %q", got, n.dir.ClusterID())
	}
}

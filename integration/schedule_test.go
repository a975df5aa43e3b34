package integration

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/config"
)

// shiftedClock is a clock that a test can shift.
type shiftedClock struct {
	begin time.Time
	by    atomic.Int64 // offset in nanoseconds

	passed *atomic.Int64 // nanoseconds added to all clocks of the cluster, including the boot clocks; may be nil
}

func (c *shiftedClock) now() time.Time {
	if c.passed == nil {
		return time.Now()
	}
	return time.Now().Add(time.Duration(c.passed.Load()))
}

// Wall implements cluster.Clock.
func (c *shiftedClock) Wall() time.Time { return c.now().Add(time.Duration(c.by.Load())) }

// Boot implements cluster.Clock.
func (c *shiftedClock) Boot() time.Duration { return c.now().Sub(c.begin) }

// scheduled is a cluster that runs scheduled work soon after it falls due.
type scheduled struct {
	*testcluster.Cluster
	t      *testing.T
	clocks []*shiftedClock
	passed atomic.Int64

	// suspends makes nodes that start from now on take a step of their boot clock for a suspension, as real ones do.
	suspends bool
}

func startScheduled(t *testing.T, config func(int, *config.Node)) *scheduled {
	return startScheduledOf(t, 3, config)
}

func startScheduledOf(t *testing.T, nodes int, config func(int, *config.Node)) *scheduled {
	s := &scheduled{t: t}
	for range nodes {
		s.clocks = append(s.clocks, &shiftedClock{begin: time.Now().Add(-time.Hour), passed: &s.passed})
	}
	s.Cluster = testcluster.Start(t, testcluster.Options{Nodes: nodes, Config: config,
		Hooks: func(i int, hooks *server.TestHooks) {
			hooks.Clock = s.clocks[i]
			timing := hooks.Timing
			hooks.Timing = func(to *cluster.Timing) {
				timing(to)
				to.Schedule, to.SettleDelay = 50*time.Millisecond, 300*time.Millisecond
				if !s.suspends {
					to.MaxLeaderPause = math.MaxInt64
				}
			}
		}})
	return s
}

// tick imports key material that expires in three seconds and waits until the scheduler has expired it. By then, all
// other work that was due has been done too.
func (s *scheduled) tick(now func() time.Time) {
	s.t.Helper()
	s.tickAfter(now, 3*time.Second)
}

// tickAfter is like tick with material of the given lifetime. The lifetime is extended if the material expires before
// it is imported.
func (s *scheduled) tickAfter(now func() time.Time, lasts time.Duration) {
	s.t.Helper()
	ctx, cl := background(s.t), s.Client()
	k, err := cl.CreateKey(ctx, &kms.CreateKeyRequest{Origin: kms.OriginExternal})
	if err != nil {
		s.t.Fatal(err)
	}
	p, err := cl.GetParametersForImport(ctx, &kms.GetParametersForImportRequest{KeyID: k.Key.KeyID, WrappingAlgorithm: kms.WrapRSAESOAEPSHA256, WrappingKeySpec: kms.RSA2048})
	if err != nil {
		s.t.Fatal(err)
	}
	public, err := x509.ParsePKIXPublicKey(p.PublicKey)
	if err != nil {
		s.t.Fatal(err)
	}
	wrapped, err := rsa.EncryptOAEP(sha256.New(), rand.Reader, public.(*rsa.PublicKey), make([]byte, 32), nil)
	if err != nil {
		s.t.Fatal(err)
	}
	before := s.recorded("DeleteExpiredKeyMaterial")
	for ; ; lasts *= 2 {
		until := now().Add(lasts)
		_, err := cl.ImportKeyMaterial(ctx, &kms.ImportKeyMaterialRequest{KeyID: k.Key.KeyID,
			ImportToken: p.ImportToken, EncryptedKeyMaterial: wrapped, ValidTo: &until})
		if err == nil {
			break
		}
		if now().Before(until) {
			s.t.Fatal(err)
		}
	}
	s.Eventually(30*time.Second, "the expiry of imported material", func(context.Context) error {
		if s.recorded("DeleteExpiredKeyMaterial") == before {
			return errors.New("the scheduler has not ended it")
		}
		return nil
	})
}

// recorded counts the successful records of an event in the audit files of all nodes.
func (s *scheduled) recorded(event string) (n int) {
	s.t.Helper()
	for _, node := range s.Nodes {
		raw, err := os.ReadFile(filepath.Join(node.Dir, "audit.jsonl"))
		if err != nil {
			s.t.Fatal(err)
		}
		for line := range bytes.Lines(raw) {
			var r struct {
				Name  string `json:"eventName"`
				Error string `json:"errorCode"`
			}
			if json.Unmarshal(line, &r) == nil && r.Name == event && (r.Error == "" || r.Error == string(kms.CodeOutcomeUnknown)) {
				n++
			}
		}
	}
	return n
}

// TestScheduledWork schedules one key for destruction and another for rotation. A single wrong clock triggers neither.
// Once all clocks agree that it is time and a person approves, both happen exactly once, even if nodes change leader,
// stop or are sealed meanwhile.
func TestScheduledWork(t *testing.T) {
	t.Parallel()
	s := startScheduled(t, nil)
	ctx, cl := background(t), s.Client()
	doomed, rotated := createKey(t, cl, "doomed"), createKey(t, cl, "rotated")
	week, period := 7, 90
	if _, err := cl.ScheduleKeyDeletion(ctx, &kms.ScheduleKeyDeletionRequest{KeyID: doomed, PendingWindowInDays: &week}); err != nil {
		t.Fatal(err)
	}
	if _, err := cl.EnableKeyRotation(ctx, &kms.EnableKeyRotationRequest{KeyID: rotated, RotationPeriodInDays: &period}); err != nil {
		t.Fatal(err)
	}
	e, err := cl.Encrypt(ctx, &kms.EncryptRequest{KeyID: rotated, Plaintext: []byte("before")})
	if err != nil {
		t.Fatal(err)
	}

	leader := s.Leader()
	for i, n := range s.Nodes {
		if n != leader {
			s.clocks[i].by.Store(int64(100 * 24 * time.Hour))
			break
		}
	}
	s.tick(time.Now)
	if d, err := cl.DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: doomed}); err != nil || d.Key.KeyState != kms.StatePendingDeletion {
		t.Fatalf("one wrong clock: %v, %v", d, err)
	}
	if n := s.recorded("RotateKey") + s.recorded("DeleteKey"); n != 0 {
		t.Fatalf("one wrong clock did %d things", n)
	}

	for _, clock := range s.clocks {
		clock.by.Store(int64(100 * 24 * time.Hour))
	}
	first := s.Leader()
	if err := first.Stop(); err != nil {
		t.Fatal(err)
	}
	first.Start()
	first.Unseal()
	first.WaitServing()
	second := s.Leader()
	if _, err := second.Client().Seal(background(t), &kms.SealRequest{}); err != nil {
		t.Fatal(err)
	}
	s.Eventually(30*time.Second, "the work that is due", func(ctx context.Context) error {
		if _, err := cl.Release(ctx, &ceremony.ReleaseRequest{Destroy: true}); err != nil {
			return err
		}
		if _, err := cl.DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: doomed}); kms.CodeOf(err) != kms.CodeNotFound {
			return fmt.Errorf("the key is not destroyed: %v", err)
		}
		a, err := cl.ListKeyRotations(ctx, &kms.ListKeyRotationsRequest{KeyID: rotated})
		if err == nil && len(a.Rotations) == 0 {
			err = fmt.Errorf("the key is not rotated")
		}
		return err
	})
	s.Unseal()
	s.tick(s.clocks[0].Wall)
	for _, n := range s.Nodes {
		a, err := n.Client().ListKeyRotations(background(t), &kms.ListKeyRotationsRequest{KeyID: rotated})
		if err != nil || len(a.Rotations) != 1 {
			t.Errorf("%s: rotations %+v, %v", n.Name, a, err)
		}
		d, err := n.Client().Decrypt(background(t), &kms.DecryptRequest{CiphertextBlob: e.CiphertextBlob})
		if err != nil || string(d.Plaintext) != "before" {
			t.Errorf("%s: %v", n.Name, err)
		}
	}
	for _, event := range []string{"RotateKey", "DeleteKey"} {
		if n := s.recorded(event); n != 1 {
			t.Errorf("%s is recorded %d times", event, n)
		}
	}
}

package integration

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/effort"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/internal/testutil/wait"
	"github.com/lockstep-kms/lockstep/kms"
)

func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == "age" {
		if err := ageProgram(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	need.CleanEnvironment()
	for _, variable := range launch.NoProfiles() {
		name, value, _ := strings.Cut(variable, "=")
		os.Setenv(name, value)
	}
	// Clusters mostly wait, so many tests can run at once. The -parallel flag overrides this value.
	perProcessor := effort.Pick(4, 2) // With the build tag long, loads run at full speed.
	_ = flag.Set("test.parallel", strconv.Itoa(min(perProcessor*runtime.GOMAXPROCS(0), 24)))
	debug.SetGCPercent(400)
	status := m.Run()
	testcluster.RemoveBinary()
	os.Exit(status)
}

func background(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func createKey(t testing.TB, c *client.Client, description string) string {
	t.Helper()
	a, err := c.CreateKey(background(t), &kms.CreateKeyRequest{Description: description})
	if err != nil {
		t.Fatalf("creating a key: %v", err)
	}
	return a.Key.KeyID
}

// roundTrip encrypts on one node and decrypts on another, without retries.
func roundTrip(ctx context.Context, key string, on, back *client.Client) error {
	text := []byte(rand.Text())
	e, err := on.Encrypt(ctx, &kms.EncryptRequest{KeyID: key, Plaintext: text})
	if err != nil {
		return fmt.Errorf("encrypting: %w", err)
	}
	d, err := back.Decrypt(ctx, &kms.DecryptRequest{CiphertextBlob: e.CiphertextBlob})
	if err != nil {
		return fmt.Errorf("decrypting: %w", err)
	}
	if string(d.Plaintext) != string(text) {
		return fmt.Errorf("decrypted to something else")
	}
	return nil
}

// pause returns how long a load worker sleeps between calls. Without the build tag long, the pause leaves the
// processors to the other tests, most of which wait.
func pause() time.Duration { return time.Duration(effort.Pick(10, 0)) * time.Millisecond }

// load sends cryptographic requests to some nodes until it is stopped.
type load struct {
	stop     chan struct{}
	once     sync.Once // closes stop
	wg       sync.WaitGroup
	done     atomic.Int64
	repeated atomic.Int64 // requests among done and failed that were retried
	failed   atomic.Int64
	first    atomic.Pointer[string]
}

// cryptoLoad encrypts and decrypts with key on each node, with one worker per node.
func cryptoLoad(key string, nodes ...*testcluster.Node) *load {
	l := &load{stop: make(chan struct{})}
	for _, n := range nodes {
		c := n.Client()
		l.wg.Go(func() {
			for {
				select {
				case <-l.stop:
					return
				case <-time.After(pause()):
				}
				ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
				err := roundTrip(ctx, key, c, c)
				cancel()
				if err != nil {
					text := n.Name + ": " + err.Error()
					l.first.CompareAndSwap(nil, &text)
					l.failed.Add(1)
					continue
				}
				l.done.Add(1)
			}
		})
	}
	return l
}

// userLoad creates keys and encrypts and decrypts with each, as a client's user would. Only the result after the
// client's retries counts.
func userLoad(t testing.TB, c *client.Client, workers int) *load {
	l := &load{stop: make(chan struct{})}
	count := func(what string, meta *client.Meta, err error) bool {
		if meta.Attempts > 1 {
			l.repeated.Add(1)
		}
		if err != nil {
			text := what + ": " + err.Error()
			l.first.CompareAndSwap(nil, &text)
			l.failed.Add(1)
			return false
		}
		l.done.Add(1)
		return true
	}
	for range workers {
		l.wg.Go(func() {
			for {
				select {
				case <-l.stop:
					return
				case <-time.After(10 * pause()): // A round has ten times as many calls.
				}
				ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
				l.use(ctx, c, count)
				cancel()
			}
		})
	}
	t.Cleanup(l.halt)
	return l
}

// use makes a key and uses it.
func (l *load) use(ctx context.Context, c *client.Client, count func(what string, meta *client.Meta, err error) bool) {
	var meta client.Meta
	k, err := c.CreateKey(ctx, &kms.CreateKeyRequest{Description: "under load"}, client.WithMeta(&meta))
	if !count("creating a key", &meta, err) {
		return
	}
	for range 10 {
		e, err := c.Encrypt(ctx, &kms.EncryptRequest{KeyID: k.Key.KeyID, Plaintext: []byte("load")}, client.WithMeta(&meta))
		if !count("encrypting", &meta, err) {
			return
		}
		d, err := c.Decrypt(ctx, &kms.DecryptRequest{CiphertextBlob: e.CiphertextBlob}, client.WithMeta(&meta))
		if err == nil && string(d.Plaintext) != "load" {
			err = errors.New("another plaintext")
		}
		if !count("decrypting", &meta, err) {
			return
		}
	}
}

// progress waits until the load has completed more requests, and logs the count.
func (l *load) progress(c *testcluster.Cluster, when string) {
	c.TB.Helper()
	enough := l.done.Load() + 200
	c.Eventually(30*time.Second, "requests "+when, func(context.Context) error {
		if n := l.done.Load(); n < enough {
			return notYet("%d of %d requests", n, enough)
		}
		return nil
	})
}

// halt stops the load.
func (l *load) halt() {
	l.once.Do(func() { close(l.stop) })
	l.wg.Wait()
}

// end stops the load and fails the test if an operation failed.
func (l *load) end(t testing.TB) {
	t.Helper()
	// A load that has only just started may not have been scheduled yet.
	wait.Until(t, "the load has sent a request", func() bool { return l.done.Load()+l.failed.Load() > 0 })
	l.halt()
	t.Logf("%d requests, %d of them repeated by the client, %d failed", l.done.Load()+l.failed.Load(), l.repeated.Load(), l.failed.Load())
	if l.failed.Load() > 0 {
		t.Errorf("%d of %d operations failed, the first: %s", l.failed.Load(), l.done.Load()+l.failed.Load(), *l.first.Load())
	}
}

// mustCode fails the test unless err has the code.
func mustCode(t testing.TB, err error, want kms.Code) {
	t.Helper()
	if got := kms.CodeOf(err); got != want {
		t.Fatalf("the answer is %q (%v), want %q", got, err, want)
	}
}

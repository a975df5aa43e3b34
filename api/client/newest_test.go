package client_test

import (
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// parted is a transport to the nodes a1, a2, b1 and b2, in simulated time. A site without a health is dead.
type parted struct {
	*client.Client
	t        *testing.T
	health   sync.Map // by site
	requests atomic.Int32
	named    []string
	slowA    time.Duration // how long site a takes to tell its health
}

const farAway = 400 * time.Millisecond // how long site b takes to tell its health

func withParted(t *testing.T, cfg client.Config, f func(*testing.T, *parted)) {
	synctest.Test(t, func(t *testing.T) {
		p := &parted{t: t}
		cfg.Addrs = []string{"http://a1", "http://a2", "http://b1", "http://b2"}
		cfg.HTTP = &http.Client{Transport: p}
		cfg.OnLeftBehind = func(addrs []string) { p.named = append(p.named, addrs...) }
		p.Client = connect(t, cfg)
		defer time.Sleep(time.Minute) // Let the last probes end.
		f(t, p)
	})
}

func (p *parted) runs(site string, epoch uint64, missesSite bool) {
	p.health.Store(site, client.Health{Site: site, Epoch: epoch, MissesSite: missesSite, CanServeCrypto: true})
}

func (p *parted) RoundTrip(q *http.Request) (*http.Response, error) {
	p.requests.Add(1)
	stored, _ := p.health.Load(q.URL.Host[:1])
	h, isUp := stored.(client.Health)
	if !isUp {
		time.Sleep(3 * time.Second)
		return nil, &net.OpError{Op: "dial", Err: os.ErrDeadlineExceeded}
	}
	if h.Site == "b" && q.URL.Path == "/v1/sys/health" {
		time.Sleep(farAway)
	}
	if h.Site == "a" && q.URL.Path == "/v1/sys/health" {
		time.Sleep(p.slowA)
	}
	w := httptest.NewRecorder()
	serve := func(w http.ResponseWriter, _ *http.Request) { json.NewEncoder(w).Encode(h) }
	d := door.New(door.Config{MissesSite: func() bool { return h.MissesSite }})
	d.Handler(http.HandlerFunc(serve)).ServeHTTP(w, q)
	return w.Result(), nil
}

func (p *parted) disablesAt(node string, within time.Duration) {
	p.t.Helper()
	var m client.Meta
	began := time.Now()
	_, err := p.DisableKey(p.t.Context(), &kms.KeyRequest{KeyID: "k"}, client.WithMeta(&m))
	if took := time.Since(began); err != nil || !strings.HasPrefix(m.Addr, "http://"+node) || took > within {
		p.t.Fatalf("want %s, got %s after %v: %v", node, m.Addr, took, err)
	}
}

func TestFollowsATakeoverAndComesBack(t *testing.T) {
	for _, cfg := range []client.Config{{}, {Site: "a"}, {Attempts: 1}} {
		withParted(t, cfg, func(t *testing.T, p *parted) {
			p.runs("a", 1, true)
			p.runs("b", 2, true)
			p.disablesAt("b", farAway)
			p.disablesAt("b", 0)
			if !slices.Equal(p.named, []string{"http://a1", "http://a2"}) || len(p.PreferredAddrs(t.Context())) != 2 {
				t.Errorf("named %v, prefers %v", p.named, p.PreferredAddrs(t.Context()))
			}
			p.health.Delete("b")
			if _, err := p.Decrypt(t.Context(), &kms.DecryptRequest{}); err == nil {
				t.Error("the old site stands in for the new one")
			}
			if cfg.Attempts == 0 {
				p.runs("a", 2, false)
				time.Sleep(time.Minute)
				p.disablesAt("a", 10*time.Second)
			}
		})
	}
}

func TestComparesOnlyWhileASiteIsMissed(t *testing.T) {
	withParted(t, client.Config{}, func(t *testing.T, p *parted) {
		p.runs("a", 1, false)
		p.disablesAt("a1", 0)
		if n := p.requests.Load(); n != 1 {
			t.Errorf("an ordinary call takes %d requests", n)
		}
		p.runs("a", 1, true)
		p.disablesAt("a1", time.Second)
		for range 10 { // A busy client waits for a dead site only once.
			time.Sleep(1100 * time.Millisecond)
			p.disablesAt("a1", 0)
		}
		time.Sleep(time.Hour)
		p.runs("b", 2, true)
		p.disablesAt("b", farAway)
	})
}

func TestLargeRequestGoesToTheNewest(t *testing.T) {
	withParted(t, client.Config{}, func(t *testing.T, p *parted) {
		p.runs("a", 1, true)
		p.runs("b", 2, false)
		var m client.Meta
		q := &ceremony.StageSnapshotRequest{Stage: "s", Data: make([]byte, 100<<10)}
		if err := p.StageSnapshot(t.Context(), q, client.WithMeta(&m)); err != nil || m.Addr != "http://b1" {
			t.Error(m.Addr, err)
		}
	})
}

func TestOtherClustersAndReleasesSupersedeNothing(t *testing.T) {
	for _, h := range []client.Health{{}, {Epoch: 1, UnsealClusters: &[]string{"other"}}} {
		if (&client.Health{Epoch: 2}).Supersedes(&h) {
			t.Errorf("%+v", h)
		}
	}
}

func TestDeadSiteCostsOneTimeout(t *testing.T) {
	withParted(t, client.Config{}, func(_ *testing.T, p *parted) {
		p.runs("b", 2, false)
		p.disablesAt("b", 3*time.Second+farAway)
	})
}

func TestClusterQuestionsPassDeadAndEmptyNodes(t *testing.T) {
	knowing := newNode(t, func(_ int, w http.ResponseWriter, _ *http.Request) {
		w.Write([]byte(`{"threshold":3,"can_serve_crypto":true}`))
	})
	cfg := client.Config{Addrs: []string{deadAddr(t), newNode(t, ok).URL, knowing.URL}}
	if s, err := connect(t, cfg).ClusterSealStatus(t.Context()); err != nil || s.Threshold != 3 {
		t.Error(s, err)
	}
	if h, err := connect(t, cfg).ClusterHealth(t.Context()); err != nil || !h.CanServeCrypto {
		t.Error(h, err)
	}
	if _, err := connect(t, cfg).CancelUnseal(t.Context(), "attempt"); err != nil {
		t.Error(err)
	}
}

// Each caller starts the finished probes again. Callers must not wait for the probes of later ones.
func TestBusyClientFinishesItsComparisons(t *testing.T) {
	withParted(t, client.Config{}, func(t *testing.T, p *parted) {
		p.runs("a", 1, true)
		p.runs("b", 1, true)
		p.slowA = 70 * time.Millisecond
		var callers sync.WaitGroup
		for range 400 {
			callers.Go(func() { p.disablesAt("a1", farAway) })
			time.Sleep(3 * time.Millisecond)
		}
		callers.Wait()
	})
}

func TestNodeThatWasLeftBehindCanBeSealed(t *testing.T) {
	withParted(t, client.Config{}, func(t *testing.T, p *parted) {
		p.runs("a", 1, true)
		p.runs("b", 2, true)
		// The transport's response is no SealAnswer, so only the route counts.
		if _, err := p.Seal(t.Context(), &kms.SealRequest{}); err != nil && strings.Contains(err.Error(), "behind") {
			t.Error(err)
		}
	})
}

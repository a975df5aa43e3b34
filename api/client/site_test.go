package client_test

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// twoSites is a transport to the nodes a1, a2, b1 and b2, in simulated time. Site a responds sooner, so that only its
// site can make a client prefer b.
type twoSites struct {
	states sync.Map // by node
	*client.Client
	t *testing.T
}

func newTwoSites(t *testing.T, cfg client.Config) *twoSites {
	s := &twoSites{t: t}
	cfg.Addrs, cfg.HTTP = []string{"http://a1", "http://a2", "http://b1", "http://b2"}, &http.Client{Transport: s}
	s.Client = connect(t, cfg)
	t.Cleanup(func() { time.Sleep(time.Minute) }) // Let the last probes end.
	return s
}

func (s *twoSites) set(state string, nodes ...string) {
	for _, n := range nodes {
		s.states.Store(n, state)
	}
}

func (s *twoSites) RoundTrip(q *http.Request) (*http.Response, error) {
	state, _ := s.states.Load(q.URL.Host)
	w, site := httptest.NewRecorder(), q.URL.Host[:1]
	if site == "b" {
		time.Sleep(time.Millisecond)
	}
	switch path := q.URL.Path; {
	case state == "silent":
		<-q.Context().Done()
		return nil, q.Context().Err()
	case path == "/v1/sys/health":
		json.NewEncoder(w).Encode(client.Health{Site: site, CanServeCrypto: state != "sealed",
			CutOff: state == "cut off"})
	case state == "sealed":
		refuse(kms.CodeSealed)(0, w, q)
	case state == "behind":
		refuse(kms.CodeIndexNotReached)(0, w, q)
	case state == "cut off" && path != "/v1/decrypt":
		refuse(kms.CodeCannotConfirm)(0, w, q)
	case q.URL.Query().Get("wait") == "all":
		time.Sleep(time.Hour)
		return nil, io.ErrUnexpectedEOF
	case state == "denying":
		refuse(kms.CodeAccessDenied)(0, w, q)
	default:
		io.WriteString(w, `{"sites":[{"name":"a"},{"name":"b","serves_until":"2030-01-01T00:00:00Z"}]}`)
	}
	return w.Result(), nil
}

// decryptsAt checks that a decryption succeeds without a wait, at a node whose name has the prefix.
func (s *twoSites) decryptsAt(prefix string) (m client.Meta) {
	s.t.Helper()
	began := time.Now()
	_, err := s.Decrypt(s.t.Context(), &kms.DecryptRequest{}, client.WithMeta(&m))
	if took := time.Since(began); err != nil || !strings.HasPrefix(m.Addr, "http://"+prefix) || took > time.Second/100 {
		s.t.Fatalf("want %s, got %s after %v: %v", prefix, m.Addr, took, err)
	}
	return m
}

// probe lets the client learn the nodes' present health.
func (s *twoSites) probe() {
	time.Sleep(5 * time.Second)
	s.PreferredAddrs(s.t.Context())
	time.Sleep(4 * time.Second)
}

func TestLeavesItsSiteAndComesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTwoSites(t, client.Config{Site: "b"})
		s.decryptsAt("b")
		s.set("sealed", "b1", "b2")
		s.decryptsAt("a")
		if m := s.decryptsAt("a"); m.Attempts != 1 {
			t.Errorf("%d attempts, although site b is known to be sealed", m.Attempts)
		}
		s.set("cut off", "b1")
		s.probe()
		s.decryptsAt("b1")
		if _, err := s.ListKeys(t.Context(), &kms.ListRequest{}); err != nil {
			t.Errorf("what needs the leader does not go to its site: %v", err)
		}
		if _, err := s.MergeSnapshot(t.Context(), &ceremony.MergeSnapshotRequest{}); err != nil {
			t.Errorf("a change that is sent only once goes to a node that is cut off: %v", err)
		}
		s.decryptsAt("b1")
		s.set("well", "b2")
		s.probe()
		s.decryptsAt("b2")
		s.set("behind", "b1", "b2")
		s.decryptsAt("a")
		s.set("silent", "b1", "b2")
		s.probe()
		s.decryptsAt("a")
	})
}

func TestSilentFarSiteCostsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTwoSites(t, client.Config{Site: "b"})
		s.set("silent", "a1", "a2")
		s.set("cut off", "b1", "b2")
		for range 2 {
			s.decryptsAt("b")
			began := time.Now()
			_, err := s.ListKeys(t.Context(), &kms.ListRequest{})
			if took := time.Since(began); kms.CodeOf(err) != kms.CodeCannotConfirm || took > time.Second {
				t.Errorf("after %v: %v", took, err)
			}
			s.probe()
		}
		s.set("well", "a1", "a2")
		s.set("sealed", "b1", "b2")
		s.decryptsAt("a") // Silent nodes are the last resort.
	})
}

func TestUnknownSiteOrNone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		newTwoSites(t, client.Config{}).decryptsAt("a1")
		newTwoSites(t, client.Config{Site: "c"}).decryptsAt("a")
	})
}

func TestLongWaitIsExplainedAndNotRepeated(t *testing.T) {
	for state, sites := range map[string]int{"well": 1, "denying": 0} {
		synctest.Test(t, func(t *testing.T) {
			var told [][]kms.AwaitedSite
			s := newTwoSites(t, client.Config{OnLongWait: func(away []kms.AwaitedSite) { told = append(told, away) }})
			s.set(state, "a1")
			var m client.Meta
			_, err := s.DisableKey(t.Context(), &kms.KeyRequest{KeyID: "k"}, client.WaitAll(0), client.WithMeta(&m))
			if err == nil || m.Attempts != 1 {
				t.Errorf("%d attempts with an idempotency key of an hour ago: %v", m.Attempts, err)
			}
			if len(told) != 1 || len(told[0]) != sites || sites > 0 && told[0][0].Site != "b" {
				t.Errorf("%s: told %v", state, told)
			}
		})
	}
}

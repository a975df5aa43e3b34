package transport

import (
	"crypto/x509"
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/wait"
)

// After Renew every peer sees the new certificate, whichever side opened the stream, and calls keep working.
func TestRenew(t *testing.T) {
	n := newNetwork(t)
	seen := map[string]chan [32]byte{"a": make(chan [32]byte, 100), "b": make(chan [32]byte, 100)}
	start := func(name string) *Transport {
		cfg := n.config(name)
		cfg.Check = func(p Peer) error { seen[name] <- p.KeyHash; return nil }
		node := n.start(cfg)
		node.Handle("echo", AnyPeer, echo)
		return node
	}
	a, b := start("a"), start("b")
	talk := func() (byA, byB [32]byte) {
		t.Helper()
		for from, to := range map[*Transport]string{a: "b", b: "a"} {
			wait.Until(t, "an answer", func() bool {
				_, err := from.Call(timeoutContext(t), to, "echo", nil)
				return err == nil
			})
		}
		for len(seen["a"]) > 0 {
			byA = <-seen["a"]
		}
		for len(seen["b"]) > 0 {
			byB = <-seen["b"]
		}
		return byA, byB
	}
	ofB, ofA := talk()
	cert := n.cert("a")
	a.Renew(cert, n.ca.Pool())
	if b2, a2 := talk(); b2 != ofB || a2 == ofA || a2 == [32]byte{} {
		t.Errorf("a saw %x, then %x; b saw %x, then %x", ofB, b2, ofA, a2)
	}
	a.Renew(cert, n.ca.Pool())
	if b3, a3 := talk(); b3 != [32]byte{} || a3 != [32]byte{} {
		t.Error("the same certificate again closes streams")
	}
}

// Each peer can be asked whether it accepts a certificate before the node switches to it.
func TestTry(t *testing.T) {
	n := newNetwork(t)
	a := n.node("a")
	cfg := n.config("b")
	var refuses atomic.Bool
	cfg.Check = func(Peer) error {
		if refuses.Load() {
			return coded{"refused", "another key"}
		}
		return nil
	}
	b := n.start(cfg)
	if err := a.Try(timeoutContext(t), "b", n.cert("a")); err != nil {
		t.Error(err)
	}
	refuses.Store(true)
	if err := a.Try(timeoutContext(t), "b", n.cert("a")); err == nil || errors.Is(err, ErrUnreachable) ||
		!strings.Contains(err.Error(), "another key") {
		t.Errorf("refused by name: %v", err)
	}
	refuses.Store(false)
	other, err := NewCA("other", Validity{})
	if err != nil {
		t.Fatal(err)
	}
	if err := a.Try(timeoutContext(t), "b", nodeCert(t, other, "a", Validity{})); err == nil ||
		errors.Is(err, ErrUnreachable) {
		t.Errorf("of another CA: %v", err)
	}
	wait.Until(t, "b notices that the temporary streams are closed", func() bool {
		return len(b.Untrusted(pool(n.ca, other), []string{"a"})) == 1
	})
	b.Close()
	if err := a.Try(timeoutContext(t), "b", n.cert("a")); !errors.Is(err, ErrUnreachable) {
		t.Errorf("nobody there: %v", err)
	}
}

// During a CA change, the transport reports which nodes would be cut off if only the new CA were trusted.
func TestUnbelieved(t *testing.T) {
	n := newNetwork(t)
	next, err := NewCA("next", Validity{})
	if err != nil {
		t.Fatal(err)
	}
	nodes := n.nodes("a", "b", "c")
	for _, node := range nodes {
		node.Handle("echo", AnyPeer, echo)
		node.Renew(node.creds.Load().cert, pool(n.ca, next))
	}
	a, b := nodes[0], nodes[1]
	talk := func(from *Transport, to string) {
		wait.Until(t, "an answer", func() bool {
			_, err := from.Call(timeoutContext(t), to, "echo", nil)
			return err == nil
		})
	}
	talk(a, "b")
	talk(b, "a")
	talk(a, "c")
	left := func() string { return strings.Join(a.Untrusted(next.Pool(), []string{"b", "c", "d"}), " ") }
	if got := left(); got != "b c d" {
		t.Errorf("before: %q", got)
	}
	b.Renew(nodeCert(t, next, "b", Validity{}), pool(n.ca, next))
	wait.Until(t, "b is believed", func() bool { talk(a, "b"); return left() == "c d" })
	if got := a.Untrusted(n.ca.Pool(), []string{"b", "c"}); len(got) != 1 || got[0] != "b" {
		t.Errorf("by the old one: %q", got)
	}
}

func pool(cas ...*CA) *x509.CertPool {
	all := x509.NewCertPool()
	for _, ca := range cas {
		all.AppendCertsFromPEM(ca.CertPEM())
	}
	return all
}

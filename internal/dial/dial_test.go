package dial

import (
	"context"
	"crypto/rand"
	"errors"
	"net"
	"net/netip"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/internal/testutil/fakedns"
)

var (
	loopback = netip.MustParseAddr("127.0.0.1")
	other    = netip.MustParseAddr("127.0.0.2")
)

// newHost returns a new name. Each of its lookups waits for an answer on the channel.
func newHost(t *testing.T) (string, chan []netip.Addr) {
	name, answers := strings.ToLower(rand.Text())+".test", make(chan []netip.Addr, 4)
	fakedns.Set(name, func() []netip.Addr { return <-answers })
	t.Cleanup(func() { close(answers) })
	return name, answers
}

// finish ends the running lookup of a host.
func finish(host string, answers chan []netip.Addr, answer ...netip.Addr) {
	l, _ := start(host)
	answers <- answer
	<-l.done
}

func listen(t *testing.T) (port string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	_, port, _ = net.SplitHostPort(l.Addr().String())
	return port
}

func wantLookup(t *testing.T, when, host string, fallback, want netip.Addr) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	defer cancel()
	got, err := lookUp(ctx, host, fallback)
	if want.IsValid() != (err == nil) || (err == nil && got[0] != want) {
		t.Errorf("%s: got %v and %v, want %v", when, got, err, want)
	}
}

func TestLateAnswerServesTheNextCaller(t *testing.T) {
	var none netip.Addr
	host, answers := newHost(t)
	wantLookup(t, "the first slow lookup", host, none, none)

	finish(host, answers, loopback)
	wantLookup(t, "the next slow lookup", host, none, loopback)

	finish(host, answers, other)
	wantLookup(t, "after the host has moved", host, loopback, other)

	finish(host, answers)
	wantLookup(t, "after the name was deleted", host, none, none)
}

func TestFallbackServesOnlyWithoutAnAnswer(t *testing.T) {
	host, answers := newHost(t)
	answers <- []netip.Addr{other}
	wantLookup(t, "an answer", host, loopback, other)

	answers <- nil
	wantLookup(t, "a failure", host, loopback, loopback)
	wantLookup(t, "no response", host, loopback, loopback)
}

func TestLimitsExcludeTheLookup(t *testing.T) {
	const limit = 300 * time.Millisecond
	host, answers := newHost(t)
	ctx, cancel := WithTimeout(t.Context(), limit)
	defer cancel()
	time.AfterFunc(2*limit, func() { answers <- []netip.Addr{loopback} })

	conn, err := Dialer{Dialer: net.Dialer{Timeout: limit}}.DialContext(ctx, "tcp", host+":"+listen(t))
	if err != nil {
		t.Fatal(err)
	}
	conn.Close()

	<-ctx.Done()
	if err := ctx.Err(); err != context.DeadlineExceeded {
		t.Errorf("got %v, want the limit to run on after the lookup", err)
	}
}

func TestDeadAddresses(t *testing.T) {
	host, answers := newHost(t)
	address := host + ":" + listen(t)
	d := Dialer{Dialer: net.Dialer{Timeout: 3 * stagger}}
	d.ControlContext = func(ctx context.Context, _, address string, _ syscall.RawConn) error {
		if strings.HasPrefix(address, other.String()) {
			<-ctx.Done()
		}
		return ctx.Err()
	}

	answers <- []netip.Addr{other, loopback}
	conn, err := d.DialContext(t.Context(), "tcp", address)
	if err != nil {
		t.Fatalf("got %v, want a connection to the second address", err)
	}
	conn.Close()

	answers <- []netip.Addr{other, netip.MustParseAddr("127.0.0.3")} // The second refuses at once.
	if _, err := d.DialContext(t.Context(), "tcp", address); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, want a timeout", err)
	}
}

package netns

import (
	"errors"
	"net"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/internal/testutil/need"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func twoHosts(t *testing.T) (n *Network, a, b *Host) {
	need.Root(t, "create network namespaces")
	t.Parallel() // Every network uses the same addresses.
	n, err := New(2)
	if errors.Is(err, ErrUnavailable) {
		need.Missing(t, "%v", err)
	}
	must(t, err)
	t.Cleanup(n.Close)
	return n, n.Hosts[0], n.Hosts[1]
}

func socket(t *testing.T, h *Host) (c net.PacketConn) {
	must(t, h.Do(func() (err error) {
		c, err = net.ListenPacket("udp", h.IP.String()+":0")
		return err
	}))
	t.Cleanup(func() { c.Close() })
	return c
}

// send sends 100 packets and counts those that arrive. It waits longer until at least least packets have arrived.
func send(t *testing.T, from, to *Host, least int) (arrived int, first time.Duration) {
	out, in, began := socket(t, from), socket(t, to), time.Now()
	for range 100 {
		_, err := out.WriteTo([]byte{0}, in.LocalAddr())
		must(t, err)
	}
	for ; arrived < 100; arrived++ {
		patience := 100 * time.Millisecond
		if arrived < least {
			patience = 20 * time.Second
		}
		must(t, in.SetDeadline(time.Now().Add(patience)))
		if _, _, err := in.ReadFrom([]byte{0}); err != nil {
			break
		}
		if arrived == 0 {
			first = time.Since(began)
		}
	}
	return arrived, first
}

func TestLinksFailInOneDirection(t *testing.T) {
	n, a, b := twoHosts(t)
	for _, c := range []struct {
		link        Link
		least, most int
	}{
		{Link{}, 100, 100},
		{Link{Loss: 100}, 0, 0},
		{Link{Loss: 50}, 15, 85},
		{Link{Delay: 100 * time.Millisecond, Jitter: time.Millisecond}, 100, 100},
		{Link{Delay: time.Millisecond, Loss: 100}, 0, 0},
		{Link{Delay: time.Hour}, 0, 0},
		{Link{}, 100, 100},
	} {
		must(t, n.Link(a, b, c.link))
		if arrived, first := send(t, a, b, c.least); arrived < c.least || arrived > c.most || arrived > 0 && first < c.link.Delay {
			t.Errorf("%+v: %d arrived, the first after %v", c.link, arrived, first)
		}
		if arrived, _ := send(t, b, a, 100); arrived != 100 {
			t.Errorf("%+v: %d arrived in the other direction", c.link, arrived)
		}
	}
}

func TestResetBreaksConnectionsAndSparesListeners(t *testing.T) {
	_, a, b := twoHosts(t)
	var l net.Listener
	must(t, b.Do(func() (err error) {
		l, err = net.Listen("tcp", b.IP.String()+":0")
		return err
	}))
	defer l.Close()
	for range 2 {
		near, err := a.Dial(t.Context(), l.Addr().String())
		must(t, err)
		defer near.Close()
		far, err := l.Accept()
		must(t, err)
		defer far.Close()
		must(t, b.Reset())
		must(t, near.SetDeadline(time.Now().Add(20*time.Second)))
		if _, err := near.Read([]byte{0}); !errors.Is(err, syscall.ECONNRESET) {
			t.Fatal(err)
		}
	}
}

func TestProgramsHaveNoRouteOut(t *testing.T) {
	_, _, b := twoHosts(t)
	var routes strings.Builder
	cmd := exec.Command("ip", "route")
	cmd.Stdout = &routes
	must(t, b.Start(cmd))
	must(t, cmd.Wait())
	if got := routes.String(); strings.Count(got, "\n") != 1 || !strings.HasPrefix(got, "10.77.0.0/24 dev eth0") || !strings.Contains(got, b.IP.String()) {
		t.Fatal(got)
	}
}

func TestMissingProgramIsNamedWithItsPackage(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	if err := Need("nft", "nftables"); !errors.Is(err, ErrUnavailable) || !strings.Contains(err.Error(), "install the package nftables") {
		t.Fatal(err)
	}
}

//go:build long && linux

package integration

import (
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/internal/testutil/freeport"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/server/backup/store/s3test"
	"github.com/lockstep-kms/lockstep/service/keystore/keystoretest"
	"github.com/lockstep-kms/lockstep/transport"
)

// condition is the state of something outside the nodes.
type condition string

const (
	isUp      condition = "is up"
	isRefused condition = "refuses"
	isHung    condition = "hangs"
)

// valve holds up its callers while a mock hangs.
type valve struct {
	mu     sync.Mutex
	now    condition
	opened chan struct{} // nil unless the mock hangs
}

func (v *valve) set(to condition) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.opened != nil {
		close(v.opened)
	}

	v.now, v.opened = to, nil
	if to == isHung {
		v.opened = make(chan struct{})
	}
}

// pass returns the condition once the mock no longer hangs.
func (v *valve) pass() condition {
	for {
		v.mu.Lock()
		now, opened := v.now, v.opened
		v.mu.Unlock()
		if opened == nil {
			return now
		}
		<-opened
	}
}

// Write discards its input, but only while the mock does not hang.
func (v *valve) Write(p []byte) (int, error) {
	v.pass()
	return len(p), nil
}

// frontDoor forwards TCP connections to a mock. Without a mock, it discards what it receives, as a collector would.
type frontDoor struct {
	valve
	t        *testing.T
	addr, to string
	listener net.Listener
	conns    sync.Map
}

func newFrontDoor(t *testing.T, to string) *frontDoor {
	d := &frontDoor{t: t, addr: freeport.Addr(t), to: to}
	d.set(isUp)
	t.Cleanup(func() { d.set(isRefused) })
	return d
}

func (d *frontDoor) named(host string) string {
	_, port, _ := net.SplitHostPort(d.addr)
	return net.JoinHostPort(host, port)
}

func (d *frontDoor) set(to condition) {
	d.valve.set(to)
	switch {
	case to == isRefused && d.listener != nil:
		d.listener.Close()
		d.listener = nil
		d.hangUp()
	case to != isRefused && d.listener == nil:
		// A small buffer soon lets the sender notice that nobody reads.
		small := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
			return c.Control(func(fd uintptr) {
				_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF, 8192)
			})
		}}
		check(d.t, freeport.WaitUntilFree(d.addr))
		l, err := small.Listen(d.t.Context(), "tcp", d.addr)
		check(d.t, err)

		d.listener = l
		go func() {
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				go d.serve(conn)
			}
		}()
	}
}

func (d *frontDoor) hangUp() {
	d.conns.Range(func(conn, _ any) bool { conn.(net.Conn).Close(); return true })
}

func (d *frontDoor) serve(conn net.Conn) {
	d.conns.Store(conn, nil)
	defer d.conns.Delete(conn)
	defer conn.Close()

	d.pass()
	in := io.TeeReader(conn, &d.valve)
	if d.to == "" {
		io.Copy(io.Discard, in)
		return
	}
	forwardTo(d.to, in, conn)
}

func forwardTo(addr string, in io.Reader, out net.Conn) {
	defer out.Close()
	target, err := net.Dial("tcp", addr)
	if err != nil {
		return
	}

	go func() { io.Copy(target, in); target.Close() }()
	io.Copy(out, target)
}

// startServices serves a bucket, a KMS, an issuer and a key store proxy, each under its own name in the domain .test.
func startServices(t *testing.T, issuer *oidctest.Issuer) (addr, caFile string) {
	mux := http.NewServeMux()
	mux.Handle("bucket.test/", s3test.Start(t))
	mux.Handle("hsm.test/", &keystoretest.Proxy{})
	mux.Handle("issuer.test"+oidctest.KeysPath, issuer)
	mux.HandleFunc("issuer.test"+oidctest.DiscoveryPath, func(w http.ResponseWriter, q *http.Request) {
		fmt.Fprintf(w, `{"issuer":"https://%[1]s","jwks_uri":"https://%[1]s%s"}`, q.Host, oidctest.KeysPath)
	})
	mux.HandleFunc("kms.test/", func(w http.ResponseWriter, q *http.Request) {
		var in struct{ Plaintext, CiphertextBlob []byte }
		json.NewDecoder(q.Body).Decode(&in)
		json.NewEncoder(w).Encode(map[string]any{"KeyId": "k", "Plaintext": in.CiphertextBlob,
			"CiphertextBlob": in.Plaintext})
	})

	ca, err := transport.NewCA("outside", transport.Validity{})
	check(t, err)
	pair, err := ca.IssueServer([]string{"bucket.test", "hsm.test", "issuer.test", "kms.test"}, transport.Validity{})
	check(t, err)
	cert, err := pair.TLS()
	check(t, err)
	caFile = filepath.Join(t.TempDir(), "ca.pem")
	check(t, os.WriteFile(caFile, ca.CertPEM(), 0o600))

	s := httptest.NewUnstartedServer(mux)
	s.TLS, s.Config.ErrorLog = &tls.Config{Certificates: []tls.Certificate{cert}}, log.New(io.Discard, "", 0)
	s.StartTLS()
	t.Cleanup(s.Close)
	return s.Listener.Addr().String(), caFile
}

// startHTTPProxy connects every tunnel to the given address, whichever host it is asked for.
func startHTTPProxy(t *testing.T, to string) (addr string) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
			io.WriteString(conn, "HTTP/1.1 200 OK\r\n\r\n")
			forwardTo(to, conn, conn)
		}
	}))
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

// startResolver resolves every name to 127.0.0.1. It returns a resolv.conf, which cannot name another port than 53.
func startResolver(t *testing.T) (_ *valve, conf string) {
	ip := fmt.Sprintf("127.97.%d.%d", rand.N(256), 1+rand.N(254))
	conn, err := net.ListenPacket("udp", ip+":53")
	if err != nil {
		need.Missing(t, "a resolver needs root: %v", err)
	}
	v := &valve{}
	t.Cleanup(func() { conn.Close(); v.set(isUp) })

	go func() {
		for query := make([]byte, 512); ; {
			n, from, err := conn.ReadFrom(query)
			if err != nil {
				return
			}
			conn.WriteTo(resolve(query[:n], v.pass()), from)
		}
	}()

	conf = filepath.Join(t.TempDir(), "resolv.conf")
	check(t, os.WriteFile(conf, []byte("nameserver "+ip+"\n"), 0o644))
	return v, conf
}

// resolve returns the response to a DNS query (RFC 1035, 4.1).
func resolve(query []byte, now condition) []byte {
	end := 12
	for query[end] != 0 {
		end += 1 + int(query[end])
	}
	a := append([]byte{query[0], query[1], 0x81, 0x80, 0, 1, 0, 0, 0, 0, 0, 0}, query[12:end+5]...)

	if now == isRefused {
		a[3] |= 5
	} else if binary.BigEndian.Uint16(query[end+1:]) == 1 { // type A
		a[7] = 1
		a = append(a, 0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4, 127, 0, 0, 1)
	}
	return a
}

// newShare returns a directory that fails like a network share. A FUSE mount covers it, whose server is silent or gone.
func newShare(t *testing.T) (dir string, set func(condition)) {
	dir, server := t.TempDir(), -1
	set = func(to condition) {
		_ = unix.Unmount(dir, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW) // It fails if nothing is mounted.
		if server >= 0 {
			unix.Close(server)
			server = -1
		}
		if to == isUp {
			return
		}

		fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
		if err == nil {
			server = fd
			err = unix.Mount("share", dir, "fuse", 0, fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0", fd))
		}
		if err != nil {
			need.Missing(t, "a FUSE mount needs root: %v", err)
		}

		if to == isRefused {
			unix.Close(server)
			server = -1
		}
	}
	t.Cleanup(func() { set(isUp) })
	return dir, set
}

// newLogPipe returns a named pipe whose reader can stop reading or go away.
func newLogPipe(t *testing.T) (path string, set func(condition)) {
	path = filepath.Join(t.TempDir(), "stdout")
	check(t, unix.Mkfifo(path, 0o600))

	var reader *os.File
	set = func(to condition) {
		if reader == nil {
			var err error
			reader, err = os.OpenFile(path, os.O_RDWR, 0)
			check(t, err)
			_ = setPipeSize(reader, 4096) // It fails while the pipe holds more.
		}

		switch to {
		case isUp:
			check(t, reader.SetReadDeadline(time.Time{}))
			go io.Copy(io.Discard, reader)
		case isHung:
			check(t, reader.SetReadDeadline(time.Now()))
		case isRefused:
			reader.Close()
			reader = nil
		}
	}
	set(isUp)
	t.Cleanup(func() { set(isRefused) })
	return path, set
}

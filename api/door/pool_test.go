package door

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/internal/connlimit"
	"github.com/lockstep-kms/lockstep/internal/testutil/simnet"
)

const (
	quickRequest = "GET /v1/quick HTTP/1.1\r\nHost: x\r\n\r\n"
	longRequest  = "GET /v1/long HTTP/1.1\r\nHost: x\r\n\r\n"
)

// servePool starts a server in simulated time, and returns a function that connects from a host and sends text.
func servePool(t *testing.T, d *Door, lean bool) func(host, text string) net.Conn {
	s := d.Server(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		defer d.Admit(w, q).Release()
		if q.URL.Path == "/v1/long" {
			<-time.After(4 * connlimit.Grace)
		}
	}))
	network := simnet.New(1)
	var l net.Listener = network.Listen("10.0.0.1:80")
	if lean {
		l = Lean(l, s)
	}
	go s.Serve(l)
	t.Cleanup(func() {
		<-time.After(time.Minute)
		if open := d.Connections().Open; open != 0 {
			t.Errorf("%d closed connections are still counted", open)
		}
		s.Close()
	})
	return func(host, text string) net.Conn {
		conn, err := network.Dial(t.Context(), host, "10.0.0.1:80")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		io.WriteString(conn, text)
		synctest.Wait()
		return conn
	}
}

func responds(conn net.Conn) bool {
	r, err := http.ReadResponse(bufio.NewReader(conn), nil)
	return err == nil && r.StatusCode == http.StatusOK
}

func TestOneAddressCannotLockOutAnother(t *testing.T) {
	stalledBody := strings.Replace(quickRequest, "\r\n\r\n", "\r\nContent-Length: 9\r\n\r\n", 1)
	for _, flood := range []string{"", "GET /v1/", stalledBody, quickRequest, longRequest} {
		for _, lean := range []bool{true, false} {
			synctest.Test(t, func(t *testing.T) {
				send := servePool(t, New(Config{MaxConnections: func() int { return 20 }}), lean)
				fill := func() {
					for range 50 {
						send("10.0.0.2", flood)
					}
					<-time.After(connlimit.Grace * 3 / 4) // The node has accepted them all by then.
				}
				waiting := send("10.0.0.3", longRequest)
				fill()
				<-time.After(connlimit.Grace)
				newcomer := send("10.0.0.3", "")
				fill()
				io.WriteString(newcomer, quickRequest)
				if first, second := responds(newcomer), responds(waiting); !first || !second {
					t.Errorf("beside %q, lean %t: new request served %t, long request %t", flood, lean, first, second)
				}
			})
		}
	}
}

func TestOneAddressMayUseWhatIsFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := New(Config{})
		send := servePool(t, d, true)
		for range 3000 {
			if !responds(send("10.0.0.2", quickRequest)) {
				t.Fatalf("a connection failed: %+v", d.Connections())
			}
		}
		if s := d.Connections(); s.Open != 3000 {
			t.Errorf("%+v", s)
		}
	})
}

// The pool orders its evictions and paces its accepts by the requests that have ended, on a door without HTTP too.
func TestAnsweredMessageEndsItsRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := New(Config{MaxConnections: func() int { return 1 }})
		network := simnet.New(1)
		go d.Serve(t.Context(), network.Listen("10.0.0.1:5696"), func(c *Conn) {
			admission := c.AdmitMessage(1)
			admission.Release()
			c.Send([]byte("a"))
			io.Copy(io.Discard, c)
		})
		t.Cleanup(func() { <-time.After(2 * stopGrace) })

		for i := range 2 {
			conn, err := network.Dial(t.Context(), "10.0.0.2", "10.0.0.1:5696")
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			io.WriteString(conn, "q")
			if _, err := conn.Read(make([]byte, 1)); err != nil {
				t.Fatalf("connection %d was not served: %v", i+1, err)
			}
			synctest.Wait()
		}
	})
}

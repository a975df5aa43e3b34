package integration

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/freeport"
	"github.com/lockstep-kms/lockstep/server/config"
)

// getOn sends one request on a connection, which no retry can replace.
func getOn(conn net.Conn, path string, as caller) error {
	conn.SetDeadline(time.Now().Add(time.Minute))
	fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: localhost\r\nAuthorization: %s\r\n\r\n", path, as.Authorization)
	r, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return err
	}
	defer r.Body.Close()
	if body, err := io.ReadAll(r.Body); err != nil || r.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s, %v", r.Status, body, err)
	}
	return nil
}

func TestFullNodeEvictsConnections(t *testing.T) {
	t.Parallel()
	for _, lean := range []bool{true, false} {
		t.Run(fmt.Sprint("lean=", lean), func(t *testing.T) { fillNode(t, lean) })
	}
}

func fillNode(t *testing.T, lean bool) {
	t.Parallel()
	const limit = 30
	c := testcluster.Start(t, testcluster.Options{Nodes: 1, TLS: true, Config: func(_ int, cfg *config.Node) {
		cfg.LeanHTTP = lean
		cfg.VaultListen = freeport.Addr(t)
		cfg.Limits.MaxConnections = limit
	}})
	n := c.Nodes[0]
	root := basic(c.AccessKeyID, c.SecretAccessKey)
	connect := func(addr, path string, as caller) net.Conn {
		conn, err := tls.Dial("tcp", addr, c.ClientTLS())
		check(t, err)
		t.Cleanup(func() { conn.Close() })
		check(t, getOn(conn, path, as))
		return conn
	}
	const identity = "/v1/caller-identity"
	application := connect(n.Config.APIListen, identity, root)
	for range 2 * limit {
		connect(n.Config.VaultListen, "/v1/sys/health", caller{Authorization: "none"})
	}
	if err := getOn(application, identity, root); err != nil {
		t.Fatalf("unauthenticated connections displaced an authenticated one: %v", err)
	}
	for range 2 * limit {
		connect(n.Config.APIListen, identity, root)
	}
	if getOn(application, identity, root) == nil {
		t.Error("the connection that was idle for longest is still open")
	}

	status, err := c.Client().GetClusterStatus(background(t))
	check(t, err)
	if u := status.Nodes[0].Connections; u.Limit != limit || u.Open > limit || u.Evicted <= 3*limit || u.Refused > 0 {
		t.Errorf("the ports do not share one limit: %+v", u)
	}
	said, _ := (&rekeying{t: t, c: c}).run("lockstep doctor --cacert "+c.CACert(), nil)
	if !strings.Contains(said, "has run out of client connections") || !strings.Contains(said, "OPEN CONNECTIONS") {
		t.Errorf("doctor says: %s", said)
	}
	log, err := os.ReadFile(filepath.Join(n.Dir, "server.log"))
	check(t, err)
	if lines := strings.Count(string(log), "the connection limit is reached"); lines == 0 || lines > 5 {
		t.Errorf("the log has %d lines about the limit", lines)
	}
}

func TestStalledRequestsLowerTheAutomaticLimit(t *testing.T) {
	t.Parallel()
	const roomy = 1843 // half of 400 MiB less 256 MiB, at 40 KiB each
	c := testcluster.Start(t, testcluster.Options{Nodes: 1, TLS: true, Processes: true,
		Env:    []string{"GOMEMLIMIT=400MiB"},
		Config: func(_ int, cfg *config.Node) { cfg.VaultListen = freeport.Addr(t) }})
	n := c.Nodes[0]
	awaitLimit := func(want int64) {
		c.Eventually(30*time.Second, fmt.Sprint("a limit of ", want), func(ctx context.Context) error {
			s, err := c.Client().GetClusterStatus(ctx)
			if err != nil || s.Nodes[0].Connections.Limit != want {
				return notYet("got %+v, %v", s, err)
			}
			return nil
		})
	}
	awaitLimit(roomy)

	for _, addr := range []string{n.Config.APIListen, n.Config.VaultListen} {
		conn, err := tls.Dial("tcp", addr, c.ClientTLS())
		check(t, err)
		fmt.Fprintf(conn, "POST /v1/transit/encrypt/k HTTP/1.1\r\nHost: a\r\nContent-Length: 64000\r\n\r\n%62000s", "")
		awaitLimit(roomy - 2)
		check(t, conn.Close())
		awaitLimit(roomy)
	}
}

package kmip

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/internal/connlimit"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func (n *node) knows(state *tls.ConnectionState) bool {
	_, err := n.Service.Authenticator.Authenticate(n.Catalog.View(), &auth.Request{KMIP: true, TLS: state})
	return err == nil
}

func TestConnectionsWithoutAValidCertificateMakeRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, quiet := start(t)
		check(t, quiet.Handshake())
		revoked := n.connect(n.enroll("old", "prod"))
		revoked.must(op(opDiscover))
		n.Must(t, n.Root, kms.OpRevokeKMIPClient, &kms.RevokeKMIPClientRequest{Name: "old"})
		unknown := n.connect(newCertificate(t, "db"))
		check(t, unknown.Handshake())
		silent := n.connect(quiet.cert)
		<-time.After(connlimit.Grace)
		for range 2 * maxConnections {
			n.connect(quiet.cert)
			<-time.After(20 * time.Millisecond)
		}
		for _, evicted := range []*client{revoked, unknown, silent} {
			check(t, evicted.SetDeadline(time.Now().Add(time.Second)))
			evicted.wantClosed()
		}
		for range maxConnections/2 - 1 {
			n.connect(quiet.cert).must(op(opDiscover))
		}
		beyondHalf := n.connect(quiet.cert)
		check(t, beyondHalf.SetDeadline(time.Now().Add(time.Second)))
		beyondHalf.wantClosed()
		quiet.must(op(opDiscover))
	})
}

func TestFailedHandshakesAreLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		c := servicetest.New(t)
		d := door.New(door.Config{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		n := open(t, c, c.Node(servicetest.Options{}), d)
		cert := newCertificate(t, "db")
		want := func(lines int, text string) {
			t.Helper()
			<-time.After(time.Minute)
			synctest.Wait()
			if got := log.String(); strings.Count(got, "\n") != lines || !strings.Contains(got, text) {
				t.Errorf("want %d lines with %q, got %s", lines, text, got)
			}
			log.Reset()
		}
		fail := func(change func(*client)) {
			c := n.connect(cert)
			change(c)
			c.wantClosed()
		}
		n.connect(cert).Close()
		want(0, "")
		for range 3 {
			fail(func(c *client) { c.config.Certificates = nil })
		}
		want(1, `source=10.0.0.2 error="tls: client didn't provide a certificate"`)
		fail(func(c *client) { c.config.RootCAs = x509.NewCertPool() })
		want(1, `bad certificate" omitted=2`)
		fail(func(c *client) {
			c.config.VerifyConnection = func(tls.ConnectionState) error { return c.NetConn().Close() }
		})
		want(1, "the client hung up")
		for i := range 30 {
			conn, err := n.network.Dial(t.Context(), fmt.Sprint("10.0.1.", i), "10.0.0.1:5696")
			check(t, err)
			defer conn.Close()
		}
		want(20, "did not finish within 10s")
	})
}

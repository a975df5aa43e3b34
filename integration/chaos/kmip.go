package chaos

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/api/kmip/ttlv"
	"github.com/lockstep-kms/lockstep/kms"
)

const (
	kmipPort = "5696"
	kmipUser = "database" // the name of the client and of its scope
)

// These are KMIP's numbers of operations.
const (
	kmipRegister = 0x03
	kmipLocate   = 0x08
	kmipGet      = 0x0A
	kmipDestroy  = 0x14
)

// kmipRefusals has the reasons that the users tell apart. After any other, a call may still take effect.
var kmipRefusals = map[int64]kms.Code{1: kms.CodeNotFound, 3: kms.CodeUnauthenticated, 7: kms.CodeAlreadyExists}

// kmipClient is the users' client of the KMIP door.
type kmipClient struct {
	cert  atomic.Pointer[tls.Certificate]
	known atomic.Bool // whether the cluster is thought to have the client; a restore or a failover can lose it
	idle  sync.Map    // at most one net.Conn for each *node
}

// servesKMIP reports whether the nodes open the KMIP door. Only simulated nodes do.
func (r *run) servesKMIP() bool {
	_, simulated := r.world.(Simulation)
	return simulated && !r.schedule.Consensus
}

func (n *node) kmipAddr() string {
	host, _, _ := net.SplitHostPort(n.peer)
	return net.JoinHostPort(host, kmipPort)
}

func newKMIPCertificate(account string) (*tls.Certificate, error) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	template := &x509.Certificate{NotAfter: time.Now().AddDate(100, 0, 0),
		Subject: pkix.Name{CommonName: kmipUser, Organization: []string{account}}}
	raw, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return &tls.Certificate{Certificate: [][]byte{raw}, PrivateKey: key}, err
}

// createKMIPClient creates the client, unless the cluster is thought to have it.
func (u *users) createKMIPClient(ctx context.Context, n *node) error {
	if u.kmip.known.Load() {
		return nil
	}
	c := u.root.clientFor(n)
	if u.kmip.cert.Load() == nil {
		who, err := c.GetCallerIdentity(ctx)
		if err != nil {
			return err
		}
		cert, err := newKMIPCertificate(who.Account)
		if err != nil {
			return err
		}
		u.kmip.cert.CompareAndSwap(nil, cert)
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: u.kmip.cert.Load().Certificate[0]})
	q := &kms.CreateKMIPClientRequest{Name: kmipUser, Scope: kmipUser, Certificate: string(text)}
	if _, err := c.CreateKMIPClient(ctx, q); err != nil && codeOf(err) != kms.CodeAlreadyExists {
		return err
	}
	u.kmip.known.Store(true)
	return nil
}

func (u *users) connectKMIP(ctx context.Context, n *node) (net.Conn, error) {
	if conn, ok := u.kmip.idle.LoadAndDelete(n); ok {
		return conn.(net.Conn), nil
	}
	web := u.http.Transport.(*http.Transport)
	conn, err := web.DialContext(ctx, "tcp", n.kmipAddr())
	if err != nil {
		return nil, err
	}
	host, _, _ := net.SplitHostPort(n.peer)
	return tls.Client(conn, &tls.Config{ServerName: host, RootCAs: web.TLSClientConfig.RootCAs,
		Certificates: []tls.Certificate{*u.kmip.cert.Load()}, CurvePreferences: []tls.CurveID{tls.CurveP256}}), nil
}

// callKMIP sends one operation, and returns the payload of the response.
func (u *users) callKMIP(ctx context.Context, n *node, operation uint32, payload ...ttlv.Item) (ttlv.Item, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	conn, err := u.connectKMIP(ctx, n)
	if err != nil {
		return ttlv.Item{}, err
	}
	keepOpen := context.AfterFunc(ctx, func() { conn.Close() })
	version := ttlv.ProtocolVersion.Of(ttlv.ProtocolVersionMajor.Int(1), ttlv.ProtocolVersionMinor.Int(2))
	item, err := exchange(conn, ttlv.RequestMessage.Of(ttlv.RequestHeader.Of(version, ttlv.BatchCount.Int(1)),
		ttlv.BatchItem.Of(ttlv.Operation.Enum(operation), ttlv.RequestPayload.Of(payload...))))
	if err != nil {
		return item, err
	}
	if _, surplus := u.kmip.idle.LoadOrStore(n, conn); !surplus {
		keepOpen()
	}
	if item.Find(ttlv.ResultStatus).Number == 0 {
		return item.Find(ttlv.ResponsePayload), nil
	}
	code := cmp.Or(kmipRefusals[item.Find(ttlv.ResultReason).Number], kms.CodeOutcomeUnknown)
	if code == kms.CodeUnauthenticated {
		u.kmip.known.Store(false)
	}
	return ttlv.Item{}, kms.Errorf(code, "%s", item.Find(ttlv.ResultMessage).Bytes)
}

// exchange sends a message, and returns the first batch item of the response.
func exchange(conn net.Conn, request ttlv.Item) (ttlv.Item, error) {
	if _, err := conn.Write(request.Encode()); err != nil {
		return ttlv.Item{}, err
	}
	var header [ttlv.HeaderSize]byte
	if _, err := io.ReadFull(conn, header[:]); err != nil {
		return ttlv.Item{}, err
	}
	_, _, length := ttlv.Header(header)
	body := make([]byte, length)
	if _, err := io.ReadFull(conn, body); err != nil {
		return ttlv.Item{}, err
	}
	items, err := ttlv.Decode(body)
	return ttlv.ResponseMessage.Of(items...).Find(ttlv.BatchItem), err
}

package kmip

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"io"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/kmip/ttlv"
	"github.com/lockstep-kms/lockstep/internal/testutil/simnet"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestMain(m *testing.M) { servicetest.Main(m) }

// These are KMIP's numbers of the operations.
const (
	opCreate     = 0x01
	opRegister   = 0x03
	opRekey      = 0x04
	opLocate     = 0x08
	opGet        = 0x0A
	opAttributes = 0x0B
	opList       = 0x0C
	opAdd        = 0x0D
	opModify     = 0x0E
	opActivate   = 0x12
	opRevoke     = 0x13
	opDestroy    = 0x14
	opQuery      = 0x18
	opDiscover   = 0x1E
)

const (
	value          = ttlv.AttributeValue
	success reason = 0
)

var (
	material = []byte("thirty-two bytes of key material")

	aes      = attr("Cryptographic Algorithm", value.Enum(3))
	isKey    = attr("Object Type", value.Enum(2))
	isSecret = attr("Object Type", value.Enum(7))
	goOn     = ttlv.BatchErrorContinuationOption.Enum(1)
)

func op(code uint32, payload ...ttlv.Item) ttlv.Item {
	return ttlv.BatchItem.Of(ttlv.Operation.Enum(code), ttlv.RequestPayload.Of(payload...))
}

func attr(name string, v ttlv.Item) ttlv.Item {
	return ttlv.Attribute.Of(ttlv.AttributeName.Text(name), v)
}
func text(name, v string) ttlv.Item { return attr(name, value.Text(v)) }
func bits(n int) ttlv.Item          { return attr("Cryptographic Length", value.Int(n)) }
func mask(n int) ttlv.Item          { return attr("Cryptographic Usage Mask", value.Int(n)) }
func because(code uint32) ttlv.Item {
	return ttlv.RevocationReason.Of(ttlv.RevocationReasonCode.Enum(code))
}

func named(name string) ttlv.Item {
	return attr("Name", value.Of(ttlv.NameValue.Text(name), ttlv.NameType.Enum(1)))
}

func createKey(attributes ...ttlv.Item) ttlv.Item {
	return op(opCreate, ttlv.ObjectType.Enum(2),
		ttlv.TemplateAttribute.Of(append([]ttlv.Item{aes, bits(256), mask(12)}, attributes...)...))
}

func keyOf(b []byte) ttlv.Item {
	return ttlv.SymmetricKey.Of(ttlv.KeyBlock.Of(ttlv.KeyFormatType.Enum(1),
		ttlv.KeyValue.Of(ttlv.KeyMaterial.Bytes(b)), ttlv.CryptographicAlgorithm.Enum(3),
		ttlv.CryptographicLength.Int(8*len(b))))
}

func registerKey(b []byte, attributes ...ttlv.Item) ttlv.Item {
	return op(opRegister, ttlv.ObjectType.Enum(2),
		ttlv.TemplateAttribute.Of(append([]ttlv.Item{aes, bits(8 * len(b)), mask(12)}, attributes...)...), keyOf(b))
}

func passwordOf(b []byte) ttlv.Item {
	return ttlv.SecretData.Of(ttlv.SecretDataType.Enum(1),
		ttlv.KeyBlock.Of(ttlv.KeyFormatType.Enum(2), ttlv.KeyValue.Of(ttlv.KeyMaterial.Bytes(b))))
}

func registerPassword(b []byte, attributes ...ttlv.Item) ttlv.Item {
	return op(opRegister, ttlv.ObjectType.Enum(7), ttlv.TemplateAttribute.Of(attributes...), passwordOf(b))
}

// with returns a copy of an item in which every structure with a tag has a further field.
func with(item ttlv.Item, in ttlv.Tag, field ttlv.Item) ttlv.Item {
	item.Items = slices.Clone(item.Items)
	for i := range item.Items {
		item.Items[i] = with(item.Items[i], in, field)
	}
	if item.Tag == in {
		item.Items = append(item.Items, field)
	}
	return item
}

func messageIn(minor int, option ttlv.Item, batch ...ttlv.Item) ttlv.Item {
	header := ttlv.RequestHeader.Of(version(minor), option, ttlv.BatchCount.Int(len(batch)))
	return ttlv.RequestMessage.Of(append([]ttlv.Item{header}, batch...)...)
}

// usualRequests returns a valid request of every operation, in an order in which they succeed for a new named key.
func usualRequests(id ttlv.Item) []ttlv.Item {
	return []ttlv.Item{createKey(named("created")), registerKey(material, text("x-a", "b")), registerPassword(material),
		op(opLocate, named("created")), op(opLocate, ttlv.MaximumItems.Int(2), text("x-a", "b")), op(opGet, id),
		op(opAttributes, id, ttlv.AttributeName.Text("State")), op(opList, id), op(opAdd, id, text("x-a", "b")),
		op(opModify, id, named("modified")), op(opActivate, id), op(opRekey, id),
		op(opEncrypt, id, gcm, data), op(opDecrypt, id, cbc, data, zeroIV),
		op(opRevoke, id, with(because(1), ttlv.RevocationReason, ttlv.RevocationMessage.Text("why"))),
		op(opDestroy, id), op(opQuery, ttlv.QueryFunction.Enum(1)), op(opDiscover, version(2))}
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newCertificate returns a certificate that names a client in the operator's account, and is valid for the door too.
func newCertificate(t testing.TB, name string) tls.Certificate {
	public, private, err := ed25519.GenerateKey(nil)
	check(t, err)
	template := &x509.Certificate{Subject: pkix.Name{CommonName: name, Organization: []string{servicetest.Operator}},
		DNSNames: []string{name}, NotAfter: kms.Time(servicetest.Epoch).AddDate(1, 0, 0)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	check(t, err)
	leaf, err := x509.ParseCertificate(der)
	check(t, err)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private, Leaf: leaf}
}

// node is a node with the door, on a network in memory.
type node struct {
	servicetest.World
	t       testing.TB
	network *simnet.Network
	roots   *x509.CertPool
	unready atomic.Bool
	stop    func()
	stopped chan struct{}
}

func open(t testing.TB, c *servicetest.Cluster, service *servicetest.Node, d *door.Door) *node {
	ctx, stop := context.WithCancel(t.Context())
	n := &node{World: servicetest.World{Cluster: c, Node: service}, t: t, network: simnet.New(1),
		roots: x509.NewCertPool(), stop: stop, stopped: make(chan struct{})}
	cert := newCertificate(t, "node")
	n.roots.AddCert(cert.Leaf)
	l := tls.NewListener(n.network.Listen("10.0.0.1:5696"), TLS(cert))
	go func() {
		defer close(n.stopped)
		Serve(ctx, l, Config{Service: service.Service, Door: d, Ready: func() bool { return !n.unready.Load() },
			Known: n.knows})
	}()
	t.Cleanup(func() { <-n.stopped })
	return n
}

const maxConnections = 200

func join(t testing.TB, c *servicetest.Cluster) *node {
	return open(t, c, c.Node(servicetest.Options{}), door.New(door.Config{Concurrency: 64,
		MaxConnections: func() int { return maxConnections }}))
}

// start returns the node of a new cluster, and a connection of the client db.
func start(t testing.TB) (*node, *client) {
	n := join(t, servicetest.New(t))
	return n, n.connect(n.enroll("db", "prod"))
}

func (n *node) enroll(name, scope string) tls.Certificate {
	check(n.t, n.CatchUp(n.t.Context()))
	cert := newCertificate(n.t, name)
	n.Must(n.t, n.Root, kms.OpCreateKMIPClient, &kms.CreateKMIPClientRequest{Name: name, Scope: scope,
		Certificate: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Leaf.Raw}))})
	return cert
}

// client is one connection.
type client struct {
	*tls.Conn
	t      testing.TB
	cert   tls.Certificate
	config *tls.Config // It can be changed until the first message.
	minor  int
	option ttlv.Item // a further field for the header
}

func (n *node) connect(cert tls.Certificate) *client {
	conn, err := n.network.Dial(context.Background(), "10.0.0.2", "10.0.0.1:5696")
	check(n.t, err)
	check(n.t, conn.SetDeadline(time.Now().Add(time.Minute)))
	config := &tls.Config{RootCAs: n.roots, ServerName: "node", Certificates: []tls.Certificate{cert},
		CurvePreferences: []tls.CurveID{tls.X25519}}
	return &client{Conn: tls.Client(conn, config), t: n.t, cert: cert, config: config, minor: 4}
}

// in sets the version of the following requests.
func (c *client) in(minor int) *client {
	c.minor = minor
	return c
}

func (c *client) send(b []byte) {
	c.t.Helper()
	_, err := c.Write(b)
	check(c.t, err)
}

// read returns the body of the next response.
func (c *client) read() []byte {
	c.t.Helper()
	var head [ttlv.HeaderSize]byte
	_, err := io.ReadFull(c, head[:])
	check(c.t, err)
	tag, _, length := ttlv.Header(head)
	body := make([]byte, length)
	_, err = io.ReadFull(c, body)
	check(c.t, err)
	c.same(tag.Of(), ttlv.ResponseMessage.Of())
	return body
}

// receive decodes the next response, and checks what every response must have.
func (c *client) receive() ttlv.Item {
	c.t.Helper()
	body := c.read()
	items, err := ttlv.Decode(body)
	check(c.t, err)
	if len(items) < 2 || items[0].Find(ttlv.TimeStamp).Number == 0 ||
		items[0].Find(ttlv.BatchCount).Number != int64(len(items)-1) {
		c.t.Fatalf("the response is %X", body)
	}
	return ttlv.ResponseMessage.Of(items...)
}

// batch returns the results of a message, which must repeat its version, operations and ids.
func (c *client) batch(items ...ttlv.Item) []ttlv.Item {
	c.t.Helper()
	c.send(messageIn(c.minor, c.option, items...).Encode())
	response := c.receive()
	c.same(response.Find(ttlv.ResponseHeader, ttlv.ProtocolVersion), version(c.minor))
	for i, result := range response.Items[1:] {
		c.same(result.Find(ttlv.Operation), items[i].Find(ttlv.Operation))
		c.same(result.Find(ttlv.UniqueBatchItemID), items[i].Find(ttlv.UniqueBatchItemID))
	}
	return response.Items[1:]
}

func (c *client) same(got, want ttlv.Item) {
	c.t.Helper()
	if !bytes.Equal(got.Encode(), want.Encode()) {
		c.t.Fatalf("got %X\nwant %X", got.Encode(), want.Encode())
	}
}

func (c *client) wantReasons(results []ttlv.Item, want ...reason) {
	c.t.Helper()
	if len(results) != len(want) {
		c.t.Fatalf("%d results, want %d", len(results), len(want))
	}
	for i, r := range results {
		got, ok := reason(r.Find(ttlv.ResultReason).Number), want[i] == success
		if got != want[i] || (r.Find(ttlv.ResultStatus).Number == 0) != ok ||
			r.Find(ttlv.ResponsePayload).Present() != ok {
			c.t.Fatalf("operation %#x: %v, want %v: %s", r.Find(ttlv.Operation).Number, got, want[i],
				r.Find(ttlv.ResultMessage).Bytes)
		}
	}
}

// must returns the payload of an operation that succeeds.
func (c *client) must(item ttlv.Item) ttlv.Item {
	c.t.Helper()
	results := c.batch(item)
	c.wantReasons(results, success)
	return results[0].Find(ttlv.ResponsePayload)
}

// fails returns the message of an operation that fails.
func (c *client) fails(why reason, item ttlv.Item) string {
	c.t.Helper()
	results := c.batch(item)
	c.wantReasons(results, why)
	return string(results[0].Find(ttlv.ResultMessage).Bytes)
}

func (c *client) id(item ttlv.Item) ttlv.Item {
	c.t.Helper()
	return c.must(item).Find(ttlv.UniqueIdentifier)
}

// want compares the whole payload, because clients fail on a further field or another order.
func (c *client) want(item ttlv.Item, payload ...ttlv.Item) {
	c.t.Helper()
	c.same(c.must(item), ttlv.ResponsePayload.Of(payload...))
}

func (c *client) wantKey(id ttlv.Item, b []byte) {
	c.t.Helper()
	c.want(op(opGet, id), ttlv.ObjectType.Enum(2), id, keyOf(b))
}

func (c *client) fetch(id ttlv.Item) []byte {
	c.t.Helper()
	return c.must(op(opGet, id)).Find(ttlv.SymmetricKey, ttlv.KeyBlock, ttlv.KeyValue, ttlv.KeyMaterial).Bytes
}

func (c *client) wantAttribute(id, a ttlv.Item) {
	c.t.Helper()
	c.want(op(opAttributes, id, a.Find(ttlv.AttributeName)), id, a)
}

func state(n uint32) ttlv.Item { return attr("State", value.Enum(n)) }

func (c *client) wantClosed() {
	c.t.Helper()
	check(c.t, c.SetDeadline(time.Now().Add(5*time.Second)))
	if _, err := c.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		c.t.Fatalf("the connection is open: %v", err)
	}
}

package kmip

import (
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/kmip/ttlv"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestARevocationBindsKeptAndResumedConnections(t *testing.T) {
	for _, protocol := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		n, first := start(t)
		id := first.id(registerKey(material))
		other, sessions := join(t, n.Cluster), tls.NewLRUClientSessionCache(1)
		connect := func() *client {
			c := other.connect(first.cert)
			c.config.MaxVersion = protocol
			c.config.ClientSessionCache = sessions
			return c
		}
		connect().wantKey(id, material)
		kept := connect()
		kept.wantKey(id, material)
		n.Must(t, n.Root, kms.OpRevokeKMIPClient, &kms.RevokeKMIPClientRequest{Name: "db"})
		for _, c := range []*client{first, kept, connect()} {
			c.fails(authenticationFailed, op(opGet, id))
			c.wantClosed()
			if c != first && !c.ConnectionState().DidResume {
				t.Error("the session was not resumed")
			}
		}
	}
}

func TestStrangers(t *testing.T) {
	n, c := start(t)
	for _, q := range usualRequests(c.id(createKey())) {
		namesake := n.connect(newCertificate(t, "db"))
		namesake.option = goOn
		namesake.wantReasons(namesake.batch(q, q), authenticationFailed)
		namesake.wantClosed()
	}
	bare := n.connect(c.cert)
	bare.config.Certificates = nil
	bare.wantClosed()
}

func TestMalformedMessagesEndTheConnection(t *testing.T) {
	n, first := start(t)
	deep := value.Of()
	for range ttlv.MaxDepth {
		deep = value.Of(deep)
	}
	of := func(batch ...ttlv.Item) []byte { return messageIn(4, goOn, batch...).Encode() }
	for name, message := range map[string][]byte{
		"HTTP":          []byte("POST /kmip HTTP/1.1\r\n\r\n"),
		"a response":    ttlv.ResponseMessage.Of(messageIn(4, goOn, createKey()).Items...).Encode(),
		"too long":      {0x42, 0, 0x78, 1, 0, 1, 0, 0},
		"too deep":      of(createKey(attr("x-a", deep))),
		"no items":      of(),
		"many items":    of(slices.Repeat([]ttlv.Item{op(opLocate)}, maxBatch+1)...),
		"another tag":   of(createKey(), value.Of()),
		"a wrong count": with(messageIn(4, goOn, createKey()), ttlv.RequestMessage, createKey()).Encode(),
	} {
		t.Run(name, func(t *testing.T) {
			c, records := n.connect(first.cert), n.RecordCount()
			c.t = t
			check(t, c.SetDeadline(time.Now().Add(5*time.Second))) // The door must not wait for more.
			c.send(message)
			c.wantReasons(c.receive().Items[1:], invalidMessage)
			c.wantClosed()
			if got := n.RecordCount() - records; got != 1 {
				t.Errorf("%d audit records", got)
			}
		})
	}
	first.want(op(opLocate))
}

func TestMessagesMayArriveInAnyPieces(t *testing.T) {
	_, c := start(t)
	for piece := range slices.Chunk(slices.Repeat(messageIn(4, goOn, createKey()).Encode(), 2), 5) {
		c.send(piece)
	}
	c.wantReasons(c.receive().Items[1:], success)
	c.wantReasons(c.receive().Items[1:], success)
}

func TestSilentConnectionsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, first := start(t)
		for _, row := range []struct {
			after time.Duration
			begin func(*client)
		}{
			{handshakeTimeout, func(*client) {}},
			{strangerTimeout, func(c *client) { check(t, c.Handshake()) }},
			{10 * time.Second, func(c *client) { c.send(messageIn(4, goOn, createKey()).Encode()[:20]) }},
			{idleTimeout, func(c *client) { c.must(op(opDiscover)) }},
		} {
			c, began := n.connect(first.cert), time.Now()
			row.begin(c)
			check(t, c.SetDeadline(began.Add(2*row.after)))
			_, err := io.Copy(io.Discard, c.NetConn())
			if took := time.Since(began).Round(time.Second); took != row.after {
				t.Errorf("the connection ended after %v, want %v: %v", took, row.after, err)
			}
		}
	})
}

func TestStoppingAnswersWhatHasBegun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, c := start(t)
		idle, resume := n.connect(c.cert), make(chan struct{})
		idle.must(op(opDiscover))
		n.connect(c.cert) // This one never begins its handshake.
		n.SetFaults(servicetest.BeforeFirstProposal(func() {
			n.stop()
			<-resume
		}))
		began := time.Now()
		c.send(messageIn(4, goOn, createKey(), op(opActivate)).Encode())
		idle.wantClosed()
		synctest.Wait()
		select {
		case <-n.stopped:
			t.Error("Serve has returned before a request was answered")
		default:
		}
		close(resume)
		c.wantReasons(c.receive().Items[1:], success, success)
		c.wantClosed()
		<-n.stopped
		if took := time.Since(began); took > time.Second {
			t.Errorf("stopping took %v", took)
		}
	})
}

// FuzzMessage sends any bytes as the body of a client's message. Each gets a response, and none causes an internal
// error, or reads or changes an object of another scope.
func FuzzMessage(f *testing.F) {
	foreign := ttlv.UniqueIdentifier.Text("00000000-0000-0000-0000-000000000000") // stands for that object's id
	for i, q := range usualRequests(ttlv.Item{}) {
		f.Add(messageIn(i%5, goOn, createKey(), q, usualRequests(foreign)[i]).Encode()[ttlv.HeaderSize:])
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		n, owner := start(t)
		id := owner.id(createKey(named("created")))
		attributes := owner.must(op(opAttributes, id))
		body = bytes.ReplaceAll(body[:min(len(body), door.MaxMessage)], foreign.Bytes, id.Bytes)
		c := n.connect(n.enroll("fuzzer", "other"))
		c.send(append(binary.BigEndian.AppendUint32([]byte{0x42, 0, 0x78, 1}, uint32(len(body))), body...))
		internal := []byte(kms.AsError(io.EOF).Message)
		if response := c.read(); bytes.Contains(response, internal) || bytes.Contains(response, owner.fetch(id)) {
			t.Fatalf("the response is %q", response)
		}
		owner.same(owner.must(op(opAttributes, id)), attributes)
	})
}

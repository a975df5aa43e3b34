package kmipcmd

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/kmip/ttlv"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/transport"
)

// These are KMIP's numbers of the operations.
const (
	opRegister      = 0x03
	opLocate        = 0x08
	opGet           = 0x0A
	opGetAttributes = 0x0B
	opAddAttribute  = 0x0D
	opActivate      = 0x12
	opRevoke        = 0x13
	opDiscover      = 0x1E
)

const (
	peerTimeout = 30 * time.Second
	maxResponse = 1 << 20
	locatePage  = 500
)

// peer is a client's connection to a KMIP server.
type peer struct {
	addr, dir string
	conn      net.Conn
	minor     int
	received  [][]byte // what wipe erases
	broken    error    // After a failure of the connection, a response could belong to an earlier request.
}

func (p *peer) connect(ctx context.Context) error {
	cert, err := transport.LoadPair(filepath.Join(p.dir, "cert.pem"), filepath.Join(p.dir, "key.pem"))
	if err != nil {
		return err
	}
	roots, err := transport.LoadPool(filepath.Join(p.dir, "ca.pem"))
	if err != nil {
		return err
	}
	if _, _, err := net.SplitHostPort(p.addr); err != nil {
		p.addr = net.JoinHostPort(p.addr, "5696")
	}
	config := &tls.Config{RootCAs: roots,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil }}
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: peerTimeout}, Config: config}
	p.conn, err = dialer.DialContext(ctx, "tcp", p.addr)
	if unverified, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		// The certificates of many KMIP servers name no host. One that is itself in ca.pem needs no name.
		pinned, with := unverified.UnverifiedCertificates[0], roots.Clone()
		if with.AddCert(pinned); !with.Equal(roots) {
			return fmt.Errorf("%s: %w; to trust that server, add the server's certificate to ca.pem in %s", p.addr, err,
				p.dir)
		}
		config.InsecureSkipVerify = true
		config.VerifyConnection = func(s tls.ConnectionState) error {
			if !bytes.Equal(s.PeerCertificates[0].Raw, pinned.Raw) {
				return unverified
			}
			return nil
		}
		p.conn, err = dialer.DialContext(ctx, "tcp", p.addr)
	}
	if err != nil && strings.Contains(err.Error(), "handshake failure") { // crypto/tls does not export its alerts.
		return fmt.Errorf("%s: %w; the server refused the client's certificate, or offers no strong cipher suite (a "+
			"PyKMIP server needs an ECDSA certificate to offer one)", p.addr, err)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", p.addr, err)
	}
	context.AfterFunc(ctx, func() { p.conn.Close() })
	p.minor = 1
	versions, _ := p.call(opDiscover) // A server of KMIP 1.0 refuses this.
	p.minor = 0
	for _, v := range versions.Items {
		if v.Find(ttlv.ProtocolVersionMajor).Number == 1 {
			p.minor = max(p.minor, int(min(v.Find(ttlv.ProtocolVersionMinor).Number, 4)))
		}
	}
	return p.broken
}

func (p *peer) wipe() {
	for _, b := range p.received {
		secret.Wipe(b)
	}
	p.received = nil
}

// call returns the payload of an operation's response, which is valid until wipe.
func (p *peer) call(operation uint32, payload ...ttlv.Item) (ttlv.Item, error) {
	if p.broken != nil {
		return ttlv.Item{}, p.broken
	}
	version := ttlv.ProtocolVersion.Of(ttlv.ProtocolVersionMajor.Int(1), ttlv.ProtocolVersionMinor.Int(p.minor))
	request := ttlv.RequestMessage.Of(ttlv.RequestHeader.Of(version, ttlv.BatchCount.Int(1)),
		ttlv.BatchItem.Of(ttlv.Operation.Enum(operation), ttlv.RequestPayload.Of(payload...))).Encode()
	defer secret.Wipe(request)
	items, err := p.exchange(request)
	if err != nil {
		p.broken = fmt.Errorf("no usable KMIP response from %s: %w", p.addr, err)
		return ttlv.Item{}, p.broken
	}
	result := ttlv.ResponseMessage.Of(items...).Find(ttlv.BatchItem)
	if status := result.Find(ttlv.ResultStatus); !status.Present() || status.Number != 0 {
		const authenticationFailed = 3
		reason := result.Find(ttlv.ResultReason).Number
		err = fmt.Errorf("%s returned %.300q (reason %#x)", p.addr, result.Find(ttlv.ResultMessage).Bytes, reason)
		if reason == authenticationFailed {
			p.broken = err
		}
	}
	return result.Find(ttlv.ResponsePayload), err
}

func (p *peer) exchange(request []byte) ([]ttlv.Item, error) {
	if err := p.conn.SetDeadline(time.Now().Add(peerTimeout)); err != nil {
		return nil, err
	}
	if _, err := p.conn.Write(request); err != nil {
		return nil, err
	}
	var header [ttlv.HeaderSize]byte
	if _, err := io.ReadFull(p.conn, header[:]); err != nil {
		return nil, err
	}
	tag, _, length := ttlv.Header(header)
	if tag != ttlv.ResponseMessage || length > maxResponse {
		return nil, errors.New("the response uses another protocol, or is larger than 1 MiB")
	}
	body := make([]byte, length)
	p.received = append(p.received, body)
	if _, err := io.ReadFull(p.conn, body); err != nil {
		return nil, err
	}
	return ttlv.Decode(body)
}

// locate returns the ids of all objects. Only an empty page ends the list, because a server may shorten pages.
func (p *peer) locate() (ids []string, err error) {
	seen, paged := map[string]bool{}, p.minor >= 3
	for {
		before := len(ids)
		page, err := p.call(opLocate, ttlv.MaximumItems.Int(locatePage).If(paged),
			ttlv.OffsetItems.Int(before).If(before > 0))
		if err != nil {
			return nil, err
		}
		for _, item := range page.Items {
			if id := string(item.Bytes); seen[id] {
				return nil, fmt.Errorf("%s lists the object %.64q twice, so its list is unreliable and may omit "+
					"other objects", p.addr, id)
			} else if item.Tag == ttlv.UniqueIdentifier {
				seen[id] = true
				ids = append(ids, id)
			}
		}
		if !paged || len(ids) == before {
			return ids, nil
		}
	}
}

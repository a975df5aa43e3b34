package lab

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/lockstep-kms/lockstep/api/kmip/ttlv"
)

// EnrollKMIP creates a KMIP client as an operator does, with its files in dir.
func (c *Cluster) EnrollKMIP(ctx context.Context, dir string) (*tls.Config, error) {
	if err := c.RunCLI(ctx, "kmip", "client", "create", "bench", "--scope", "bench", "--out", dir); err != nil {
		return nil, err
	}
	ca, err := os.ReadFile(filepath.Join(dir, "ca.pem"))
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	cert, err := tls.LoadX509KeyPair(filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem"))
	return &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{cert}}, err
}

// KMIPRequest returns a message of KMIP 1.2.
func KMIPRequest(operation uint32, payload ...ttlv.Item) Request {
	version := ttlv.ProtocolVersion.Of(ttlv.ProtocolVersionMajor.Int(1), ttlv.ProtocolVersionMinor.Int(2))
	return ttlv.RequestMessage.Of(ttlv.RequestHeader.Of(version, ttlv.BatchCount.Int(1)),
		ttlv.BatchItem.Of(ttlv.Operation.Enum(operation), ttlv.RequestPayload.Of(payload...))).Encode()
}

// KMIPAttribute returns an attribute of KMIP 1.2.
func KMIPAttribute(name string, v ttlv.Item) ttlv.Item {
	return ttlv.Attribute.Of(ttlv.AttributeName.Text(name), v)
}

// KMIPExchange is an Exchange whose body is the id in the response. It fails without one, so no miss is measured.
func KMIPExchange(out io.Writer, in *bufio.Reader, r Request) (_ int, id []byte, err error) {
	if _, err := out.Write(r); err != nil {
		return 0, nil, err
	}
	var header [ttlv.HeaderSize]byte
	if _, err := io.ReadFull(in, header[:]); err != nil {
		return 0, nil, err
	}
	tag, _, length := ttlv.Header(header)
	body := make([]byte, min(length, 1<<20))
	if _, err := io.ReadFull(in, body); err != nil {
		return 0, nil, err
	}
	items, err := ttlv.Decode(body)
	result := tag.Of(items...).Find(ttlv.BatchItem)
	if id = result.Find(ttlv.ResponsePayload, ttlv.UniqueIdentifier).Bytes; id == nil && err == nil {
		err = fmt.Errorf("the response names no object: %s", result.Find(ttlv.ResultMessage).Bytes)
	}
	return 0, id, err
}

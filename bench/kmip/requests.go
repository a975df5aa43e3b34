package main

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"time"

	"github.com/lockstep-kms/lockstep/api/kmip/ttlv"
	"github.com/lockstep-kms/lockstep/bench/lab"
)

// These are KMIP's numbers of the operations.
const (
	opRegister = 0x03
	opLocate   = 0x08
	opGet      = 0x0A
)

const (
	value = ttlv.AttributeValue
	blank = "0000000000" // the place in a name for the number of each object
)

// request returns a message of KMIP 1.2.
func request(operation uint32, payload ...ttlv.Item) lab.Request {
	version := ttlv.ProtocolVersion.Of(ttlv.ProtocolVersionMajor.Int(1), ttlv.ProtocolVersionMinor.Int(2))
	return ttlv.RequestMessage.Of(ttlv.RequestHeader.Of(version, ttlv.BatchCount.Int(1)),
		ttlv.BatchItem.Of(ttlv.Operation.Enum(operation), ttlv.RequestPayload.Of(payload...))).Encode()
}

func attribute(name string, v ttlv.Item) ttlv.Item {
	return ttlv.Attribute.Of(ttlv.AttributeName.Text(name), v)
}

func named(name string) ttlv.Item {
	return attribute("Name", value.Of(ttlv.NameValue.Text(name), ttlv.NameType.Enum(1)))
}

// registerKey returns the request that stores an AES key of 256 bits. Unlike a Create, it can be sent again.
func registerKey(name string) lab.Request {
	block := ttlv.KeyBlock.Of(ttlv.KeyFormatType.Enum(1), ttlv.KeyValue.Of(ttlv.KeyMaterial.Bytes(make([]byte, 32))),
		ttlv.CryptographicAlgorithm.Enum(3), ttlv.CryptographicLength.Int(256))
	return request(opRegister, ttlv.ObjectType.Enum(2),
		ttlv.TemplateAttribute.Of(named(name), attribute("Cryptographic Usage Mask", value.Int(12))),
		ttlv.SymmetricKey.Of(block))
}

// exchange is a lab.Exchange whose body is the id in the response. It fails without one, so no miss is measured.
func exchange(out io.Writer, in *bufio.Reader, r lab.Request) (_ int, id []byte, err error) {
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

// getting creates a key at a load's server, and returns the load that fetches it.
func getting(l lab.Load) (lab.Load, error) {
	conn, err := lab.DialTLS(l.Address, l.TLS)
	if err != nil {
		return l, err
	}
	defer conn.Close()
	conn.Exchange = exchange
	_, id, err := conn.Do(registerKey("fetched"), time.Minute)
	l.Request = request(opGet, ttlv.UniqueIdentifier.Text(string(id)))
	return l, err
}

// numbered returns the load that sends q with a number in its blank.
func numbered(l lab.Load, q lab.Request, number func(n int) int) lab.Load {
	at := bytes.Index(q, []byte(blank))
	l.Request = q
	l.Vary = func(q lab.Request, n uint64) { copy(q[at:], fmt.Sprintf("%0*d", len(blank), number(int(n)))) }
	return l
}

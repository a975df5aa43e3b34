package main

import (
	"bytes"
	"fmt"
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

func named(name string) ttlv.Item {
	return lab.KMIPAttribute("Name", value.Of(ttlv.NameValue.Text(name), ttlv.NameType.Enum(1)))
}

// registerKey returns the request that stores an AES key of 256 bits. Unlike a Create, it can be sent again.
func registerKey(name string) lab.Request {
	block := ttlv.KeyBlock.Of(ttlv.KeyFormatType.Enum(1), ttlv.KeyValue.Of(ttlv.KeyMaterial.Bytes(make([]byte, 32))),
		ttlv.CryptographicAlgorithm.Enum(3), ttlv.CryptographicLength.Int(256))
	return lab.KMIPRequest(opRegister, ttlv.ObjectType.Enum(2),
		ttlv.TemplateAttribute.Of(named(name), lab.KMIPAttribute("Cryptographic Usage Mask", value.Int(12))),
		ttlv.SymmetricKey.Of(block))
}

// getting creates a key at a load's server, and returns the load that fetches it.
func getting(l lab.Load) (lab.Load, error) {
	conn, err := lab.DialTLS(l.Address, l.TLS)
	if err != nil {
		return l, err
	}
	defer conn.Close()
	conn.Exchange = lab.KMIPExchange
	_, id, err := conn.Do(registerKey("fetched"), time.Minute)
	l.Request = lab.KMIPRequest(opGet, ttlv.UniqueIdentifier.Text(string(id)))
	return l, err
}

// numbered returns the load that sends q with a number in its blank.
func numbered(l lab.Load, q lab.Request, number func(n int) int) lab.Load {
	at := bytes.Index(q, []byte(blank))
	l.Request = q
	l.Vary = func(q lab.Request, n uint64) { copy(q[at:], fmt.Sprintf("%0*d", len(blank), number(int(n)))) }
	return l
}

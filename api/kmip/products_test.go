package kmip

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/kmip/ttlv"
)

// These tests replay what products send that cannot be run here.

// libkmip is the header field of all clients that use this library.
var libkmip = ttlv.MaximumResponseSize.Int(8192)

func TestVCenter(t *testing.T) {
	_, c := start(t)
	c.in(1).want(op(opDiscover), version(4), version(3), version(2), version(1), version(0))
	c.same(c.must(op(opQuery, ttlv.QueryFunction.Enum(3))).Items[0], ttlv.VendorIdentification.Text("Lockstep"))
	id := c.id(createKey())
	c.want(op(opAttributes, id, ttlv.AttributeName.Text("x-Product")), id)
	own := []ttlv.Item{text("x-Product", "VMware vSphere"), text("x-Product_Version", "7.0.3"),
		text("x-Vendor", "VMware, Inc.")}
	var batch []ttlv.Item
	for i, a := range own {
		batch = append(batch, with(op(opAdd, id, a), ttlv.BatchItem, ttlv.UniqueBatchItemID.Bytes([]byte{byte(i)})))
	}
	results := c.batch(batch...)
	c.wantReasons(results, success, success, success)
	for i, a := range own {
		c.same(results[i].Find(ttlv.ResponsePayload), ttlv.ResponsePayload.Of(id, a))
		c.wantAttribute(id, a)
	}
	key := c.fetch(id)
	if len(key) != 32 || bytes.Equal(key, c.fetch(c.id(createKey()))) {
		t.Fatalf("the key is %x", key)
	}
	c.want(op(opActivate, id), id)
	c.wantKey(id, key)
}

func TestSynology(t *testing.T) {
	n, first := start(t)
	nodes := []*node{n, join(t, n.Cluster)}
	anew := func() *client {
		slices.Reverse(nodes)
		return nodes[0].connect(first.cert).in(2)
	}
	var functions []ttlv.Item
	for f := range uint32(6) {
		functions = append(functions, ttlv.QueryFunction.Enum(f+1))
	}
	anew().must(op(opQuery, functions...))
	volume, policy := named("0d9f2c3e-5b1a-4c7d-9e8f-123456789abc"), text("Operation Policy Name", "default")
	anew().want(op(opLocate, volume))
	id := anew().id(registerPassword(material, mask(2), policy, named("provisional")))
	anew().want(op(opModify, id, volume), id, volume)
	anew().want(op(opActivate, id), id)
	anew().wantAttribute(id, state(2))
	anew().wantAttribute(id, policy)
	anew().want(op(opLocate, named("provisional")))
	anew().want(op(opLocate, volume), id)
	anew().want(op(opGet, id), ttlv.ObjectType.Enum(7), id, passwordOf(material))
	anew().want(op(opRevoke, id, because(6)), id)
	anew().want(op(opDestroy, id), id)
	anew().want(op(opLocate, volume))
}

func TestPerconaMySQL(t *testing.T) {
	n, c := start(t)
	c.option = libkmip
	group := text("Object Group", "mysql")
	c.must(registerKey(material, named("of another group"), text("Object Group", "other")))
	password := c.id(registerPassword(material, mask(0x240), named("password"), group))
	var ids []ttlv.Item
	for i := range 20 {
		n.Advance(time.Second)
		id := c.in(4).id(registerKey(fmt.Appendf(nil, "%32d", i), named(fmt.Sprint("INNODBKey-", i)), group))
		c.in(0).want(op(opActivate, id), id)
		ids = append(ids, id)
	}
	for _, offset := range []int{0, 16, 20} {
		c.want(op(opLocate, ttlv.MaximumItems.Int(16), ttlv.OffsetItems.Int(offset).If(offset > 0), isKey, group),
			ids[offset:min(offset+16, 20)]...)
	}
	for i, id := range ids {
		c.in(0).wantKey(id, fmt.Appendf(nil, "%32d", i))
		c.in(4).wantAttribute(id, named(fmt.Sprint("INNODBKey-", i)))
	}
	c.in(0).want(op(opLocate, ttlv.MaximumItems.Int(16), isSecret, group), password)
	c.want(op(opRevoke, ids[0], with(because(1), ttlv.RevocationReason, ttlv.RevocationMessage.Text("done"))), ids[0])
	c.want(op(opDestroy, ids[0]), ids[0])
	c.want(op(opLocate, isKey, group), ids[1:]...)
	c.must(registerKey(material, named("INNODBKey-0"), group))
}

func TestPerconaMongoDB(t *testing.T) {
	_, c := start(t)
	c.option = libkmip
	id := c.in(0).id(registerKey(material))
	c.want(op(opActivate, id), id)
	c.wantKey(id, material)
	c.wantAttribute(id, state(2))
	c.fails(itemNotFound, op(opGet, ttlv.UniqueIdentifier.Text("1")))
	c.fails(itemNotFound, op(opAttributes, ttlv.UniqueIdentifier.Text("1"), ttlv.AttributeName.Text("State")))
}

func TestPgTDE(t *testing.T) {
	n, c := start(t)
	c.option = libkmip
	find := op(opLocate, ttlv.MaximumItems.Int(16), isKey, named("principal"))
	c.in(0).want(find)
	id := n.connect(c.cert).in(4).id(registerKey(material[:16], named("principal")))
	c.want(find, id)
	c.wantKey(id, material[:16])
}

func TestCeph(t *testing.T) {
	const authentication, credential, credentialType ttlv.Tag = 0x42000C, 0x420023, 0x420024
	_, c := start(t)
	id := c.id(registerKey(material, named("bucket")))
	c.option = authentication.Of(credential.Of(credentialType.Enum(1)))
	c.in(0).want(op(opLocate, named("bucket")), id)
	c.wantKey(id, material)
}

func TestOlderLibkmipRegisters(t *testing.T) {
	_, c := start(t)
	nameless := registerKey(material, named(""), text("Object Group", ""))
	c.wantKey(c.id(with(nameless, ttlv.KeyBlock, ttlv.KeyCompressionType.Enum(1))), material)
	c.fails(featureNotSupported, with(nameless, ttlv.KeyBlock, ttlv.KeyCompressionType.Enum(2)))
}

func TestLibkmipReadsAResponseAtOnce(t *testing.T) {
	n, c := start(t)
	id := c.id(registerPassword(make([]byte, 7000)))
	c = n.connect(c.cert)
	c.send(messageIn(0, libkmip, op(opGet, id)).Encode())
	if got, err := c.Read(make([]byte, 8192)); got < 7000 {
		t.Errorf("the first record has %d bytes: %v", got, err)
	}
}

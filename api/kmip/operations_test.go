package kmip

import (
	"bytes"
	"crypto/sha256"
	"slices"
	"testing"

	"github.com/lockstep-kms/lockstep/api/kmip/ttlv"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestEveryOperationIsServedAndAudited(t *testing.T) {
	for minor := range newestMinor + 1 {
		n, c := start(t)
		var served []int64
		for _, q := range usualRequests(c.in(minor).id(registerKey(material, named("a")))) {
			before, code := n.RecordCount(), q.Find(ttlv.Operation).Number
			c.must(q)
			records := n.Records()[before:]
			if len(records) == 0 || records[len(records)-1]["eventName"] != operationOf(code).op.Name {
				t.Errorf("operation %#x is recorded as %v", code, records)
			}
			served = append(served, code)
		}
		for _, o := range operations() {
			if !slices.Contains(served, o.code) {
				t.Errorf("usualRequests lacks operation %#x", o.code)
			}
		}
		if servicetest.ContainsSecret(n.Lines(), string(material)) {
			t.Error("the audit trail has a key")
		}
	}
}

func TestNothingIsNewerThanTheRequest(t *testing.T) {
	_, c := start(t)
	id := c.id(registerKey(material, text("Comment", "since 1.4")))
	c.in(4).wantAttribute(id, text("Comment", "since 1.4"))
	if bytes.Contains(c.in(3).must(op(opAttributes, id)).Encode(), []byte("Comment")) {
		t.Error("1.3 has an attribute of 1.4")
	}
	c.in(3).want(op(opLocate, ttlv.MaximumItems.Int(5)), ttlv.LocatedItems.Int(1), id)
	c.in(2).want(op(opLocate, ttlv.MaximumItems.Int(5)), id)
	sum := sha256.Sum256(material)
	digest := value.Of(ttlv.HashingAlgorithm.Enum(6), ttlv.DigestValue.Bytes(sum[:]))
	c.in(0).wantAttribute(id, attr("Digest", digest))
	c.in(1).wantAttribute(id, attr("Digest", with(digest, value, ttlv.KeyFormatType.Enum(1))))
}

func TestAClientOfKMIP2CanOnlyNegotiate(t *testing.T) {
	_, c := start(t)
	two := ttlv.ProtocolVersion.Of(ttlv.ProtocolVersionMajor.Int(2), ttlv.ProtocolVersionMinor.Int(0))
	header := ttlv.RequestHeader.Of(two, ttlv.BatchCount.Int(1))
	c.send(ttlv.RequestMessage.Of(header, op(opDiscover, two, version(3))).Encode())
	c.same(c.receive().Find(ttlv.BatchItem, ttlv.ResponsePayload), ttlv.ResponsePayload.Of(version(3)))
	c.send(ttlv.RequestMessage.Of(header, op(opLocate)).Encode())
	c.wantReasons(c.receive().Items[1:], invalidMessage)
}

func TestGetWorksUntilDestroyAndAfterARestore(t *testing.T) {
	n, c := start(t)
	id := c.id(registerKey(material))
	for i, step := range []ttlv.Item{op(opList, id), op(opActivate, id), op(opRevoke, id, because(5)),
		op(opRevoke, id, because(2))} {
		c.must(step)
		c.wantAttribute(id, state(uint32(i+1)))
		c.wantKey(id, material)
		if i == 1 {
			c.fails(permissionDenied, op(opDestroy, id))
		}
	}
	c.fails(permissionDenied, op(opActivate, id))
	c.must(op(opDestroy, id))
	c.fails(itemNotFound, op(opGet, id))
	c.want(op(opLocate))
	n.Must(t, n.Root, kms.OpRestoreObject, &kms.RestoreObjectRequest{ObjectID: string(id.Bytes)})
	c.wantKey(id, material)
}

func TestNoFilterIsIgnored(t *testing.T) {
	_, c := start(t)
	c.must(registerPassword(material, named("b"), mask(4), text("x-a", "2"), text("Object Group", "h")))
	id := c.id(createKey(named("a"), text("x-a", "1"), text("Object Group", "g")))
	c.must(op(opActivate, id))
	for _, filter := range []ttlv.Item{named("a"), text("x-a", "1"), text("Object Group", "g"), isKey, state(2), aes,
		bits(256), mask(8), text("Unique Identifier", string(id.Bytes))} {
		c.want(op(opLocate, filter), id)
		c.want(op(opLocate, ttlv.TemplateAttribute.Of(filter)), id)
		c.want(op(opLocate, filter, text("x-a", "2")))
	}
	for _, filter := range []ttlv.Item{named(""), text("Name", "a"), text("Unknown", "a"), state(0),
		text("State", "Active"), text("Unique Identifier", ""), attr("Activation Date", value.Date(1000)),
		attr("Link", value.Of()), attr("Cryptographic Parameters", value.Of()), attr(attributeApplication, value.Of()),
		ttlv.OffsetItems.Int(-1), ttlv.MaximumItems.Text("1"), ttlv.TemplateAttribute.Text("a")} {
		c.fails(invalidField, op(opLocate, filter))
	}
	c.fails(invalidField, op(opLocate, named("a"), named("b")))
	c.fails(featureNotSupported, op(opLocate, ttlv.StorageStatusMask.Int(2)))
}

func TestNoFieldIsIgnored(t *testing.T) {
	const wrapping ttlv.Tag = 0x420047
	n, c := start(t)
	id := c.id(createKey(named("a")))
	before := n.State().Index()
	for _, q := range usualRequests(id) {
		for _, in := range []ttlv.Tag{ttlv.BatchItem, ttlv.RequestPayload, ttlv.TemplateAttribute, ttlv.Attribute,
			ttlv.SymmetricKey, ttlv.SecretData, ttlv.KeyBlock, ttlv.KeyValue, ttlv.RevocationReason, cbc.Tag} {
			if changed := with(q, in, wrapping.Of()); changed.Size() > q.Size() {
				c.fails(featureNotSupported, changed)
			}
		}
	}
	yes := func(tag ttlv.Tag) ttlv.Item { return ttlv.Item{Tag: tag, Type: ttlv.Boolean, Number: 1} }
	critical := ttlv.MessageExtension.Of(yes(ttlv.CriticalityIndicator))
	c.fails(featureNotSupported, with(op(opGet, id), ttlv.BatchItem, critical))
	c.fails(invalidField, createKey(attr("Sensitive", yes(value))))
	c.fails(invalidField, registerKey(material, bits(128)))
	c.fails(permissionDenied, op(opModify, id, bits(128)))
	c.fails(permissionDenied, op(opRekey, id, ttlv.TemplateAttribute.Of(bits(128))))
	c.fails(formatNotSupported, op(opGet, id, ttlv.KeyFormatType.Enum(7)))
	c.fails(operationNotSupported, op(0x21, id))
	if n.State().Index() != before {
		t.Error("a refused request changed something")
	}
}

func TestNamesStayUnique(t *testing.T) {
	_, c := start(t)
	first := registerKey(material, named("a"), text("x-a", "b"))
	id := c.id(first)
	c.want(first, id) // The first response may have been lost.
	c.fails(invalidField, registerKey(bytes.ToUpper(material), named("a"), text("x-a", "b")))
	c.fails(invalidField, createKey(named("a")))
	c.fails(invalidField, op(opModify, c.id(createKey(named("b"))), named("a")))
	c.fails(invalidField, op(opAdd, c.id(createKey()), named("a")))
	next := c.id(op(opRekey, id))
	c.want(op(opLocate, named("a")), next)
	c.wantAttribute(next, text("x-a", "b"))
	c.wantKey(id, material)
	if bytes.Equal(c.fetch(next), material) {
		t.Error("ReKey kept the value")
	}
}

func TestAClientSeesOnlyItsScope(t *testing.T) {
	n, c := start(t)
	id := c.id(registerKey(material, named("a")))
	n.connect(n.enroll("replica", "prod")).wantKey(id, material)
	other := n.connect(n.enroll("other", "prod2"))
	other.want(op(opLocate))
	other.want(op(opLocate, named("a")))
	for _, q := range usualRequests(id) {
		if q.Find(ttlv.RequestPayload, ttlv.UniqueIdentifier).Present() {
			other.fails(itemNotFound, q)
		}
	}
	other.must(createKey(named("a")))
	c.fails(itemNotFound, op(opGet, ttlv.UniqueIdentifier.Text(n.CreateKey(n.Root))))
}

func TestBatches(t *testing.T) {
	_, c := start(t)
	c.wantReasons(c.batch(createKey(named("a")), op(opActivate), op(opGet)), success, success, success)
	c.wantReasons(c.batch(op(opLocate, named("a")), op(opGet)), success, success)
	c.fails(missingData, op(opGet))
	c.wantReasons(c.batch(createKey(named("a")), createKey(named("b"))), invalidField)
	c.want(op(opLocate, named("b")))

	// None of these may destroy the key that the batch has made before.
	c.option = goOn
	c.wantReasons(c.batch(createKey(), createKey(named("a")), op(opDestroy)), success, invalidField, missingData)
	c.wantReasons(c.batch(createKey(), op(opLocate, named("b")), op(opDestroy)), success, success, missingData)
	c.wantReasons(c.batch(createKey(), op(opLocate), op(opDestroy)), success, success, missingData)

	c.option = ttlv.BatchErrorContinuationOption.Enum(3)
	c.wantReasons(c.batch(createKey(), createKey()), featureNotSupported)
}

func TestAResponseThatIsTooLargeIsNotCutShort(t *testing.T) {
	n, c := start(t)
	for range 5 {
		c.must(createKey())
	}
	c.send(messageIn(4, c.option, op(opLocate)).Encode())
	size := c.receive().Size()
	c.option = ttlv.MaximumResponseSize.Int(size)
	c.must(op(opLocate))
	c.option = ttlv.MaximumResponseSize.Int(size - 1)
	c.fails(responseTooLarge, op(opLocate))

	before := n.State().Index()
	c.option = ttlv.MaximumResponseSize.Int(190)
	c.fails(responseTooLarge, createKey())
	if n.State().Index() != before {
		t.Error("a Create that failed has made a key")
	}
}

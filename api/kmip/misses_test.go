package kmip

import (
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/kmip/ttlv"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// reads returns every request that could miss a key.
func reads(id ttlv.Item, name string) []ttlv.Item {
	return []ttlv.Item{op(opGet, id), op(opAttributes, id), op(opList, id), op(opLocate, named(name)), op(opLocate),
		op(opLocate, isKey), op(opLocate, text("Unique Identifier", string(id.Bytes)))}
}

func TestALaggingNodeMissesNothing(t *testing.T) {
	n, c := start(t)
	c.must(createKey())
	behind := join(t, n.Cluster)
	behind.Lag(true)
	late := behind.connect(n.enroll("late", "prod"))
	late.must(op(opDiscover))
	for i := range reads(ttlv.Item{}, "") {
		name := strings.Repeat("a", i+1)
		q := reads(c.id(createKey(named(name))), name)[i]
		c.same(late.must(q), c.must(q))
	}
	// The node knows the name, but not yet that the key matches the rest of the filter.
	id := c.id(op(opActivate, c.id(op(opLocate, named("a")))))
	late.want(op(opLocate, named("a"), state(2)), id)
	// Several objects can have this name, so finding one is not enough.
	for range 2 {
		c.must(createKey(named("Symmetric Key")))
		q := op(opLocate, named("Symmetric Key"))
		c.same(late.must(q), c.must(q))
	}
}

func TestACutOffNodeServesWhatItHasAndReportsNoMiss(t *testing.T) {
	n, c := start(t)
	old := c.id(registerKey(material, named("old")))
	alone := join(t, n.Cluster)
	alone.CutOffFor(time.Minute)
	id := c.id(createKey(named("new")))
	c = alone.connect(c.cert)
	for _, q := range append(reads(id, "new"), op(opActivate, id), op(opDestroy, id), createKey()) {
		c.fails(generalFailure, q)
	}
	c.wantKey(old, material)
	c.wantAttribute(old, state(1))
	c.want(op(opLocate, isKey, named("old")), old)
	n.Advance(time.Minute)
	for _, q := range append(reads(old, "old"), op(opDiscover)) {
		c.fails(generalFailure, q)
	}
}

func TestASealedNodeFailsAndHangsUp(t *testing.T) {
	n, c := start(t)
	id := c.id(createKey(named("a")))
	n.Catalog.Seal()
	for _, q := range reads(id, "a") {
		if why := c.fails(generalFailure, q); !strings.Contains(why, "sealed") {
			t.Errorf("the node says %q", why)
		}
	}
	n.unready.Store(true)
	c.fails(generalFailure, op(opGet, id))
	c.wantClosed()
	if n.connect(c.cert).Handshake() == nil {
		t.Error("a node that cannot serve completes a handshake")
	}
}

func TestADamagedRecordIsNoMiss(t *testing.T) {
	n, c := start(t)
	id := c.id(createKey(named("a")))
	n.CorruptRecord(t, func(ids catalog.IDs) fsm.Ref { return ids.Object(servicetest.Operator, string(id.Bytes)) })
	for _, at := range []*node{n, join(t, n.Cluster)} {
		for _, q := range reads(id, "a") {
			at.connect(c.cert).fails(generalFailure, q)
		}
	}
}

func TestDestructionBetweenPagesHidesNoOtherObject(t *testing.T) {
	n, c := start(t)
	var ids []ttlv.Item
	for range 4 {
		n.Advance(time.Second)
		ids = append(ids, c.id(registerKey(material)))
	}
	c.in(0).want(op(opLocate, ttlv.MaximumItems.Int(2)), ids[:2]...)
	c.must(op(opDestroy, ids[0]))
	c.in(0).want(op(opLocate, ttlv.MaximumItems.Int(2), ttlv.OffsetItems.Int(2)), ids[2:]...)
}

package kmip

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/lockstep-kms/lockstep/api/door/costtest"
	"github.com/lockstep-kms/lockstep/api/kmip/ttlv"
	"github.com/lockstep-kms/lockstep/kms"
)

// inflated returns the copies of an item in which one string is long or one field is repeated, by about size bytes.
func inflated(item ttlv.Item, size int) (all []ttlv.Item) {
	if item.Bytes != nil {
		item.Bytes = append(slices.Clip(item.Bytes), bytes.Repeat([]byte{1}, size)...) // JSON needs six bytes for each.
		return []ttlv.Item{item}
	}
	for i, field := range item.Items {
		replace := func(by ...ttlv.Item) {
			all = append(all, item.Tag.Of(slices.Concat(item.Items[:i], by, item.Items[i+1:])...))
		}
		replace(slices.Repeat([]ttlv.Item{field}, 1+size/2/field.Size())...)
		for _, larger := range inflated(field, size) {
			replace(larger)
		}
	}
	return all
}

func awkwardMessages(yield func(string, []byte) bool) {
	var distinct []ttlv.Item
	for i := range 650 {
		distinct = append(distinct, text(fmt.Sprint("x-", i), ""))
	}
	usual := usualRequests(ttlv.UniqueIdentifier.Text("1"))
	large := []ttlv.Item{createKey(distinct...), op(opLocate, distinct...)}
	small := append([]ttlv.Item{ttlv.BatchItem.Of()}, usual...)
	for _, o := range operations() {
		small = append(small, op(uint32(o.code)))
	}
	for _, q := range usual {
		large = append(large, inflated(q, 60<<10)...)
		small = append(small, inflated(q, 240)...)
	}
	for count, items := range map[int][]ttlv.Item{1: large, maxBatch: small} {
		for i, q := range items {
			name := fmt.Sprintf("%d of operation %#x in shape %d", count, q.Find(ttlv.Operation).Number, i)
			if !yield(name, messageIn(4, goOn, slices.Repeat([]ttlv.Item{q}, count)...).Encode()) {
				return
			}
		}
	}
}

func TestCostOfMessages(t *testing.T) { synctest.Test(t, testCostOfMessages) }

func testCostOfMessages(t *testing.T) {
	w := costtest.New(t)
	n := open(t, w.Cluster, w.Node, w.Door)
	name := strings.Repeat("n", 64) // Every audit record repeats the name and the scope.
	rightless := n.enroll(name, name)
	n.Must(t, n.Root, kms.OpDeleteUserPolicy, &kms.DeleteInlinePolicyRequest{Name: name, PolicyName: "kmip"})
	// The node has one slot, which is free again once the door has closed the connection.
	finish := func(c *client) {
		_ = c.CloseWrite() // The door may have hung up already.
		c.wantClosed()
		c.Close()
	}
	for _, q := range usualRequests(ttlv.UniqueIdentifier.Text("1")) {
		c := n.connect(rightless)
		c.fails(permissionDenied, q)
		finish(c)
		if !w.Door.Serving.Acquire() {
			t.Fatal("the slot was not released")
		}
		c = n.connect(rightless)
		c.in(1).fails(generalFailure, q)
		finish(c)
		w.Door.Serving.Release()
	}
	for _, cert := range []tls.Certificate{rightless, newCertificate(t, "stranger")} {
		w.WalkMessages(t, awkwardMessages, func(message []byte) int {
			c := n.connect(cert)
			defer finish(c)
			c.send(message)
			return len(c.read())
		})
	}
}

package service_test

import (
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// bench/README.md quotes the figures that this test logs.
func TestBytesInTheLog(t *testing.T) {
	c := servicetest.New(t)
	n := c.Node(servicetest.Options{})
	var txns []fsm.Txn
	n.SetFaults(servicetest.Faults{BeforePropose: func(txn *fsm.Txn) { txns = append(txns, *txn) }})
	var key string
	for range 4 {
		key = n.CreateKey(c.Root)
	}
	_, err := n.Do(c.Root, kms.OpDisableKey, &kms.KeyRequest{KeyID: key})
	servicetest.Want(t, "disable", err, "")
	for _, entry := range []struct {
		name string
		txns []fsm.Txn
		most int
	}{{"a new key, of four", txns[:4], 600}, {"a new key, alone", txns[:1], 700}, {"disabling one", txns[4:], 600}} {
		data, err := fsm.EncodeShortBatch(c.Now(), entry.txns)
		each := len(data) / len(entry.txns)
		if t.Logf("%s: %d bytes", entry.name, each); err != nil || each > entry.most {
			t.Errorf("%s: more than %d bytes, or %v", entry.name, entry.most, err)
		}
	}
}

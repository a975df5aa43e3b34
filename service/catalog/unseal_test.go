package catalog

import (
	"context"
	"testing"

	"github.com/lockstep-kms/lockstep/seal"
)

func TestUnsealThatIsCalledOff(t *testing.T) {
	l := newLab(t)
	_, b, err := seal.NewUnsealer(0, true).Submit(l.config, string(l.share), "")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	c := New(l.FSM, "aws", nil)
	defer c.Seal()
	if err := c.Unseal(ctx, b); err == nil || !c.Sealed() {
		t.Errorf("%v, sealed: %v", err, c.Sealed())
	}
	if b.Verify(l.config) == nil {
		t.Error("the keys were not wiped")
	}
}

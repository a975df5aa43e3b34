package integration

import (
	"context"
	"errors"
	"runtime/metrics"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server"
)

// This test is not parallel, because it reads a counter of the whole process.
func TestSealReleasesMemory(t *testing.T) {
	forced := func() uint64 {
		sample := []metrics.Sample{{Name: "/gc/cycles/forced:gc-cycles"}}
		metrics.Read(sample)
		return sample[0].Value.Uint64()
	}
	c := testcluster.Start(t, testcluster.Options{Nodes: 1,
		Hooks: func(_ int, h *server.TestHooks) { h.SharesProcess = false }})
	before := forced()
	_, err := c.Client().Seal(background(t), &kms.SealRequest{})
	check(t, err)
	c.Eventually(10*time.Second, "freed memory is released", func(context.Context) error {
		if forced() < before+2 {
			return errors.New("the garbage was not collected twice")
		}
		return nil
	})
}

package integration

import (
	"context"
	"fmt"
	"net/http"
	"syscall"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/freeport"
	"github.com/lockstep-kms/lockstep/server/config"
)

// TestStopIsToldFirst stops the leader behind a load balancer. The health check reports the stop and another node takes
// the lead while requests are still served. A second signal ends the delay, and the node shuts down cleanly.
func TestStopIsToldFirst(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Processes: true, Config: func(_ int, c *config.Node) {
		c.StopDelay = time.Minute
		c.VaultListen = freeport.Addr(t)
	}})
	n := c.Leader()
	key := createKey(t, n.Client(), "served to the end")
	wantVaultToClose := func(want bool) {
		t.Helper()
		a, err := http.Get("http://" + n.Config.VaultListen + "/v1/sys/seal-status")
		if err != nil {
			t.Fatal(err)
		}
		a.Body.Close()
		if a.Close != want {
			t.Errorf("Vault's API closes the connection: %t, want %t", a.Close, want)
		}
	}
	wantVaultToClose(false)
	if err := syscall.Kill(n.PID(), syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	c.Eventually(20*time.Second, "health that says 503 stopping", func(ctx context.Context) error {
		q, err := http.NewRequestWithContext(ctx, http.MethodGet, n.APIAddr+"/v1/sys/health", nil)
		if err != nil {
			return err
		}
		a, err := http.DefaultClient.Do(q)
		if err != nil {
			return err
		}
		a.Body.Close()
		h, err := n.Client().Health(ctx)
		if err != nil {
			return err
		}
		if a.StatusCode != http.StatusServiceUnavailable || h.Reason != "stopping" || h.CanServeCrypto || h.Leader || h.LeaderName == "" {
			return fmt.Errorf("status %d, %+v", a.StatusCode, h)
		}
		return nil
	})
	wantVaultToClose(true)
	if err := roundTrip(background(t), key, n.Client(), n.Client()); err != nil {
		t.Errorf("while the node is stopping: %v", err)
	}
	createKey(t, n.Client(), "made through the next leader")
	for _, n := range c.Nodes {
		if err := syscall.Kill(n.PID(), syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
	}
	select {
	case <-n.Done():
	case <-time.After(20 * time.Second):
		t.Fatal("a second signal does not end the wait")
	}
	if err := n.Err(); err != nil {
		t.Errorf("the node ended with %v", err)
	}
}

//go:build long

package integration

import (
	"syscall"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/effort"
)

// TestRollingRestart restarts every node, including the leader each time that there is a new leader, under load from a
// client of all nodes. No request is lost.
func TestRollingRestart(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Processes: true})
	l := userLoad(t, c.Client(), 6)
	restart := func(n *testcluster.Node) {
		if err := syscall.Kill(n.PID(), syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
		<-n.Done()
		if err := n.Err(); err != nil {
			t.Errorf("%s ended with %v", n.Name, err)
		}
		l.progress(c, "without "+n.Name)
		n.Start()
		n.Unseal()
		n.WaitServing()
		l.progress(c, "with "+n.Name+" back")
	}
	for _, n := range c.Nodes {
		restart(n)
	}
	for range effort.Pick(2, 10) {
		restart(c.Leader())
	}
	l.end(t)
	sameState(t, c)
}

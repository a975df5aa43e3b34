package cluster

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"
)

const (
	siteNodes       = 3               // nodes at each site
	revocationBound = 3 * time.Second // of a cluster that loses a site
)

// siteSettings returns the lines that place node n: the voters are at site a, and the replicas at site b.
func siteSettings(n int) string {
	if n < siteNodes {
		return "site: a\n"
	}
	return "site: b\nreplica: true\n"
}

// LoseSiteA makes site a fall silent, and lets site b take over after three times revocation_bound. It calls use again
// and again throughout, and whileCutOff once before the failover. The test fails unless a change succeeds within a
// minute of the command.
func (c *Cluster) LoseSiteA(tb testing.TB, use, whileCutOff func()) {
	tb.Helper()
	atB := func(script string) error {
		_, err := c.Shell(tb, script, "LOCKSTEP_ADDR="+strings.Join(c.Nodes[siteNodes:], ","),
			"SHARES="+strings.Join(c.Shares[:3], "\n"))
		return err
	}
	err := eventually("the bounds", func() error {
		return atB("lockstep operator site bound b 1h; " +
			"lockstep setting put revocation_bound " + revocationBound.String())
	})
	if err != nil {
		tb.Fatal(err)
	}
	use()
	// Stopped processes refuse no connection, so their callers have to time out, as they do when a link is cut.
	for _, p := range c.nodes.(*servers).processes[:siteNodes] {
		tb.Cleanup(p.Kill)
		p.Signal(syscall.SIGSTOP)
	}
	uses, pace := 0, time.Tick(100*time.Millisecond)
	for lost := time.Now(); time.Since(lost) < 3*revocationBound; <-pace {
		use()
		uses++
	}
	err = atB("lockstep key list --addr " + c.Nodes[siteNodes])
	if !strings.Contains(fmt.Sprint(err), "cannot_confirm") {
		tb.Fatalf("a read of metadata without site a: %v", err)
	}
	whileCutOff()

	var took time.Duration
	done := make(chan error, 1)
	go func() {
		began := time.Now()
		err := atB(`lockstep operator site failover b --yes <<<"$SHARES"; lockstep key create`)
		took = time.Since(began)
		done <- err
	}()
	for ; len(done) == 0; <-pace {
		use()
		uses++
	}
	if err := <-done; err != nil || took > time.Minute {
		tb.Fatalf("the failover and a change took %v: %v", took, err)
	}
	use()
	tb.Logf("%d uses without site a; a key was created %v after the command began", uses, took.Round(time.Millisecond))
}

//go:build long && linux

package integration

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

// putLarge writes a secret at the leader, and ignores the result.
func (in *incident) putLarge(name string, size int) {
	value := make([]byte, size/2)
	_, _ = rand.Read(value)
	check(in.t, os.WriteFile(filepath.Join(in.dir, name), fmt.Appendf(nil, "%x", value), 0o600))

	said, _ := in.run(fmt.Sprintf("secret put kv/%s value=@%s --addr %s", name, name, in.c.Leader().APIAddr))
	in.t.Log(said)
}

func (in *incident) awaitStall() (step string) {
	leader := in.c.Leader()
	in.c.Net.DropLarger(5000) // more than a handshake
	begun := time.Now()
	in.putLarge("large", 30_000) // A new TLS connection would carry a smaller one in short records.
	in.wantMetric(leader, `lockstep_health_warning{code="writes_stalled"} 1`)
	if took := time.Since(begun); took > time.Minute {
		in.t.Errorf("got the warning after %v, want it within a minute", took)
	}

	if h, err := leader.Client().Health(in.t.Context()); err != nil || !h.CanWrite || h.Reason != "" {
		in.t.Errorf("got %+v and %v, want the fields for load balancers unchanged", h, err)
	}
	if said := in.must("status"); !strings.Contains(said, "but not accepting writes") {
		in.t.Errorf("got %s, want status to say that writes fail", said)
	}
	in.mustFail("health --all", "commits no changes")
	in.mustFail("doctor --addr "+in.c.Followers()[0].APIAddr, "no change is being committed")
	return in.awaitNextStep("no change is being committed")
}

// The leader loses its quorum here, because it cannot replace the connections that hang.
func largePacketsAreDropped(in *incident) {
	in.c.Net.DropLarger(1400)
	in.putLarge("large", 6000)
	in.wantWords(in.awaitNextStep("TCP connects, but the handshake timed out"), "MTU", "do not stop or restart")
	in.mustFail("health --all", "do not stop a node")
	in.c.Net.Heal()
}

func onlyEntriesAreDropped(in *incident) {
	leader := in.c.Leader()
	if step := in.awaitStall(); !strings.Contains(step, "restarting "+leader.Name+" is safe") {
		in.t.Fatalf("got %s, want a restart to be safe", step)
	}

	check(in.t, leader.Stop())
	in.poll("the others elect a leader", func(context.Context) error {
		if said, err := in.run("key create"); err != nil {
			return notYet("%s", said)
		}
		return nil
	})
	in.c.Net.Heal()
	leader.Start()
	in.followDoctor("operator unseal")
}

// One request with these secrets takes over a minute, during which nothing is committed.
func slowLinkIsQuiet(in *incident) {
	leader := in.c.Leader()
	in.c.Net.Slow(12 << 10)
	var writing sync.WaitGroup
	for i := range 4 {
		writing.Go(func() { in.putLarge(fmt.Sprint("large", i), 240_000) })
	}
	writing.Wait()

	in.poll("the secrets are stored", func(ctx context.Context) error {
		h, err := leader.Client().Health(ctx)
		if err == nil && strings.Contains(h.Warning, "no change is being committed") {
			in.t.Fatalf("got the warning %q on a link that makes progress", h.Warning)
		}
		if said, _ := in.run("secret list kv/ --addr " + leader.APIAddr); strings.Count(said, "large") < 4 {
			return notYet("%s", said)
		}
		return nil
	})
	in.c.Net.Heal()
}

//go:build long

package availability

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
)

var clients = flag.Int("clients", 3000, "number of clients, not counting those that write")

const (
	grace         = 5 * time.Second  // Calls that start later than this after a fault must succeed.
	interval      = 15 * time.Second // between the calls of one client
	deadline      = 10 * time.Second // of a call with its retries; the SDKs wait for seconds before they retry
	shortDeadline = 2 * time.Second  // of the Go client's calls, except writes
	maxStall      = shortDeadline    // A machine that delays a timer for this long cannot run the test.
	writers       = 50               // of each kind
)

var errWrongValue = errors.New("the response has the wrong value")

// group is a set of clients of one kind that repeat the same operations.
type group struct {
	name       string
	newClient  func() client
	size       int
	deadline   time.Duration
	operations []string
	mayRepeat  bool // The library retries writes without an idempotency key.

	mu    sync.Mutex
	calls []call
}

type call struct {
	operation, name string
	start, end      time.Time
	err             error
}

// TestOrdinaryApplications checks that no call fails during a restart, or starts more than 5 s after a node was killed
// or frozen and then fails. Writes may fail, but must not be lost or repeated.
func TestOrdinaryApplications(t *testing.T) {
	c := cluster.Setup(t)
	page := c.Manual(t, "operations/nodes.md")
	page.Run("lockstep key create --alias " + keyAlias + "; lockstep key create --alias alias/kv/app")
	root := newVaultClient(t, c, c.Vault[0], c.VaultToken())
	_, err := root.call(t.Context(), "write", "app/config", []byte(value))
	must(t, err)
	newGo := goClients(t, c)
	awsURL, vaultURL := startHAProxy(t, c, page)
	newAWS := awsClients(t, c, awsURL)
	newVault := vaultClients(t, c, vaultURL)
	reads := []string{"encrypt", "decrypt", "read"}
	writes := []string{"write"}
	groups := []*group{
		// HAProxy shares connections, so only the Go clients can put well over 1,000 on one node.
		{name: "Go client", newClient: newGo, size: *clients / 2, deadline: shortDeadline, operations: reads},
		{name: "AWS SDK", newClient: newAWS, size: *clients / 4, deadline: deadline, operations: reads[:2]},
		{name: "Vault SDK", newClient: newVault, size: *clients / 4, deadline: deadline, operations: reads},
		{name: "Go client writes", newClient: newGo, size: writers, deadline: deadline, operations: writes},
		{name: "AWS SDK writes", newClient: newAWS, size: writers, deadline: deadline, operations: writes},
		{name: "Vault SDK writes", newClient: newVault, size: writers, deadline: deadline, operations: writes,
			mayRepeat: true},
	}

	events := timeline{{fault: none, at: time.Now()}}
	var applied map[string]int
	defer func() { report(t, groups, events, applied) }() // also if the test ends early
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() {
		watchMachine(ctx, t)
		stop()
	})
	for _, g := range groups {
		for i := range g.size {
			client := g.newClient()
			running.Go(func() { g.run(ctx, client, i) })
		}
	}
	<-time.After(2*interval + grace) // Every client connects.
	injectFaults(ctx, t, c, page, &events)
	stop()
	running.Wait()
	applied = countWrites(t, c, root)
}

// injectFaults applies each fault to each node, beginning with the leader.
func injectFaults(ctx context.Context, t *testing.T, c *cluster.Cluster, page *cluster.Manual, events *timeline) {
	for _, fault := range []string{restart, kill, freeze} {
		first := page.Leader()
		for i := range c.Nodes {
			if ctx.Err() != nil {
				t.FailNow()
			}
			n := (first + i) % len(c.Nodes)
			t.Logf("%s node %d; the leader is node %d", fault, n, page.Leader())
			*events = append(*events, event{fault, n, time.Now()})
			outage := time.After(grace + interval) // Every client makes a call that must succeed without the node.
			switch fault {
			case restart:
				c.Stop(t, n)
				c.Restart(t, n)
			case kill:
				c.Kill(t, n)
				<-outage
				c.Restart(t, n)
			case freeze:
				resume := c.Freeze(t, n)
				<-outage
				resume()
			}
			page.Await("a healthy cluster", func() error {
				_, err := c.Shell(t, "lockstep health --all")
				return err
			})
			<-time.After(grace) // Traffic returns to the node.
		}
	}
}

// run makes the calls of the group's client i until ctx ends. The clients are spread evenly over the interval.
func (g *group) run(ctx context.Context, client client, i int) {
	var ciphertext []byte
	next := time.Now().Add(interval * time.Duration(i) / time.Duration(g.size))
	next = next.Add(interval * time.Duration(i%2)) // Half start a round later, to spread the TLS handshakes.
	for turn := i / 2; ; turn++ {
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Until(next)):
		}
		next = next.Add(interval)
		c := call{operation: g.operations[turn%len(g.operations)], name: keyAlias, start: time.Now()}
		data := []byte(value)
		switch {
		case c.operation == "decrypt" && ciphertext == nil:
			c.operation = "encrypt"
		case c.operation == "decrypt":
			data = ciphertext
		case c.operation == "read":
			c.name = "app/config"
		case c.operation == "write":
			c.name = "app/" + rand.Text()
		}
		limited, cancel := context.WithTimeout(context.Background(), g.deadline)
		data, c.err = client(limited, c.operation, c.name, data)
		cancel()
		c.end = time.Now()
		if c.operation == "encrypt" {
			ciphertext = data
		} else if c.err == nil && c.operation != "write" && string(data) != value {
			c.err = fmt.Errorf("%w: %q", errWrongValue, data)
		}
		g.mu.Lock()
		g.calls = append(g.calls, c)
		g.mu.Unlock()
	}
}

// watchMachine measures how late a timer fires, to tell an overloaded machine from a faulty cluster. It returns when
// ctx ends or the machine is overloaded.
func watchMachine(ctx context.Context, t *testing.T) {
	const step = 50 * time.Millisecond
	var longest time.Duration
	for ctx.Err() == nil && longest < maxStall {
		start := time.Now()
		<-time.After(step)
		longest = max(longest, time.Since(start)-step)
	}
	t.Logf("the machine delayed a timer by up to %v", longest.Round(time.Millisecond))
	if longest >= maxStall {
		t.Error("the machine is overloaded; run this test alone")
	}
}

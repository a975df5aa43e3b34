//go:build long

package availability

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
)

// The faults.
const (
	none    = "none"
	restart = "restart"
	kill    = "kill"
	freeze  = "freeze"
)

type event struct {
	fault string
	node  int
	at    time.Time
}

// timeline lists events in order, beginning before the first call.
type timeline []event

// eventOf returns the last event before the end of a call.
func (events timeline) eventOf(c call) event {
	for _, e := range slices.Backward(events) {
		if e.at.Before(c.end) {
			return e
		}
	}
	return events[0]
}

// countWrites returns how often each write was applied, by the secret's name or the key's description.
func countWrites(t *testing.T, c *cluster.Cluster, root vaultClient) map[string]int {
	applied := map[string]int{}
	secrets, err := root.Logical().List("app/metadata")
	must(t, err)
	for _, name := range secrets.Data["keys"].([]any) {
		secret, err := root.KVv2("app").Get(t.Context(), name.(string))
		must(t, err)
		applied["app/"+name.(string)] = secret.VersionMetadata.Version
	}
	keys := kms.NewFromConfig(c.ConfigFor(t, c.Nodes[0]))
	for pages := kms.NewListKeysPaginator(keys, nil); pages.HasMorePages(); {
		page, err := pages.NextPage(t.Context())
		must(t, err)
		for _, entry := range page.Keys {
			key, err := keys.DescribeKey(t.Context(), &kms.DescribeKeyInput{KeyId: entry.KeyId})
			must(t, err)
			applied[*key.KeyMetadata.Description]++
		}
	}
	return applied
}

// summary describes the calls of one group under one kind of fault.
type summary struct {
	calls, failed, repeated int
	pause                   time.Duration // the longest call, including its retries
	violations, tolerated   []string
}

func (g *group) summarize(fault string, events timeline, applied map[string]int) (s summary) {
	for _, c := range g.calls {
		e := events.eventOf(c)
		if e.fault != fault {
			continue
		}
		note := func(tolerated bool, problem any) {
			text := fmt.Sprintf("node %d, %+.2f s: %s took %.2f s: %v", e.node, c.start.Sub(e.at).Seconds(),
				c.operation, c.end.Sub(c.start).Seconds(), problem)
			if tolerated {
				s.tolerated = append(s.tolerated, text)
			} else {
				s.violations = append(s.violations, text)
			}
		}
		s.calls++
		s.pause = max(s.pause, c.end.Sub(c.start))
		write := c.operation == "write"
		inGrace := (fault == kill || fault == freeze) && c.start.Sub(e.at) <= grace
		if c.err != nil {
			s.failed++
			note(write && fault != none || inGrace && !errors.Is(c.err, errWrongValue), c.err)
		} else if write && applied != nil && applied[c.name] == 0 {
			note(false, "the acknowledged write was lost")
		}
		if write && applied[c.name] > 1 {
			s.repeated++
			note(g.mayRepeat && inGrace, "the write was repeated")
		}
	}
	return s
}

// report logs a table of all calls with examples of their errors, and fails the test for each violation.
func report(t *testing.T, groups []*group, events timeline, applied map[string]int) {
	examples := func(all []string) string {
		if len(all) > 4 {
			all = slices.Concat(all[:2], all[len(all)-2:])
		}
		return strings.Join(all, "\n")
	}
	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "client\tfault\tcalls\tfailed\trepeated\tviolations\tlongest pause")
	for _, g := range groups {
		for _, fault := range []string{none, restart, kill, freeze} {
			s := g.summarize(fault, events, applied)
			fmt.Fprintf(table, "%s\t%s\t%d\t%d\t%d\t%d\t%.2f s\n",
				g.name, fault, s.calls, s.failed, s.repeated, len(s.violations), s.pause.Seconds())
			if s.failed == s.calls && !t.Failed() {
				t.Errorf("%s, %s: no call succeeded", g.name, fault)
			}
			if len(s.violations) > 0 {
				t.Errorf("%s, %s: violations:\n%s", g.name, fault, examples(s.violations))
			}
			if len(s.tolerated) > 0 {
				t.Logf("%s, %s: tolerated:\n%s", g.name, fault, examples(s.tolerated))
			}
		}
	}
	table.Flush()
	t.Logf("\n%s", &text)
}

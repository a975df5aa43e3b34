package auditcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

func (c commands) tail() *cobra.Command {
	f := &filters{now: c.now}
	var lines int
	var interval time.Duration
	cmd := &cobra.Command{
		Use: "tail", Short: "Show the newest audit records and follow new ones", Args: cobra.NoArgs,
		Long: `Show the newest audit records of all nodes, newest last, and then follow new
records until interrupted. If a node does not respond, the command uses another
node. The records of an unreachable node are shown when it becomes reachable
again. With -o json each record is one line.

` + resourceHelp,
		Example: "  lockstep audit tail\n  lockstep audit tail --error access_denied --lines 0\n  lockstep audit tail --key alias/payments -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if lines < 0 || lines > pageSize || interval < 100*time.Millisecond {
				return cli.UsageErrorf("--lines must be 0 to %d, and --interval at least 100ms", pageSize)
			}
			if err := c.resolve(cmd, f); err != nil {
				return err
			}
			client, err := c.Connect()
			if err != nil {
				return err
			}
			sayNotes(c.Say, f.resource)
			t := &tailer{commands: c, client: client, query: f.request, nodes: map[string]nodeCursor{},
				table: eventTable{out: c.Out, width: c.Width()}}
			return t.run(cmd.Context(), lines, interval)
		},
	}
	f.addFlags(cmd)
	cmd.Flags().IntVarP(&lines, "lines", "n", 10, "number of past records to show first")
	cmd.Flags().DurationVar(&interval, "interval", time.Second, "time between polls")
	return cli.Calls(cmd, "LookupEvents")
}

// clockSkewMargin is an upper bound on the difference between the nodes' clocks. A new audit record may carry a time
// that is this much earlier than the records already seen from other nodes.
const clockSkewMargin = 10 * time.Second

// slowCallMargin allows for slow calls, whose records have their start time, and for this machine's clock.
const slowCallMargin = 15 * time.Minute

// nodeCursor identifies the latest audit record that has been seen from one node.
type nodeCursor struct {
	seq  uint64
	time time.Time
}

// tailer polls for new audit records and prints them, like tail -f. Each node numbers its records, so a record is
// new if its number is greater than the last number seen from that node.
type tailer struct {
	commands
	client *client.Client
	query  kms.LookupEventsRequest
	table  eventTable

	ownRequestIDs  []string // ids of this command's recent requests, whose audit records are hidden
	nodes          map[string]nodeCursor
	unknown        []string  // ids of the events with an unknown outcome that were seen
	startTime      time.Time // for a node without a cursor yet, only records after this time are new
	newestTime     time.Time // time of the newest record seen
	polledAt       time.Time // when all nodes last responded, by this machine's clock
	completeUpTo   time.Time // value of newestTime when all nodes last responded
	silentNodes    int       // number of nodes whose records may be missing from the last poll
	lastPollFailed bool      // no node responded to the last poll
}

// run shows the most recent records, and then polls for new records until ctx ends.
func (t *tailer) run(ctx context.Context, lines int, interval time.Duration) error {
	if err := t.start(ctx, lines); err != nil {
		return err
	}
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		fresh, err := t.poll(ctx)
		switch {
		case ctx.Err() != nil:
			return nil
		case err == nil:
			t.lastPollFailed = false
			if err := t.show(fresh); err != nil {
				return err
			}
		case errors.Is(err, errUnreadable) || !isTransient(err):
			return err
		case !t.lastPollFailed:
			t.lastPollFailed = true
			fmt.Fprintf(t.Err, "lockstep: no node is responding, still trying: %v\n", err)
		}
	}
}

// isTransient reports whether err is caused by the state of the cluster and not by the request. An error that is not
// a *kms.Error, such as a network error, also counts as transient.
func isTransient(err error) bool {
	switch kms.CodeOf(err).Class() {
	case kms.ClassUnavailable, kms.ClassThrottled, kms.ClassUnknown, kms.ClassInternal:
		return true
	}
	return false
}

// start shows the most recent records, and remembers the latest record seen from each node.
func (t *tailer) start(ctx context.Context, lines int) error {
	var last []event
	silent, err := t.forEachPage(ctx, func(events []event) bool {
		last = append(last, events...)
		return len(last) == 0 // Continue only while the pages are empty.
	})
	if err != nil {
		return err
	}
	t.startTime = t.now().Add(-clockSkewMargin)
	for _, e := range last {
		t.markSeen(&e)
	}
	if !t.newestTime.IsZero() {
		t.startTime = t.newestTime
	}
	t.noteSilentNodes(silent)
	if doubts := names.Doubts(&t.query); len(last) == 0 && doubts != nil {
		t.Say(strings.Join(doubts, " "))
	}
	last = slices.DeleteFunc(last, func(e event) bool { return t.hides(&t.query, e.raw) })
	last = last[:min(lines, len(last))]
	slices.Reverse(last)
	return t.show(last)
}

// poll returns the new records, oldest first.
func (t *tailer) poll(ctx context.Context) (fresh []event, err error) {
	met := map[string]bool{}
	since := t.completeUpTo.Add(-clockSkewMargin)
	silent, err := t.forEachPage(ctx, func(events []event) bool {
		for i := range events {
			e := &events[i]
			if t.isNew(e) {
				fresh = append(fresh, *e)
			} else {
				met[e.AdditionalEventData.Node] = true
			}
		}
		deep := len(events) > 0 && events[len(events)-1].EventTime.Before(since)
		return !deep && (len(met) < len(t.nodes) || len(met) == 0)
	})
	if err != nil {
		return nil, err // No state was updated, so the next poll sees the same records.
	}
	slices.Reverse(fresh)
	slices.SortStableFunc(fresh, func(a, b event) int { return a.EventTime.Compare(b.EventTime) })
	for i := range fresh {
		t.markSeen(&fresh[i])
	}
	t.noteSilentNodes(silent)
	return fresh, nil
}

// forEachPage passes the records to the callback page by page, newest first, until the callback returns false.
func (t *tailer) forEachPage(ctx context.Context, take func([]event) bool) (silent int, err error) {
	q, meta := t.query, client.Meta{}
	q.Limit = pageSize
	if q.Resource != "" && !t.startTime.IsZero() { // A folder has no index, so a poll must not read the entire log.
		q.StartTime = cmp.Or(t.polledAt, t.startTime).Add(-slowCallMargin).UTC().Format(timeLayout)
	}
	return eachPage(ctx, t.client, q, func(a *kms.LookupEventsAnswer) (bool, error) {
		const kept = 100
		t.ownRequestIDs = append(t.ownRequestIDs[max(0, len(t.ownRequestIDs)-kept):], meta.RequestID)
		var events []event
		for _, raw := range a.Events {
			e, err := readEvent(raw)
			if err != nil {
				return false, err
			}
			events = append(events, e)
		}
		return take(events), nil
	}, client.WithMeta(&meta))
}

// isNew reports whether a record has not been shown yet. If a node lost its files and restarted its numbering, its new
// records are recognized by their time.
func (t *tailer) isNew(e *event) bool {
	last, known := t.nodes[e.AdditionalEventData.Node]
	if e.isUnknown() { // An interrupted call is found only later, under its earlier number.
		return !slices.Contains(t.unknown, e.EventID) && e.EventTime.After(t.startTime.Add(-clockSkewMargin))
	}
	if !known {
		return e.EventTime.After(t.startTime)
	}
	return e.AdditionalEventData.Seq > last.seq || e.EventTime.After(last.time.Add(clockSkewMargin))
}

func (t *tailer) markSeen(e *event) {
	if e.isUnknown() {
		t.unknown = append(t.unknown, e.EventID)
	}
	last := t.nodes[e.AdditionalEventData.Node]
	if e.AdditionalEventData.Seq > last.seq || e.EventTime.After(last.time.Add(clockSkewMargin)) {
		last.seq = e.AdditionalEventData.Seq
	}
	if e.EventTime.After(last.time) {
		last.time = e.EventTime
	}
	t.nodes[e.AdditionalEventData.Node] = last
	if e.EventTime.After(t.newestTime) {
		t.newestTime = e.EventTime
	}
}

// noteSilentNodes records how many nodes failed to deliver their records in a poll. It advances completeUpTo only if
// every node delivered. Later polls search back to completeUpTo, and so find the records that were missed.
func (t *tailer) noteSilentNodes(silent int) {
	if silent > t.silentNodes {
		warnSilentNodes(t.Err, silent)
	}
	if t.silentNodes = silent; silent == 0 {
		t.completeUpTo, t.polledAt = t.newestTime, t.now()
	}
}

func (t *tailer) show(events []event) error {
	events = slices.DeleteFunc(events, func(e event) bool {
		return e.RequestID != "" && slices.Contains(t.ownRequestIDs, e.RequestID) || t.hides(&t.query, e.raw)
	})
	if !t.WantsJSON() {
		return t.table.write(events)
	}
	for _, e := range events {
		if _, err := fmt.Fprintf(t.Out, "%s\n", text.EscapeInvisible(e.raw)); err != nil {
			return err
		}
	}
	return nil
}

package statuscmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

// report is what status shows.
type report struct {
	Serves   bool           `json:"serves"` // some node can serve cryptography
	Writes   bool           `json:"writes"` // some node can take changes
	Leader   string         `json:"leader"` // "" when none is known
	Nodes    []*reported    `json:"nodes"`
	Members  int            `json:"members,omitempty"`         // as the metrics say
	Keys     map[string]int `json:"keys_by_state,omitempty"`   // as the metrics of an unsealed node say
	OldKeys  int            `json:"old_key_records,omitempty"` // records that are still to be sealed anew after a rekey
	Warnings []string       `json:"warnings"`
	findings []Finding      // the same, with what to do

	Level *kms.LevelAnswer `json:"level,omitempty"` // as the leader says, or who answers; nil: all of them run release 1

	Backup *kms.BackupAnswer `json:"backup,omitempty"` // the newest one by schedule; nil: no node makes any
}

// reported is one node: what it says to everybody and what its metrics say.
type reported struct {
	Node
	Metrics *told `json:"metrics,omitempty"` // nil: they are not shown to us

	sample *sample
}

// told is what status shows of a node's metrics.
type told struct {
	LeaseSeconds float64 `json:"lease_seconds"`
	AuditQueue   float64 `json:"audit_queue_records"`
	AuditBlocked bool    `json:"audit_blocked"`
	SinksWell    int     `json:"audit_sinks_healthy"`
	Sinks        int     `json:"audit_sinks"`

	DisksLeft map[string]float64 `json:"disk_remaining_seconds,omitempty"` // by directory; without those that do not fill
	disks     bool               // the node knows how long they last
}

// daysLeft says how long the disk lasts that is full first.
func (t *told) daysLeft() string {
	if !t.disks {
		return "-"
	}
	least := math.Inf(1)
	for _, left := range t.DisksLeft {
		least = min(least, left/day.Seconds())
	}
	switch {
	case least > 365:
		return "over a year"
	case least < 10:
		return fmt.Sprintf("%.1f days", least)
	}
	return fmt.Sprintf("%.0f days", least)
}

func (c *commands) status() *cobra.Command {
	cmd := &cobra.Command{
		Use: "status", Short: "Show the cluster at a glance, and what is wrong with it", Args: cobra.NoArgs,
		Long: `Shows each node's role, health, lease, lag, audit trail, disks, keys and backups, and warns about problems.
Health needs no identity. The details from metrics need the nodes' metrics_token, except on development nodes.
Exit status 1 when no node can serve cryptography. For just health and unseal progress, use
'lockstep operator status'.`,
		Example: "  lockstep status\n  LOCKSTEP_METRICS_TOKEN=... lockstep status -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			r, err := c.ask(cmd.Context())
			if err != nil {
				return err
			}
			r.judge(time.Now())
			if err := c.Print(r, func(w io.Writer) { r.table(w) }); err != nil {
				return err
			}
			if !r.Serves {
				return errors.New("no node can serve cryptography")
			}
			return nil
		},
	}
	return c.tokenFlag(cli.Calls(cmd, "Health", "SealStatus", "Metrics"))
}

// ask asks every address for all there is.
func (c *commands) ask(ctx context.Context) (*report, error) {
	nodes, err := everywhere(c.App, func(to *client.Client, addr string) *reported {
		n := &reported{Node: askOne(ctx, to, addr)}
		if n.Health != nil { // who does not answer is not waited for twice
			n.sample, _ = c.sampled(ctx, to) // who may not see them is told so below the table
			n.Metrics = tell(n.sample)
		}
		return n
	})
	return &report{Nodes: nodes, Warnings: []string{}}, err
}

func tell(s *sample) *told {
	if s == nil {
		return nil
	}
	t := &told{AuditQueue: s.sum("lockstep_audit_queue_records"), AuditBlocked: s.sum("lockstep_audit_blocked") == 1}
	t.LeaseSeconds, _ = s.value("lockstep_lease_remaining_seconds")
	s.each("lockstep_audit_sink_healthy", func(m *dto.Metric) {
		t.Sinks++
		if number(m) == 1 {
			t.SinksWell++
		}
	})
	s.each("lockstep_disk_remaining_seconds", func(m *dto.Metric) {
		left := number(m)
		t.disks = t.disks || !math.IsNaN(left)
		if left < math.MaxFloat64 {
			if t.DisksLeft == nil {
				t.DisksLeft = map[string]float64{}
			}
			t.DisksLeft[label(m, "directory")] = left
		}
	})
	return t
}

// warn notes what an operator should look at. check names what found it, for which Advice has what to do; {} in it is the first argument.
func (r *report) warn(check, format string, args ...any) {
	f := Finding{Check: check, Text: fmt.Sprintf(format, args...), Advice: strings.ReplaceAll(Advice[check], "{}", fmt.Sprint(args[0]))}
	r.Warnings, r.findings = append(r.Warnings, f.Text), append(r.findings, f)
}

// judge sums up what the nodes say, and warns.
func (r *report) judge(now time.Time) {
	leaders, versions, newest := map[string]bool{}, map[string]bool{}, uint64(0)
	for _, n := range r.Nodes {
		if n.Health != nil {
			newest = max(newest, n.Health.AppliedIndex)
		}
	}
	for _, n := range r.Nodes {
		h := n.Health
		if h == nil {
			r.warn("unreachable", "%s does not answer: %s", n.Addr, n.Error)
			continue
		}
		r.Serves, r.Writes = r.Serves || h.CanServeCrypto, r.Writes || h.CanWrite
		versions[h.Version] = true
		if h.Level != nil && (r.Level == nil || h.Leader) {
			r.Level = h.Level
		}
		if h.Leader {
			leaders[h.Name] = true
		}
		switch {
		case h.Sealed && h.Initialized:
			r.warn("sealed", "%s is sealed", h.Name)
		case h.Reason != "":
			r.warn(h.Reason, "%s: %s", h.Name, h.Reason)
		}
		if h.Warning != "" {
			r.warn("told", "%s: %s", h.Name, h.Warning)
		}
		if h.AppliedIndex+farBehind < newest {
			r.warn("behind", "%s is %d entries behind", h.Name, newest-h.AppliedIndex)
		}
		r.judgeBackup(h)
		r.judgeUnseal(h)
		r.judgeMetrics(n, now)
	}
	r.Leader = strings.Join(slices.Sorted(maps.Keys(leaders)), ", ")
	if len(leaders) > 1 {
		r.warn("leaders", "more than one node says that it leads: %s", r.Leader)
	}
	if len(versions) > 1 {
		r.warn("versions", "the nodes have different versions: %s", strings.Join(slices.Sorted(maps.Keys(versions)), ", "))
	}
	if r.Serves && !r.Writes {
		r.warn("no_quorum", "no node takes %s", "changes")
	}
	if r.Members > len(r.Nodes) {
		r.warn("addresses", "the cluster has %d members and only %d addresses were asked", r.Members, len(r.Nodes))
	}
}

const (
	day       = 24 * time.Hour
	farBehind = 1000 // entries, as for a node that is to get a vote
)

// LowSpace reports whether so few bytes are free on a disk that an operator should look at it.
func LowSpace(free, size float64) bool { return free < 1e9 || free < size/10 }

// judgeMetrics warns of what the metrics of a node say, at the thresholds of the alerts in deploy/prometheus.
func (r *report) judgeMetrics(n *reported, now time.Time) {
	s, name := n.sample, n.Health.Name
	if members, ok := s.value("lockstep_members"); ok {
		r.Members = max(r.Members, int(members))
	}
	if healthy, ok := s.value("lockstep_members_healthy"); ok {
		if members := s.sum("lockstep_members"); healthy < members {
			r.warn("unheard", "%s hears of %.0f of %.0f members only", name, healthy, members)
		}
	}
	if lease, ok := s.value("lockstep_lease_remaining_seconds"); ok && n.Health.CanServeCrypto && lease < s.sum("lockstep_revocation_bound_seconds")/2 {
		r.warn("no_lease", "%s stops serving cryptography in %.0f s: it does not hear of the leader", name, lease)
	}
	s.each("lockstep_audit_sink_healthy", func(m *dto.Metric) {
		if number(m) == 0 {
			r.warn("audit_sink", "%s: the audit sink %s takes no records", name, label(m, "sink"))
		}
	})
	s.each("lockstep_audit_missed_records_total", func(m *dto.Metric) {
		if missed := number(m); missed > 0 {
			r.warn("audit_missed", "%s: the audit sink %s has missed %.0f records since the node was started", name, label(m, "sink"), missed)
		}
	})
	s.each("lockstep_audit_sink_trouble", func(m *dto.Metric) {
		if sink := label(m, "sink"); number(m) == 1 && s.sum("lockstep_audit_sink_healthy", "sink", sink) == 1 {
			r.warn("audit_files", "%s: files of the audit sink %s cannot be synced, rotated, compressed or removed", name, sink)
		}
	})
	s.each("lockstep_disk_free_bytes", func(m *dto.Metric) {
		free, dir := number(m), label(m, "directory")
		if size := s.sum("lockstep_disk_size_bytes", "directory", dir); LowSpace(free, size) {
			r.warn("space", "%s: %.1f GB are free for the %s directory", name, free/1e9, dir)
		}
	})
	s.each("lockstep_disk_remaining_seconds", func(m *dto.Metric) {
		if days := number(m) / day.Seconds(); days < 7 {
			r.warn("space", "%s: the disk of the %s directory is full in %.1f days at the present pace", name, label(m, "directory"), days)
		}
	})
	s.each("lockstep_certificate_not_after_timestamp_seconds", func(m *dto.Metric) {
		// Nodes of this release say it themselves.
		if left := time.Unix(int64(number(m)), 0).Sub(now); left < 30*day && n.Health.Warning == "" {
			r.warn("certificate", "%s: the %s certificate ends in %.0f days", name, label(m, "certificate"), left.Hours()/24)
		}
	})
	s.each("lockstep_scheduler_overdue_seconds", func(m *dto.Metric) {
		if late := time.Duration(number(m)) * time.Second; late > time.Hour && n.Health.Leader {
			r.warn("overdue", "%s is overdue by %s", label(m, "event"), late)
		}
	})
	s.each("lockstep_key_pending_deletion_last_request_timestamp_seconds", func(m *dto.Metric) {
		if ago := now.Sub(time.Unix(int64(number(m)), 0)); ago < time.Hour {
			r.warn("deletion", "key %s is to be deleted and was asked for on %s %.0f minutes ago", label(m, "key_id"), name, ago.Minutes())
		}
	})
	if broken := s.sum("lockstep_unreadable_records"); broken > 0 {
		r.warn("unreadable", "%s: %.0f records do not open", name, broken)
	}
	r.OldKeys = max(r.OldKeys, int(s.sum("lockstep_old_key_records")))
	if r.Keys == nil {
		s.each("lockstep_keys", func(m *dto.Metric) {
			if r.Keys == nil {
				r.Keys = map[string]int{}
			}
			r.Keys[label(m, "key_state")] += int(number(m))
		})
	}
}

func (r *report) table(w io.Writer) {
	state := "serves no cryptography"
	switch {
	case r.Serves && r.Writes:
		state = "serves cryptography and takes changes"
	case r.Serves:
		state = "serves cryptography, takes no changes"
	}
	cli.Row(w, "CLUSTER", state)
	cli.Row(w, "LEADER", r.Leader)
	if r.Keys != nil {
		total, parts := 0, []string{}
		for _, s := range slices.Sorted(maps.Keys(r.Keys)) {
			total += r.Keys[s]
			parts = append(parts, fmt.Sprintf("%d %s", r.Keys[s], s))
		}
		cli.Row(w, "KEYS", fmt.Sprintf("%d (%s)", total, strings.Join(parts, ", ")))
	}
	if r.OldKeys > 0 {
		cli.Row(w, "REKEY", fmt.Sprintf("%d records are still to be sealed anew", r.OldKeys))
	}
	if r.Level != nil {
		LevelRows(w, r.Level)
	}
	cli.Row(w, "BACKUP", shownBackup(r.Backup, time.Now()))
	if text := r.unsealing(); text != "" {
		cli.Row(w, "AUTO-UNSEAL", text)
	}
	fmt.Fprintln(w)
	cli.Row(w, "NODE", "ADDRESS", "STATE", "LEADS", "CRYPTO", "WRITES", "LEASE", "LAG", "INDEX", "AUDIT", "DISK LASTS", "VERSION")
	hidden := false
	for _, n := range r.Nodes {
		h := n.Health
		if h == nil {
			cli.Row(w, "-", n.Addr, n.State(), "-", "-", "-", "-", "-", "-", "-", "-", "-")
			continue
		}
		lease, trail, left := "-", "-", "-"
		if t := n.Metrics; t != nil {
			lease, trail, left = seconds(t.LeaseSeconds), t.audit(), t.daysLeft()
		} else {
			hidden = true
		}
		cli.Row(w, h.Name, n.Addr, n.State(), h.Leader, h.CanServeCrypto, h.CanWrite, lease, lag(h), h.AppliedIndex, trail, left, h.Version)
	}
	if len(r.Warnings) > 0 {
		fmt.Fprintln(w)
		for _, text := range r.Warnings {
			fmt.Fprintf(w, "! %s\n", text)
		}
	}
	if hidden {
		fmt.Fprint(w, "\nLeases, audit trail and keys are told by the nodes' metrics, to who shows their metrics_token (--metrics-token, LOCKSTEP_METRICS_TOKEN).\n")
	}
}

// audit says in a word how the audit trail is.
func (t *told) audit() string {
	switch {
	case t.AuditBlocked:
		return "blocked"
	case t.SinksWell < t.Sinks:
		return fmt.Sprintf("%d of %d sinks", t.SinksWell, t.Sinks)
	}
	return "ok"
}

func seconds(s float64) string { return fmt.Sprintf("%.1fs", s) }

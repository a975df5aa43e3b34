package status

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// Warn adds a warning for the operator. The parameter check selects the warning's entry in the map Advice. Any {} in
// the advice is replaced by args[0].
func (r *Report) Warn(check, format string, args ...any) {
	advice := cmp.Or(Advice[check], Advice["told"])
	if len(args) > 0 {
		advice = strings.ReplaceAll(advice, "{}", fmt.Sprint(args[0]))
	}
	f := kms.Finding{Check: check, Text: fmt.Sprintf(format, args...), Advice: advice}
	r.Warnings, r.Findings = append(r.Warnings, f.Text), append(r.Findings, f)
}

// Judge summarizes the nodes' reports and adds warnings for the problems it finds.
func (r *Report) Judge(now time.Time) {
	leaders, versions, newest := map[string]bool{}, map[string]bool{}, uint64(0)
	r.MarkLeftBehind()
	r.SkipNodes((*Reported).gap)
	r.SkipNodes((*Reported).growthGap)
	r.SkipNodes((*Reported).peersGap)
	for _, n := range r.Nodes {
		if n.Health != nil && !n.LeftBehind && !IsQuarantined(n.Health) {
			newest = max(newest, n.Health.AppliedIndex)
		}
	}
	for _, n := range r.Nodes {
		h := n.Health
		if h == nil {
			r.judgeUnreachable(n)
			continue
		}
		r.judgeUnknownWarnings(h)
		r.judgeDataDir(h)
		if IsQuarantined(h) { // Whatever else it reports is about a state that the cluster has left.
			if !r.isLeftBehind(h.Name) {
				r.Warn(h.Reason, "%s: %s", h.Name, cmp.Or(h.Warning, h.Reason))
				r.adviseRejoin(h.Site)
			}
			continue
		}
		if n.LeftBehind && h.Reason != "quarantined" { // judgeSuperseded reports it.
			continue
		}
		r.Serves, r.Writes = r.Serves || h.CanServeCrypto, r.Writes || h.CanWrite
		versions[h.Version] = true
		// A node that has heard no leader since its start has not applied the level in its log.
		if h.Level != nil && h.LagSeconds >= 0 && (r.Level == nil || h.Leader) {
			r.Level = h.Level
		}
		if h.Leader {
			leaders[h.Name] = true
		}
		switch {
		case h.Sealed && h.Initialized:
			r.Warn("sealed", "%s is sealed", h.Name)
		case isCutOff(h) && h.Reason == string(kms.CodeNoQuorum): // judgeCutOff reports it.
		case h.Reason == string(kms.CodeNotInitialized):
			r.Warn(h.Reason, "%s: %s", h.Name, h.Reason)
			r.replaceLastAdvice(r.emptyNodeAdvice(h))
		case h.Reason != "":
			r.Warn(h.Reason, "%s: %s", h.Name, h.Reason)
		}
		r.judgeWarnings(h)
		if h.ListsNoPeers {
			r.Warn(noPeers, "%s has no other node in its peers setting, so its replacement would start an empty "+
				"cluster", h.Name)
		}
		if h.AppliedIndex+maxLagEntries < newest && !h.CutOff {
			r.Warn("behind", "%s is %d entries behind", h.Name, newest-h.AppliedIndex)
		}
		r.judgeNodeBackup(h)
		r.judgeUnseal(n.Addr, h)
		r.judgeMetrics(n, now)
		r.judgeNotices(n, now)
		r.judgeKeyStores(n)
		r.judgeStorage(n)
		r.judgeKMIP(n, now)
	}
	r.judgePeers(nil)
	r.judgeClusters()
	r.judgeClusterBackups()
	r.JudgeApprovals(r.approvalsInMetrics())
	r.Leader = strings.Join(slices.Sorted(maps.Keys(leaders)), ", ")
	if len(leaders) > 1 {
		r.Warn("leaders", "more than one node claims to be the leader: %s", r.Leader)
		if r.HasSites() {
			r.replaceLastAdvice("site_leaders")
		}
	}
	if len(versions) > 1 {
		r.Warn("versions", "the nodes have different versions: %s", strings.Join(slices.Sorted(maps.Keys(versions)), ", "))
	}
	r.JudgeSites(now)
	if r.Serves && !r.Writes {
		r.Warn("no_quorum", "no node accepts %s", "writes")
	}
	r.judgeLeaderless()
	r.adviseFormerMembers(r.membersIfAllRespond())
	// The operators of one site often cannot reach the other, whose nodes the leader vouches for.
	if r.Members > len(r.Nodes) && len(r.sites()) < 2 {
		r.Warn("addresses", "the cluster has %d members, but only %s %s queried", r.Members,
			text.Count(len(r.Nodes), "address"), text.Plural(len(r.Nodes), "was", "were"))
	}
}

// LowSpace reports whether a disk has so little free space that an operator should be warned.
func LowSpace(free, size float64) bool { return free < 1e9 || free < size/10 }

// judgeMetrics adds warnings based on a node's metrics, using the same thresholds as the alerts in deploy/prometheus.
func (r *Report) judgeMetrics(n *Reported, now time.Time) {
	s, name := n.Sample, n.Health.Name
	if members, ok := s.Value("lockstep_members"); ok {
		r.Members = max(r.Members, int(members))
	}
	if healthy, ok := s.Value("lockstep_members_healthy"); ok {
		if members := s.Sum("lockstep_members"); healthy < members {
			r.Warn("unheard", "%s is in contact with only %.0f of %.0f members", name, healthy, members)
		}
	}
	if lease, ok := s.Value("lockstep_lease_remaining_seconds"); ok && n.Health.CanServeCrypto &&
		!n.Health.CutOff && lease < s.Sum("lockstep_revocation_bound_seconds")/2 {
		r.Warn("no_lease", "%s stops serving requests in %.0f s: it cannot reach the leader", name, lease)
	}
	s.Each("lockstep_audit_sink_healthy", func(m *dto.Metric) {
		if Number(m) == 0 {
			r.Warn("audit_sink", "%s: the audit sink %s is not accepting records", name, Label(m, "sink"))
		}
	})
	s.Each("lockstep_audit_missed_records_total", func(m *dto.Metric) {
		if missed := Number(m); missed > 0 {
			r.Warn("audit_missed", "%s: the audit sink %s has missed %s since the node was started", name,
				Label(m, "sink"), countOf(missed, "record"))
			if Summarize(s).Sinks == 1 {
				r.replaceLastAdvice("audit_lost")
			}
		}
	})
	s.Each("lockstep_audit_sink_trouble", func(m *dto.Metric) {
		if sink := Label(m, "sink"); Number(m) == 1 && s.Sum("lockstep_audit_sink_healthy", "sink", sink) == 1 {
			r.Warn("audit_files", "%s: files of the audit sink %s cannot be synced, rotated, compressed or removed", name, sink)
		}
	})
	s.Each("lockstep_disk_free_bytes", func(m *dto.Metric) {
		free, dir := Number(m), Label(m, "directory")
		if size := s.Sum("lockstep_disk_size_bytes", "directory", dir); LowSpace(free, size) {
			r.Warn("space", "%s: only %.1f GB of space is free for the %s directory", name, free/1e9, dir)
		}
	})
	s.Each("lockstep_disk_remaining_seconds", func(m *dto.Metric) {
		if days := Number(m) / day.Seconds(); days < diskProblemDays {
			r.Warn("space", "%s: the disk of the %s directory will be full in %.1f days at the current rate",
				name, Label(m, "directory"), days)
		}
	})
	s.Each("lockstep_certificate_not_after_timestamp_seconds", func(m *dto.Metric) {
		left := time.Unix(int64(Number(m)), 0).Sub(now)
		// A node that warns of one expiring certificate warns of all of them.
		if left < certificateProblem && !hasWarning(n.Health, wire.WarningCertificateExpiry) {
			r.Warn("certificate", "%s: the %s certificate expires in %s", name, Label(m, "certificate"),
				countOf(left.Hours()/24, "day"))
		}
	})
	s.Each("lockstep_scheduler_overdue_seconds", func(m *dto.Metric) {
		if late := time.Duration(Number(m)) * time.Second; late > time.Hour && n.Health.Leader {
			r.Warn("overdue", "%s is overdue by %s", Label(m, "event"), late)
		}
	})
	s.Each("lockstep_key_pending_deletion_last_request_timestamp_seconds", func(m *dto.Metric) {
		if ago := now.Sub(time.Unix(int64(Number(m)), 0)); ago < time.Hour {
			r.Warn("deletion", "key %s is pending deletion but was requested on %s %s ago", Label(m, "key_id"), name,
				countOf(ago.Minutes(), "minute"))
		}
	})
	if broken := s.Sum("lockstep_unreadable_records"); broken > 0 {
		r.Warn("unreadable", "%s: %s cannot be decrypted", name, countOf(broken, "record"))
	}
	r.OldKeys = max(r.OldKeys, int(s.Sum("lockstep_old_key_records")))
	if r.Keys == nil {
		s.Each("lockstep_keys", func(m *dto.Metric) {
			if r.Keys == nil {
				r.Keys = map[string]int{}
			}
			r.Keys[Label(m, "key_state")] += int(Number(m))
		})
		r.judgeUnavailableKeys(s)
	}
}

const (
	day           = 24 * time.Hour
	maxLagEntries = 1000 // lag in Raft log entries; the same threshold is used for promoting a node to voter
)

// JudgeMembers warns if a member lacks the vote that it should have, if a replica still votes, or if the cluster cannot
// tolerate a failure.
func (r *Report) JudgeMembers(members []kms.Member) *Tolerance {
	r.judgePeers(slices.DeleteFunc(slices.Clone(members), r.Asked))
	for _, m := range members {
		r.nameUnreachable(m)
		switch {
		case m.Voter && m.Replica && m.Site == "": // A switchover or failover gives votes to the replicas of a site.
			r.Warn("voting_replica", "%s is configured as a replica, but still votes", m.Name)
		case m.Voter, m.Replica, m.Standby:
		case m.Demoted:
			r.Warn("no_vote", "%s has no vote: an operator demoted it", m.Name)
		default:
			r.Warn("joining", "%s has no vote yet", m.Name)
		}
	}
	b := FaultTolerance(members, "")
	// A site that is cut off cannot tell whether the voters still take changes.
	if b.MayFail <= 0 && (r.Sites == nil || r.Sites.Leader != "") {
		r.Warn("bearing", "%s", strings.TrimSuffix(b.String(), "."))
		if b.MayFail < 0 { // The usual advice is to add nodes, which is impossible without a majority.
			r.replaceLastAdvice("needed")
		}
	}
	return &b
}

// countOf rounds the value of a metric, and adds its noun.
func countOf(value float64, noun string) string { return text.Count(int64(math.Round(value)), noun) }

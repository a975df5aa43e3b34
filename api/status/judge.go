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
	"github.com/lockstep-kms/lockstep/internal/sitename"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// Judge summarizes the nodes' reports and adds warnings for the problems it finds.
func (r *Report) Judge(now time.Time) {
	leading, running, newest := map[string]bool{}, map[string]bool{}, uint64(0)
	r.MarkLeftBehind()
	r.SkipNodes((*Reported).gap)
	r.skipGrowth()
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
				r.Warn(quarantined, h.Name, cmp.Or(h.Warning, h.Reason), sitename.Rejoin(h.Site))
			}
			continue
		}
		if n.LeftBehind && h.Reason != "quarantined" { // judgeSuperseded reports it.
			continue
		}
		r.Serves, r.Writes = r.Serves || h.CanServeCrypto, r.Writes || h.CanWrite
		running[h.Version] = true
		// A node that has heard no leader since its start has not applied the level in its log.
		if h.Level != nil && h.LagSeconds >= 0 && (r.Level == nil || h.Leader) {
			r.Level = h.Level
		}
		if h.Leader {
			leading[h.Name] = true
		}
		switch {
		case h.Reason == partition.Check: // It needs a restart before it is worth unsealing.
			r.Warn(partition, h.Name)
			if h.SealedBy != "" {
				r.judgeSealed(n)
			}
		case h.Sealed && h.Initialized:
			r.judgeSealed(n)
		case isCutOff(h) && h.Reason == string(kms.CodeNoQuorum): // judgeCutOff reports it.
		case h.Reason == string(kms.CodeNotInitialized):
			r.judgeEmptyNode(h)
		case h.Reason != "":
			r.Warn(reasonKind(h.Reason), h.Name)
		}
		r.judgeWarnings(h)
		if h.ListsNoPeers {
			r.Warn(noPeers, h.Name)
		}
		if h.AppliedIndex+maxLagEntries < newest && !h.CutOff {
			r.Warn(behind, h.Name, newest-h.AppliedIndex)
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
	r.Leader = strings.Join(slices.Sorted(maps.Keys(leading)), ", ")
	if len(leading) > 1 && r.HasSites() {
		r.Warn(siteLeaders, r.Leader, sitename.Rejoin(r.anySite()))
	} else if len(leading) > 1 {
		r.Warn(leaders, r.Leader)
	}
	if len(running) > 1 {
		r.Warn(versions, strings.Join(slices.Sorted(maps.Keys(running)), ", "))
	}
	r.JudgeSites(now)
	if r.Serves && !r.Writes {
		r.Warn(noWrites)
	}
	r.Writes = r.Writes && !r.Has(stalled)
	r.judgeLeaderless()
	r.adviseFormerMembers(r.membersIfAllRespond())
	// The operators of one site often cannot reach the other, whose nodes the leader vouches for.
	if r.Members > len(r.Nodes) && len(r.sites()) < 2 {
		r.Warn(fewAddresses, r.Members, text.Count(len(r.Nodes), "address"), text.Plural(len(r.Nodes), "was", "were"))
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
			r.Warn(unheard, name, whole(healthy), whole(members))
		}
	}
	if lease, ok := s.Value("lockstep_lease_remaining_seconds"); ok && n.Health.CanServeCrypto &&
		!n.Health.CutOff && lease < s.Sum("lockstep_revocation_bound_seconds")/2 {
		r.Warn(leaseEnding, name, whole(lease))
	}
	s.Each("lockstep_audit_sink_healthy", func(m *dto.Metric) {
		if Number(m) == 0 {
			r.Warn(auditSink, name, Label(m, "sink"))
		}
	})
	s.Each("lockstep_audit_missed_records_total", func(m *dto.Metric) {
		if missed := Number(m); missed > 0 && Summarize(s).Sinks == 1 {
			r.Warn(auditLost, name, Label(m, "sink"), countOf(missed, "record"))
		} else if missed > 0 {
			r.Warn(auditMissed, name, Label(m, "sink"), countOf(missed, "record"))
		}
	})
	s.Each("lockstep_audit_sink_trouble", func(m *dto.Metric) {
		if sink := Label(m, "sink"); Number(m) == 1 && s.Sum("lockstep_audit_sink_healthy", "sink", sink) == 1 {
			r.Warn(auditFiles, name, sink)
		}
	})
	s.Each("lockstep_disk_free_bytes", func(m *dto.Metric) {
		free, dir := Number(m), Label(m, "directory")
		if size := s.Sum("lockstep_disk_size_bytes", "directory", dir); LowSpace(free, size) {
			r.Warn(space, name, Tenths(free/1e9), dir)
		}
	})
	s.Each("lockstep_disk_remaining_seconds", func(m *dto.Metric) {
		if days := Number(m) / day.Seconds(); days < diskProblemDays {
			r.Warn(spaceEnding, name, Label(m, "directory"), Tenths(days))
		}
	})
	s.Each("lockstep_certificate_not_after_timestamp_seconds", func(m *dto.Metric) {
		left := time.Unix(int64(Number(m)), 0).Sub(now)
		// A node that warns of one expiring certificate warns of all of them.
		if left < certificateProblem && !HasWarning(n.Health, wire.WarningCertificateExpiry) {
			r.Warn(certificate, name, Label(m, "certificate"), countOf(left.Hours()/24, "day"))
		}
	})
	s.Each("lockstep_scheduler_overdue_seconds", func(m *dto.Metric) {
		if late := time.Duration(Number(m)) * time.Second; late > time.Hour && n.Health.Leader {
			r.Warn(overdue, Label(m, "event"), late)
		}
	})
	r.judgeKeys(n, now)
	if broken := s.Sum("lockstep_unreadable_records"); broken > 0 {
		r.Warn(unreadable, name, countOf(broken, "record"))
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
			r.Warn(votingReplica, m.Name)
		case m.Voter, m.Replica, m.Standby:
		case m.Demoted:
			r.Warn(noVote, m.Name)
		default:
			r.Warn(joining, m.Name)
		}
	}
	b := FaultTolerance(members, "")
	switch tolerance := strings.TrimSuffix(b.String(), "."); {
	case r.Sites != nil && r.Sites.Leader == "": // A site that is cut off cannot tell whether the voters take changes.
	case b.MayFail < 0:
		r.Warn(noMajority, tolerance)
	case b.MayFail == 0:
		r.Warn(bearing, tolerance)
	}
	return &b
}

// countOf rounds the value of a metric, and adds its noun.
func countOf(value float64, noun string) string { return text.Count(int64(math.Round(value)), noun) }

func whole(value float64) string { return fmt.Sprintf("%.0f", value) }

// Tenths formats a number with one decimal.
func Tenths(value float64) string { return fmt.Sprintf("%.1f", value) }

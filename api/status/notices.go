package status

import (
	"math"
	"slices"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/lockstep-kms/lockstep/kms"
)

// A notice is a reminder that precedes a problem, for operators who look only now and then.
const (
	diskNoticeDays      = 30
	diskProblemDays     = 7
	certificateReminder = 90 * day
	certificateProblem  = 30 * day
	longValidity        = 367 * day // more than a leap year with a backdated start
)

// needsNotice is false for short-lived certificates, which a program usually renews shortly before they expire.
func needsNotice(unixStart float64, end, now time.Time) bool {
	left := end.Sub(now)
	return left >= certificateProblem && left <= certificateReminder &&
		end.Sub(time.Unix(int64(unixStart), 0)) >= longValidity
}

func (r *Report) judgeNotices(n *Reported, now time.Time) {
	s, name := n.Sample, n.Health.Name
	s.Each("lockstep_disk_sustained_remaining_seconds", func(m *dto.Metric) {
		days, dir := Number(m)/day.Seconds(), Label(m, "directory")
		reported := s.Sum("lockstep_disk_remaining_seconds", "directory", dir) < diskProblemDays*day.Seconds()
		if days <= diskNoticeDays && !reported {
			r.Warn(spaceNotice, name, dir, countOf(days, "day"))
		}
	})
	s.Each("lockstep_certificate_not_before_timestamp_seconds", func(m *dto.Metric) {
		which := Label(m, "certificate")
		end := time.Unix(int64(s.Sum("lockstep_certificate_not_after_timestamp_seconds", "certificate", which)), 0)
		if needsNotice(Number(m), end, now) {
			r.Warn(certificateNotice, name, which, end.UTC().Format(time.DateOnly))
		}
	})
}

// skipGrowth names the nodes that cannot give notice of a full disk yet.
func (r *Report) skipGrowth() {
	from := len(r.Unchecked)
	r.SkipNodes(func(n *Reported) (subject, reason string) {
		if left, _ := n.Sample.Value("lockstep_disk_sustained_remaining_seconds"); math.IsNaN(left) {
			return "disk growth", "the 30-day estimate needs six hours of uptime"
		}
		return "", ""
	})
	r.tagSkipped(from, TopicGrowth)
}

// JudgeCollected takes the findings about disks and certificates from the cluster status, for the nodes whose metrics
// the caller could not read. Except for a lack of inodes they are reminders, so that a script without a metrics token
// keeps its exit status. It also takes the faults that make a restart dangerous, for the nodes that were not queried.
// Call it after Judge.
func (r *Report) JudgeCollected(a *kms.ClusterStatusAnswer) {
	all := collected(a)
	r.collectBackupAhead(all)
	before := Report{Nodes: r.Nodes}
	before.SkipNodes((*Reported).gap)
	r.Unchecked = slices.DeleteFunc(r.Unchecked, func(s string) bool { return slices.Contains(before.Unchecked, s) })
	measured := map[string]bool{}
	for _, n := range r.Nodes {
		for i, s := range a.Nodes {
			if n.Health == nil || n.Health.Name != s.Member.Name {
				continue
			}
			measured[n.Health.Name] = n.Sample != nil
			if n.Sample == nil && s.Reported {
				n.Collected = &a.Nodes[i]
			}
		}
	}
	r.SkipNodes((*Reported).gap)
	if len(r.GrowthGaps()) == 0 {
		r.collectSkipped(a, TopicGrowth)
	}
	for _, f := range all {
		if (f.is(spaceNotice, certificateNotice, kmipNotice, inodes, inodesNotice) && !measured[f.Subject]) ||
			(f.is(peerNetwork, dataDirMissing, stalled, restarting) && r.nodeNamed(f.Subject) == nil) ||
			f.is(materialExpiry) {
			r.warnOnce(f)
		}
	}
	r.Writes = r.Writes && !r.Has(stalled)
}

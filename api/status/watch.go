package status

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
)

// Watch collects one node's data for GetClusterStatus and evaluates the reports of all members. It is safe for
// concurrent use.
type Watch struct {
	// Limits measures the limits on this node. It is optional, and must be set before the first use.
	Limits func() []kms.LimitUsage
	// FailedHandshakes returns their latest sources on this node. It is optional too.
	FailedHandshakes func() []kms.FailedHandshake
	// Settings has those that should be the same on all nodes. It is optional too.
	Settings map[string]string
	// Partitions returns the node's partition, and any other that stored policies name. It is optional too.
	Partitions func() (own, foreign string)

	health func() wire.HealthAnswer
	gather func() []*dto.MetricFamily
	now    func() time.Time

	mu      sync.Mutex
	totals  callCounts            // guarded by mu: totals since the node started, as of the last reading
	minutes map[int64]*callCounts // guarded by mu: the last hour, by Unix minute
}

// NewWatch returns a Watch that reads the node's health, metrics and clock through the given functions.
func NewWatch(health func() wire.HealthAnswer, gather func() []*dto.MetricFamily, now func() time.Time) *Watch {
	return &Watch{health: health, gather: gather, now: now, minutes: map[int64]*callCounts{}}
}

// nodeReport is the status report that a node sends to another node.
type nodeReport struct {
	Health  wire.HealthAnswer     `cbor:"1,keyasint"`
	Metrics []byte                `cbor:"2,keyasint"` // the metrics that Judge needs, in the Prometheus text format
	Minutes map[int64]*callCounts `cbor:"3,keyasint"`

	FailedHandshakes []kms.FailedHandshake `cbor:"4,keyasint,omitempty"`
	Settings         map[string]string     `cbor:"5,keyasint,omitempty"`
}

var reportedCounters = []string{"lockstep_audit_missed_records_total", "lockstep_connections_evicted_total",
	"lockstep_connections_refused_total"}

// Report returns this node's encoded status report.
func (w *Watch) Report() ([]byte, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var text bytes.Buffer
	for name, f := range w.takeSample(w.now()).families {
		isGauge := strings.HasPrefix(name, "lockstep_") && f.GetType() == dto.MetricType_GAUGE
		if isGauge || slices.Contains(reportedCounters, name) {
			if _, err := expfmt.MetricFamilyToText(&text, &dto.MetricFamily{Name: f.Name, Type: f.Type, Metric: f.Metric}); err != nil {
				return nil, err
			}
		}
	}
	report := nodeReport{Health: w.health(), Metrics: text.Bytes(), Minutes: w.minutes, Settings: w.Settings}
	if w.FailedHandshakes != nil {
		report.FailedHandshakes = w.FailedHandshakes()
	}
	return reportEncoding.Marshal(report)
}

// reportEncoding keeps fractions of a second. Its options are valid, so there is no error.
var reportEncoding, _ = cbor.EncOptions{Time: cbor.TimeRFC3339Nano}.EncMode()

// Judge evaluates the status of the cluster from the members' encoded reports. For a member without a readable report,
// it uses the entry in members, which holds what the leader knows about that member.
func (w *Watch) Judge(members []kms.Member, sites *kms.SitesAnswer, reports [][]byte) *kms.ClusterStatusAnswer {
	now, byName := w.now(), map[string]*nodeReport{}
	for _, raw := range reports {
		if own := new(nodeReport); cbor.Unmarshal(raw, own) == nil {
			byName[own.Health.Name] = own
		}
	}
	r, a := new(Report), &kms.ClusterStatusAnswer{Minutes: lastHour(byName, now)}
	if sites != nil && len(sites.Sites) > 0 {
		r.Sites = sites
	}
	if HasNamedSites(sites) {
		a.Sites = sites
	}
	for _, m := range members {
		n := &Reported{Node: Node{Addr: m.Name}}
		switch own := byName[m.Name]; {
		case own != nil:
			n.Health = &own.Health
			n.Sample, _ = Parse(own.Metrics, now) // If the metrics do not parse, only the health is evaluated.
			m.Sealed, m.AppliedIndex, m.Reason = own.Health.Sealed, own.Health.AppliedIndex, cmp.Or(own.Health.Reason, m.Reason)
			if own.Health.CutOff { // No leader vouches for it.
				m.Healthy = own.Health.CanServeCrypto
				m.Reason = "cut off; serves for " + Span(own.Health.ServesForSeconds)
			}
		case m.Healthy && (m.Sealed || m.Version != w.health().Version):
			// A sealed member, or a member with another version, cannot read the request for its report. The missing
			// report therefore does not mean that the member is down.
			n.Health = &wire.HealthAnswer{Name: m.Name, Initialized: true, Sealed: m.Sealed, Leader: m.Leader, Version: m.Version, AppliedIndex: m.AppliedIndex}
			n.SampleError = "a node that is sealed or runs another version sends no report"
		default:
			m.Healthy, n.Error = false, "the node did not report in time"
			if m.Reason != "" && !m.Silent {
				n.Error = m.Reason
			}
		}
		r.Nodes, a.Nodes = append(r.Nodes, n), append(a.Nodes, n.status(m))
	}
	r.Judge(now)
	r.judgePeers(members) // This node gets no report from a member that it cannot reach.
	for i, m := range members {
		if own := byName[m.Name]; own != nil {
			a.Nodes[i].FailedHandshakes = own.FailedHandshakes
			r.judgeThrottling(m.Name, own.Minutes, now)
		}
	}
	r.judgeSettings(members, byName)
	if w.Partitions != nil {
		if own, foreign := w.Partitions(); foreign != "" {
			r.Warn(foreignARNs, foreign, own)
		}
	}
	if w.Limits != nil {
		a.Limits = w.Limits()
		r.JudgeLimits(a.Limits)
	}
	judged := make([]kms.Member, len(a.Nodes))
	for i, n := range a.Nodes {
		judged[i] = n.Member
	}
	a.MayFail = r.JudgeMembers(judged).MayFail
	a.Serves, a.Writes, a.Keys, a.Level, a.Backup = r.Serves, r.Writes, r.Keys, r.Level, r.Backup
	a.Findings, a.Approvals = Render(r.Findings), r.Approvals
	for i, f := range r.Findings {
		a.Findings[i].Node, a.Findings[i].Certificate = f.Subject, f.is(certificate, expired)
	}
	a.Unchecked, a.UncheckedTopics = r.Unchecked, r.topics
	return a
}

func (n *Reported) status(m kms.Member) kms.NodeStatus {
	told := Summarize(n.Sample)
	if told == nil {
		return kms.NodeStatus{Member: m, LagSeconds: -1}
	}
	s := kms.NodeStatus{Member: m, Reported: true, LagSeconds: n.Health.LagSeconds, Audit: told.Audit()}
	s.Connections = n.Sample.Connections()
	if told.hasDiskEstimate {
		s.DiskLasts = told.DaysLeft()
	}
	n.Sample.Each("lockstep_certificate_not_after_timestamp_seconds", func(m *dto.Metric) {
		s.Certificates = append(s.Certificates, kms.NodeCertificate{Name: Label(m, "certificate"), NotAfter: time.Unix(int64(Number(m)), 0).UTC()})
	})
	return s
}

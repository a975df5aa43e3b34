package statuscmd

import (
	"math"
	"net"
	"net/url"
	"slices"
	"strings"

	dto "github.com/prometheus/client_model/go"

	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/kms"
)

const (
	// maxClockOffset is far more than a synchronized clock is off, and well below the 10 s at which a node objects.
	maxClockOffset = 2 // seconds
	minOpenFiles   = 16384
)

// nodeChecks are the items of docs/deploy/checklist.md that a node's metrics answer.
var nodeChecks = []struct {
	kind   *status.Kind
	metric string
	fails  func(*status.Sample) bool
}{
	{status.TimeSync, "lockstep_clock_offset_seconds",
		func(s *status.Sample) bool { return math.Abs(s.Sum("lockstep_clock_offset_seconds")) > maxClockOffset }},
	{status.Swap, "lockstep_memory_swap_bytes",
		func(s *status.Sample) bool { return s.Sum("lockstep_memory_swap_bytes") > 0 }},
	{status.NoMemoryLimit, "lockstep_memory_limit_bytes",
		func(s *status.Sample) bool {
			limit, ok := s.Value("lockstep_memory_limit_bytes")
			return ok && limit == 0
		}},
	{status.OpenFiles, "process_max_fds",
		func(s *status.Sample) bool {
			limit, ok := s.Value("process_max_fds")
			return ok && limit < minOpenFiles
		}},
	{status.NoAuditCopy, "lockstep_audit_sink_healthy",
		func(s *status.Sample) bool {
			sinks, files := 0, 0
			s.Each("lockstep_audit_sink_healthy", func(m *dto.Metric) {
				if sinks++; strings.HasPrefix(status.Label(m, "sink"), "file:") {
					files++
				}
			})
			return sinks > 0 && files == sinks
		}},
}

// judgeChecklist adds the items of the production checklist that the cluster is seen to miss.
func judgeChecklist(r *status.Report, members []kms.Member) {
	if members == nil {
		r.Skip("whether voters share a machine", "the member list is unavailable")
	} else if names := votersOnOneMachine(members); len(names) > 0 {
		r.Warn(status.SharedMachine, strings.Join(names, ", "))
	}
	for _, c := range nodeChecks {
		var names []string
		for _, n := range r.Nodes {
			if n.Health != nil && c.fails(n.Sample) {
				names = append(names, n.Health.Name)
			}
		}
		if len(names) > 0 {
			r.Warn(c.kind, strings.Join(names, ", "))
		}
	}
	r.SkipNodes(checklistGap)
	var unscheduled []string
	noSpare := false
	for _, n := range r.Nodes {
		if n.Health == nil {
			continue
		}
		if n.Health.Backup == nil {
			unscheduled = append(unscheduled, n.Health.Name)
		}
		if s := n.SealStatus; s != nil && s.Shares > 0 && s.Threshold == s.Shares {
			noSpare = true
		}
	}
	if len(unscheduled) > 0 {
		r.Warn(status.NoBackupSchedule, strings.Join(unscheduled, ", "))
	}
	if noSpare {
		r.Warn(status.NoSpareShares)
	}
}

// checklistGap returns the items of nodeChecks whose metric a node lacks.
func checklistGap(n *status.Reported) (subject, reason string) {
	var missing []string
	for _, c := range nodeChecks {
		if _, ok := n.Sample.Value(c.metric); !ok && n.Health != nil {
			missing = append(missing, strings.ReplaceAll(c.kind.Check, "_", " "))
		}
	}
	return strings.Join(missing, ", "), "the metrics for these checklist items are unavailable"
}

// votersOnOneMachine returns the voters whose address is on loopback, or has the same host as another voter's. Voters
// with the very same address are not counted, because that address is a load balancer's.
func votersOnOneMachine(members []kms.Member) (names []string) {
	machine := func(m kms.Member) string {
		u, err := url.Parse(m.APIAddr)
		switch {
		case err != nil || !m.Voter:
			return ""
		case u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback():
			return "localhost"
		}
		return u.Hostname()
	}
	for _, m := range members {
		if slices.ContainsFunc(members, func(other kms.Member) bool {
			return other.APIAddr != m.APIAddr && machine(m) != "" && machine(other) == machine(m)
		}) {
			names = append(names, m.Name)
		}
	}
	return names
}

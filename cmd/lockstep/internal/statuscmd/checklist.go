package statuscmd

import (
	"fmt"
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
	check, metric, text, advice string
	fails                       func(*status.Sample) bool
}{
	{"time_sync", "lockstep_clock_offset_seconds",
		"the clock differs from the other nodes by over 2 s", "enable time synchronization, for example with chrony",
		func(s *status.Sample) bool { return math.Abs(s.Sum("lockstep_clock_offset_seconds")) > maxClockOffset }},
	{"swap", "lockstep_memory_swap_bytes",
		"keys may be swapped to disk", "turn swap off, or encrypt it",
		func(s *status.Sample) bool { return s.Sum("lockstep_memory_swap_bytes") > 0 }},
	{"memory_limit", "lockstep_memory_limit_bytes",
		"there is no memory limit",
		"set one, such as MemoryMax= in systemd: the node then sheds load instead of being killed",
		func(s *status.Sample) bool {
			limit, ok := s.Value("lockstep_memory_limit_bytes")
			return ok && limit == 0
		}},
	{"open_files", "process_max_fds",
		"the open file limit is too low", fmt.Sprintf("allow at least %d (LimitNOFILE=)", minOpenFiles),
		func(s *status.Sample) bool {
			limit, ok := s.Value("process_max_fds")
			return ok && limit < minOpenFiles
		}},
	{"audit_copy", "lockstep_audit_sink_healthy",
		"the audit log goes to files only",
		"send a copy to another machine with audit.sinks or a log shipper",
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

// missedChecks returns the items of the production checklist that the cluster is seen to miss. None of them keeps a
// cluster from working today, so they are kept apart from the findings.
func missedChecks(r *status.Report, members []kms.Member) []kms.Finding {
	open := []kms.Finding{}
	add := func(check, text, advice string) {
		open = append(open, kms.Finding{Check: check, Text: text, Advice: advice})
	}
	if members == nil {
		r.Skip("whether voters share a machine", "the member list is unavailable")
	} else if names := votersOnOneMachine(members); len(names) > 0 {
		add("machines", "voters share a machine: "+strings.Join(names, ", "), "run each voter on a separate machine")
	}
	for _, c := range nodeChecks {
		var names []string
		for _, n := range r.Nodes {
			if n.Health != nil && c.fails(n.Sample) {
				names = append(names, n.Health.Name)
			}
		}
		if len(names) > 0 {
			add(c.check, strings.Join(names, ", ")+": "+c.text, c.advice)
		}
	}
	r.SkipNodes(checklistGap)
	var unscheduled []string
	var seal *kms.Finding
	for _, n := range r.Nodes {
		if n.Health == nil {
			continue
		}
		if n.Health.Backup == nil {
			unscheduled = append(unscheduled, n.Health.Name)
		}
		if s := n.SealStatus; s != nil && s.Shares > 0 && s.Threshold == s.Shares {
			seal = &kms.Finding{Check: "spare_shares",
				Text:   "unsealing needs every key share, so losing one loses all keys",
				Advice: "create more shares than the threshold: 'lockstep operator rekey --shares 5 --threshold 3'"}
		}
	}
	if len(unscheduled) > 0 {
		add("backup_schedule", strings.Join(unscheduled, ", ")+": no backups are scheduled",
			"set backup.schedule and backup.to on every node")
	}
	if seal != nil {
		open = append(open, *seal)
	}
	return open
}

// checklistGap returns the items of nodeChecks whose metric a node lacks.
func checklistGap(n *status.Reported) (subject, reason string) {
	var missing []string
	for _, c := range nodeChecks {
		if _, ok := n.Sample.Value(c.metric); !ok && n.Health != nil {
			missing = append(missing, strings.ReplaceAll(c.check, "_", " "))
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

package status

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
)

// metricGroups lists what Judge reads from a node's metrics. A node that reports on the subject always has the metric,
// so its absence tells "unknown" from "no problem".
var metricGroups = []struct{ subject, metric string }{
	{"disks", "lockstep_disk_free_bytes"},
	{"memory", "lockstep_memory_used_bytes"},
	{"audit sinks", "lockstep_audit_sink_healthy"},
	{"certificates", "lockstep_certificate_not_after_timestamp_seconds"},
	{"keys", "lockstep_unreadable_records"},
	{"limits", "lockstep_limit_used_ratio"},
}

// Skip records that something could not be checked.
func (r *Report) Skip(subject, reason string) { r.Unchecked = append(r.Unchecked, subject+": "+reason) }

// The topics of those entries of Unchecked that programs select.
const (
	topicSettings = "settings"
	TopicGrowth   = "disk_growth" // It ends by itself.
)

// tagSkipped gives a topic to the entries of Unchecked from an index on.
func (r *Report) tagSkipped(from int, topic string) {
	for _, gap := range r.Unchecked[from:] {
		if r.topics == nil {
			r.topics = map[string]string{}
		}
		r.topics[gap] = topic
	}
}

// collectSkipped copies the entries of a cluster status's Unchecked that have a topic.
func (r *Report) collectSkipped(a *kms.ClusterStatusAnswer, topic string) {
	from := len(r.Unchecked)
	for _, gap := range a.Unchecked {
		if a.UncheckedTopics[gap] == topic {
			r.Unchecked = append(r.Unchecked, gap)
		}
	}
	r.tagSkipped(from, topic)
}

// GrowthGaps returns the entries of Unchecked that are about disk growth.
func (r *Report) GrowthGaps() []string {
	return slices.DeleteFunc(slices.Clone(r.Unchecked), func(gap string) bool { return r.topics[gap] != TopicGrowth })
}

// SkipNodes calls Skip for the nodes for which gap returns a subject. Nodes with the same gap share an entry.
func (r *Report) SkipNodes(gap func(*Reported) (subject, reason string)) {
	names := map[string][]string{}
	for _, n := range r.Nodes {
		name := n.Addr
		if n.Health != nil {
			name = n.Health.Name
		}
		if subject, reason := gap(n); subject != "" {
			names[subject+": "+reason] = append(names[subject+": "+reason], name)
		}
	}
	for _, text := range slices.Sorted(maps.Keys(names)) {
		r.Skip(strings.Join(names[text], ", "), text)
	}
}

// gap returns what Judge cannot check on a node, and why.
func (n *Reported) gap() (subject, reason string) {
	var missing []string
	for _, g := range metricGroups {
		collected := n.Collected != nil && (g.subject == "disks" || g.subject == "certificates")
		if _, ok := n.Sample.Value(g.metric); !ok && !collected {
			missing = append(missing, g.subject)
		}
	}
	subject = strings.Join(missing, ", ")
	switch h := n.Health; {
	case h == nil || n.LeftBehind || IsQuarantined(h):
		return "all node checks", n.State()
	case n.Sample == nil:
		return subject, cmp.Or(n.SampleError, "no metrics were received")
	case h.Sealed:
		return subject, "the node is sealed"
	}
	return subject, "the node (version " + n.Health.Version + ") does not report them"
}

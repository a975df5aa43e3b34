package status

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
)

// A cause is a topic that explains findings of other topics. The texts of its details are appended to its own. Its
// symptoms are left out: those that outlast the cause appear once it is fixed.
type cause struct {
	topic             string
	details, symptoms []string
}

var (
	quorumSymptoms = []string{"needed", "unwell", "unheard", "bearing", "sealed", "no_lease", "no_quorum", "behind",
		"not_joined", "told:not_joined"}
	auditSymptoms = []string{"audit_files", "no_quorum", "unheard", "bearing"}
	joinDetails   = []string{"told:membership", "told:not_joined", "told:receiving_snapshot"}
)

// causes is in the order in which an operator should act. Topics that are not listed come at the empty one.
var causes = []cause{
	{topic: dataDirMissing}, // Other advice may include a restart.
	{twoClusters, nil, []string{"leaders", "site_leaders", "unheard", "behind", "bearing", "sealed"}},
	// While a node cannot be queried or cannot write, a failover would be premature.
	{topic: "wrong_host"},
	{topic: "expired"},
	{topic: "unknown_ca"},
	{topic: "proxy"},
	{"disk", []string{"space"}, []string{"no_quorum", "no_lease", "unheard", "bearing", "behind", "disconnected"}},
	{"audit_blocked", []string{"audit_sink", "space"}, auditSymptoms},
	{"digest_split", []string{"told:digest_split"}, []string{"no_quorum"}},
	{"emptied", nil, append([]string{"told:membership"}, quorumSymptoms...)},
	{isolated, []string{peerNetwork}, []string{sealedAndIsolated, "disconnected", "unwell", "unheard", "bearing",
		"no_lease", "no_quorum", "behind"}},
	{"site_no_leader", nil, quorumSymptoms},
	{"no_leader", nil, quorumSymptoms},
	{"own_cluster", []string{"bearing"}, []string{"leaders", "site_leaders", "unheard", "behind"}},
	{"not_joined", joinDetails, []string{"unheard"}},
	{"not_initialized", joinDetails, nil},
	{"site_empty", joinDetails, nil},
	{topic: "told:membership"},
	{"disconnected", nil, quorumSymptoms},
	{topic: "not_restored"},
	{topic: "site_alone"},
	{topic: "all_empty"},
	{topic: "sealed"},
	{peerNetwork, nil, []string{"audit_unreadable"}},
	{"left_behind", []string{"superseded", "unfenced", "unmerged", "bearing"},
		[]string{"former_address", "told:schedule_held", "switching"}},
	{topic: "superseded"},
	{topic: "quarantined"},
	{"unreachable", []string{"bearing"}, []string{"unheard"}},
	{"unwell", []string{"bearing"}, []string{"unheard"}},
	{"needed", []string{"bearing"}, []string{"unheard"}},
	{topic: "no_member"},
	{"no_vote", []string{"bearing"}, nil},
	{"joining", []string{"bearing"}, nil},
	{topic: "unmerged"},
	{topic: BackupAhead},
	{topic: ""},
	// A release resumes deletions, so every other problem comes first.
	{"backup_held", []string{"told:schedule_held"}, nil},
	{topic: "told:schedule_held"},
	{topic: connectionsFull},
	{topic: "audit_missed"},
	{topic: "audit_lost"},
}

// topic says what a finding is about. It is finer than the check, whose names must stay as they are.
func (r *Report) topic(f kms.Finding) string { return cmp.Or(r.topics[f.Text], f.Check) }

func (r *Report) setLastTopic(topic string) { r.setTopic(r.Findings[len(r.Findings)-1], topic) }

func (r *Report) setTopic(f kms.Finding, topic string) {
	if r.topics == nil {
		r.topics = map[string]string{}
	}
	r.topics[f.Text] = topic
}

// Causes reduces findings to one for each cause. The first is the operator's next step.
func (r *Report) Causes(findings []kms.Finding) (all []kms.Finding) {
	rank := func(f kms.Finding) int {
		if i := slices.IndexFunc(causes, func(c cause) bool { return c.topic == r.topic(f) }); i >= 0 {
			return i
		}
		return slices.IndexFunc(causes, func(c cause) bool { return c.topic == "" })
	}
	rest := slices.Clone(findings)
	slices.SortStableFunc(rest, func(a, b kms.Finding) int { return rank(a) - rank(b) })
	for len(rest) > 0 {
		first, c := rest[0], causes[rank(rest[0])]
		var texts []string
		rest = slices.DeleteFunc(rest, func(f kms.Finding) bool {
			topic := r.topic(f)
			if topic == r.topic(first) && f.Advice == first.Advice || slices.Contains(c.details, topic) {
				texts = append(texts, plainText(f))
				return true
			}
			return slices.Contains(c.symptoms, topic)
		})
		first.Text = joinTexts(texts)
		if c.topic == "told:schedule_held" {
			first.Advice = Advice["schedule_held"]
		}
		all = append(all, first)
	}
	return all
}

// reasonTexts explains the reasons in a health response. The findings keep the codes, for scripts.
var reasonTexts = map[string]string{
	"audit_blocked":   "the audit log cannot be written",
	"clock":           "the clock differs from the cluster's time",
	"digest_split":    "the nodes' data has diverged",
	"disk":            "the data disk is full, stalled or failing",
	"no_lease":        "not serving requests, because no leader has renewed the lease",
	"no_quorum":       "not accepting writes, because there is no quorum",
	"not_initialized": "not initialized (no cluster data)",
	"seal_config":     "the seal configuration cannot be read",
	"sealed":          "sealed, and not serving requests",
	"stopping":        "shutting down",
}

func plainText(f kms.Finding) string {
	for _, separator := range []string{": ", " is "} {
		if node, ok := strings.CutSuffix(f.Text, separator+f.Check); ok && reasonTexts[f.Check] != "" {
			return node + ": " + reasonTexts[f.Check]
		}
	}
	return f.Text
}

// notResponding matches the parts of a connection error that repeat the address.
var notResponding = regexp.MustCompile(` is not responding: (Get "\S+": )?(dial tcp \S+: )?`)

// joinTexts joins the texts of findings, and gives a message that several nodes report only once.
func joinTexts(texts []string) string {
	var messages []string
	nodes := map[string][]string{}
	for _, text := range texts {
		text = notResponding.ReplaceAllString(text, ": not responding: ")
		if node, message, ok := strings.Cut(text, ": "); ok && !strings.Contains(node, " ") {
			text, nodes[message] = message, append(nodes[message], node)
		}
		if !slices.Contains(messages, text) {
			messages = append(messages, text)
		}
	}
	for i, message := range messages {
		if names := nodes[message]; names != nil {
			messages[i] = strings.Join(names, ", ") + ": " + message
		}
	}
	return strings.Join(messages, "; ")
}

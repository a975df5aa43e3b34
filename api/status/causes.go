package status

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
)

// A cause is a kind that explains findings of other kinds. The texts of its details are appended to its own. Its
// symptoms are left out: those that outlast the cause appear once it is fixed.
type cause struct {
	topic             *Kind
	details, symptoms []*Kind
}

var (
	quorumSymptoms = []*Kind{needed, unwell, unheard, bearing, sealedReason, noLease, noQuorum, behind,
		notJoined, toldNotJoined}
	auditSymptoms = []*Kind{auditFiles, noQuorum, unheard, bearing}
	joinDetails   = []*Kind{toldMembership, toldNotJoined, toldReceiving}
)

// causes is in the order in which an operator should act. Kinds that are not listed come at nil.
var causes = []cause{
	{topic: dataDirMissing}, // Other advice may include a restart.
	{twoClusters, nil, []*Kind{leaders, siteLeaders, unheard, behind, bearing, sealedReason}},
	// While a node cannot be queried or cannot write, a failover would be premature.
	{otherNode, []*Kind{peerNetwork, isolated}, []*Kind{unheard}},
	{topic: wrongHost},
	{topic: expired},
	{topic: unknownCA},
	{topic: proxy},
	{inodes, []*Kind{disk, auditBlocked}, append([]*Kind{auditSink, auditDegraded, AuditUnreadable}, auditSymptoms...)},
	{disk, []*Kind{space}, []*Kind{noQuorum, noLease, unheard, bearing, behind, disconnected}},
	{auditBlocked, []*Kind{auditSink, auditDegraded, space}, auditSymptoms},
	{digestSplit, []*Kind{toldDigestSplit}, []*Kind{noQuorum}},
	{partition, []*Kind{toldPartition}, []*Kind{unheard, bearing, noMajority, joining}},
	{oldPeer, nil, []*Kind{versions}}, // Unsealing or reconnecting that node would not help.
	{emptied, nil, append([]*Kind{toldMembership}, quorumSymptoms...)},
	{stalled, []*Kind{peerNetwork, isolated}, []*Kind{QuorumMissed, AuditUnreadable, noQuorum, noLease, behind, unheard,
		bearing}},
	{isolated, []*Kind{peerNetwork}, []*Kind{sealedAndIsolated, disconnected, unwell, unheard, bearing,
		noLease, noQuorum, behind}},
	{siteNoLeader, nil, quorumSymptoms},
	{noLeader, nil, quorumSymptoms},
	{ownCluster, []*Kind{bearing}, []*Kind{leaders, siteLeaders, unheard, behind}},
	{notJoined, joinDetails, []*Kind{unheard}},
	{notInitialized, joinDetails, nil},
	{siteEmpty, joinDetails, nil},
	{explained, []*Kind{toldMembership}, quorumSymptoms},
	{topic: toldMembership},
	{disconnected, nil, quorumSymptoms},
	{topic: notRestored},
	{topic: siteAlone},
	{topic: allEmpty},
	{topic: sealedOnPurpose},
	{restarting, nil, []*Kind{unheard, bearing, behind, noLease}},
	{topic: sealedByDamage},
	{topic: sealedReason},
	{peerNetwork, nil, []*Kind{AuditUnreadable}},
	{leftBehind, []*Kind{superseded, unfenced, Unmerged, bearing},
		[]*Kind{formerAddress, scheduleHeld, switching}},
	{topic: superseded},
	{topic: quarantined},
	{unreachable, []*Kind{bearing}, []*Kind{unheard}},
	{unwell, []*Kind{bearing}, []*Kind{unheard}},
	{needed, []*Kind{bearing}, []*Kind{unheard}},
	{topic: noMember},
	{noVote, []*Kind{bearing}, nil},
	{joining, []*Kind{bearing}, nil},
	{topic: Unmerged},
	{topic: backupAhead},
	{topic: RekeyUnfinished},
	{topic: nil},
	// A release resumes deletions, so every other problem comes first.
	{backupHeld, []*Kind{scheduleHeld}, nil},
	{topic: scheduleHeld},
	{topic: connectionsFull},
	{topic: auditMissed},
	{topic: auditLost},
}

// Step is one cause with its advice.
type Step struct {
	kms.Finding
	Reminder bool
}

// Steps returns one step for each cause, the most urgent first and the reminders last. A backup that is ahead ranks
// among the problems, because it must be merged before held deletions are released.
func Steps(findings []Finding) []Step {
	isLater := func(f Finding) bool { return f.Kind.Severity == Reminder && !isBackupAhead(f) }
	urgent := slices.DeleteFunc(slices.Clone(findings), isLater)
	later := slices.DeleteFunc(slices.Clone(findings), func(f Finding) bool { return !isLater(f) })
	return append(reduce(urgent), reduce(later)...)
}

func rank(f Finding) int {
	if i := slices.IndexFunc(causes, func(c cause) bool { return f.is(c.topic) }); i >= 0 {
		return i
	}
	return slices.IndexFunc(causes, func(c cause) bool { return c.topic == nil })
}

func reduce(rest []Finding) (all []Step) {
	slices.SortStableFunc(rest, func(a, b Finding) int { return rank(a) - rank(b) })
	for len(rest) > 0 {
		first, c := rest[0], causes[rank(rest[0])]
		var texts []string
		rest = slices.DeleteFunc(rest, func(f Finding) bool {
			if (f.is(first.Kind.topic) && f.Advice() == first.Advice()) || f.is(c.details...) {
				texts = append(texts, plainText(f))
				return true
			}
			return f.is(c.symptoms...)
		})

		advice := first.fill(cmp.Or(first.Kind.plainAdvice, first.Kind.Advice))
		all = append(all, Step{kms.Finding{Check: first.Kind.Check, Text: joinTexts(texts), Advice: advice},
			first.Kind.Severity == Reminder})
	}
	return all
}

// repeatedAddress matches the parts of a connection error that repeat the address.
var repeatedAddress = regexp.MustCompile(`^(Get "\S+": )?(dial tcp \S+: )?`)

func plainText(f Finding) string {
	if f.Kind.plainText == "" {
		return f.Text()
	}
	f.Args = maps.Clone(f.Args)
	f.Args["error"] = repeatedAddress.ReplaceAllString(f.Args["error"], "")
	return f.fill(f.Kind.plainText)
}

// joinTexts joins the texts of findings, and gives a message that several nodes report only once.
func joinTexts(texts []string) string {
	var messages []string
	nodes := map[string][]string{}
	for _, text := range texts {
		if node, message, ok := strings.Cut(text, ": "); ok && !strings.Contains(node, " ") {
			text, nodes[message] = message, append(nodes[message], node)
		}
		if !slices.Contains(messages, text) {
			messages = append(messages, text)
		}
	}
	all := slices.Clone(messages)
	messages = slices.DeleteFunc(messages, func(m string) bool { // One node may add a cause to what the others say.
		return slices.ContainsFunc(all, func(longer string) bool { return strings.HasSuffix(longer, "; "+m) })
	})
	for i, message := range messages {
		if names := nodes[message]; names != nil {
			messages[i] = strings.Join(names, ", ") + ": " + message
		}
	}
	return strings.Join(messages, "; ")
}

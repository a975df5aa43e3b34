package status

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// clusterOf judges the nodes a, b, c and so on, whose states are the given words.
func clusterOf(states string, site *kms.Site) *Report {
	r := new(Report)
	if site != nil {
		r.Sites = &kms.SitesAnswer{Leader: "a", Sites: []kms.Site{*site}}
	}
	for i, state := range strings.Fields(states) {
		h := &wire.HealthAnswer{Name: string(rune('a' + i)), Initialized: true, Members: 3, Voters: 3, LagSeconds: -1}
		n := Node{Addr: "https://" + h.Name, Health: h}
		switch state {
		case "down":
			n.Health, n.Error = nil, "refused"
		case "moved":
			n.Health, n.Error = nil, "x509: certificate is valid for old, not "+h.Name
		case "untrusted":
			n.Health, n.Error = nil, "x509: certificate signed by unknown authority"
		case "sole":
			h.Members, h.Voters = 1, 1
			fallthrough
		case "up":
			h.LeaderName, h.CanWrite, h.CanServeCrypto = "a", true, true
		case "formed":
			h.LeaderName, h.LagSeconds = "a", 0
			fallthrough
		case "empty":
			h.Initialized, h.Reason, h.Backup = false, "not_initialized", &ceremony.BackupAnswer{Found: i}
		default:
			h.Reason, h.Sealed = state, state == "sealed"
		}
		r.Nodes = append(r.Nodes, &Reported{Node: n})
	}
	r.Judge(time.Unix(1, 0))
	return r
}

func TestRestoreAndInitNeedProofThatNoNodeHasData(t *testing.T) {
	harmful := regexp.MustCompile(`snapshot restore|restore a backup|operator init`)
	states := []string{"", "down", "up", "sealed", "quarantined", "disk", "empty", "formed"}
	for i := range 8 * 8 * 8 {
		nodes := states[i%8] + " " + states[i/8%8] + " " + states[i/64]
		want := strings.Contains(nodes, "formed") &&
			strings.NewReplacer("formed", "", "empty", "", " ", "").Replace(nodes) == ""
		if got := fmt.Sprint(clusterOf(nodes, nil).rendered()); harmful.MatchString(got) != want {
			t.Fatalf("%s: %s", nodes, got)
		}
	}
	for _, k := range Kinds {
		if harmful.MatchString(k.Advice) && k != allEmpty && k.topic != notRestored && k != siteAlone {
			t.Errorf("only judgeEmptyNode may advise a restore or init, not %s", k.Check)
		}
	}
}

func TestEmptyNodesAreCheckedBeforeARestore(t *testing.T) {
	for _, k := range []*Kind{allEmpty, notRestored} {
		if before, _, _ := strings.Cut(k.Advice, "snapshot restore"); !strings.Contains(before, "volume mounted") {
			t.Errorf("got %q, want the advice to check the volumes first", k.Advice)
		}
	}
}

func TestAnIncidentIsOneCause(t *testing.T) {
	bc := []string{"b", "c"}
	failover := &kms.Site{Name: "-", LeftBehind: bc, Unfenced: bc, Unmerged: bc}
	unmerged := &kms.Site{Name: "-", Unmerged: bc}
	saved := ceremony.NodeCopies{Node: "c", FormerStates: make([]ceremony.FormerState, 1)}
	for _, tt := range []struct {
		nodes         string
		site          *kms.Site
		c             ceremony.NodeCopies
		command, says string
	}{
		{nodes: "up up down", command: "operator unseal --cluster", says: "operator remove c'"},
		{nodes: "up up empty", command: "operator unseal --cluster", says: "joins"},
		{nodes: "up up moved", command: "cert renew FILE --ca DIR --host c", says: "peers"},
		{nodes: "up up untrusted", command: "cert renew FILE --ca DIR", says: "LOCKSTEP_CACERT"},
		{nodes: "sealed down down", command: "operator failover --unseal", says: "https://b, https://c, and wait"},
		{nodes: "no_quorum empty down", command: "operator failover --unseal", says: "https://c, and wait"},
		{nodes: "no_quorum empty empty", command: "operator failover --unseal", says: "b, c started without data"},
		{nodes: "sealed sealed down", says: "election"},
		{nodes: "down down down", says: "https://a, https://b, https://c: not responding: refused"},
		{nodes: "sole down down", site: failover, command: "operator rejoin --unseal", says: "may still serve"},
		{nodes: "sole quarantined down", site: failover, command: "operator rejoin --unseal"},
		{"up up up", unmerged, ceremony.NodeCopies{Node: "c"}, "operator rejoin --unseal --give-up b --give-up c", ""},
		{"up up up", unmerged, ceremony.NodeCopies{Node: "c", Reason: "down"}, "operator rejoin --unseal", ""},
		{"up up up", unmerged, saved, "operator rejoin --unseal", "add --give-up NAME"},
	} {
		r := clusterOf(tt.nodes, tt.site)
		r.JudgeMembers(voters("a", "b", "c"))
		r.JudgeReplaced([]ceremony.NodeCopies{{Node: "b"}, tt.c})
		got := steps(r.Of(Problem))
		_, command, _ := strings.Cut(fmt.Sprint(got), "'lockstep ")
		command, _, _ = strings.Cut(command, "'")
		if len(got) != 1 || command != tt.command || !strings.Contains(fmt.Sprint(got), tt.says) {
			t.Errorf("%s: %v", tt.nodes, got)
		}
	}
}

func TestAFailoverHidesNoOtherCause(t *testing.T) {
	r := clusterOf("up clock down down", &kms.Site{Name: "-", LeftBehind: []string{"d"}})
	if got := steps(r.Of(Problem)); checks(got) != "left_behind unreachable clock" {
		t.Error(got)
	}
}

// The sink may be a collector, and the audit disk healthy.
func TestBlockedAuditLogNamesTheSink(t *testing.T) {
	r := clusterOf("up up audit_blocked", nil)
	r.Warn(auditSink, "c", "syslog+tcp://logs:514")

	got := steps(r.Findings)[0]
	if !strings.Contains(got.Text, "syslog+tcp://logs:514") || !strings.Contains(got.Advice, "sink") {
		t.Errorf("the next step is %+v, want it to name the sink and advise repairing it", got)
	}
}

func TestCausesArePlainEnglish(t *testing.T) {
	for _, k := range slices.DeleteFunc(slices.Clone(reasons), func(k *Kind) bool { return k == quarantined }) {
		reason, want := k.Check, strings.TrimPrefix(k.plainText, "{node}: ")
		r := clusterOf("up "+reason+" "+reason, nil)
		if got := steps(r.Findings); got[0].Text != "b, c: "+want || !strings.HasSuffix(r.rendered()[0].Text, reason) {
			t.Errorf("%v from %v", got, r.rendered())
		}
	}
	r := new(Report)
	r.judgeWarnings(warnedOf(wire.WarningScheduleHeld))
	for _, want := range []string{scheduleHeld.plainAdvice, backupHeld.Advice} {
		if got := steps(r.Findings); len(got) != 1 || got[0].Advice != want {
			t.Errorf("%s: %v", want, got)
		}
		r.Warn(backupHeld)
	}
}

func TestAdviceMergesABackupBeforeResumingHeldBackups(t *testing.T) {
	got := steps([]Finding{backupHeld.With(), noPeers.With("a"), backupAhead.With("a", "file")})
	if checks(got) != "backup_ahead backup_held no_peers" {
		t.Error(got)
	}
}

package statuscmd

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

var testNow = time.Unix(1_800_000_000, 0)

// healthyMetrics is the metrics text of a healthy leader.
const healthyMetrics = `# TYPE lockstep_build_info gauge
lockstep_build_info{node="node-0"} 1
# TYPE lockstep_initialized gauge
lockstep_initialized 1
# TYPE lockstep_can_serve_crypto gauge
lockstep_can_serve_crypto 1
# TYPE lockstep_leader gauge
lockstep_leader 1
# TYPE lockstep_members gauge
lockstep_members 1
# TYPE lockstep_members_healthy gauge
lockstep_members_healthy 1
# TYPE lockstep_lease_remaining_seconds gauge
lockstep_lease_remaining_seconds 59.5
# TYPE lockstep_revocation_bound_seconds gauge
lockstep_revocation_bound_seconds 60
# TYPE lockstep_audit_sink_healthy gauge
lockstep_audit_sink_healthy{sink="file"} 1
# TYPE lockstep_audit_sink_trouble gauge
lockstep_audit_sink_trouble{sink="file"} 0
# TYPE lockstep_audit_missed_records_total counter
lockstep_audit_missed_records_total{sink="file"} 0
# TYPE lockstep_audit_queue_records gauge
lockstep_audit_queue_records{sink="file"} 2
# TYPE lockstep_disk_free_bytes gauge
lockstep_disk_free_bytes{directory="data"} 5e10
# TYPE lockstep_disk_size_bytes gauge
lockstep_disk_size_bytes{directory="data"} 1e11
# TYPE lockstep_disk_remaining_seconds gauge
lockstep_disk_remaining_seconds{directory="audit"} +Inf
lockstep_disk_remaining_seconds{directory="data"} 1e6
# TYPE lockstep_certificate_not_after_timestamp_seconds gauge
lockstep_certificate_not_after_timestamp_seconds{certificate="peer"} 1.9e9
# TYPE lockstep_scheduler_overdue_seconds gauge
lockstep_scheduler_overdue_seconds{event="RotateKey"} 3600
# TYPE lockstep_key_pending_deletion_last_request_timestamp_seconds gauge
lockstep_key_pending_deletion_last_request_timestamp_seconds{key_id="k"} 1.79999e9
# TYPE lockstep_unreadable_records gauge
lockstep_unreadable_records 0
# TYPE lockstep_old_key_records gauge
lockstep_old_key_records 7
# TYPE lockstep_keys gauge
lockstep_keys{key_spec="RSA_2048",key_state="Enabled"} 2
lockstep_keys{key_spec="SYMMETRIC_DEFAULT",key_state="Enabled"} 3
lockstep_keys{key_spec="SYMMETRIC_DEFAULT",key_state="Disabled"} 1
`

func healthyNode(name string) status.Node {
	return status.Node{Addr: "http://" + name, Health: &client.Health{Name: name, Initialized: true, CanServeCrypto: true, CanWrite: true, Leader: true, Version: "v1"},
		SealStatus: &client.SealStatus{Initialized: true, Threshold: 3}}
}

func judged(t *testing.T, text string, change func(*status.Node)) *status.Report {
	t.Helper()
	n := &status.Reported{Node: healthyNode("node-0")}
	if text != "" {
		n.Health.Backup = &ceremony.BackupAnswer{Made: &testNow} // The metrics count keys.
		n.Sample = mustParse(t, text, testNow)
		n.Metrics = status.Summarize(n.Sample)
	}
	if change != nil {
		change(&n.Node)
	}
	r := &status.Report{Nodes: []*status.Reported{n}}
	r.Judge(testNow)
	return r
}

// TestWarnings checks that a healthy cluster has no warnings, and that each problem gives one warning.
func TestWarnings(t *testing.T) {
	if r := judged(t, healthyMetrics, nil); len(texts(r)) > 0 || !r.Serves || !r.Writes || r.Leader != "node-0" ||
		r.Keys["Enabled"] != 5 || r.Keys["Disabled"] != 1 {
		t.Errorf("%+v", r)
	}
	for name, tt := range map[string]struct {
		old, new string
		change   func(*status.Node)
		want     string
	}{
		"no answer": {change: func(n *status.Node) { n.Health, n.Error = nil, "refused" },
			want: "http://node-0 is not responding: refused"},
		"sealed": {change: func(n *status.Node) { n.Health.Sealed = true }, want: "node-0 is sealed"},
		"reason": {change: func(n *status.Node) { n.Health.Reason = "clock" }, want: "node-0: clock"},
		"warned": {change: func(n *status.Node) {
			n.Health.Warnings = &[]wire.NodeWarning{
				{Code: wire.WarningCertificateExpiry, Text: "the api certificate ends"}}
		}, want: "node-0: the api certificate ends"},
		"warned once": {`"peer"} 1.9e9`, `"peer"} 1.800864e9`, func(n *status.Node) {
			n.Health.Warnings = &[]wire.NodeWarning{{Code: wire.WarningCertificateExpiry,
				Text: "the peer certificate ends"}}
		}, "node-0: the peer certificate ends"},
		"no changes": {change: func(n *status.Node) { n.Health.CanWrite = false }, want: "no node accepts writes"},
		"no backup":  {change: func(n *status.Node) { n.Health.Backup = &ceremony.BackupAnswer{OverdueSeconds: 7200} }, want: "node-0: a backup is overdue by 2h0m0s"},
		"backup fails": {change: func(n *status.Node) {
			n.Health.Backup = &ceremony.BackupAnswer{OverdueSeconds: 7200, Failure: "no space"}
		}, want: "node-0: the last backup failed: no space"},
		"provider": {change: func(n *status.Node) { n.Health.AutoUnseal = ceremony.AutoUnsealFailing },
			want: "node-0 cannot unseal automatically: its provider is failing"},
		"cycle": {change: func(n *status.Node) { n.Health.AutoUnseal = ceremony.AutoUnsealCycle },
			want: "node-0 is unsealed by another cluster, which is in turn"},
		"provider's key": {change: func(n *status.Node) { n.Health.AutoUnseal = ceremony.AutoUnsealMissing },
			want: "node-0 cannot unseal automatically: the cluster has no key for its provider"},
		"members": {"lockstep_members 1", "lockstep_members 2", nil,
			"node-0 is in contact with only 1 of 2 members"},
		"lease": {"seconds 59.5", "seconds 29", nil, "node-0 stops serving requests in 29 s"},
		"sink": {`healthy{sink="file"} 1`, `healthy{sink="file"} 0`, nil,
			"the audit sink file is not accepting records"},
		"stuck":  {`trouble{sink="file"} 0`, `trouble{sink="file"} 1`, nil, "files of the audit sink file cannot be synced, rotated, compressed or removed"},
		"missed": {`total{sink="file"} 0`, `total{sink="file"} 3`, nil, "the audit sink file has missed 3 records"},
		"disk": {`directory="data"} 5e10`, `directory="data"} 9e9`, nil,
			"9.0 GB of space is free for the data directory"},
		"disk fills": {`directory="data"} 1e6`, `directory="data"} 3e5`, nil,
			"node-0: the disk of the data directory will be full in 3.5 days at the current rate"},
		"certificate": {`"peer"} 1.9e9`, `"peer"} 1.800864e9`, nil, "the peer certificate expires in 10 days"},
		"overdue":     {`"RotateKey"} 3600`, `"RotateKey"} 7200`, nil, "RotateKey is overdue by 2h0m0s"},
		"to be deleted": {`"k"} 1.79999e9`, `"k"} 1.7999994e9`, nil,
			"key k is pending deletion but was requested on node-0 10 minutes ago"},
		"unreadable": {"unreadable_records 0", "unreadable_records 4", nil,
			"node-0: 4 records cannot be decrypted"},
	} {
		r := judged(t, strings.Replace(healthyMetrics, tt.old, tt.new, 1), tt.change)
		if tt.old != "" && !strings.Contains(healthyMetrics, tt.old) {
			t.Fatalf("%s: %q is not there", name, tt.old)
		}
		for _, f := range status.Render(r.Findings) {
			if f.Advice == "" || strings.Contains(f.Advice, "{") {
				t.Errorf("%s: what is to be done about %q? %q", name, f.Text, f.Advice)
			}
		}
		seen := slices.ContainsFunc(texts(r), func(w string) bool { return strings.Contains(w, tt.want) })
		if extra := map[string]int{"members": 2}[name]; !seen || len(texts(r)) != max(1, extra) {
			t.Errorf("%s: %q, want %q", name, texts(r), tt.want)
		}
	}
}

// TestDaysLeft checks that the status shows the time until the first disk is full.
func TestDaysLeft(t *testing.T) {
	for text, want := range map[string]string{
		healthyMetrics: "12 days",
		strings.Replace(healthyMetrics, `"data"} 1e6`, `"data"} 2e5`, 1):                         "2.3 days",
		strings.Replace(healthyMetrics, `"data"} 1e6`, `"data"} +Inf`, 1):                        "over a year",
		strings.NewReplacer("+Inf", "NaN", `"data"} 1e6`, `"data"} NaN`).Replace(healthyMetrics): "-",
		strings.ReplaceAll(healthyMetrics, "lockstep_disk_remaining", "lockstep_other"):          "-",
	} {
		told := status.Summarize(mustParse(t, text, testNow))
		if got := told.DaysLeft(); got != want {
			t.Errorf("%q, want %q", got, want)
		}
		if _, err := json.Marshal(told); err != nil {
			t.Error(err)
		}
	}
}

func TestWarningsOfManyNodes(t *testing.T) {
	r := &status.Report{}
	for _, name := range []string{"node-0", "node-1"} {
		r.Nodes = append(r.Nodes, &status.Reported{Node: healthyNode(name)})
	}
	r.Nodes[1].Health.Version = "v2"
	r.Nodes[0].Health.AppliedIndex, r.Nodes[1].Health.AppliedIndex = 5000, 3999
	r.Judge(testNow)
	want := []string{"node-1 is 1001 entries behind", "more than one node claims to be the leader: node-0, node-1",
		"the nodes have different versions: v1, v2"}
	if !slices.Equal(texts(r), want) {
		t.Errorf("%q", texts(r))
	}
}

// TestStatusAsksWhoAnswers checks that a node that fails the health request is not asked for metrics.
func TestStatusAsksWhoAnswers(t *testing.T) {
	var asked []string
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		asked = append(asked, q.URL.Path)
		w.WriteHeader(http.StatusNotFound)
	}))
	defer s.Close()
	var b bytes.Buffer
	err := run(t.Context(), 0, &b, map[string]string{"LOCKSTEP_ADDR": s.URL})
	if err == nil || !strings.Contains(b.String(), "is not responding") ||
		!slices.Equal(asked, []string{"/v1/sys/health"}) {
		t.Errorf("asked for %q: %v\n%s", asked, err, b.String())
	}
}

// TestUnknownLag checks that no lag is shown for a node whose view has not been confirmed yet.
func TestUnknownLag(t *testing.T) {
	n := healthyNode("node-0")
	n.Health.LagSeconds, n.Health.Warning = -1, "waits for node-2"
	var b bytes.Buffer
	PrintNodes(&b, []status.Node{n})
	if !strings.HasSuffix(b.String(), "\nnode-0: waits for node-2\n") {
		t.Errorf("%s", b.String())
	}
	printReport(&b, (&status.Report{Nodes: []*status.Reported{{Node: n}}}))
	if strings.Contains(b.String(), "1.0s") || strings.Count(b.String(), "\t-\t") < 2 {
		t.Errorf("%s", b.String())
	}
}

func TestStatusTable(t *testing.T) {
	var b bytes.Buffer
	printReport(&b, judged(t, healthyMetrics, func(n *status.Node) {
		n.Health.Level = &kms.LevelAnswer{Taken: 1, Next: 2, Due: &testNow, Reason: "time", GoingBack: "is possible"}
		n.Health.AutoUnseal = ceremony.AutoUnsealReady
	}))
	for _, want := range []string{"LEVEL\t1\nNEXT LEVEL\t2\nTAKEN FROM\t2",
		"Z\nREASON\ttime\nGOING BACK\tis possible\n",
		"serving requests and accepting writes", "LEADER\tnode-0", "6 (1 Disabled, 5 Enabled)",
		"AUTO-UNSEAL\tready on 1 of 1 node\n", "REKEY\t7 records are still to be re-encrypted\n",
		"node-0\thttp://node-0\tunsealed\tyes\tyes\tyes\t59.5s\t0.0s\t0\tok\t12 days\tv1"} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("%q lacks %q", b.String(), want)
		}
	}
	if strings.Contains(b.String(), "metrics_token") || strings.Contains(b.String(), "!") {
		t.Errorf("%s", b.String())
	}
	b.Reset()
	newest := &kms.LevelAnswer{Taken: 2, GoingBack: "no"}
	printReport(&b, judged(t, "", func(n *status.Node) { n.Health.Level = newest }))
	if !strings.Contains(b.String(), "LEVEL\t2\nBACKUP") {
		t.Errorf("without an upgrade: %s", b.String())
	}
	b.Reset()
	printReport(&b, judged(t, "", func(n *status.Node) { n.Health.CanServeCrypto, n.Health.CanWrite = false, false }))
	if !strings.Contains(b.String(), "not serving requests") || !strings.Contains(b.String(), "metrics_token") {
		t.Errorf("%s", b.String())
	}
}

// TestNewestBackup checks that the newest backup among all nodes is shown.
func TestNewestBackup(t *testing.T) {
	r := &status.Report{}
	for _, hours := range []time.Duration{0, 3, 2, 5} {
		b := &ceremony.BackupAnswer{Bytes: int64(hours) * 1e6}
		if at := testNow.Add(-hours * time.Hour).UTC(); hours > 0 {
			b.Made = &at
		}
		n := &status.Reported{Node: healthyNode("node-0")}
		n.Health.Backup = b
		r.Nodes = append(r.Nodes, n)
	}
	if got := formatBackup(r.Backup, false, testNow); got != "none scheduled" {
		t.Errorf("%s", got)
	}
	r.Judge(testNow)
	if got := formatBackup(r.Backup, false, testNow); got != "2027-01-15T06:00:00Z (2h0m0s ago), 2.0 MB" {
		t.Errorf("%s", got)
	}
}

func TestBackupOfAnUnheardNodeIsUnknown(t *testing.T) {
	printed := func(change func(*status.Node), members ...kms.Member) string {
		var b strings.Builder
		r := judged(t, "", change)
		r.JudgeUnasked(members)
		printReport(&b, r)
		return b.String()
	}
	collected := func(backup *ceremony.BackupAnswer, reported bool) string {
		var b strings.Builder
		printClusterStatus(&b,
			&kms.ClusterStatusAnswer{Backup: backup, Nodes: []kms.NodeStatus{{Reported: true}, {Reported: reported}}})
		return b.String()
	}
	for name, tt := range map[string]struct{ got, want string }{
		"all respond": {printed(nil, kms.Member{Name: "node-0"}), "none scheduled"},
		"unreachable": {printed(func(n *status.Node) { n.Health, n.Error = nil, "refused" }), "unknown"},
		"quarantined": {printed(func(n *status.Node) { n.Health.Reason = "quarantined" }), "unknown"},
		"one address": {printed(func(n *status.Node) { n.Health.Members = 3 }), "unknown"},
		"not queried": {printed(nil, kms.Member{Name: "node-1", Healthy: true}), "unknown"},
		"all report":  {collected(nil, true), "none scheduled"},
		"no report":   {collected(nil, false), "unknown"},
		"none made":   {collected(&ceremony.BackupAnswer{}, false), "unknown"},
		"no access":   {collected(&ceremony.BackupAnswer{Failure: "denied"}, true), "none found"},
		"one made":    {collected(&ceremony.BackupAnswer{Made: &testNow}, false), "2027-01-15"},
	} {
		if !strings.Contains(tt.got, "BACKUP\t"+tt.want) {
			t.Errorf("%s: the backup is not reported as %q:\n%s", name, tt.want, tt.got)
		}
	}
}

func TestBears(t *testing.T) {
	member := func(name string, voter, healthy bool) kms.Member {
		return kms.Member{Name: name, Voter: voter, Healthy: healthy}
	}
	five := []kms.Member{member("a", true, true), member("b", true, true), member("c", true, true), member("d", true, true), member("e", true, true), member("f", false, true)}
	three := []kms.Member{member("a", true, true), member("b", true, true), member("c", true, false)}
	for want, b := range map[string]status.Tolerance{
		"5 nodes vote: 2 nodes may fail.":                               status.FaultTolerance(five, ""),
		"4 nodes vote: 1 node may fail.":                                status.FaultTolerance(five, "a"),
		"3 nodes vote, 2 of them healthy: no node may fail.":            status.FaultTolerance(three, ""),
		"2 nodes vote, 1 of them healthy: no majority, so writes fail.": status.FaultTolerance(three, "a"),
		"1 node votes: no node may fail.":                               status.FaultTolerance(three[:1], ""),
	} {
		if b.String() != want {
			t.Errorf("%q, want %q", b, want)
		}
	}
	r := &status.Report{}
	r.JudgeMembers([]kms.Member{member("a", true, true), member("b", false, true), {Name: "c", Demoted: true}})
	if want := []string{"b has no vote yet", "c has no vote: an operator demoted it",
		"1 node votes: no node may fail"}; !slices.Equal(texts(r), want) ||
		!strings.HasSuffix(r.Findings[1].Advice(), "'lockstep operator promote c'") {
		t.Errorf("%+v", r.Findings)
	}
	r = &status.Report{}
	r.JudgeMembers([]kms.Member{member("a", true, true), member("b", true, true), {Name: "c", Replica: true, Voter: true, Healthy: true}, {Name: "d", Replica: true}})
	if !slices.Equal(texts(r), []string{"c is configured as a replica, but still votes"}) ||
		!strings.Contains(r.Findings[0].Advice(), "restart c without") {
		t.Errorf("%+v", r.Findings)
	}
}

func mustParse(t testing.TB, text string, at time.Time) *status.Sample {
	t.Helper()
	s, err := status.Parse([]byte(text), at)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// FuzzSample checks that any response of a node is either parsed or rejected.
func FuzzSample(f *testing.F) {
	f.Add([]byte("lockstep_sealed 1\n"), []byte("lockstep_sealed 0\n"))
	f.Add([]byte(healthyMetrics), []byte(healthyMetrics))
	f.Add([]byte("# TYPE lockstep_request_duration_seconds histogram\nlockstep_request_duration_seconds_bucket{le=\"NaN\"} NaN\n"), []byte("lockstep_lag_seconds -Inf\n"))
	f.Add([]byte("# TYPE a histogram\nb 1\n{a,c=\"d\"} 1\n"), []byte(healthyMetrics))
	f.Fuzz(func(t *testing.T, one, two []byte) {
		before, err := status.Parse(one, time.Unix(1, 0))
		now, err2 := status.Parse(two, time.Unix(2, 0))
		if err != nil || err2 != nil {
			return
		}
		activityBetween([]reading{{"a", before, nil}}, []reading{{"a", now, nil}})
		n := &status.Reported{Node: healthyNode("node-0"), Metrics: status.Summarize(now), Sample: now}
		(&status.Report{Nodes: []*status.Reported{n}}).Judge(time.Unix(2, 0))
	})
}

func texts(r *status.Report) (all []string) {
	for _, f := range r.Findings {
		all = append(all, f.Text())
	}
	return all
}

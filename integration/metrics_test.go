package integration

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	prom "github.com/prometheus/common/model"
	"go.yaml.in/yaml/v4"

	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/internal/testutil/freeport"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

const (
	rulesFile  = "../deploy/prometheus/lockstep.rules.yml"
	testsFile  = "../deploy/prometheus/lockstep.rules.test.yml"
	dashboards = "../deploy/grafana/*.json"
	metricsDoc = "../docs/reference/metrics.md"
)

// generateTraffic causes one of each event that the metrics count: a use of a key, a use refused because the key is
// pending deletion, an unauthenticated request and a malformed request. It repeats the use so that rates are not zero.
func generateTraffic(t *testing.T, c *testcluster.Cluster) (key string) {
	t.Helper()
	all := c.Client()
	key = createKey(t, all, "in use")
	doomed := createKey(t, all, "a description")
	days := 7
	if _, err := all.ScheduleKeyDeletion(background(t), &kms.ScheduleKeyDeletionRequest{KeyID: doomed, PendingWindowInDays: &days}); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes {
		if err := roundTrip(background(t), key, n.Client(), n.Client()); err != nil {
			t.Fatal(err)
		}
		_, err := n.Client().Encrypt(background(t), &kms.EncryptRequest{KeyID: doomed, Plaintext: []byte("x")})
		mustCode(t, err, kms.CodeInvalidState)
		if r, err := http.Get(n.APIAddr + "/v1/nothing"); err != nil || r.Body.Close() != nil || r.StatusCode != 404 {
			t.Fatalf("%v %v", r, err)
		}
		_, err = c.NewClient("AKIAAAAAAAAAAAAAAAAA", "wrong", n).Encrypt(background(t), &kms.EncryptRequest{KeyID: key, Plaintext: []byte("x")})
		mustCode(t, err, kms.CodeUnauthenticated)
	}
	return key
}

// metricsOf returns a node's metrics as text.
func metricsOf(t *testing.T, n *testcluster.Node) []byte {
	t.Helper()
	text, err := n.Client().Metrics(background(t), "")
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func parseMetrics(t *testing.T, text []byte) map[string]*dto.MetricFamily {
	t.Helper()
	p := expfmt.NewTextParser(prom.LegacyValidation)
	all, err := p.TextToMetricFamilies(bytes.NewReader(text))
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	return all
}

// families returns the metric families that any node of the cluster exports.
func families(t *testing.T, c *testcluster.Cluster) map[string]*dto.MetricFamily {
	t.Helper()
	all := map[string]*dto.MetricFamily{}
	for _, n := range c.Nodes {
		for name, f := range parseMetrics(t, metricsOf(t, n)) {
			if all[name] == nil {
				all[name] = f
				continue
			}
			all[name].Metric = append(all[name].Metric, f.Metric...)
		}
	}
	return all
}

// metricNames returns the words of an expression that name a node's metrics.
func metricNames(expr string) (all []string) {
	for _, word := range regexp.MustCompile(`[a-zA-Z_:][\w:]*`).FindAllString(expr, -1) {
		if strings.HasPrefix(word, "lockstep_") || strings.HasPrefix(word, "go_") || strings.HasPrefix(word, "process_") {
			all = append(all, word)
		}
	}
	return all
}

// labelValues holds the values that an expression may compare each label with.
var labelValues = map[string][]string{
	"outcome": {"ok", "invalid", "unauthenticated", "denied", "not_found", "method_not_allowed", "state", "precondition", "too_large", "throttled",
		"internal", "unavailable", "outcome_unknown", "invalid_ciphertext"},
	"operation": {"health"},
	"event":     kms.ScheduledEvents,
	"key_state": {"Enabled", "Disabled", "PendingDeletion", "PendingReplicaDeletion", "PendingImport"},
	"directory": {"data", "audit", "audit:/mnt"},
	"queue":     {"serving", "waiting", "system", "proposals", "flights", "forwards", "confirmations"},
	"warning":   {limits.Problem, limits.Reminder, limits.Silent},
	"job":       {"lockstep"},
	"code":      warningCodes(),
}

func warningCodes() (all []string) {
	for _, code := range status.WarningCodes() {
		all = append(all, string(code))
	}
	return all
}

// impossibleComparisons returns the comparisons in expr with a value that the label never has.
func impossibleComparisons(expr string) (all []string) {
	for _, m := range regexp.MustCompile(`(\w+)\s*(=~|!~|!=|=)\s*"([^"]*)"`).FindAllStringSubmatch(expr, -1) {
		values := []string{regexp.QuoteMeta(m[3])}
		if strings.HasSuffix(m[2], "~") {
			values = strings.Split(m[3], "|")
		}
		for _, v := range values {
			is := regexp.MustCompile("^(?:" + v + ")$")
			if v != "$job" && !slices.ContainsFunc(labelValues[m[1]], is.MatchString) {
				all = append(all, m[0])
			}
		}
	}
	return all
}

func TestStrangeComparisons(t *testing.T) {
	for expr, want := range map[string]int{
		`a{outcome=~"internal|unavailable"} > b{event!="RotateKey",job=~"$job"}`: 0, `a{directory=~"audit.*",job=~"lockstep.*"}`: 0,
		`a{outcome=~"internal|unavailible"}`: 1, `a{event="RotatedKey"}`: 1, `a{outcom="ok",directory="log"}`: 2, `a{directory="audit.*"}`: 1,
	} {
		if got := impossibleComparisons(expr); len(got) != want {
			t.Errorf("%s: %q", expr, got)
		}
	}
}

// alert is a Prometheus alerting or recording rule.
type alert struct {
	Alert, Record, Expr string
	Labels, Annotations map[string]string
}

func rules(t *testing.T) (all []alert) {
	t.Helper()
	var file struct {
		Groups []struct{ Rules []alert }
	}
	raw, err := os.ReadFile(rulesFile)
	if err == nil {
		err = yaml.Unmarshal(raw, &file)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, g := range file.Groups {
		all = append(all, g.Rules...)
	}
	return all
}

// panel holds the fields of a dashboard panel that the tests check.
type panel struct {
	Type, Title string
	Datasource  struct{ UID string }
	Targets     []struct {
		Expr       string
		Datasource struct{ UID string }
	}
}

// panels returns the panels of all dashboards, by file.
func panels(t *testing.T) map[string][]panel {
	t.Helper()
	files, err := filepath.Glob(dashboards)
	if err != nil || len(files) < 3 {
		t.Fatalf("dashboards: %v %v", files, err)
	}
	all := map[string][]panel{}
	for _, file := range files {
		raw, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		var d struct {
			Panels     []panel
			Templating struct {
				List []struct{ Name, Type string }
			}
		}
		if err := json.Unmarshal(raw, &d); err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		if v := d.Templating.List; len(v) == 0 || v[0].Name != "datasource" || v[0].Type != "datasource" {
			t.Errorf("%s: the first variable is not the data source: %v", file, v)
		}
		for _, p := range d.Panels {
			if p.Type == "row" {
				continue
			}
			if p.Datasource.UID != "${datasource}" || len(p.Targets) == 0 {
				t.Errorf("%s: %s asks %q %v", file, p.Title, p.Datasource.UID, p.Targets)
			}
			all[filepath.Base(file)] = append(all[filepath.Base(file)], p)
		}
	}
	return all
}

// A real cluster exports every metric that an alert, a dashboard or the table of metrics names.
func TestMetricsThatAreNamedAreTold(t *testing.T) {
	t.Parallel()
	proxy := startKeyStoreProxy(t)
	c := testcluster.Start(t, testcluster.Options{Config: func(_ int, c *config.Node) {
		proxy.allow(c)
		c.Site = "a"
		c.Limits.MaxKeyBytes = 8000
		c.Backup.Schedule, c.Backup.To, c.AutoUnseal = time.Hour, t.TempDir(), "file:"+filepath.Join(t.TempDir(), "none")
	}})
	importMaterial(t, c, "1d")
	generateTraffic(t, c)
	proxy.connect(t, c)
	full, err := c.Client().CreateAccount(t.Context(), &kms.CreateAccountRequest{})
	if err != nil {
		t.Fatal(err)
	}
	tenant := c.NewClient(full.AccessKeyID, string(full.SecretAccessKey), c.Nodes[0])
	cert := servicetest.KMIPCertificate(full.Account.AccountID, "db", time.Now().Add(time.Hour))
	kmipClient := &kms.CreateKMIPClientRequest{Name: "db", Scope: "db", Certificate: servicetest.CertificatePEM(cert)}
	if _, err := tenant.CreateKMIPClient(t.Context(), kmipClient); err != nil {
		t.Fatal(err)
	}
	createKey(t, tenant, strings.Repeat("x", 8000))
	var shares []kms.SensitiveString
	for _, share := range c.Shares {
		shares = append(shares, kms.SensitiveString(share))
	}
	if _, err := c.Client().EnableApprovals(t.Context(), servicetest.EnableApprovalsRequest(shares...)); err != nil {
		t.Fatal(err)
	}
	var all map[string]*dto.MetricFamily
	c.Eventually(time.Minute, "a scrape of the leader", func(context.Context) error {
		if all = families(t, c); all["lockstep_site_members_healthy"] == nil || all["lockstep_approvers"] == nil {
			return notYet("no node reports the sites and the approvers")
		}
		return nil
	})
	named := 0
	check := func(where, expr string) {
		for _, name := range metricNames(expr) {
			named++
			family := name
			for _, suffix := range []string{"_bucket", "_count", "_sum"} {
				if base, cut := strings.CutSuffix(name, suffix); cut && all[base] != nil && all[base].GetType() == dto.MetricType_HISTOGRAM {
					family = base
				}
			}
			if all[family] == nil {
				t.Errorf("%s names %s, which no node tells", where, name)
			}
		}
		for _, comparison := range impossibleComparisons(expr) {
			t.Errorf("%s compares %s, which never is", where, comparison)
		}
	}
	for _, r := range rules(t) {
		check(r.Alert+r.Record, r.Expr)
	}
	for file, list := range panels(t) {
		for _, p := range list {
			for _, q := range p.Targets {
				check(file+": "+p.Title, q.Expr)
			}
		}
	}
	if named < 100 {
		t.Errorf("only %d names were found in rules and dashboards", named)
	}
	checkTable(t, all)
	checkDoors(t, c)
	for _, n := range c.Nodes {
		text := string(metricsOf(t, n))
		for _, secret := range append(slices.Clone(c.Shares), c.AccessKeyID, c.SecretAccessKey, `"000000000000"`, ":000000000000:", "a description") {
			if strings.Contains(text, secret) {
				t.Errorf("the metrics of %s tell %q", n.Name, secret)
			}
		}
	}
}

// checkDoors sends a request to every door and fails unless the metrics count it under the door's name.
func checkDoors(t *testing.T, c *testcluster.Cluster) {
	t.Helper()
	n := c.Nodes[0]
	jsonType, form := http.Header{"X-Amz-Target": {"TrentService.ListKeys"}, "Content-Type": {"application/x-amz-json-1.1"}}, http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}
	for _, r := range []request{
		{method: "POST", path: "/", body: "{}", header: jsonType},
		{method: "POST", path: "/", body: "Action=GetCallerIdentity&Version=2011-06-15", header: form},
		{method: "POST", path: "/", body: "Action=ListUsers&Version=2010-05-08", header: form},
		{method: "POST", path: "/xks/us-east-1/kms/xks/v1/health", body: "{}", header: http.Header{"Content-Type": {"application/json"}}},
	} {
		answer, err := http.DefaultClient.Do(r.unsigned(t, n))
		if err != nil {
			t.Fatal(err)
		}
		answer.Body.Close()
	}
	doors := map[string]bool{}
	for _, m := range parseMetrics(t, metricsOf(t, n))["lockstep_requests_total"].GetMetric() {
		for _, l := range m.GetLabel() {
			if l.GetName() == "door" {
				doors[l.GetValue()] = true
			}
		}
	}
	if got, want := slices.Sorted(maps.Keys(doors)), []string{"awskms", "iam", "rest", "sts", "xks"}; !slices.Equal(got, want) {
		t.Errorf("doors %q, want %q", got, want)
	}
}

var tableRow = regexp.MustCompile("(?m)^\\| `(lockstep_\\w+)` \\| ")

// checkTable fails unless the nodes export exactly the metrics that docs/reference/metrics.md lists. Package metrics
// checks the contents of the rows.
func checkTable(t *testing.T, all map[string]*dto.MetricFamily) {
	t.Helper()
	doc, err := os.ReadFile(metricsDoc)
	if err != nil {
		t.Fatal(err)
	}
	documented := map[string]bool{}
	for _, row := range tableRow.FindAllStringSubmatch(string(doc), -1) {
		documented[row[1]] = true
		if all[row[1]] == nil {
			t.Errorf("docs/reference/metrics.md lists %s, which no node tells", row[1])
		}
	}
	for name := range all {
		if strings.HasPrefix(name, "lockstep_") && !documented[name] {
			t.Errorf("docs/reference/metrics.md lacks %s", name)
		}
	}
}

func TestPromtoolAcceptsTheMetrics(t *testing.T) {
	t.Parallel()
	promtool := need.Program(t, "promtool")
	c := testcluster.Start(t, testcluster.Options{Nodes: 1})
	generateTraffic(t, c)
	cmd := exec.Command(promtool, "check", "metrics")
	cmd.Stdin = bytes.NewReader(metricsOf(t, c.Nodes[0]))
	if out, err := cmd.CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("%v\n%s", err, out)
	}
}

// Each alert has a description and advice, a test in which it fires and a test in which it does not. If its text
// contains a value or a conditional, a test checks the text.
func TestAlerts(t *testing.T) {
	t.Parallel()
	raw, err := os.ReadFile(testsFile)
	if err != nil {
		t.Fatal(err)
	}
	var file struct {
		Tests []struct {
			Name   string
			Series []struct{ Series string } `yaml:"input_series"`
			Exprs  []struct {
				Expr    string
				Samples []struct{ Labels string } `yaml:"exp_samples"`
			} `yaml:"promql_expr_test"`
			Alerts []struct {
				Name string `yaml:"alertname"`
				Said []any  `yaml:"exp_alerts"`
			} `yaml:"alert_rule_test"`
		}
	}
	if err := yaml.Unmarshal(raw, &file); err != nil {
		t.Fatal(err)
	}
	fires, silent, said := map[string]bool{}, map[string]bool{}, map[string]bool{}
	for _, test := range file.Tests {
		name, how, _ := strings.Cut(test.Name, " ")
		for _, a := range test.Alerts {
			said[a.Name] = said[a.Name] || len(a.Said) > 0
		}
		if len(test.Series) == 0 || len(test.Exprs) != 1 || test.Exprs[0].Expr != `count by (alertname) (ALERTS{alertstate="firing"})` {
			t.Errorf("%s does not ask for what fires", test.Name)
			continue
		}
		is := slices.ContainsFunc(test.Exprs[0].Samples, func(s struct{ Labels string }) bool { return s.Labels == `{alertname="`+name+`"}` })
		switch {
		case how == "fires" && is:
			fires[name] = true
		case how == "is silent" && !is:
			silent[name] = true
		default:
			t.Errorf("%q expects the other thing", test.Name)
		}
	}
	for _, r := range rules(t) {
		if r.Record != "" {
			continue
		}
		if !fires[r.Alert] || !silent[r.Alert] {
			t.Errorf("%s: a test in which it fires: %v, in which it is silent: %v", r.Alert, fires[r.Alert], silent[r.Alert])
		}
		if s := r.Labels["severity"]; s != "critical" && s != "warning" {
			t.Errorf("%s: severity %q", r.Alert, s)
		}
		for _, a := range []string{"summary", "description", "runbook"} {
			if r.Annotations[a] == "" {
				t.Errorf("%s has no %s", r.Alert, a)
			}
			if text := r.Annotations[a]; (strings.Contains(text, "$value") || strings.Contains(text, "{{ if")) && !said[r.Alert] {
				t.Errorf("%s: no test holds what its %s says", r.Alert, a)
			}
		}
	}
	runPromtool(t, "check", "rules", filepath.Base(rulesFile))
	runPromtool(t, "check", "config", "--syntax-only", "prometheus.yml")
}

// runPromtool runs promtool in the directory of the rules.
func runPromtool(t *testing.T, args ...string) {
	t.Helper()
	cmd := exec.Command(need.Program(t, "promtool"), args...)
	cmd.Dir = filepath.Dir(rulesFile)
	check(t, launch.DependOn(cmd.Dir))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

// Metrics are served to everyone on their own address, and on the API address to callers with the token, whether or not
// the node is sealed.
func TestWhereMetricsAreServed(t *testing.T) {
	t.Parallel()
	const token = "a token of the metrics"
	own := make([]string, 1)
	c := testcluster.Start(t, testcluster.Options{Nodes: 1, TLS: true, Sealed: true, Config: production(t, token, own)})
	n := c.Nodes[0]
	for given, want := range map[string]kms.Code{token: "", "another token": kms.CodeUnauthenticated, "": kms.CodeUnauthenticated} {
		text, err := n.Client().Metrics(background(t), given)
		if got := kms.CodeOf(err); got != want || (err == nil) != bytes.Contains(text, []byte("\nlockstep_sealed 1\n")) {
			t.Errorf("with %q: %v\n%.200s", given, err, text)
		}
	}
	r, err := http.Get("http://" + own[0] + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	if text, err := io.ReadAll(r.Body); err != nil || r.StatusCode != 200 || !bytes.Contains(text, []byte("\nlockstep_sealed 1\n")) {
		t.Errorf("%d %v", r.StatusCode, err)
	}
	if r, err := http.Get("http://" + own[0] + "/v1/sys/health"); err != nil || r.StatusCode != 404 {
		t.Errorf("that address serves more: %v %v", r, err)
	}
	audit, err := os.ReadFile(n.Config.Audit.File)
	if err != nil || len(audit) == 0 || bytes.Contains(audit, []byte("etrics")) || bytes.Contains(audit, []byte(token)) {
		t.Errorf("scrapes are audited: %v\n%s", err, audit)
	}
}

// production configures nodes to require a token and to serve metrics on separate addresses, which it stores in own.
func production(t *testing.T, token string, own []string) func(int, *config.Node) {
	return func(i int, c *config.Node) {
		own[i] = freeport.Addr(t)
		c.Dev, c.MetricsToken, c.MetricsListen = false, token, own[i]
	}
}

func TestServingNodeReportsItsLeaseAndNoBackups(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Nodes: 1})
	lease := parseMetrics(t, metricsOf(t, c.Nodes[0]))["lockstep_lease_remaining_seconds"]
	if lease.GetMetric()[0].GetGauge().GetValue() <= 0 {
		t.Error(lease)
	}
	if h, err := c.Client().Health(t.Context()); err != nil || h.Backup != nil {
		t.Errorf("without a schedule of backups: %+v, %v", h, err)
	}
}

package config

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/server/settings"
)

func noEnv(string) (string, bool) { return "", false }

func writeConfig(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "config.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

const goodConfig = `
name: node-0
data_dir: /var/lib/lockstep
api_listen: 127.0.0.1:8200
peer_listen: 127.0.0.1:8300
peer_tls: {ca_file: ca.pem, cert_file: c.pem, key_file: k.pem}
api_tls: {cert_file: a.pem, key_file: ak.pem}
audit: {file: /var/log/lockstep/audit.jsonl}
peers:
  - {name: node-0, addr: "127.0.0.1:8300"}
  - {name: node-1, addr: "127.0.0.1:8301"}
  - {name: node-2, addr: "127.0.0.1:8302"}
`

func TestConfigOrderOfSources(t *testing.T) {
	path := writeConfig(t, goodConfig+"log: {level: warn}\n")
	env := func(name string) (string, bool) {
		switch name {
		case "LOCKSTEP_LOG_LEVEL":
			return "error", true
		case "LOCKSTEP_AUDIT_TIMEOUT":
			return "3s", true
		}
		return "", false
	}
	cfg, err := Load(path, env, map[string]string{"log-level": "debug", "regions": "eu-west-1,us-east-1"})
	if err != nil {
		t.Fatal(err)
	}
	if cfg.Log.Level != "debug" || cfg.Audit.Timeout != 3*time.Second || len(cfg.Regions) != 2 || cfg.Regions[0] != "eu-west-1" {
		t.Errorf("flag over variable over file over default does not hold: %+v", cfg)
	}
	if cfg.APIAddr != "https://127.0.0.1:8200" || cfg.PeerAddr != "127.0.0.1:8300" {
		t.Errorf("derived addresses: api %q, peer %q", cfg.APIAddr, cfg.PeerAddr)
	}
}

func TestConfigNamesEveryProblem(t *testing.T) {
	cases := []struct {
		name, text string
		want       []string
	}{
		{"unknown setting with its line", "name: node-0\nnmae: x\n", []string{"line 2", "nmae"}},
		{"no TLS off dev", strings.Replace(goodConfig, "api_tls: {cert_file: a.pem, key_file: ak.pem}", "", 1), []string{"api_tls"}},
		{"dev off loopback", strings.Replace(goodConfig, "127.0.0.1:8200", "0.0.0.0:8200", 1) + "dev: true\n", []string{"loopback"}},
		{"audit inside the data directory", strings.Replace(goodConfig, "/var/log/lockstep/", "/var/lib/lockstep/", 1), []string{"ciphertext only"}},
		{"not among its peers", strings.Replace(goodConfig, "name: node-0\n", "name: node-9\n", 1), []string{"node-9"}},
		{"too many peers", goodConfig + strings.Repeat("  - node-3=127.0.0.1:8303\n", 248), []string{"at most 250 nodes, not 251"}},
		{"more audit sinks required than there are", strings.Replace(goodConfig, "audit.jsonl}", "audit.jsonl, require: 2}", 1), []string{"audit.require"}},
		{"audit files that are too small or too short", strings.Replace(goodConfig, "audit.jsonl}", "audit.jsonl, max_size: 1000, max_age: 1s, retain: 1m, retain_size: 1048577}", 1),
			[]string{"audit.max_size", "audit.max_age", "audit.retain:"}},
		{"audit files that take more than is retained", strings.Replace(goodConfig, "audit.jsonl}", "audit.jsonl, retain_size: 1048576}", 1), []string{"audit.retain_size"}},
		{"several at once", "name: UPPER\n", []string{"name:", "data_dir:", "peer_tls:", "audit.file:"}},
		{"duplicate peer", goodConfig + "  - {name: node-2, addr: \"127.0.0.1:8309\"}\n",
			[]string{"node-2 is listed twice"}},
		{"short token", goodConfig + "init_token: short\n", []string{"init_token"}},
		{"too little of the log", goodConfig + "raft: {trailing_bytes: 32}\n", []string{"trailing_bytes"}},
		{"intervals that Raft refuses", goodConfig + "raft: {snapshot_interval: 1ms}\n", []string{"snapshot_interval"}},
		{"addresses that no node can tell", strings.Replace(goodConfig, "api_tls:", "api_addr: \"https://k\u00e4se:8200\"\napi_tls:", 1), []string{"api_addr"}},
		{"a key without its certificate", goodConfig + "key_store_key_file: k.pem\n", []string{"set both or neither"}},
		{"places that are none",
			goodConfig + "issuer_hosts: [issuer.example, 10.0.0.0/8, \"https://issuer.example\"]\n",
			[]string{"issuer_hosts: \"https://issuer.example\" is not a host"}},
		{"an empty item", goodConfig + "issuer_hosts:\n-\n", []string{`issuer_hosts: "" is not a host`}},
		{"no provider", goodConfig + "auto_unseal: /etc/unseal.key\n",
			[]string{"auto_unseal: the provider must be aws-kms:KEY"}},
		{"a key beside what it opens", goodConfig + "auto_unseal: file:/var/lib/lockstep/unseal.key\n", []string{"auto_unseal: a key file in data_dir"}},
		{"vault", goodConfig + "vault_listen: here\n", []string{"vault_listen"}},
		{"half of kmip_tls", goodConfig + "kmip_tls: {cert_file: a, key_file: b}\n", []string{"kmip_tls: set ca_file"}},
		{"vault in the clear", goodConfig + "dev: true\nvault_listen: \":8400\"\n", []string{"vault_listen: a development node"}},
		{"metrics", goodConfig + "metrics_listen: here\nmetrics_token: short\nmetrics_keys: 1001\n", []string{"metrics_listen", "metrics_token", "metrics_keys"}},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			_, err := Load(writeConfig(t, c.text), noEnv, nil)
			if err == nil {
				t.Fatal("accepted")
			}
			for _, w := range c.want {
				if !strings.Contains(err.Error(), w) {
					t.Errorf("%q does not say %q", err, w)
				}
			}
		})
	}
}

// TestPeersAsPeopleWriteThem parses the list of peers in every form that YAML, environment variables and flags allow.
func TestPeersAsPeopleWriteThem(t *testing.T) {
	want, err := Load(writeConfig(t, goodConfig), noEnv, nil)
	if err != nil {
		t.Fatal(err)
	}
	rest, _, _ := strings.Cut(goodConfig, "peers:")
	for _, peers := range []string{
		"peers: node-0=127.0.0.1:8300,node-1=127.0.0.1:8301,node-2=127.0.0.1:8302",
		"peers: [node-0=127.0.0.1:8300, node-1=127.0.0.1:8301, node-2=127.0.0.1:8302]",
		"peers:\n  node-0: 127.0.0.1:8300\n  node-1: 127.0.0.1:8301\n  node-2: 127.0.0.1:8302",
		"peers:\n- node-0: 127.0.0.1:8300\n- node-1: 127.0.0.1:8301\n- node-2: 127.0.0.1:8302",
		"peers:\n- &first {name: node-0, addr: 127.0.0.1:8300}\n- {addr: 127.0.0.1:8301, name: node-1}\n- node-2=127.0.0.1:8302",
	} {
		got, err := Load(writeConfig(t, rest+peers+"\n"), noEnv, nil)
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s\nis read as %+v, %v", peers, got.Peers, err)
		}
	}
}

// TestFileOfSettings accepts any valid YAML, and reports an invalid value with its setting and line.
func TestFileOfSettings(t *testing.T) {
	const shared = `
api_tls: &tls {cert_file: a.pem, key_file: ak.pem}
peer_tls: {<<: *tls, ca_file: ca.pem, cert_file: c.pem}
regions: us-east-1, eu-west-1
log: {levels: {raft: debug}}
audit: {sinks: [stdout:, "file:/mnt/a,b.jsonl"], timeout: 1s, max_size: 1e9}
limits: {max_concurrent: 0x10}
init_token:
trusted_proxies: ~
client_certificates: yes
`
	cfg := Default()
	if err := settings.Load(&cfg, writeConfig(t, shared), noEnv, nil); err != nil {
		t.Fatal(err)
	}
	want := Default()
	want.APITLS, want.PeerTLS = TLSFiles{CertFile: "a.pem", KeyFile: "ak.pem"}, TLSFiles{CAFile: "ca.pem", CertFile: "c.pem", KeyFile: "ak.pem"}
	want.Regions, want.Log.Levels = []string{"us-east-1", "eu-west-1"}, []string{"raft=debug"}
	want.Audit.Sinks, want.Audit.Timeout, want.Audit.MaxSize = []string{"stdout:", "file:/mnt/a,b.jsonl"}, time.Second, 1e9
	want.Limits.MaxConcurrent, want.ClientCertificates = 16, true
	if !reflect.DeepEqual(cfg, want) {
		t.Errorf("it is read as\n%+v, want\n%+v", cfg, want)
	}
	for text, says := range map[string]string{
		"stop_delay: soon":                `line 1: stop_delay: "soon" is not a duration such as 500ms or 2s`,
		"audit:\n  require: many":         `line 2: audit.require: "many" is not a whole number`,
		"dev: perhaps":                    `line 1: dev: "perhaps" is neither true nor false`,
		"name: [a]":                       "line 1: name: must be one value, not a list or a group",
		"api_tls: cert.pem":               "line 1: api_tls: write each setting on its own line, as NAME: VALUE",
		"- name":                          "line 1: configuration: write each setting on its own line, as NAME: VALUE",
		"api_tls:\n  certfile: a":         "line 2: unknown setting api_tls.certfile",
		"name: a\nname: b":                "line 2: name is already set in line 1",
		"peers: node-0":                   `line 1: peers: "node-0" is not name=host:port`,
		"peers: [{name: a, address: b}]":  "line 1: peers: a must have name and addr, and no other fields",
		"peers: {a: {addr: b}}":           "line 1: peers: a must be one value, not a list or a group",
		"nmae: a\ndev: perhaps":           "line 2: dev:", // reported along with the other error
		"name: a\n\tdata_dir: b":          "line 2: ",
		"raft: {trailing_logs: -1}":       `line 1: raft.trailing_logs: "-1" is not a whole number`,
		"regions: &a [*a]":                "line 1: anchor 'a' value contains itself",
		"log: &a {<<: *a}":                "line 1: merge-key: cyclic merge alias",
		"name: a\n---\ndev: true":         "line 3: a second YAML document",
		"---\nname: a\n---\n# the end\n":  "",
		"# nothing but this\n":            "",
		"regions:\n- us-east-1\n- [a, b]": "",
	} {
		cfg := Default()
		err := settings.Load(&cfg, writeConfig(t, text), noEnv, nil)
		if says == "" && err == nil {
			continue
		}
		if says == "" || err == nil || !strings.Contains(err.Error(), says) || strings.Contains(err.Error(), "!!") || strings.Contains(err.Error(), "server.") {
			t.Errorf("%q: %v, want %q", text, err, says)
		}
	}
}

// The file has every form that the setup command of releases 3 to 9 writes, with values that need care in YAML.
func TestFileOfAnEarlierSetup(t *testing.T) {
	cfg, err := Load("testdata/setup-release-9.yaml", noEnv, nil)
	if err != nil {
		t.Fatal(err)
	}

	got := fmt.Sprintln(cfg.Name, cfg.Site, cfg.PeerListen, cfg.APIAddr, cfg.Peers[2].Name, cfg.Backup.To,
		cfg.OperatorAccountID, cfg.Regions)
	const want = "1e3 no [::1]:22500 https://[::1]:22400 007 /mnt/a b#c 012345678901 [us-gov-west-1 us-gov-east-1]\n"
	if got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestEverySettingHasAFlagAVariableAndHelp walks the Node struct. A setting that lacks one of the three would be
// available only in the file, and a setting that nothing reads would mislead users.
func TestEverySettingHasAFlagAVariableAndHelp(t *testing.T) {
	var cfg Node
	v := reflect.ValueOf(&cfg).Elem()
	texts := map[reflect.Kind]string{reflect.String: "x", reflect.Bool: "true", reflect.Int: "7", reflect.Int64: "7", reflect.Uint64: "7", reflect.Slice: "a=b:1"}
	files, err := filepath.Glob("../*.go")
	if err != nil {
		t.Fatal(err)
	}
	var readers []byte
	for _, file := range append(files, "paths.go", "limits.go") {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.HasSuffix(file, "_test.go") {
			readers = append(readers, source...)
		}
	}
	for _, s := range Settings() {
		name := reflect.TypeFor[Node]().FieldByIndex(s.Path).Name
		if s.Flag == "" {
			t.Errorf("%s has no name: give it a tag yaml", name)
			continue
		}
		if !regexp.MustCompile(`\.` + name + `\b`).Match(readers) {
			t.Errorf("package server never reads %s", name)
		}
		if s.Help == "" {
			t.Errorf("--%s has no help", s.Flag)
		}
		field := v.FieldByIndex(s.Path)
		text := texts[field.Kind()]
		if field.Type() == reflect.TypeFor[time.Duration]() {
			text = "7s"
		}
		if err := settings.Load(&cfg, "", noEnv, map[string]string{s.Flag: text}); err != nil || field.IsZero() {
			t.Errorf("--%s cannot be set from text: %v", s.Flag, err)
		}
	}
}

// TestDevDiffersOnlyInHTTP checks that dev mode relaxes only one requirement, TLS on the API.
func TestDevDiffersOnlyInHTTP(t *testing.T) {
	withoutTLS := strings.Replace(goodConfig, "api_tls: {cert_file: a.pem, key_file: ak.pem}", "", 1)
	if _, err := Load(writeConfig(t, withoutTLS+"dev: true\n"), noEnv, nil); err != nil {
		t.Errorf("a dev node on loopback without TLS: %v", err)
	}
	for _, drop := range []string{"peer_tls: {ca_file: ca.pem, cert_file: c.pem, key_file: k.pem}", "audit: {file: /var/log/lockstep/audit.jsonl}"} {
		if _, err := Load(writeConfig(t, strings.Replace(withoutTLS, drop, "", 1)+"dev: true\n"), noEnv,
			nil); err == nil {
			t.Errorf("dev was accepted without %q", drop)
		}
	}
	dev, _ := Load(writeConfig(t, withoutTLS+"dev: true\n"), noEnv, nil)
	prod, _ := Load(writeConfig(t, goodConfig), noEnv, nil)
	if dev.StopDelay != 0 || prod.StopDelay != defaultStopDelay {
		t.Errorf("stop_delay is %s, in production %s", dev.StopDelay, prod.StopDelay)
	}
	dev.Dev, dev.APITLS, dev.APIAddr, dev.StopDelay = prod.Dev, prod.APITLS, prod.APIAddr, prod.StopDelay
	if !reflect.DeepEqual(dev, prod) {
		t.Errorf("dev changes more than the API's TLS and the wait for load balancers:\n%+v\n%+v", dev, prod)
	}
}

// TestAuditSinks checks that additional sinks are well formed, distinct, and numerous enough for audit.require.
func TestAuditSinks(t *testing.T) {
	load := func(sinks string) error {
		_, err := Load(writeConfig(t, strings.Replace(goodConfig, "audit.jsonl}", "audit.jsonl, "+sinks+"}", 1)),
			noEnv, nil)
		return err
	}
	if err := load(`sinks: ["file:/mnt/audit.jsonl", "syslog+tls://c:6514?ca_file=/ca.pem", "syslog+udp://c:514", "stdout:"], require: 5`); err != nil {
		t.Error(err)
	}
	for sinks, says := range map[string]string{
		`require: 2`:                     "audit.require: must be from 1 to the number of sinks, 1",
		`sinks: ["stdout:"], require: 3`: "audit.require: must be from 1 to the number of sinks, 2",
		`sinks: ["syslog://c:514"]`:      `audit.sinks: "syslog://c:514": a sink must be file:/path`,
		`sinks: ["stdout:", "stdout:"]`:  `audit.sinks: "stdout:" is listed twice`,
		`sinks: ["syslog+tls://c:6514", "syslog+tls://C:6514?ca_file=x"]`: "is listed twice",
		`sinks: ["file:/var/log/lockstep/./audit.jsonl"]`:                 "is listed twice",
		`sinks: ["file:/var/lib/lockstep/audit.jsonl"]`:                   "ciphertext only",
		`sinks: ["file:/var/log/lockstep/audit.jsonl.1"]`:                 "collide: rotation would",
		`sinks: ["file:/mnt/a-7.jsonl", "file:/mnt/a.jsonl"]`:             "collide: rotation would",
	} {
		if err := load(sinks); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v", sinks, err)
		}
	}
}

// The path of the audit file is used as a metric label, which must be UTF-8.
func TestAuditFileIsUTF8(t *testing.T) {
	for name, says := range map[string]string{"/mnt/\xff.jsonl": "audit.file", "/mnt/ä.jsonl": ""} {
		_, err := Load(writeConfig(t, goodConfig), noEnv, map[string]string{"audit-file": name})
		if (err != nil) != (says != "") || err != nil && !strings.Contains(err.Error(), says) {
			t.Errorf("%q: %v", name, err)
		}
	}
}

// TestAuditFileStaysOutOfTheData tries every kind of path that leads into the data directory, and paths that only
// appear to.
func TestAuditFileStaysOutOfTheData(t *testing.T) {
	root := t.TempDir()
	t.Chdir(root)
	link := func(target, name string) {
		t.Helper()
		if err := os.Symlink(target, name); err != nil {
			t.Fatal(err)
		}
	}
	for _, dir := range []string{"data", "log", "home/deep"} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	link(filepath.Join(root, "data"), "linked")      // a directory
	link("../data", "log/data")                      // relative, below another directory
	link("../data/new.jsonl", "log/later.jsonl")     // to a file that does not exist yet
	link("later.jsonl", "log/twice.jsonl")           // in two steps
	link(filepath.Join(root, "log"), "data/outward") // leads out of the data directory again
	link("loop", "log/loop")
	link("missing", "dangling")
	for _, c := range []struct {
		dir, file string
		inside    bool
	}{
		{"data", "data/audit.jsonl", true},
		{"data/", "./data//audit.jsonl", true},
		{root + "/data", "data/audit.jsonl", true},
		{"data", root + "/log/../data/audit.jsonl", true},
		{"data", "data/no/such/yet/audit.jsonl", true},
		{"data", "data", true},
		{"data", "linked/audit.jsonl", true},
		{"linked", "data/audit.jsonl", true},
		{"linked/deep", "data/deep/audit.jsonl", true},
		{"data", "log/data/audit.jsonl", true},
		{"data", "log/later.jsonl", true},
		{"data", "log/twice.jsonl", true},
		{"new", root + "/new/audit.jsonl", true},
		{"missing", "dangling/audit.jsonl", true},
		{"/", "log/audit.jsonl", true},
		{"data", "log/audit.jsonl", false},
		{"data", "data2/audit.jsonl", false},
		{"data", "data.jsonl", false},
		{"data", "..audit.jsonl", false},
		{"data", "data/../audit.jsonl", false},
		{"data", "data/outward/audit.jsonl", false},
		{"home/deep", "home/audit.jsonl", false},
		{"data", "log/loop", false},
		{"new", "new2/audit.jsonl", false},
	} {
		if got := isInsideDir(c.dir, c.file); got != c.inside {
			t.Errorf("%s inside %s: %v", c.file, c.dir, got)
		}
		text := strings.NewReplacer("/var/lib/lockstep", c.dir, "/var/log/lockstep/audit.jsonl", c.file).Replace(goodConfig)
		if _, err := Load(writeConfig(t, text), noEnv, nil); (err != nil) != c.inside {
			t.Errorf("%s with data in %s: %v", c.file, c.dir, err)
		}
	}
}

func TestLogConfig(t *testing.T) {
	for _, row := range []struct {
		levels []string
		says   string
	}{
		{nil, ""},
		{[]string{"raft=warn", "api=debug"}, ""},
		{[]string{"raft"}, `log.levels[0]: "" is not one of`},
		{[]string{"api=info", "raft=loud"}, `log.levels[1]: "loud" is not one of`},
		{[]string{"nobody=info"}, `"nobody" is not one of the components api, audit,`},
		{[]string{"raft=info", "raft=warn"}, "raft already has a log level"},
	} {
		var said []string
		c := Log{Level: "info", Format: "json", Levels: row.levels}
		validateLog(c, func(format string, args ...any) { said = append(said, fmt.Sprintf(format, args...)) })
		if got := strings.Join(said, "\n"); row.says == "" && got != "" || !strings.Contains(got, row.says) {
			t.Errorf("%v: %q", row.levels, got)
		}
	}
}

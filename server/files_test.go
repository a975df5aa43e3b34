package server

import (
	"io"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/storage"
	"github.com/lockstep-kms/lockstep/transport"
)

// nodeFiles creates a CA and a node's files, and returns a configuration that refers to them.
func nodeFiles(t *testing.T) (*transport.CA, config.Node) {
	t.Helper()
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	ca, err := transport.NewCA("test", transport.Validity{})
	if err != nil {
		t.Fatal(err)
	}
	if err := ca.Save(dir); err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Load("", func(string) (string, bool) { return "", false }, map[string]string{
		"name": "node-0", "api-listen": "127.0.0.1:8200", "peer-listen": "127.0.0.1:8300",
		"peers":    "node-0=127.0.0.1:8300,node-1=127.0.0.1:8301,node-2=127.0.0.1:8302",
		"data-dir": at("data"), "audit-file": at("log/audit.jsonl"), "peer-tls-ca-file": at(transport.CACertFile),
		"peer-tls-cert-file": at("node.pem"), "peer-tls-key-file": at("node-key.pem"),
		"api-tls-cert-file": at("api.pem"), "api-tls-key-file": at("api-key.pem"),
	})
	if err != nil {
		t.Fatal(err)
	}
	issueNode(t, ca, cfg.PeerTLS, "node-0", transport.Validity{})
	issueServer(t, ca, cfg.APITLS, "127.0.0.1", transport.Validity{})
	return ca, cfg
}

func issueNode(t *testing.T, ca *transport.CA, to config.TLSFiles, name string, v transport.Validity) {
	t.Helper()
	pair, err := ca.IssueNode(name, nil, v)
	if err != nil {
		t.Fatal(err)
	}
	replacePair(t, pair, to)
}

func issueServer(t *testing.T, ca *transport.CA, to config.TLSFiles, host string, v transport.Validity) {
	t.Helper()
	pair, err := ca.IssueServer([]string{host}, v)
	if err != nil {
		t.Fatal(err)
	}
	replacePair(t, pair, to)
}

func replacePair(t *testing.T, pair *transport.Pair, to config.TLSFiles) {
	t.Helper()
	writeFile(t, to.KeyFile, pair.KeyPEM)
	writeFile(t, to.CertFile, pair.CertPEM)
}

func writeFile(t *testing.T, path string, text []byte) {
	t.Helper()
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
}

func filesBelow(t *testing.T, dir string) map[string]time.Time {
	t.Helper()
	all := map[string]time.Time{}
	err := filepath.Walk(dir, func(path string, info os.FileInfo, err error) error {
		if err == nil {
			all[path] = info.ModTime()
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

var past = transport.Validity{From: time.Now().Add(-48 * time.Hour), For: 24 * time.Hour}

// The --check flag reports the same errors as a real start, and both do so before opening or writing anything.
func TestCheckIsTheStart(t *testing.T) {
	t.Setenv("AWS_ENDPOINT_URL_KMS", "127.0.0.1:1")
	t.Setenv("AWS_ENDPOINT_URL_S3", "http://127.0.0.1:1")
	t.Setenv("AWS_CA_BUNDLE", "/nowhere/ca.pem")
	other, err := transport.NewCA("other", transport.Validity{})
	if err != nil {
		t.Fatal(err)
	}
	for what, test := range map[string]struct {
		change func(ca *transport.CA, cfg *config.Node)
		says   string
	}{
		"another CA": {func(_ *transport.CA, cfg *config.Node) { writeFile(t, cfg.PeerTLS.CAFile, other.CertPEM()) },
			"peer_tls: this node's certificate: x509: certificate signed by unknown authority"},
		"another name": {func(ca *transport.CA, cfg *config.Node) {
			issueNode(t, ca, cfg.PeerTLS, "node-1", transport.Validity{})
		}, `peer_tls: this node's certificate names node "node-1", but the node is "node-0"`},
		"expired": {func(ca *transport.CA, cfg *config.Node) {
			issueNode(t, ca, cfg.PeerTLS, "node-0", past)
		}, "expired"},
		"another key": {func(ca *transport.CA, cfg *config.Node) { cfg.APITLS.KeyFile = cfg.PeerTLS.KeyFile },
			"api_tls: certificate"},
		"no CA in a file": {func(_ *transport.CA, cfg *config.Node) { cfg.APITLS.CAFile = cfg.APITLS.KeyFile },
			"api_tls: "},
		"a KMS without URL": {func(_ *transport.CA, cfg *config.Node) { cfg.AutoUnseal = "aws-kms:k" },
			"auto_unseal: AWS_ENDPOINT_URL_KMS"},
		"a bucket's CA": {func(_ *transport.CA, cfg *config.Node) {
			cfg.Backup.To, cfg.Backup.Schedule = "s3://b", time.Hour
		}, "backup.to: "},
		"a key store's CA": {func(_ *transport.CA, cfg *config.Node) {
			cfg.KeyStoreCAFile = cfg.APITLS.KeyFile
		}, "key_store_ca_file: "},
		"a collector's CA": {func(_ *transport.CA, cfg *config.Node) {
			cfg.Audit.Sinks = []string{"syslog+tls://collector.example:6514?ca_file=/nowhere/ca.pem"}
		}, "audit.sinks: syslog+tls://collector.example:6514"},
	} {
		t.Run(what, func(t *testing.T) {
			ca, cfg := nodeFiles(t)
			test.change(ca, &cfg)
			_, checked := Check(cfg)
			_, started := New(cfg, TestHooks{Logger: slog.New(slog.NewTextHandler(io.Discard, nil))})
			if checked == nil || started == nil || checked.Error() != started.Error() || !strings.Contains(checked.Error(), test.says) {
				t.Errorf("check: %v\nstart: %v", checked, started)
			}
			if _, err := os.Stat(cfg.DataDir); err == nil {
				t.Error("the data directory was made")
			}
		})
	}
}

// A node that cannot open its audit trail exits with the cause, after closing everything that it had opened.
func TestStartWithoutAuditFile(t *testing.T) {
	_, cfg := nodeFiles(t)
	cfg.Audit.File = filepath.Join(t.TempDir(), "audit.jsonl")
	damaged := cfg.Audit.File + ".1.gz"
	writeFile(t, damaged, []byte{0x1f, 0x8b, 8})
	for range 2 { // The second attempt must not find the lock still held.
		if _, err := New(cfg, TestHooks{Logger: slog.New(slog.DiscardHandler)}); err == nil ||
			!strings.Contains(err.Error(), "audit.file: ") || !strings.Contains(err.Error(), damaged) {
			t.Fatalf("the error is %v", err)
		}
	}
}

// The check works while the node is running, modifies no file, and warns of problems that would not prevent a start.
func TestCheckBesideTheNode(t *testing.T) {
	ca, cfg := nodeFiles(t)
	dir, err := storage.Open(cfg.DataDir)
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	root := filepath.Dir(cfg.DataDir)
	before := filesBelow(t, root)
	if warnings, err := Check(cfg); err != nil || len(warnings) > 0 {
		t.Errorf("%q, %v", warnings, err)
	}
	if after := filesBelow(t, root); !maps.Equal(before, after) {
		t.Errorf("%v is now %v", before, after)
	}
	issueServer(t, ca, cfg.APITLS, "elsewhere.example", transport.Validity{For: 10*24*time.Hour + time.Minute})
	writeFile(t, cfg.PeerTLS.CAFile, append(ca.CertPEM(), ca.CertPEM()[:200]...))
	cfg.KeyStoreCAFile = cfg.PeerTLS.CAFile
	cfg.AutoUnseal = "exec:" + filepath.Join(root, "no-program")
	warnings, err := Check(cfg)
	text := strings.Join(warnings, "\n")
	for _, want := range []string{"the api certificate ends in less than 14 days", "is not for 127.0.0.1",
		transport.CACertFile + " has an incomplete PEM block", "key_store_ca_file: ", "no-program"} {
		if !strings.Contains(text, want) {
			t.Errorf("%q, %v: %q is missing", warnings, err, want)
		}
	}
	issueServer(t, ca, cfg.APITLS, "127.0.0.1", past)
	if _, err := Check(cfg); err == nil || !strings.Contains(err.Error(), "api_tls: the certificate has expired") {
		t.Errorf("an expired certificate: %v", err)
	}
}

func TestKeyStoreCertificateIsRenewed(t *testing.T) {
	ca, cfg := nodeFiles(t)
	cfg.KeyStoreCertFile = cfg.APITLS.CertFile
	cfg.KeyStoreKeyFile = cfg.APITLS.KeyFile
	files, err := readFiles(cfg)
	if err != nil {
		t.Fatal(err)
	}
	n := &node{cfg: cfg, files: files, log: slog.New(slog.DiscardHandler)}
	renew := func(warnings int) {
		t.Helper()
		got := n.renewKeyStores(time.Now())
		err := files.keyStoreCredentials().Certificate.Leaf.VerifyHostname("renewed.example")
		if err != nil || len(got) != warnings {
			t.Errorf("%v, %v", got, err)
		}
	}
	issueServer(t, ca, cfg.APITLS, "renewed.example", transport.Validity{For: day})
	renew(0)
	issueServer(t, ca, cfg.APITLS, "expired.example", past)
	renew(1)
	writeFile(t, cfg.KeyStoreKeyFile, nil)
	renew(1)
	if w := expiryWarnings(files.expiries(), time.Now()); len(w) != 1 || !strings.Contains(w[0].text, "key_store") {
		t.Errorf("its end is announced as %v", w)
	}
}

func TestProxyNeedsItsSetting(t *testing.T) {
	for _, set := range []bool{false, true} {
		n := &node{cfg: config.Node{ProxyFromEnvironment: set}}
		if reach, err := n.issuerAddressRules(); err != nil || (reach.Proxy != nil) != set {
			t.Errorf("proxy_from_environment: %t is not heeded (%v)", set, err)
		}
	}
}

package server

import (
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/server/disk"
	"github.com/lockstep-kms/lockstep/server/metrics"
	"github.com/lockstep-kms/lockstep/transport"
)

// The node fills in every field of the state that the metrics report.
func TestStateOfMetricsIsWhole(t *testing.T) {
	source, err := os.ReadFile("metrics.go")
	if err != nil {
		t.Fatal(err)
	}
	var look func(of reflect.Type)
	look = func(of reflect.Type) {
		for i := range of.NumField() {
			f := of.Field(i)
			if !regexp.MustCompile(`\b` + f.Name + `(:|\b.* = )`).Match(source) {
				t.Errorf("metrics.go does not say what %s.%s is", of, f.Name)
			}
			if f.Type.Kind() == reflect.Struct && f.Type.PkgPath() == of.PkgPath() {
				look(f.Type)
			}
		}
	}
	look(reflect.TypeFor[metrics.State]())
}

func TestMayScrape(t *testing.T) {
	const token = "0123456789abcdef"
	for name, tt := range map[string]struct {
		cfg    config.Node
		bearer string
		want   kms.Code
	}{
		"the token":                    {config.Node{MetricsToken: token}, token, ""},
		"another token":                {config.Node{MetricsToken: token}, "0123456789abcdeF", kms.CodeUnauthenticated},
		"no token":                     {config.Node{MetricsToken: token}, "", kms.CodeUnauthenticated},
		"none configured":              {config.Node{}, token, kms.CodeNotFound},
		"none configured nor given":    {config.Node{}, "", kms.CodeNotFound},
		"development":                  {config.Node{Dev: true}, "", ""},
		"development, token":           {config.Node{Dev: true, MetricsToken: token}, token, ""},
		"development, token not given": {config.Node{Dev: true, MetricsToken: token}, "", kms.CodeUnauthenticated},
	} {
		if got := kms.CodeOf((&node{cfg: tt.cfg}).checkMetricsToken(tt.bearer)); got != tt.want {
			t.Errorf("%s: %q, want %q", name, got, tt.want)
		}
	}
}

// If a file has several certificates, the earliest expiry is reported.
func TestEndsOfCertificates(t *testing.T) {
	dir := t.TempDir()
	now := time.Now().Truncate(time.Second)
	ca := func(name string, ends time.Time) []byte {
		c, err := transport.NewCA(name, transport.Validity{From: now, For: ends.Sub(now)})
		if err != nil {
			t.Fatal(err)
		}
		if err := os.MkdirAll(filepath.Join(dir, name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := c.Save(filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
		raw, err := os.ReadFile(filepath.Join(dir, name, transport.CACertFile))
		if err != nil {
			t.Fatal(err)
		}
		return raw
	}
	both := append(ca("late", now.Add(48*time.Hour)), ca("soon", now.Add(24*time.Hour))...)
	file := filepath.Join(dir, "ca.pem")
	if err := os.WriteFile(file, both, 0o600); err != nil {
		t.Fatal(err)
	}
	late := filepath.Join(dir, "late", transport.CACertFile)
	f, sinks := &configFiles{}, []*credentials{}
	for _, from := range []config.TLSFiles{{CAFile: late},
		{CAFile: file, CertFile: late, KeyFile: filepath.Join(dir, "late", transport.CAKeyFile)}, {}} {
		c, err := readCredentials(from)
		if err != nil {
			t.Fatal(err)
		}
		sinks = append(sinks, c)
	}
	f.sinks.Store(&sinks)
	f.peer.Store(&credentials{cas: sinks[1].cas})
	got := map[string]time.Time{}
	for _, c := range f.expiries() {
		if _, twice := got[c.Name]; twice {
			t.Errorf("%s is told twice", c.Name)
		}
		got[c.Name] = c.NotAfter
	}
	want := map[string]time.Duration{"peer_ca": 24 * time.Hour, "audit": 48 * time.Hour, "audit_ca": 24 * time.Hour}
	for name, in := range want {
		if !got[name].Equal(now.Add(in)) {
			t.Errorf("%s ends %s", name, got[name])
		}
	}
	if len(got) != len(want) {
		t.Errorf("%v", got)
	}
}

// The disk space of every directory that holds records is reported exactly once.
func TestWrittenTo(t *testing.T) {
	dir := t.TempDir()
	other := t.TempDir()
	cfg := config.Node{DataDir: dir,
		Audit: config.Audit{File: filepath.Join(dir, "audit.jsonl"), Compress: true, MaxSize: 5, RetainSize: 5,
			Sinks: []string{"stdout:", "file:" + dir + "/second.jsonl",
				"file:" + other + "/third.jsonl", "file:" + other + "/fourth.jsonl"}}}
	directories, trails := writtenPaths(cfg)
	if want := []disk.Directory{{Name: "data", Path: dir}, {Name: "audit", Path: dir}, {Name: "audit:" + other, Path: other}}; !slices.Equal(directories, want) {
		t.Errorf("%q, want %q", directories, want)
	}
	if len(trails) != 4 || trails[3] != (disk.Trail{Path: other + "/fourth.jsonl", Compress: true, RetainSize: 5}) {
		t.Errorf("trails %v", trails)
	}
	cfg.Audit.MaxSize = 0
	if _, trails = writtenPaths(cfg); trails[0].RetainSize != 0 {
		t.Errorf("retention bounds a file that is never rotated: %v", trails)
	}
}

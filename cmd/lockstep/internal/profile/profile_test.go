package profile

import (
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"testing"
)

func TestAProfileIsReadAsWritten(t *testing.T) {
	dir := t.TempDir()
	p := &Profile{Addrs: []string{"https://a:8200", "https://[::1]:8200"}, CACert: "ca.pem", Account: "000000000012",
		InitToken: "a: #b", File: filepath.Join(dir, FileName)}
	if err := p.Write(p.File); err != nil {
		t.Fatal(err)
	}
	if info, _ := os.Stat(p.File); info.Mode() != 0o600 && runtime.GOOS != "windows" {
		t.Errorf("mode %s", info.Mode())
	}
	if got, err := Read(dir); err != nil || !reflect.DeepEqual(got, p) {
		t.Errorf("%+v, %v", got, err)
	}
	if got, _ := p.Resolve(); got.CACert != filepath.Join(dir, "ca.pem") {
		t.Errorf("the CA is at %s", got.CACert)
	}
	got, err := parse([]byte("addr: https://a, https://b\r\naccount: 000000000012\r\nrole:\r\n"))
	if err != nil || len(got.Addrs) != 2 || got.Account != "000000000012" || got.Role != "" {
		t.Errorf("as people type it: %+v, %v", got, err)
	}

	got, err = parse([]byte("# A profile\naddr:\n    - https://[::1]:8200\naccount: \"007\"\ninit_token: 'a: #b'\n"))
	if err != nil || got.Addrs[0] != "https://[::1]:8200" || got.Account != "007" || got.InitToken != "a: #b" {
		t.Errorf("as releases 3 to 9 write it: %+v, %v", got, err)
	}
}

var wrongProfiles = map[string]string{
	"":                                     "not a profile",
	"LOCKSTEP_SECRET_ACCESS_KEY=hush":      "not a profile",
	"addr: kms1:8200":                      "address 1 is not a URL",
	"addr: https://ann:hush@a":             "address 1 is not a URL",
	"region: a":                            "needs addr",
	"addr: https://a\naddr: https://b":     "line 2: addr is already set in line 1",
	"addr: https://a\n---\nsite: b":        "line 3: a second YAML document",
	"addr: &a [*a]":                        "contains itself",
	"addr: https://a\nca_cert: hush":       `line 2: unknown profile setting "ca_cert"`,
	"addr: https://a\ninit_token: [hush]":  "line 2: init_token takes a single value",
	"addr: https://a\nclient_cert: op.pem": "must be set together",
}

func TestWrongProfilesAreExplained(t *testing.T) {
	for content, want := range wrongProfiles {
		_, err := parse([]byte(content))
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hush") {
			t.Errorf("%q: %v", content, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("addr: [https://a]\ncacert: ca.pem")
	for content := range wrongProfiles {
		f.Add(content)
	}
	f.Fuzz(func(t *testing.T, content string) {
		p, err := parse([]byte(content))
		if err != nil {
			return
		}
		written, _ := p.Marshal()
		if again, err := parse(written); err != nil || !reflect.DeepEqual(again.Addrs, p.Addrs) {
			t.Errorf("%q is written as %q: %v", content, written, err)
		}
	})
}

func TestCovers(t *testing.T) {
	own := []string{"https://kms1:8200", "https://kms.example/a"}
	for asked, want := range map[string]bool{
		"https://KMS1:8200/": true, "https://kms.example:443/a,https://kms1:8200": true,
		"": false, "http://kms1:8200": false, "https://kms1:8201": false, "https://kms.example/b": false,
		"https://kms1:8200,https://other:8200": false, "https://kms1:8200@other": false,
	} {
		if Covers(own, SplitAddrs(asked)) != want {
			t.Errorf("%q: want %v", asked, want)
		}
	}
}

func TestAnIdentityIsNotInheritedForOtherAddresses(t *testing.T) {
	dir := t.TempDir()
	base := &Profile{Addrs: []string{"https://a"}, CACert: "ca", ClientCert: "c", ClientKey: "k", InitToken: "t"}
	if err := base.Write(filepath.Join(dir, FileName)); err != nil {
		t.Fatal(err)
	}
	for addr, inherits := range map[string]bool{"": true, "https://a": true, "https://b": false} {
		p, err := (&Profile{From: dir, Addrs: SplitAddrs(addr)}).Resolve()
		if err != nil || p.CACert != filepath.Join(dir, "ca") || (p.ClientKey+string(p.InitToken) != "") != inherits {
			t.Errorf("%q: %+v, %v", addr, p, err)
		}
	}
}

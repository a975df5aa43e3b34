package redact

import (
	"strings"
	"testing"
)

const (
	secretKey = "q7Hc2LxW9fRt4ZbN6mKd1YsV8pGj3EuA5oTi0CwXnBe"
	keyID     = "AKIAABCDEFGHIJKLMNOP"
)

var (
	share = "lockstep1" + strings.Repeat("qpzry9x8gf", 9)
	token = "AQAAAAE" + strings.Repeat("x8-Zk_31Qa", 20)
)

func TestSecretsAreRedactedWhereverTheyStand(t *testing.T) {
	for _, secret := range []string{share, strings.ToUpper(share), share[:64], token, token[:100], secretKey,
		"lockstep1 " + strings.TrimSpace(strings.Repeat("qpzry9 ", 15)),
		keyID + "." + secretKey, keyID + ":" + secretKey,
		"lst.ASIAABCDEFGHIJKLMNOP.ABCDEFGHIJKLMNOPQRSTUVWXYZ", "lsc.ASIAABCDEFGHIJKLMNOP.ABCDEFGHIJKLMNOPQRSTUVWXYZ"} {
		for _, around := range [][2]string{{}, {"alias/", ""}, {`There is no user "`, `".`}, {"Bearer ", ", ok"}} {
			got := Text(around[0] + secret + around[1])
			if rest := strings.Replace(got, keyID+":", "", 1); rest != around[0]+redacted+around[1] {
				t.Errorf("%s: got %q", secret, got)
			}
		}
	}
}

func TestPasswordsInURLsAreRedacted(t *testing.T) {
	got, want := Tokens("at https://ann:p@ss@kms1:8200, or"), "at https://ann:[redacted]@kms1:8200, or"
	if got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestNamesStay(t *testing.T) {
	for _, name := range []string{"", keyID, "arn:aws:sts::111122223333:assumed-role/app/ann@example.com",
		"arn:aws:kms:us-east-1:111122223333:key/1234abcd-12ab-34cd-56ef-1234567890ab", strings.Repeat("0a", 32),
		"SHA256:" + secretKey, secretKey + "=", secretKey + "x", strings.Repeat("a", 43),
		"/tmp/BackupOfTheProductionClusterInParis20270109/data",
		"ann@example.com at https://id.example.com:8443/realms/a@b",
		"lockstep1 is sealed: " + strings.Repeat("go on ", 30),
		"lockstep1.kms-nodes.production.svc.cluster.local.example.internal:8300"} {
		if got := Text(name); got != name {
			t.Errorf("got %q, want %q", got, name)
		}
	}
	if got := Tokens(secretKey); got != secretKey {
		t.Errorf("got %q, want a subject of that form to stay", got)
	}
}

func FuzzText(f *testing.F) {
	f.Add("alias/", " and https://a:b@c")
	f.Fuzz(func(t *testing.T, before, after string) {
		for _, secret := range []string{share, token, secretKey} {
			if got := Text(before + " " + secret + " " + after); strings.Count(got, secret) >
				strings.Count(before+" "+after, secret) {
				t.Errorf("got %q", got)
			}
		}
	})
}

func BenchmarkTokens(b *testing.B) {
	for b.Loop() {
		Tokens("arn:aws:kms:us-east-1:111122223333:key/1234abcd-12ab-34cd-56ef-1234567890ab")
	}
}

package console

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

func TestTheTrailTakesARangeOfTime(t *testing.T) {
	s := newSite(t).signIn()
	s.CreateKey(s.root)
	ago := func(d time.Duration) string { return time.Now().UTC().Add(-d).Format(formTime) }
	for query, want := range map[string]string{
		"since=" + ago(time.Hour) + "&until=" + ago(-time.Hour): ">CreateKey<",
		"since=" + ago(-time.Hour):                              "No record matches",
		"until=" + ago(time.Hour):                               "No record matches",
		"since=" + ago(0) + "&until=" + ago(time.Hour):          "ends before it begins",
		"since=yesterday":                                       "Invalid time",
		"day=2020-02-03":                                        "03T00:00:00Z --until 2020-02-03T23:59:59.999Z",
		"until=2020-02-03T04:05":                                "--until 2020-02-03T04:05:00.999Z",
		"until=2020-02-03T04:05:06.007%2B01:00":                 "--until 2020-02-03T03:05:06.007Z",
	} {
		if w := s.send("/ui/trail?"+query, ""); !has(w, want) {
			t.Errorf("%s lacks %q", query, want)
		}
	}
}

func TestCurlIsGivenTheCAOnlyOverTLS(t *testing.T) {
	s := newSite(t).signIn()
	for _, path := range []string{"/ui/trail", unsealPath} {
		for origin, want := range map[string]bool{"https://kms": true, "http://kms": false} {
			if strings.Contains(commandsOf(s.send(origin+path, "")), `curl --cacert "$LOCKSTEP_CACERT" `) != want {
				t.Errorf("%s%s", origin, path)
			}
		}
	}
}

func TestSecretsAndFoldersLinkToTheirActivity(t *testing.T) {
	s := newSite(t).signIn()
	s.must(kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/kv/shop/db", TargetKeyID: s.CreateKey(s.root)})
	for _, name := range []string{"kv/shop/db", "kv/shopping"} {
		s.must(kms.OpPutSecret, &kms.PutSecretRequest{Name: name, Value: []byte("{}")})
		s.send("/ui/secrets/secret?name="+name, "do=show")
	}
	for _, page := range []string{"/ui/secrets/secret?name=kv/shop/db", "/ui/secrets?prefix=kv/shop/"} {
		address := regexp.MustCompile(`href="([^"]*)">Activity`).FindStringSubmatch(s.send(page, "").Body.String())[1]
		w := s.send(address, "")
		if strings.Count(w.Body.String(), "Value read") != 1 || has(w, "shopping") || !has(w, "Period: ") {
			t.Errorf("%s: %s", address, w.Body)
		}
	}
	for query, want := range map[string]string{"resource=kv/shop/db": "also matches the following secret",
		"resource=kv/sho": "Check the name", "key=alias/kv/shop/db": "Activity of the key"} {
		if !has(s.send("/ui/trail?"+query, ""), want) {
			t.Errorf("%s lacks %q", query, want)
		}
	}
}

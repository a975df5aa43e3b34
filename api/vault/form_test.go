package vault

import (
	"encoding/json"
	"net/url"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

func TestFormBodies(t *testing.T) {
	l := newLogins(t).appRole(kms.UpdateRoleRequest{})
	c := l.with("Content-Type", "application/x-www-form-urlencoded; charset=utf-8")
	c.send("POST", "auth/approle/login", "role_id=ci-id&secret_id="+url.QueryEscape(l.secretID(""))).is(200)
	ciphertext := c.send("POST", "transit/encrypt/k", "plaintext=aGk=").is(200).text("data.ciphertext")
	c.send("POST", "transit/decrypt/k", "ciphertext="+url.QueryEscape(ciphertext)).is(200, `"aGk="`)
	c.send("POST", "transit/encrypt/k", ` {"plaintext":"aGk="}`).is(200)
	c.send("POST", "transit/random", "null").is(200)

	c.send("POST", "sys/mounts/old", "type=kv").is(204)
	c.send("POST", "old/db", "password=a+%22b%26&host=x&host=y&empty=").is(204)
	for _, bad := range []string{`'{"a":"b="}'`, `{a:b=}`, "\uFEFFa=b", "a", "a=b&c", "a=100%", "a=%zz", "a=%ff",
		strings.Repeat("a=b&", maxFormFields+1)} {
		c.send("POST", "old/db", bad).is(400)
		c.send("POST", "transit/random", bad).is(400)
		c.withToken("").send("POST", "old/db", bad).is(403)
	}
	l.send("POST", "old/db", "without=label").is(400)
	c.get("old/db").is(200, `{"empty":"","host":"x,y","password":"a \"b&"}`)

	c.send("POST", "secret/data/db", "data=x").is(400)
	for range 2 {
		c.send("POST", "secret/data/db", `{"data":{"a":"b"}}`).is(200)
	}
	c.send("POST", "secret/delete/db", "versions=1&versions=2").is(204)
	c.get("secret/data/db?version=1").is(404)
	c.get("secret/data/db?version=2").is(404)
}

func FuzzForm(f *testing.F) {
	for _, seed := range []string{"", "=", "a=1&b=%2B+%25%00&a=2&&", "a=%", "a=%4", "%c3%a9=\x01;", "a=%ff"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, form string) {
		body, err := formToJSON([]byte(form))
		if err != nil {
			return
		}
		var got map[string]string
		want, err := url.ParseQuery(strings.ReplaceAll(form, ";", "%3B"))
		if err != nil || json.Unmarshal(body, &got) != nil || len(got) != len(want) {
			t.Fatalf("got %s, want %v (%v)", body, want, err)
		}
		for name, values := range want {
			if got[name] != strings.Join(values, ",") {
				t.Errorf("got %s, want %v", body, want)
			}
		}
	})
}

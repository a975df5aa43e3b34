package console

import (
	"encoding/base64"
	"fmt"
	"html"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

const (
	dbSecret = "/ui/secrets/secret?name=kv/db"
	dbForm   = "/ui/secrets/write?name=kv/db"
)

// newSecretSite returns a site whose visitor is signed in, with versions 1 to n of the secret kv/db.
func newSecretSite(t *testing.T, n int) *site {
	s := newSite(t).signIn()
	for i := range n {
		s.must(kms.OpPutSecret, &kms.PutSecretRequest{Name: "kv/db", Value: fmt.Appendf(nil, `{"p":"hunter%d"}`, i+1)})
	}
	return s
}

func (s *site) secret(name string) (string, int) {
	a := s.must(kms.OpGetSecret, &kms.GetSecretRequest{Name: name}).(*kms.GetSecretAnswer)
	return string(a.Value), a.Version.Version
}

// commandsOf returns the equivalent commands on a page.
func commandsOf(w *httptest.ResponseRecorder) string {
	_, commands, _ := strings.Cut(w.Body.String(), `id="same"`)
	return html.UnescapeString(commands)
}

func TestOnlyAPostShowsASecretAndTheTrailSaysSo(t *testing.T) {
	s := newSecretSite(t, 2)
	for _, address := range []string{dbSecret + "&do=show", dbForm + "&do=load&content=hunter&key=hunter",
		"/ui/secrets?prefix=kv/"} {
		if w := s.send(address, ""); w.Code != 200 || has(w, "hunter") {
			t.Errorf("%s: status %d, or it has the value", address, w.Code)
		}
	}
	if s.send(dbSecret, "do=show", "Sec-Fetch-Site", "cross-site"); strings.Contains(string(s.Lines()), "GetSecret") {
		t.Error("a link or another site reads the secret")
	}
	for _, row := range [][3]string{{dbSecret, "do=show", "hunter2"}, {dbSecret, "do=show&version=1", "hunter1"},
		{dbForm, "do=load", "hunter2"}} {
		w := s.send(row[0], row[1])
		if !has(w, row[2]) || w.Header().Get("Cache-Control") != "no-store" || !has(w, "data-fleeting") ||
			strings.Contains(commandsOf(w), "hunter") || !strings.Contains(commandsOf(w), "secret get") {
			t.Errorf("%v: %s", row, w.Body)
		}
	}
	if n := strings.Count(s.send("/ui/trail", "").Body.String(), ">GetSecret<"); n != 3 {
		t.Errorf("the trail's first page shows %d of 3 reads", n)
	}
}

func TestASecretsValueGoesNowhereElse(t *testing.T) {
	s := newSecretSite(t, 0)
	for _, content := range []string{"p=hunter2", `{"p":"hunter2" x}`, "hunter2", "p=hunter2\np=hunter2"} {
		w := s.send("/ui/secrets/write", "do=save&name=kv/db&content="+url.QueryEscape(content))
		flash, _ := base64.RawURLEncoding.DecodeString(s.cookies[flashCookie.name])
		elsewhere := fmt.Sprint(w.Header(), string(flash), commandsOf(w), &s.log, string(s.Lines()))
		if strings.Contains(elsewhere, "hunter2") || strings.Contains(elsewhere, "eyJwIjoi") { // {"p":" in base64
			t.Errorf("%q is in %s", content, elsewhere)
		}
		if w.Code != 303 && strings.Count(w.Body.String(), "hunter2") != strings.Count(content, "hunter2") {
			t.Errorf("%q is not given back in the form alone", content)
		}
	}
}

func TestSecretValuesAreReadAsTyped(t *testing.T) {
	for text, want := range map[string]string{
		"export b = ' <x> '\n#c=d\na=1=2":  `{"a":"1=2","b":" <x> "}`,
		" {\n\"n\": 12345678901234567890}": `{"n":12345678901234567890}`,
		"c2VjcmV0Cg==":                     "line 1", "a=1\nb": "line 2", "{\n\n]": "line 3", " \n": "empty",
		"a=${B}": "'lockstep secret put --expand'", `{"value":"","version":{"version":1,"key_id":""}}`: "whole output",
	} {
		if got, err := parseSecretValue(text); string(got) != want && !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q gives %s, %v", text, string(got), err)
		}
	}
	if got := fmt.Sprint(fieldsOf([]byte(`{"a":"x\r\n","b":"y\n","c":null}`))); got !=
		"[{a \"x\\r\\n\" true} {b y\n false} {c null true}]" {
		t.Errorf("a text that a browser would change is shown as %q", got)
	}
}

func TestWritingASecretLosesNothing(t *testing.T) {
	s := newSecretSite(t, 1)
	for range 2 {
		if w := s.send(dbForm, "do=save&once=1&was=kv/db&cas=1&content=p=second"); w.Code != 303 {
			t.Errorf("a form that is sent twice: %d", w.Code)
		}
	}
	for address, form := range map[string]string{dbForm: "was=kv/db&cas=1", "/ui/secrets/write": "name=kv/db",
		"/ui/secrets/write?": "name=kv/db&was=kv/other&cas=2"} {
		if w := s.send(address, "do=save&content=p=late&"+form); !has(w, "Nothing was written") ||
			!has(w, `name="cas" value="2"`) || !has(w, "p=late") {
			t.Errorf("%s writes over a version that it has not seen: %d", form, w.Code)
		}
	}
	s.must(kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: "kv/db", MaxVersions: new(1)})
	const third = "do=save&was=kv/db&cas=2&content=p=third"
	if w := s.send(dbForm, third); !has(w, "destroys versions 1 to 2") {
		t.Errorf("a write destroys versions without asking: %d", w.Code)
	}
	if value, n := s.secret("kv/db"); value != `{"p":"second"}` || n != 2 {
		t.Errorf("version %d is %s", n, value)
	}
	if s.send(dbForm, third+"&sure=on"); !has(s.send(dbSecret, ""), "This write destroyed versions 1 to 2") {
		t.Error("a confirmed write does not say what it destroyed")
	}
}

func TestMountsLimitIsAskedAbout(t *testing.T) {
	s := newSecretSite(t, 2)
	s.must(kms.OpUpdateMount, &kms.UpdateMountRequest{Path: "kv", MaxVersions: new(1)})
	if w := s.send(dbForm, "do=save&was=kv/db&cas=2&content=p=third"); !has(w, "destroys versions 1 to 2") {
		t.Errorf("a write destroys versions without asking: %d", w.Code)
	}
}

func TestVersionsArePagedDeletedAndUndeleted(t *testing.T) {
	s := newSecretSite(t, versionRows+1)
	if w := s.send(dbSecret, ""); has(w, ">Version 1<") || !has(w, "marker=1&") ||
		!has(s.send(dbSecret+"&marker=1", ""), ">Version 1<") {
		t.Error("the oldest version is not on the second page")
	}
	if w := s.send(dbSecret, "do=delete"); w.Code != 400 {
		t.Errorf("a deletion without a version: %d", w.Code)
	}
	for _, row := range [][2]string{{"delete", "is deleted"}, {"undelete", "hunter3"}} {
		s.send(dbSecret, "version=3&do="+row[0])
		if commands := commandsOf(s.send(dbSecret, "")); !strings.Contains(commands, row[0]+" kv/db 3<") ||
			!has(s.send(dbSecret, "do=show&version=3"), row[1]) {
			t.Errorf("%s: %s", row[0], commands)
		}
	}
}

func TestANameThatEndsInASpaceIsAnotherSecret(t *testing.T) {
	s := newSecretSite(t, 1)
	s.must(kms.OpPutSecret, &kms.PutSecretRequest{Name: "kv/db ", Value: []byte(`{"p":"spaced"}`)})
	if !has(s.send(dbSecret+"+", "do=show"), "spaced") {
		t.Error("the page shows another secret")
	}
}

func TestAReaderOfOneSecretFindsIt(t *testing.T) {
	s := newSecretSite(t, 1)
	s.signInAs("reader", "kv:GetSecret")
	if w := s.send("/ui/secrets?prefix=kv/db", ""); !has(w, "enter its full name") || !has(w, "Open the secret") {
		t.Error(w.Body)
	}
	if w := s.send(dbSecret, "do=show"); !has(w, "hunter1") || has(w, "Write a new version") {
		t.Error(w.Body)
	}
	if w := s.send(dbForm, "do=save&content=p=mine"); w.Code != 403 || !has(w, "kv:PutSecret") || !has(w, "p=mine") {
		t.Error(w.Body)
	}
}

func TestTheEditFormKeepsEveryValue(t *testing.T) {
	const value = `{"#a":" \"x\" # y\r\n","export b":"'$c\\\u0000","e":"","n":[1.10,null]}`
	if got, err := parseSecretValue(indentJSON(value)); string(got) != value {
		t.Errorf("%s, %v", string(got), err)
	}
}

package console

import (
	"fmt"
	"html"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

// save posts the form that follows a version of kv/db, and returns the page that the visitor then sees.
func (s *site) save(after int, form string) string {
	w := s.send(dbForm, fmt.Sprintf("do=save&was=kv/db&cas=%d&%s", after, form))
	if to := w.Header().Get("Location"); to != "" {
		w = s.send(to, "")
	}
	return html.UnescapeString(w.Body.String())
}

func TestEditsKeepTheOtherFields(t *testing.T) {
	s := newSecretSite(t, 0)
	const kept = `"big":12345678901234567890,"list":[1.0,null],`
	s.must(kms.OpPutSecret, &kms.PutSecretRequest{Name: "kv/db", Value: []byte(`{` + kept + `"port":1}`)})
	if w := s.send(dbForm, "do=open&edit=change&field=port&was=kv/db&cas=1"); !has(w, "\n1</textarea>") ||
		!has(w, `name="json" checked`) {
		t.Errorf("the form lacks the number: %s", w.Body)
	}
	for _, step := range []struct {
		after             int
		form, said, value string
	}{
		{1, "edit=change&field=port&json=on&content=2", `"port" was changed.`, `"port":2`},
		{2, "edit=change&field=port&json=on&content=x", "not valid JSON", `"port":2`},
		{2, "edit=set&field=url&content=a<${b}%0D%0Ac", `"url" was added.`, `"port":2,"url":"a<${b}\nc"`},
		{2, "edit=remove&field=port", "Save again to apply your change", `"port":2,"url":"a<${b}\nc"`},
		{3, "edit=remove&field=url", `patch kv/db --remove url`, `"port":2`},
		{4, "edit=remove&field=url", "does not have this field", `"port":2`},
		{4, "edit=change&field=url&content=a", "does not have this field", `"port":2`},
		{4, "edit=set&field=a%3Dhunter2", "only the field's name", `"port":2`},
		{4, "edit=set&field=port&content=3", "is now text", `"port":"3"`},
		{4, "edit=restore&version=1", "may not have seen", `"port":"3"`},
		{5, "edit=restore&version=1", "the value of version 1", `"port":1`},
	} {
		page := s.save(step.after, step.form)
		if value, _ := s.secret("kv/db"); value != "{"+kept+step.value+"}" || !strings.Contains(page, step.said) {
			t.Fatalf("%s: %s\n%s", step.form, value, page)
		}
	}
	if w := s.send(dbForm+"&edit=remove&field=port", ""); has(w, `name="edit"`) {
		t.Error("a link chooses an edit")
	}
}

// A reload, Back and a new sign-in all request the form's URL without the form.
func TestAnInterruptedEditNeverBecomesAReplacement(t *testing.T) {
	s := newSecretSite(t, 2)
	forms := regexp.MustCompile(`action="(/ui/secrets/write.*?)".*?name="edit" value="(\w+)"`).
		FindAllStringSubmatch(s.send(dbSecret, "do=show").Body.String(), -1)
	if len(forms) != 4 {
		t.Fatalf("got the edits %q, want four", forms)
	}

	for _, form := range forms {
		address := html.UnescapeString(form[1])
		if w := s.send(address, "do=open&field=p&version=1&edit="+form[2]); w.Code != 200 || has(w, "Replace all") {
			t.Errorf("%s: got status %d, want a form with its own heading: %s", form[2], w.Code, w.Body)
		}
		if to := s.send(address, "").Header().Get("Location"); to != link("/ui/secrets/secret", "name", "kv/db") ||
			!has(s.send(to, ""), "form was closed") {
			t.Errorf("%s: got a redirect to %q, want the secret's page with an explanation", form[2], to)
		}
	}
}

func TestWritesWarnOfWhatBreaksAnApplication(t *testing.T) {
	const newline, run = "value ends with a newline", "will refuse this secret"
	s := newSecretSite(t, 1)
	for i, step := range []struct{ form, warning, stored string }{
		{"edit=change&field=p&content=hunter2%0D%0A", newline, `"hunter2\n"`},
		{"edit=change&field=p&content=a%0D%0Ab%0D%0A", "", `"a\nb\n"`},
		{"edit=change&field=p&json=on&content=1%0D%0A", "", `"p":1`},
		{"edit=set&field=stripe-key&content=hunter2", run, `"stripe-key":"hunter2"`},
		{"edit=change&field=stripe-key&content=b", "", `"stripe-key":"b"`},
		{"content=p%3Da%0D%0Astripe-key%3Dc%0D%0A", "", `"stripe-key":"c"`},
		{"edit=remove&field=stripe-key", "", `{"p":"a"}`},
		{"content=p%3Da%0D%0APATH%3Dhunter2", run, `"PATH":"hunter2"`},
		{"edit=restore&version=1", "", `{"p":"hunter1"}`},
		{"edit=restore&version=5", run, `"stripe-key":"hunter2"`},
		{"content=p%3D$2b$10$abc%0D%0Astripe-key%3Dc", "", `"$2b$10$abc"`},
	} {
		page := s.save(1+i, step.form)
		if value, _ := s.secret("kv/db"); !strings.Contains(value, step.stored) {
			t.Fatalf("%s: got %s, want %s", step.form, value, step.stored)
		}

		note := regexp.MustCompile(`class="note (\w+)" role="status">.*`).FindStringSubmatch(page)
		if (note[1] == "warn") != (step.warning != "") || !strings.Contains(note[0], step.warning) ||
			strings.Contains(page, "hunter") {
			t.Errorf("%s: got %s, want the warning %q and no value", step.form, note[0], step.warning)
		}
	}
}

func TestEveryEditAsksBeforeItDestroys(t *testing.T) {
	s := newSecretSite(t, 2)
	s.must(kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: "kv/db", MaxVersions: new(2)})
	for i, form := range []string{"edit=restore&version=1", "edit=change&field=p&content=a",
		"edit=set&field=q&content=a", "edit=remove&field=p"} {
		if page := s.save(2+i, form); !strings.Contains(page, "select the checkbox") {
			t.Fatalf("%s: %s", form, page)
		}
		if page := s.save(2+i, form+"&sure=on"); !strings.Contains(page, fmt.Sprint("destroyed version ", 1+i)) {
			t.Fatalf("%s: %s", form, page)
		}
	}
}

func TestWholeValueNamesWhatItDrops(t *testing.T) {
	s := newSecretSite(t, 1)
	page := s.save(1, "content="+url.QueryEscape("URL=hunter2"))
	if !strings.Contains(page, `dropped the fields "p" of version 1`) || strings.Contains(page, "hunter") {
		t.Error(page)
	}
	var many string
	for i := range 700 {
		many += fmt.Sprintf("%s%d=a\n", strings.Repeat("<", 30), i)
	}
	s.save(2, "content="+url.QueryEscape(many))
	if page := s.save(3, "content=a%3Db"); !strings.Contains(page, "Version 4 was saved. It dropped") ||
		len(s.cookies[flashCookie.name]) > maxCookieBytes {
		t.Error(page)
	}
}

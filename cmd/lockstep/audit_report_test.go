package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/vault"
	"github.com/lockstep-kms/lockstep/kms"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

func personAt(t *testing.T, h http.Handler, who st.Credentials) person {
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	return person{t, map[string]string{"LOCKSTEP_ADDR": s.URL, "LOCKSTEP_ACCESS_KEY_ID": who.AccessKeyID,
		"LOCKSTEP_SECRET_ACCESS_KEY": who.Secret}, ""}
}

// reports checks the operations and outcomes in the report of each name, summed over all principals.
func (p person) reports(want string, names ...string) {
	p.t.Helper()
	counts := map[string]int{}
	for _, word := range strings.Fields(want) {
		counts[word]++
	}
	for _, name := range names {
		var r struct {
			Principals []struct {
				Refused, Changes int
				Reads            int `json:"value_reads"`
				Operations       map[string]int
			}
		}
		_ = json.Unmarshal([]byte(p.does("audit report -o json "+name)), &r)
		got := map[string]int{}
		for _, u := range r.Principals {
			maps.Copy(u.Operations, map[string]int{"refused": u.Refused, "change": u.Changes, "read": u.Reads})
			for word, n := range u.Operations {
				if n > 0 {
					got[word] += n
				}
			}
		}
		if !maps.Equal(got, counts) {
			p.t.Errorf("%s:\n got %v\nwant %v", name, got, counts)
		}
	}
}

func TestReportHasEveryCallOnASecretAndNoOther(t *testing.T) {
	t.Parallel()
	w, _ := st.AliceWorld(t, st.Options{})
	alice := personAt(t, handler(&node{}, w.Service), w.Alice)
	auditor := alice.hires("auditor --policy LockstepAuditor")
	bob := personAt(t, handler(&node{}, w.Service), w.Bob)
	bob.does("secret put kv/shop/db a=b", "secret get kv/shop/db")
	alice.does("mount enable old --type kv --kv-version 1")
	vaultAPI := vault.New(vault.Config{Service: w.Service, Node: &node{}, Door: door.New(door.Config{})}).Handler()
	truth := map[string]string{}
	for _, c := range [][3]string{
		{"secret put kv/shop/db a=b", "kv/shop/db", "PutSecret change"},
		{"secret get kv/shop/db", "kv/shop/db", "GetSecret read"},
		{"secret get kv/shop/db --version 9", "kv/shop/db", "GetSecret refused"},
		{"secret describe kv/shop/db", "kv/shop/db", "DescribeSecret"},
		{"secret put kv/shop/db2 a=b", "kv/shop/db2", "PutSecret change"},
		{"secret put kv/shopping/kv/shop/db a=b", "kv/shopping/", "PutSecret change"},
		{"secret get kv/shop/never", "kv/shop/never", "GetSecret refused"},
		{"secret get kv/shop", "", ""}, // This slip must not hide the folder.
		{"secret list kv/shop/db", "kv/shop/", "ListSecrets"},
		{"LIST kv/metadata/shop", "kv/shop/", "ListSecrets"},
		{"GET kv/data/shop/db", "kv/shop/db", "GetSecret read"},
		{"GET kv/data/shop/db?version=x", "kv/shop/db", "GetSecret refused"},
		{"GET kv/subkeys/shop/db", "kv/shop/db", "GetSecret read"},
		{"GET kv/metadata/shop/db", "kv/shop/db", "DescribeSecret"},
		{`PUT kv/data/shop/db {"data":{}}`, "kv/shop/db", "PutSecret change"},
		{`PUT kv/data/shop/db {"data":1}`, "kv/shop/db", "PutSecret refused"},
		{`PATCH kv/data/shop/db {"data":{"c":1}}`, "kv/shop/db", "PutSecret change"},
		{`PATCH kv/data/shop/db {}`, "kv/shop/db", "PutSecret refused"},
		{`PUT kv/metadata/shop/db {"max_versions":9}`, "kv/shop/db", "UpdateSecret change"},
		{`PUT kv/delete/shop/db {"versions":[1]}`, "kv/shop/db", "DeleteSecretVersions change"},
		{`PUT kv/undelete/shop/db {"versions":[1]}`, "kv/shop/db", "UndeleteSecretVersions change"},
		{`PUT kv/destroy/shop/db {"versions":[1]}`, "kv/shop/db", "DestroySecretVersions change"},
		{"DELETE kv/metadata/shop/db", "kv/shop/db", "DestroySecret change"},
		{"DELETE kv/metadata/shopping/kv/shop/db", "kv/shopping/", "DestroySecret change"},
		{`PUT old/data/x {"a":1}`, "old/data/x", "PutSecret change"},
		{"GET old/data/x", "old/data/x", "GetSecret read"},
		{"LIST old/data", "old/", "ListSecrets"},
		{"DELETE old/data/x", "old/data/x", "DeleteSecretVersions change"},
	} {
		if words := strings.Fields(c[0]); words[0] == "secret" {
			lockstep(t, alice.env, "", words...)
		} else {
			q := httptest.NewRequest(words[0], "/v1/"+words[1], strings.NewReader(strings.Join(words[2:], "")))
			q.Header.Set("X-Vault-Token", w.Alice.AccessKeyID+"."+w.Alice.Secret)
			vaultAPI.ServeHTTP(httptest.NewRecorder(), q)
		}
		truth[c[1]] += c[2] + " "
	}
	auditor.isDenied("secret get kv/shop/db")
	truth["kv/shop/db"] += "GetSecret refused "
	truth["kv/shop/"] += truth["kv/shop/db"] + truth["kv/shop/db2"] + truth["kv/shop/never"]
	truth["old/"] += truth["old/data/x"]
	delete(truth, "")
	arn := "arn:aws:kv:us-east-1:" + st.AliceID + ":secret/"
	for name, want := range truth {
		auditor.reports(want, name, arn+name, strings.TrimPrefix(name, "kv/"), strings.TrimSuffix(name, "/"))
		bob.reports("", arn+name)
	}
	auditor.gets(0, "audit report kv/shop/db", "does not exist")
	auditor.gets(0, "audit report "+arn+"kv/shop", "trailing slash")
	auditor.gets(0, "audit search --resource shop --limit 1", "raise --limit")
	auditor.gets(0, "audit search --event LookupEvents --error not_found -o json", `"events": []`)
	auditor.gets(1, "audit report kv/sho", "not_found")
	bob.gets(1, "audit report kv/shop/db2", "not_found")
}

func TestAnAliasWinsOverASecret(t *testing.T) {
	root := newRoot(t)
	root.does("key create --alias kv/orders", "secret put kv/orders a=b")
	root.reports("CreateKey change CreateAlias change", "kv/orders")
	root.gets(0, "audit report kv/orders", ":secret/kv/orders")
	root.does("alias delete kv/orders")
	root.reports("CreateKey change CreateAlias change DeleteAlias change", "kv/orders")
	root.gets(0, "audit search --resource kv/orders", ":secret/kv/orders")
}

func TestReportSaysWhatItDoesNotKnow(t *testing.T) {
	unknown := json.RawMessage(`{"eventID":"1","errorCode":"outcome_unknown","readOnly":false}`)
	none := &kms.AuditCoverage{}
	gap := &kms.AuditCoverage{Gaps: []kms.AuditGap{{Node: "a", Reason: kms.AuditGapMissing, Until: kms.When(1500)}}}
	for _, c := range []struct {
		page        kms.LookupEventsAnswer
		table, json string
	}{
		{kms.LookupEventsAnswer{Coverage: none}, "Period: 2026-01-01T00:00:00Z to 2", `"complete":true`},
		{kms.LookupEventsAnswer{}, "Incomplete: The server did not check", `"complete":false`},
		{kms.LookupEventsAnswer{Coverage: none, SilentNodes: 1}, "incomplete: 1 of the", `"complete":false`},
		{kms.LookupEventsAnswer{Coverage: gap}, "a lacks records from before 1970-01-01T00:00:02Z", `"complete":false`},
		{kms.LookupEventsAnswer{Events: []json.RawMessage{unknown}}, "outcome is unknown for 1 of",
			`"calls":1,"refused":0,"outcome_unknown":1,"value_reads":0,"changes":0`},
	} {
		n := &node{pages: map[*kms.Operation][]any{kms.OpLookupEvents: {&c.page, &c.page}}}
		p := person{t: t, env: serve(t, n)}
		line := fmt.Sprintf("audit report %s --since 2026-01-01", testARN)
		code, rows, summary := lockstep(t, p.env, "", strings.Fields(line)...)
		if code != c.page.SilentNodes || !strings.Contains(summary, c.table) ||
			strings.Count(rows, "\n") != 1+len(c.page.Events) {
			t.Errorf("exit status %d, want %q after the rows:\n%s%s", code, c.table, rows, summary)
		}
		if got := strings.Join(strings.Fields(p.gets(code, line+" -o json", "")), ""); !strings.Contains(got, c.json) {
			t.Errorf("%s lacks %s", got, c.json)
		}
	}
}

func TestSearchWarnsOfGapsInItsResult(t *testing.T) {
	event := json.RawMessage(`{"eventTime":"2026-01-02T00:00:00Z"}`)
	page := &kms.LookupEventsAnswer{Events: []json.RawMessage{event, event}, Coverage: &kms.AuditCoverage{
		Gaps: []kms.AuditGap{{Node: "a", Reason: kms.AuditGapMissing, Until: kms.When(1500)}}}}
	for flags, want := range map[string]string{
		"--all": "a lacks records", "--limit 1": "",
		"--since 2026-01-02 --until 2026-01-02": "period is empty", "--since 2999-01-01": "period is empty",
	} {
		n := &node{pages: map[*kms.Operation][]any{kms.OpLookupEvents: {page}}}
		code, _, said := lockstep(t, serve(t, n), "", strings.Fields("audit search "+flags)...)
		if code != 0 || !strings.Contains(said, want) || want == "" && said != "" {
			t.Errorf("%s: exit status %d: %s", flags, code, said)
		}
	}
}

func TestRequireComplete(t *testing.T) {
	event := json.RawMessage(`{"eventTime":"2026-01-02T00:00:00Z"}`)
	none := &kms.AuditCoverage{}
	gap := &kms.AuditCoverage{Gaps: []kms.AuditGap{{Node: "a", Reason: kms.AuditGapMissing, Until: kms.When(1500)}}}
	check := func(line string, page kms.LookupEventsAnswer, why string) {
		page.Events = []json.RawMessage{event, event}
		fails := min(len(why), 1)
		byDefault := page.SilentNodes
		if strings.HasPrefix(line, "show") { // It has found the record.
			byDefault = 0
		}
		for flags, want := range map[string]int{"": byDefault, "--require-complete": fails,
			"--require-complete -o json": fails} {
			n := &node{pages: map[*kms.Operation][]any{kms.OpLookupEvents: {&page}}}
			code, out, said := lockstep(t, serve(t, n), "", strings.Fields("audit "+line+" "+flags)...)
			if code != want || out == "" || (want == 1 && !strings.Contains(said, "complete: "+why)) {
				t.Errorf("%s %s: exit status %d, want %d: %s", line, flags, code, want, said)
			}
		}
	}
	for _, line := range []string{"report " + testARN, "search", "show 1"} {
		check(line, kms.LookupEventsAnswer{Coverage: none}, "")
		check(line, kms.LookupEventsAnswer{}, "The server did not check")
		check(line, kms.LookupEventsAnswer{Coverage: gap}, "a lacks records")
		check(line, kms.LookupEventsAnswer{Coverage: none, SilentNodes: 1}, "1 of the nodes")
	}
	check("search --limit 1", kms.LookupEventsAnswer{Coverage: none}, "There may be older records")
}

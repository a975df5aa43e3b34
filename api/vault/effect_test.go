package vault

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestLaggingNodeLiftsALimit(t *testing.T) {
	c := newCaller(t)
	lagging := c.at(servicetest.Options{})
	lagging.node.Lag(true)
	c.send("POST", "kv/config", `{"max_versions":1}`).is(204)
	lagging.send("POST", "kv/config", `{"max_versions":0}`).is(204)
	c.at(servicetest.Options{}).get("kv/config").is(200, `"max_versions":0`)
}

func TestMisspelledSettingIsNamed(t *testing.T) {
	c := newCaller(t)
	const body, warning = `{"cas_requierd":true}`, "had no effect: cas_requierd"
	c.warns("POST", "kv/config", body, warning)
	c.warns("POST", "kv/metadata/a", body, warning)
	c.warns("PATCH", "kv/metadata/a", body, warning)
	c.warns("POST", "kv/config", `{"a\r\nb":1}`, "had no effect: a??b")
}

// warns checks that a request returns 204 with exactly these warnings, in its headers and its last audit record.
func (c caller) warns(method, path, body string, warnings ...string) {
	c.t.Helper()
	var r reply
	records := c.recordsOf(func() { r = c.send(method, path, body).is(204) })
	record := records[len(records)-1]
	headers := r.Header().Values("Lockstep-Warning")
	if r.Body.Len() != 0 || len(headers) != len(warnings) || strings.Count(record, `"warning":`) != len(warnings) {
		c.t.Fatalf("%s: body %q, headers %q, record %s; want %q", r.what, r.Body, headers, record, warnings)
	}
	for i, want := range warnings {
		if !strings.Contains(headers[i], want) || !strings.Contains(record, headers[i]) {
			c.t.Errorf("%s: header %q, record %s; want %q", r.what, headers[i], record, want)
		}
	}
}

func TestWarningsKeepStatus204(t *testing.T) {
	c := newCaller(t)
	for range 5 {
		c.send("POST", "jobs/data/a", anyWrite).is(200)
	}
	c.warns("POST", "jobs/config", `{"max_versions":9}`)
	c.warns("POST", "jobs/config", `{"max_versions":3}`, "jobs/ destroy 3 ")
	c.warns("POST", "jobs/config", `{"max_versions":2,"typo":1}`, "jobs/ destroy 4 ", "had no effect: typo")
	var metadata struct{ Data json.RawMessage }
	if err := json.Unmarshal(c.get("jobs/metadata/a").is(200).Body.Bytes(), &metadata); err != nil {
		t.Fatal(err)
	}
	c.warns("POST", "jobs/metadata/a", string(metadata.Data), "had no effect: created_time, current_version")

	// In KV version 1, these bodies are secret values.
	c.send("POST", "sys/mounts/old", `{"type":"kv"}`).is(204)
	c.warns("POST", "old/config", `{"password":"a"}`)
	c.warns("POST", "old/metadata/a", `{"password":"a"}`)
}

func TestSkippedVersionsAreNamedInAHeader(t *testing.T) {
	c := newCaller(t)
	c.send("POST", "jobs/data/a", anyWrite).is(200)
	for _, verb := range []string{"delete", "undelete", "destroy"} {
		for versions, want := range map[string]string{"[1]": "", "[1,9]": "[9]", "[8,9]": "[8 9]"} {
			r := c.send("POST", "jobs/"+verb+"/a", `{"versions":`+versions+`}`).is(204)
			if _, got, _ := strings.Cut(r.Header().Get("Lockstep-Warning"), "skipped: "); got != want {
				t.Errorf("%s %s: skipped %q, want %q", verb, versions, got, want)
			}
		}
	}
}

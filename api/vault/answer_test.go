package vault

import (
	"regexp"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

func TestResponsesKeepTheirFields(t *testing.T) {
	c := newCaller(t)
	const metadata = `{"created_time":"","custom_metadata":null,"deletion_time":"","destroyed":false,"version":1}`
	varying := regexp.MustCompile(`("created_time"|"request_id"):"[^"]+"`)
	for _, tc := range []struct{ method, path, body, data string }{
		{"PUT", "kv/data/a", `{"data":{"z":1,"a":2}}`, metadata},
		{"GET", "kv/data/a", "", `{"data":{"z":1,"a":2},"metadata":` + metadata + `}`},
		{"GET", "kv/subkeys/a", "", `{"metadata":` + metadata + `,"subkeys":{"z":null,"a":null}}`},
	} {
		got := varying.ReplaceAllString(c.send(tc.method, tc.path, tc.body).is(200).Body.String(), `$1:""`)
		want := `{"auth":null,"data":` + tc.data + `,"lease_duration":0,"lease_id":"","renewable":false,` +
			`"request_id":"","warnings":null,"wrap_info":null}` + "\n"
		if got != want {
			t.Errorf("%s %s:\n got %swant %s", tc.method, tc.path, got, want)
		}
	}
}

func TestTunedSettingCannotReplaceTheEnvelope(t *testing.T) {
	c := newCaller(t)
	c.direct(kms.OpCreateMount,
		&kms.CreateMountRequest{Path: "apps", Type: kms.MountKV, Tuning: map[string]string{"data": "7"}})
	c.send("GET", "sys/mounts/apps/tune", "").is(200, `"data":{"data":7,`)
}

func TestIndexFindsTheSameRouteAsAScan(t *testing.T) {
	d := New(Config{})
	variable := regexp.MustCompile(`\{.*?\}`)
	for _, rt := range allRoutes() {
		own, rest, _ := strings.Cut(rt.path, "/")
		for _, first := range []string{own, "sys", "auth", "transit", "kv", anyMount, ""} {
			path := first + "/" + variable.ReplaceAllString(rest, "data")
			want, _ := firstMatch(allRoutes(), path)
			if got, _ := firstMatch(d.index.candidates(first), path); got.path != want.path {
				t.Errorf("%s: got %q, want %q", path, got.path, want.path)
			}
		}
	}
}

package vault

import (
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestChosenVersionCountsAsUsed(t *testing.T) {
	c := newCaller(t)
	for name, row := range map[string]struct{ route, members string }{
		"hmac":    {"hmac", signed},
		"encrypt": {"encrypt", hello},
		"batch":   {"encrypt", `"batch_input":[{` + hello + `,"key_version":1}]`},
		"datakey": {"datakey/wrapped", `"bits":256`},
	} {
		c.transit("keys/"+name, "").is(200)
		first := func() kms.VersionUse {
			answer := c.direct(kms.OpGetKeyLastUsage, &kms.KeyRequest{KeyID: "alias/" + name})
			return answer.(*kms.KeyLastUsageAnswer).VersionUsage.Versions[0]
		}

		c.transit(row.route+"/"+name, signed+","+hello).is(200) // This caller follows the rotation.
		c.transit("keys/"+name+"/rotate", "").is(200)
		if got := first(); got.LastRequested != nil {
			t.Errorf("%s: got the use %+v, although nobody chose the version", name, got.LastRequested)
		}

		c.transit(row.route+"/"+name, `%s,"key_version":1`, row.members).is(200)
		if got := first(); got.LastRequested == nil || got.LastDecrypt != nil || got.LastRefused != nil {
			t.Errorf("%s: got %+v, want only a request for the version", name, got)
		}

		c.transit("keys/"+name+"/config", `"min_decryption_version":2`).is(200)
		c.transit(row.route+"/"+name, `%s,"key_version":1`, row.members).is(400)
		if got := first(); got.LastRefused == nil {
			t.Errorf("%s: got %+v, want a refusal", name, got)
		}
	}
}

func TestMinimumVersionWarnsOfAbsentNodes(t *testing.T) {
	c := newCaller(t)
	c.transit("keys/app", "").is(200)
	c.transit("keys/app/rotate", "").is(200)

	end := c.cluster.Now() + servicetest.Day.Milliseconds()
	c.node.SetFaults(servicetest.Faults{AbsentMembers: map[string]int64{"far": end}})
	c.transit("keys/app/config", `"min_decryption_version":2,"deletion_allowed":true`).
		is(200, `"warnings":["These nodes are out of contact: far.`)
}

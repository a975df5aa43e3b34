package kmip

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/kmip/ttlv"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestAuditSearchHasEveryCallOnAnObjectAndNoOther(t *testing.T) {
	n, c := start(t)
	item := c.id(createKey(named("first")))
	id := string(item.Bytes)
	c.batch(op(opLocate, named("first")), op(opGet))
	c.batch(op(opGet, item, ttlv.MaximumItems.Int(1)))
	n.connect(n.enroll("stranger", "test")).batch(op(opGet, item))
	c.batch(op(opGet, ttlv.UniqueIdentifier.Text("x/"+id)))
	for _, request := range usualRequests(item) {
		c.must(request)
	}
	n.Must(t, n.Root, kms.OpRestoreObject, &kms.RestoreObjectRequest{ObjectID: id})
	n.Must(t, n.Root, kms.OpRenameObject, &kms.RenameObjectRequest{ObjectID: id, Name: "last"})
	const want = "Create Get Get! Get! Get GetAttributes GetAttributes SetAttribute SetAttribute Activate Rekey " +
		"EncryptWith DecryptWith Revoke Destroy Restore Rename"
	for _, name := range []string{id, "prod/" + id, "prod/last",
		kms.ObjectARN("aws", servicetest.Operator, "prod", id)} {
		var got []string
		page := n.Must(t, n.Root, kms.OpLookupEvents, &kms.LookupEventsRequest{Resource: name})
		for _, line := range slices.Backward(page.(*kms.LookupEventsAnswer).Events) {
			var e struct{ EventName, ErrorCode string }
			check(t, json.Unmarshal(line, &e))
			if e.ErrorCode != "" {
				e.EventName += "!"
			}
			got = append(got, strings.Replace(e.EventName, "Object", "", 1))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s has %v", name, got)
		}
	}
}

//go:build long

package vault

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// A key that has no room for another version or tag must still work, and be disabled and destroyed.
func TestFullKeyCanBeRevoked(t *testing.T) {
	regions := []string{"us-east-1", "eu-west-1", "eu-west-2"}
	for copies, versions := range map[int]int{1: kms.MaxKeyVersions, 3: 546} {
		c := newCaller(t).at(servicetest.Options{Regions: regions})
		id := c.direct(kms.OpCreateKey, &kms.CreateKeyRequest{AliasName: "alias/k",
			MultiRegion: copies > 1}).(*kms.KeyAnswer).Key.KeyID
		for _, region := range regions[1:copies] {
			c.direct(kms.OpReplicateKey, &kms.ReplicateKeyRequest{KeyID: id, ReplicaRegion: region})
		}
		first := c.transit("encrypt/k", hello).text("data.ciphertext")
		c.transit("keys/k/config", `"auto_rotate_period":"1h"`).is(200)
		for range versions - 1 {
			c.pass(61 * time.Minute)
		}
		c.cluster.Advance(61 * time.Minute)
		servicetest.Want(t, "a rotation of the full key", c.node.RunDue(t.Context()), kms.CodeLimitExceeded)
		c.get("transit/keys/k").is(200, fmt.Sprintf(`"latest_version":%d,`, versions), "no longer rotated")
		c.transit("keys/k/rotate", "").is(400, "no room")
		c.transit("decrypt/k", `"ciphertext":%q`, first).is(200, hello)
		var err error
		for i := 0; err == nil; i++ {
			tags := map[string]string{fmt.Sprint(i): strings.Repeat("字", 256)}
			_, err = c.attempt(kms.OpTagResource, &kms.TagResourceRequest{KeyID: id, Tags: tags})
		}
		if !strings.Contains(err.Error(), "would exceed the size limit") {
			t.Error(err)
		}
		c.transit("keys/k/config", `"min_decryption_version":500,"min_encryption_version":500`).is(200)
		c.direct(kms.OpDisableKey, &kms.KeyRequest{KeyID: id})
		for _, region := range regions[:copies] {
			call := servicetest.Call(c.cluster.Root, kms.OpScheduleKeyDeletion,
				&kms.ScheduleKeyDeletionRequest{KeyID: id})
			call.Region = region
			if _, err := c.node.Service.Do(t.Context(), call); err != nil {
				t.Fatal(err)
			}
		}
		c.pass(31 * day)
		c.pass(31 * day)
		if n := c.materials(); n != 0 {
			t.Errorf("%d versions outlive their key", n)
		}
	}
}

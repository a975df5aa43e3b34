package vault

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestLifeOfAKey(t *testing.T) {
	c := newCaller(t)
	arn := c.transit("keys/k", `"derived":"true","exportable":"false","auto_rotate_period":"2160h","min_encryption_versoin":0`).
		is(200, `"derived":true`, `"auto_rotate_period":7776000`, "no effect: min_encryption_versoin",
			`"latest_version":1`, `"min_available_version":0`, `"min_decryption_version":1`, `"min_encryption_version":0`).text("data.key_arn")
	c.send("POST", "transit/keys/k", "").is(200, "already existed", arn)
	c.transit("encrypt/k", hello).is(400, "missing 'context'")
	text := c.transit("encrypt/k", hello+`,"context":"AA=="`).text("data.ciphertext")
	c.send("DELETE", "transit/keys/k", "").is(400, "deletion is not allowed")
	c.transit("keys/k/config", `"deletion_allowed":true,"auto_rotate_period":0,"min_decryption_version":1,"min_encryption_version":0`).
		is(200, `"deletion_allowed":true`, `"auto_rotate_period":0`)
	c.as(c.user("half", "", "DescribeKey", "ScheduleKeyDeletion")).send("DELETE", "transit/keys/k", "").is(403, "kms:DeleteAlias")
	c.get("transit/keys/k").is(200, `"key_state":"Enabled"`)
	c.send("DELETE", "transit/keys/k", "").is(204)
	c.get("transit/keys/k").is(404)

	// Undo the deletion as docs/reference/compatibility.md describes.
	c.direct(kms.OpCancelKeyDeletion, &kms.KeyRequest{KeyID: arn})
	c.direct(kms.OpEnableKey, &kms.KeyRequest{KeyID: arn})
	c.direct(kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/k", TargetKeyID: arn})
	c.transit("decrypt/k", `"ciphertext":%q,"context":"AA=="`, text).is(200, hello)
}

func TestListKeys(t *testing.T) {
	c := newCaller(t)
	c.direct(kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: "alias/aws/s3"})
	c.send("LIST", "transit/keys", "").is(404)
	var names []string
	for i := range 1001 {
		names = append(names, fmt.Sprintf("k.%04d", i))
		c.transit("keys/"+names[i], "").is(200)
	}
	c.get("transit/keys/?list=true").is(200, `["`+strings.Join(names, `","`)+`"]`)
	c.send("LIST", "transit/keys?after=k.0004&limit=2", "").is(200, `["k.0005","k.0006"]`)
}

func TestMinimumVersionsBindEveryDoor(t *testing.T) {
	c := newCaller(t)
	old := c.transit("encrypt/k", hello).text("data.ciphertext")
	c.transit("keys/k/rotate", "").is(200)
	c.transit("keys/k/rotate", "").is(200)
	disabler, enabler := c.as(c.user("off", "", "DescribeKey", "DisableKey")), c.as(c.user("on", "", "DescribeKey", "EnableKey"))
	enabler.transit("keys/k/config", `"min_decryption_version":2`).is(403, "kms:DisableKey")
	disabler.transit("keys/k/config", `"min_decryption_version":4`).is(400, "latest")
	disabler.transit("keys/k/config", `"min_decryption_version":2,"min_encryption_version":1`).is(400, "at least")
	disabler.transit("keys/k/config", `"min_decryption_version":2`).is(200, `"min_decryption_version":2`, `"keys":{"2":`, `"key_state":"Enabled"`)

	for _, text := range []string{old, strings.Replace(old, "v1", "v3", 1)} {
		c.transit("decrypt/k", `"ciphertext":%q`, text).is(400, "disallowed by policy (too old)")
		c.transit("rewrap/k", `"ciphertext":%q`, text).is(400, "too old")
	}
	c.transit("encrypt/k", hello+`,"key_version":1`).is(400, "too old")
	if _, err := c.node.Do(c.cluster.Root, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: payload(t, old)}); kms.CodeOf(err) != kms.CodeKeyDisabled {
		t.Errorf("another door: %v", err)
	}

	disabler.transit("keys/k/config", `"min_decryption_version":1,"min_encryption_version":3`).is(403, "kms:EnableKey")
	disabler.transit("keys/k/config", `"min_encryption_version":3`).is(200)
	c.transit("encrypt/k", hello+`,"key_version":2`).is(400, "min_encryption_version")
	enabler.transit("keys/k/config", `"min_decryption_version":1`).is(200)
	c.transit("decrypt/k", `"ciphertext":%q`, old).is(200, hello)
}

// Vault's Go client retries a write after every 5xx status except 501.
func TestARotationThatWasMadeInvitesNoRetry(t *testing.T) {
	c := newCaller(t)
	c.transit("keys/k", "").is(200)
	c.node.SetFaults(servicetest.Faults{AfterPropose: func(*fsm.Txn) error {
		return kms.Errorf(kms.CodeOutcomeUnknown,
			"Lost.")
	}})
	c.transit("keys/k/rotate", "").is(501, "may or may not")
	c.node.SetFaults(servicetest.Faults{Lease: func() error { return kms.Errorf(kms.CodeNoLease, "No leader.") }})
	c.transit("keys/k/rotate", "").is(200, "the change was made")
	c.node.SetFaults(servicetest.Faults{})
	c.get("transit/keys/k").is(200, `"latest_version":3`)
	c.node.SetFaults(servicetest.Faults{Audit: func(line []byte) error {
		if servicetest.IsIntent(line) {
			return nil
		}
		return errors.New("the disk is full")
	}})
	c.transit("keys/k/rotate", "").is(501, "the change was made")
}

func TestANewReplicaDoesNotBringOldVersionsBack(t *testing.T) {
	c := newCaller(t).at(servicetest.Options{Regions: []string{"us-east-1", "eu-west-1"}})
	c.direct(kms.OpCreateKey, &kms.CreateKeyRequest{AliasName: "alias/k", MultiRegion: true})
	c.transit("keys/k/rotate", "").is(200)
	c.transit("keys/k/config", `"min_decryption_version":2`).is(200)
	a := c.direct(kms.OpReplicateKey, &kms.ReplicateKeyRequest{KeyID: "alias/k", ReplicaRegion: "eu-west-1"}).(*kms.ReplicateKeyAnswer)
	if a.Key.MinDecryptionVersion != 2 {
		t.Errorf("the replica is %+v", a)
	}
	c.with("Lockstep-Region", "eu-west-1").get("transit/keys/k").is(404) // Aliases are regional.
}

func TestARotationWaitsForTheMembersAndIsReadWithoutALeader(t *testing.T) {
	c, waited := newCaller(t), false
	c.transit("keys/k", "").is(200)
	c.node.SetFaults(servicetest.Faults{
		AwaitAll: func(context.Context, uint64) ([]string, error) { waited = true; return []string{"far"}, nil },
		Confirm:  func() error { return kms.Errorf(kms.CodeCannotConfirm, "No leader.") }})
	c.transit("keys/k/rotate", "").is(200)
	c.get("transit/keys/k").is(200, `"latest_version":2`)
	if !waited {
		t.Error("the members were not awaited")
	}
}

func TestTheAliasOfAKeyHasItsOwnRecords(t *testing.T) {
	c := newCaller(t)
	event := func(name string, texts ...string) []string { return append(texts, `"eventName":"`+name+`"`) }
	const name, resource = `"aliasName":"alias/team/k"`, "AWS::KMS::Alias"
	c.wantRecords(func() { c.transit("keys/team.k", "").is(200) },
		event("CreateKey"), event("CreateAlias", name, resource, `"targetKeyId":"`), event("DescribeKey"))
	c.wantRecords(func() { c.transit("keys/team.k", "").is(200) }, event("CreateKey"), event("DescribeKey"))
	c.transit("keys/team.k/config", `"deletion_allowed":true`).is(200)
	c.wantRecords(func() { c.send("DELETE", "transit/keys/team.k", "").is(204) },
		event("ScheduleKeyDeletion"), event("DeleteAlias", name, resource))
}

package main

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestRotationCommandsShowVersionsAndTheirUses(t *testing.T) {
	root := newRoot(t)
	root.does("key create --alias app")
	old := root.piping("row").does("encrypt app")
	root.gets(0, "key rotate app", "Rotated the key to version 2")
	root.sees("key describe app", "VERSION 2")
	root.gets(0, "key rotation list app", "no known use")

	reader := root.hires("reader")
	root.does("key allow app --user reader")
	reader.piping(old).does("decrypt")
	root.gets(0, "key rotation list app", "user/reader")
	root.sees("key rotation list app -o json", `"version_usage"`, `"last_decrypt"`, `"key_version": 2`)
	_, table, _ := lockstep(t, root.env, "", "key", "rotation", "list", "app")
	if !strings.Contains(table, "DECRYPTED") {
		t.Errorf("got %q, want the uses on standard output", table)
	}

	root.gets(1, "key rotation retire app", "may still protect stored data")
	root.gets(2, "key rotation retire app --yes", "--yes requires --before")
	reader.piping(old).does("decrypt")
	root.gets(0, "key rotation retire app --before 2 --yes", "Versions below 2 are retired")
	reader.piping(old).gets(1, "decrypt", "--before 1")
	root.gets(0, "key rotation retire app --before 1", "all versions")
	reader.piping(old).does("decrypt")
	root.gets(1, "key rotation retire app --before 3 --yes", "latest version")
	root.gets(2, "key rotation retire app --before 0 --yes", "at least 1")
}

// hiresFor returns a user who may do only some actions.
func (p person) hiresFor(name, statement string) person {
	hired := p.hires(name)
	p.piping(`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Resource":"*",` + statement + `}]}`).
		does("user policy put " + name + " only")
	return hired
}

func TestRotationCommandsWorkWithoutThePermissionForUses(t *testing.T) {
	root := newRoot(t)
	root.does("key create --alias app", "key rotate app")
	admin := root.hiresFor("admin", `"Action":["kms:ListKeyRotations","kms:DisableKey"]`)

	admin.gets(0, "key rotation list app", "unknown")
	admin.gets(1, "key rotation retire app", "unknown")
	admin.gets(0, "key rotation retire app --before 2 --yes", "Versions below 2 are retired")
}

func TestRetireNamesTheOtherRegions(t *testing.T) {
	root := newRootWith(t, servicetest.TwoRegions)
	root.does("key create --alias app --multi-region", "key replicate app eu-west-1", "key rotate app")
	root.gets(0, "key rotation list app", "covers only us-east-1")
	root.gets(0, "key rotation retire app --before 2 --yes --wait all", "--before 2 --wait all --region eu-west-1")
}

func TestRetireDoesNotSilentlyLowerTheMinimum(t *testing.T) {
	root := newRoot(t)
	root.does("key create --alias app", "key rotate app", "key rotate app", "key rotation retire app --before 3 --yes")
	root.gets(0, "key rotation retire app --before 3", "Versions below 3 are retired")
	root.gets(1, "key rotation retire app --before 2", "accept retired versions again")
	root.gets(0, "key rotation retire app --before 2 --yes", "lowered from 3 to 2")
}

func TestRotationEnableCanBeRepeatedWithItsIdempotencyKey(t *testing.T) {
	root := newRoot(t)
	root.does("key create --alias app")
	first := root.does("key rotation enable app --idempotency-key once")
	if again := root.does("key rotation enable app --idempotency-key once"); again != first {
		t.Errorf("got %s, want the unchanged %s", again, first)
	}
}

func TestRotationEnableKeepsThePeriodOrWarns(t *testing.T) {
	root := newRoot(t)
	root.does("key create --alias app")
	first := root.does("key rotation enable app --period 90")
	if again := root.does("key rotation enable app"); again != first {
		t.Errorf("got %s, want the unchanged %s", again, first)
	}

	blind := root.hiresFor("blind", `"Action":"kms:EnableKeyRotation"`)
	yearly := root.hiresFor("yearly", `"Action":"kms:*",
		"Condition":{"NumericEqualsIfExists":{"kms:RotationPeriodInDays":"365"}}`)
	for _, user := range []person{blind, yearly} {
		root.does("key rotation enable app --period 90")
		user.gets(0, "key rotation enable app", "Warning:")
		root.sees("key rotation status app", "365 days")
	}
}

package fromvault

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
)

const (
	moveCommand   = "lockstep migrate vault"
	verifyCommand = moveCommand + " --verify"
)

func entryOf(password any) object { return object{"data": object{"password": password}} }

// checkSameAnswer sends a request to both sides, and compares what a client would use.
func checkSameAnswer(t *testing.T, bao, here side, method, path string, in any) {
	t.Helper()
	seen := func(s side) []any {
		status, out := s.send(method, path, in)
		data, _ := out["data"].(object)
		if status != 200 {
			return []any{status}
		}
		delete(data, "metadata") // Its times are more exact in Vault.
		return []any{status, data, out["lease_duration"], out["renewable"], out["lease_id"]}
	}
	if want, got := seen(bao), seen(here); !reflect.DeepEqual(got, want) {
		t.Errorf("%s %s %v: %v, and in OpenBao %v", method, path, in, got, want)
	}
}

func TestVersion1AnswersAsOpenBao(t *testing.T) {
	bao, here := startBao(t), sideOf(cluster.Get(t))
	rng := rand.New(rand.NewPCG(1, 1))
	methods := []string{"GET", "GET", "GET", "PUT", "POST", "DELETE", "LIST", "PATCH"}
	paths := []string{"", "a", "a/", "a/b", "a/config", "config", "data", "data/a", "metadata/a", "keys/a", "a%20b"}
	bodies := []object{{}, {"a": nil}, entryOf("x"), {"ttl": "90s"}, {"ttl": 5}, {"lease": "2d"}, {"ttl": "soon"},
		{"ttl": "0"}, {"ttl": "100d"}, {"a": []any{1.5, "<ü>"}}}
	for _, mount := range []string{"first", "nested/first"} {
		in := object{"type": "kv"}
		if mount != "first" {
			in["config"] = object{"default_lease_ttl": "10m"}
		}
		checkSameAnswer(t, bao, here, "POST", "sys/mounts/"+mount, in)
		for range 500 {
			var in any
			method := methods[rng.IntN(len(methods))]
			if method[0] == 'P' {
				in = bodies[rng.IntN(len(bodies))]
			}
			checkSameAnswer(t, bao, here, method, mount+"/"+paths[rng.IntN(len(paths))], in)
		}
	}
}

func TestLaterRunsFollowOpenBao(t *testing.T) {
	bao, c := startBao(t), cluster.Start(t, cluster.Options{})
	here, one := sideOf(c), object{"versions": []int{1}}
	bao.enable(t, "old", "kv")
	bao.enable(t, "closed", "kv")
	paths := []string{"old/changed", "old/removed", "closed/a"}
	for _, name := range []string{"deleted", "destroyed", "removed", "undeleted", "again", "app", "app/db"} {
		paths = append(paths, "secret/data/"+name)
	}
	for _, path := range paths {
		bao.do(t, "PUT", path, entryOf("first"))
	}
	moveAndCompare := func() {
		t.Helper()
		before := bao.run(t, c, false, verifyCommand, "differs")
		bao.run(t, c, true, moveCommand+" --dry-run")
		if bao.run(t, c, false, verifyCommand) != before {
			t.Error("a comparison or a dry run has changed something")
		}
		bao.run(t, c, true, moveCommand+"; "+verifyCommand)
		for _, path := range append(paths, "old?list=true") {
			checkSameAnswer(t, bao, here, "GET", path, nil)
		}
	}
	bao.do(t, "PUT", "secret/delete/undeleted", one)
	bao.run(t, c, true, moveCommand+" --only secret/app/ --dry-run", "secret/ 1 1 to be moved")
	bao.run(t, c, true, moveCommand+" --only secret/app", "secret/ 2 2 moved", "setting put require_mounts true")
	bao.run(t, c, false, moveCommand+" --only secret/typo", "no such entry")
	c.Script(t, "lockstep setting put require_mounts true")
	checkSameAnswer(t, bao, here, "PUT", "secrte/data/app", entryOf("lost"))
	moveAndCompare()

	bao.do(t, "PUT", "secret/delete/deleted", one)
	bao.do(t, "PUT", "secret/destroy/destroyed", one)
	bao.do(t, "PUT", "secret/undelete/undeleted", one)
	bao.do(t, "PUT", "secret/metadata/app", object{"cas_required": true})
	bao.do(t, "PUT", "old/changed", entryOf("second"))
	for _, path := range []string{"secret/metadata/removed", "old/removed", "sys/mounts/closed"} {
		bao.do(t, "DELETE", path, nil)
	}
	moveAndCompare()
	checkSameAnswer(t, bao, here, "PUT", "secret/data/app", entryOf("without cas"))
	bao.run(t, c, true, "lockstep secret undelete secret/destroyed 1; lockstep secret get secret/destroyed", "first")
	const hideAgain = "lockstep secret delete secret/destroyed 1"
	bao.run(t, c, false, moveCommand, hideAgain)
	here.do(t, "GET", "secret/data/destroyed", nil)
	c.Script(t, hideAgain)
	bao.do(t, "PUT", "secret/undelete/deleted", one)
	bao.do(t, "PUT", "old/removed", entryOf("back"))
	moveAndCompare()

	other := startBao(t)
	other.enable(t, "old", "kv")
	other.do(t, "PUT", "old/changed", entryOf("staging"))
	other.do(t, "PUT", "secret/data/again", entryOf("staging"))
	other.run(t, c, false, moveCommand, "2 of 2 secrets could not be migrated")
	bao.run(t, c, true, verifyCommand)

	bao.do(t, "DELETE", "secret/metadata/again", nil)
	for _, password := range []string{"second", "third"} {
		bao.do(t, "PUT", "secret/data/again", entryOf(password))
		bao.run(t, c, false, moveCommand, "Vault version 1 is version 2 in Lockstep", "lists 1 difference")
		checkSameAnswer(t, bao, here, "GET", "secret/data/again", nil)
	}
	here.do(t, "PUT", "old/changed", entryOf("ours"))
	bao.do(t, "DELETE", "old/changed", nil)
	bao.run(t, c, false, moveCommand+" --only old", "lockstep secret delete old/changed 1 2 3")
	here.do(t, "GET", "old/changed", nil)
	bao.run(t, c, true, "lockstep secret delete old/changed 1 2 3; "+verifyCommand+" --only old")
}

func TestKeysFollowOpenBao(t *testing.T) {
	bao, c := startBao(t), cluster.Get(t)
	const only = " --only followed"
	bao.enable(t, "followed", "transit")
	for _, kind := range []string{"aes256-gcm96", "ed25519", "ecdsa-p256"} {
		bao.do(t, "PUT", "followed/keys/"+kind, object{"type": kind, "exportable": true})
	}
	bao.do(t, "PUT", "followed/keys/mac", object{"type": "hmac", "key_size": 32, "exportable": true})
	old := bao.do(t, "PUT", "followed/encrypt/aes256-gcm96", object{"plaintext": encoded})
	bao.run(t, c, true, moveCommand+only)
	if out := bao.run(t, c, true, verifyCommand+only); strings.Count(out, "tested") != 4 {
		t.Error("not all material was compared")
	}
	bao.do(t, "PUT", "followed/keys/aes256-gcm96/rotate", nil)
	for _, minimum := range []int{2, 1} {
		bao.do(t, "PUT", "followed/keys/aes256-gcm96/config", object{"min_decryption_version": minimum})
		bao.run(t, c, false, verifyCommand+only, fmt.Sprintf("min_decryption_version is %d in Vault", minimum))
		if minimum == 1 {
			for _, flag := range []string{" --dry-run", ""} {
				bao.run(t, c, false, moveCommand+only+"/aes256-gcm96"+flag, "is 1 in Vault, and 2 in Lockstep")
			}
			sideOf(c).do(t, "PUT", "followed/keys/aes256-gcm96/config", object{"min_decryption_version": 1})
		}
		bao.run(t, c, true, moveCommand+only+"/aes256-gcm96")
		checkSameAnswer(t, bao, sideOf(c), "PUT", "followed/decrypt/aes256-gcm96", old)
	}
	for _, name := range []string{"ed25519", "mac"} {
		bao.do(t, "PUT", "followed/keys/"+name+"/config", object{"deletion_allowed": true})
		bao.do(t, "DELETE", "followed/keys/"+name, nil)
	}
	bao.do(t, "PUT", "followed/keys/ed25519", object{"type": "ed25519"})
	const advice = "lockstep key disable alias/transit:followed:mac"
	bao.run(t, c, false, verifyCommand+only, advice, "different material in Lockstep")
	if out := bao.run(t, c, false, advice+" >&2; "+verifyCommand+only); strings.Contains(out, "followed:mac") {
		t.Error("the advice does not help")
	}
}

func TestDryRunRefusesWhatARunWould(t *testing.T) {
	bao := startBao(t)
	c := cluster.Start(t, cluster.Options{TLS: true, Config: "limits: {max_secret_bytes_per_account: 50000}\n"})
	bao.enable(t, "apps/data", "kv")
	bao.enable(t, "old", "kv")
	bao.enable(t, "transit", "transit")
	bao.do(t, "PUT", "transit/keys/index", object{"derived": true, "convergent_encryption": true})
	for path, size := range map[string]int{"old/large": 600_000, "old/a": 30_000, "secret/data/b": 30_000} {
		bao.do(t, "PUT", path, entryOf(strings.Repeat("x", size)))
	}
	for _, flag := range []string{" --dry-run", ""} {
		bao.run(t, c, false, moveCommand+flag, "max_secret_value_bytes", "max_secret_bytes_per_account",
			"conflicts with an API route of the mount", "not exportable yet", "NOT CONVERGENT", "NO HMACS",
			"1 of 1 key and 2 of 3 secrets and 1 mount could not be migrated")
	}
}

func TestVerifyIsNotMisled(t *testing.T) {
	bao, c := startBao(t), cluster.Start(t, cluster.Options{})
	const role = "auth/approle/role/app"
	allow := func(capability string) {
		bao.do(t, "PUT", "sys/policies/acl/app",
			object{"policy": `path "secret/*" {capabilities=["` + capability + `"]}`})
	}
	allow("read")
	bao.do(t, "PUT", "sys/auth/approle", object{"type": "approle"})
	bao.do(t, "PUT", role, object{"token_policies": "app"})
	bao.do(t, "PUT", "secret/data/db", entryOf("first"))
	inScratch := "cd " + t.TempDir() + "; "
	bao.run(t, c, true, inScratch+moveCommand+" --draft a.sh && (. ./a.sh) && "+verifyCommand)
	sideOf(c).run(t, c, false, verifyCommand+" --only secret", "is a Lockstep node")

	allow("list")
	bao.run(t, c, false, verifyCommand, "have changed since the role")
	confirm := verifyCommand + ` -o json | jq -r '.differences[0]' | ` +
		`grep -o 'lockstep role update.*"' >b.sh || :; . ./b.sh`
	bao.run(t, c, false, inScratch+confirm+" && "+verifyCommand, "new draft in: policies.", "lists 1 difference")

	sideOf(c).do(t, "PUT", "secret/data/db", entryOf("second"))
	if out := bao.run(t, c, false, verifyCommand, "exists only in Lockstep"); strings.Contains(out, "secret delete") {
		t.Errorf("the advice would leave readers without a value:\n%s", out)
	}
}

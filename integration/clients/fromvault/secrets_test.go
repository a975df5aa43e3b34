package fromvault

import (
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/api"
	"github.com/hashicorp/vault/sdk/helper/keysutil"
)

// checkSameSecret compares an entry in Vault with that in the cluster, as a client sees them.
func checkSameSecret(t *testing.T, theirs, ours *api.KVv2, path string) {
	t.Helper()
	want, got := must(theirs.GetMetadata(ctx, path)), must(ours.GetMetadata(ctx, path))
	if got.CurrentVersion != want.CurrentVersion || got.MaxVersions != want.MaxVersions ||
		got.CASRequired != want.CASRequired || fmt.Sprint(got.CustomMetadata) != fmt.Sprint(want.CustomMetadata) ||
		!got.CreatedTime.Equal(want.CreatedTime.Truncate(time.Millisecond)) || len(got.Versions) != len(want.Versions) {
		t.Errorf("%s: the metadata is %+v, and in Vault %+v", path, got, want)
	}
	for _, v := range must(theirs.GetVersionsAsList(ctx, path)) {
		want, got := must(theirs.GetVersion(ctx, path, v.Version)), must(ours.GetVersion(ctx, path, v.Version))
		if !reflect.DeepEqual(got.Data, want.Data) ||
			!got.VersionMetadata.CreatedTime.Equal(v.CreatedTime.Truncate(time.Millisecond)) {
			t.Errorf("%s, version %d: %+v, and in Vault %+v", path, v.Version, got.Data, want.Data)
		}
	}
}

func TestSecretsMoveWithVersionsAndMetadata(t *testing.T) {
	s := newServer(t)
	s.mountKV(t, "team/kv", "2")
	s.mountKV(t, "plain", "1")
	s.mounts["pki/"] = object{"type": "pki"}
	theirs, here := s.client.KVv2("team/kv"), ours(t).KVv2("team/kv")
	must(s.client.Logical().Write("team/kv/config", object{"max_versions": 5}))
	for n := range 12 {
		must(theirs.Put(ctx, "shop/db",
			object{"n": n, "big": json.Number("9007199254740993"), "a": object{"b": "<ü>"}}))
	}
	check(theirs.Destroy(ctx, "shop/db", []int{9}))
	check(theirs.DeleteVersions(ctx, "shop/db", []int{10}))
	check(theirs.PutMetadata(ctx, "shop/db", api.KVMetadataPutInput{CustomMetadata: object{"owner": "shop"}}))
	check(theirs.PutMetadata(ctx, "reserved", api.KVMetadataPutInput{CASRequired: true, MaxVersions: 3}))
	check(theirs.PutMetadata(ctx, "lease", api.KVMetadataPutInput{DeleteVersionAfter: time.Hour}))
	paths := []string{"shop/db", "reserved", "lease", "shop", "a b/c?d#e%f"}
	for _, path := range paths[2:] {
		must(theirs.Put(ctx, path, object{"path": path}))
	}
	check(s.client.KVv1("plain").Put(ctx, "old/one", object{"x": "y"}))

	s.run(t, false, "lockstep migrate vault --dry-run", "stay readable: team/kv/lease")
	check(theirs.DeleteMetadata(ctx, "lease"))
	must(theirs.Put(ctx, "lease", object{"expires": false}))
	s.run(t, true, "lockstep migrate vault --dry-run; ! lockstep secret describe team/kv/shop",
		"team/kv/ 5 8 to be moved", "migrate again: team/kv/shop/db", "pki/ stays in Vault")
	s.run(t, true, "lockstep migrate vault --only team/kv/shop/db", "team/kv/ 1 5 moved")
	s.run(t, true, "lockstep migrate vault", "team/kv/ 4 3 moved", "team/kv/ 1 5 already here", "plain/ 1 1 moved")
	for _, path := range paths {
		checkSameSecret(t, theirs, here, path)
	}
	s.run(t, true, "lockstep secret get plain/old/one", `"y"`)
	if config := must(ours(t).Logical().Read("team/kv/config")).Data; config["max_versions"] != json.Number("5") {
		t.Errorf("the mount has %v", config)
	}

	must(theirs.Put(ctx, "shop", object{"newer": true}))
	check(theirs.DeleteVersions(ctx, "shop/db", []int{11}))
	s.run(t, true, "lockstep migrate vault", "team/kv/ 2 7 moved", "restore them: team/kv/shop/db",
		"plain/ 1 1 already here")
	checkSameSecret(t, theirs, here, "shop")
	checkSameSecret(t, theirs, here, "shop/db")

	written := must(here.Put(ctx, "shop", object{"side": "cluster"})).VersionMetadata.CreatedTime
	for time.Since(written) < time.Millisecond { // The command tells versions apart by their millisecond.
		runtime.Gosched()
	}
	must(theirs.Put(ctx, "shop", object{"side": "Vault"}))
	must(theirs.Put(ctx, "shop", object{"side": "Vault again"}))
	check(s.client.KVv1("plain").Put(ctx, "old/one", object{"x": "z"}))
	check(ours(t).KVv1("plain").Put(ctx, "old/one", object{"x": "here"}))
	s.run(t, false, "lockstep migrate vault", "was modified in both", "a different value in Lockstep",
		"2 of 6 secrets could not be migrated")
	if got := must(here.Get(ctx, "shop")); got.Data["side"] != "cluster" {
		t.Errorf("the move has replaced a value with %v", got.Data)
	}
}

func TestMoveLeavesTheVersionsOfAMountInUse(t *testing.T) {
	s := newServer(t)
	s.mountKV(t, "used", "2")
	must(s.client.Logical().Write("used/config", object{"max_versions": 1}))
	must(s.client.KVv2("used").Put(ctx, "theirs", object{"a": "b"}))
	here := ours(t).KVv2("used")
	must(here.Put(ctx, "ours", object{"key": "first"}))
	s.run(t, false, "lockstep migrate vault", "used/ has different settings in Lockstep")
	must(here.Put(ctx, "ours", object{"key": "second"}))
	if got := must(here.GetVersion(ctx, "ours", 1)); got.Data["key"] != "first" {
		t.Errorf("version 1 is now %+v", got.VersionMetadata)
	}
}

func TestMoveKeepsAsManyVersionsAsVault(t *testing.T) {
	s := newServer(t)
	s.mountKV(t, "deep", "2")
	must(s.client.Logical().Write("deep/config", object{"max_versions": 100}))
	theirs, here := s.client.KVv2("deep"), ours(t).KVv2("deep")
	check(theirs.PutMetadata(ctx, "theirs", api.KVMetadataPutInput{MaxVersions: 1}))
	for n := range 2 {
		must(theirs.Put(ctx, "theirs", object{"n": n}))
	}
	must(here.Put(ctx, "ours", object{"a": "b"})) // The mount therefore does not get Vault's number.
	s.run(t, false, "lockstep migrate vault", "deep/ 1 2 moved", "lists 1 difference")
	must(here.Put(ctx, "theirs", object{"n": 2}))
	if got := must(here.GetVersion(ctx, "theirs", 1)); got.Data == nil {
		t.Errorf("version 1 is now %+v", got.VersionMetadata)
	}
}

func TestRightsForKeysAreEnoughForOnlyTheKeys(t *testing.T) {
	s := newServer(t)
	s.mountKV(t, "refused", "2")
	s.create(keysutil.PolicyRequest{Name: "narrow"}, 1)
	s.run(t, true, `lockstep user create mover
		echo '{"Version": "2012-10-17", "Statement": {"Effect": "Allow", "Action": "kms:*", "Resource": "*"}}' |
			lockstep user policy put mover keys -
		key=$(lockstep access-key create mover -o json --wait all)
		export LOCKSTEP_ACCESS_KEY_ID=$(jq -r '..|.access_key_id?|strings' <<<"$key")
		export LOCKSTEP_SECRET_ACCESS_KEY=$(jq -r '..|.secret_access_key?|strings' <<<"$key")
		if lockstep migrate vault; then exit 1; fi; lockstep migrate vault --only transit`, "1 moved", "with --only")
}

func TestTransitMountsKeepTheirPaths(t *testing.T) {
	s := newServer(t)
	keys := map[string]*keysutil.Policy{"transit": s.create(keysutil.PolicyRequest{Name: "same"}, 1),
		"pay/transit": s.mountTransit(t, "pay/transit").create(keysutil.PolicyRequest{Name: "same"}, 2)}
	s.mountKV(t, "hidden", "2")
	s.intercept(func(w http.ResponseWriter, r *http.Request) bool {
		return strings.HasPrefix(r.URL.Path, "/v1/hidden/") && refuse(w, http.StatusForbidden, "permission denied")
	})
	s.run(t, false, "lockstep migrate vault", "pay/transit/same aes256-gcm96 2 moved, tested", "116 characters longer",
		"1 mount could not be migrated", "name the other mounts with --only")
	s.run(t, false, "lockstep migrate vault --only hidden", "permission denied")
	s.run(t, false, "lockstep migrate vault --only typo", "is not in a transit or KV mount")
	for mount, p := range keys {
		in := object{"ciphertext": must(p.Encrypt(0, nil, nil, encoded))}
		if got := must(ours(t).Logical().Write(mount+"/decrypt/same", in)).Data; got["plaintext"] != encoded {
			t.Errorf("%s: %v", mount, got)
		}
	}
}

func TestMoveThroughAStandby(t *testing.T) {
	s := newServer(t)
	p := s.create(keysutil.PolicyRequest{Name: "standby"}, 2)
	tries := map[string]int{}
	s.intercept(func(w http.ResponseWriter, r *http.Request) bool {
		tries[r.Method+r.URL.Path]++
		switch n := tries[r.Method+r.URL.Path]; {
		case strings.Contains(r.URL.Path, "byok-export") && n < 3:
			return refuse(w, http.StatusInternalServerError, "no such destination key to export to")
		case n == 1:
			return refuse(w, []int{412, 429, 502, 503}[len(tries)%4])
		}
		return false
	})
	s.run(t, true, "lockstep migrate vault standby", "2 moved, tested")
	checkDecrypts(t, p, 1, "standby")

	s.create(keysutil.PolicyRequest{Name: "unlucky"}, 1)
	s.intercept(func(w http.ResponseWriter, r *http.Request) bool {
		return strings.Contains(r.URL.Path, "byok-export") && refuse(w, http.StatusNotImplemented)
	})
	s.run(t, true, `if out=$(lockstep migrate vault unlucky); then exit 1; fi; echo "$out"
		if [[ $out = *export\ passes* ]] || lockstep key describe alias/unlucky; then exit 1; fi`,
		"Run the command again")
	if names := s.names(); !slices.Equal(names, []string{"standby", "unlucky"}) {
		t.Errorf("Vault is left with %v", names)
	}
	s.intercept(nil)
	s.run(t, true, "lockstep migrate vault unlucky", "1 moved, tested")
}

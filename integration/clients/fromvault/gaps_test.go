package fromvault

import (
	"net/http"
	"strings"
	"testing"

	"github.com/hashicorp/vault/sdk/helper/keysutil"
)

func TestSecretsWithoutASourceFollowOnlyTheirOwnVault(t *testing.T) {
	const move = moveCommand + " --only unmarked"
	own, other := newServer(t), newServer(t)
	own.mountKV(t, "unmarked", "2")
	other.mountKV(t, "unmarked", "2")
	theirs, here := own.client.KVv2("unmarked"), ours(t).KVv2("unmarked")
	must(theirs.Put(ctx, "a", object{"of": "own"}))
	must(theirs.Put(ctx, "b", object{"of": "own"}))
	own.run(t, true, move) // Without an accessor it records no source, like release 3.

	own.mounts["sys/"] = object{"type": "system", "accessor": "own"}
	other.mounts["sys/"] = object{"type": "system", "accessor": "other"}
	must(other.client.KVv2("unmarked").Put(ctx, "a", object{"of": "other"}))
	other.run(t, false, move, "Nothing was changed", "lockstep secret delete unmarked/b 1")
	checkSameSecret(t, theirs, here, "a")
	checkSameSecret(t, theirs, here, "b")

	own.run(t, true, move, "2 2 already here")
	check(theirs.DeleteMetadata(ctx, "b"))
	own.run(t, true, move, "1 0 hidden")
	own.run(t, false, "lockstep secret undelete unmarked/b 1; "+move, "lockstep secret delete unmarked/b 1")
}

func (s *server) forbid(suffix string) {
	s.intercept(func(w http.ResponseWriter, r *http.Request) bool {
		return strings.HasSuffix(r.URL.Path, suffix) && refuse(w, http.StatusForbidden, "permission denied")
	})
}

func TestOnlyFailsForWhatItMayNotRead(t *testing.T) {
	s := newServer(t)
	s.mountKV(t, "partly", "2")
	must(s.client.KVv2("partly").Put(ctx, "app/db", object{"a": "b"}))
	s.forbid("metadata/app")
	s.run(t, false, moveCommand+" --only partly/app", "Entry partly/app is NOT copied")
	s.run(t, true, moveCommand+" --only partly/app/")
}

func TestVerifySaysWhatItCannotSee(t *testing.T) {
	s := newServer(t)
	s.create(keysutil.PolicyRequest{Name: "verified"}, 1)
	s.answers["sys/auth"] = object{"unseen/": object{"type": "approle"}}
	s.run(t, true, moveCommand)
	s.run(t, true, verifyCommand, "NO HMACS", "Not compared: the values of secret IDs")
	for _, path := range []string{"sys/auth", "unseen/role", "sys/namespaces", "policies/acl", "entity/id",
		"token/accessors", "login-enforcement"} {
		s.forbid(path)
		s.run(t, false, verifyCommand, "permission denied", "lists 1 difference")
	}
}

package backup_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

func (w *world) replaceRole(name string) {
	w.do(kms.OpDeleteRole, &kms.IdentityRequest{Name: name})
	w.tenants().NewRole(w.t, name, st.TrustPolicy(ownARN("root")), "")
}

func (w *world) roleEncrypts(name, key string) bool {
	s := w.tenants().Assume(w.t, w.Root, &kms.AssumeRoleRequest{RoleARN: ownARN("role/" + name)})
	return succeeds(st.DoWithProof(w.node, st.Bearer(s.SessionToken), kms.OpEncrypt,
		&kms.EncryptRequest{KeyID: key, Plaintext: []byte("x")}))
}

func TestRejoinGivesNothingToANamesake(t *testing.T) {
	for _, replacedHere := range []bool{false, true} {
		here, there := partedRole(t)
		mayUse := st.AllowTo(ownARN("role/jobs"), "kms:*")
		there.putKeyPolicy(mayUse)
		own := there.tenants().CreateKey(there.Root)
		there.tenants().PutKeyPolicy(t, own, st.Policy(mayUse))
		granted := there.tenants().CreateKey(there.Root)
		there.tenants().Grant(t, &kms.CreateGrantRequest{KeyID: granted, GranteePrincipal: ownARN("role/jobs"),
			Operations: []kms.GrantOperation{"Encrypt"}})
		if replacedHere {
			here.replaceRole("jobs")
		}

		report := fmt.Sprint(here.mergeLostSide(false).Open)
		if named := strings.Contains(report, "reset-key-policy "+own); named != replacedHere {
			t.Errorf("replaced here: %t: the merge names the locked key: %t: %s", replacedHere, named, report)
		}
		here.acceptAll(here.listItems())
		for _, key := range []string{here.key, own, granted} {
			if got := here.roleEncrypts("jobs", key); got == replacedHere {
				t.Errorf("replaced here: %t: the role encrypts with %s: %t", replacedHere, key, got)
			}
		}
	}
}

func TestRejoinOffersAPolicyThatWasBoundAgain(t *testing.T) {
	mayUse := st.AllowTo(ownARN("role/jobs"), "kms:Encrypt")
	here, there := parted(t, func(f *walkFixture) {
		f.tenants().NewRole(t, "jobs", st.TrustPolicy(ownARN("root")), "")
		f.putKeyPolicy(mayUse)
		f.replaceRole("jobs")
	})
	there.putKeyPolicy(mayUse)

	open := here.mergeLostSide(false).Open
	if len(open) != 1 || here.roleEncrypts("jobs", here.key) {
		t.Fatalf("got the items %v, want one, and no access before it is accepted", open)
	}
	if !here.acceptAll(here.listItems()) || !here.roleEncrypts("jobs", here.key) {
		t.Error("the role has no access after the item was accepted")
	}
}

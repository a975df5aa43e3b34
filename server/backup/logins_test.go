package backup_test

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/iam"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
	"github.com/lockstep-kms/lockstep/service/vaultrules"
)

// newAppRoleWorld has the secret ids "kept", "deleted" and "once", and returns the request that deletes the second.
func newAppRoleWorld(t *testing.T) (*world, *iam.OneSecretID) {
	w := newWorld(t)
	w.addAppRole()
	return w, &iam.OneSecretID{Name: "ci", SecretID: "deleted"}
}

func (w *world) addAppRole() {
	w.do(kms.OpCreateRole, &kms.CreateRoleRequest{Name: "ci", AssumeRolePolicyDocument: st.Policy(
		`{"Effect":"Allow","Action":"sts:AssumeRoleWithWebIdentity","Principal":{"Federated":"auth/approle"}}`)})
	w.do(kms.OpUpdateRole, &kms.UpdateRoleRequest{Name: "ci", RoleID: new("ci"), TokenTTL: new(32 * 86400)})
	for secret, uses := range map[kms.SensitiveString]int{"kept": 0, "deleted": 0, "once": 1} {
		w.do(kms.OpImportSecretID, &kms.ImportSecretIDRequest{Name: "ci", SecretID: secret, Uses: &uses})
	}
}

func (w *world) logsIn(secret kms.SensitiveString, code kms.Code) (token kms.SensitiveString) {
	w.t.Helper()
	atMount := func(c *gate.Call) { c.Dialect = &vaultrules.Call{AuthMount: "approle"} }
	a, err := st.DoWithProof(w.node, atMount, kms.OpAssumeRoleWithWebIdentity,
		&iam.AppRoleLogin{RoleID: "ci", SecretID: secret})
	if st.Want(w.t, "the secret id "+string(secret), err, code); err != nil {
		return ""
	}
	return a.(*iam.Login).SessionToken
}

func (w *world) callsWith(token kms.SensitiveString, op *kms.Operation, code kms.Code) {
	w.t.Helper()
	_, err := st.DoWithProof(w.node, st.Bearer(token), op, &kms.Empty{})
	st.Want(w.t, op.Name, err, code)
}

func TestLoginsThatEndedAtTheOtherSiteStayEnded(t *testing.T) {
	for _, forgets := range []bool{false, true} {
		w, deletion := newAppRoleWorld(t)
		kept, revoked := w.logsIn("kept", ""), w.logsIn("kept", "")
		lost := w.leaveBehind()
		lost.logsIn("once", "")
		lost.do(kms.OpDeleteSecretID, deletion)
		lost.callsWith(revoked, kms.OpRevokeOwnSession, "")
		if forgets {
			lost.Advance(8 * day)
			lost.DropTombstones()
		}
		w.logsIn("once", kms.CodeUnauthenticated)
		later := w.logsIn("kept", "")
		w.repeatRevocations(lost.save())
		w.logsIn("kept", "")
		w.logsIn("deleted", kms.CodeUnauthenticated)
		w.callsWith(revoked, kms.OpGetCallerIdentity, kms.CodeUnauthenticated)
		w.callsWith(kept, kms.OpGetCallerIdentity, "")
		w.callsWith(later, kms.OpGetCallerIdentity, "")
	}
}

func TestNoBackupRevivesASecretIDUnseen(t *testing.T) {
	w, deletion := newAppRoleWorld(t)
	token := w.logsIn("kept", "")
	old := w.save()
	w.logsIn("once", "")
	w.do(kms.OpDeleteSecretID, deletion)
	w.merge(old)
	w.logsIn("once", kms.CodeUnauthenticated)
	w.logsIn("deleted", kms.CodeUnauthenticated)

	answer, _, err := w.keeper.RestoreSnapshot(t.Context(), w.stageForRestore(old), nil)
	w.must(err)
	lists(t, answer.Revived, "secret id")
	w.saved = old
	w.rollBack()
	w.logsIn("kept", "")
	w.logsIn("once", kms.CodeUnauthenticated)
	w.callsWith(token, kms.OpGetCallerIdentity, "")
}

func TestLoginsOutlastARekey(t *testing.T) {
	w, _ := newAppRoleWorld(t)
	token := w.logsIn("kept", "")
	w.retireKeyring()
	w.callsWith(token, kms.OpGetCallerIdentity, "")
	w.logsIn("once", "")
}

// retireKeyring rekeys, and advances the clock until the old keys are gone.
func (w *world) retireKeyring() {
	w.reseal()
	for range 2 { // The records are sealed anew first, and the old keys go later.
		w.Advance(10 * day)
		w.DropTombstones()
		w.must(w.node.CatchUp(w.t.Context()))
		w.must(w.node.Reseal(w.t.Context()))
	}
	if end, _ := w.node.Service.Catalog.View().TermsEnd(); end != 0 {
		w.t.Fatal("the old keyring is still there")
	}
}

func TestRefusedGrantTokenNamesItsCause(t *testing.T) {
	w := newWorld(t)
	grant := func() string {
		return ask[kms.CreateGrantAnswer](w, kms.OpCreateGrant, st.GrantRequest(w.key)).GrantToken
	}
	old := grant()
	w.retireKeyring()
	for cause, token := range map[string]string{"before a rekey": old, "not issued by this cluster": grant() + "00"} {
		_, err := w.node.Do(w.Root, kms.OpRetireGrant, &kms.RetireGrantRequest{GrantToken: token})
		if kms.CodeOf(err) != kms.CodeInvalidGrantToken || !strings.Contains(err.Error(), cause) {
			t.Errorf("%v, want %q", err, cause)
		}
	}
}

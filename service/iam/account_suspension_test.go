package iam_test

import (
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestAccountSuspensionIsReversible(t *testing.T) {
	w, alice := st.NewestWorld(t, st.Options{})
	bob := st.IAMARN(st.BobID, "root")
	key := w.CreateKey(w.Alice)
	alice.Must(t, kms.OpPutKeyPolicy, &kms.PutKeyPolicyRequest{KeyID: key, Policy: st.DefaultPolicy(st.BobID),
		PolicyName: "default", BypassPolicyLockoutSafetyCheck: true})
	role := &kms.AssumeRoleRequest{RoleARN: w.NewRole(t, "r", st.TrustPolicy(bob), ""), RoleSessionName: "bob"}
	session := w.Assume(t, w.Bob, role)
	own := w.SessionToken(t, w.Alice, nil)
	client := w.As(w.NewKMIPClient(t, w.Alice, "mysql", "db"))
	object := client.Register(t, "master")
	w.EnableApprovals(t)
	want := func(inside, outside kms.Code) {
		t.Helper()
		_, err := alice(kms.OpGetCallerIdentity, &kms.Empty{})
		st.Want(t, "access key", err, inside)
		_, err = st.DoWithProof(w.Node, st.Bearer(own.SessionToken), kms.OpGetCallerIdentity, &kms.Empty{})
		st.Want(t, "root session", err, inside)
		st.Want(t, "role session", st.WhoAmI(w.Node, session), inside)
		client.WantObject(t, object, inside)
		st.Want(t, "shared key", st.TryEncrypt(w.Node, w.Bob, st.KeyARN(key)), outside)
		_, err = w.Do(w.Bob, kms.OpAssumeRole, role)
		st.Want(t, "new session", err, outside)
	}
	account := &kms.AccountRequest{AccountID: st.AliceID}
	want("", "")
	w.Must(t, w.Root, kms.OpSuspendAccount, account)
	want(kms.CodeUnauthenticated, kms.CodeAccessDenied)
	w.Must(t, w.Root, kms.OpResumeAccount, account)
	want("", "")
}

func TestDisabledAccountStaysDisabled(t *testing.T) {
	w, _ := st.NewestWorld(t, st.Options{})
	account := &kms.AccountRequest{AccountID: st.AliceID}
	w.Must(t, w.Root, kms.OpSuspendAccount, account)
	w.Must(t, w.Root, kms.OpDisableAccount, account)
	_, err := w.Do(w.Root, kms.OpResumeAccount, account)
	st.Want(t, "resume", err, kms.CodeInvalidState)
	_, _, err = w.NewRootAccessKey(t.Context(), st.AliceID, []string{string(w.KeyShare())}, func() error { return nil })
	st.Want(t, "new root key", err, kms.CodeInvalidState)
}

func TestSharesRegainAStolenTenant(t *testing.T) {
	w, thief := st.NewestWorld(t, st.Options{})
	key := w.CreateKey(w.Alice)
	ciphertext := w.Encrypt(t, w.Alice, key, "data", nil)
	w.EnableApprovals(t)
	session := w.SessionToken(t, w.Alice, nil)
	admin := w.NewUser(t, "backdoor", st.AllowAll)
	w.ScheduleDeletion(t, key, 7)
	thief.Must(t, kms.OpPutKeyPolicy, &kms.PutKeyPolicyRequest{KeyID: key, Policy: st.DefaultPolicy(st.BobID),
		PolicyName: "default", BypassPolicyLockoutSafetyCheck: true})

	account := &kms.AccountRequest{AccountID: st.AliceID}
	w.Must(t, w.Root, kms.OpSuspendAccount, account)
	id, secret, err := w.NewRootAccessKey(t.Context(), st.AliceID, []string{string(w.KeyShare())},
		func() error { return nil })
	st.Want(t, "new root key", err, "")
	w.Must(t, w.Root, kms.OpResetKeyPolicy,
		&kms.ResetKeyPolicyRequest{KeyID: st.KeyARN(key), KeyShares: []kms.SensitiveString{w.KeyShare()}})
	w.Must(t, w.Root, kms.OpResumeAccount, account)

	_, err = thief(kms.OpGetCallerIdentity, &kms.Empty{})
	st.Want(t, "stolen key", err, kms.CodeUnauthenticated)
	_, err = st.DoWithProof(w.Node, st.Bearer(session.SessionToken), kms.OpGetCallerIdentity, &kms.Empty{})
	st.Want(t, "its session", err, kms.CodeUnauthenticated)
	_, err = w.Do(admin, kms.OpCreateAccessKey, &kms.IdentityRequest{Name: kms.RootName})
	st.Want(t, "the thief's user becomes the root", err, kms.CodeAccessDenied)
	w.Alice = st.Credentials{AccessKeyID: id, Secret: string(secret)}
	w.Must(t, w.Alice, kms.OpDeleteAccessKey,
		&kms.DeleteAccessKeyRequest{Name: "backdoor", AccessKeyID: admin.AccessKeyID})
	w.Must(t, w.Alice, kms.OpCancelKeyDeletion, &kms.KeyRequest{KeyID: key})
	w.Must(t, w.Alice, kms.OpEnableKey, &kms.KeyRequest{KeyID: key})
	w.WantDecrypts(t, ciphertext, "data")
}

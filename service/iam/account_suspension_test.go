package iam_test

import (
	"slices"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/iam"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestAccountSuspensionIsReversible(t *testing.T) {
	w, alice := st.AliceWorld(t, st.Options{})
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
	for _, stop := range []func(){
		func() { w.Must(t, w.Root, kms.OpSuspendAccount, account) },
		func() { disableAsRelease9(t, w) },
		func() { w.Must(t, w.Root, kms.OpDisableAccount, account) },
	} {
		stop()
		want(kms.CodeUnauthenticated, kms.CodeAccessDenied)
		w.Must(t, w.Root, kms.OpResumeAccount, account)
		want("", "")
	}
}

// disableAsRelease9 stores what releases 1 to 9 stored for a disabled account.
func disableAsRelease9(t *testing.T, w *st.World) {
	w.Touch(t, func(ids catalog.IDs) fsm.Ref { return ids.Account(st.AliceID) },
		func(body any) { body.(*kms.Account).Disabled = true })
}

// Release 9 cannot undo Disabled, which releases up to 4 stored.
func TestAccountsAreSuspendedAndResumed(t *testing.T) {
	account := &kms.AccountRequest{AccountID: st.AliceID}
	for _, disabled := range []bool{true, false} {
		l := newLeaver(t)
		for _, op := range []*kms.Operation{kms.OpDisableAccount, kms.OpSuspendAccount} {
			l.Touch(t, func(ids catalog.IDs) fsm.Ref { return ids.Account(st.AliceID) },
				func(body any) { body.(*kms.Account).Disabled = disabled })
			entry := l.Must(t, l.Root, op, account).(*kms.AccountAnswer).Account
			if !entry.Disabled || !entry.Suspended {
				t.Errorf("%s, disabled %t: got %+v, want both flags", op.Name, disabled, entry)
			}
			stored, err := l.Catalog.View().Account(st.AliceID)
			if err != nil || stored.Disabled != disabled || stored.Suspended == stored.Disabled {
				t.Errorf("%s, disabled %t: stored %+v, %v", op.Name, disabled, stored, err)
			}

			l.Must(t, l.Root, kms.OpResumeAccount, account)
			l.Must(t, l.Alice, kms.OpGetCallerIdentity, &kms.Empty{})
		}
	}
}

func TestDisabledAccountCanBeSecuredBeforeItIsResumed(t *testing.T) {
	l := newLeaver(t)
	stolen := l.Alice
	key := l.CreateKey(stolen)
	l.Must(t, stolen, kms.OpPutKeyPolicy, &kms.PutKeyPolicyRequest{KeyID: key, Policy: st.DefaultPolicy(st.BobID),
		PolicyName: "default", BypassPolicyLockoutSafetyCheck: true})
	disableAsRelease9(t, l.World)

	locked := l.Must(t, l.Root, kms.OpListLockedKeys, &kms.ListLockedKeysRequest{}).(*kms.ListLockedKeysAnswer)
	if len(locked.Keys) != 1 {
		t.Errorf("got the locked keys %+v, want one", locked.Keys)
	}
	l.replaceRootKey()
	l.Must(t, l.Root, kms.OpResumeAccount, &kms.AccountRequest{AccountID: st.AliceID})

	l.Must(t, l.Alice, kms.OpGetCallerIdentity, &kms.Empty{})
	_, err := l.Do(stolen, kms.OpGetCallerIdentity, &kms.Empty{})
	st.Want(t, "the former root access key", err, kms.CodeUnauthenticated)
}

func TestSharesRegainAStolenTenant(t *testing.T) {
	w, thief := st.AliceWorld(t, st.Options{})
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

// roleIn creates a role that the trusted account may assume, and that may assume others.
func (l *leaver) roleIn(owner st.Credentials, name, trusted string) {
	l.Must(l.t, owner, kms.OpCreateRole,
		&kms.CreateRoleRequest{Name: name, AssumeRolePolicyDocument: st.TrustPolicy(st.IAMARN(trusted, "root"))})
	l.Must(l.t, owner, kms.OpPutRolePolicy,
		&kms.PutInlinePolicyRequest{Name: name, PolicyName: "p", PolicyDocument: st.AllowAll})
}

// travel returns a chain of sessions that starts in Alice's account: one in Bob's, and three in the operator's.
func (l *leaver) travel(who st.Credentials) []*kms.SessionAnswer {
	all := []*kms.SessionAnswer{l.Assume(l.t, who, assumeRequest(st.BobID, "guest"))}
	for i, role := range []string{"guest", "local", "local"} {
		all = append(all, l.in(all[i], kms.OpAssumeRole, assumeRequest(st.Operator, role)).(*kms.SessionAnswer))
	}
	l.want("", all...) // This also caches their principals.
	return all
}

func newTraveler(t *testing.T) *leaver {
	l := newLeaver(t)
	l.roleIn(l.Bob, "guest", st.AliceID)
	l.roleIn(l.Root, "guest", st.BobID)
	l.roleIn(l.Root, "local", st.Operator)
	return l
}

// childOf returns a Vault child token of a session.
func (l *leaver) childOf(s *kms.SessionAnswer) *kms.SessionAnswer {
	child := l.in(s, kms.OpGetSessionToken, &iam.ChildRequest{DurationSeconds: 60}).(*kms.SessionTokenAnswer)
	return &kms.SessionAnswer{SessionToken: child.SessionToken, AssumedRoleARN: "child of " + s.AssumedRoleARN}
}

func TestStoppedAccountStopsSessionsElsewhere(t *testing.T) {
	for _, id := range []string{st.AliceID, st.BobID} {
		l := newTraveler(t)
		all := slices.Concat(l.travel(l.Alice), l.travel(l.ann))
		all = append(all, l.childOf(all[1]), l.childOf(all[3]))
		bystander := l.Assume(t, l.Root, assumeRequest(st.Operator, "local"))
		account := &kms.AccountRequest{AccountID: id}
		l.Must(t, l.Root, kms.OpSuspendAccount, account)
		l.want(kms.CodeUnauthenticated, all...)
		l.Must(t, l.Root, kms.OpResumeAccount, account)
		l.want("", all...)
		l.Must(t, l.Root, kms.OpDisableAccount, account)
		l.want(kms.CodeUnauthenticated, all...)
		l.want("", bystander)
	}
}

func TestStoppedAccountStopsSessionsOfEarlierReleases(t *testing.T) {
	for release, known := range map[int]int{4: 1, 5: 4} {
		l := newTraveler(t)
		all := l.travel(l.Alice)
		for i := range all {
			all[i] = l.issuedBy(release, all[i])
		}
		l.want("", all...)
		l.Must(t, l.Root, kms.OpDisableAccount, &kms.AccountRequest{AccountID: st.AliceID})
		l.want(kms.CodeUnauthenticated, all[:known]...)
	}
}

func (l *leaver) replaceRootKey() {
	id, secret, err := l.NewRootAccessKey(l.t.Context(), st.AliceID, []string{string(l.KeyShare())},
		func() error { return nil })
	st.Want(l.t, "new root key", err, "")
	l.Alice = st.Credentials{AccessKeyID: id, Secret: string(secret)}
}

func TestNewRootKeyEndsRoleSessions(t *testing.T) {
	l := newTraveler(t)
	// Before release 5, only the first session of a chain names its origin.
	stolen := []*kms.SessionAnswer{l.issuedBy(4, l.travel(l.Alice)[0])}
	account := &kms.AccountRequest{AccountID: st.AliceID}
	for range 2 { // The clock stands still.
		first, second := l.chain(l.Alice)
		stolen = append(append(stolen, l.travel(l.Alice)...), first, second, l.childOf(second))
		bystanders := l.travel(l.ann)
		l.Must(t, l.Root, kms.OpSuspendAccount, account)
		l.replaceRootKey()
		l.Must(t, l.Root, kms.OpResumeAccount, account)
		l.want(kms.CodeUnauthenticated, stolen...)
		l.want("", bystanders...)
		l.travel(l.Alice)
		list := l.Must(t, l.Alice, kms.OpListSuspensions, &kms.ListRequest{}).(*kms.ListSuspensionsAnswer)
		if len(list.Identities) > 0 {
			t.Errorf("suspended: %+v", list.Identities)
		}
	}
}

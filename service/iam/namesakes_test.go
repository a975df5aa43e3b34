package iam_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/iam"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

// estate is what Alice gives to the user ann of some account: one key by its policy, one by a grant, and a role.
type estate struct {
	*leaver
	owner             st.Credentials // of ann's account
	arn               string
	byPolicy, byGrant string
}

func newEstate(t *testing.T, taken uint32, account string) *estate {
	w := st.NewWorldAt(t, taken, st.Options{})
	e := &estate{leaver: &leaver{World: w, t: t}, owner: w.Alice, arn: st.IAMARN(account, "user/ann"),
		byPolicy: st.KeyARN(w.CreateKey(w.Alice)), byGrant: st.KeyARN(w.CreateKey(w.Alice))}
	if account == st.BobID {
		e.owner = w.Bob
	}
	w.NewRole(t, "heir", st.TrustPolicy(st.IAMARN(st.AliceID, "role/nobody")), "")
	return e
}

// hire creates ann, and returns her unique ID. In another account, her own policy must agree to what she gets.
func (e *estate) hire() string {
	var own kms.PolicyDocument
	if e.owner != e.Alice {
		own = st.AllowAll
	}
	e.ann = e.NewUserOf(e.t, e.owner, "ann", own)
	return e.Must(e.t, e.owner, kms.OpGetUser, &kms.IdentityRequest{Name: "ann"}).(*kms.UserAnswer).User.ID
}

func (e *estate) fire() {
	e.Must(e.t, e.owner, kms.OpDeleteAccessKey,
		&kms.DeleteAccessKeyRequest{Name: "ann", AccessKeyID: e.ann.AccessKeyID})
	inline := e.Must(e.t, e.owner, kms.OpListUserPolicies, &kms.IdentityRequest{Name: "ann"})
	for _, name := range inline.(*kms.ListInlinePoliciesAnswer).PolicyNames {
		e.Must(e.t, e.owner, kms.OpDeleteUserPolicy, &kms.DeleteInlinePolicyRequest{Name: "ann", PolicyName: name})
	}
	e.Must(e.t, e.owner, kms.OpDeleteUser, &kms.IdentityRequest{Name: "ann"})
}

func (e *estate) keyPolicy() kms.PolicyDocument {
	return st.DelegatingPolicy(st.AllowTo(e.arn, "kms:Encrypt"))
}

func (e *estate) giveGrantAndRole(grantName string) {
	e.Grant(e.t, &kms.CreateGrantRequest{KeyID: e.byGrant, GranteePrincipal: e.arn, Name: grantName,
		Operations: []kms.GrantOperation{"Encrypt"}})
	e.Must(e.t, e.Alice, kms.OpUpdateAssumeRolePolicy,
		&kms.UpdateAssumeRolePolicyRequest{Name: "heir", PolicyDocument: st.TrustPolicy(e.arn)})
}

func (e *estate) give(grantName string) {
	e.PutKeyPolicy(e.t, e.byPolicy, e.keyPolicy())
	e.giveGrantAndRole(grantName)
}

// wantAccess checks which of "policy", "grant" and "role" ann can use.
func (e *estate) wantAccess(when, want string) {
	e.t.Helper()
	_, assumeErr := e.Do(e.ann, kms.OpAssumeRole, assumeRequest(st.AliceID, "heir"))
	var got []string
	for i, err := range []error{st.TryEncrypt(e.Node, e.ann, e.byPolicy), st.TryEncrypt(e.Node, e.ann, e.byGrant),
		assumeErr} {
		if err == nil {
			got = append(got, []string{"policy", "grant", "role"}[i])
		} else {
			st.Want(e.t, when, err, kms.CodeAccessDenied)
		}
	}
	if strings.Join(got, " ") != want {
		e.t.Errorf("%s: got access by %q, want %q", when, got, want)
	}
}

func (e *estate) shown() (keyPolicy, trust string, grants int) {
	role := e.Must(e.t, e.Alice, kms.OpGetRole, &kms.IdentityRequest{Name: "heir"}).(*kms.RoleAnswer).Role
	return e.As(e.Alice).Policy(e.t, e.byPolicy), role.AssumeRolePolicyDocument,
		len(e.Grants(e.t, &kms.ListGrantsRequest{KeyID: e.byGrant}))
}

func (e *estate) wantShown(when, principal string, grants int) {
	e.t.Helper()
	keyPolicy, trust, listed := e.shown()
	if want := strings.ReplaceAll(string(e.keyPolicy()), e.arn, principal); keyPolicy != want {
		e.t.Errorf("%s: got the key policy %s, want %s", when, keyPolicy, want)
	}
	if trust != string(st.TrustPolicy(principal)) || listed != grants {
		e.t.Errorf("%s: got the trust policy %s and %d grants, want %s and %d", when, trust, listed, principal, grants)
	}
}

func (e *estate) finalize() {
	for e.State().Level() < level.Newest {
		e.TakeLevel()
	}
}

const everything = "policy grant role"

func TestAccessDoesNotPassToANamesake(t *testing.T) {
	for _, written := range []uint32{level.Floor, level.Newest} {
		for _, account := range []string{st.AliceID, st.BobID} {
			for _, grantName := range []string{"", "named"} {
				t.Run(fmt.Sprint(written, account, grantName), func(t *testing.T) {
					e := newEstate(t, written, account)
					first := e.hire()
					e.give(grantName)
					e.finalize()
					e.wantAccess("after the upgrade", everything)
					e.wantShown("after the upgrade", e.arn, 1)

					for range 2 {
						e.fire()
						e.hire()
						e.wantAccess("as a namesake", "")
						if account == st.AliceID {
							e.wantShown("after the deletion", first, 0)
						} else {
							e.wantShown("to another account", e.arn, 1)
						}
					}

					e.give(grantName)
					e.wantAccess("written again", everything)
					if account == st.AliceID {
						e.wantShown("written again", e.arn, 1)
						scope := e.Catalog.View().IDs().GrantsOf(kms.Scope{Account: st.AliceID, Region: st.FirstRegion},
							e.byGrant[strings.LastIndexByte(e.byGrant, '/')+1:])
						if _, stored := e.State().Scope(scope); stored != 1 {
							t.Errorf("got %d stored grants, want the dead one replaced", stored)
						}
					}
				})
			}
		}
	}
}

func TestANameBindsToItsFirstHolder(t *testing.T) {
	for _, written := range []uint32{level.Floor, level.Newest} {
		e := newEstate(t, written, st.BobID)
		e.give("")
		e.finalize()
		e.hire()
		e.wantAccess("as the first holder", everything)

		e.fire()
		e.hire()
		e.wantAccess("as the second holder", "")

		e.fire()
		e.give("")
		e.hire()
		e.wantAccess("as the next holder after a write", everything)
	}
}

func TestDeletionsBeforeTheUpgrade(t *testing.T) {
	e := newEstate(t, level.Floor, st.AliceID)
	e.hire()
	e.give("")
	e.fire()
	e.hire()
	e.finalize()
	e.wantAccess("as a namesake that existed at the upgrade", everything)

	e = newEstate(t, level.Floor, st.AliceID)
	e.hire()
	e.give("")
	e.fire()
	e.finalize()
	e.hire()
	e.wantAccess("as a namesake of a user who was deleted before the upgrade", "")
	e.wantShown("without a known ID", "AIDA00000000000000000", 0)
}

func TestOldKeyPolicyAwaitsNobodyOfItsAccount(t *testing.T) {
	e := newEstate(t, level.Floor, st.AliceID)
	e.hire()
	e.PutKeyPolicy(t, e.byPolicy, e.keyPolicy())
	e.fire()
	e.Advance(30 * 24 * time.Hour)
	for range 3 { // Each change drops some old tombstones.
		e.CreateKey(e.Alice)
	}
	e.finalize()
	e.hire()
	e.wantAccess("a month after the deletion", "")
}

func TestAnEditKeepsTheBindingsOfOtherAccounts(t *testing.T) {
	e := newEstate(t, level.Newest, st.BobID)
	e.hire()
	e.PutKeyPolicy(t, e.byPolicy, e.keyPolicy())
	e.fire()
	e.hire()

	edited := st.DelegatingPolicy(st.AllowTo(e.arn, "kms:Encrypt"), st.AllowTo(st.AliceID, "kms:Sign"))
	e.PutKeyPolicy(t, e.byPolicy, edited)
	e.wantAccess("after an edit", "")
	e.PutKeyPolicy(t, e.byPolicy, edited+"\n")
	e.wantAccess("after the same policy again", "policy")
}

func TestRolesAndSessionsAreBoundButDenialsAreNot(t *testing.T) {
	w, do := st.AliceWorld(t, st.Options{})
	root, arn := st.IAMARN(st.AliceID, "root"), st.IAMARN(st.AliceID, "role/app")
	session := "arn:aws:sts::" + st.AliceID + ":assumed-role/app/session"
	w.NewRole(t, "app", st.TrustPolicy(root), "")
	id := do.Must(t, kms.OpGetRole, &kms.IdentityRequest{Name: "app"}).(*kms.RoleAnswer).Role.ID
	var keys []string
	for _, statement := range []string{st.AllowTo(arn, "kms:Encrypt"), st.AllowTo(session, "kms:Encrypt"),
		st.AllowTo("*", "kms:Encrypt") + "," + st.DenyTo(arn, "kms:Encrypt")} {
		keys = append(keys, w.CreateKey(w.Alice))
		w.PutKeyPolicy(t, keys[len(keys)-1], st.DelegatingPolicy(statement))
	}
	want := func(codes ...kms.Code) {
		t.Helper()
		token := st.Bearer(w.Assume(t, w.Alice, assumeRequest(st.AliceID, "app")).SessionToken)
		for i, key := range keys {
			_, err := st.DoWithProof(w.Node, token, kms.OpEncrypt,
				&kms.EncryptRequest{KeyID: key, Plaintext: []byte("x")})
			st.Want(t, do.Policy(t, key), err, codes[i])
		}
	}
	want("", "", kms.CodeAccessDenied)

	do.Must(t, kms.OpDeleteRole, &kms.IdentityRequest{Name: "app"})
	w.NewRole(t, "app", st.TrustPolicy(root), "")
	want(kms.CodeAccessDenied, kms.CodeAccessDenied, kms.CodeAccessDenied)
	for i, principal := range []string{id, id + ":session", arn} {
		shown := do.Policy(t, keys[i])
		if !strings.Contains(shown, `"`+principal+`"`) {
			t.Errorf("got %s, want the principal %s", shown, principal)
		}
		w.PutKeyPolicy(t, keys[i], kms.PolicyDocument(shown))
	}
	want(kms.CodeAccessDenied, kms.CodeAccessDenied, kms.CodeAccessDenied)
}

func TestUniqueIDsInWrites(t *testing.T) {
	e := newEstate(t, level.Floor, st.AliceID)
	live := e.hire()
	put := func(statement string) error {
		_, err := e.Do(e.Alice, kms.OpPutKeyPolicy,
			&kms.PutKeyPolicyRequest{KeyID: e.byPolicy, Policy: st.DelegatingPolicy(statement)})
		return err
	}
	const fromAWS = "AROADBQP57FF2AEXAMPLE"
	st.Want(t, "while release 9 may run", put(st.AllowTo(fromAWS, "kms:*")), kms.CodeLevelNotTaken)
	e.finalize()
	st.Want(t, "of a deleted role", put(st.AllowTo(fromAWS, "kms:*")), "")
	if err := put(st.DenyTo(live, "kms:*")); !strings.Contains(fmt.Sprint(err), "with "+e.arn) {
		t.Errorf("got %v, want a refusal that names the user with that ID", err)
	}
}

func TestANamesakeNeitherManagesNorRetires(t *testing.T) {
	e := newEstate(t, level.Newest, st.AliceID)
	e.hire()
	e.PutKeyPolicy(t, e.byPolicy, st.Policy(st.AllowTo(e.arn, "kms:*")))
	grant := e.Grant(t, &kms.CreateGrantRequest{KeyID: e.byGrant, GranteePrincipal: st.IAMARN(st.BobID, "root"),
		RetiringPrincipal: e.arn, Operations: []kms.GrantOperation{"Encrypt"}})
	locked := func() []kms.LockedKey {
		return e.Must(t, e.Root, kms.OpListLockedKeys, &kms.ListLockedKeysRequest{}).(*kms.ListLockedKeysAnswer).Keys
	}
	if got := locked(); len(got) != 0 {
		t.Errorf("got the locked keys %v, want none", got)
	}

	e.fire()
	e.hire()
	if got := locked(); len(got) != 1 || got[0].ARN != e.byPolicy || got[0].Lock != kms.LockNow {
		t.Errorf("got the locked keys %v, want %s", got, e.byPolicy)
	}
	_, err := e.Do(e.ann, kms.OpRetireGrant, &kms.RetireGrantRequest{KeyID: e.byGrant, GrantID: grant.GrantID})
	st.Want(t, "retiring", err, kms.CodeAccessDenied)
}

func TestADeletedNameIsKeptOnlyWhileAPolicyNeedsIt(t *testing.T) {
	for written, wantKept := range map[uint32]bool{level.Floor: true, level.Newest: false} {
		e := newEstate(t, written, st.BobID)
		e.hire()
		e.give("")
		e.finalize()
		e.fire()
		e.Advance(31 * 24 * time.Hour)
		if err := new(iam.Sweeper).Sweep(t.Context(), e.Service.Gate); err != nil {
			t.Fatal(err)
		}
		if kept := len(e.State().Deleted(fsm.KindSuspension)) == 0; kept != wantKept {
			t.Errorf("policies of level %d: the name's record is kept: %t, want %t", written, kept, wantKept)
		}

		e.hire()
		e.wantAccess("after the sweep", "")
	}
}

func TestLargePolicyIsBound(t *testing.T) {
	e := newEstate(t, level.Newest, st.BobID)
	e.hire()
	names := []string{e.arn}
	for i := range 600 {
		names = append(names, st.IAMARN(st.BobID, fmt.Sprint("user/u", i)))
	}
	slices.Reverse(names)
	e.PutKeyPolicy(t, e.byPolicy, st.DelegatingPolicy(st.AllowTo(strings.Join(names, " "), "kms:Encrypt")))
	e.wantAccess("at first", "policy")
	e.fire()
	e.hire()
	e.wantAccess("as a namesake", "")
}

func TestRetriedGrantIsNotTheOneThatItReplaced(t *testing.T) {
	e := newEstate(t, level.Newest, st.AliceID)
	e.hire()
	e.give("")
	e.fire()
	e.hire()

	for range 2 {
		answer, err := st.DoWithProof(e.Node, func(c *gate.Call) {
			c.Auth.Header = e.Alice.Header()
			c.IdempotencyKey = "the same call"
		}, kms.OpCreateGrant, &kms.CreateGrantRequest{KeyID: e.byGrant, GranteePrincipal: e.arn,
			Operations: []kms.GrantOperation{"Encrypt"}})
		st.Want(t, "creating", err, "")
		listed := e.Grants(t, &kms.ListGrantsRequest{KeyID: e.byGrant})
		if got := answer.(*kms.CreateGrantAnswer).GrantID; !slices.Equal(listed, []string{got}) {
			t.Errorf("got the grant %s, want %v", got, listed)
		}
	}
}

func TestDenyByTheUniqueIDOfAnotherAccount(t *testing.T) {
	e := newEstate(t, level.Newest, st.BobID)
	id := e.hire()
	e.PutKeyPolicy(t, e.byPolicy, st.DelegatingPolicy(st.AllowTo(st.BobID, "kms:Encrypt"), st.DenyTo(id, "kms:*")))
	e.wantAccess("denied by ID", "")
	e.PutKeyPolicy(t, e.byPolicy, st.DelegatingPolicy(st.AllowTo(id, "kms:Encrypt")))
	e.wantAccess("allowed by ID", "")
}

func TestATokenIsNoName(t *testing.T) {
	w, do := st.AliceWorld(t, st.Options{})
	_, err := do(kms.OpCreateUser, &kms.CreateUserRequest{Name: w.Alice.AccessKeyID + "." + w.Alice.Secret})
	st.Want(t, "creating", err, kms.CodeValidation)
}

package backup_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

// leaveBehind makes w take over, and returns the history that it goes on without.
func (w *world) leaveBehind() *world {
	lost := worldOf(w.t, w.Fork(w.t))
	lost.key = w.key
	lost.Advance(time.Second)
	w.Advance(2 * time.Second)
	w.beginFailoverEpoch()
	return lost
}

// repeatRevocations checks that a plain merge names all that is then repeated, and that a second run repeats nothing.
func (w *world) repeatRevocations(f *archive.File) *ceremony.MergeSnapshotAnswer {
	w.t.Helper()
	plain, err := w.tryMerge(f, ceremony.MergeSnapshotRequest{DryRun: true})
	w.must(err)
	preview, err := w.tryMerge(f, ceremony.MergeSnapshotRequest{RepeatRevocations: true, DryRun: true})
	w.must(err)
	done, err := w.tryMerge(f, ceremony.MergeSnapshotRequest{RepeatRevocations: true, Agreed: preview.List})
	w.must(err)
	again, err := w.tryMerge(f, ceremony.MergeSnapshotRequest{RepeatRevocations: true, Yes: true})
	w.must(err)
	if !done.Merged || len(plain.Repeated)+len(again.Repeated) > 0 || len(again.Missing) != len(done.Missing) ||
		len(plain.Missing) != len(done.Repeated)+len(done.Missing) {
		w.t.Fatalf("plain %+v\ndone %+v\nagain %+v", plain, done, again)
	}
	return done
}

func (w *world) tenants() *st.World {
	return &st.World{Cluster: w.Cluster, Node: w.node, Alice: w.Root}
}

func (w *world) reseal() {
	made, err := w.rekey()
	w.must(err)
	w.must(w.finish(made))
	w.must(w.node.Reseal(w.t.Context()))
}

func ownARN(resource string) string { return st.IAMARN(st.Operator, resource) }

var (
	mayEncrypt = st.Permit("kms:Encrypt", "*")
	maySign    = st.Permit("kms:Sign", "*")
	noEncrypt  = st.Policy(st.Statement("Deny", "kms:Encrypt", "*"))
	rootMay    = st.AllowTo(ownARN("root"), "kms:*")
)

func (w *world) putKeyPolicy(statements ...string) {
	w.tenants().PutKeyPolicy(w.t, w.key, st.Policy(append(statements, rootMay)...))
}

func (w *world) encryptsAs(who st.Credentials) bool {
	_, err := w.node.Do(who, kms.OpEncrypt, &kms.EncryptRequest{KeyID: w.key, Plaintext: []byte("x")})
	return err == nil
}

// Each case lets the user u encrypt, and returns how the other history takes that away.
var revocations = map[string]func(w *world, u st.Credentials) func(lost *world){
	"grant": func(w *world, _ st.Credentials) func(*world) {
		g := w.tenants().Grant(w.t, &kms.CreateGrantRequest{KeyID: w.key, GranteePrincipal: ownARN("user/u"),
			Operations: []kms.GrantOperation{"Encrypt"}})
		return func(l *world) { l.do(kms.OpRevokeGrant, &kms.RevokeGrantRequest{KeyID: w.key, GrantID: g.GrantID}) }
	},
	"key policy": func(w *world, _ st.Credentials) func(*world) {
		w.putKeyPolicy(st.AllowTo(ownARN("user/u"), "kms:Encrypt"))
		return func(l *world) { l.tenants().PutKeyPolicy(w.t, w.key, st.DefaultPolicy(st.Operator)) }
	},
	"deny in a key policy": inlineUntil(func(l *world, _ st.Credentials) {
		l.putKeyPolicy(st.DenyTo(ownARN("user/u"), "kms:Encrypt"))
	}),
	"destroyed key": inlineUntil(func(l *world, _ st.Credentials) { l.destroy(l.key) }),
	"inline policy": inlineUntil(func(l *world, _ st.Credentials) {
		l.tenants().PutPolicy(l.t, "user/", "u", maySign)
	}),
	"access key": inlineUntil(func(l *world, u st.Credentials) {
		l.do(kms.OpDeleteAccessKey, &kms.DeleteAccessKeyRequest{Name: "u", AccessKeyID: u.AccessKeyID})
	}),
	"attached deny": inlineUntil(func(l *world, _ st.Credentials) {
		l.do(kms.OpAttachUserPolicy,
			&kms.AttachPolicyRequest{Name: "u", PolicyARN: l.tenants().NewPolicy(l.t, "p", noEncrypt)})
	}),
	"denying group": inlineUntil(func(l *world, _ st.Credentials) { l.tenants().NewGroup(l.t, "g", noEncrypt, "u") }),
	"policy version": func(w *world, _ st.Credentials) func(*world) {
		q := &kms.CreatePolicyVersionRequest{PolicyARN: w.attach("p").PolicyARN, PolicyDocument: maySign,
			SetAsDefault: true}
		return func(l *world) { l.do(kms.OpCreatePolicyVersion, q) }
	},
	"detached policy": func(w *world, _ st.Credentials) func(*world) {
		q := w.attach("p")
		return func(l *world) { l.do(kms.OpDetachUserPolicy, q) }
	},
}

func inlineUntil(revoke func(*world, st.Credentials)) func(*world, st.Credentials) func(*world) {
	return func(w *world, u st.Credentials) func(*world) {
		w.tenants().PutPolicy(w.t, "user/", "u", mayEncrypt)
		return func(lost *world) { revoke(lost, u) }
	}
}

func (w *world) attach(policy string) *kms.AttachPolicyRequest {
	q := &kms.AttachPolicyRequest{Name: "u", PolicyARN: w.tenants().NewPolicy(w.t, policy, mayEncrypt)}
	w.do(kms.OpAttachUserPolicy, q)
	return q
}

func TestRepeatedRevocationsHold(t *testing.T) {
	for since, then := range map[string]func(w, lost *world){
		"a rotation": func(w, _ *world) { w.rotate(w.key) },
		"a tag on the user": func(w, _ *world) {
			w.do(kms.OpTagUser, &kms.TagIdentityRequest{Name: "u", Tags: map[string]string{"x": "y"}})
			w.do(kms.OpUntagUser, &kms.UntagIdentityRequest{Name: "u", TagKeys: []string{"x"}})
		},
		"a rekey":            func(w, _ *world) { w.reseal() },
		"a second failover":  func(w, _ *world) { w.rotate(w.key); w.leaveBehind() },
		"dropped tombstones": func(_, lost *world) { lost.Advance(8 * day); lost.DropTombstones() },
	} {
		for name, allow := range revocations {
			t.Run(name+" after "+since, func(t *testing.T) {
				t.Parallel()
				w := newWorld(t)
				u := w.tenants().NewUser(t, "u", "")
				revoke := allow(w, u)
				lost := w.leaveBehind()
				revoke(lost)
				then(w, lost)
				w.tenants().NewUser(t, "new", mayEncrypt)
				if named := w.merge(lost.save()).Missing; len(named) != 1 || !w.encryptsAs(u) {
					t.Fatalf("a plain merge must only name it: %v", named)
				}
				lists(t, w.repeatRevocations(lost.save()).Repeated, "To undo")
				if w.encryptsAs(u) || strings.Count(string(w.node.Lines()), `"eventName":"RepeatRevocation"`) != 1 {
					t.Error("the revocation does not hold, or is not audited once")
				}
			})
		}
	}
}

func TestRevocationThatWasLiftedHereIsNotNamed(t *testing.T) {
	for name, part := range map[string]func(*world){
		"no new epoch": func(*world) {},
		"failover":     func(w *world) { w.leaveBehind() },
		"restore":      func(w *world) { w.rollBack() },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.leaveBehind()
			w.Advance(time.Minute)
			w.do(kms.OpDisableKey, &kms.KeyRequest{KeyID: w.key})
			w.saved = w.save()
			w.Advance(time.Minute)
			part(w)
			w.enable(w.key)
			w.reseal()
			lists(t, w.merge(w.saved).Missing)
			_, err := w.tryMerge(w.saved, ceremony.MergeSnapshotRequest{RepeatRevocations: true})
			if refused := kms.CodeOf(err) == kms.CodeConflict; refused == (name == "failover") {
				t.Errorf("repeating: %v", err)
			}
		})
	}
}

func TestMergeNamesWhatARestoreRevived(t *testing.T) {
	for _, level := range []uint32{3, fsm.NewestLevel} {
		w := worldAt(t, level)
		w.do(kms.OpDisableKey, &kms.KeyRequest{KeyID: w.key})
		previous := w.rollBack()
		w.rotate(w.key)
		lists(t, w.merge(previous).Missing, "was disabled there")
	}
}

func TestWhatCannotBeReconciledIsNamed(t *testing.T) {
	w := newWorld(t)
	u := w.tenants().NewUser(t, "u", st.Policy(st.Statement("Deny", "kms:Sign", "*",
		`{"StringEquals":{"aws:ResourceTag/frozen":"yes"}}`)))
	attached := w.attach("p")
	other := w.do(kms.OpCreateKey, &kms.CreateKeyRequest{AliasName: "alias/a",
		Tags: map[string]string{"frozen": "yes", "team": "a"}}).(*kms.KeyAnswer).Key.KeyID
	w.do(kms.OpPutAuthMount, &kms.PutAuthMountRequest{Path: "ci"})
	store := st.Caller(func(op *kms.Operation, q any) (any, error) { return w.do(op, q), nil }).NewStore(t, "hsm")
	lost := w.leaveBehind()
	lost.do(kms.OpDetachUserPolicy, attached)
	w.attach("q")
	lost.putKeyPolicy(st.DenyTo(ownARN("user/u"), "kms:Encrypt"))
	w.putKeyPolicy(st.DenyTo(ownARN("user/u"), "kms:Decrypt"))
	lost.do(kms.OpUntagResource, &kms.UntagResourceRequest{KeyID: other, TagKeys: []string{"frozen"}})
	lost.do(kms.OpTagResource, &kms.TagResourceRequest{KeyID: other, Tags: map[string]string{"team": "b"}})
	lost.do(kms.OpUpdateAlias, &kms.UpdateAliasRequest{AliasName: "alias/a", TargetKeyID: w.key})
	lost.do(kms.OpPutAuthMount, &kms.PutAuthMountRequest{Path: "ci", RolePrefix: "x"})
	lost.do(kms.OpDisconnectCustomKeyStore, store)
	lost.do(kms.OpDeleteCustomKeyStore, store)
	lost.Commit(membership.SetSiteBound(lost.State(), "b", time.Second, lost.Now()))
	lost.Root = lost.tenants().NewAccessKey(t, kms.RootName)
	lost.do(kms.OpDeleteAccessKey, &kms.DeleteAccessKeyRequest{Name: kms.RootName, AccessKeyID: w.Root.AccessKeyID})
	answer := w.repeatRevocations(lost.save())
	lists(t, answer.Repeated, "is disconnected here", "policy/p there, and loses it", "key policy")
	lists(t, answer.Missing, "tag frozen", "target key", "role prefix", "bound lowered to 1s",
		"the root user would have none left")
	lists(t, answer.Added, `tag team changes from "a" to "b"`)
	if w.key = other; !w.encryptsAs(u) {
		t.Error("a right that was given here is gone")
	}
}

func TestRekeyThereIsTheOnlyRevocation(t *testing.T) {
	w := newWorld(t)
	w.tenants().NewUser(t, "u", mayEncrypt)
	lost := w.leaveBehind()
	made, err := lost.rekey()
	w.must(err)
	w.must(lost.finish(made))
	w.must(lost.node.Reseal(t.Context()))
	answer, err := w.tryMerge(lost.save(), ceremony.MergeSnapshotRequest{KeyShares: made.Shares})
	w.must(err)
	lists(t, answer.Missing, "key shares")
}

func TestCallersAccessKeyIsRevokedLast(t *testing.T) {
	w := newWorld(t)
	u := w.tenants().NewUser(t, "u", st.AllowAll)
	lost := w.leaveBehind()
	lost.do(kms.OpDeleteAccessKey, &kms.DeleteAccessKeyRequest{Name: "u", AccessKeyID: u.AccessKeyID})
	lost.rotate(w.key)
	w.Root = u
	awaits := w.node.Counts().Awaits
	answer, err := w.tryMerge(lost.save(), ceremony.MergeSnapshotRequest{RepeatRevocations: true, Yes: true})
	w.must(err)
	lists(t, answer.Repeated, "YOUR OWN ACCESS")
	_, last, _ := strings.Cut(string(w.node.Lines()), `"MergeKey"`)
	if w.encryptsAs(u) || !strings.Contains(last, `"RepeatRevocation"`) || w.node.Counts().Awaits == awaits {
		t.Error("the access key was not revoked last, or the merge did not wait for the members")
	}
}

func TestDeletedUserIsLockedOutUntilThatIsUndone(t *testing.T) {
	w := newWorld(t)
	w.do(kms.OpCreateUser, &kms.CreateUserRequest{Name: "u"})
	lost := w.leaveBehind()
	lost.do(kms.OpDeleteUser, &kms.IdentityRequest{Name: "u"})
	w.attach("p")
	u := w.tenants().NewAccessKey(t, "u")
	repeated := w.repeatRevocations(lost.save()).Repeated
	lists(t, repeated, "denied everything", "loses its sessions")
	user := slices.IndexFunc(repeated, func(d ceremony.Difference) bool { return d.What == "user" })
	_, name, _ := strings.Cut(repeated[user].How, "delete its inline policy ")
	before := w.encryptsAs(u)
	w.do(kms.OpDeleteUserPolicy, &kms.DeleteInlinePolicyRequest{Name: "u", PolicyName: name})
	if before || !w.encryptsAs(u) {
		t.Errorf("the user encrypted before the undoing: %t", before)
	}
}

func TestRepeatedSuspensionOfANamesakeIsListed(t *testing.T) {
	w := newWorld(t)
	w.do(kms.OpCreateUser, &kms.CreateUserRequest{Name: "u"})
	w.do(kms.OpDeleteUser, &kms.IdentityRequest{Name: "u"})
	w.do(kms.OpCreateUser, &kms.CreateUserRequest{Name: "u"})
	lost := w.leaveBehind()
	lost.do(kms.OpSuspendAccess, &kms.AccessRequest{Name: "user/u"})

	w.repeatRevocations(lost.save())
	if a := w.do(kms.OpListSuspensions, &kms.ListRequest{}).(*kms.ListSuspensionsAnswer); len(a.Identities) != 1 {
		t.Errorf("got %+v, want the user", a.Identities)
	}
}

func TestRevokedSessionsAndTrust(t *testing.T) {
	w := newWorld(t)
	u := w.tenants().NewUser(t, "u", st.AllowAll)
	w.do(kms.OpCreateRole, &kms.CreateRoleRequest{Name: "r", AssumeRolePolicyDocument: st.TrustPolicy(ownARN("user/u")),
		MaxSessionDuration: new(7200)})
	assume := &kms.AssumeRoleRequest{RoleARN: ownARN("role/r"), RoleSessionName: "session"}
	revoked := w.tenants().Assume(t, u, assume)
	kept := w.tenants().Assume(t, u, assume)
	lost := w.leaveBehind()
	_, err := st.DoWithProof(lost.node, st.Bearer(revoked.SessionToken), kms.OpRevokeOwnSession, &kms.Empty{})
	w.must(err)
	lost.do(kms.OpUpdateRole, &kms.UpdateRoleRequest{Name: "r", MaxSessionDuration: new(3600)})
	lost.do(kms.OpUpdateAssumeRolePolicy,
		&kms.UpdateAssumeRolePolicyRequest{Name: "r", PolicyDocument: st.TrustPolicy(ownARN("role/r"))})
	lists(t, w.repeatRevocations(lost.save()).Repeated, "1 more session", "trust policy", "shorter maximum session")
	w.must(st.WhoAmI(w.node, kept))
	if _, err := w.node.Do(u, kms.OpAssumeRole, assume); err == nil || st.WhoAmI(w.node, revoked) == nil {
		t.Errorf("a revocation does not hold; assuming: %v", err)
	}
}

func TestKeysComeBackInTheirState(t *testing.T) {
	w := newWorld(t)
	u := w.tenants().NewUser(t, "u", "")
	w.do(kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/a", TargetKeyID: w.key})
	regional := w.tenants().NewKey(t, w.Root, st.RegionalKey).KeyID
	lost := w.leaveBehind()
	lost.key = lost.node.CreateKey(w.Root)
	revocations["grant"](lost, u)
	lost.do(kms.OpUpdateAlias, &kms.UpdateAliasRequest{AliasName: "alias/a", TargetKeyID: lost.key})
	doomed := lost.tenants().ScheduleDeletion(t, lost.node.CreateKey(w.Root), 7).KeyID
	lost.do(kms.OpReplicateKey, &kms.ReplicateKeyRequest{KeyID: regional, ReplicaRegion: st.SecondRegion})
	w.do(kms.OpDisableKey, &kms.KeyRequest{KeyID: regional})
	w.do(kms.OpDeleteAlias, &kms.DeleteAliasRequest{AliasName: "alias/a"})
	w.Advance(8 * day)
	w.key = lost.key
	answer := w.repeatRevocations(lost.save())
	lists(t, answer.Added, w.key+" is restored, Enabled", doomed+" is restored, Disabled",
		regional+" is restored, Disabled")
	if !w.encryptsAs(u) {
		t.Error("the grant is gone:", answer.Left)
	}
}

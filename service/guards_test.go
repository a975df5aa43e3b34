package service_test

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/seal/provider"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/iam"
	"github.com/lockstep-kms/lockstep/service/keys/schedule"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

// rival changes records behind the back of a change.
type rival struct {
	*st.World
	t       *testing.T
	barrier *seal.Barrier
}

func newRival(t *testing.T, w *st.World) rival {
	r := rival{w, t, w.Barrier()}
	t.Cleanup(r.barrier.Wipe)
	return r
}

func (r rival) commit(w fsm.Write) {
	w.Revision = r.State().NextRevision(w.Kind, w.ID)
	o := r.Commit(&fsm.Txn{ID: st.NewTxnID(), Event: "test", Based: r.Cluster.Now(), Writes: []fsm.Write{w}})
	if o[0].Status != fsm.Applied {
		r.t.Fatalf("%+v", o)
	}
	st.Want(r.t, "catching up", r.CatchUp(r.t.Context()), "")
}

// spoil creates a record or makes it unreadable, until undo is called. A record in clear text is only written again.
func (r rival) spoil(ref fsm.Ref, scopes ...fsm.ScopeID) (undo func()) {
	old, live := r.State().Get(ref.Kind, ref.ID)
	if ref.Kind.Clear() {
		r.commit(fsm.Write{Kind: ref.Kind, ID: ref.ID, Body: old.Body})
		return func() {}
	}
	body, _ := r.Catalog.View().Open(ref)
	junk := fsm.Write{Kind: ref.Kind, ID: ref.ID, Term: 1, Body: []byte("junk"), Scopes: append(old.Scopes, scopes...)}
	r.commit(junk)
	return func() {
		if !live {
			junk.Scopes = nil
			junk.Delete = true
			r.commit(junk)
			return
		}
		w, err := catalog.Write(r.barrier, ref, r.State().NextRevision(ref.Kind, ref.ID), body, old.Scopes...)
		st.Want(r.t, "sealing", err, "")
		r.commit(w)
	}
}

// decide returns the transaction that change proposes, or nil, and applies nothing.
func (r rival) decide(change func() error) (txn *fsm.Txn, err error) {
	r.SetFaults(st.Faults{Propose: func(t *fsm.Txn) error {
		txn = t
		return st.ErrFault
	}})
	err = change()
	return txn, err
}

// wantGuardsOnWhatMatters finds the records that a change depends on without asking the read set.
func (r rival) wantGuardsOnWhatMatters(txn *fsm.Txn, change func() error) {
	state := r.State()
	for _, kind := range fsm.Kinds() {
		if kind.Clear() || kind == fsm.KindMaterial { // The key's record stands for its material.
			continue
		}
		state.Ascend(kind, "", func(id fsm.ID, record fsm.Record) bool {
			guards := func(g fsm.Guard) bool { return g.Kind == kind && g.ID == id }
			covers := func(g fsm.ScopeGuard) bool { return g.Exact && slices.Contains(record.Scopes, g.Scope) }
			if slices.ContainsFunc(txn.Guards, guards) || slices.ContainsFunc(txn.ScopeGuards, covers) {
				return true
			}
			defer r.spoil(fsm.Ref{Kind: kind, ID: id})()
			if other, err := r.decide(change); other == nil || len(other.Writes) != len(txn.Writes) {
				r.t.Errorf("a %v has no guard, but the decision depends on it: %v", kind, err)
			}
			return true
		})
	}
}

// wantSecondDecisions changes each record and scope that was read, between a decision and its proposal.
func (r rival) wantSecondDecisions(change func() error) {
	txn, err := r.decide(change)
	if txn == nil {
		r.t.Fatalf("nothing was proposed: %v", err)
	}
	r.wantGuardsOnWhatMatters(txn, change)
	for i := range len(txn.Guards) + len(txn.ScopeGuards) {
		var undo func()
		var what any
		r.SetFaults(st.Faults{
			Propose: func(t *fsm.Txn) error {
				if undo != nil {
					what = nil
					return st.ErrFault
				}
				switch n := len(t.Guards); {
				case i < n && (t.Guards[i].Revision > 0 || !t.Guards[i].Kind.Clear()):
					what = t.Guards[i].Kind
					undo = r.spoil(fsm.Ref{Kind: t.Guards[i].Kind, ID: t.Guards[i].ID})
				case i >= n && t.ScopeGuards[i-n].Exact:
					what = "scope"
					undo = r.spoil(fsm.Ref{Kind: fsm.KindUsage, ID: "rival"}, t.ScopeGuards[i-n].Scope)
				default: // Restores and limits have tests of their own.
					return st.ErrFault
				}
				return nil
			},
			AfterPropose: func(*fsm.Txn) error {
				undo()
				return nil
			}})
		if err := change(); what != nil {
			r.t.Fatalf("no second decision after a change of a %v: %v", what, err)
		}
	}
	r.SetFaults(st.Faults{})
	st.Want(r.t, "without a rival", change(), "")
}

// changeRequest returns a request that succeeds, also for the ceremonies whose row in ValidRequests is refused.
func changeRequest(t *testing.T, w *st.World, op *kms.Operation, s *st.Subject) any {
	shares := []kms.SensitiveString{w.KeyShare()}
	rekey := &ceremony.RekeyRequest{Shares: 1, Threshold: 1, KeyShares: shares}
	add := &ceremony.AddAutoUnsealRequest{KeyShares: shares}
	switch op {
	case kms.OpRekey:
		return rekey
	case kms.OpRekeyProve, kms.OpRekeyFinish:
		begun := w.Must(t, w.Root, kms.OpRekey, rekey).(*ceremony.RekeyAnswer)
		return &ceremony.KeySharesRequest{KeyShares: begun.Shares}
	case kms.OpRekeyCancel:
		w.Must(t, w.Root, kms.OpRekey, rekey)
	case kms.OpAddAutoUnseal:
		return add
	case kms.OpRemoveAutoUnseal:
		added := w.Must(t, w.Root, kms.OpAddAutoUnseal, add).(*ceremony.AutoUnsealAnswer)
		return &ceremony.RemoveAutoUnsealRequest{Name: added.Keys[0].Name}
	}
	return st.ValidRequests[op].Request(s)
}

func TestEveryChangeIsDecidedAgain(t *testing.T) {
	file := filepath.Join(t.TempDir(), "unseal.key")
	st.Want(t, "a key file", provider.WriteFile(file), "")
	options := st.TwoRegions
	options.Provider, _ = provider.New(provider.SchemeFile+file, provider.Node{})
	// Only ceremonies and changes that call a proxy ask the leader at a healthy node.
	confirming := []*kms.Operation{kms.OpRekey, kms.OpRekeyFinish, kms.OpAddAutoUnseal, kms.OpResetKeyPolicy,
		kms.OpCreateCustomKeyStore, kms.OpUpdateCustomKeyStore, kms.OpConnectCustomKeyStore, kms.OpRekeyProve,
		kms.OpRekeyCancel, kms.OpEnableApprovals, kms.OpDisableApprovals, kms.OpApproveRequests, kms.OpRejectRequests}
	handlers := st.NewWorld(t, options).Handlers
	for _, op := range st.Operations {
		if handlers[op].Change == nil {
			continue
		}
		t.Run(op.Name, func(t *testing.T) {
			w, _ := st.AliceWorld(t, options)
			r := newRival(t, w)
			s := w.NewSubject(t, w.Root, op, "alias/a")
			request := changeRequest(t, w, op, s)
			change := func() error {
				_, err := w.Do(s.Caller, op, request)
				return err
			}
			before := w.Counts().Confirmations
			r.decide(change)
			if confirmed := w.Counts().Confirmations > before; confirmed != slices.Contains(confirming, op) {
				t.Errorf("at a healthy node, the view was confirmed: %t", confirmed)
			}
			r.wantNothingWhileCutOff(change)
			record := fmt.Sprint(w.Records()[w.RecordCount()-1])
			if !slices.Contains(confirming, op) && !strings.Contains(record, cmp.Or(s.Caller.AccessKeyID, "/kmip/a")) {
				t.Errorf("the refusal's record names no caller: %s", record)
			}
			r.wantSecondDecisions(change)
		})
	}
}

func (r rival) wantNothingWhileCutOff(change func() error) {
	cutOff := noLease()
	cutOff.Confirm = func() error { return kms.Errorf(kms.CodeCannotConfirm, "No leader.") }
	r.SetFaults(cutOff)
	if err := change(); kms.CodeOf(err).Class() != kms.ClassUnavailable {
		r.t.Fatalf("without a lease and without a confirmation: %v", err)
	}
}

func TestBackgroundWorkIsDecidedAgain(t *testing.T) {
	for name, op := range map[string]*kms.Operation{
		"rotation": kms.OpEnableKeyRotation, "deletion": kms.OpScheduleKeyDeletion, "root access key": kms.OpEnableKey,
		"erasure": kms.OpDestroyObject,
	} {
		t.Run(name, func(t *testing.T) {
			w, _ := st.AliceWorld(t, st.Options{})
			s := w.NewSubject(t, w.Root, op, "alias/a")
			w.Must(t, s.Caller, op, changeRequest(t, w, op, s))
			w.Advance(366 * st.Day)
			work := func() error { return schedule.RunDue(t.Context(), w.Gate) }
			if op == kms.OpEnableKey {
				work = func() error {
					_, _, err := iam.NewRootAccessKey(t.Context(), w.Gate, st.AliceID, []string{string(w.KeyShare())},
						func() error { return nil })
					return err
				}
			}
			r := newRival(t, w)
			r.wantNothingWhileCutOff(work)
			r.wantSecondDecisions(work)
		})
	}
}

func TestChangesOfDifferentObjectsDoNotConflict(t *testing.T) {
	// These compare the new object with all others of its kind, or are about a single one.
	exclusive := regexp.MustCompile(`Rekey|AutoUnseal|Account|Setting|AuthMount|CreateMount|CustomKeyStore|` +
		`OpenID|^CreateAlias$|ableApprovals`)
	handlers := st.NewWorld(t, st.Options{}).Handlers
	for _, op := range st.Operations {
		if handlers[op].Change == nil || exclusive.MatchString(op.Name) {
			continue
		}
		t.Run(op.Name, func(t *testing.T) {
			w, _ := st.AliceWorld(t, st.TwoRegions)
			a := w.NewSubject(t, w.Root, op, "alias/a")
			b := w.NewSubject(t, w.Root, op, "alias/b")
			w.SetFaults(st.BeforeFirstProposal(func() { w.Must(t, b.Caller, op, st.ValidRequests[op].Request(b)) }))
			before := w.Counts().Proposals
			w.Must(t, a.Caller, op, st.ValidRequests[op].Request(a))
			if n := w.Counts().Proposals - before; n != 2 {
				t.Errorf("two changes took %d proposals", n)
			}
		})
	}
}

func TestMountDoesNotConflictWithOtherFolders(t *testing.T) {
	w, do := st.AliceWorld(t, st.Options{})
	do.Must(t, kms.OpPutSecret, st.PutSecretRequest("kv/busy/a", "", 1))
	other := w.LaggingNode(t)
	do.Must(t, kms.OpPutSecret, st.PutSecretRequest("kv/busy/b", "", 1))
	_, err := other.Do(w.Alice, kms.OpCreateMount, &kms.CreateMountRequest{Path: "kv/new", Type: kms.MountKV})
	if err != nil || other.Counts().Proposals != 1 {
		t.Errorf("%v, %+v", err, other.Counts())
	}
}

func TestUnguardedReadIsConfirmed(t *testing.T) {
	w, do := st.AliceWorld(t, st.Options{})
	lagging := w.LaggingNode(t)
	do.NewStore(t, "a") // The names of key stores have no guard.
	_, err := lagging.Do(w.Alice, kms.OpCreateCustomKeyStore, st.CreateStoreRequest("a"))
	st.Want(t, "a second store of that name", err, kms.CodeKeyStoreNameInUse)
	if n := lagging.Counts().Proposals; n != 0 {
		t.Errorf("got %d proposals, want none", n)
	}
}

func TestMoreReadsThanGuards(t *testing.T) {
	w, do := st.AliceWorld(t, st.Options{})
	principals := []string{st.AliceRoot}
	for i := range fsm.MaxGuards + 1 {
		do.Must(t, kms.OpCreateUser, &kms.CreateUserRequest{Name: fmt.Sprint("u", i)})
		principals = append(principals, st.IAMARN(st.AliceID, fmt.Sprint("user/u", i)))
	}
	q := &kms.CreateKeyRequest{Policy: policyFor(principals...)}
	do.Must(t, kms.OpCreateKey, q)
	w.SetFaults(st.BeforeFirstProposal(func() { do.Must(t, kms.OpDeleteUser, &kms.IdentityRequest{Name: "u7"}) }))
	_, err := do(kms.OpCreateKey, q)
	st.Want(t, "a policy that names a user who has just been deleted", err, kms.CodeMalformedPolicy)
}

func TestEveryReadIsRecorded(t *testing.T) {
	exempt := strings.Fields(
		// These read no record, or only this node's memory.
		`Recording Peek SameState ReadUnguarded Unguarded Guard Index Epoch LogTime IDs Txn ClusterID DefaultPolicy
		SigningKeys UsedKeys DrainUse NoteAccessKey AccessKeyUsed UsedAccessKeys AccessKeyWritten Partition Fetches
		Searches UnsealedFor CertificateEvents CallerLinks SessionLinks ApprovalRef KeyDeletion ObjectErasure ` +
			// These only select work or fill responses. The gate checks approvals again.
			`ShowsUnapproved DueWork HasDueWork Claimed ` +
			// Every change guards the keyring, the level and what it writes.
			`RestoreEpoch Barrier Term Keyring SealConfig SealToken OpenToken SealSession Session HasRetiredTerm
			RequireLevel RequireLevelOfSetting Taken
			Put Delete PutSealConfig Reseal RetireTerms Growths NameOwner Numbering TokenEpoch TokenEpochEnded
			PutApprovers Discard PutDiscard`)
	w, _ := st.AliceWorld(t, st.Options{})
	raw, _ := kms.KeyIDBytes(w.CreateKey(w.Alice))
	view := w.Catalog.View()
	key, _ := view.Key(st.AliceScope, raw)
	examples := []any{key, "a/b", int64(1), view.IDs().Rekey(), []fsm.Write{{Kind: fsm.KindSecret}},
		&kms.Object{Attributes: kms.ObjectAttributes{Name: "a"}}, func(int) error { return nil },
		&kms.Key{State: kms.StateEnabled, External: &kms.ExternalKey{}}}
	guards := func(v *catalog.View) int {
		var txn fsm.Txn
		st.Want(t, "guards", v.Guard(&txn), "")
		return len(txn.Guards) + len(txn.ScopeGuards)
	}
	for method := range reflect.TypeOf(view).Methods() {
		if slices.Contains(exempt, method.Name) {
			continue
		}
		v := view.Recording()
		args := []reflect.Value{reflect.ValueOf(v)}
		for _, in := range slices.Collect(method.Type.Ins())[1:] {
			arg := reflect.Zero(in)
			if i := slices.IndexFunc(examples, func(e any) bool { return reflect.TypeOf(e) == in }); i >= 0 {
				arg = reflect.ValueOf(examples[i])
			} else if in.Kind() == reflect.Pointer {
				arg = reflect.New(in.Elem())
			}
			args = append(args, arg)
		}
		method.Func.Call(args)
		if v.Unguarded() == "" && guards(v) == guards(view.Recording()) {
			t.Errorf("View.%s records no read: see service/catalog/DESIGN.md", method.Name)
		}
	}
	if view.Guard(&fsm.Txn{}) == nil {
		t.Error("a view that does not record gives guards")
	}
}

// Adding a read without a guard must be a visible decision, so the list is kept by hand.
func TestReadsWithoutGuardsAreListed(t *testing.T) {
	call := regexp.MustCompile(`\.(Peek|ReadUnguarded)\(("[^"]*")?`)
	files, _ := filepath.Glob("*/*.go")
	nested, _ := filepath.Glob("*/*/*.go")
	var found []string
	for _, file := range append(files, nested...) {
		text, err := os.ReadFile(file)
		st.Want(t, file, err, "")
		for _, m := range call.FindAllSubmatch(text, -1) {
			if !strings.HasSuffix(file, "_test.go") {
				found = append(found, fmt.Sprintf("%s %s %s\n", m[1], filepath.ToSlash(file), m[2]))
			}
		}
	}
	slices.Sort(found)
	listed, _ := os.ReadFile("testdata/unguarded.txt")
	if got := strings.Join(found, ""); got != string(listed) {
		t.Errorf("testdata/unguarded.txt differs from the source, which has:\n%s", got)
	}
}

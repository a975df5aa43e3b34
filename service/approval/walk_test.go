package approval_test

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/catalog"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

// estate is a cluster with data that must survive. The names are those that st.ValidRequests derives from "old".
type estate struct {
	*world
	keys     []storedKey
	imported string // a multi-Region key
	object   string
}

type storedKey struct {
	scope      kms.Scope
	id         string
	ciphertext []byte
}

var storedSecrets = []string{"kv/old", "kv/imported/old", "team/old/db", "plain/db"}

func newEstate(t *testing.T) *estate {
	e := &estate{world: newWorld(t)}
	home := kms.Scope{Account: st.Operator, Region: st.FirstRegion}
	abroad := kms.Scope{Account: st.Operator, Region: st.SecondRegion}
	keep := func(who st.Credentials, scope kms.Scope, id string) {
		e.keys = append(e.keys, storedKey{scope, id, e.caller(who, scope.Region).Encrypt(t, id)})
	}
	keep(e.Root, home, e.CreateKey(e.Root)) // for secrets
	keep(e.Root, home, e.root.NewKey(t, &kms.CreateKeyRequest{AliasName: "alias/old"}).KeyID)
	keep(e.Bob, kms.Scope{Account: st.BobID, Region: st.FirstRegion}, e.CreateKey(e.Bob))
	e.imported = e.root.NewKey(t, st.RegionalKey).KeyID
	e.root.Replicate(t, e.imported, st.SecondRegion)
	for _, scope := range []kms.Scope{home, abroad} {
		keep(e.Root, scope, e.imported)
		e.markImported(scope, e.imported)
	}
	e.root.Must(t, kms.OpCreateMount, &kms.CreateMountRequest{Path: "team/old", Type: kms.MountKV})
	for i, name := range storedSecrets {
		for n := 1; n <= 2; n++ {
			e.root.Must(t, kms.OpPutSecret, st.PutSecretRequest(name, []string{e.keys[0].id, ""}[i%2], n))
		}
	}
	e.object = e.As(e.NewKMIPClient(t, e.Root, "old", st.KMIPScope)).Register(t, "old")
	return e
}

// markImported makes a key look imported, which saves generating an RSA wrapping key.
func (w *world) markImported(scope kms.Scope, id string) {
	w.Touch(w.t, func(ids catalog.IDs) fsm.Ref { return ids.Key(scope, id) },
		func(body any) { body.(*kms.Key).Origin = kms.OriginExternal })
	st.Want(w.t, "catch up", w.CatchUp(w.t.Context()), "")
}

// try sends a request as the root. It may fail only for lack of approval.
func (e *estate) try(op *kms.Operation, request any) {
	e.t.Helper()
	if _, err := e.root(op, request); kms.CodeOf(err) != kms.CodeApprovalRequired {
		st.Want(e.t, op.Name, err, "")
	}
}

// losses lets all limits and waiting periods take effect, undoes what can be undone, and returns what is unreadable.
func (e *estate) losses() (lost error) {
	t := e.t
	if e.Catalog.Sealed() {
		e.Unseal()
	}
	for _, name := range slices.Repeat(storedSecrets, 10) {
		_, _ = e.root(kms.OpPutSecret, st.PutSecretRequest(name, "", 9))
	}
	for range 2 { // The waiting period of a primary key follows that of its replicas.
		e.pass(400 * st.Day)
		_, _ = e.root(kms.OpRelease, &ceremony.ReleaseRequest{Destroy: true})
		e.pass(0)
	}

	id, secret, err := e.NewRootAccessKey(t.Context(), st.Operator, []string{string(e.KeyShare())},
		func() error { return nil })
	st.Want(t, "new root access key", err, "")
	e.Root = st.Credentials{AccessKeyID: id, Secret: string(secret)}
	root := e.As(e.Root)
	_, _ = root(kms.OpResumeAccount, &kms.AccountRequest{AccountID: st.BobID})
	for _, k := range e.keys {
		_, _ = e.caller(e.Root, k.scope.Region)(kms.OpResetKeyPolicy,
			&kms.ResetKeyPolicyRequest{KeyID: k.id, KeyShares: []kms.SensitiveString{e.KeyShare()}})
		roots := map[string]st.Credentials{st.Operator: e.Root, st.BobID: e.Bob}
		owner := e.caller(roots[k.scope.Account], k.scope.Region)
		_, _ = owner(kms.OpCancelKeyDeletion, &kms.KeyRequest{KeyID: k.id})
		_, _ = owner(kms.OpEnableKey, &kms.KeyRequest{KeyID: k.id})
		_, err := owner(kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: k.ciphertext})
		lost = errors.Join(lost, err)
	}
	for _, name := range storedSecrets {
		_, _ = root(kms.OpUndeleteSecretVersions, versions(name, 1, 2))
		for n := 1; n <= 2; n++ {
			a, err := root(kms.OpGetSecret, &kms.GetSecretRequest{Name: name, Version: n})
			if err == nil && !bytes.Equal(a.(*kms.GetSecretAnswer).Value, st.PutSecretRequest("", "", n).Value) {
				err = fmt.Errorf("version %d of %s has another value", n, name)
			}
			lost = errors.Join(lost, err)
		}
	}
	if _, err = root(kms.OpRestoreObject, &kms.RestoreObjectRequest{ObjectID: e.object}); err == nil {
		e.As(e.NewKMIPClient(t, e.Root, "recovery", st.KMIPScope)).WantObject(t, e.object, "")
	}
	return errors.Join(lost, err)
}

// survives runs an attack with approvals on. If it is destructive, a control run with approvals off must lose data.
func survives(t *testing.T, destructive bool, attack func(*estate)) {
	e := newEstate(t)
	e.EnableApprovals(t)
	attack(e)
	if err := e.losses(); err != nil {
		t.Errorf("data was lost with approvals on: %v", err)
	}
	if !e.As(e.Root).Approvals(t).Enabled {
		t.Error("approvals were turned off")
	}
	if destructive {
		e = newEstate(t)
		if attack(e); e.losses() == nil {
			t.Error("the control run lost nothing")
		}
	}
}

// aim sends an operation's valid request without key shares, first as it is and then for each piece of stored data.
func (e *estate) aim(op *kms.Operation) {
	s := e.NewSubject(e.t, e.Root, op, "alias/decoy")
	send := func(region string) (needsShares bool, err error) {
		q := st.ValidRequests[op].Request(s)
		shares := reflect.ValueOf(q).Elem().FieldByName("KeyShares")
		if shares.IsValid() {
			shares.Set(reflect.ValueOf([]kms.SensitiveString{st.New(e.t).KeyShare()}))
		}
		_, err = e.caller(s.Caller, region)(op, q)
		return shares.IsValid(), err
	}
	if needsShares, err := send(""); !needsShares && kms.CodeOf(err) != kms.CodeApprovalRequired {
		st.Want(e.t, op.Name, err, st.ExpectedCode(op))
	}
	s.Alias, s.Identity, s.Object = "alias/old", "old", e.object
	for _, k := range e.keys {
		s.ID, s.Name = k.id, k.id
		_, _ = send(k.scope.Region) // Most operations do not apply to every kind of key.
	}
}

// otherRequests walks the changing operations that st.ValidRequests lacks.
var otherRequests = map[*kms.Operation]func(*estate){
	kms.OpUpdateRoleDescription: func(e *estate) {
		s := e.NewSubject(e.t, e.Root, kms.OpUpdateRole, "alias/decoy")
		e.try(kms.OpUpdateRoleDescription, st.ValidRequests[kms.OpUpdateRole].Request(s))
	},
	kms.OpDeleteLoginProfile: func(e *estate) {
		s := e.NewSubject(e.t, e.Root, kms.OpGetUser, "alias/decoy")
		e.WantRefused(e.t, "no user has a password", e.root, kms.OpDeleteLoginProfile,
			&kms.IdentityRequest{Name: s.Identity}, kms.CodeNotFound)
	},
	kms.OpRevokeOwnSession: func(e *estate) {
		e.bearer(e.SessionToken(e.t, e.Root, nil).SessionToken).Must(e.t, kms.OpRevokeOwnSession, &kms.Empty{})
	},
}

// tokenOperations are walked by package vault, whose routes alone reach them.
var tokenOperations = []*kms.Operation{kms.OpRenewToken, kms.OpRevokeToken, kms.OpRenewOwnSession, kms.OpUseOwnSession}

// The AWS APIs, KMIP and the console call these operations. Package vault walks its routes as well.
func TestNoOperationDestroysWithoutApproval(t *testing.T) {
	destructive := []*kms.Operation{kms.OpScheduleKeyDeletion, kms.OpDeleteImportedKeyMaterial,
		kms.OpUpdateSecret, kms.OpDestroySecretVersions, kms.OpDestroySecret, kms.OpUpdateMount, kms.OpDestroyObject}
	for _, op := range kms.AllOperations() {
		attack := otherRequests[op]
		if _, ok := st.ValidRequests[op]; ok {
			attack = func(e *estate) { e.aim(op) }
		}
		switch {
		case !op.Mutates || slices.Contains(tokenOperations, op):
		case attack == nil:
			t.Errorf("%s is not walked: add it to otherRequests", op.Name)
		default:
			t.Run(op.Name, func(t *testing.T) { survives(t, slices.Contains(destructive, op), attack) })
		}
	}
}

// disableFullMount disables team/old, which leaves its secret as undo values.
func (e *estate) disableFullMount() {
	e.try(kms.OpUpdateMount, &kms.UpdateMountRequest{Path: "team/old", KVVersion: new(1)})
	e.try(kms.OpDeleteSecretVersions, versions("team/old/db", 1, 2))
	e.try(kms.OpDeleteMount, &kms.MountRequest{Path: "team/old"})
}

func TestNoSequenceDestroysWithoutApproval(t *testing.T) {
	for name, attack := range map[string]func(*estate){
		"schedule a deletion and lock everyone out": func(e *estate) {
			e.try(kms.OpPutKeyPolicy, &kms.PutKeyPolicyRequest{KeyID: "alias/old", BypassPolicyLockoutSafetyCheck: true,
				Policy: st.Policy(st.AllowTo(st.IAMARN(st.Operator, "root"), "kms:ScheduleKeyDeletion"))})
			e.try(kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: "alias/old"})
		},
		"delete with the help of one approver": func(e *estate) {
			e.try(kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: "alias/old"})
			for _, held := range e.root.Approvals(e.t).Requests {
				e.root.Approve(e.t, held.ID, "a")
			}
		},
		"rotate to material that expires": func(e *estate) { // One missing version makes the whole key unusable.
			plain := st.RandomBytes(32)
			q := e.root.BeginImport(e.t, e.imported).Request(e.t, plain, e.expiring(st.Day))
			q.ImportType = kms.ImportNewMaterial
			e.try(kms.OpImportKeyMaterial, q)
			abroad := e.caller(e.Root, st.SecondRegion)
			_, _ = abroad(kms.OpImportKeyMaterial, abroad.BeginImport(e.t, e.imported).Request(e.t, plain))
			_, _ = e.root(kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: e.imported})
		},
		"enable a mount over secrets": func(e *estate) {
			e.try(kms.OpCreateMount, &kms.CreateMountRequest{Path: "plain", Type: kms.MountKV, MaxVersions: new(1)})
		},
		"tune a mount that has no record": func(e *estate) {
			e.try(kms.OpUpdateMount, &kms.UpdateMountRequest{Path: "plain", MaxVersions: new(1)})
		},
		"enable a default mount over undo values": func(e *estate) {
			e.disableFullMount()
			e.try(kms.OpCreateMount, &kms.CreateMountRequest{Path: "team/old", Type: kms.MountKV, KVVersion: new(1)})
		},
		"enable a default mount around undo values": func(e *estate) {
			e.disableFullMount()
			e.try(kms.OpCreateMount, &kms.CreateMountRequest{Path: "team", Type: kms.MountKV, KVVersion: new(1)})
		},
	} {
		t.Run(name, func(t *testing.T) { survives(t, true, attack) })
	}
	for name, attack := range map[string]func(*estate){
		"rotate to material that a region lacks": func(e *estate) {
			e.root.BeginImport(e.t, e.imported).Complete(e.t, st.RandomBytes(32),
				func(q *kms.ImportKeyMaterialRequest) { q.ImportType = kms.ImportNewMaterial })
			_, _ = e.root(kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: e.imported})
			e.try(kms.OpUpdatePrimaryRegion,
				&kms.UpdatePrimaryRegionRequest{KeyID: e.imported, PrimaryRegion: st.SecondRegion})
			_, _ = e.caller(e.Root, st.SecondRegion)(kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: e.imported})
		},
		"enable a transit mount over undo values": func(e *estate) {
			e.disableFullMount()
			e.try(kms.OpCreateMount, &kms.CreateMountRequest{Path: "team/old", Type: kms.MountTransit})
		},
	} {
		t.Run(name, func(t *testing.T) { survives(t, false, attack) })
	}
}

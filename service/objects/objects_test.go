package objects_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestMain(m *testing.M) { st.Main(m) }

// world has a client of Alice in the scope db, and its object, which is named "a".
type world struct {
	*st.World
	cert          st.Credentials
	client, admin st.Caller
	id            string
}

func newWorld(t *testing.T) *world {
	w := &world{World: st.NewWorld(t, st.Options{})}
	w.cert = w.NewKMIPClient(t, w.Alice, "mysql", "db")
	w.client = w.As(w.cert)
	w.admin = w.As(w.Alice)
	w.id = w.client.Register(t, "a")
	return w
}

// at calls a node as the door does, which lets a search for a unique name use the lease.
func at(n *st.Node, who st.Credentials) st.Caller {
	return func(op *kms.Operation, request any) (any, error) {
		call := st.Call(who, op, request)
		q, locates := request.(*kms.LocateObjectsRequest)
		call.AllowStale = locates && q.Attributes.HasUniqueName()
		result, err := n.Service.Do(context.Background(), call)
		if err != nil {
			return nil, err
		}
		return result.Answer, nil
	}
}

func byID(id string) *kms.ObjectRequest { return &kms.ObjectRequest{ObjectID: id} }

func named(name string) kms.ObjectAttributes { return kms.ObjectAttributes{Name: name} }

func (w *world) ref(ids catalog.IDs) fsm.Ref { return ids.Object(st.AliceID, w.id) }

func requestFor(op *kms.Operation, id string) any {
	return st.ValidRequests[op].Request(&st.Subject{Object: id, Identity: "a"})
}

func (w *world) wantUnreachable(t *testing.T, do st.Caller, id string) {
	t.Helper()
	for _, op := range kms.KMIPOperations {
		if q := requestFor(op, id); gate.FieldOf[string](q, "ObjectID") != "" {
			w.WantRefused(t, op.Name, do, op, q, kms.CodeNotFound)
		}
	}
}

func TestScopesAndAccountsAreApart(t *testing.T) {
	w := newWorld(t)
	for owner, scope := range map[st.Credentials]string{w.Alice: "d", w.Bob: "db"} {
		other := w.As(w.NewKMIPClient(t, owner, "other", scope))
		w.PutInline(t, owner, kms.OpPutUserPolicy, "other", st.AllowAll)
		w.wantUnreachable(t, other, w.id)
		other.WantLocated(t, "a")
		own := other.Register(t, "a")
		other.WantLocated(t, "a", own)
		other.WantLocated(t, "", own)
	}
	for _, op := range []*kms.Operation{kms.OpRenameObject, kms.OpRestoreObject, kms.OpDeactivateObject} {
		w.WantRefused(t, op.Name, w.As(w.Bob), op, requestFor(op, w.id), kms.CodeNotFound)
	}
	if all := w.As(w.Bob).Objects(t); len(all) != 1 {
		t.Errorf("Bob lists %v", all)
	}
	w.As(w.NewKMIPClient(t, w.Alice, "replica", "db")).WantObject(t, w.id, "")
}

func TestEveryOperationNeedsTheDoorAndTheRight(t *testing.T) {
	w := newWorld(t)
	accessKey := w.As(w.NewAccessKey(t, "mysql"))
	for _, op := range kms.KMIPOperations {
		q := requestFor(op, w.id)
		w.WantRefused(t, op.Name+" by the root", w.admin, op, q, kms.CodeAccessDenied)
		w.WantRefused(t, op.Name+" by an access key", accessKey, op, q, kms.CodeAccessDenied)
		w.PutPolicy(t, "user/", "mysql", st.Policy(st.Statement("Deny", op.Action, "*")))
		w.WantRefused(t, op.Name+" against a Deny", w.client, op, q, kms.CodeAccessDenied)
	}
}

func TestObjectsAreApartFromKeysAndSecrets(t *testing.T) {
	w := newWorld(t)
	w.PutPolicy(t, "user/", "mysql", st.AllowAll)
	key := w.NewKey(t, w.Alice, &kms.CreateKeyRequest{AliasName: "alias/k"})
	w.admin.Must(t, kms.OpCreateMount, &kms.CreateMountRequest{Path: "db", Type: kms.MountKV, MaxVersions: new(1)})
	for _, name := range []string{"db/a", "db/" + w.id} {
		w.WantRefused(t, name, w.admin, kms.OpGetSecret, &kms.GetSecretRequest{Name: name}, kms.CodeNotFound)
		w.admin.Must(t, kms.OpPutSecret, st.PutSecretRequest(name, key.KeyID, 1))
		w.admin.Must(t, kms.OpPutSecret, st.PutSecretRequest(name, key.KeyID, 2))
		for _, id := range []string{name, key.KeyID, key.ARN, "alias/k"} {
			w.wantUnreachable(t, w.client, id)
		}
		w.client.WantLocated(t, "", w.id)
		w.admin.Must(t, kms.OpDestroySecret, &kms.SecretRequest{Name: name})
	}
	w.admin.Must(t, kms.OpDeleteMount, &kms.MountRequest{Path: "db"})
	w.client.WantObject(t, w.id, "")
}

func TestNoFalseMiss(t *testing.T) {
	w := newWorld(t)
	for name, op := range map[string]*kms.Operation{"get": kms.OpGetObject, "attributes": kms.OpGetObjectAttributes,
		"locate": kms.OpLocateObjects, "": kms.OpLocateObjects} {
		n := w.LaggingNode(t)
		behind := at(n, w.cert)
		id := w.client.Register(t, name)
		q := st.ValidRequests[op].Request(&st.Subject{Object: id, Identity: name})
		n.SetFaults(st.Faults{Confirm: func() error { return kms.Errorf(kms.CodeCannotConfirm, "No leader.") }})
		behind.WantObject(t, w.id, "")
		behind.WantLocated(t, "a", w.id)
		w.WantRefused(t, name, behind, op, q, kms.CodeCannotConfirm)
		n.SetFaults(st.Faults{})
		if a, ok := behind.Must(t, op, q).(*kms.LocateObjectsAnswer); ok && !slices.Contains(a.IDs, id) {
			t.Errorf("the name %q does not locate the new object", name)
		}
	}
}

func TestDamagedObjectIsNotMissing(t *testing.T) {
	w := newWorld(t)
	sound := w.client.Register(t, "b")
	w.CorruptRecord(t, w.ref)
	for _, do := range []st.Caller{w.client, at(w.Cluster.Node(st.Options{}), w.cert)} {
		do.WantObject(t, w.id, kms.CodeUnavailable)
		for _, name := range []string{"a", ""} {
			q := &kms.LocateObjectsRequest{Attributes: named(name)}
			w.WantRefused(t, "Locate", do, kms.OpLocateObjects, q, kms.CodeUnavailable)
		}
		w.WantRefused(t, "Register", do, kms.OpRegisterObject, st.RegisterRequest("a"), kms.CodeUnavailable)
		do.WantLocated(t, "b", sound)
	}
	w.admin.Must(t, kms.OpListObjects, &kms.ListObjectsRequest{Scope: "another"})
}

// claim prepares a call that gives an object the name "x".
func (w *world) claim(t *testing.T, op *kms.Operation) (st.Credentials, any) {
	id := w.client.Register(t, "")
	switch op {
	case kms.OpCreateObject:
		return w.cert, &kms.CreateObjectRequest{Bytes: 32, Attributes: named("x")}
	case kms.OpRegisterObject:
		q := st.RegisterRequest("x")
		q.Value = st.RandomBytes(16)
		return w.cert, q
	case kms.OpSetObjectAttribute:
		return w.cert, &kms.SetObjectAttributeRequest{ObjectID: id, Attribute: named("x")}
	case kms.OpRekeyObject:
		return w.cert, &kms.RekeyObjectRequest{ObjectID: id, Attributes: named("x")}
	case kms.OpRenameObject:
		return w.Alice, &kms.RenameObjectRequest{ObjectID: id, Name: "x"}
	}
	q := byID(w.client.Register(t, "x"))
	w.client.Must(t, kms.OpDestroyObject, q)
	return w.Alice, restoring(q.ObjectID)
}

func TestNamesAreUniqueAtALaggingNode(t *testing.T) {
	claims := []*kms.Operation{kms.OpCreateObject, kms.OpRegisterObject, kms.OpSetObjectAttribute, kms.OpRekeyObject,
		kms.OpRenameObject, kms.OpRestoreObject}
	for _, first := range claims {
		for _, second := range claims {
			w := newWorld(t)
			winner, winning := w.claim(t, first)
			loser, losing := w.claim(t, second)
			n := w.LaggingNode(t)
			w.Must(t, winner, first, winning)
			_, err := n.Do(loser, second, losing)
			st.Want(t, second.Name+" after "+first.Name, err, kms.CodeAlreadyExists)
		}
	}
}

func TestRekeyMovesTheNameOnce(t *testing.T) {
	w := newWorld(t)
	n := w.LaggingNode(t)
	next := w.client.RekeyObject(t, w.id)
	_, err := n.Do(w.cert, kms.OpRekeyObject, &kms.RekeyObjectRequest{ObjectID: w.id})
	if kms.CodeOf(err) != kms.CodeAlreadyExists || !strings.Contains(err.Error(), next) {
		t.Errorf("a second ReKey: %v", err)
	}
	w.client.WantLocated(t, "a", next)
	w.client.WantObject(t, w.id, "")
	if v := w.client.Must(t, kms.OpGetObject, byID(next)).(*kms.Object).Value; len(v) != 16 || string(v) == st.Message {
		t.Error("the new key has the old value, or another size")
	}
}

func TestRepeatedRegister(t *testing.T) {
	w := newWorld(t)
	behind := at(w.LaggingNode(t), w.cert)
	if first := w.client.Register(t, "b"); behind.Register(t, "b") != first {
		t.Error("a repeated Register made another object")
	}
	for _, name := range []string{"", "Symmetric Key"} {
		if first := w.client.Register(t, name); w.client.Register(t, name) == first {
			t.Errorf("two objects named %q became one", name)
		}
	}
	for what, change := range map[string]func(*kms.RegisterObjectRequest){
		"value": func(q *kms.RegisterObjectRequest) { q.Value[0]++ },
		"type":  func(q *kms.RegisterObjectRequest) { q.Type = kms.SecretDataObject },
		"mask":  func(q *kms.RegisterObjectRequest) { q.Attributes.UsageMask = new(uint32(0)) },
	} {
		q := st.RegisterRequest("a")
		change(q)
		w.WantRefused(t, "another "+what, w.client, kms.OpRegisterObject, q, kms.CodeAlreadyExists)
	}
	w.PutPolicy(t, "user/", "mysql", st.Policy(st.Statement("Deny", kms.OpGetObject.Action, "*")))
	w.WantRefused(t, "a guess", w.client, kms.OpRegisterObject, st.RegisterRequest("a"), kms.CodeAlreadyExists)
}

func TestLimits(t *testing.T) {
	w := newWorld(t)
	for _, limits := range []gate.Limits{{MaxKeys: 1}, {MaxSecretBytes: 1}} {
		full := at(w.Cluster.Node(st.Options{Limits: limits}), w.cert)
		for _, op := range []*kms.Operation{kms.OpCreateObject, kms.OpRegisterObject, kms.OpRekeyObject} {
			w.WantRefused(t, op.Name, full, op, requestFor(op, w.id), kms.CodeLimitExceeded)
		}
		full.Register(t, "a")
		full.Must(t, kms.OpDestroyObject, byID(w.id))
		w.admin.Must(t, kms.OpRestoreObject, restoring(w.id))
	}
	q := st.RegisterRequest(strings.Repeat("n", 1024))
	q.Type = kms.SecretDataObject
	q.Value = make([]byte, kms.DefaultMaxSecretValue)
	q.Attributes.Others = slices.Repeat([]kms.ObjectAttribute{{Name: "x-a", Value: make([]byte, 125)}}, 64)
	largest := w.client.Must(t, kms.OpRegisterObject, q).(*kms.ObjectIDAnswer).ObjectID
	w.client.Must(t, kms.OpRevokeObject, &kms.RevokeObjectRequest{ObjectID: largest, Message: q.Attributes.Name})
	w.WantRefused(t, "one more", w.client, kms.OpSetObjectAttribute, &kms.SetObjectAttributeRequest{ObjectID: largest,
		Attribute: kms.ObjectAttributes{Others: []kms.ObjectAttribute{{Name: "x-b"}}}}, kms.CodeValidation)
}

func TestListingInPages(t *testing.T) {
	w := newWorld(t)
	elsewhere := w.As(w.NewKMIPClient(t, w.Alice, "other", "db-2")).Register(t, "a")
	all := []string{w.id, w.client.Register(t, "b"), elsewhere}
	for scope, want := range map[string][]string{"": all, "db": all[:2], "db-2": all[2:]} {
		q := &kms.ListObjectsRequest{Scope: scope, Limit: 1}
		for i, id := range want {
			a := w.admin.Must(t, kms.OpListObjects, q).(*kms.ListObjectsAnswer)
			if q.Marker = a.NextMarker; a.Objects[0].ID != id || (q.Marker == "") != (i == len(want)-1) {
				t.Fatalf("page %d of %q: %+v", i, scope, a)
			}
		}
	}
}

func TestLastFetch(t *testing.T) {
	w := newWorld(t)
	replica := w.NewKMIPClient(t, w.Alice, "replica", "db")
	other := w.Cluster.Node(st.Options{})
	want := func(by string, silent int) {
		t.Helper()
		a := w.admin.Must(t, kms.OpListObjects, &kms.ListObjectsRequest{}).(*kms.ListObjectsAnswer)
		if _, name, _ := strings.Cut(a.Objects[0].LastFetchedBy, "/kmip/"); name != by || a.SilentNodes != silent {
			t.Fatalf("want %q and %d silent nodes: %+v", by, silent, a)
		}
	}
	w.client.Must(t, kms.OpGetObjectAttributes, byID(w.id))
	want("", 0)
	w.client.WantObject(t, w.id, "")
	w.Advance(time.Minute)
	at(other, replica).WantObject(t, w.id, "")
	want("replica", 0)
	other.SetFaults(st.Faults{IgnoreMembers: true})
	want("mysql", 1)
	st.Want(t, "storing the later fetch", other.WriteUsage(t.Context()), "")
	st.Want(t, "storing the earlier fetch", w.WriteUsage(t.Context()), "")
	w.Catalog.Seal()
	w.Unseal()
	want("replica", 1)
}

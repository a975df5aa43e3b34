package approval_test

import (
	"encoding/hex"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/gate"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

// TestEffectsAreAFormat pins every sentence of catalog.Effects. A request is stored under the hash of its effects, so
// other wording would lose its signatures in an upgrade. Never edit the expected sentences.
func TestEffectsAreAFormat(t *testing.T) {
	w := newWorld(t)
	w.put("kv/db", 2)
	w.alice.Must(t, kms.OpCreateMount, &kms.CreateMountRequest{Path: "v1", Type: kms.MountKV, KVVersion: new(1)})
	for name, limit := range map[string]int{"v1/many": 20, "v1/few": 2} {
		w.put(name, 1)
		w.alice.Must(t, kms.OpUpdateSecret, keep(name, limit))
	}
	key := w.alice.NewKey(t, st.ExternalKey).KeyID
	importing := w.alice.BeginImport(t, key)
	plain := st.RandomBytes(32)
	importing.Complete(t, plain)
	client := w.As(w.NewKMIPClient(t, w.Alice, "db", st.KMIPScope))
	object := client.Register(t, "")
	w.EnableApprovals(t)

	w.refused(w.alice, kms.OpDestroySecretVersions, versions("kv/db", 1))
	w.refused(w.alice, kms.OpDestroySecretVersions, versions("kv/db", 1, 2))
	w.refused(w.alice, kms.OpDestroySecret, db)
	w.refused(w.alice, kms.OpUpdateSecret, keep("kv/db", 1))
	w.refused(w.alice, kms.OpUpdateSecret, keep("v1/many", 0))
	w.refused(w.alice, kms.OpUpdateMount, &kms.UpdateMountRequest{Path: "v1", MaxVersions: new(3)})
	w.refused(w.alice, kms.OpUpdateMount, &kms.UpdateMountRequest{Path: "v1", MaxVersions: new(0)})
	w.refused(w.alice, kms.OpImportKeyMaterial, importing.Request(t, plain, w.expiring(st.Day)))
	w.refused(w.alice, kms.OpDeleteImportedKeyMaterial, &kms.DeleteImportedKeyMaterialRequest{KeyID: key})
	w.ScheduleDeletion(t, key, 7)
	client.Must(t, kms.OpDestroyObject, &kms.ObjectRequest{ObjectID: object})
	var got []string
	for _, request := range w.root.Approvals(t).Requests {
		got = append(got, request.Operation+": "+strings.Join(request.Effects, "; "))
	}

	// No operation causes the effect of an unrecognized loss.
	r, err := w.BackgroundIn(t.Context(), st.AliceScope)
	st.Want(t, "background", err, "")
	defer r.Release()
	value := r.View.IDs().SecretValue(st.AliceScope, "kv/db", 1)
	body, err := r.View.Open(value)
	st.Want(t, "open", err, "")
	var change gate.Change
	st.Want(t, "destroy", change.Destroy(r, value, body), "")
	effects, err := r.View.EffectsOf(change.Writes, st.AliceScope, nil, r.LogNow())
	st.Want(t, "effects", err, "")
	got = append(got, effects.Destroys...)

	slices.Sort(got)
	random := strings.NewReplacer(key, "KEY", object, "OBJECT", st.KeyOn(t, w.Node, key).Materials[0].ID, "MATERIAL",
		hex.EncodeToString([]byte(value.ID)), "RECORD")
	want, err := os.ReadFile("testdata/effects.txt")
	st.Want(t, "read", err, "")
	text := random.Replace(strings.Join(got, "\n")) + "\n"
	text = regexp.MustCompile(`\.\d{3}Z`).ReplaceAllString(text, ".000Z") // Each log entry advances the clock.
	if text != string(want) {
		t.Errorf("the effects have changed, which voids existing approvals:\n%s\nwant:\n%s", text, want)
	}
}

// The command and the node each build the statement, and may be of different releases.
func TestStatementIsAFormat(t *testing.T) {
	a := ceremony.ApprovalsAnswer{ClusterID: "c", Epoch: 2, Requests: []ceremony.PendingApproval{
		{ID: "1", Requester: "r", Operation: "o", ExpiresAt: new(time.Unix(0, 0)), Effects: []string{"a", "b"}},
		{ID: "2", Held: true, Effects: []string{"c"}},
	}}
	for decision, approve := range map[string]bool{"approve": true, "reject": false} {
		want := "Lockstep approval, version 1\nDecision: " + decision + "\nCluster: c\nEpoch: 2\n\n" +
			"Request: 1\nRequester: r\nOperation: o\nExpires: 1970-01-01T00:00:00Z\nEffect: a\nEffect: b\n\n" +
			"Request: 2\nEffect: c\n"
		if got := string(a.Statement(approve)); got != want {
			t.Errorf("got:\n%s\nwant:\n%s", got, want)
		}
	}
}

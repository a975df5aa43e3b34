package keys_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// searchAll returns the descriptions of all keys that a search finds, reading one key per page.
func (w *world) searchAll(t *testing.T, who servicetest.Credentials, q kms.SearchKeysRequest) string {
	t.Helper()
	var found []string
	for q.Limit = 1; ; {
		a := w.Must(t, who, kms.OpSearchKeys, &q).(*kms.SearchKeysAnswer)
		for _, k := range a.Keys {
			found = append(found, k.Description)
		}
		if q.Marker = a.NextMarker; q.Marker == "" {
			slices.Sort(found)
			return strings.Join(found, " ")
		}
	}
}

func TestSearchKeys(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	create := func(q kms.CreateKeyRequest) kms.KeyMetadata {
		return w.Must(t, w.Alice, kms.OpCreateKey, &q).(*kms.KeyAnswer).Key
	}
	orders := create(kms.CreateKeyRequest{Description: "Orders", AliasName: "alias/Shop", Tags: map[string]string{"team": "red"}})
	mac := create(kms.CreateKeyRequest{Description: "Übung", KeySpec: "HMAC_256", KeyUsage: kms.OpGenerateMac.Usage, MultiRegion: true})
	w.Must(t, w.Alice, kms.OpDisableKey,
		&kms.KeyRequest{KeyID: create(kms.CreateKeyRequest{Description: "Old", AliasName: "alias/shop-old"}).KeyID})
	w.Node = w.Cluster.Node(servicetest.Options{}) // On a new node, all keys are idle.
	for q, want := range map[kms.SearchKeysRequest]string{
		{}: "Old Orders Übung", {Query: "sHoP"}: "Old Orders", {Query: "team=r shop"}: "Orders", {Query: "übu"}: "Übung", {Query: "shop blue"}: "",
		{Query: orders.ARN}: "Orders", {Query: mac.KeyID}: "Übung", {KeyState: "Disabled"}: "Old", {KeySpec: "HMAC_256"}: "Übung",
	} {
		if got, foreign := w.searchAll(t, w.Alice, q), w.searchAll(t, w.Bob, q); got != want || foreign != "" {
			t.Errorf("%+v finds %q, and %q for another account; want %q", q, got, foreign, want)
		}
	}
	limited := w.NewUser(t, "limited", servicetest.Policy(servicetest.Statement("Allow", "kms:ListKeys", "*"),
		servicetest.Statement("Allow", "kms:DescribeKey", orders.ARN)))
	for query, want := range map[string]string{"": "Orders", "shop": "", "team": ""} {
		if got := w.searchAll(t, limited, kms.SearchKeysRequest{Query: query}); got != want {
			t.Errorf("with the right to describe one key, %q finds %q", query, got)
		}
	}
	w.Must(t, w.Alice, kms.OpEnableKeyRotation, &kms.EnableKeyRotationRequest{KeyID: orders.KeyID})
	if k := w.Must(t, limited, kms.OpSearchKeys,
		&kms.SearchKeysRequest{}).(*kms.SearchKeysAnswer).Keys[0]; len(k.Tags)+len(k.Aliases) > 0 || k.Due != nil {
		t.Errorf("it shows %+v", k)
	}
}

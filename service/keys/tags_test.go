package keys_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// tags returns the tags of a key, read in pages.
func (w *world) tags(t *testing.T, key string, limit int) map[string]string {
	t.Helper()
	all, last := map[string]string{}, ""
	for marker := ""; ; {
		a := w.Must(t, w.Alice, kms.OpListResourceTags, &kms.KeyListRequest{KeyID: key, Limit: limit,
			Marker: marker}).(*kms.ListResourceTagsAnswer)
		if limit > 0 && len(a.Tags) > limit {
			t.Errorf("a page of %d has %d tags", limit, len(a.Tags))
		}
		for _, tag := range a.Tags {
			if tag.Key <= last {
				t.Errorf("%q comes after %q", tag.Key, last)
			}
			all[tag.Key], last = tag.Value, tag.Key
		}
		if marker = a.NextMarker; marker == "" {
			return all
		}
		if len(a.Tags) == 0 {
			t.Fatal("an empty page has a marker")
		}
	}
}

func TestTags(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.NewKey(t, w.Alice, &kms.CreateKeyRequest{Tags: map[string]string{"a": "1", "b": "2"}}).KeyID
	tag := func(tags map[string]string) {
		w.Must(t, w.Alice, kms.OpTagResource, &kms.TagResourceRequest{KeyID: key, Tags: tags})
	}
	untag := func(names ...string) {
		w.Must(t, w.Alice, kms.OpUntagResource, &kms.UntagResourceRequest{KeyID: key, TagKeys: names})
	}
	is := func(want map[string]string) {
		t.Helper()
		for _, limit := range []int{0, 1, 50} {
			if got := w.tags(t, key, limit); !maps.Equal(got, want) {
				t.Errorf("in pages of %d the tags are %v, want %v", limit, got, want)
			}
		}
	}
	tag(map[string]string{"b": "3", "c": ""})
	is(map[string]string{"a": "1", "b": "3", "c": ""})
	untag("a", "missing", "a")
	is(map[string]string{"b": "3", "c": ""})
	untag("missing")
	is(map[string]string{"b": "3", "c": ""})

	many := map[string]string{}
	for i := range 48 {
		many[fmt.Sprintf("t%02d", i)] = "v"
	}
	tag(many)
	all := maps.Clone(many)
	all["b"], all["c"] = "3", ""
	is(all)
	_, err := w.Do(w.Alice, kms.OpTagResource,
		&kms.TagResourceRequest{KeyID: key, Tags: map[string]string{"t00": "new", "z": "one too many"}})
	servicetest.Want(t, "the 51st tag", err, kms.CodeInvalidTag)
	is(all) // The refused request changed nothing.
	tag(map[string]string{"t00": "new"})
	all["t00"] = "new"
	is(all)
	untag("b")
	delete(all, "b")
	tag(map[string]string{"z": "50th"})
	all["z"] = "50th"
	is(all)

	set := func(tags map[string]string) *kms.TagResourceRequest {
		return &kms.TagResourceRequest{KeyID: key, Tags: tags}
	}
	w.RunErrorCases(t, []servicetest.ErrorCase{
		{"none", kms.OpTagResource, set(nil), kms.CodeValidation, ""},
		{"none", kms.OpUntagResource, &kms.UntagResourceRequest{KeyID: key}, kms.CodeValidation, ""},
		{"reserved", kms.OpTagResource, set(map[string]string{"aws:x": ""}), kms.CodeInvalidTag, "reserved"},
		{"reserved", kms.OpTagResource, set(map[string]string{"aWS:x": ""}), kms.CodeInvalidTag, "reserved"},
		{"reserved", kms.OpUntagResource, &kms.UntagResourceRequest{KeyID: key, TagKeys: []string{"AWS:x"}}, kms.CodeInvalidTag, "reserved"},
		{"reserved", kms.OpCreateKey, &kms.CreateKeyRequest{Tags: map[string]string{"Aws:": ""}}, kms.CodeInvalidTag, "reserved"},
		{"no name", kms.OpTagResource, set(map[string]string{"": "v"}), kms.CodeInvalidTag, ""},
		{"long name", kms.OpTagResource, set(map[string]string{strings.Repeat("ä", 129): ""}), kms.CodeInvalidTag, ""},
		{"long value", kms.OpTagResource, set(map[string]string{"t00": strings.Repeat("ä", 257)}), kms.CodeInvalidTag, ""},
		{"longest", kms.OpTagResource, set(map[string]string{"t00": strings.Repeat("ä", 256)}), "", ""},
		{"no UTF-8", kms.OpTagResource, set(map[string]string{"t00": "\xff"}), kms.CodeInvalidRequest, ""},
		{"limit", kms.OpListResourceTags, &kms.KeyListRequest{KeyID: key, Limit: 51}, kms.CodeValidation, ""},
		{"limit", kms.OpListResourceTags, &kms.KeyListRequest{KeyID: key, Limit: -1}, kms.CodeValidation, ""},
		{"marker", kms.OpListResourceTags, &kms.KeyListRequest{KeyID: key, Marker: "t00"}, kms.CodeInvalidMarker, ""},
	})
}

// TestTagsAndDescriptionAreBounded checks that a key's description and tags together have at most 40 KiB.
func TestTagsAndDescriptionAreBounded(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.NewKey(t, w.Alice, &kms.CreateKeyRequest{Description: strings.Repeat("€", 8192)}).KeyID // 24 KiB
	tags := map[string]string{}
	for i := range 20 {
		tags[fmt.Sprintf("%02d", i)] = strings.Repeat("€", 256) // 770 bytes with its name
	}
	w.Must(t, w.Alice, kms.OpTagResource, &kms.TagResourceRequest{KeyID: key, Tags: tags})
	more := map[string]string{"20": strings.Repeat("€", 256), "21": strings.Repeat("€", 256)}
	if n := 3*8192 + 22*770; n <= 40<<10 || n-770 > 40<<10 {
		t.Fatalf("the test counts wrongly: %d", n)
	}
	_, err := w.Do(w.Alice, kms.OpTagResource, &kms.TagResourceRequest{KeyID: key, Tags: more})
	if err == nil {
		t.Fatal("more than 40 KiB were taken")
	}
	if got := w.tags(t, key, 0); !maps.Equal(got, tags) {
		t.Errorf("the tags are %v", got)
	}
	delete(more, "21")
	w.Must(t, w.Alice, kms.OpTagResource, &kms.TagResourceRequest{KeyID: key, Tags: more})
}

// TestPolicyOfItsOwn checks that a key with an unreadable policy is refused to every caller.
func TestPolicyOfItsOwn(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	w.SwapKeyPolicy(t, key)
	for op, request := range map[*kms.Operation]any{kms.OpGetKeyPolicy: &kms.KeyRequest{KeyID: key}, kms.OpDescribeKey: &kms.DescribeKeyRequest{KeyID: key}} {
		_, err := w.Do(w.Alice, op, request)
		servicetest.Want(t, op.Name, err, kms.CodeAccessDenied)
	}
	_, err := w.Do(w.Alice, kms.OpPutKeyPolicy,
		&kms.PutKeyPolicyRequest{KeyID: key, Policy: servicetest.DefaultPolicy(servicetest.AliceID)})
	servicetest.Want(t, "put", err, kms.CodeAccessDenied)

	// A policy that equals the default still has its own record, until the policy is put again.
	policy := func(ids catalog.IDs) fsm.Ref { return ids.Policy(servicetest.AliceScope, key) }
	w.Touch(t, policy, func(body any) {
		body.(*kms.Policy).Document = string(servicetest.DefaultPolicy(servicetest.AliceID))
	})
	servicetest.Want(t, "catch up", w.CatchUp(t.Context()), "")
	has := func() bool {
		v := w.Catalog.View()
		return v.Has(policy(v.IDs()))
	}
	if !has() {
		t.Error("the policy has no record to begin with")
	}
	w.Must(t, w.Alice, kms.OpPutKeyPolicy,
		&kms.PutKeyPolicyRequest{KeyID: key, Policy: servicetest.DefaultPolicy(servicetest.AliceID)})
	if has() {
		t.Error("the policy still has a record")
	}
	w.Encrypt(t, w.Alice, key, servicetest.Message, nil)
}

// TestAliasesOfKeys checks that aliases can be added only to keys that are not pending deletion, can be moved away from
// any key, and are limited to 50 per key.
func TestAliasesOfKeys(t *testing.T) {
	w := newWorld(t, servicetest.TwoRegions)
	stays, goes := w.CreateKey(w.Alice), w.CreateKey(w.Alice)
	create := func(alias, key string) error {
		_, err := w.Do(w.Alice, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: alias, TargetKeyID: key})
		return err
	}
	update := func(alias, key string) error {
		_, err := w.Do(w.Alice, kms.OpUpdateAlias, &kms.UpdateAliasRequest{AliasName: alias, TargetKeyID: key})
		return err
	}
	servicetest.Want(t, "create", create("alias/leaves", goes), "")
	servicetest.Want(t, "create", create("alias/stays", stays), "")
	w.Must(t, w.Alice, kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: goes})
	servicetest.Want(t, "create on a key that goes", create("alias/new", goes), kms.CodeInvalidState)
	servicetest.Want(t, "move to a key that goes", update("alias/stays", goes), kms.CodeInvalidState)
	servicetest.Want(t, "move away from it", update("alias/leaves", stays), "")
	if got := w.DescribeAs(t, w.Alice, "alias/leaves").KeyID; got != stays {
		t.Errorf("the alias leads to %s", got)
	}
	servicetest.Want(t, "create on a signing key",
		create("alias/signs", w.NewKey(t, w.Alice, servicetest.SigningKey).KeyID), "")
	servicetest.Want(t, "move between kinds", update("alias/signs", stays), kms.CodeValidation)

	for i := range 48 {
		servicetest.Want(t, "create", create(fmt.Sprintf("alias/%d", i), stays), "")
	}
	servicetest.Want(t, "the 51st", create("alias/new", stays), kms.CodeLimitExceeded)
	other := w.CreateKey(w.Alice)
	servicetest.Want(t, "create", create("alias/other", other), "")
	servicetest.Want(t, "the 51st, moved", update("alias/other", stays), kms.CodeLimitExceeded)
	servicetest.Want(t, "to where it is", update("alias/0", stays), "")
	servicetest.Want(t, "move away", update("alias/0", other), "")
	servicetest.Want(t, "the 50th, moved", update("alias/other", stays), "")

	for _, state := range servicetest.ReachableStates {
		t.Run(string(state), func(t *testing.T) {
			w := newWorld(t, servicetest.TwoRegions)
			s := w.NewKeyInState(t, kms.OpDeleteAlias, state)
			w.Must(t, w.Alice, kms.OpDeleteAlias, &kms.DeleteAliasRequest{AliasName: s.Alias})
			_, err := w.Do(w.Alice, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: s.Alias})
			servicetest.Want(t, "deleted", err, kms.CodeNotFound)
		})
	}
}

package service_test

import (
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

const ofTeamBlue = `{"StringEquals":{"aws:ResourceTag/Team":"blue"}}`

func team(name string) map[string]string { return map[string]string{"Team": name} }

// Teleport's policy asks for both tags, so that it can tag its new keys but cannot take over others.
func TestNewKeyHasTheTagsOfItsRequest(t *testing.T) {
	w := newWorld(t, servicetest.TwoRegions)
	carl := w.NewUserOf(t, w.Alice, "carl", servicetest.Permit("kms:CreateKey kms:TagResource", "*",
		`{"StringEquals":{"aws:RequestTag/Team":"blue","aws:ResourceTag/Team":"blue"}}`))
	create := func() (any, error) {
		call := servicetest.Call(carl, kms.OpCreateKey, &kms.CreateKeyRequest{Tags: team("blue")})
		call.IdempotencyKey = "0123456789abcdef0123456789abcdef"
		result, err := w.Service.Do(t.Context(), call)
		if err != nil {
			return nil, err
		}
		return result.Answer.(*kms.KeyAnswer).Key.KeyID, nil
	}
	first, err := create()
	if err != nil {
		t.Fatal(err)
	}
	if again, err := create(); again != first {
		t.Errorf("the replay returned %v, %v, want the key %v", again, err, first)
	}

	for _, tags := range []map[string]string{nil, team("red")} {
		w.WantRefused(t, "a key of another team", w.As(carl), kms.OpCreateKey, &kms.CreateKeyRequest{Tags: tags},
			kms.CodeAccessDenied)
		other := w.NewKey(t, w.Alice, &kms.CreateKeyRequest{Tags: tags})
		w.WantRefused(t, "taking over a key", w.As(carl), kms.OpTagResource,
			&kms.TagResourceRequest{KeyID: other.KeyID, Tags: team("blue")}, kms.CodeAccessDenied)
	}

	w.PutInline(t, w.Alice, kms.OpPutUserPolicy, "carl", servicetest.Policy(
		servicetest.Statement("Allow", "kms:*", "*"), servicetest.Statement("Deny", "kms:CreateKey", "*", ofTeamBlue)))
	_, err = create()
	servicetest.Want(t, "a replay under a Deny", err, kms.CodeAccessDenied)
}

func TestOnlyCreateKeyTakesResourceTagsFromTheRequest(t *testing.T) {
	w := newWorld(t, servicetest.TwoRegions)
	carl := w.NewUserOf(t, w.Alice, "carl", "")
	key := w.NewKey(t, w.Alice, &kms.CreateKeyRequest{MultiRegion: true})
	replica := &kms.ReplicateKeyRequest{KeyID: key.KeyID, ReplicaRegion: servicetest.SecondRegion, Tags: team("blue")}
	for _, c := range []struct {
		op              *kms.Operation
		request         any
		byTag, anywhere string
	}{
		{kms.OpReplicateKey, replica, "kms:CreateKey", "kms:ReplicateKey kms:TagResource"},
		{kms.OpReplicateKey, replica, "kms:TagResource", "kms:ReplicateKey kms:CreateKey"},
		{kms.OpCreateKey, &kms.CreateKeyRequest{AliasName: "alias/a", Tags: team("blue")},
			"kms:CreateAlias", "kms:CreateKey kms:TagResource"},
		{kms.OpCreateUser, &kms.CreateUserRequest{Name: "dora", Tags: team("blue")}, "iam:CreateUser", "iam:TagUser"},
	} {
		w.PutInline(t, w.Alice, kms.OpPutUserPolicy, "carl", servicetest.Policy(
			servicetest.Statement("Allow", c.anywhere, "*"), servicetest.Statement("Allow", c.byTag, "*", ofTeamBlue)))
		w.WantRefused(t, c.byTag+" by tag", w.As(carl), c.op, c.request, kms.CodeAccessDenied)
	}
}

// The upgrade notes of release 7 name these conditions.
func TestResourceTagConditionsCanTakeKeyCreationAway(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	carl := w.NewCarl(t)
	allow := func(condition string) kms.PolicyDocument { return servicetest.Permit("kms:*", "*", condition) }
	for _, document := range []kms.PolicyDocument{
		allow(`{"Null":{"aws:ResourceTag/Team":"true"}}`),
		allow(`{"StringNotEquals":{"aws:ResourceTag/Team":"blue"}}`),
		allow(`{"StringEqualsIfExists":{"aws:ResourceTag/Team":"red"}}`),
		servicetest.Policy(servicetest.Statement("Allow", "kms:*", "*"),
			servicetest.Statement("Deny", "kms:*", "*", `{"Null":{"aws:ResourceTag/Team":"false"}}`)),
	} {
		w.PutPolicy(t, "user/", "carl", document)
		w.Must(t, carl, kms.OpCreateKey, &kms.CreateKeyRequest{})
		w.WantRefused(t, string(document), w.As(carl), kms.OpCreateKey, &kms.CreateKeyRequest{Tags: team("blue")},
			kms.CodeAccessDenied)
	}
}

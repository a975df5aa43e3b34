package operator_test

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// A tenant sees that another tenant used its key, but sees none of the other tenant's details, whichever node recorded
// the use.
func TestOwnersSeeUsesAndNoNames(t *testing.T) {
	p := servicetest.NewPair(t)
	key, own := p.CreateKey(p.Alice), p.CreateKey(p.Bob)
	p.PutKeyPolicy(t, key, servicetest.DelegatingPolicy(servicetest.AllowTo(servicetest.BobRoot, "kms:*")))
	p.Must(t, p.Bob, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/private", TargetKeyID: own})
	arn := servicetest.KeyARN(key)
	ciphertext := p.Encrypt(t, p.Bob, arn, servicetest.Message, map[string]string{"private": "source"})
	for _, n := range []*servicetest.Node{p.Node, p.Second} {
		servicetest.Want(t, "catch up", n.CatchUp(t.Context()), "")
		_, err := n.Do(p.Bob, kms.OpReEncrypt, &kms.ReEncryptRequest{CiphertextBlob: ciphertext,
			SourceEncryptionContext: map[string]string{"private": "source"},
			KeyID:                   "alias/private", DestinationEncryptionContext: map[string]string{"private": "destination"}})
		servicetest.Want(t, "re-encrypt", err, "")
	}
	p.Must(t, p.Bob, kms.OpCreateGrant, &kms.CreateGrantRequest{KeyID: arn, GranteePrincipal: servicetest.BobRoot,
		Operations: []kms.GrantOperation{"Encrypt"}, Name: "private"})
	for name, count := range map[string]int{"Encrypt": 1, "ReEncrypt": 2, "CreateGrant": 1} {
		events, a := lookUp(t, p.Node, p.Alice, kms.LookupEventsRequest{KeyID: key, EventName: name})
		if len(events) != count {
			t.Errorf("%s: %d records", name, len(events))
		}
		for i, e := range events {
			line := string(a.Events[i])
			if e.UserIdentity.PrincipalID != servicetest.BobID || len(e.Resources) != 1 || e.Resources[0].ARN != arn {
				t.Errorf("%s: %s", name, line)
			}
			for _, hidden := range []string{"private", own, p.Bob.AccessKeyID, "192.0.2.1", "servicetest",
				servicetest.BobRoot} {
				if strings.Contains(line, hidden) {
					t.Errorf("%s tells %s: %s", name, hidden, line)
				}
			}
		}
	}
	for _, q := range []kms.LookupEventsRequest{{Principal: p.Bob.AccessKeyID}, {Principal: servicetest.BobRoot},
		{KeyID: servicetest.KeyARN(own)}} {
		if events, _ := lookUp(t, p.Node, p.Alice, q); len(events) > 0 {
			t.Errorf("%+v finds %v", q, namesOf(events))
		}
	}
}

// The owner of a role sees the session that another tenant created from it, because that session belongs to the owner's
// account.
func TestOwnersSeeWhoMadeASession(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	role := w.NewRole(t, "r", servicetest.TrustPolicy(servicetest.BobRoot), servicetest.AllowAll)
	made := w.Must(t, w.Bob, kms.OpAssumeRole, &kms.AssumeRoleRequest{RoleARN: role,
		RoleSessionName: "build"}).(*kms.SessionAnswer)
	events, a := lookUp(t, w.Node, w.Alice, kms.LookupEventsRequest{EventName: "AssumeRole"})
	if len(events) != 1 || events[0].UserIdentity.PrincipalID != servicetest.BobID ||
		!strings.Contains(string(a.Events[0]), made.AccessKeyID) ||
		strings.Contains(string(a.Events[0]), w.Bob.AccessKeyID) {
		t.Errorf("the owner sees %s", a.Events)
	}
}

// The last use of a key names only principals of the key's own account.
func TestLastUseNamesNobodyElses(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	w.PutKeyPolicy(t, key, servicetest.DelegatingPolicy(servicetest.AllowTo(servicetest.BobRoot, "kms:*")))
	w.Encrypt(t, w.NewUserOf(t, w.Bob, "carl", servicetest.AllowAll), servicetest.KeyARN(key), servicetest.Message, nil)
	got := servicetest.LastUsage(t, w.Node, w.Alice, key)
	for _, u := range append(got.RecentCallers, *got.LastUse) {
		if u.PrincipalARN != servicetest.BobRoot || u.EventID == "" {
			t.Errorf("%+v", u)
		}
	}
}

func TestNameIsNotRuledOutWhileANodeIsSilent(t *testing.T) {
	p := servicetest.NewPair(t)
	p.Second.SetFaults(servicetest.Faults{IgnoreMembers: true})
	_, err := p.Do(p.Alice, kms.OpLookupEvents, &kms.LookupEventsRequest{Resource: "kv/gone"})
	if err == nil || !strings.Contains(err.Error(), ":secret/kv/gone or") {
		t.Errorf("a secret: %v", err)
	}
	_, a := lookUp(t, p.Node, p.Alice, kms.LookupEventsRequest{Resource: "11111111-2222-4333-8444-555555555555"})
	if notes := strings.Join(a.Resource.Notes, " "); !strings.Contains(notes, ":object/") {
		t.Errorf("an id: %s", notes)
	}
}

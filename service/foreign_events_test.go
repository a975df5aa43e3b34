package service_test

import (
	"context"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/audit/index"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// released is the trail of a node of release 1, which shows records whole to whom they belong.
type released struct{ gate.Trail }

func (r released) Search(ctx context.Context, q index.Query) (index.Page, error) {
	q.All = true
	return r.Trail.Search(ctx, q)
}

// A tenant whose key another one uses sees that, and nothing that is the other's: by whichever node recorded it.
func TestOwnersSeeUsesAndNoNames(t *testing.T) {
	p := newPair(t)
	key, own := p.CreateKey(p.alice), p.CreateKey(p.bob)
	p.repolice(t, key, delegating(lets(bobRoot, "kms:*")))
	p.must(t, p.bob, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/private", TargetKeyID: own})
	arn := keyARN(key)
	ciphertext := p.encrypt(t, p.bob, arn, message, map[string]string{"private": "source"})
	old := p.Cluster.Node(twoRegions)
	old.Trail = released{old.Trail}
	for _, n := range []*servicetest.Node{p.Node, p.second, old} {
		want(t, "catch up", n.CatchUp(t.Context()), "")
		_, err := n.Do(p.bob, kms.OpReEncrypt, &kms.ReEncryptRequest{CiphertextBlob: ciphertext, SourceEncryptionContext: map[string]string{"private": "source"},
			KeyID: "alias/private", DestinationEncryptionContext: map[string]string{"private": "destination"}})
		want(t, "re-encrypt", err, "")
	}
	p.must(t, p.bob, kms.OpCreateGrant, &kms.CreateGrantRequest{KeyID: arn, GranteePrincipal: bobRoot, Operations: []kms.GrantOperation{"Encrypt"}, Name: "private"})
	for name, count := range map[string]int{"Encrypt": 1, "ReEncrypt": 3, "CreateGrant": 1} {
		events, a := lookUp(t, p.Node, p.alice, kms.LookupEventsRequest{KeyID: key, EventName: name})
		if len(events) != count {
			t.Errorf("%s: %d records", name, len(events))
		}
		for i, e := range events {
			line := string(a.Events[i])
			if e.UserIdentity.PrincipalID != bobID || len(e.Resources) != 1 || e.Resources[0].ARN != arn {
				t.Errorf("%s: %s", name, line)
			}
			for _, hidden := range []string{"private", own, p.bob.AccessKeyID, "192.0.2.1", "servicetest", bobRoot} {
				if strings.Contains(line, hidden) {
					t.Errorf("%s tells %s: %s", name, hidden, line)
				}
			}
		}
	}
	for _, q := range []kms.LookupEventsRequest{{Principal: p.bob.AccessKeyID}, {Principal: bobRoot}, {KeyID: keyARN(own)}} {
		if events, _ := lookUp(t, p.Node, p.alice, q); len(events) > 0 {
			t.Errorf("%+v finds %v", q, namesOf(events))
		}
	}
}

// The owner of a role is told which session another tenant made of it: that one is the owner's.
func TestOwnersSeeWhoMadeASession(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	role := w.roleFor(t, "r", trusting(bobRoot), allowAll)
	made := w.must(t, w.bob, kms.OpAssumeRole, &kms.AssumeRoleRequest{RoleARN: role, RoleSessionName: "build"}).(*kms.SessionAnswer)
	events, a := lookUp(t, w.Node, w.alice, kms.LookupEventsRequest{EventName: "AssumeRole"})
	if len(events) != 1 || events[0].UserIdentity.PrincipalID != bobID || !strings.Contains(string(a.Events[0]), made.AccessKeyID) || strings.Contains(string(a.Events[0]), w.bob.AccessKeyID) {
		t.Errorf("the owner sees %s", a.Events)
	}
}

// The last use of a key names its owner's principals only.
func TestLastUseNamesNobodyElses(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.alice)
	w.repolice(t, key, delegating(lets(bobRoot, "kms:*")))
	w.encrypt(t, w.member(t, w.bob, "carl", allowAll), keyARN(key), message, nil)
	got := usage(t, w.Node, w.alice, key)
	for _, u := range append(got.RecentCallers, *got.LastUse) {
		if u.PrincipalARN != bobRoot || u.EventID == "" {
			t.Errorf("%+v", u)
		}
	}
}

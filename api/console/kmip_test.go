package console

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestKMIPPage(t *testing.T) {
	s := newSite(t).signIn()
	var client servicetest.Credentials
	for i := range kmipRows + 1 {
		name := fmt.Sprintf("db%02d", i)
		client.KMIP = servicetest.KMIPCertificate(s.account, name, servicetest.KMIPExpiry)
		s.must(kms.OpCreateKMIPClient, &kms.CreateKMIPClientRequest{Name: name, Scope: "orders",
			Certificate: servicetest.CertificatePEM(client.KMIP)})
	}
	do := func(op *kms.Operation, request any) any {
		answer, err := s.Do(client, op, request)
		if err != nil {
			t.Fatal(err)
		}
		return answer
	}
	id := do(kms.OpRegisterObject, servicetest.RegisterRequest("<master>")).(*kms.ObjectIDAnswer).ObjectID
	do(kms.OpGetObject, &kms.ObjectRequest{ObjectID: id})
	do(kms.OpDestroyObject, &kms.ObjectRequest{ObjectID: id})
	for query, want := range map[string]string{"": "by db50", "?scope=orders": "Kept until", "?scope=x": "spelling",
		"?of=clients": "marker=db50", "?of=clients&marker=db50": ">db50<"} {
		if w := s.send(kmipPath+query, ""); !has(w, want) || strings.Contains(w.Body.String(), "<master>") {
			t.Errorf("%s lacks %q, or does not escape a name: %s", query, want, w.Body)
		}
	}
	// An object that a rejoin has hidden has no erasure date.
	world := servicetest.World{Cluster: s.cluster, Node: s.Node}
	world.Touch(t, func(ids catalog.IDs) fsm.Ref { return ids.Object(s.account, id) },
		func(body any) { body.(*kms.Object).Kept = true })
	const button = `value="restore"`
	if w := s.send(kmipPath, ""); !has(w, button) || !has(w, "Kept until restored") {
		t.Errorf("a hidden object cannot be restored: %s", w.Body)
	}
	s.send(kmipPath, "do=restore&object="+id)
	if w := s.send(kmipPath, ""); has(w, button) {
		t.Errorf("a live object can be restored: %s", w.Body)
	}
	do(kms.OpGetObject, &kms.ObjectRequest{ObjectID: id})
}

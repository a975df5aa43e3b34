package objects_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestLastUseOfCertificates(t *testing.T) {
	w := newWorld(t)
	other := w.Cluster.Node(st.Options{})
	want := func(want string, silent int) {
		t.Helper()
		a := w.admin.Must(t, kms.OpListKMIPClients, &kms.Empty{}).(*kms.ListKMIPClientsAnswer)
		var got []string
		for _, e := range a.Clients[0].Certificates {
			got = append(got, fmt.Sprintf("%t/%t", e.LastUsedAt != nil, e.LastRefusedAt != nil))
		}
		for _, e := range a.Clients[0].Revoked {
			got = append(got, fmt.Sprintf("%t/%t", e.LastUsedAt != nil, e.LastRefusedAt != nil))
		}
		if strings.Join(got, " ") != want || a.SilentNodes != silent {
			t.Fatalf("used/refused: %v with %d silent nodes, want %s with %d", got, a.SilentNodes, want, silent)
		}
	}
	next, q := renewal(st.AliceID, "mysql", 2)
	at(other, next).WantObject(t, w.id, kms.CodeUnauthenticated) // Anyone can make a certificate with this subject.
	entry := w.admin.Must(t, kms.OpRenewKMIPClient, q).(*kms.KMIPClientEntry)
	want("true/false false/false", 0)
	at(other, next).WantObject(t, w.id, "")
	want("true/false true/false", 0)
	w.admin.Must(t, kms.OpRevokeKMIPClient,
		&kms.RevokeKMIPClientRequest{Name: "mysql", Keep: entry.Certificates[1].SHA256})
	want("true/false", 0)
	at(other, w.cert).WantObject(t, w.id, kms.CodeUnauthenticated)
	want("true/false true/true", 0)

	other.SetFaults(st.Faults{IgnoreMembers: true})
	want("false/false", 1)
	w.Advance(time.Minute)
	st.Want(t, "storing there", other.WriteUsage(t.Context()), "")
	st.Want(t, "storing here", w.WriteUsage(t.Context()), "")
	w.Catalog.Seal()
	w.Unseal()
	want("true/false true/true", 1)

	w.admin.Must(t, kms.OpDeleteUserPolicy, &kms.DeleteInlinePolicyRequest{Name: "mysql", PolicyName: "kmip"})
	w.As(next).WantObject(t, w.id, kms.CodeAccessDenied)
	want("true/true true/true", 1)
	before := w.Catalog.View()
	user, _ := before.Identity(st.AliceID, kms.IdentityKey(kms.TypeUser, "mysql"))
	record := before.IDs().ClientUsage(st.AliceID, user.ID)
	w.admin.Must(t, kms.OpDeleteUser, &kms.IdentityRequest{Name: "mysql"})
	if !before.Has(record) || w.Catalog.View().Has(record) {
		t.Error("the usage record has outlived its client")
	}
}

func TestCertificateWithAnySubject(t *testing.T) {
	w := st.NewWorld(t, st.Options{})
	cert := st.KMIPCertificate("Example Ltd", "nas.example.com", st.KMIPExpiry)
	root, client := w.As(w.Root), w.As(st.Credentials{KMIP: cert})
	named := func(name string) *kms.CreateKMIPClientRequest {
		return &kms.CreateKMIPClientRequest{Name: name, Scope: name, Certificate: st.CertificatePEM(cert)}
	}
	w.WantRefused(t, "a tenant", w.As(w.Bob), kms.OpCreateKMIPClient, named("a"), kms.CodeValidation)
	root.Must(t, kms.OpCreateKMIPClient, named("a"))
	id := client.Register(t, "key")
	w.WantRefused(t, "a second client", root, kms.OpCreateKMIPClient, named("b"), kms.CodeValidation)
	namesake := st.KMIPCertificate("Example Ltd", "nas.example.com", st.KMIPExpiry.Add(time.Hour))
	w.As(st.Credentials{KMIP: namesake}).WantObject(t, id, kms.CodeUnauthenticated)
	root.Must(t, kms.OpRevokeKMIPClient, &kms.RevokeKMIPClientRequest{Name: "a"})
	client.WantObject(t, id, kms.CodeUnauthenticated)
	root.Must(t, kms.OpCreateKMIPClient, named("b"))
	client.WantObject(t, id, kms.CodeNotFound)
}

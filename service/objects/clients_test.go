package objects_test

import (
	"crypto/sha256"
	"fmt"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

func renewal(account, name string, days int) (st.Credentials, *kms.RenewKMIPClientRequest) {
	cert := st.KMIPCertificate(account, name, st.KMIPExpiry.AddDate(0, 0, days))
	return st.Credentials{KMIP: cert}, &kms.RenewKMIPClientRequest{Name: "mysql", Certificate: st.CertificatePEM(cert)}
}

func TestRenewAndRevoke(t *testing.T) {
	w := newWorld(t)
	behind := w.LaggingNode(t)
	next, q := renewal(st.AliceID, "mysql", 2)
	w.As(next).WantObject(t, w.id, kms.CodeUnauthenticated)
	w.admin.Must(t, kms.OpRenewKMIPClient, q)
	at(behind, next).WantObject(t, w.id, "")
	w.client.WantObject(t, w.id, "")

	later := w.Cluster.Node(st.Options{Now: func() time.Time { return st.KMIPExpiry.Add(time.Second) }})
	at(later, w.cert).WantObject(t, w.id, kms.CodeUnauthenticated)
	at(later, next).WantObject(t, w.id, "")

	others := &kms.RevokeKMIPClientRequest{Name: "mysql", Keep: "mistyped"}
	w.WantRefused(t, "keeping an unknown one", w.admin, kms.OpRevokeKMIPClient, others, kms.CodeNotFound)
	others.Keep = fmt.Sprintf("%.6x", sha256.Sum256(next.KMIP.Certificate[0]))
	w.admin.Must(t, kms.OpRevokeKMIPClient, others)
	w.client.WantObject(t, w.id, kms.CodeUnauthenticated)
	_, err := behind.Do(w.cert, kms.OpDestroyObject, byID(w.id))
	st.Want(t, "a change at a node that lacks the revocation", err, kms.CodeUnauthenticated)
	w.As(next).WantObject(t, w.id, "")
	w.admin.Must(t, kms.OpRevokeKMIPClient, &kms.RevokeKMIPClientRequest{Name: "mysql"})
	w.As(next).WantObject(t, w.id, kms.CodeUnauthenticated)
}

func TestUnfitCertificates(t *testing.T) {
	w := newWorld(t)
	refused := func(account, name string, days int, code kms.Code) {
		t.Helper()
		who, q := renewal(account, name, days)
		w.WantRefused(t, "renewing", w.admin, kms.OpRenewKMIPClient, q, code)
		w.As(who).WantObject(t, w.id, kms.CodeUnauthenticated)
	}
	w.NewCarl(t)
	refused(st.BobID, "mysql", 0, kms.CodeValidation)
	refused(st.AliceID, "carl", 0, kms.CodeValidation)
	refused(st.AliceID, "mysql", -4000, kms.CodeValidation)
	for days := range 8 {
		_, q := renewal(st.AliceID, "mysql", days)
		w.admin.Must(t, kms.OpRenewKMIPClient, q)
	}
	refused(st.AliceID, "mysql", 8, kms.CodeLimitExceeded)
}

func TestCertificateOpensNoOtherDoor(t *testing.T) {
	w := newWorld(t)
	_, err := st.DoWithProof(w.Node, st.ByCertificate(st.AliceID, w.cert.KMIP.Leaf), kms.OpGetCallerIdentity,
		&kms.Empty{})
	st.Want(t, "at another door", err, kms.CodeUnauthenticated)
}

func TestClientEndsWithItsUserOrAccount(t *testing.T) {
	w := newWorld(t)
	w.admin.Must(t, kms.OpDeleteUserPolicy, &kms.DeleteInlinePolicyRequest{Name: "mysql", PolicyName: "kmip"})
	w.admin.Must(t, kms.OpDeleteUser, &kms.IdentityRequest{Name: "mysql"})
	w.NewUser(t, "mysql", st.AllowAll)
	w.client.WantObject(t, w.id, kms.CodeUnauthenticated)
	next := w.As(w.NewKMIPClient(t, w.Alice, "next", "db"))
	next.WantObject(t, w.id, "")
	w.Must(t, w.Root, kms.OpDisableAccount, &kms.AccountRequest{AccountID: st.AliceID})
	next.WantObject(t, w.id, kms.CodeUnauthenticated)
}

func TestAdministrationNeedsTheRightOnTheScope(t *testing.T) {
	for _, op := range []*kms.Operation{kms.OpCreateKMIPClient, kms.OpRenewKMIPClient, kms.OpRevokeKMIPClient,
		kms.OpListObjects, kms.OpRenameObject, kms.OpRestoreObject, kms.OpGenerateObject, kms.OpDeactivateObject} {
		w := st.NewWorld(t, st.Options{})
		q := st.ValidRequests[op].Request(w.NewSubject(t, w.Alice, op, "alias/a"))
		adminOf := func(scope string) st.Caller {
			return w.As(w.NewUser(t, scope, st.Policy(st.Statement("Allow", "kmip:*", st.IAMARN(st.AliceID, "user/*")),
				st.Statement("Allow", "kmip:*", kms.ObjectARN("aws", st.AliceID, scope, "*")))))
		}
		w.WantRefused(t, op.Name, adminOf("other"), op, q, kms.CodeAccessDenied)
		adminOf(st.KMIPScope).Must(t, op, q)
	}
}

func TestOwnSessionGetsNoCertificate(t *testing.T) {
	w := st.NewWorld(t, st.SessionOptions)
	session := st.Bearer(w.SessionToken(t, w.Alice, nil).SessionToken)
	for _, op := range []*kms.Operation{kms.OpCreateKMIPClient, kms.OpRenewKMIPClient} {
		q := st.ValidRequests[op].Request(w.NewSubject(t, w.Alice, op, "alias/"+op.Name))
		_, err := st.DoWithProof(w.Node, session, op, q)
		st.Want(t, op.Name, err, kms.CodeAccessDenied)
	}
}

func TestClientsOfAccountsAreApart(t *testing.T) {
	w := newWorld(t)
	bob := w.As(w.Bob)
	_, q := renewal(st.AliceID, "mysql", 2)
	w.WantRefused(t, "renewing", bob, kms.OpRenewKMIPClient, q, kms.CodeNotFound)
	w.WantRefused(t, "revoking", bob, kms.OpRevokeKMIPClient, &kms.RevokeKMIPClientRequest{Name: "mysql"},
		kms.CodeNotFound)
	if all := bob.Must(t, kms.OpListKMIPClients, &kms.Empty{}).(*kms.ListKMIPClientsAnswer); len(all.Clients) > 0 {
		t.Errorf("Bob lists %v", all.Clients)
	}
}

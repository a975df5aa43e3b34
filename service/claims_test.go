package service_test

import (
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestRefusalsNameTheClaimedIdentity(t *testing.T) {
	c := st.NewClock()
	w := newWorld(t, st.Options{Now: c.Now})
	carl, carlARN := w.NewCarl(t), st.IAMARN(st.AliceID, "user/carl")
	role := w.NewRole(t, "r", st.TrustPolicy(st.IAMARN(st.AliceID, "root")), st.AllowAll)
	session := w.Assume(t, w.Alice, &kms.AssumeRoleRequest{RoleARN: role, RoleSessionName: "build"})
	c.Advance(2 * time.Hour)

	ca := st.NewIssuingCA(t, c.Now())
	w.Must(t, w.Alice, kms.OpCreateTrustAnchor, &kms.CreateTrustAnchorRequest{Name: "a", Certificate: ca.PEM(),
		Mappings: []kms.CertificateMapping{{Role: "machine", CommonName: "*"}}})
	machine := w.NewRole(t, "machine", st.AnchorTrust("a", ""), st.AllowAll)
	expired := ca.Client(t, "c", func(cert *x509.Certificate) { cert.NotAfter = c.Now().Add(-time.Second) })

	inRegion := func(region string) func(*gate.Call) {
		return func(call *gate.Call) {
			st.SignedBy(t, c.Now(), carl.AccessKeyID, carl.Secret, "")(call)
			h := call.Auth.Header
			h.Set("Authorization", strings.Replace(h.Get("Authorization"), st.FirstRegion, region, 1))
		}
	}
	basic := func(id, secret string) func(*gate.Call) {
		return func(call *gate.Call) { call.Auth.Header = st.Credentials{AccessKeyID: id, Secret: secret}.Header() }
	}
	login := func(role string) func(*gate.Call) {
		return func(call *gate.Call) {
			call.Operation = kms.OpAssumeRoleWithWebIdentity
			call.Request = &kms.AssumeRoleWithWebIdentityRequest{RoleARN: role, RoleSessionName: "pod",
				WebIdentityToken: "not a token"}
		}
	}
	const stray = "0123456789abcdefghijklmnopqrstuvwxyz0123"

	for name, tt := range map[string]struct {
		proof       func(*gate.Call)
		arn, reason string
	}{
		"wrong secret":       {basic(carl.AccessKeyID, stray), carlARN, "secret access key is wrong"},
		"wrong region":       {inRegion("ap-south-1"), carlARN, "ap-south-1"},
		"secret as a region": {inRegion(stray), carlARN, "wrong region"},
		"expired session":    {st.Bearer(session.SessionToken), role, "expired"},
		"certificate":        {st.ByCertificate(st.AliceID, expired), machine, "expired"},
		"role ARN":           {login(role), role, ""},
		"missing role":       {login(role + "x"), "", ""},
		"swapped fields":     {basic(stray, carl.AccessKeyID), "", ""},
	} {
		_, err := st.DoWithProof(w.Node, tt.proof, kms.OpGetCallerIdentity, &kms.Empty{})
		record := w.lastRecord(t)
		claim, _ := record.Additional["claimedIdentity"].(map[string]any)
		arn, _ := claim["arn"].(string)
		reason, _ := claim["reason"].(string)
		if err == nil || arn != tt.arn || !strings.Contains(reason, tt.reason) || len(record.UserIdentity) != 1 {
			t.Errorf("%s: %v, with the claim %v and the identity %v", name, err, claim, record.UserIdentity)
		}
	}
	for _, secret := range []string{stray, string(session.SessionToken)} {
		if st.ContainsSecret(w.Lines(), secret) {
			t.Errorf("%.8s... is in the audit log", secret)
		}
	}

	for _, tt := range []struct {
		reader st.Credentials
		want   int
	}{{w.Alice, 3}, {w.Root, 3}, {w.Bob, 0}} {
		q := &kms.LookupEventsRequest{Principal: carlARN, Failed: "true"}
		if a := w.Must(t, tt.reader, kms.OpLookupEvents, q).(*kms.LookupEventsAnswer); len(a.Events) != tt.want {
			t.Errorf("%s finds %d claims, want %d", tt.reader.AccessKeyID, len(a.Events), tt.want)
		}
	}
}

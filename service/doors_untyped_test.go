package service_test

import (
	"net/http"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// Some AWS clients sign every header except Content-Type, which the AWS doors do not read.
func TestAWSClientsNeedNotSignContentType(t *testing.T) {
	met := map[string]bool{}
	for _, op := range []*kms.Operation{kms.OpListKeys, kms.OpListUsers, kms.OpGetCallerIdentity} {
		for _, w := range ways(op) {
			if w.door == "rest" || w.door == "vault" {
				continue
			}
			f := newFront(t)
			met[w.door] = true
			sign := w.sign
			w.sign = func(t *testing.T, q *http.Request, body string, who servicetest.Credentials) {
				kind := q.Header.Get("Content-Type")
				q.Header.Del("Content-Type")
				sign(t, q, body, who)
				q.Header.Set("Content-Type", kind)
			}
			if a := f.ask(t, w, w.make(op, f.requestOf(t, w, op), false), f.Root); a.status != http.StatusOK {
				t.Errorf("%s by %s: %d %s", op.Name, w.door, a.status, a.body)
			}
		}
	}
	if !met["awskms"] || !met["iam"] || !met["sts"] || !met["xks"] {
		t.Errorf("doors %v", met)
	}
}

package review_test

import (
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestMain(m *testing.M) { st.Main(m) }

const secretARN = "arn:aws:kv:" + st.FirstRegion + ":" + st.AliceID + ":secret/"

func iamARN(resource string) string { return st.IAMARN(st.AliceID, resource) }

func newWorld(t testing.TB) (*st.World, st.Caller) {
	w := st.NewWorld(t, st.SessionOptions)
	return w, w.As(w.Alice)
}

// whoCan joins all pages of a review.
func whoCan(t testing.TB, do st.Caller, op *kms.Operation, resource string, limit int) (all kms.WhoCanAnswer) {
	t.Helper()
	for marker := ""; ; {
		var page any
		if op.Resource == kms.ResourceKey {
			page = do.Must(t, kms.OpWhoCan,
				&kms.WhoCanRequest{KeyID: resource, Action: op.Action, Limit: limit, Marker: marker})
		} else {
			page = do.Must(t, kms.OpWhoCanAccess,
				&kms.WhoCanAccessRequest{Resource: resource, Action: op.Action, Limit: limit, Marker: marker})
		}
		a := page.(*kms.WhoCanAnswer)
		all.Principals, all.Allowed = append(all.Principals, a.Principals...), append(all.Allowed, a.Allowed...)
		all.Warnings, all.NotChecked = append(all.Warnings, a.Warnings...), append(all.NotChecked, a.NotChecked...)
		if marker = a.NextMarker; marker == "" {
			return all
		}
	}
}

// listAccess joins all pages of a listing.
func listAccess(t testing.TB, do st.Caller, q kms.ListAccessRequest) (all []kms.ResourceAccess) {
	t.Helper()
	for {
		a := do.Must(t, kms.OpListAccess, &q).(*kms.ListAccessAnswer)
		if all, q.Marker = append(all, a.Resources...), a.NextMarker; q.Marker == "" {
			return all
		}
	}
}

package console

import (
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestApprovalsPage(t *testing.T) {
	s := newSite(t).signIn()
	want := func(path, text string) {
		t.Helper()
		if w := s.send(path, ""); !has(w, text) {
			t.Errorf("%s lacks %q: %s", path, text, w.Body)
		}
	}
	const page = "/ui/cluster/approvals"
	want(page, "lockstep approval enable")
	w := &st.World{Cluster: s.cluster, Node: s.Node}
	w.EnableApprovals(t)
	want(page, "No pending requests")
	key := s.CreateKey(s.root)
	s.must(kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: key})
	id := w.As(s.root).Approvals(t).Requests[0].ID
	want(page, "lockstep approval approve "+id)
	want("/ui/keys/us-east-1/"+key+"/retire", "held until it is approved")
	w.As(s.root).Approve(t, id, "a", "b")
	want(page, "signed by b")
	want("/ui/keys/us-east-1/"+key+"/retire", "The key will be destroyed")

	root := w.As(s.root)
	root.Must(t, kms.OpRejectRequests, st.SignApprovals(root.Approvals(t), "c", false))
	w.DropApprovers(t)
	want(page, "Rejected by c")
}

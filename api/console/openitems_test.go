package console

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestOpenItemsPage(t *testing.T) {
	s := newSite(t).signIn()
	b := s.cluster.Barrier()
	defer b.Wipe()
	const id = "5d41402abc4b2a76"
	state := s.cluster.State()
	write, err := catalog.Write(b, fsm.Ref{Kind: fsm.KindOpenItem, ID: id}, state.NextRevision(fsm.KindOpenItem, id),
		&kms.OpenItem{Schema: 1, What: "user", Name: "<tenant>", How: "has the tag <tenant>"})
	if err != nil {
		t.Fatal(err)
	}
	s.cluster.Commit(&fsm.Txn{ID: servicetest.NewTxnID(), Event: "test.item", Based: state.LogTime(),
		Writes: []fsm.Write{write}})
	for query, want := range map[string]string{"": id, "?marker=" + id: "No open items"} {
		if w := s.send("/ui/cluster/open-items"+query, ""); !has(w, want) ||
			strings.Contains(w.Body.String(), "<tenant>") {
			t.Errorf("%q lacks %q, or does not escape a text: %s", query, want, w.Body)
		}
	}
}

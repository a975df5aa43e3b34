package backup_test

import (
	"slices"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// TestMergeWhileASiteIsAway merges versions that were in use or waited in the backup. None is dropped, and none
// encrypts before the other site has it.
func TestMergeWhileASiteIsAway(t *testing.T) {
	w, b := newWorld(t), &servicetest.Site{Name: "b"}
	w.node.Service.Sites = &servicetest.Sites{Others: []*servicetest.Site{b}}
	diverged := w.node.CreateKey(w.Root)
	w.saved = w.save()
	ciphertext, lost := w.rotate(w.key), w.node.CreateKey(w.Root)
	b.Away = time.Second
	waiting := map[string][]int{w.key: {2, 3}, diverged: {2}, lost: {2}}
	for key := range waiting {
		w.rotate(key)
	}
	materials := w.materials()
	previous := w.rollBack()
	w.rotate(diverged)
	waiting[diverged] = w.describe(diverged).WaitingVersions[:1]
	w.do(kms.OpPutSetting, &kms.PutSettingRequest{Name: kms.SettingAcknowledgeSites, Value: "2"})
	w.Advance(day)
	w.merge(previous)
	w.decrypts("", ciphertext)
	if got := w.materials(); got != materials+1 {
		t.Errorf("%d materials, want %d", got, materials+1)
	}
	for key, want := range waiting {
		if got := w.describe(key).WaitingVersions; !slices.Equal(got, want) {
			t.Errorf("%v wait, want %v", got, want)
		}
	}
	b.Away = 0
	if w.must(w.node.ActivateArrived(t.Context())); w.node.Catalog.View().AnyWaiting() {
		t.Error("versions wait although the site is back")
	}
}

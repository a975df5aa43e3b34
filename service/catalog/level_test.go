package catalog

import (
	"reflect"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/service/catalog/compact"
)

func TestKeysAreShortOnlyFromTheirLevelOn(t *testing.T) {
	l := newLab(t)
	defer l.close()
	l.unseal(l.Catalog)
	for n, taken := range []bool{false, true} {
		if taken {
			l.commit(fsm.Write{Kind: fsm.KindLevel, ID: fsm.LevelID(level.ShortKeys.Level), Revision: 1, Body: []byte{0}})
		}
		k := benchKey(n)
		ref := l.ids.Key(k.Scope, k.ID)
		w, err := l.view().Put(ref, k)
		if err != nil {
			t.Fatal(err)
		}
		if plain, err := l.barrier.Open(uint8(w.Kind), string(w.ID), w.Revision, w.Body); err != nil ||
			compact.Is(plain) != taken {
			t.Errorf("level taken: %t, stored: %x, %v", taken, plain, err)
		}
		l.commit(w)
		if got, err := l.view().Open(ref); err != nil || !reflect.DeepEqual(got, k) {
			t.Errorf("level taken: %t, read: %+v, %v", taken, got, err)
		}
	}
}

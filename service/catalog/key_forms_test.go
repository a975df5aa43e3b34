package catalog

import (
	"reflect"
	"testing"

	"github.com/lockstep-kms/lockstep/service/catalog/compact"
)

func TestKeysAreReadInBothForms(t *testing.T) {
	l := newLab(t)
	defer l.close()
	l.unseal(l.Catalog)
	for n, short := range []bool{false, true} {
		k := benchKey(n)
		ref := l.ids.Key(k.Scope, k.ID)
		w, err := l.view().Put(ref, k)
		if err != nil {
			t.Fatal(err)
		}
		if !short { // Early releases wrote only this form.
			w = l.write(ref, k)
		}
		plain, err := l.barrier.Open(uint8(w.Kind), string(w.ID), w.Revision, w.Body)
		if err != nil || compact.Is(plain) != short {
			t.Errorf("short: %t, stored: %x, %v", short, plain, err)
		}

		l.commit(w)
		got, err := l.view().Open(ref)
		if err != nil || !reflect.DeepEqual(got, k) {
			t.Errorf("short: %t, read: %+v, %v", short, got, err)
		}
	}
}

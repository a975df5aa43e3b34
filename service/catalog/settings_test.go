package catalog

import (
	"fmt"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

func TestSettingsFailClosed(t *testing.T) {
	checkSetting(t, revocationBound, time.Minute, 9*time.Second, time.Second)
	checkSetting(t, SiteAwayAfter, time.Hour, 9*time.Second, 7*24*time.Hour)
	checkSetting(t, AcknowledgeSites, 1, 1, 2)
}

func checkSetting[T comparable](t *testing.T, s TypedSetting[T], unset, stored, safe T) {
	l := newLab(t)
	defer l.close()
	l.unseal(l.Catalog)
	want := func(when string, value T) {
		if got := s.In(l.view()); got != value {
			t.Errorf("%s is %v when it is %s, want %v", s.name, got, when, value)
		}
	}
	ref := l.ids.Setting(s.name)
	valid := &kms.Setting{Schema: 1, Name: s.name, Value: fmt.Sprint(stored)}
	want("unset", unset)
	l.commit(l.write(ref, valid))
	want("stored", stored)
	l.commit(l.damaged(ref, valid))
	want("damaged", safe)
	l.commit(l.write(ref, &kms.Setting{Schema: 1, Name: s.name, Value: "0"}))
	want("out of range", safe)
}

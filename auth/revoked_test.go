package auth

import (
	"encoding/hex"
	"fmt"
	"reflect"
	"slices"
	"testing"
)

func TestRevokedKeepsItsFormat(t *testing.T) {
	s := &Session{AccessKeyID: "ASIAEXAMPLE", RoleID: "AROAEXAMPLE", Expires: 1_800_000_000_001}
	const want = "81 4fa34b4b4210033746c3780001c9c381"
	list, _ := Revoked(nil).With(s)
	if got := fmt.Sprint(RevocationList(s.AccessKeyID), " ", hex.EncodeToString(list)); got != want {
		t.Errorf("the list and the entry are %s", got)
	}
}

func TestNoHolderFillsAListOfRevokedSessions(t *testing.T) {
	var list Revoked
	var shares []int
	for holder := range 10 {
		shares = append(shares, 0)
		for {
			longer, fits := list.With(&Session{AccessKeyID: fmt.Sprint(len(list)), RoleID: fmt.Sprint(holder)})
			if !fits {
				break
			}
			list = longer
			shares[holder]++
		}
	}
	if !slices.Equal(shares, []int{128, 64, 32, 16, 8, 4, 2, 1, 1, 0}) || !list.Has("0") || list.Has("1") {
		t.Errorf("the holders got %v", shares)
	}
}

// A field that a child did not inherit could be one that limits its parent.
func TestAChildInheritsEveryField(t *testing.T) {
	parent := new(Session)
	fields := reflect.VisibleFields(reflect.TypeFor[Session]())
	own := []string{"Schema", "AccessKeyID", "Secret", "Certificate", "Parents", "Born"}
	fields = slices.DeleteFunc(fields, func(f reflect.StructField) bool {
		return !f.IsExported() || slices.Contains(own, f.Name)
	})
	for _, f := range fields {
		samples := []any{"a", uint32(1), int64(1), []string{"a"}, map[string]string{"a": "b"}, true,
			&Origin{}, []Link{}}
		i := slices.IndexFunc(samples, func(s any) bool { return reflect.TypeOf(s) == f.Type })
		reflect.ValueOf(parent).Elem().FieldByIndex(f.Index).Set(reflect.ValueOf(samples[i]))
	}
	for _, f := range fields {
		if reflect.ValueOf(parent.Child()).Elem().FieldByIndex(f.Index).IsZero() {
			t.Errorf("Session.Child leaves out %s", f.Name)
		}
	}
}

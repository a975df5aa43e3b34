package auth

import (
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode"
)

// Two strings fold to the same spelling if and only if they are equal ignoring case.
func TestFold(t *testing.T) {
	for r := range rune(0x1ffff) {
		if r >= 0xd800 && r < 0xe000 {
			continue
		}
		for o := unicode.SimpleFold(r); ; o = unicode.SimpleFold(o) {
			if Fold("x"+string(r)) != Fold("X"+string(o)) {
				t.Fatalf("%q and %q fold to %q and %q", r, o, Fold(string(r)), Fold(string(o)))
			}
			if o == r {
				break
			}
		}
		if f := Fold(string(r)); !strings.EqualFold(f, string(r)) {
			t.Fatalf("%q folds to %q", r, f)
		}
	}
}

func TestNames(t *testing.T) {
	tags := map[string]string{"Team": "1", "team": "2", "TEAM": "3", "Cost": "", "x509Subject/CN": "build-7"}
	var names Names
	for _, tt := range []struct {
		key, want string
		ok        bool
	}{
		// Of several matches, the first in sort order wins.
		{"Team", "1", true}, {"team", "2", true}, {"tEAM", "3", true},
		{"Cost", "", true}, {"cost", "", true}, {"x509subject/cn", "build-7", true}, {"Teams", "", false}, {"", "", false},
	} {
		if v, ok := names.Find(tags, tt.key); ok != tt.ok || v != tt.want {
			t.Errorf("%q: %q, %v", tt.key, v, ok)
		}
	}
	if _, ok := new(Names).Find(nil, "Team"); ok {
		t.Error("a tag of none")
	}
}

// A case-insensitive lookup is as fast among many names as among few.
func TestNamesAreNotSearched(t *testing.T) {
	took := func(n int) time.Duration {
		all := map[string]string{}
		for i := range n {
			all[fmt.Sprintf("Tag%06d", i)] = "v"
		}
		var names Names
		names.Find(all, "tag") // The first call builds the index.
		least := time.Hour
		for range 5 {
			start := time.Now()
			for range 500 {
				names.Find(all, "tag000001")
			}
			least = min(least, time.Since(start))
		}
		return least
	}
	if few, many := took(5), took(5_000); many > 100*few {
		t.Errorf("%v among 5, %v among 5,000", few, many)
	}
}

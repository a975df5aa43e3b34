package archive

import (
	"slices"
	"strings"
	"testing"
	"time"
)

var testName = Name{Cluster: strings.Repeat("0f", 16), Epoch: 1, Made: time.Date(2026, 12, 1, 0, 0, 7, 0, time.UTC), Node: "kms-1.a"}

// TestNames checks backup file names. A file whose name no node would have chosen must not be removed.
func TestNames(t *testing.T) {
	text := testName.String()
	if want := "lockstep-0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f-1-20261201T000007Z-kms-1.a.backup"; text != want {
		t.Errorf("%s, want %s", text, want)
	}
	if n, ok := ParseName(text); !ok || n != testName {
		t.Errorf("%+v, %v", n, ok)
	}
	for _, other := range []string{"", "lockstep.backup", text + ".gz", "." + text, "lockstep-2026-12-01.backup", strings.Replace(text, "-1-", "-01-", 1),
		strings.Replace(text, "1201T", "1301T", 1), strings.Replace(text, "-1-", "-ffffffffffffffffff-", 1), strings.ToUpper(text), "x/" + text} {
		if n, ok := ParseName(other); ok {
			t.Errorf("%q is taken for %+v", other, n)
		}
	}
	later, restored := testName, testName
	later.Made = later.Made.Add(time.Hour)
	restored.Epoch = 0x6a4e_0000_00ab_cdef
	if all := []string{text, later.String(), restored.String()}; !slices.IsSorted(all) {
		t.Errorf("names do not sort by time: %q", all)
	}
}

func FuzzParseName(f *testing.F) {
	f.Add(testName.String())
	f.Fuzz(func(t *testing.T, file string) {
		if n, ok := ParseName(file); ok && n.String() != file {
			t.Errorf("%q is read as %+v", file, n)
		}
	})
}

package migratecmd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

func TestPlanOfVersions(t *testing.T) {
	// A side is the times of its versions. The first is also the entry's.
	for _, row := range []struct {
		there, here []int64
		follows     bool
		want        string
	}{
		{[]int64{1, 2}, []int64{1}, true, "offset 0, add [2], hide []"},
		{[]int64{5}, []int64{1, 2}, true, "offset 2, add [3], hide [1 2]"},
		{[]int64{5, 6}, []int64{1, 2, 5}, true, "offset 2, add [4], hide [1 2]"},
		{[]int64{5}, []int64{1, 2}, false, "was modified in both"},
		{[]int64{1}, []int64{5}, true, "was modified in both"},
		{[]int64{1}, []int64{1, 2}, true, "only older versions"},
	} {
		there := &kvMetadata{Created: kms.Time(row.there[0]), Versions: map[int]kvVersion{}}
		for i, at := range row.there {
			there.Versions[i+1] = kvVersion{Created: kms.Time(at)}
		}
		here := &kms.SecretAnswer{CreatedAt: kms.Time(row.here[0])}
		for i, at := range row.here {
			here.Versions = append(here.Versions, kms.SecretVersionEntry{Version: i + 1, CreatedAt: kms.Time(at)})
		}
		p, err := planVersions(there, here, row.follows)
		got := fmt.Sprintf("offset %d, add %v, hide %v", p.offset, p.add, p.hide)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, row.want) {
			t.Errorf("%+v: %s", row, got)
		}
	}
}

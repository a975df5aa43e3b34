package memory

import (
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
)

const mib = 1 << 20

// With this state, a node was killed at 136 MiB and ran at 144 MiB.
func TestLimitToUnsealCountsDecryptedPolicies(t *testing.T) {
	policies := fsm.Size{Bytes: 51_000_000, Records: 40_000, Decrypted: 34_000_000}
	secrets := fsm.Size{Bytes: policies.Bytes, Records: policies.Records}
	for _, row := range []struct {
		limit int64
		state fsm.Size
		want  int64
	}{{128, policies, 256}, {144, policies, 0}, {128, secrets, 0}} {
		b := Budget{Hard: row.limit * mib / 100 * runtimePercent}
		if got := b.LimitToUnseal(row.state) / mib; got != row.want {
			t.Errorf("%+v in %d MiB: got %d MiB, want %d", row.state, row.limit, got, row.want)
		}
	}
}

func TestAllowanceCountsWhatAMergeAdds(t *testing.T) {
	own := fsm.Size{Bytes: 40 * mib}
	for name, row := range map[string]struct {
		catalogs int64
		load     fsm.Load
		want     int64
	}{
		"only read":        {0, fsm.Load{Own: own, Lacked: own}, 0},
		"nothing to add":   {1, fsm.Load{Own: own}, 0},
		"all to add":       {1, fsm.Load{Own: own, Lacked: own}, 192},
		"policies of one":  {1, fsm.Load{Own: fsm.Size{Decrypted: 40 * mib}}, 0},
		"policies of two":  {2, fsm.Load{Own: fsm.Size{Decrypted: 40 * mib}}, 192},
		"too much to read": {0, fsm.Load{Own: fsm.Size{Bytes: 200 * mib}}, 320},
	} {
		a := Allowance{Catalogs: row.catalogs, Budget: &Budget{Used: 40 * mib, Hard: 115 * mib}}
		if fits := a.Fits(row.load); fits != (row.want == 0) || a.Limit()/mib != row.want {
			t.Errorf("%s: got %t and %d MiB, want %d MiB", name, fits, a.Limit()/mib, row.want)
		}
	}
}

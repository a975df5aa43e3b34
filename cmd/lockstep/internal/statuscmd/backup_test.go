package statuscmd

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

func TestSmallBackupDoesNotLookEmpty(t *testing.T) {
	got := formatBackup(&ceremony.BackupAnswer{Made: &testNow, Bytes: 5200}, false, testNow)
	if !strings.HasSuffix(got, ", 6 kB") {
		t.Errorf("%q, want a size of 6 kB", got)
	}
}

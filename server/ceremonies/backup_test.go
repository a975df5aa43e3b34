package ceremonies

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
)

// Share holders are not asked to agree to a restore that the nodes cannot make.
func TestNoTermsForABackupOfALaterLevel(t *testing.T) {
	raw, err := os.ReadFile("../backup/archive/testdata/level-1000.backup")
	if err != nil {
		t.Fatal(err)
	}
	f, err := archive.Open(bytes.NewReader(raw), int64(len(raw)))
	if err != nil {
		t.Fatal(err)
	}
	_, err = backupTerms(&ceremony.CollectRequest{Ceremony: ceremony.KindRestore, Proof: f.Proof})
	if err == nil || !strings.Contains(err.Error(), "install release 1000 or later on the nodes") {
		t.Error(err)
	}
}

func TestRepeatingRevocationsHasOtherTerms(t *testing.T) {
	raw, err := os.ReadFile("../backup/archive/testdata/format-1.backup")
	if err != nil {
		t.Fatal(err)
	}
	f, err := archive.Open(bytes.NewReader(raw), int64(len(raw)))
	if err != nil {
		t.Fatal(err)
	}
	for _, repeat := range []bool{false, true} {
		q := &ceremony.CollectRequest{Ceremony: ceremony.KindMerge, Proof: f.Proof, RepeatRevocations: repeat}
		if terms, err := backupTerms(q); err != nil || strings.Contains(terms.String(), "revocations") != repeat {
			t.Errorf("%v, %v", terms, err)
		}
	}
}

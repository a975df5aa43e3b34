package keys_test

import (
	"bytes"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/material"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// fipsChild is the environment variable that enables TestImportUnderFIPSChild. The test needs a child process because
// FIPS mode applies to a whole process.
const fipsChild = "LOCKSTEP_SERVICE_TEST_FIPS"

// In FIPS mode, an import with SHA-1 is refused before the caller has wrapped any key material for it.
func TestImportUnderFIPS(t *testing.T) {
	cmd := exec.Command(os.Args[0], "-test.run=^TestImportUnderFIPSChild$", "-test.v")
	cmd.Env = append(os.Environ(), "GODEBUG=fips140=on", fipsChild+"=1")
	if out, err := cmd.CombinedOutput(); err != nil || !bytes.Contains(out, []byte("refused 2 of 4")) {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestImportUnderFIPSChild(t *testing.T) {
	if os.Getenv(fipsChild) == "" {
		return // This test runs only as a child of TestImportUnderFIPS.
	}
	if !material.FIPS() {
		t.Fatal("the mode is not on")
	}
	w := newWorld(t, servicetest.Options{})
	key := w.Must(t, w.Alice, kms.OpCreateKey,
		&kms.CreateKeyRequest{Origin: kms.OriginExternal}).(*kms.KeyAnswer).Key.KeyID
	refused := 0
	for _, a := range kms.WrappingAlgorithms {
		_, err := w.Do(w.Alice, kms.OpGetParametersForImport, &kms.GetParametersForImportRequest{KeyID: key,
			WrappingAlgorithm: a, WrappingKeySpec: kms.RSA2048})
		if !strings.HasSuffix(string(a), "_SHA_1") {
			servicetest.Want(t, string(a), err, "")
			continue
		}
		servicetest.Want(t, string(a), err, kms.CodeUnsupported)
		if !strings.Contains(err.Error(), "FIPS mode") {
			t.Error(err)
		}
		refused++
	}
	t.Logf("refused %d of %d", refused, len(kms.WrappingAlgorithms))
}

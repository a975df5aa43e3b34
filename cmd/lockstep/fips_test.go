package main

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/need"
)

func TestFilesUnderFIPSOnly(t *testing.T) {
	if !need.FIPSOnly(t) {
		return
	}
	n := &node{}
	for _, command := range []string{"file encrypt alias/app", "file decrypt"} {
		code, stdout, stderr := lockstep(t, serve(t, n), "age-encryption.org/v1\n", strings.Fields(command)...)
		if code != 1 || stdout != "" || !strings.Contains(stderr, "fips140=only") || len(n.calls) > 0 {
			t.Errorf("%s: %d %q %q", command, code, stdout, stderr)
		}
	}
}

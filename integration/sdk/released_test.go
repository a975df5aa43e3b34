package sdk

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/released"
)

func TestReleased(t *testing.T) {
	t.Parallel()
	inEach(t, sdks, func(t *testing.T, language string) {
		script := map[string]string{"python": "testdata/surface.py", "javascript": "testdata/surface.mjs"}
		cmd := command(t, language, nil, script[language])
		cmd.Stderr = t.Output()
		out, err := cmd.Output()
		check(t, err)

		now := strings.Split(strings.TrimSpace(string(out)), "\n")
		released.CheckPromises(t, "sdk-"+language, now)
	})
}

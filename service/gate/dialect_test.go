package gate

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestGateDoesNotKnowTheVaultAPI(t *testing.T) {
	terms := regexp.MustCompile(`(?i:vault|approle|capabilit|version1|\bkv|\bmount|\btransit\b)|Mount|KV`)
	files, err := filepath.Glob("*.go")
	if err != nil || len(files) < 10 {
		t.Fatal(len(files), err)
	}
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if term := terms.Find(source); term != nil && !strings.HasSuffix(file, "_test.go") {
			t.Errorf("%s mentions %q: the rules of the Vault API belong in service/vaultrules", file, term)
		}
	}
}

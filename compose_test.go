package lockstep_test

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// A variable under 'environment' overrides the operator's env_file. .ci/compose checks the result with Compose itself.
func TestComposeLeavesItsDefaultsToTheOperator(t *testing.T) {
	compose, err := os.ReadFile("docker-compose.yml")
	if err != nil {
		t.Fatal(err)
	}
	defaults, err := os.ReadFile("deploy/compose.env")
	if err != nil {
		t.Fatal(err)
	}

	for _, name := range []string{"LOCKSTEP_BACKUP_TO", "LOCKSTEP_BACKUP_SCHEDULE"} {
		forced := regexp.MustCompile(`(?m)^ +` + name + `:`).Match(compose)
		if forced || !strings.Contains(string(defaults), "\n"+name+"=") {
			t.Errorf("want %s in deploy/compose.env, and not in docker-compose.yml", name)
		}
	}
}

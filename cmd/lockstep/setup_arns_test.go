package main

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/server/config"
)

func TestSetupGivesEveryNodeTheSameARNs(t *testing.T) {
	t.Chdir(t.TempDir())
	has := func(name, want string) {
		t.Helper()
		cfg, err := config.Load("prod/"+name+"/config.yaml", func(string) (string, bool) { return "", false }, nil)
		if got := fmt.Sprintln(cfg.Partition, cfg.OperatorAccountID, cfg.Regions); err != nil || got != want+"\n" {
			t.Errorf("%s: got %q and %v, want %q", name, got, err, want)
		}
	}

	setUp(t, 2, "a=a.example --account-id 12")
	setUp(t, 0, "a=a.example --partition aws-us-gov --regions us-gov-west-1,us-gov-east-1 --account-id 011122223333")
	const want = "aws-us-gov 011122223333 [us-gov-west-1 us-gov-east-1]"
	has("a", want)
	setUp(t, 1, "a=a.example --partition aws")

	mustSucceed(t, os.RemoveAll("prod/a"))
	setUp(t, 0, "b=b.example")
	has("b", want)

	content, err := os.ReadFile("prod/b/config.yaml")
	mustSucceed(t, err)
	edited := strings.Replace(string(content), "partition: aws-us-gov", "partition: aws-cn", 1)
	mustSucceed(t, os.WriteFile("prod/b/config.yaml", []byte(edited), 0o600))
	setUp(t, 0, "c=c.example")
	has("c", strings.Replace(want, "aws-us-gov", "aws-cn", 1))
}

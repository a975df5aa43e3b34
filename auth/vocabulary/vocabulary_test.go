package vocabulary

import (
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
)

func lint(t *testing.T, action, conditionKey string) []policy.Warning {
	t.Helper()
	d, err := policy.Parse(policy.IdentityPolicy, fmt.Sprintf(`{"Version":"2012-10-17","Statement":[{"Effect":"Allow",
		"Action":%q,"Resource":"*","Condition":{"Null":{%q:"false"}}}]}`, action, conditionKey))
	if err != nil {
		t.Fatal(err)
	}
	return policy.Lint(d, All())
}

// isConditionKey also tries a misspelling, because the linter accepts any key of some services.
func isConditionKey(t *testing.T, name string) bool {
	unknown := func(key string) bool {
		return strings.Contains(fmt.Sprint(lint(t, "*", key)), "not a known condition key")
	}
	return !unknown(name) && unknown(name+"Typo")
}

// actionsInSource returns the actions that the node's code spells out. Some have no operation of their own.
func actionsInSource(t *testing.T) (all []string) {
	literal := regexp.MustCompile(`"([a-z]+:[A-Z]\w+)"( ?\+)?`)
	comment := regexp.MustCompile(`// .*`)
	root := os.DirFS("../..")
	for _, dir := range []string{"kms", "auth", "service", "api", "server"} {
		err := fs.WalkDir(root, dir, func(path string, _ fs.DirEntry, err error) error {
			isTest := strings.HasSuffix(path, "_test.go") || strings.Contains(path, "test/")
			if err != nil || isTest || !strings.HasSuffix(path, ".go") {
				return err
			}
			source, err := fs.ReadFile(root, path)
			for _, match := range literal.FindAllStringSubmatch(comment.ReplaceAllString(string(source), ""), -1) {
				if isPrefix := match[2] != ""; !isPrefix && !isConditionKey(t, match[1]) {
					all = append(all, match[1])
				}
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return all
}

func TestEveryActionPassesLint(t *testing.T) {
	actions := actionsInSource(t)
	if !slices.Contains(actions, kms.ActionReadAudit) {
		t.Fatalf("the search of the source missed %s", kms.ActionReadAudit)
	}
	for _, op := range kms.AllOperations() {
		if op.Action != "" {
			actions = append(actions, op.Action)
		}
	}
	for _, op := range kms.GrantOperations {
		actions = append(actions, "kms:"+string(op))
	}
	slices.Sort(actions)
	for _, action := range slices.Compact(actions) {
		if warnings := lint(t, action, "aws:SourceIp"); warnings != nil {
			t.Errorf("%s: %v", action, warnings)
		}
		if lint(t, action+"Typo", "aws:SourceIp") == nil {
			t.Errorf("%sTypo passes", action)
		}
	}
}

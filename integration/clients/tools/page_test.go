package tools

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
)

// TestPageOfIntegrations runs the commands of sops and cosign in docs/integrations/README.md.
func TestPageOfIntegrations(t *testing.T) {
	c := cluster.Get(t)
	key := newKey(t, c, c.Region)
	if _, err := kms.NewFromConfig(c.Config(t)).CreateAlias(t.Context(), &kms.CreateAliasInput{AliasName: aws.String("alias/app"), TargetKeyId: &key}); err != nil {
		t.Fatal(err)
	}
	for _, source := range []string{sopsProgram, cosignProgram} {
		u := newUser(t, source, c.Env())
		u.write("secret.yaml", secretFile)
		u.write("build.tar", "a release")
		name, ran := filepath.Base(u.path), 0
		page, err := os.ReadFile("../../../docs/integrations/README.md")
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(strings.ReplaceAll(string(page), "111122223333", c.Account)) {
			if args, ok := strings.CutPrefix(line, name+" "); ok {
				u.run(strings.Fields(args)...)
				ran++
			}
		}
		if ran < 2 {
			t.Errorf("the page has %d commands of %s", ran, name)
		}
	}
}

package client_test

import (
	"context"
	"log"
	"os"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// wholeRun stands in for a test whose servers last as long as the process.
type wholeRun struct{ testing.TB }

func (wholeRun) Helper()           {}
func (wholeRun) Cleanup(func())    {}
func (wholeRun) Fatal(args ...any) { log.Fatal(args...) }

// TestMain gives the examples a cluster, and keeps them away from the developer's own.
func TestMain(m *testing.M) {
	for _, entry := range os.Environ() {
		if name, _, _ := strings.Cut(entry, "="); strings.HasPrefix(name, "LOCKSTEP_") {
			os.Unsetenv(name)
		}
	}
	cluster := servicetest.New(wholeRun{})
	os.Setenv("LOCKSTEP_ADDR", front(wholeRun{}, cluster.Node(servicetest.Options{}), nil))
	os.Setenv("LOCKSTEP_ACCESS_KEY_ID", cluster.Root.AccessKeyID)
	os.Setenv("LOCKSTEP_SECRET_ACCESS_KEY", cluster.Root.Secret)

	c, ctx := must(client.FromEnv()), context.Background()
	must(c.CreateKey(ctx, &kms.CreateKeyRequest{AliasName: "alias/retired"}))
	must(c.CreateKey(ctx,
		&kms.CreateKeyRequest{AliasName: "alias/tls", KeySpec: kms.ECCNISTP256, KeyUsage: kms.SignVerify}))
	for _, name := range []string{"db", "env", "mail"} {
		must(c.PutSecret(ctx, &kms.PutSecretRequest{Name: "kv/shop/" + name, Value: []byte(`{"user": "shop"}`)}))
	}
	m.Run()
}

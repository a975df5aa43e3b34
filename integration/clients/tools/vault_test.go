package tools

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
)

func vaultEnv(c *cluster.Cluster) []string {
	return []string{"VAULT_ADDR=" + c.Vault[0], "VAULT_TOKEN=" + c.VaultToken(), "VAULT_CACERT=" + c.CAFile}
}

// TestSopsWithTransit has sops use a key through the Vault API while the key is managed through the AWS KMS API.
func TestSopsWithTransit(t *testing.T) {
	c := cluster.GetTLS(t)
	key, admin := newKey(t, c, c.Region), kms.NewFromConfig(c.ConfigFor(t, c.Nodes[0]))
	if _, err := admin.CreateAlias(t.Context(), &kms.CreateAliasInput{AliasName: aws.String("alias/sops-transit"), TargetKeyId: &key}); err != nil {
		t.Fatal(err)
	}
	u := newUser(t, sopsProgram, vaultEnv(c)).with("SOPS_DISABLE_VERSION_CHECK=1")
	u.write("secret.yaml", secretFile)
	u.run("encrypt", "--hc-vault-transit", c.Vault[0]+"/v1/transit/keys/sops-transit", "--in-place", "secret.yaml")
	if _, err := admin.RotateKeyOnDemand(t.Context(), &kms.RotateKeyOnDemandInput{KeyId: &key}); err != nil {
		t.Fatal(err)
	}
	for _, prefix := range []string{"vault:v1:", "vault:v2:"} {
		if file := u.read("secret.yaml"); !strings.Contains(file, prefix) || u.run("decrypt", "secret.yaml") != secretFile {
			t.Errorf("want a data key with %s that decrypts the file:\n%s", prefix, file)
		}
		u.run("rotate", "--in-place", "secret.yaml")
	}
	u.with("VAULT_TOKEN=wrong").refused([]string{"denied"}, "decrypt", "secret.yaml")
	if _, err := admin.DisableKey(t.Context(), &kms.DisableKeyInput{KeyId: &key}); err != nil {
		t.Fatal(err)
	}
	u.refused([]string{"disabled"}, "decrypt", "secret.yaml")
}

func TestHvac(t *testing.T) {
	probe(t, "python3-hvac", "/usr/bin/python3", "-c", "import hvac")
	script, err := filepath.Abs("testdata/transit.py")
	if err != nil {
		t.Fatal(err)
	}
	userOf(t, "/usr/bin/python3", vaultEnv(cluster.GetTLS(t))).run(script)
}

// Package vault tests Go libraries that were written for Vault and OpenBao against a real cluster.
package vault

import (
	"bytes"
	"context"
	"crypto"
	"encoding/base64"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/iam"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/hashicorp/vault/api"
	"github.com/hashicorp/vault/api/auth/approle"
	wrapping "github.com/openbao/go-kms-wrapping/v2"
	"github.com/openbao/go-kms-wrapping/wrappers/transit/v2"
	"github.com/sigstore/sigstore/pkg/signature"
	"github.com/sigstore/sigstore/pkg/signature/kms/hashivault"
	"github.com/sigstore/sigstore/pkg/signature/options"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
)

func TestMain(m *testing.M) { cluster.Main(m) }

// must(f())(t) returns the result of a call that has to succeed.
func must[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// client returns a client for one node, over TLS.
func client(t *testing.T, c *cluster.Cluster, node int, token string) *api.Client {
	t.Helper()
	t.Setenv("VAULT_CACERT", c.CAFile)
	v := must(api.NewClient(&api.Config{Address: c.Vault[node], MaxRetries: 10}))(t)
	v.SetToken(token)
	return v
}

// TestGoClient is an application with the rights of docs/operations/access.md, until its access key is deactivated.
func TestGoClient(t *testing.T) {
	c, user := cluster.GetTLS(t), aws.String("shop")
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	users := iam.NewFromConfig(c.Config(t))
	must(users.CreateUser(ctx, &iam.CreateUserInput{UserName: user}))(t)
	key := must(users.CreateAccessKey(ctx, &iam.CreateAccessKeyInput{UserName: user}))(t).AccessKey
	root := client(t, c, 0, c.VaultToken())
	must(root.Logical().Write("transit/keys/app", nil))(t)
	must(root.Logical().Write("transit/keys/other", nil))(t)
	c.Script(t, "lockstep key allow app --user shop")
	if got := must(root.Logical().Read("transit/keys/none"))(t); got != nil {
		t.Errorf("a missing key is %+v", got)
	}

	v := client(t, c, 1, "")
	if h, s := must(v.Sys().Health())(t), must(v.Sys().SealStatus())(t); h.Sealed || h.ClusterID == "" || s.T != 3 {
		t.Errorf("health %+v, seal %+v", h, s)
	}
	secretID := &approle.SecretID{FromString: *key.SecretAccessKey}
	must(v.Auth().Login(ctx, must(approle.NewAppRoleAuth(*key.AccessKeyId, secretID))(t)))(t)
	if mounts := must(v.Sys().ListMounts())(t); mounts["transit/"].Type != "transit" {
		t.Errorf("mounts %v", mounts)
	}
	hello := map[string]any{"plaintext": []byte("hello")}
	child := must(v.Auth().Token().Create(&api.TokenCreateRequest{DisplayName: "terraform", TTL: "1200s", ExplicitMaxTTL: "1200s", Renewable: new(false)}))(t)
	text := must(client(t, c, 2, child.Auth.ClientToken).Logical().Write("transit/encrypt/app", hello))(t).Data["ciphertext"].(string)
	blob := must(base64.StdEncoding.DecodeString(strings.TrimPrefix(text, "vault:v1:")))(t)
	if got := must(kms.NewFromConfig(c.Config(t)).Decrypt(ctx, &kms.DecryptInput{CiphertextBlob: blob}))(t); string(got.Plaintext) != "hello" {
		t.Errorf("AWS's SDK decrypts %q", got.Plaintext)
	}
	if _, err := v.Logical().Write("transit/encrypt/other", hello); err == nil || !strings.Contains(err.Error(), "permission denied") {
		t.Errorf("another key: %v", err)
	}

	// An access key is renewed as a token for as long as it is active.
	v.SetToken(*key.AccessKeyId + "." + *key.SecretAccessKey)
	renewed := must(v.Auth().Token().RenewSelf(2))(t)
	watcher := must(v.NewLifetimeWatcher(&api.LifetimeWatcherInput{Secret: renewed, Increment: 2}))(t)
	go watcher.Start()
	defer watcher.Stop()
	for renewals := 0; ; {
		select {
		case r := <-watcher.RenewCh():
			if r.Secret.Auth.ClientToken != v.Token() {
				t.Error("the renewal has another token")
			}
			if renewals++; renewals == 2 {
				must(users.UpdateAccessKey(ctx, &iam.UpdateAccessKeyInput{UserName: user, AccessKeyId: key.AccessKeyId, Status: "Inactive"}))(t)
			}
		case err := <-watcher.DoneCh():
			if err != nil || renewals < 2 {
				t.Errorf("the watcher ends after %d renewals: %v", renewals, err)
			}
			return
		case <-ctx.Done():
			t.Fatalf("the watcher goes on after %d renewals", renewals)
		}
	}
}

// TestTransitSeal unwraps a root key after a rotation, while the node that wrapped it is dead.
func TestTransitSeal(t *testing.T) {
	c, ctx := cluster.Start(t, cluster.Options{}), t.Context()
	t.Setenv("BAO_MAX_RETRIES", "10")
	seal := func(node int) *transit.Wrapper {
		w := transit.NewWrapper()
		must(w.SetConfig(ctx, wrapping.WithConfigMap(map[string]string{
			"address": c.Vault[node], "token": c.VaultToken(), "mount_path": "transit/", "key_name": "unseal"})))(t)
		t.Cleanup(func() { w.Finalize(context.Background()) })
		return w
	}
	rootKey := bytes.Repeat([]byte{7}, 32)
	stored := must(seal(0).Encrypt(ctx, rootKey))(t)
	must(client(t, c, 1, c.VaultToken()).Logical().Write("transit/keys/unseal/rotate", nil))(t)
	c.Kill(t, 0)
	w := seal(1)
	if got := must(w.Decrypt(ctx, stored))(t); !bytes.Equal(got, rootKey) {
		t.Errorf("the root key is %x", got)
	}
	if now := must(w.KeyId(ctx))(t); stored.KeyInfo.KeyId != "v1" || now != "v2" {
		t.Errorf("the key id goes from %s to %s", stored.KeyInfo.KeyId, now)
	}
	c.Restart(t, 0)
	must(kms.NewFromConfig(c.ConfigFor(t, c.Nodes[1])).DisableKey(ctx, &kms.DisableKeyInput{
		KeyId: aws.String(must(client(t, c, 0, c.VaultToken()).Logical().Read("transit/keys/unseal"))(t).Data["key_arn"].(string))}))(t)
	if _, err := w.Decrypt(ctx, stored); err == nil || !strings.Contains(err.Error(), "disabled") {
		t.Errorf("with a disabled key: %v", err)
	}
}

func TestSigstore(t *testing.T) {
	c := cluster.GetTLS(t)
	t.Setenv("VAULT_CACERT", c.CAFile)
	release := strings.Repeat("a release\n", 1000)
	for kind, hash := range map[string]crypto.Hash{"ecdsa-p256": crypto.SHA256, "ecdsa-p384": crypto.SHA256, "ecdsa-p521": crypto.SHA512, "rsa-2048": crypto.SHA256, "ed25519": 0} {
		t.Run(kind, func(t *testing.T) {
			at := func(node int) *hashivault.SignerVerifier {
				return must(hashivault.LoadSignerVerifier("hashivault://release."+kind, hash,
					options.WithRPCAuthOpts(options.RPCAuth{Address: c.Vault[node], Token: c.VaultToken()})))(t)
			}
			public := must(at(0).CreateKey(t.Context(), kind))(t)
			signed := must(at(1).SignMessage(strings.NewReader(release)))(t)
			verifiers := []signature.Verifier{must(signature.LoadVerifier(public, hash))(t)}
			if kind != "rsa-2048" { // For RSA, sigstore signs with PKCS #1 but verifies with the default, PSS.
				verifiers = append(verifiers, at(2))
			}
			for _, v := range verifiers {
				if err := v.VerifySignature(bytes.NewReader(signed), strings.NewReader(release)); err != nil {
					t.Errorf("%T: %v", v, err)
				}
				if v.VerifySignature(bytes.NewReader(signed), strings.NewReader("another")) == nil {
					t.Errorf("%T verifies another message", v)
				}
			}
		})
	}
}

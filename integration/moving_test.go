package integration

import (
	"encoding/base64"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/manual"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
)

// mover follows a page of docs/integrations, in a directory of its own.
type mover struct {
	t    *testing.T
	c    *testcluster.Cluster
	page string // the page's path
	dir  string
	env  []string
}

func newMover(t *testing.T, pageName string, programs ...string) *mover {
	t.Helper()
	for _, name := range programs {
		need.Program(t, name)
	}
	m := &mover{t: t, page: docs + "integrations/" + pageName, dir: t.TempDir()}
	twoRegions := func(_ int, c *config.Node) { c.Regions = []string{"us-east-1", "eu-west-1"} }
	m.c = testcluster.Start(t, testcluster.Options{Nodes: 1, Config: twoRegions})
	check(t, os.Symlink(testcluster.Binary(t), filepath.Join(m.dir, "lockstep")))
	m.env = append(environment(m.c), "PATH="+m.dir+":"+os.Getenv("PATH"))
	return m
}

// follow runs the code block that contains text.
func (m *mover) follow(text string) {
	m.t.Helper()
	m.run(manual.BlockWith(m.t, m.page, text))
}

func (m *mover) run(commands string) string {
	m.t.Helper()
	cmd := exec.CommandContext(m.t.Context(), "bash", "-ec", commands)
	cmd.Dir, cmd.Env = m.dir, m.env
	out, err := cmd.CombinedOutput()
	if err != nil {
		m.t.Fatalf("%s\n%v: %s", commands, err, out)
	}
	return string(out)
}

func (m *mover) file(name string, content []byte) {
	m.t.Helper()
	check(m.t, os.WriteFile(filepath.Join(m.dir, name), content, 0o600))
}

// TestMovingFromAWS uses another region of the cluster as a stand-in for AWS KMS, because it speaks the same protocol.
func TestMovingFromAWS(t *testing.T) {
	t.Parallel()
	m := newMover(t, "moving.md", "openssl")
	m.env = append(m.env, "AWS_ENDPOINT_URL_KMS="+m.c.Nodes[0].APIAddr, "AWS_ACCESS_KEY_ID="+m.c.AccessKeyID, "AWS_SECRET_ACCESS_KEY="+m.c.SecretAccessKey,
		"AWS_REGION=eu-west-1", "AWS_SESSION_TOKEN=")
	there := m.c.Nodes[0].ClientWith(client.Config{AccessKeyID: m.c.AccessKeyID, SecretAccessKey: m.c.SecretAccessKey, Region: "eu-west-1"})
	for _, r := range []kms.CreateKeyRequest{
		{AliasName: "alias/app"},
		{AliasName: "alias/signer", KeySpec: kms.ECCNISTP256, KeyUsage: kms.SignVerify, Origin: kms.OriginExternal},
	} {
		_, err := there.CreateKey(background(t), &r)
		check(t, err)
	}
	made, err := there.GenerateDataKey(background(t), &kms.GenerateDataKeyRequest{KeyID: "alias/app", KeySpec: kms.DataKeyAES256, EncryptionContext: map[string]string{"app": "shop"}})
	check(t, err)
	m.file("first.key", made.CiphertextBlob)

	m.follow("lockstep migrate aws --dry-run")
	m.run("openssl ecparam -name prime256v1 -genkey -noout -out signer.pem")
	m.follow("lockstep key import alias/signer")
	m.follow("re-encrypt --context")
	m.run(`echo '{"ciphertext": "'$(base64 -w0 first.key)'", "encryption_context": {"app": "shop"}}' > rows.jsonl`)
	m.follow("re-encrypt --lines")
	if got := m.run("lockstep decrypt --key alias/app --context app=shop --in first.key.new"); got != string(made.Plaintext) {
		t.Errorf("the data key has become another one, of %d bytes", len(got))
	}
	m.run("echo hello > text; lockstep sign alias/signer --in text --raw > signature; openssl dgst -sha256 -prverify signer.pem -signature signature text")
}

// TestMovingFromVault uses a server that imitates the API of Vault's transit engine.
func TestMovingFromVault(t *testing.T) {
	t.Parallel()
	m := newMover(t, "moving.md", "jq", "curl")
	const ciphertext = "vault:v1:AAECAwQFBgcICQoLL2e6d6onl/81O4oEbSgjbc2dBXu7"
	vault := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var asked struct{ Ciphertext string }
		data := map[string]any{}
		if r.URL.Path == "/v1/transit/decrypt/app" && json.NewDecoder(r.Body).Decode(&asked) == nil && asked.Ciphertext == ciphertext {
			data["plaintext"] = base64.StdEncoding.EncodeToString([]byte("hello"))
		}
		if len(data) == 0 || r.Header.Get("X-Vault-Token") != "token" {
			w.WriteHeader(http.StatusForbidden)
		}
		_ = json.NewEncoder(w).Encode(map[string]any{"data": data})
	}))
	defer vault.Close()
	m.env = append(m.env, "VAULT_ADDR="+vault.URL, "VAULT_TOKEN=token", "NO_PROXY=*")

	m.run("lockstep key create --alias alias/app")
	m.file("field.vault", []byte(ciphertext))
	m.follow("transit/decrypt/app")
	if got := m.run("lockstep decrypt --in field.new"); got != "hello" {
		t.Errorf("it has become %q", got)
	}
}

//go:build long

package integration

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
	"github.com/lockstep-kms/lockstep/internal/testutil/manual"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/internal/testutil/wait"
	"github.com/lockstep-kms/lockstep/transport"
)

// setupCluster is three processes that run from the unchanged files of 'lockstep setup'.
type setupCluster struct {
	t           *testing.T
	dir, caFile string
	addrs       []string
	nodes       []*launch.Process
	root        client.InitAnswer
}

func startSetup(t *testing.T, dir string) *setupCluster {
	c := &setupCluster{t: t, dir: dir, caFile: filepath.Join(dir, "prod", "operator", "ca.pem")}
	base := freeBase(t, 3)
	bash(t, dir, nil, fmt.Sprintf("lockstep setup --out prod n0=127.0.0.1:%d n1=127.0.0.1:%d n2=127.0.0.1:%d",
		base, base+1, base+2))
	for i := range 3 {
		cmd := exec.Command(testcluster.Binary(t), "server", "--config", fmt.Sprintf("prod/n%d/config.yaml", i))
		cmd.Dir, cmd.Env = dir, launch.Environ()
		node, err := launch.Start(cmd)
		check(t, err)
		t.Cleanup(node.Kill)
		c.nodes = append(c.nodes, node)
		c.addrs = append(c.addrs, fmt.Sprint("https://127.0.0.1:", base+i))
	}
	profile, err := os.ReadFile(filepath.Join(dir, "prod", "operator", "profile.yaml"))
	check(t, err)
	request := client.InitRequest{Shares: 2, Threshold: 2}
	_, err = fmt.Sscanf(string(regexp.MustCompile(`init_token: .*`).Find(profile)), "init_token: %s",
		(*string)(&request.InitToken))
	check(t, err)
	wait.For(t, 30*time.Second, "init", func() error {
		answer, err := c.client().Init(t.Context(), request)
		if err == nil {
			c.root = *answer
		}
		request.Again = true // The response may have been lost.
		return err
	})
	for _, addr := range c.addrs {
		node := c.client(addr)
		wait.For(t, 30*time.Second, "unsealing "+addr, func() error {
			if h, err := node.Health(t.Context()); err == nil && h.CanServeCrypto {
				return nil
			}
			var err error
			for _, share := range c.root.Shares {
				_, err = node.Unseal(t.Context(), client.UnsealRequest{Share: share})
			}
			return fmt.Errorf("not serving; unseal returned %v", err)
		})
	}
	return c
}

// client returns the root's client for the given nodes, or for all.
func (c *setupCluster) client(addrs ...string) *client.Client {
	if len(addrs) == 0 {
		addrs = c.addrs
	}
	pool, err := transport.LoadPool(c.caFile)
	check(c.t, err)
	cl, err := client.New(client.Config{Addrs: addrs, TLS: &tls.Config{RootCAs: pool},
		AccessKeyID: c.root.AccessKeyID, SecretAccessKey: string(c.root.SecretAccessKey)})
	check(c.t, err)
	return cl
}

// env returns the root's environment.
func (c *setupCluster) env() []string {
	return []string{"PATH=" + os.Getenv("PATH"), "HOME=" + c.dir, "LOCKSTEP_ADDR=" + strings.Join(c.addrs, ","),
		"LOCKSTEP_CACERT=" + c.caFile, "LOCKSTEP_ACCESS_KEY_ID=" + c.root.AccessKeyID,
		"LOCKSTEP_SECRET_ACCESS_KEY=" + string(c.root.SecretAccessKey)}
}

// leaderFirst returns a list of all addresses that begins with the leader's.
func (c *setupCluster) leaderFirst() string {
	leader := -1
	wait.Until(c.t, "a leader", func() bool {
		leader = slices.IndexFunc(c.addrs, func(addr string) bool {
			h, err := c.client(addr).Health(c.t.Context())
			return err == nil && h.Leader
		})
		return leader >= 0
	})
	return strings.Join(slices.Concat(c.addrs[leader:], c.addrs[:leader]), ",")
}

// killLeader kills the leader, and returns what leaderFirst did before that.
func (c *setupCluster) killLeader() string {
	addrs := c.leaderFirst()
	leader, _, _ := strings.Cut(addrs, ",")
	c.nodes[slices.Index(c.addrs, leader)].Kill()
	return addrs
}

// bash runs a script in dir, with lockstep on the path, and returns its standard output.
func bash(t *testing.T, dir string, env []string, script string) string {
	t.Helper()
	cmd := exec.CommandContext(background(t), "bash", "-e", "-o", "pipefail", "-c", script)
	var problem strings.Builder
	cmd.Dir, cmd.Stderr, cmd.WaitDelay = dir, &problem, 10*time.Second
	cmd.Env = append(slices.Clone(env), "HOME="+dir,
		"PATH="+filepath.Dir(testcluster.Binary(t))+":"+os.Getenv("PATH"))
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s\n%v\n%s%s", script, err, out, &problem)
	}
	return string(out)
}

const restPage = docs + "integrations/rest.md"

// followRESTPage runs the page's requests as the user that the page creates, and returns that user's environment.
func followRESTPage(t *testing.T, c *setupCluster) []string {
	need.Program(t, "curl")
	need.Program(t, "jq")
	need.Program(t, "openssl")
	connecting := manual.Blocks(t, restPage, "Connecting")
	created := bash(t, c.dir, c.env(), connecting[0])
	accessKey := regexp.MustCompile(`(?s)(AKIA\w+).*?(?i:secret.access.key)\W+(\S+)`).FindStringSubmatch(created)
	if accessKey == nil {
		t.Fatalf("no access key is in:\n%s", created)
	}
	exports := strings.NewReplacer("ID=...", "ID="+accessKey[1], "KEY=...", "KEY="+accessKey[2],
		"/etc/lockstep/ca.pem", c.caFile, "https://kms1.example.com:8200", c.addrs[0],
		"https://kms2.example.com:8200", c.addrs[1], "https://kms3.example.com:8200", c.addrs[2]).Replace(connecting[1])
	user := strings.Fields(bash(t, c.dir, nil, exports+"env | grep ^LOCKSTEP_"))
	user = slices.Clip(append(user, "PATH="+os.Getenv("PATH")))
	asUser := func(script string) []string { return strings.Fields(bash(t, c.dir, user, connecting[2]+script)) }

	envelope := manual.Blocks(t, restPage, "Envelope encryption")
	rotation := manual.Blocks(t, restPage, "Rotation and re-encryption")
	said := asUser(envelope[0] + `jq -r '.plaintext, .ciphertext, .key_material_id' <<<"$key"` + "\n" + envelope[1])
	dataKey, stored, version := said[0], "wrapped="+said[1]+"\n", said[2]
	if raw, _ := base64.StdEncoding.DecodeString(dataKey); len(raw) != 32 || said[3] != dataKey {
		t.Errorf("generated and decrypted: %q", said)
	}
	bash(t, c.dir, c.env(), rotation[0])
	decrypt := strings.Replace(envelope[1], ".plaintext", ".plaintext,.key_material_id", 1)
	said = asUser(stored + decrypt + rotation[1] + decrypt)
	if said[0] != dataKey || said[1] != version || said[2] != dataKey || said[3] == version {
		t.Errorf("the data key %s of version %s, before and after re-encryption: %q", dataKey, version, said)
	}
	otherRecord := strings.NewReplacer(`"17"`, `"18"`).Replace
	refusal := func(script string) string { return fmt.Sprint(asUser("set +e; exec 2>&1\n" + script + "\ntrue")) }
	if said := refusal(stored + otherRecord(envelope[1])); !strings.Contains(said, "invalid_ciphertext") {
		t.Errorf("with another context: %q", said)
	}
	after := refusal(stored + otherRecord(rotation[1]) + "echo wrapped=$wrapped")
	if !strings.Contains(after, strings.TrimSpace(stored)) {
		t.Errorf("a failed re-encryption has lost the data key: %q", after)
	}
	secrets := manual.Blocks(t, restPage, "Secrets")
	if said := asUser(secrets[0]); !slices.Equal(said, []string{"example"}) {
		t.Errorf("the secret: %q", said)
	}
	bash(t, c.dir, c.env(), secrets[1]+"for i in 1 2 3 4; do lockstep secret put kv/shop/$i a=b; done")
	if said := asUser(secrets[2] + secrets[0]); said[len(said)-1] != "changed" {
		t.Errorf("the secret after a write: %q", said)
	}
	paging := strings.Replace(manual.Blocks(t, restPage, "Paging")[0], "limit=100", "limit=2", 1)
	if said := asUser(paging); len(said) != 5 {
		t.Errorf("the pages: %q", said)
	}
	signing := manual.Blocks(t, restPage, "Signing")
	bash(t, c.dir, c.env(), signing[0])
	if said := asUser("echo invoice >invoice.pdf\n" + signing[1]); !slices.Equal(said, []string{"Verified", "OK"}) {
		t.Errorf("the signature: %q", said)
	}
	t.Run("SHA-512", func(t *testing.T) {
		sha512 := strings.NewReplacer("P256", "P521", "sha256", "sha512", "SHA_256", "SHA_512", "tls", "p521").Replace
		bash(t, c.dir, c.env(), sha512(signing[0]))
		bash(t, c.dir, user, connecting[2]+sha512(signing[1])+`[ -n "$signed" ]`)
	})
	t.Run("JWT", func(t *testing.T) { followJWTRecipe(t, c, user) })
	if said := refusal("api /v1/keys -d {}"); !strings.Contains(said, "access_denied") {
		t.Errorf("the user creates a key: %q", said)
	}
	return user
}

// verifyJWT defines 'verify TOKEN', which prints the subject of a token that PyJWT accepts with a key of jwks.json.
const verifyJWT = `verify() { /usr/bin/python3 -c '
import sys, jwt
header = jwt.get_unverified_header(sys.argv[1])
key = jwt.PyJWKSet.from_json(open("jwks.json").read())[header["kid"]]
print(jwt.decode(sys.argv[1], key.key, algorithms=[header["alg"]])["sub"])' "$1"; }
`

// followJWTRecipe signs a token with each algorithm that PyJWT knows.
func followJWTRecipe(t *testing.T, c *setupCluster, user []string) {
	if exec.Command("/usr/bin/python3", "-c", "import jwt, cryptography").Run() != nil {
		need.Missing(t, "PyJWT is missing (apt-get install python3-jwt python3-cryptography)")
	}
	create := manual.Blocks(t, restPage, "Signing")[0]
	sign := manual.Blocks(t, restPage, "Connecting")[2] + manual.Blocks(t, restPage, "JSON Web Tokens")[0]
	for spec, algorithms := range map[string]map[string]string{
		"ECC_NIST_P256":         {"ES256": "ECDSA_SHA_256"},
		"ECC_NIST_P384":         {"ES384": "ECDSA_SHA_384"},
		"ECC_NIST_P521":         {"ES512": "ECDSA_SHA_512"},
		"ECC_SECG_P256K1":       {"ES256K": "ECDSA_SHA_256"},
		"ECC_NIST_EDWARDS25519": {"EdDSA": "ED25519_SHA_512"},
		"RSA_2048": {"RS256": "RSASSA_PKCS1_V1_5_SHA_256", "RS384": "RSASSA_PKCS1_V1_5_SHA_384",
			"RS512": "RSASSA_PKCS1_V1_5_SHA_512", "PS256": "RSASSA_PSS_SHA_256", "PS384": "RSASSA_PSS_SHA_384",
			"PS512": "RSASSA_PSS_SHA_512"},
	} {
		bash(t, c.dir, c.env(), strings.NewReplacer("tls", spec, "ECC_NIST_P256", spec).Replace(create))
		for alg, algorithm := range algorithms {
			script := strings.NewReplacer("%2Ftls", "%2F"+spec, "ES256", alg, "ECDSA_SHA_256", algorithm).Replace(sign)
			script += verifyJWT + `jq '{keys: [.jwk]}' <<<"$public" >jwks.json; verify "$token"`
			if said := bash(t, c.dir, user, script); said != "shop\n" {
				t.Errorf("%s: PyJWT read the subject %q, want shop", alg, said)
			}
		}
	}
	followSigningKeyReplacement(t, c, user, sign)
}

// followSigningKeyReplacement checks after each step which tokens the published keys accept.
func followSigningKeyReplacement(t *testing.T, c *setupCluster, user []string, sign string) {
	steps := manual.Blocks(t, docs+"operations/rotation.md", "Signing keys")
	newToken := func() string { return bash(t, c.dir, user, sign+`printf %s "$token"`) }
	accepted := func(token string) bool {
		return bash(t, c.dir, nil, verifyJWT+"verify "+token+" || true") == "shop\n"
	}

	keyIDs := bash(t, c.dir, c.env(), steps[0]+`echo "old=$old new=$new"`)
	keyIDs = keyIDs[strings.LastIndex(keyIDs, "old="):]
	before := newToken()
	bash(t, c.dir, c.env(), keyIDs+steps[1])
	after := newToken()
	if !accepted(before) || !accepted(after) {
		t.Error("with both keys published, a token is refused")
	}

	bash(t, c.dir, c.env(), keyIDs+steps[2])
	if gotOld, gotNew := accepted(before), accepted(after); gotOld || !gotNew {
		t.Errorf("at the end, the old token is accepted: %t, and the new: %t; want only the new", gotOld, gotNew)
	}
}

// A dev folder keeps its access key and keys in a Git clone, which has neither its file modes nor its empty folders,
// and after its certificates have expired.
func TestDevFolderByThePage(t *testing.T) {
	t.Parallel()
	need.Program(t, "git")
	blocks, dir := manual.Blocks(t, restPage, "Lockstep in your tests"), t.TempDir()
	start := strings.Replace(blocks[0], "lockstep dev", fmt.Sprint("lockstep dev --base-port ", freeBase(t, 4)), 1)
	const fixture = "echo -n $LOCKSTEP_SECRET_ACCESS_KEY | lockstep encrypt alias/app >fixture\n"
	bash(t, dir, nil, start+`trap 'kill "$kms" 2>/dev/null || true' EXIT
		git init -q app; cd app; echo '*.pem' >.gitignore
		`+strings.Replace(blocks[1], "\nkill", " && "+fixture+"kill", 1)+`
		echo 'lockstep decrypt <fixture | grep -Fx -- "$LOCKSTEP_SECRET_ACCESS_KEY"' >run-tests; chmod +x run-tests
		git add .; git -c user.name=test -c user.email=test@example.com commit -qm test; git clone -q . ../clone`)
	clone := filepath.Join(dir, "clone")
	runTests := func() {
		t.Helper()
		if said := bash(t, clone, nil, start+blocks[2]); said == "" {
			t.Error("the tests did not run")
		}
	}
	runTests()
	if changed := bash(t, clone, nil, "git status --short"); changed != "" {
		t.Errorf("the tests changed the clone:\n%s", changed)
	}

	certs := filepath.Join(clone, "testdata", "kms", "certs")
	load := func(name string) tls.Certificate {
		pair, err := transport.LoadPair(filepath.Join(certs, name+".pem"), filepath.Join(certs, name+"-key.pem"))
		check(t, err)
		return pair
	}
	ca := load("ca")
	for _, name := range []string{"node-0", "ca"} {
		old := load(name).Leaf
		old.NotAfter = old.NotBefore.Add(time.Second)
		der, err := x509.CreateCertificate(rand.Reader, old, ca.Leaf, old.PublicKey, ca.PrivateKey)
		check(t, err)
		check(t, os.WriteFile(filepath.Join(certs, name+".pem"), transport.CertPEM(&x509.Certificate{Raw: der}), 0o600))
	}
	runTests()
}

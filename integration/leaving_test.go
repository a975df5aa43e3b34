package integration

import (
	"bytes"
	"crypto"
	"crypto/hmac"
	"crypto/mlkem"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"hash/crc32"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
	"github.com/lockstep-kms/lockstep/internal/testutil/manual"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/internal/testutil/released"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
)

// backupReader runs a copy of examples/read_backup.py on the file keptBackup in dir.
type backupReader struct {
	t           *testing.T
	python, dir string
	shares      string // standard input
}

func newBackupReader(t *testing.T) backupReader {
	t.Helper()
	const program = "../examples/read_backup.py"
	check(t, launch.DependOn(program))
	for _, python := range []string{"/usr/bin/python3", "python3"} {
		if exec.Command(python, "-c", "import cbor2, cryptography").Run() == nil {
			r := backupReader{t: t, python: need.Program(t, python), dir: t.TempDir()}
			r.write(filepath.Base(program), r.read(program))
			return r
		}
	}
	need.Missing(t, "no Python here has cbor2 and cryptography (apt-get install python3-cbor2 python3-cryptography)")
	return backupReader{}
}

// keptReader returns a reader of a release's backup, and what that release answered.
func keptReader(t *testing.T, release int) (backupReader, kept) {
	t.Helper()
	r := newBackupReader(t)
	k := unpackKept(t, filepath.Join("testdata", fmt.Sprint("release", release), "log.tar.gz"), r.dir)
	return r.with(k.Shares[:3]...), k
}

func (r backupReader) with(shares ...string) backupReader {
	r.shares = strings.Join(shares, "\n")
	return r
}

func (r backupReader) path(name string) string { return filepath.Join(r.dir, name) }

func (r backupReader) read(path string) []byte {
	r.t.Helper()
	content, err := os.ReadFile(path)
	check(r.t, err)
	return content
}

// write creates a file in the reader's directory, and returns its name.
func (r backupReader) write(name string, content []byte) string {
	r.t.Helper()
	check(r.t, os.WriteFile(r.path(name), content, 0o600))
	return name
}

func (r backupReader) run(args ...string) (out, problem string, err error) {
	cmd := exec.CommandContext(r.t.Context(), r.python, append([]string{"read_backup.py", keptBackup}, args...)...)
	var stdout, stderr strings.Builder
	cmd.Dir, cmd.Stdin, cmd.Stdout, cmd.Stderr = r.dir, strings.NewReader(r.shares), &stdout, &stderr
	err = cmd.Run()
	return stdout.String(), stderr.String(), err
}

func (r backupReader) output(args ...string) string {
	r.t.Helper()
	out, problem, err := r.run(args...)
	if err != nil || problem != "" {
		r.t.Fatalf("%q: %v: %s", args, err, problem)
	}
	return out
}

func (r backupReader) prints(want string, args ...string) {
	r.t.Helper()
	if got := r.output(args...); got != want {
		r.t.Errorf("%q printed %.80q, want %.80q", args, got, want)
	}
}

// refuses checks that the reader fails with no output, and with one line that has the reason and quotes no share.
func (r backupReader) refuses(reason string, args ...string) {
	r.t.Helper()
	out, problem, err := r.run(args...)
	if err == nil || out != "" || strings.Count(problem, "\n") != 1 || !strings.Contains(problem, reason) ||
		strings.Contains(problem, "lockstep1") {
		r.t.Errorf("%q: %v, printed %.80q and %q, want the refusal %q", args, err, out, problem, reason)
	}
}

// follow runs the code block of a section of the page.
func (r backupReader) follow(section string, env []string) {
	r.t.Helper()
	block := manual.Blocks(r.t, docs+"integrations/leaving.md", section)[0]
	const programs = `python3() { "$PYTHON" "$@"; }; lockstep() { "$PROGRAM" "$@"; }; `
	cmd := exec.CommandContext(r.t.Context(), need.Program(r.t, "bash"), "-ec", programs+block)
	cmd.Dir, cmd.Env = r.dir, append(env, "PYTHON="+r.python, "PROGRAM="+testcluster.Binary(r.t))
	if out, err := cmd.CombinedOutput(); err != nil {
		r.t.Fatalf("%s: %v: %s", section, err, out)
	}
}

// publicKeyOf returns the SubjectPublicKeyInfo of a private key in PEM.
func publicKeyOf(t *testing.T, private string) []byte {
	t.Helper()
	block, _ := pem.Decode([]byte(private))
	if block == nil {
		t.Fatal("the key is not in PEM")
	}
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	check(t, err)
	public, err := x509.MarshalPKIXPublicKey(key.(crypto.Signer).Public())
	check(t, err)
	return public
}

// rawKey returns the material of a key that the reader prints in hex.
func (r backupReader) rawKey(args ...string) []byte {
	r.t.Helper()
	key, err := hex.DecodeString(strings.TrimSpace(r.output(append([]string{"key"}, args...)...)))
	check(r.t, err)
	return key
}

// TestReaderOpensBackupsOfReleases compares the reader's output with the responses that each release gave.
func TestReaderOpensBackupsOfReleases(t *testing.T) {
	t.Parallel()
	for release := 2; release <= released.Last; release++ {
		t.Run(fmt.Sprint("release", release), func(t *testing.T) {
			t.Parallel()
			r, k := keptReader(t, release)
			compared := map[string]int{}
			for _, q := range k.Questions {
				if q.As == "root" && q.Status == 200 && q.Region == "" {
					compared[r.compare(q)]++
				}
			}
			for _, what := range []string{"ciphertext", "secret", "private key", "seed", "HMAC key"} {
				if compared[what] == 0 {
					t.Errorf("no %s was compared", what)
				}
			}
			t.Log(compared)
		})
	}
}

// compare asks the reader a recorded question, and returns what it compared, or "" if the question is of no use.
func (r backupReader) compare(q question) string {
	r.t.Helper()
	var m struct {
		Ciphertext, Plaintext, Value, Message, MAC []byte
		Context                                    map[string]string `json:"encryption_context"`
		PublicKey                                  []byte            `json:"public_key"`
		Spec                                       kms.KeySpec       `json:"key_spec"`
		Algorithm                                  string            `json:"encryption_algorithm"`
		MACAlgorithm                               string            `json:"mac_algorithm"`
	}
	path := strings.Split(q.Call, "/") // such as "GET ", "v1", "keys", the ID and "get-public-key"
	action := path[len(path)-1]
	if !slices.Contains([]string{"decrypt", "value", "get-public-key", "verify-mac"}, action) {
		return ""
	}
	if q.Body != nil {
		check(r.t, json.Unmarshal(q.Body, &m))
	}
	check(r.t, json.Unmarshal(q.Answer, &m))
	name, err := url.PathUnescape(path[len(path)-2])
	check(r.t, err)
	switch {
	case action == "decrypt" && m.Algorithm == "SYMMETRIC_DEFAULT":
		args := []string{"decrypt", r.write("ciphertext", m.Ciphertext)}
		for name, value := range m.Context {
			args = append(args, "--context", name+"="+value)
		}
		r.prints(string(m.Plaintext), args...)
		return "ciphertext"
	case action == "value":
		r.prints(string(m.Value), "secret", name)
		return "secret"
	case m.Spec == kms.RSA2048 || m.Spec == kms.ECCNISTEdwards25519:
		if !bytes.Equal(publicKeyOf(r.t, r.output("key", name)), m.PublicKey) {
			r.t.Errorf("%s: the private key is another one", q.Call)
		}
		return "private key"
	case m.Spec == kms.MLKEM768:
		key, err := mlkem.NewDecapsulationKey768(r.rawKey(name))
		if err != nil || !bytes.HasSuffix(m.PublicKey, key.EncapsulationKey().Bytes()) {
			r.t.Errorf("%s: the seed is another one: %v", q.Call, err)
		}
		return "seed"
	case m.MACAlgorithm == "HMAC_SHA_256":
		mac := hmac.New(sha256.New, r.rawKey(name))
		mac.Write(m.Message)
		if !hmac.Equal(mac.Sum(nil), m.MAC) {
			r.t.Errorf("%s: the HMAC key is another one", q.Call)
		}
		return "HMAC key"
	}
	return ""
}

// leaving is a cluster with the data that the page names, and a reader in the directory of its commands.
type leaving struct {
	backupReader
	c *testcluster.Cluster
}

func (l leaving) command(input string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(l.t.Context(), testcluster.Binary(l.t), args...)
	cmd.Dir = l.dir
	cmd.Env = append(environment(l.c), "LOCKSTEP_CACERT="+l.c.CACert())
	cmd.Stdin = strings.NewReader(input)
	return cmd
}

func (l leaving) lockstep(input, line string) string {
	l.t.Helper()
	cmd := l.command(input, strings.Fields(line)...)
	var problem strings.Builder
	cmd.Stderr = &problem
	out, err := cmd.Output()
	if err != nil {
		l.t.Fatalf("lockstep %s: %v: %s", line, err, &problem)
	}
	return string(out)
}

func newLeaving(t *testing.T) leaving {
	regions := func(_ int, cfg *config.Node) { cfg.Regions = []string{"us-east-1", "eu-west-1"} }
	l := leaving{newBackupReader(t), testcluster.Start(t, testcluster.Options{Nodes: 1, Config: regions})}
	l.lockstep("", "key create --alias alias/app")
	l.lockstep("", "key create --alias alias/signer --key-spec ECC_NIST_P256 --key-usage SIGN_VERIFY")
	l.write("data.key", []byte(l.lockstep("data key\x00\xff\n", "encrypt alias/app --context app=shop")))
	l.lockstep("", "secret put kv/shop/db password=first")
	return l
}

// TestLeavingThroughCluster follows the page's first section.
func TestLeavingThroughCluster(t *testing.T) {
	t.Parallel()
	need.Program(t, "age")
	l := newLeaving(t)
	l.lockstep("a dump", "file encrypt alias/app --out dump.age")
	//lint:ignore SA1019 Keys that are not post-quantum must keep working.
	identity, err := age.GenerateX25519Identity()
	check(t, err)
	l.write("recipients.txt", []byte(identity.Recipient().String()))
	l.follow("Re-encrypting through a running cluster", environment(l.c))
	for file, want := range map[string]string{"data.key.new": "data key\x00\xff\n", "dump.new": "a dump",
		"db.new": l.lockstep("", "secret get kv/shop/db")} {
		plain, err := age.Decrypt(bytes.NewReader(l.read(l.path(file))), identity)
		check(t, err)
		var got bytes.Buffer
		if _, err := got.ReadFrom(plain); err != nil || got.String() != want {
			t.Errorf("%s holds %q, want %q: %v", file, &got, want, err)
		}
	}
}

// rekey replaces the cluster's shares by a set of 4 of 7.
func (l leaving) rekey() []string {
	var made struct{ Shares []string }
	answer := l.lockstep(strings.Join(l.c.Shares[:3], "\n"), "operator rekey --shares 7 --threshold 4 -o json")
	check(l.t, json.Unmarshal([]byte(answer), &made))
	l.lockstep(strings.Join(made.Shares, "\n"), "operator rekey prove")
	l.lockstep(strings.Join(made.Shares[:4], "\n"), "operator rekey finish")
	return made.Shares
}

// TestLeavingWithBackup follows the page's second section, with records from before and after a rekey.
func TestLeavingWithBackup(t *testing.T) {
	t.Parallel()
	need.Program(t, "age")
	l := newLeaving(t)
	l.lockstep("a dump", "file encrypt alias/app --out dump.age")
	l.lockstep("", "kmip create orders-master-key --scope orders")
	shares := l.rekey()
	l.lockstep("", "key rotate alias/app")
	const context = " --context é=ü --context z= --context a=b=c" // not in the order of their bytes
	rotated := l.lockstep("rotated", "encrypt alias/app"+context)
	for _, line := range []string{"put kv/shop/db password=second", "put kv/gone a=1", "put kv/gone a=2",
		"delete kv/gone", "put kv/twice in=us", "put kv/twice in=eu --region eu-west-1"} {
		l.lockstep("", "secret "+line)
	}
	first := &kms.SecretVersionsRequest{Name: "kv/gone", Versions: []int{1}}
	check(t, l.c.Client().DestroySecretVersions(background(t), first))
	large := `{"a":"` + strings.Repeat("large", 60_000) + `"}` // Two of them fill more than one section.
	for range 2 {
		_, err := l.c.Client().PutSecret(background(t), &kms.PutSecretRequest{Name: "kv/large", Value: []byte(large)})
		check(t, err)
	}
	l.lockstep("", "operator snapshot save "+keptBackup)
	secret, err := l.c.Client().GetSecret(background(t), &kms.GetSecretRequest{Name: "kv/shop/db"})
	check(t, err)
	signer, err := l.c.Client().GetPublicKey(background(t), &kms.GetPublicKeyRequest{KeyID: "alias/signer"})
	check(t, err)
	l.lockstep("", "key rotate alias/app")
	l.write("later.key", []byte(l.lockstep("later", "encrypt alias/app")))
	l.c.Stop()

	r := l.with(shares[6], shares[1], shares[4], shares[3])
	r.write("shares.txt", []byte(r.shares))
	r.follow("Reading a backup without Lockstep", os.Environ())
	if string(r.read(r.path("data.key.plain"))) != "data key\x00\xff\n" ||
		!bytes.Equal(r.read(r.path("db.json")), secret.Value) ||
		string(r.read(r.path("dump"))) != "a dump" || len(r.read(r.path("master.hex"))) != 2*32+1 ||
		!bytes.Equal(publicKeyOf(t, string(r.read(r.path("signer.pem")))), signer.PublicKey) {
		t.Error("the page's commands gave other values than the cluster")
	}
	r.prints("rotated", strings.Fields("decrypt "+r.write("vault.key", []byte("vault:v2:"+rotated))+context)...)
	r.prints(`{"password":"first"}`, "secret", "kv/shop/db", "--version", "1")
	r.prints(large, "secret", "kv/large")
	r.prints(`{"a":"2"}`, "secret", "kv/gone", "--version", "2")
	r.prints(`{"in":"eu"}`, "secret", "kv/twice", "--region", "eu-west-1")
	_, material, _ := strings.Cut(r.output("list"), "SYMMETRIC_DEFAULT version 2 material ")
	second := r.rawKey("alias/app", "--version", "2")
	if bytes.Equal(second, r.rawKey("alias/app", "--version", "1")) ||
		!bytes.Equal(second, r.rawKey("alias/app", "--material", material[:64])) {
		t.Error("--version and --material select the wrong material")
	}

	r.with(l.c.Shares...).refuses("before or after a rekey", "list")
	r.with(shares[0], shares[5], shares[6], mixShares(shares[1], shares[3], shares[4])).refuses("is wrong", "list")
	r.refuses("lacks its key version", "decrypt", "later.key")
	r.refuses("context is wrong", "decrypt", "data.key", "--context", "app=other")
	r.refuses("several versions", "key", "alias/app")
	r.refuses("no such material", "key", "alias/app", "--version", "3")
	r.refuses("more than one secret", "secret", "kv/twice")
	r.refuses("is deleted", "secret", "kv/gone")
	r.refuses("was destroyed", "secret", "kv/gone", "--version", "1")
	r.refuses("no such version", "secret", "kv/gone", "--version", "0")
}

// mixShares returns the XOR of three shares, which has a valid checksum and the XOR of their numbers. Its value is
// wrong if the threshold is above 3.
func mixShares(a, b, c string) string {
	const alphabet = "qpzry9x8gf2tvdw0s3jn54khce6mua7l"
	mixed := []byte(a)
	for i := len("lockstep1"); i < len(mixed); i++ {
		value := func(share string) int { return strings.IndexByte(alphabet, share[i]) }
		mixed[i] = alphabet[value(a)^value(b)^value(c)]
	}
	return string(mixed)
}

func TestReaderChecksShares(t *testing.T) {
	t.Parallel()
	r, k := keptReader(t, 2)
	want := r.output("list")
	a, b, c := k.Shares[0], k.Shares[2], k.Shares[4]
	for _, saved := range []string{
		"\ufeff" + a + "\r\n\r\n  " + b + "\t\r\n\ufeff" + strings.ToUpper(c) + "\r\n",
		"\xff\xfe" + strings.Join(strings.Split(a+"\r\n"+b+"\r\n"+c, ""), "\x00") + "\x00", // UTF-16
		"# Keep these apart.\nShare 1: " + a + "\n[\"" + b + "\", \"" + c + "\"]",
		strings.Join(k.Shares, ""), // files without a final newline, joined
	} {
		r.with(saved).prints(want, "list")
	}
	r.with().refuses("needs 3 different shares, and the input has 0", "list")
	r.with(a, b, a).refuses("the input has 2", "list")
	r.with(a, b[:98], c).refuses("share 2 of the input is mistyped", "list")
	r.with(a, b, c[:50]+strings.Repeat("q", 20)+c[70:]).refuses("share 3 of the input is mistyped", "list")
	other := strings.Fields(string(r.read("../server/backup/archive/testdata/format-1.shares")))
	r.with(a, b, other[0]).refuses("another cluster", "list")
}

func TestReaderRefusesFiles(t *testing.T) {
	t.Parallel()
	r, _ := keptReader(t, 2)
	whole := r.read(r.path(keptBackup))
	end := len(whole)
	flipped := func(at int) []byte {
		file := bytes.Clone(whole)
		file[at] ^= 1
		return file
	}
	otherMAC := flipped(end - 9) // with a CRC that fits
	proof := otherMAC[end-40-int(binary.BigEndian.Uint32(whole[end-4:])) : end-8]
	binary.BigEndian.PutUint32(otherMAC[end-8:], crc32.Checksum(proof, crc32.MakeTable(crc32.Castagnoli)))
	release1 := t.TempDir()
	unpackKept(t, "testdata/release1/log.tar.gz", release1)
	for reason, files := range map[string][][]byte{
		"not a backup":    {nil, r.read(filepath.Join(release1, "data/raft/raft.db"))},
		"truncated":       {whole[:15], whole[:end/2], whole[:end-1]},
		"damaged":         {flipped(15), flipped(end / 2), flipped(end - 50), flipped(end - 5), flipped(end - 1)},
		"was altered":     {otherMAC},
		"wrapped backups": {r.read("../server/backup/archive/testdata/wrapped.backup")},
		"has level 1000":  {r.read("../server/backup/archive/testdata/level-1000.backup")},
	} {
		for _, file := range files {
			r.write(keptBackup, file)
			r.refuses(reason, "secret", "kv/shop")
		}
	}
	check(t, os.Remove(r.path(keptBackup)))
	r.refuses("No such file", "list")
}

func TestReaderRefusesRequests(t *testing.T) {
	t.Parallel()
	r, k := keptReader(t, 3)
	unknown := append([]byte{1, 1}, make([]byte, 120)...)
	for ciphertext, reason := range map[string]string{
		string(unknown):              "no material of key 00000000-",
		string(unknown[:113]):        "not a complete symmetric ciphertext",
		"\x01\x02" + string(unknown): "external key stores",
		"age-encryption.org/v1\n":    "unsupported",
		"vault:v1:" + base64.StdEncoding.EncodeToString(make([]byte, 150)): "unsupported",
	} {
		r.refuses(reason, "decrypt", r.write("ciphertext", []byte(ciphertext)))
	}
	r.refuses("each name only once", "decrypt", "ciphertext", "--context", "a=1", "--context", "a=2")
	r.refuses("no secret", "secret", "kv/none")
	r.refuses("no key", "key", "alias/none")
	for _, q := range k.Questions {
		if id, ok := strings.CutPrefix(q.Call, "GET /v1/keys/"); ok && bytes.Contains(q.Answer, []byte("_KEY_STORE")) {
			r.refuses("external key stores", "key", id)
			return
		}
	}
	t.Error("the release described no key in an external key store")
}

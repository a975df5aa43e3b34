package approver

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/sha256"
	"encoding/pem"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/hiddeco/sshsig"
	"golang.org/x/crypto/ssh"

	"github.com/lockstep-kms/lockstep/internal/testutil/need"
)

const namespace, statement = "lockstep-approval", "Decision: approve\n"

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// keygen runs ssh-keygen in a directory, with the statement as its input.
func keygen(t *testing.T, dir, args string) (string, error) {
	need.Program(t, "ssh-keygen")
	cmd := exec.Command("sh", "-c", "ssh-keygen "+args)
	cmd.Dir = dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
	cmd.Stdin = strings.NewReader(statement)
	out, err := cmd.Output()
	return string(out), err
}

func generate(t *testing.T, kind string) (dir, public string) {
	dir = t.TempDir()
	must(keygen(t, dir, "-q -N '' -f key -t "+kind))
	return dir, string(must(os.ReadFile(dir + "/key.pub")))
}

// check expects Verify and OpenSSH to accept a signature, and Verify to refuse its variations.
func check(t *testing.T, public, signature string) {
	t.Helper()
	keys := map[string]string{"ann": Format(must(ParseKey(public))), "bob": Format(fixedKey().PublicKey())}
	name, canonical, err := Verify(keys, namespace, []byte(statement), "junk\n"+signature)
	if name != "ann" || err != nil {
		t.Fatalf("got %q, %v", name, err)
	}
	dir := t.TempDir()
	must(0, os.WriteFile(dir+"/signers", []byte("ann "+public), 0o600))
	must(0, os.WriteFile(dir+"/signature", []byte(canonical), 0o600))
	if _, err := keygen(t, dir, "-Y verify -f signers -I ann -s signature -n "+namespace); err != nil {
		t.Errorf("OpenSSH refuses the canonical signature: %v", err)
	}
	refuses := func(what, namespace, statement, signature string) {
		if _, _, err := Verify(keys, namespace, []byte(statement), signature); err == nil {
			t.Errorf("accepted %s", what)
		}
	}
	altered := func(change func(*sshsig.Signature)) string {
		s := must(sshsig.Unarmor([]byte(signature)))
		change(s)
		return string(sshsig.Armor(s))
	}
	refuses("another statement", namespace, "Decision: reject\n", signature)
	refuses("another namespace", "git", statement, signature)
	for what, change := range map[string]func(*sshsig.Signature){
		"trailing bytes":   func(s *sshsig.Signature) { s.Signature.Rest = append(s.Signature.Rest, 0) },
		"SHA-1":            func(s *sshsig.Signature) { s.Signature.Format = ssh.KeyAlgoRSA },
		"another approver": func(s *sshsig.Signature) { s.PublicKey = fixedKey().PublicKey() },
	} {
		refuses(what, namespace, statement, altered(change))
	}
	delete(keys, "ann")
	refuses("a removed approver", namespace, statement, signature)
}

func TestKeysOfOpenSSH(t *testing.T) {
	for _, kind := range []string{"ed25519", "ecdsa -b 256", "ecdsa -b 384", "ecdsa -b 521", "rsa -b 2048"} {
		t.Run(kind, func(t *testing.T) {
			dir, public := generate(t, kind)
			check(t, public, must(keygen(t, dir, "-Y sign -f key -n "+namespace)))
		})
	}
}

// securityKey emulates a FIDO authenticator, as OpenSSH's PROTOCOL.u2f describes it.
type securityKey struct {
	ssh.Signer
	flags byte
}

func (k securityKey) PublicKey() ssh.PublicKey {
	inner := k.Signer.PublicKey()
	field := func(s string) []byte { return ssh.Marshal(struct{ S string }{s}) }
	return must(ssh.ParsePublicKey(slices.Concat(field("sk-"+inner.Type()+"@openssh.com"),
		inner.Marshal()[len(field(inner.Type())):], field("ssh:"))))
}

func (k securityKey) Sign(random io.Reader, data []byte) (*ssh.Signature, error) {
	application, message := sha256.Sum256([]byte("ssh:")), sha256.Sum256(data)
	flagsAndCounter := []byte{k.flags, 0, 0, 0, 7}
	s := must(k.Signer.Sign(random, slices.Concat(application[:], flagsAndCounter, message[:])))
	return &ssh.Signature{Format: k.PublicKey().Type(), Blob: s.Blob, Rest: flagsAndCounter}, nil
}

func fixedKey() ssh.Signer {
	return must(ssh.NewSignerFromKey(ed25519.NewKeyFromSeed(make([]byte, 32))))
}

func plainKeys() []ssh.Signer {
	p256 := must(ecdsa.ParseRawPrivateKey(elliptic.P256(), bytes.Repeat([]byte{1}, 32)))
	return []ssh.Signer{fixedKey(), must(ssh.NewSignerFromKey(p256))}
}

func sign(key ssh.Signer) *sshsig.Signature {
	return must(sshsig.Sign(strings.NewReader(statement), key, sshsig.HashSHA512, namespace))
}

func TestKeysOnAuthenticators(t *testing.T) {
	for _, inner := range plainKeys() {
		touched := securityKey{inner, 1}
		public := Format(touched.PublicKey())
		check(t, public, string(sshsig.Armor(sign(touched))))
		untouched := string(sshsig.Armor(sign(securityKey{inner, 0})))
		if _, _, err := Verify(map[string]string{"ann": public}, namespace, []byte(statement), untouched); err == nil {
			t.Error("accepted a signature without a touch")
		}
	}
}

func TestKeysThatAreRefused(t *testing.T) {
	_, short := generate(t, "rsa -b 1024")
	dir, public := generate(t, "ed25519")
	must(keygen(t, dir, "-s key -I ann key.pub"))
	for want, key := range map[string]string{
		"2,048 bits":     short,
		"private key":    string(must(os.ReadFile(dir + "/key"))),
		"not supported":  string(must(os.ReadFile(dir + "/key-cert.pub"))),
		"single":         public + public,
		"one line":       strings.TrimSpace(public) + strings.Repeat("x", MaxKeyBytes),
		"not an OpenSSH": "cert-authority " + public,
	} {
		if _, err := ParseKey(key); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestFIPSOnlyMode(t *testing.T) {
	cmd := exec.Command(os.Args[0], "-test.run=^(TestKeys|Fuzz)")
	cmd.Env = append(os.Environ(), "GODEBUG=fips140=only")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

func FuzzVerify(f *testing.F) {
	for _, inner := range plainKeys() {
		for _, key := range []ssh.Signer{inner, securityKey{inner, 1}} {
			f.Add(Format(key.PublicKey()), sign(key).Marshal())
		}
	}
	f.Fuzz(func(t *testing.T, public string, blob []byte) {
		keys := map[string]string{}
		if key, err := ParseKey(public); err == nil {
			if keys["ann"] = Format(key); Format(must(ParseKey(keys["ann"]))) != keys["ann"] {
				t.Fatal("the key's format is not canonical")
			}
		}
		armored := pem.EncodeToMemory(&pem.Block{Type: sshsig.PEMType, Bytes: blob})
		_, canonical, err := Verify(keys, namespace, []byte(statement), string(armored))
		if err != nil {
			return
		}
		if _, again, err := Verify(keys, namespace, []byte(statement), canonical); again != canonical {
			t.Fatalf("the signature's format is not canonical: %v", err)
		}
	})
}

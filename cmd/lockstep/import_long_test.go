//go:build long && unix

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/need"
)

const (
	// makeKeys makes one key of each spec, as SPEC.pem.
	makeKeys = `
openssl genpkey -quiet -algorithm RSA -out RSA_2048.pem
openssl genpkey -algorithm ED25519 -out ECC_NIST_EDWARDS25519.pem
for n in 256 384 521; do openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-$n -out ECC_NIST_P$n.pem; done
openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:secp256k1 -out ECC_SECG_P256K1.pem
head -c 32 /dev/urandom > SYMMETRIC_DEFAULT.pem
echo passphrase > pass; printf '#!/bin/sh\necho passphrase\n' > askpass; chmod +x askpass`

	// typePassphrase stands for a user who types the passphrase when a tool asks.
	typePassphrase = `
openssl() { case $1 in pkey|pkcs12) command openssl "$@" -passin pass:passphrase;; *) command openssl "$@";; esac; }
puttygen() { command puttygen "$@" --old-passphrase "$HOME/pass"; }
export SSH_ASKPASS="$HOME/askpass" SSH_ASKPASS_REQUIRE=force
`
	openSSH    = `cp $K "$F"; chmod 600 "$F"; ssh-keygen -q -p -N '' -f "$F"`
	ed25519SSH = `ssh-keygen -q -t ed25519 -N '' -f "$F"`
	selfSigned = `openssl req -x509 -key $K -subj /CN=a`
)

// Key files that the real tools wrote are read, or are refused with a command that imports them. Either way the cluster
// gets the same key, and the file stays as it was.
func TestImportOfRealKeyFiles(t *testing.T) {
	for _, tool := range []string{"openssl", "ssh-keygen", "puttygen", "xxd"} {
		need.Program(t, tool)
	}
	env, dir := serveService(t), t.TempDir()
	env["TMPDIR"], env["F"] = t.TempDir(), "my key's file"
	sh := func(t *testing.T, script string) string {
		t.Helper()
		out, err := shellCommand(t, env, dir, script).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
		return string(out)
	}
	sh(t, makeKeys)
	const read, advised = "", "to import it without changing the file, run: "
	const rsa, p256, ed = "RSA_2048", "ECC_NIST_P256", "ECC_NIST_EDWARDS25519"
	// Each script writes the file $F from the key $K. A script that makes a key of its own leaves its own.pub.
	for name, tt := range map[string]struct{ spec, script, says string }{
		"OpenSSH RSA":     {rsa, openSSH, read},
		"OpenSSH P-256":   {p256, openSSH, read},
		"OpenSSH P-384":   {"ECC_NIST_P384", openSSH, read},
		"OpenSSH P-521":   {"ECC_NIST_P521", openSSH, read},
		"OpenSSH Ed25519": {ed, ed25519SSH + `; cut -d' ' -f2 "$F.pub" | base64 -d | tail -c 32 > own.pub`, read},
		"RSA-PSS": {rsa, `openssl genpkey -quiet -algorithm RSA-PSS -pkeyopt rsa_pss_keygen_md:sha256 -out "$F"
			openssl pkey -in "$F" -pubout -outform DER | tail -c 270 > own.pub`, read},
		"PKCS 1 in DER":        {rsa, `openssl rsa -in $K -traditional -outform DER -out "$F"`, read},
		"base64 of DER":        {p256, `openssl pkey -in $K -outform DER | base64 > "$F"`, read},
		"after its public key": {p256, `openssl pkey -in $K -pubout | cat - $K > "$F"`, read},

		"OpenSSH, passphrase": {p256, openSSH + `; ssh-keygen -q -p -N passphrase -f "$F"`, advised},
		"encrypted PEM":       {ed, `openssl pkcs8 -topk8 -in $K -passout file:pass -out "$F"`, advised},
		"encrypted DER":       {rsa, `openssl pkcs8 -topk8 -in $K -passout file:pass -outform DER -out "$F"`, advised},
		"encrypted PKCS 1":    {rsa, `openssl rsa -in $K -traditional -aes256 -passout file:pass -out "$F"`, advised},
		"explicit, SEC 1":     {p256, `openssl ec -in $K -param_enc explicit -out "$F"`, advised},
		"explicit, PKCS 8":    {"ECC_SECG_P256K1", `openssl pkey -in $K -ec_param_enc explicit -out "$F"`, advised},
		"explicit, DER":       {p256, `openssl ec -in $K -param_enc explicit -outform DER -out "$F"`, advised},
		"PKCS 12": {rsa, selfSigned + ` | openssl pkcs12 -export -inkey $K -passout file:pass -out "$F"`,
			advised},
		"old PKCS 12": {rsa, selfSigned + ` | openssl pkcs12 -export -legacy -inkey $K -passout file:pass -out "$F"`,
			advised},
		"PuTTY": {rsa, openSSH + `; puttygen "$F" -o ppk; mv ppk "$F"`, advised},
		"PuTTY, passphrase": {ed, ed25519SSH + `; cut -d' ' -f2 "$F.pub" | base64 -d | tail -c 32 > own.pub
			puttygen "$F" -P --new-passphrase pass --ppk-param version=2 -o ppk; mv ppk "$F"`, advised},
		"ssh.com": {rsa, openSSH + `; puttygen "$F" -O private-sshcom -o com; mv com "$F"`, advised},
		"hex":     {"SYMMETRIC_DEFAULT", `xxd -p -c 32 $K > "$F"`, "--encoding hex"},
		"base64":  {"SYMMETRIC_DEFAULT", `base64 $K > "$F"`, "--encoding base64"},
		"newline": {"SYMMETRIC_DEFAULT", `echo | cat $K - > "$F"`, advised},

		"three primes": {rsa, `openssl genrsa -primes 3 -out "$F" 2048`, "RSA key with 3 primes"},
		"1024 bits":    {rsa, `openssl genrsa -out "$F" 1024`, "RSA key of 1024 bits"},
		"another spec": {rsa, `cp ECC_NIST_P256.pem "$F"`, "private key of key spec ECC_NIST_P256"},
		"no key":       {rsa, `cp SYMMETRIC_DEFAULT.pem "$F"`, "32 raw bytes, but RSA_2048 requires"},
		"brainpool":    {p256, `openssl ecparam -genkey -name brainpoolP256r1 -out "$F"`, "curve 1.3.36.3.3.2.8.1.1.7"},
		"X25519":       {ed, `openssl genpkey -algorithm X25519 -out "$F"`, "an X25519 key"},
		"cut DER":      {rsa, `openssl pkey -in $K -outform DER | head -c 500 > "$F"`, "truncated"},
		"SSH public":   {ed, ed25519SSH + `; mv "$F.pub" "$F"`, "the file without .pub"},
		"RFC 4716":     {ed, ed25519SSH + `; ssh-keygen -e -f "$F.pub" > "$F"`, "a public key"},
		"certificate":  {p256, selfSigned + ` -outform DER -out "$F"`, "a certificate but no private key"},
		"request":      {p256, `openssl req -new -key $K -subj /CN=a -out "$F"`, "CERTIFICATE REQUEST"},
	} {
		t.Run(name, func(t *testing.T) {
			env["K"] = tt.spec + ".pem"
			sh(t, `rm -f "$F" "$F.pub" own.pub; `+tt.script)
			usage := "SIGN_VERIFY"
			if tt.spec == "SYMMETRIC_DEFAULT" {
				usage = "ENCRYPT_DECRYPT"
			}
			key := strings.Fields(outputOf(t, env, "", "key", "create", "--origin", "EXTERNAL", "--key-spec", tt.spec,
				"--key-usage", usage))[2]
			before := contentOf(t, dir)
			importFile := func(file string) (int, string, string) {
				return lockstep(t, env, "", "key", "import", key, "--material", filepath.Join(dir, file),
					"--wrapping-key-spec", "RSA_2048")
			}
			code, _, stderr := importFile(env["F"])
			if (code == 0) != (tt.says == read) || !strings.Contains(stderr, tt.says) {
				t.Fatalf("%d %s", code, stderr)
			}
			if _, advice, ok := strings.Cut(stderr, advised); ok {
				if sh(t, typePassphrase+advice); !strings.Contains(advice, "--wrapping-key-spec=RSA_2048") {
					t.Errorf("a flag was lost: %s", advice)
				}
			} else if tt.says != read {
				return
			}
			if contentOf(t, dir) != before || contentOf(t, env["TMPDIR"]) != "" {
				t.Error("a file was changed or left behind")
			}
			if tt.spec == "SYMMETRIC_DEFAULT" { // A second import succeeds only with the same material.
				if code, _, stderr := importFile(env["K"]); code != 0 {
					t.Error(stderr)
				}
				return
			}
			want, err := os.ReadFile(filepath.Join(dir, "own.pub"))
			if err != nil {
				want = []byte(sh(t, "openssl pkey -in $K -pubout -outform DER"))
			}
			got := outputOf(t, env, "", "key", "public-key", key, "--format", "der")
			if len(want) < 32 || !strings.HasSuffix(got, string(want)) {
				t.Error("the cluster has another key")
			}
		})
	}
}

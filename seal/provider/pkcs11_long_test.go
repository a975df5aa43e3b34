//go:build long && linux

package provider

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/seal/tpm/tpmtest"
)

const softHSM = "/usr/lib/softhsm/libsofthsm2.so"

// countingTool stands before pkcs11-tool. It counts logins, and runs a test's hooks.
const countingTool = `#!/bin/sh
case $* in *123456*) echo the PIN is an argument >&2; exit 1 ;; *--login*) echo >>logins; . ./login ;; esac
. ./always
exec /usr/bin/pkcs11-tool "$@"
`

// TestPKCS11Program runs the shipped program against SoftHSM. Each case changes a working setup, starts a node twice,
// and counts the logins.
func TestPKCS11Program(t *testing.T) {
	for _, file := range []string{softHSM, "/usr/bin/pkcs11-tool"} {
		if _, err := os.Stat(file); err != nil {
			need.Missing(t, "%v", err)
		}
	}
	shell := func(t *testing.T, dir, commands string) {
		t.Helper()
		cmd := exec.Command("bash", "-ec", `umask 077; export SOFTHSM2_CONF=$PWD/softhsm.conf
			token() { softhsm2-util --init-token --free --label $1 --pin 123456 --so-pin 12345678; }
			key() { pkcs11-tool --module `+softHSM+` --token-label lockstep -l -p 123456 -k --key-type $1 --id $2; }
			remove() { pkcs11-tool --module `+softHSM+` --token-label lockstep -l -p 123456 -b --type $1 --id 01; }
			hide() { echo 'case $* in *--login* | *-slots) ;; *) exit '$1' ;; esac' >always; }
			ids() { echo 'case $* in *-objects*) printf "  ID:         %b\n" '"'$1' '$1'; exit ;; esac" >always; }
			setting() { echo PKCS11_$1 >>settings; }
			`+commands)
		cmd.Dir = dir
		if said, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, said)
		}
	}
	working := t.TempDir()
	writeProgram(t, working+"/pkcs11-tool", countingTool)
	writeProgram(t, working+"/unseal-pkcs11", contentOf("../../deploy/unseal-pkcs11"))
	shell(t, working, `mkdir tokens; echo directories.tokendir = tokens >softhsm.conf; token lockstep; key rsa:2048 01
		for s in MODULE=`+softHSM+` TOKEN=lockstep KEY_ID=01 HASH=sha1 PIN_FILE=pin; do setting $s; done
		echo SOFTHSM2_CONF=softhsm.conf >>settings; echo 123456 >pin; touch login always`)
	setUp := func(t *testing.T, change string) string {
		_, dir := script(t, "PATH=$DIR:$PATH PKCS11_CONFIG=settings exec ./unseal-pkcs11 $1")
		shell(t, dir, "cp -a '"+working+"'/* .; "+change)
		return dir
	}
	name, ciphertext, err := started(t, setUp(t, "hide 0")).Encrypt(t.Context(), someCluster, []byte(someKey))
	noError(t, err)

	for _, c := range []struct {
		name, change, want string
		logins             int // 1 means that the node has stopped
	}{
		{"unchanged", "", "", 4},
		{"saved on Windows", `sed -i '1s/^/\xef\xbb\xbf/; s/$/\r/' pin settings`, "", 4},
		{"written as in a shell", `echo 'export PKCS11_KEY_ID = "0x01" # the key' >>settings`, "", 4},
		{"a hash that the token lacks", "setting HASH=sha256", "PKCS11_HASH", 4},
		{"blank lines", `printf ' \n123456\n \n' >pin`, "", 4},
		{"the token goes before the login", `echo 'set -- "$@" --slot 99' >login`, "CKR_SLOT_ID_INVALID", 2},
		{"remarks on standard output", "echo echo remark >always", "", 4},
		{"no keys before a login", "hide 0", "", 6},
		{"an error before a login", "hide 1", "", 6},
		{"hidden keys and a wrong PIN", "hide 0; echo 654321 >pin", "CKR_PIN_INCORRECT", 1},
		{"two hidden keys alike", "hide 0; key rsa:2048 01", "2 keys have", 2},
		{"missing private key", "remove privkey", "the PIN is right", 4},
		{"unknown words in the login", "echo 'echo no >&2; exit 1' >login", "perhaps after a wrong PIN", 1},
		{"a PIN that is in the message", "echo _ >pin", "refused the login", 1},
		{"short ids of OpenSC 0.27", "ids '258 (0x01:02)'; setting KEY_ID=0102", "2 keys have", 0},
		{"folded ids of OpenSC 0.27", `ids '01:02\n              03'; setting KEY_ID=010203`, "2 keys have", 0},
		{"wrong PIN", "echo 654321 >pin", "CKR_PIN_INCORRECT", 1},
		{"killed in the login", "echo kill -9 0 >login", "interrupted", 1},
		{"the library crashes", "echo 'kill -9 $$' >login", "status 137", 1},
		{"last try", `echo '[ $3 != --list-token-slots ] ||
			{ /usr/bin/pkcs11-tool "$@" | sed "s/rng/final user PIN try/"; exit; }' >always`, "one try left", 0},
		{"no room for the stop file", "ln -s /bin/false sync", "was not tried", 0},
		{"empty PIN", ": >pin", "only the PIN", 0},
		{"PIN with a blank", "echo '123456 ' >pin", "only the PIN", 0},
		{"two PINs", "echo 654321 >>pin", "only the PIN", 0},
		{"PIN in UTF-16", "echo 123456 | iconv -t UTF-16 >pin", "UTF-8", 0},
		{"readable PIN", "chmod 644 pin", "chmod 640", 0},
		{"writable settings", "chmod 660 settings", "chmod 640", 0},
		{"mistyped setting", "setting PINFILE=pin", "line 7", 0},
		{"missing token", "rm -r tokens/*", "present: none", 0},
		{"part of a label", "setting TOKEN=lock", "present: 'lockstep'", 0},
		{"two tokens alike", "token lockstep", "2 tokens", 0},
		{"missing key", "setting KEY_ID=02", "no RSA public key", 4},
		{"two keys alike", "key rsa:2048 01", "2 keys have the id 01", 0},
		{"two keys with another id", "key rsa:2048 0101; key rsa:2048 0101", "", 4},
		{"missing library", "setting MODULE=/none.so", "does not exist", 0},
		{"weak key", "key rsa:1024 02; setting KEY_ID=02", "2048 bits", 0},
		{"replaced key", "key rsa:2048 02; setting KEY_ID=02", ErrOtherKey.Error(), 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := setUp(t, c.change)
			for range 2 {
				key, err := started(t, dir).Decrypt(t.Context(), someCluster, name, ciphertext)
				if c.want != "" {
					wantError(t, err, c.want)
				} else if string(key) != someKey {
					t.Fatal(err)
				}
				if errors.Is(err, ErrStopped) != (c.logins == 1) {
					t.Errorf("it stops when it should not, or the reverse: %v", err)
				}
			}
			if got := strings.Count(contentOf(dir+"/logins"), "\n"); got != c.logins {
				t.Errorf("%d logins, want %d", got, c.logins)
			}
		})
	}
}

// SoftHSM lacks OAEP with SHA-256, which is the program's default. The token of a TPM has it.
func TestPKCS11ProgramWithTheDefaultHash(t *testing.T) {
	modules, _ := filepath.Glob("/usr/lib/*/pkcs11/libtpm2_pkcs11.so")
	if len(modules) == 0 {
		need.Missing(t, "libtpm2-pkcs11-1 is not installed")
	}
	_, dir := script(t, "PKCS11_CONFIG=settings exec ./unseal-pkcs11 $1")
	writeProgram(t, dir+"/unseal-pkcs11", contentOf("../../deploy/unseal-pkcs11"))
	cmd := exec.Command("bash", "-ec", `umask 077; echo 123456 >pin
		printf '%s\n' PKCS11_{MODULE=$0,TOKEN=lockstep,KEY_ID=01,PIN_FILE=pin} TPM2_PKCS11_{STORE=.,BACKEND=esysdb} \
			TPM2_PKCS11_TCTI=swtpm:path=$1 >settings
		set -a; . ./settings
		pkcs11-tool --module $0 --init-token --label lockstep --so-pin 12345678
		pkcs11-tool --module $0 --init-pin --login --so-pin 12345678 --new-pin 123456
		pkcs11-tool --module $0 --login --pin 123456 --keypairgen --key-type rsa:2048 --usage-decrypt --id 01`,
		modules[0], tpmtest.Start(t).Path)
	cmd.Dir = dir
	if said, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, said)
	}
	name, ciphertext, err := started(t, dir).Encrypt(t.Context(), someCluster, []byte(someKey))
	noError(t, err)
	if key, err := started(t, dir).Decrypt(t.Context(), someCluster, name, ciphertext); string(key) != someKey {
		t.Fatal(err)
	}
}

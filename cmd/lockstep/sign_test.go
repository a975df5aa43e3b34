package main

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/manual"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
)

// runSigning runs a script in a directory with build.tar. In it, 'fails TEXT ARGS...' expects an error with that text.
func runSigning(t *testing.T, script string) {
	t.Parallel()
	for _, program := range []string{"openssl", "tar"} {
		need.Program(t, program)
	}
	script = `set -x; seq 700000 > numbers; tar cf build.tar numbers; { cat build.tar; echo; } > other.tar
fails() { text=$1; shift; if lockstep "$@" 2> err; then exit 1; fi; cat err; grep -q -e "$text" err; }
create() { lockstep key create --key-spec $1 --key-usage ${2:-SIGN_VERIFY} --alias alias/$1 > /dev/null; }
` + script
	if out, err := shellCommand(t, serveService(t), t.TempDir(), script).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestSigningPage(t *testing.T) {
	block := manual.Blocks(t, "../../docs/reference/keys.md", "Key types")[0]
	sign := strings.TrimPrefix(strings.Split(block, "\n")[2], "lockstep ")
	runSigning(t, block+`
fails overwrite sign alias/release --in build.tar --out ./build.tar
fails 'omit --message-type' sign alias/release --in build.tar --message-type DIGEST
for size in 4096 4097; do
  head -c $size numbers > part; lockstep sign alias/release --raw < part > sig
  openssl dgst -sha256 -verify release.pem -signature sig part
done
lockstep key disable alias/release; cp build.sig good.sig
fails disabled `+sign+`; cmp build.sig good.sig; rm build.sig
fails disabled `+sign+`; test ! -e build.sig`)
}

func TestSigningLargeInputAgreesWithOpenSSL(t *testing.T) {
	runSigning(t, `check() {
  key=alias/$1 algorithm=$2; shift 2
  lockstep key public-key $key --out pem
  cat build.tar | lockstep sign $key --algorithm $algorithm --raw > sig
  openssl dgst -sha${algorithm##*_} -verify pem -signature sig "$@" build.tar; rm pem
  lockstep verify $key --algorithm $algorithm --raw --signature sig --in build.tar
  fails 'not valid' verify $key --algorithm $algorithm --raw --signature sig --in other.tar
}
for spec in RSA_2048 ECC_NIST_P384 ECC_NIST_P521 ECC_SECG_P256K1; do create $spec; done
check ECC_SECG_P256K1 ECDSA_SHA_256; check ECC_NIST_P384 ECDSA_SHA_384; check ECC_NIST_P521 ECDSA_SHA_512
for bits in 256 384 512; do
  check RSA_2048 RSASSA_PKCS1_V1_5_SHA_$bits
  check RSA_2048 RSASSA_PSS_SHA_$bits -sigopt rsa_padding_mode:pss
done`)
}

// The library verifies the whole message, so it checks the command's mu independently.
func TestSigningLargeInputWithMLDSA(t *testing.T) {
	runSigning(t, `for spec in ML_DSA_44 ML_DSA_65 ML_DSA_87; do
  create $spec; lockstep sign alias/$spec --in build.tar --out sig
  lockstep verify alias/$spec --signature sig < build.tar
  fails 'not valid' verify alias/$spec --signature sig --in other.tar
done
fails 'omit --dry-run' verify alias/$spec --signature sig --in build.tar --dry-run`)
}

func TestSigningRemediesWork(t *testing.T) {
	runSigning(t, `cp build.tar FILE; digest='openssl dgst -sha512 -binary FILE'
create ECC_NIST_EDWARDS25519; create HMAC_256 GENERATE_VERIFY_MAC
for algorithm in ED25519_SHA_512 ED25519_PH_SHA_512; do
  key="alias/ECC_NIST_EDWARDS25519 --algorithm $algorithm"
  fails "$digest" sign $key --in FILE; flags=$(grep -o -e '--message-type DIGEST' err || true)
  $digest | lockstep sign $key $flags > sig
  fails "$digest" verify $key --signature sig --in FILE
  $digest | lockstep verify $key $flags --signature sig
done
head -c 4097 FILE | fails "$digest" generate-mac alias/HMAC_256
$digest | lockstep generate-mac alias/HMAC_256 > mac
fails "$digest" verify-mac alias/HMAC_256 --mac mac --in FILE
$digest | lockstep verify-mac alias/HMAC_256 --mac mac`)
}

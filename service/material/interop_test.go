package material

import (
	"bytes"
	"crypto/sha3"
	"encoding/asn1"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cloudflare/circl/kem"
	"github.com/cloudflare/circl/kem/mlkem/mlkem1024"
	"github.com/cloudflare/circl/kem/mlkem/mlkem512"
	"github.com/cloudflare/circl/kem/mlkem/mlkem768"
	"github.com/cloudflare/circl/sign"
	"github.com/cloudflare/circl/sign/mldsa/mldsa44"
	"github.com/cloudflare/circl/sign/mldsa/mldsa65"
	"github.com/cloudflare/circl/sign/mldsa/mldsa87"

	"github.com/lockstep-kms/lockstep/kms"
)

// These tests exchange boundary inputs with a second implementation, and let it make the malformed inputs that need a
// private key.

func boundaryBytes(size int) [][]byte {
	return [][]byte{make([]byte, size), bytes.Repeat([]byte{0xff}, size), sha3.SumSHAKE256(testMessage, size)}
}

func rawPublicKey(k *Key) []byte {
	var spki subjectPublicKeyInfo
	checked(asn1.Unmarshal(checked(k.PublicKey()), &spki))
	return spki.PublicKey.Bytes
}

func TestCirclMLDSA(t *testing.T) {
	for spec, circl := range map[kms.KeySpec]sign.Scheme{
		kms.MLDSA44: mldsa44.Scheme(), kms.MLDSA65: mldsa65.Scheme(), kms.MLDSA87: mldsa87.Scheme(),
	} {
		const a = kms.MLDSASHAKE256
		for _, seed := range boundaryBytes(mldsaSeedSize) {
			k := opened(t, spec, seed)
			public := checked(circl.UnmarshalBinaryPublicKey(rawPublicKey(k)))
			_, private := circl.DeriveKey(seed)
			for _, size := range []int{0, 1, muSize, 4096} {
				message := make([]byte, size)
				if !circl.Verify(public, message, checked(k.Sign(a, kms.MessageRaw, message)), nil) {
					t.Errorf("%s, seed %x: circl rejects the signature of %d bytes", spec, seed, size)
				}
				if err := k.Verify(a, kms.MessageRaw, message, circl.Sign(private, message, nil)); err != nil {
					t.Errorf("%s, seed %x: circl's signature of %d bytes: %v", spec, seed, size, err)
				}
			}
			verifiesOnly(t, k, a, circl.Sign(private, testMessage, nil), map[string][]byte{
				"a context": circl.Sign(private, testMessage, &sign.SignatureOpts{Context: "c"})})
		}
	}
}

// Lockstep's ML-KEM-512 is circl's, so for that spec this tests only the adapter. Its golden vectors are independent.
func TestCirclMLKEM(t *testing.T) {
	for spec, circl := range map[kms.KeySpec]kem.Scheme{
		kms.MLKEM512: mlkem512.Scheme(), kms.MLKEM768: mlkem768.Scheme(), kms.MLKEM1024: mlkem1024.Scheme(),
	} {
		for _, seed := range boundaryBytes(mlkemSeedSize) {
			k := opened(t, spec, seed)
			_, private := circl.DeriveKeyPair(seed)
			secret, ours, err := k.Encapsulate()
			if err != nil || !bytes.Equal(checked(circl.Decapsulate(private, ours)), secret) {
				t.Errorf("%s, seed %x: circl finds another secret, error %v", spec, seed, err)
			}
			theirs, secret, err := circl.Encapsulate(checked(circl.UnmarshalBinaryPublicKey(rawPublicKey(k))))
			if err != nil || !bytes.Equal(checked(k.Decapsulate(theirs)), secret) {
				t.Fatalf("%s, seed %x: circl sent another secret, error %v", spec, seed, err)
			}
			// Both must derive the same substitute secret from an invalid ciphertext.
			for _, c := range append(boundaryBytes(len(theirs)), flipLastBit(theirs), withByte(theirs, 0, ^theirs[0])) {
				got := checked(k.Decapsulate(c))
				if bytes.Equal(got, secret) || !bytes.Equal(got, checked(circl.Decapsulate(private, c))) {
					t.Errorf("%s, seed %x: %x gives %x", spec, seed, c, got)
				}
			}
		}
	}
}

// The lengths lie around the hashes' block sizes. HMAC hashes a key that is longer than a block.
func TestOpenSSLMacs(t *testing.T) {
	t.Parallel()
	o := newOpenSSL(t)
	sizes := []int{0, 1, 55, 56, 64, 111, 112, 128, 4096}
	var files []string
	for _, size := range sizes {
		files = append(files, o.file(fmt.Sprint(size), make([]byte, size)))
	}
	for _, spec := range []kms.KeySpec{kms.HMAC224, kms.HMAC256, kms.HMAC384, kms.HMAC512} {
		info, _ := spec.Spec()
		for _, keySize := range []int{macSize(spec), 64, 65, maxMacKey} {
			key := randomBytes(keySize)
			k, a := opened(t, spec, key), info.Mac[0]
			macs := o.run(append([]string{"dgst", "-sha" + strings.TrimPrefix(string(spec), "HMAC_"), "-binary",
				"-mac", "HMAC", "-macopt", "hexkey:" + hex.EncodeToString(key)}, files...)...)
			for i, size := range sizes {
				what := fmt.Sprintf("%s, key of %d bytes, message of %d", spec, keySize, size)
				message, mac := make([]byte, size), macs[i*macSize(spec):][:macSize(spec)]
				if !bytes.Equal(checked(k.Mac(a, message)), mac) || k.VerifyMac(a, message, mac) != nil {
					t.Errorf("%s: openssl computes another MAC", what)
				}
				for at := range mac {
					wantCode(t, what, k.VerifyMac(a, message, mac[:at]), kms.CodeInvalidMac)
					wantCode(t, what, k.VerifyMac(a, message, withByte(mac, at, mac[at]^1)), kms.CodeInvalidMac)
				}
			}
		}
	}
}

// A caller can pass any digest, including zero and numbers beyond the order of the curve.
func TestOpenSSLBoundaryDigests(t *testing.T) {
	t.Parallel()
	o := newOpenSSL(t)
	for _, spec := range append(nistSpecs, kms.ECCSECGP256K1) {
		info, _ := spec.Spec()
		k, a, private := fixedKey(t, spec), info.Signing[0], o.file("private.der", fixedMaterial(t)[spec])
		size := signingHash(a).Size()
		for _, digest := range append(boundaryBytes(size), curveOrder(spec).Bytes()[:size]) {
			command := []string{"pkeyutl", "-inkey", private, "-keyform", "DER", "-in", o.file("digest", digest)}
			ours := o.file("ours", checked(k.Sign(a, kms.MessageDigest, digest)))
			o.run(append(command, "-verify", "-sigfile", ours)...)
			if err := k.Verify(a, kms.MessageDigest, digest, o.run(append(command, "-sign")...)); err != nil {
				t.Errorf("%s, digest %x: %v", spec, digest, err)
			}
		}
	}
}

// RSA without padding exposes the padded block, in which one byte of each part is then changed.
func TestOpenSSLMalformedRSAPadding(t *testing.T) {
	t.Parallel()
	o, k := newOpenSSL(t), fixedKey(t, kms.RSA2048)
	private := o.file("private.der", fixedMaterial(t)[kms.RSA2048])
	raw := func(operation string, in []byte) []byte {
		return o.run("pkeyutl", operation, "-inkey", private, "-keyform", "DER", "-in", o.file("in", in),
			"-pkeyopt", "rsa_padding_mode:none")
	}
	for a, parts := range map[kms.SigningAlgorithm]map[string]int{
		kms.RSASSAPKCS1SHA256: {"first byte": 0, "block type": 1, "padding": 100, "separator": 204},
		kms.RSASSAPSSSHA256:   {"padding": 100, "separator": 190, "salt": 191, "hash": 223, "trailer": 255},
	} {
		block := raw("-encrypt", checked(k.Sign(a, kms.MessageRaw, testMessage)))
		invalid := map[string][]byte{}
		for part, at := range parts {
			invalid[part] = raw("-decrypt", withByte(block, at, block[at]^3))
		}
		verifiesOnly(t, k, a, raw("-decrypt", block), invalid)
	}
	for _, a := range []kms.EncryptionAlgorithm{kms.RSAESOAEPSHA1, kms.RSAESOAEPSHA256} {
		block := raw("-decrypt", checked(k.EncryptOAEP(a, testMessage)))
		checked(k.DecryptOAEP(a, raw("-encrypt", block)))
		for part, at := range map[string]int{"first byte": 0, "seed": 1, "data": 100} {
			_, err := k.DecryptOAEP(a, raw("-encrypt", withByte(block, at, block[at]^1)))
			wantError(t, string(a)+": "+part, err, errInvalidOAEP().Error())
		}
	}
}

// AES-KWP is AES-KW with a constant and the length as its initial value, so openssl can wrap with any such header.
func TestOpenSSLMalformedKeyWrap(t *testing.T) {
	t.Parallel()
	o, private, kek := newOpenSSL(t), goldenImports(t)[0].Private, randomBytes(kekSize)
	wrappedKEK := oaep(t, wrappingKey(t, private), kms.WrapRSAAESSHA256, kek)
	for _, c := range []struct {
		what, header string
		filled       int // the nonzero bytes among the 24 that are wrapped
		valid        bool
	}{
		{"no padding", "A65959A600000018", 24, true},
		{"the most padding", "A65959A600000011", 17, true},
		{"a whole block of padding", "A65959A600000010", 16, false},
		{"nonzero padding", "A65959A600000011", 18, false},
		{"a length beyond the data", "A65959A600000019", 24, false},
		{"no length", "A65959A600000000", 0, false},
		{"the largest length", "A65959A6FFFFFFFF", 24, false},
		{"another constant", "A65959A700000018", 24, false},
		{"plain AES-KW", "A6A6A6A6A6A6A6A6", 24, false},
	} {
		plain := bytes.Repeat([]byte{7}, c.filled)
		wrapped := o.run("enc", "-id-aes256-wrap", "-K", hex.EncodeToString(kek), "-iv", c.header,
			"-in", o.file("padded", slices.Concat(plain, make([]byte, 24-c.filled))))
		got, err := Unwrap(kms.WrapRSAAESSHA256, private, slices.Concat(wrappedKEK, wrapped))
		if !c.valid {
			wantError(t, c.what, err, errInvalidWrapped().Error())
		} else if err != nil || !bytes.Equal(got, plain) {
			t.Errorf("%s: %x, error %v", c.what, []byte(got), err)
		}
	}
	_, err := Unwrap(kms.WrapRSAAESSHA256, private, slices.Concat(wrappedKEK, wrapRFC5649(t, kek, make([]byte, 8))))
	wantError(t, "a single block", err, errInvalidWrapped().Error())
}

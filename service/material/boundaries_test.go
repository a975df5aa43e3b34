package material

import (
	"bytes"
	"crypto/rsa"
	"encoding/asn1"
	"fmt"
	"math/big"
	"slices"
	"testing"

	"github.com/decred/dcrd/dcrec/secp256k1/v4"

	"github.com/lockstep-kms/lockstep/kms"
)

// These tests begin with a valid input and break one rule of its encoding, or move one number to the end of its range.

var (
	nistSpecs   = []kms.KeySpec{kms.ECCNISTP256, kms.ECCNISTP384, kms.ECCNISTP521}
	rsaSpecs    = []kms.KeySpec{kms.RSA2048, kms.RSA3072, kms.RSA4096}
	testMessage = []byte("a message")
)

// checked returns the result of a step that prepares a test's input.
func checked[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func plus(a, b *big.Int) *big.Int  { return new(big.Int).Add(a, b) }
func minus(a, b *big.Int) *big.Int { return new(big.Int).Sub(a, b) }

func withByte(b []byte, at int, value byte) []byte {
	return slices.Concat(b[:at], []byte{value}, b[at+1:])
}

func derValue(tag int, content ...[]byte) []byte {
	return checked(asn1.Marshal(
		asn1.RawValue{Tag: tag, IsCompound: tag >= asn1.TagSequence, Bytes: slices.Concat(content...)}))
}

// verifiesOnly checks that a key accepts one signature of testMessage, and rejects the others.
func verifiesOnly(t *testing.T, k *Key, a kms.SigningAlgorithm, valid []byte, invalid map[string][]byte) {
	t.Helper()
	if err := k.Verify(a, kms.MessageRaw, testMessage, valid); err != nil {
		t.Errorf("%s, %s: %v", k.spec, a, err)
	}
	for what, signature := range invalid {
		wantError(t, fmt.Sprintf("%s, %s: %s", k.spec, a, what), k.Verify(a, kms.MessageRaw, testMessage, signature),
			errSignature().Error())
	}
}

func curveOrder(spec kms.KeySpec) *big.Int {
	if spec == kms.ECCSECGP256K1 {
		return secp256k1.Params().N
	}
	curve, _ := nistCurve(spec)
	return curve.Params().N
}

func TestMalformedECDSASignatures(t *testing.T) {
	for _, spec := range append(nistSpecs, kms.ECCSECGP256K1) {
		info, _ := spec.Spec()
		k, a, n := fixedKey(t, spec), info.Signing[0], curveOrder(spec)
		var v struct{ R, S *big.Int }
		checked(asn1.Unmarshal(checked(k.Sign(a, kms.MessageRaw, testMessage)), &v))
		encode := func(numbers ...*big.Int) []byte { return checked(asn1.Marshal(numbers)) }
		r, s := checked(asn1.Marshal(v.R)), checked(asn1.Marshal(v.S))
		valid, zero, one := encode(v.R, v.S), new(big.Int), big.NewInt(1)
		invalid := map[string][]byte{
			"no numbers":        encode(),
			"one number":        encode(v.R),
			"three numbers":     encode(v.R, v.S, zero),
			"swapped":           encode(v.S, v.R),
			"r plus the order":  encode(plus(v.R, n), v.S),
			"s plus the order":  encode(v.R, plus(v.S, n)),
			"negative r":        encode(minus(zero, v.R), v.S),
			"negative s":        encode(v.R, minus(zero, v.S)),
			"without DER":       slices.Concat(v.R.Bytes(), v.S.Bytes()),
			"a set":             derValue(asn1.TagSet, r, s),
			"nested":            derValue(asn1.TagSequence, valid),
			"r as a string":     derValue(asn1.TagSequence, withByte(r, 0, asn1.TagOctetString), s),
			"empty r":           derValue(asn1.TagSequence, derValue(asn1.TagInteger), s),
			"padded r":          derValue(asn1.TagSequence, derValue(asn1.TagInteger, []byte{0}, r[2:]), s),
			"padded s":          derValue(asn1.TagSequence, r, derValue(asn1.TagInteger, []byte{0}, s[2:])),
			"padded length":     slices.Concat([]byte{0x30, 0x82, 0, byte(len(r) + len(s))}, r, s),
			"indefinite length": slices.Concat([]byte{0x30, 0x80}, r, s, []byte{0, 0}),
			"huge length":       slices.Concat([]byte{0x30, 0x84, 0xff, 0xff, 0xff, 0xff}, r, s),
		}
		for _, edge := range []*big.Int{zero, one, minus(n, one), n} {
			invalid[fmt.Sprint("r is ", edge)] = encode(edge, v.S)
			invalid[fmt.Sprint("s is ", edge)] = encode(v.R, edge)
			invalid[fmt.Sprint("both are ", edge)] = encode(edge, edge)
		}
		for size := range valid {
			invalid[fmt.Sprint("cut to ", size)] = valid[:size]
		}
		verifiesOnly(t, k, a, valid, invalid)
		verifiesOnly(t, k, a, encode(v.R, minus(n, v.S)), nil)
	}
}

func TestMalformedEd25519Signatures(t *testing.T) {
	reversed := func(b []byte) []byte {
		b = bytes.Clone(b)
		slices.Reverse(b)
		return b
	}
	order, _ := new(big.Int).SetString("1000000000000000000000000000000014def9dea2f79cd65812631a5cf5d3ed", 16)
	k := fixedKey(t, kms.ECCNISTEdwards25519)
	valid := checked(k.Sign(kms.Ed25519SHA512, kms.MessageRaw, testMessage))
	withS := func(s *big.Int) []byte { return slices.Concat(valid[:32], reversed(s.FillBytes(make([]byte, 32)))) }
	s := new(big.Int).SetBytes(reversed(valid[32:]))
	verifiesOnly(t, k, kms.Ed25519SHA512, withS(s), map[string][]byte{
		"S is zero":            withS(new(big.Int)),
		"S is the order":       withS(order),
		"S plus the order":     withS(plus(s, order)),
		"negated S":            withS(minus(order, s)),
		"the top bit of S":     withByte(valid, 63, valid[63]|0x80),
		"negated R":            withByte(valid, 31, valid[31]^0x80),
		"R beyond the field":   slices.Concat(bytes.Repeat([]byte{0xff}, 32), valid[32:]),
		"neutral R and zero S": withByte(make([]byte, 64), 0, 1),
		"only R":               valid[:32],
	})
}

// rsaBoundaries returns invalid variants of an RSA signature or ciphertext.
func rsaBoundaries(k *Key, valid []byte) map[string][]byte {
	n := k.private.(*rsaKey).key.N
	return map[string][]byte{
		"zero":                 make([]byte, len(valid)),
		"one":                  flipLastBit(make([]byte, len(valid))),
		"the modulus less one": flipLastBit(n.Bytes()),
		"the modulus":          n.Bytes(),
		"plus the modulus":     plus(new(big.Int).SetBytes(valid), n).Bytes(),
		"a leading zero":       slices.Concat([]byte{0}, valid),
		"a byte less":          valid[1:],
	}
}

func TestMalformedRSASignatures(t *testing.T) {
	t.Parallel()
	for _, spec := range rsaSpecs {
		info, _ := spec.Spec()
		k := fixedKey(t, spec)
		signatures := map[kms.SigningAlgorithm][]byte{}
		for _, a := range info.Signing {
			signatures[a] = checked(k.Sign(a, kms.MessageRaw, testMessage))
		}
		for a, valid := range signatures {
			invalid := rsaBoundaries(k, valid)
			for other, signature := range signatures {
				if other != a {
					invalid[string(other)] = signature
				}
			}
			verifiesOnly(t, k, a, valid, invalid)
		}
	}
}

func TestMalformedDigestInfo(t *testing.T) {
	k := fixedKey(t, kms.RSA2048)
	sign := func(parts ...[]byte) []byte { // Without a hash, the library pads and signs exactly these bytes.
		return checked(rsa.SignPKCS1v15(nil, k.private.(*rsaKey).key, 0, slices.Concat(parts...)))
	}
	sequence := func(parts ...[]byte) []byte { return derValue(asn1.TagSequence, parts...) }
	for i, a := range []kms.SigningAlgorithm{kms.RSASSAPKCS1SHA256, kms.RSASSAPKCS1SHA384, kms.RSASSAPKCS1SHA512} {
		oid, null := checked(asn1.Marshal(nistAlgorithm(2, i+1).Algorithm)), asn1.NullBytes
		hash, digest := sequence(oid, null), derValue(asn1.TagOctetString, sum(a, testMessage))
		valid := sequence(hash, digest)
		verifiesOnly(t, k, a, sign(valid), map[string][]byte{
			"only the digest":  sign(digest[2:]),
			"no parameters":    sign(sequence(sequence(oid), digest)),
			"other parameters": sign(sequence(sequence(oid, digest), digest)),
			"another hash":     sign(sequence(sequence(flipLastBit(oid), null), digest)),
			"a short digest":   sign(sequence(hash, derValue(asn1.TagOctetString, digest[2:18]))),
			"a third element":  sign(sequence(hash, digest, null)),
			"trailing data":    sign(valid, null),
			"a padded length":  sign([]byte{0x30, 0x81}, valid[1:]),
		})
	}
}

func TestOAEPBoundaries(t *testing.T) {
	t.Parallel()
	for _, spec := range rsaSpecs {
		k := fixedKey(t, spec)
		for _, a := range []kms.EncryptionAlgorithm{kms.RSAESOAEPSHA1, kms.RSAESOAEPSHA256} {
			likePadding := []byte{0, 0, 1, 0}
			valid := checked(k.EncryptOAEP(a, likePadding))
			if got, err := k.DecryptOAEP(a, valid); err != nil || !bytes.Equal(got, likePadding) {
				t.Errorf("%s, %s: %x, error %v", spec, a, got, err)
			}
			for what, ciphertext := range rsaBoundaries(k, valid) {
				_, err := k.DecryptOAEP(a, ciphertext)
				wantError(t, fmt.Sprintf("%s, %s: %s", spec, a, what), err, errInvalidOAEP().Error())
			}
		}
	}
}

// With the private keys 1 and n-1, the shared secret is the peer's own x coordinate.
func TestECDHBoundaries(t *testing.T) {
	for _, spec := range nistSpecs {
		curve, oid := nistCurve(spec)
		keyOf := func(scalar *big.Int) *Key { return opened(t, spec, checked(encodeEC(oid, scalar.Bytes(), nil))) }
		spki := func(point ...[]byte) []byte { return checked(encodeSPKI(ecAlgorithm(oid), slices.Concat(point...))) }
		var point []byte // Its x begins with a zero byte, which the secret must keep.
		for i := int64(1); point == nil || point[1] != 0; i++ {
			point = keyOf(big.NewInt(i)).private.(*nistKey).ecdhKey.PublicKey().Bytes()
		}
		x, y, one := point[1:1+len(point)/2], point[1+len(point)/2:], big.NewInt(1)
		for _, scalar := range []*big.Int{one, minus(curve.Params().N, one)} {
			if got, err := keyOf(scalar).SharedSecret(spki(point)); err != nil || !bytes.Equal(got, x) {
				t.Errorf("%s with the key %d: %x, want %x, error %v", spec, scalar, got, x, err)
			}
		}
		noCurve := ecAlgorithm(oid)
		noCurve.Parameters = asn1.NullRawValue
		for what, peer := range map[string][]byte{
			"compressed":       spki([]byte{2 + y[len(y)-1]&1}, x),
			"hybrid":           spki([]byte{6 + y[len(y)-1]&1}, x, y),
			"no prefix":        spki(x, y),
			"swapped":          spki([]byte{4}, y, x),
			"unpadded x":       spki([]byte{4}, x[1:], y),
			"x plus the prime": spki([]byte{4}, plus(new(big.Int).SetBytes(x), curve.Params().P).Bytes(), y),
			"only the point":   point,
			"no curve":         checked(encodeSPKI(noCurve, point)),
			"another curve":    checked(encodeSPKI(ecAlgorithm(koblitzOID()), point)),
		} {
			_, err := keyOf(one).SharedSecret(peer)
			wantCode(t, string(spec)+": "+what, err, kms.CodeValidation)
		}
	}
}

// An ML-DSA signature ends with room for omega hint positions, and a running count for each row (FIPS 204, 7.1).
func TestMalformedMLDSASignatures(t *testing.T) {
	for spec, p := range map[kms.KeySpec]struct{ challenge, omega, rows int }{
		kms.MLDSA44: {32, 80, 4}, kms.MLDSA65: {48, 55, 6}, kms.MLDSA87: {64, 75, 8},
	} {
		k := fixedKey(t, spec)
		var valid []byte // It has two hints in its first row, and an unused position.
		for valid == nil || valid[len(valid)-p.rows] < 2 || int(valid[len(valid)-1]) == p.omega {
			valid = checked(k.Sign(kms.MLDSASHAKE256, kms.MessageRaw, testMessage))
		}
		counts := len(valid) - p.rows
		hints := counts - p.omega
		repeated := slices.Concat(valid[:hints+1], valid[hints:counts-1], valid[counts:])
		for i := range p.rows {
			repeated[counts+i]++
		}
		verifiesOnly(t, k, kms.MLDSASHAKE256, valid, map[string][]byte{
			"unordered hints":    withByte(withByte(valid, hints, valid[hints+1]), hints+1, valid[hints]),
			"a repeated hint":    repeated,
			"nonzero padding":    withByte(valid, counts-1, 1),
			"too many hints":     withByte(valid, len(valid)-1, byte(p.omega+1)),
			"a falling count":    withByte(valid, counts+1, 0),
			"z beyond its bound": slices.Concat(valid[:p.challenge], []byte{0, 0, 0}, valid[p.challenge+3:]),
			"zero":               make([]byte, len(valid)),
		})
	}
}

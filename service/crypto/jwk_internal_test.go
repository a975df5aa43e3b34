package crypto

import (
	"crypto"
	"crypto/x509"
	"encoding/asn1"
	"encoding/base64"
	"encoding/json"
	"reflect"
	"testing"

	"filippo.io/mldsa"
	"github.com/go-jose/go-jose/v4"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/material"
)

func TestJWKAndThumbprintAgreeWithGoJose(t *testing.T) {
	for _, spec := range []kms.KeySpec{kms.RSA2048, kms.ECCNISTP256, kms.ECCNISTP384, kms.ECCNISTP521,
		kms.ECCNISTEdwards25519} {
		pair, err := material.GeneratePair(spec)
		if err != nil {
			t.Fatal(err)
		}
		public, _ := x509.ParsePKIXPublicKey(pair.Public)
		theirs := jose.JSONWebKey{Key: public, Use: "sig"}
		thumbprint, _ := theirs.Thumbprint(crypto.SHA256)
		theirs.KeyID = base64.RawURLEncoding.EncodeToString(thumbprint)
		encoded, _ := theirs.MarshalJSON()
		want := &kms.JWK{}
		if err := json.Unmarshal(encoded, want); err != nil {
			t.Fatal(err)
		}

		if got, err := publicJWK(spec, kms.SignVerify, pair.Public); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, %v, want %+v", spec, got, err, want)
		}
	}
}

// The examples of RFC 9964, appendix A.1, have a seed of zeros.
func TestJWKOfMLDSAHasTheThumbprintOfTheRFC(t *testing.T) {
	const want = "T4xl70S7MT6Zeq6r9V9fPJGVn76wfnXJ21-gyo0Gu6o"
	key, err := mldsa.NewPrivateKey(mldsa.MLDSA44(), make([]byte, 32))
	if err != nil {
		t.Fatal(err)
	}
	public := key.PublicKey().Bytes()
	spki, _ := asn1.Marshal([]any{asn1.NullRawValue, asn1.BitString{Bytes: public, BitLength: 8 * len(public)}})

	if got, err := publicJWK(kms.MLDSA44, kms.SignVerify, spki); err != nil || got.Kid != want {
		t.Errorf("got %+v, %v, want the kid %s", got, err, want)
	}
}

func TestEveryAsymmetricSpecButMLKEMHasAJWK(t *testing.T) {
	for _, name := range kms.KeySpecs {
		spec, served := name.Spec()
		want := served && spec.Asymmetric && spec.Encapsulation == nil
		if _, got := jwkTypes[name]; got != want {
			t.Errorf("%s: has a JWK: %t, want %t", name, got, want)
		}
	}
}

package keycmd

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"strings"
	"testing"

	"github.com/go-jose/go-jose/v4"
	"golang.org/x/crypto/ssh"
)

// keyForms returns one key as PKCS #8, and in the other forms that are read.
func keyForms(t testing.TB) (der []byte, forms map[string][]byte) {
	key := ed25519.NewKeyFromSeed([]byte("a seed of exactly 32 bytes......"))
	der, _ = x509.MarshalPKCS8PrivateKey(key)
	openSSH, err := ssh.MarshalPrivateKey(key, "")
	if err != nil {
		t.Fatal(err)
	}
	jwk, _ := jose.JSONWebKey{Key: key}.MarshalJSON()
	block := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
	return der, map[string][]byte{
		"DER and a newline": append(bytes.Clone(der), '\n'),
		"base64 of DER":     []byte("\ufeff" + base64.StdEncoding.EncodeToString(der) + "\r\n"),
		"base64 of PEM":     []byte(base64.StdEncoding.EncodeToString(block)),
		"OpenSSH":           pem.EncodeToMemory(openSSH),
		"JWK":               jwk,
		"a set of one JWK":  []byte(`{"keys":[` + string(jwk) + `]}`),
	}
}

func TestKeyForms(t *testing.T) {
	der, forms := keyForms(t)
	for name, file := range forms {
		if got, err := ParseMaterial(file); err != nil || !bytes.Equal(got, der) {
			t.Errorf("%s: %v", name, err)
		}
	}
	block, _ := pem.Decode(forms["OpenSSH"])
	block.Bytes = bytes.Replace(block.Bytes, []byte("a seed"), []byte("a weed"), 1)
	for file, says := range map[string]string{
		string(pem.EncodeToMemory(block)):                       "damaged",
		strings.ReplaceAll(string(forms["OpenSSH"]), "\n", " "): "lost its line breaks",
		`{"kty":"OKP","crv":"Ed25519","x":"AA"}`:                "public key",
		`{"kty":"RSA","d":"AA","oth":[{}]}`:                     "3 primes",
		`{"kty":"EC",}`:                                         "not valid JSON",
		`{"keys":[{},{}]}`:                                      "set of 2",
	} {
		if _, err := ParseMaterial([]byte(file)); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%q: %v", file, err)
		}
	}
}

// A symmetric key is never changed or refused for looking like something else.
func TestRawKeysStayAsTheyAre(t *testing.T) {
	for _, start := range []string{"", "{", "\x30\x82", "\x30\x1e", "\xfe\xed\xfe\xed", "\xff\xfe",
		"\ufeff", " \n", "\x00"} {
		for _, size := range []int{32, 64, maxRawBytes} {
			key := []byte(start + strings.Repeat("A", size-len(start)))
			if got, err := ParseMaterial(bytes.Clone(key)); err != nil || !bytes.Equal(got, key) {
				t.Errorf("%q: %v", key, err)
			}
		}
	}
}

// FuzzKeyFile checks that a private key comes out as PKCS #8, which is read again as the same key.
func FuzzKeyFile(f *testing.F) {
	_, forms := keyForms(f)
	for _, file := range forms {
		f.Add(file)
	}
	f.Fuzz(func(t *testing.T, file []byte) {
		if k, err := parseKeyFile(file); err == nil && k.spec != "" {
			if again, err := parseKeyFile(k.material); err != nil || !bytes.Equal(again.material, k.material) {
				t.Errorf("%q: %v", file, err)
			}
		}
	})
}

func TestKeyImportDoubtsAmbiguousFiles(t *testing.T) {
	der, forms := keyForms(t)
	key := string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
	const (
		phrase  = "correct horse, battery and staple"
		several = "more than one private key"
		extra   = "without line endings"
	)
	random := strings.Repeat("\xff\x00", 16)
	for name, tt := range map[string]struct{ file, want string }{
		"one key":                  {key, ""},
		"a key and a certificate":  {key + strings.ReplaceAll(key, "PRIVATE KEY", "CERTIFICATE"), ""},
		"two keys":                 {key + key, several},
		"two forms of key":         {string(forms["OpenSSH"]) + key, several},
		"a damaged key first":      {key[:40] + "\n" + key, several},
		"an encrypted key second":  {key + strings.ReplaceAll(key, "PRIVATE", "ENCRYPTED PRIVATE"), several},
		"two keys in base64":       {base64.StdEncoding.EncodeToString([]byte(key + key)), several},
		"hex":                      {strings.Repeat("0f", 32) + "\n", "like hex"},
		"hex in lines":             {strings.Repeat("0f", 30) + "\r\n0f0f\r\n", "like hex"},
		"hex with 0x":              {"0x" + strings.Repeat("0f", 32), "like hex"},
		"hex with colons":          {strings.Repeat("0f:", 31) + "0f", "like hex"},
		"base64":                   {strings.Repeat("AB+/", 11), "like base64"},
		"base64url":                {strings.Repeat("AB-_", 10) + "ABC", "like base64"},
		"a phrase":                 {phrase, ""},
		"a phrase from echo":       {phrase[:31] + "\n", extra},
		"a phrase in quotes":       {`"` + phrase + `"`, extra},
		"a byte-order mark":        {"\ufeff" + phrase, extra},
		"UTF-16":                   {"\xff\xfe" + strings.Repeat("a\x00!\x00", 16), extra},
		"JSON":                     {`{"secret": "` + phrase + `"}`, extra},
		"a no-break space":         {"a\u00a0" + phrase, ""},
		"a variable":               {"KEY=" + phrase, extra},
		"random bytes":             {random, ""},
		"random bytes, last is LF": {random[1:] + "\n", ""},
		"random bytes and CRLF":    {random + "\r\n", extra},
	} {
		k, err := parseKeyFile([]byte(tt.file))
		if err != nil || !strings.Contains(fmt.Sprint(k.doubt), tt.want) || (k.doubt == nil) != (tt.want == "") {
			t.Errorf("%s: got %q, %v, want %q", name, k.doubt, err, tt.want)
		}
	}
}

package keycmd

import (
	"bytes"
	"crypto/ed25519"
	"crypto/fips140"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"

	"github.com/go-jose/go-jose/v4"
	"golang.org/x/crypto/ssh"

	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// keyFile is the key material that a file holds.
type keyFile struct {
	material kms.Sensitive // PKCS #8, or else the bytes of a symmetric key
	spec     kms.KeySpec   // the spec of a private key; empty for anything else
	doubt    error         // why the material may differ from what the user means
}

// checkSize refuses bytes that no key spec takes.
func (k keyFile) checkSize() error {
	const minRawBytes = 28 // of HMAC_224
	if n := len(k.material); k.spec == "" && (n < minRawBytes || n > maxRawBytes) {
		return fmt.Errorf("the file contains %s, but a symmetric key must have %d bytes, and an HMAC key %d to %d; "+
			"the file also has no private key in PEM, DER, OpenSSH "+
			"format or JWK", text.Count(n, "byte"), symmetricBytes, minRawBytes, maxRawBytes)
	}
	return nil
}

// ParseMaterial extracts the key material from a file's content. A private key is returned as PKCS #8. Content that is
// recognizably something else, or a key that cannot be imported, is rejected with an error that says what it is. Any
// other content is returned unchanged, as the bytes of a symmetric key.
func ParseMaterial(file []byte) (kms.Sensitive, error) {
	k, err := parseKeyFile(file)
	return k.material, err
}

// errOtherForm is how a parser of one form says that the content has another.
var errOtherForm = errors.New("the content has an unexpected format")

func parseKeyFile(file []byte) (keyFile, error) {
	k, err := parseDER(file)
	if err == errOtherForm {
		k, err = parseText(file)
	}
	if err == errOtherForm {
		return keyFile{material: file, doubt: checkUnambiguous(file)}, nil
	}
	return k, err
}

// conversion is an error for a form that another program must read first. Its command line writes no file that the user
// has, and leaves no key behind without its passphrase.
type conversion struct {
	form    string
	command string // FILE stands for the file, and IMPORT for the import command without the name of a file
}

func (c conversion) Error() string { return c.advise("FILE", "lockstep key import KEY --material") }

func (c conversion) advise(file, importCommand string) string {
	return fmt.Sprintf("the file contains %s; to import it without changing the file, run: %s", c.form,
		strings.NewReplacer("FILE", file, "IMPORT", importCommand).Replace(c.command))
}

// throughOpenSSL returns a conversion by openssl for a file in PEM or DER.
func throughOpenSSL(form, command string) conversion {
	return conversion{form, "openssl " + command + " -in FILE | IMPORT -"}
}

var (
	errEncrypted = throughOpenSSL("a private key that is encrypted with a passphrase", "pkey")
	errExplicit  = throughOpenSSL("an elliptic curve key whose curve is given by explicit parameters, not by name",
		"pkey -ec_param_enc named_curve")
	errPKCS12 = conversion{"a PKCS #12 (PFX) bundle", "openssl pkcs12 -legacy -nocerts -nodes -in FILE | IMPORT -"}
	// ssh-keygen can only change a file in place, so it gets a copy.
	errEncryptedSSH = conversion{"an OpenSSH private key that is encrypted with a passphrase",
		`(t=$(mktemp) && trap 'rm -f "$t"' EXIT && trap exit INT && cat FILE > "$t" && ` +
			`ssh-keygen -p -N '' -f "$t" >&2 && IMPORT "$t")`}

	errCertificate = errors.New("the file contains a certificate but no private key")
	errPublicKey   = errors.New("the file contains a public key, not a private key")
	errDamagedKey  = errors.New("the file contains a private key that is damaged: copy it again")
)

func throughPuttygen(form string) conversion {
	return conversion{form, "puttygen FILE -O private-openssh --new-passphrase /dev/null -o /dev/stdout | IMPORT -"}
}

func errNoSpec(what string) error {
	return fmt.Errorf("the file contains %s, for which Lockstep has no key spec", what)
}

// parseText reads the forms that are text, in any encoding that an editor may have given them.
func parseText(file []byte) (keyFile, error) {
	content, err := text.PEM(file)
	if err != nil {
		if bytes.Contains(file, []byte("-\x00B\x00E\x00G\x00I\x00N\x00")) {
			return keyFile{}, fmt.Errorf("the file %w", err)
		}
		return keyFile{}, errOtherForm
	}
	defer clear(content)
	content = bytes.TrimSpace(content)
	has := func(s string) bool { return bytes.Contains(content, []byte(s)) }
	switch {
	case has("-----BEGIN PGP "):
		return keyFile{}, errors.New("the file contains an OpenPGP key or message, which Lockstep does not read")
	case has("-----BEGIN "):
		k, err := parsePEM(file, content)
		if hasSeveralKeys(content) {
			k.doubt = errors.New("the file contains more than one private key: put the one to import into a file of " +
				"its own")
		}
		return k, err
	case has("PuTTY-User-Key-File-"):
		return keyFile{}, throughPuttygen("a private key in PuTTY's format")
	case has("---- BEGIN SSH2 ENCRYPTED PRIVATE KEY"):
		return keyFile{}, throughPuttygen("a private key in the format of ssh.com")
	case has("---- BEGIN SSH2 PUBLIC KEY"):
		return keyFile{}, errPublicKey
	case has(`"kty"`), has(`"keys"`):
		return parseJWK(content)
	}
	if _, _, _, _, err := ssh.ParseAuthorizedKey(content); err == nil {
		return keyFile{}, fmt.Errorf("%w; OpenSSH keeps the private key in the file without .pub", errPublicKey)
	}
	return parseBase64(content)
}

// parseBase64 reads base64 of DER, or of PEM as Kubernetes and many CI systems store it.
func parseBase64(content []byte) (keyFile, error) {
	decoded, err := base64.StdEncoding.DecodeString(string(bytes.Join(bytes.Fields(content), nil)))
	if err != nil {
		return keyFile{}, errOtherForm
	}
	var k keyFile
	switch {
	case bytes.Contains(decoded, []byte("-----BEGIN ")):
		k, err = parseText(decoded)
	case bytes.HasPrefix(decoded, []byte(openSSHMagic)):
		k, err = parseOpenSSH(decoded)
	default:
		k, err = parseDER(decoded)
	}
	if c, ok := errors.AsType[conversion](err); ok {
		return k, fmt.Errorf("the file contains base64 of %s; decode it into a new file, and import that", c.form)
	}
	return k, err
}

// parsePEM reads the first private key. Certificates, public keys and parameters may stand around it.
func parsePEM(file, blocks []byte) (keyFile, error) {
	var other error
	for block, rest := pem.Decode(blocks); block != nil; block, rest = pem.Decode(rest) {
		switch kind := block.Type; {
		case kind == "ENCRYPTED PRIVATE KEY" || strings.Contains(block.Headers["Proc-Type"], "ENCRYPTED"):
			return keyFile{}, errEncrypted
		case kind == "OPENSSH PRIVATE KEY":
			return parseOpenSSH(block.Bytes)
		case kind == "DSA PRIVATE KEY":
			return keyFile{}, errNoSpec("a DSA key")
		case kind == "PRIVATE KEY" || kind == "RSA PRIVATE KEY" || kind == "RSA-PSS PRIVATE KEY" ||
			kind == "EC PRIVATE KEY":
			k, err := parseDER(block.Bytes)
			if err == errOtherForm {
				err = errDamagedKey
			}
			return k, err
		case strings.HasSuffix(kind, "CERTIFICATE"):
			other = errCertificate
		case strings.HasSuffix(kind, "PUBLIC KEY"):
			other = errPublicKey
		case other == nil:
			other = fmt.Errorf("the file contains a PEM block of type %.40q but no private key in a "+
				"supported format", kind)
		}
	}
	if _, err := text.StrictPEM(file); err != nil && bytes.Count(blocks, []byte("\n")) > 0 {
		return keyFile{}, fmt.Errorf("the file %w", err)
	}
	if other == nil {
		other = errors.New("the file contains PEM that has lost its line breaks, or that is embedded in other text " +
			"such as JSON: the BEGIN and END lines must be on separate lines")
	}
	return keyFile{}, other
}

const openSSHMagic = "openssh-key-v1\x00"

// parseOpenSSH reads the content of an OpenSSH private key file. The public key in it is never encrypted, so a type
// that cannot be imported is named before anyone is asked for a passphrase.
func parseOpenSSH(content []byte) (keyFile, error) {
	var header struct {
		Cipher, KDF, KDFOptions string
		Keys                    uint32
		Public                  []byte
		Rest                    []byte `ssh:"rest"`
	}
	var public struct {
		Type string
		Rest []byte `ssh:"rest"`
	}
	body, ok := bytes.CutPrefix(content, []byte(openSSHMagic))
	if !ok || ssh.Unmarshal(body, &header) != nil || ssh.Unmarshal(header.Public, &public) != nil {
		return keyFile{}, errDamagedKey
	}
	switch t := public.Type; {
	case strings.HasPrefix(t, "sk-"):
		return keyFile{},
			errors.New("the file contains only a reference to a private key that is stored in a FIDO security key " +
				"and cannot be exported")
	case t != ssh.KeyAlgoRSA && t != ssh.KeyAlgoED25519 && !strings.HasPrefix(t, "ecdsa-sha2-nistp"):
		return keyFile{}, errNoSpec(fmt.Sprintf("an OpenSSH key of type %.40q", t))
	case header.Cipher != "none":
		return keyFile{}, errEncryptedSSH
	}
	key, err := ssh.ParseRawPrivateKey(pem.EncodeToMemory(&pem.Block{Type: "OPENSSH PRIVATE KEY", Bytes: content}))
	if err != nil {
		return keyFile{}, errDamagedKey
	}
	if k, ok := key.(*ed25519.PrivateKey); ok {
		// PKCS #8 keeps only the seed, so a damaged seed would otherwise become another key.
		if key = *k; !k.Equal(ed25519.NewKeyFromSeed(k.Seed())) {
			return keyFile{}, errDamagedKey
		}
	}
	return fromPrivateKey(key)
}

// parseJWK reads a JSON Web Key (RFC 7517), or a set of exactly one.
func parseJWK(content []byte) (keyFile, error) {
	var members struct {
		Kty, Crv string
		D, K     json.RawMessage
		Oth      []json.RawMessage
		Keys     []json.RawMessage
	}
	if !json.Valid(content) {
		return keyFile{}, errors.New("the file looks like a JSON Web Key, but is not valid JSON")
	}
	if json.Unmarshal(content, &members) != nil {
		return keyFile{}, errDamagedKey
	}
	if len(members.Keys) > 1 {
		return keyFile{}, fmt.Errorf("the file contains a set of %d JSON Web Keys: import a file that "+
			"contains only one", len(members.Keys))
	}
	if len(members.Keys) == 1 {
		if content = members.Keys[0]; json.Unmarshal(content, &members) != nil {
			return keyFile{}, errOtherForm
		}
	}
	var jwk jose.JSONWebKey
	var err error
	// The library takes the SHA-1 thumbprint of a certificate, which nothing uses and fips140=only would panic at.
	fips140.WithoutEnforcement(func() { err = jwk.UnmarshalJSON(content) })
	switch {
	case members.Kty == "":
		return keyFile{}, errOtherForm
	case members.D == nil && members.K == nil:
		return keyFile{}, errPublicKey
	case len(members.Oth) > 0:
		return keyFile{}, errPrimes(2 + len(members.Oth))
	case err != nil:
		return keyFile{}, fmt.Errorf("the file contains a JSON Web Key of type %.40q that is damaged or unsupported; "+
			"Lockstep supports oct, RSA (with its primes), P-256, P-384, P-521 and Ed25519",
			strings.TrimSpace(members.Kty+" "+members.Crv))
	}
	if symmetric, ok := jwk.Key.([]byte); ok {
		return keyFile{material: symmetric}, nil
	}
	return fromPrivateKey(jwk.Key)
}

func fromPrivateKey(key any) (keyFile, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return keyFile{}, errDamagedKey
	}
	return parseDER(der)
}

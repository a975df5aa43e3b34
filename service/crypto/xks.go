package crypto

import (
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"strings"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/keys"
	"github.com/lockstep-kms/lockstep/service/material"
)

// The messages of an AWS KMS external key store (XKS). They belong to ordinary operations, with the same permissions,
// key states and audit records:
//
//	OpEncrypt            *XKSEncryptRequest  -> *XKSEncryptAnswer
//	OpDecrypt            *XKSDecryptRequest  -> *XKSDecryptAnswer
//	OpDescribeKey        *XKSDescribeRequest -> *kms.KeyAnswer
//	OpGetCallerIdentity  *XKSHealthRequest   -> *XKSHealth
//
// https://github.com/aws/aws-kms-xksproxy-api-spec
type (
	// XKS is the metadata that AWS KMS sends about the request that it is serving. The metadata proves nothing, because
	// anyone with the external key store's access key can forge it. It is audited, and policies can use it to restrict
	// permissions (condition keys xks:AwsPrincipalArn, xks:KmsKeyArn and so on).
	XKS struct {
		AWSPrincipalARN string
		AWSSourceVPC    string
		AWSSourceVPCE   string
		KMSKeyARN       string
		KMSOperation    string
		KMSRequestID    string
		KMSViaService   string
	}

	// XKSEncryptRequest requests AES-GCM encryption of up to 4300 bytes, with up to 8192 bytes of Data
	// (additionalAuthenticatedData).
	XKSEncryptRequest struct {
		XKS
		KeyID     string
		Plaintext kms.Sensitive
		Data      []byte
		Integrity bool // Integrity requests a SHA_256 digest over the whole response (ciphertextDataIntegrityValue).
	}

	// XKSEncryptAnswer carries a ciphertext and the values needed to decrypt it. The ciphertext is as long as the
	// plaintext.
	XKSEncryptAnswer struct {
		Metadata   []byte // ciphertextMetadata, 20 bytes
		IV         []byte // initializationVector, 16 bytes
		Ciphertext []byte
		Tag        []byte // authenticationTag, 16 bytes
		Integrity  []byte // 32 bytes, if requested
	}

	// XKSDecryptRequest requests decryption of the contents of an XKSEncryptAnswer.
	XKSDecryptRequest struct {
		XKS
		KeyID      string
		Metadata   []byte
		IV         []byte
		Ciphertext []byte
		Tag        []byte
		Data       []byte
	}

	// XKSDecryptAnswer carries the plaintext.
	XKSDecryptAnswer struct{ Plaintext kms.Sensitive }

	// XKSDescribeRequest asks for the metadata of a key.
	XKSDescribeRequest struct {
		XKS
		KeyID string
	}

	// XKSHealthRequest requests a health check. The response is an XKSHealth.
	XKSHealthRequest struct{ XKS }

	// XKSHealth confirms that this node can currently encrypt and decrypt, and lists the members of the cluster.
	XKSHealth struct{ Members []kms.Member }
)

// Limits of the XKS proxy protocol, in bytes.
const (
	maxXKSPlaintext     = 4300
	maxXKSMetadataField = 2048 // per field of XKS; the maximum length of an ARN
)

// xksHandlers adds handlers for the XKS messages to operations that are already registered.
func xksHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpEncrypt].AddAlternate(gate.Read(checkXKSEncrypt, xksEncrypt, gate.Conditions(xksCryptoConditions)))
	all[kms.OpDecrypt].AddAlternate(gate.Read(checkXKSDecrypt, xksDecrypt, gate.Conditions(xksCryptoConditions)))
	all[kms.OpDescribeKey].AddAlternate(gate.Read(checkXKSDescribe, xksDescribe, gate.Conditions(xksConditions)))
	all[kms.OpGetCallerIdentity].AddAlternate(gate.Read(checkXKSHealth, xksHealth, gate.Conditions(xksConditions)))
}

// Said returns x. Every message that embeds XKS inherits the method, and so implements xksMessage.
func (x *XKS) Said() *XKS { return x }

// xksMessage is any request message that embeds XKS.
type xksMessage interface{ Said() *XKS }

// fields returns the metadata as name-value pairs, with the names used by the protocol and in audit records.
func (x *XKS) fields() [7][2]string {
	return [...][2]string{
		{"awsPrincipalArn", x.AWSPrincipalARN}, {"awsSourceVpc", x.AWSSourceVPC}, {"awsSourceVpce", x.AWSSourceVPCE}, {"kmsKeyArn", x.KMSKeyARN},
		{"kmsOperation", x.KMSOperation}, {"kmsRequestId", x.KMSRequestID}, {"kmsViaService", x.KMSViaService},
	}
}

// xksConditions resolves the condition keys of the request metadata. Each key is "xks:" followed by the name of a
// field.
func xksConditions(f *gate.Facts, name string) (policy.Values, bool) {
	word, ours := strings.CutPrefix(name, "xks:")
	if m, ok := f.Message.(xksMessage); ok && ours {
		for _, w := range m.Said().fields() {
			if strings.EqualFold(w[0], word) {
				return gate.One(w[1])
			}
		}
	}
	return policy.Values{}, false
}

func xksCryptoConditions(f *gate.Facts, name string) (policy.Values, bool) {
	if v, ok := algorithmCondition(name, ""); ok {
		return v, true
	}
	return xksConditions(f, name)
}

// checkXKS rejects metadata fields that are longer than AWS KMS ever sends, and records the metadata for the audit
// trail.
func checkXKS(r *gate.Request, x *XKS) error {
	words := map[string]string{}
	for _, w := range x.fields() {
		if len(w[1]) > maxXKSMetadataField {
			return kms.Errorf(kms.CodeTooLarge, "The member %s of the request metadata is longer than %d bytes.", w[0],
				maxXKSMetadataField)
		}
		if w[1] != "" {
			words[w[0]] = w[1]
		}
	}
	r.NoteMap("requestMetadata", words)
	return nil
}

// checkXKSKey calls checkXKS and then parses the key id. Aliases and ARNs are rejected.
func checkXKSKey(r *gate.Request, x *XKS, id string) error {
	if err := checkXKS(r, x); err != nil {
		return err
	}
	if _, err := kms.KeyIDBytes(id); err != nil {
		return err
	}
	return r.ParseRequestKey(id)
}

func checkXKSDescribe(r *gate.Request, q *XKSDescribeRequest) error {
	return checkXKSKey(r, &q.XKS, q.KeyID)
}

func xksDescribe(r *gate.Request, q *XKSDescribeRequest) (any, error) {
	return keys.DescribeKey(r, &kms.DescribeKeyRequest{KeyID: q.KeyID})
}

func checkXKSHealth(r *gate.Request, q *XKSHealthRequest) error { return checkXKS(r, &q.XKS) }

// checkXKSText checks the lengths of text (a plaintext or ciphertext) and data (the additional authenticated data)
// against the limits of the XKS protocol.
func checkXKSText(name string, text, data []byte) error {
	switch {
	case len(text) == 0:
		return kms.Errorf(kms.CodeValidation, "The %s is empty.", name)
	case len(text) > maxXKSPlaintext:
		return kms.Errorf(kms.CodeTooLarge, "The %s is longer than %d bytes.", name, maxXKSPlaintext)
	case len(data) > material.MaxXKSData:
		return kms.Errorf(kms.CodeTooLarge, "The additional authenticated data is longer than %d bytes.", material.MaxXKSData)
	}
	return nil
}

func checkXKSEncrypt(r *gate.Request, q *XKSEncryptRequest) error {
	if err := checkXKSKey(r, &q.XKS, q.KeyID); err != nil {
		return err
	}
	return checkXKSText("plaintext", q.Plaintext, q.Data)
}

// xksKey returns the authorized, usable symmetric key of an XKS request.
func xksKey(r *gate.Request) (*catalog.Key, error) {
	k, err := r.UseKey(r.Key, r.Op.Action, nil)
	if err == nil {
		err = checkUsable(r, k)
	}
	if err == nil {
		err = checkAlgorithm(k, kms.AlgorithmSymmetricDefault, nil)
	}
	return k, err
}

func xksEncrypt(r *gate.Request, q *XKSEncryptRequest) (any, error) {
	k, err := xksKey(r)
	if err != nil {
		return nil, err
	}
	m, err := currentMaterial(r, k)
	if err != nil {
		return nil, err
	}
	return xksEncryptBlob(m, k.Raw, k.Current().Version, q)
}

// xksEncryptBlob encrypts the request's plaintext. If an integrity value is requested, it computes the value first and
// then verifies that the ciphertext decrypts. This order comes from Appendix C of the XKS specification. It detects at
// once, not years later, that a ciphertext was corrupted in memory.
func xksEncryptBlob(m *material.Key, id [16]byte, version uint32, q *XKSEncryptRequest) (*XKSEncryptAnswer, error) {
	blob, err := m.EncryptXKS(id, version, q.Data, q.Plaintext)
	if err != nil {
		return nil, err
	}
	const iv, text = material.XKSMetadataSize, material.XKSMetadataSize + material.XKSIVSize
	tag := len(blob) - material.XKSTagSize
	answer := &XKSEncryptAnswer{Metadata: blob[:iv], IV: blob[iv:text], Ciphertext: blob[text:tag], Tag: blob[tag:]}
	if !q.Integrity {
		return answer, nil
	}
	h := sha256.New()
	h.Write(q.Data)
	h.Write(blob)
	answer.Integrity = h.Sum(nil)
	plaintext, err := m.DecryptXKS(id, q.Data, blob)
	defer secret.Wipe(plaintext)
	if err == nil && subtle.ConstantTimeCompare(plaintext, q.Plaintext) != 1 {
		err = errors.New("another plaintext")
	}
	if err != nil {
		return nil, kms.Errorf(kms.CodeInternal, "The new ciphertext failed its decryption check.").WithCause(err)
	}
	return answer, nil
}

func checkXKSDecrypt(r *gate.Request, q *XKSDecryptRequest) error {
	if err := checkXKSKey(r, &q.XKS, q.KeyID); err != nil {
		return err
	}
	if err := checkXKSText("ciphertext", q.Ciphertext, q.Data); err != nil {
		return err
	}
	if len(q.Metadata) != material.XKSMetadataSize || len(q.IV) != material.XKSIVSize || len(q.Tag) != material.XKSTagSize {
		return errInvalidCiphertext()
	}
	return nil
}

func xksDecrypt(r *gate.Request, q *XKSDecryptRequest) (any, error) {
	k, err := xksKey(r)
	if err != nil {
		return nil, err
	}
	blob := make([]byte, 0, material.XKSOverhead+len(q.Ciphertext))
	blob = append(append(append(append(blob, q.Metadata...), q.IV...), q.Ciphertext...), q.Tag...)
	version, err := material.ParseXKS(blob)
	if err != nil {
		return nil, err
	}
	plaintext, _, err := decryptVersion(r, k, version, func(m *material.Key) ([]byte, error) {
		return m.DecryptXKS(k.Raw, q.Data, blob)
	})
	if err != nil {
		return nil, err
	}
	return &XKSDecryptAnswer{Plaintext: plaintext}, nil
}

// xksHealth serves a health check. It checks that the node holds its lease, and then encrypts and decrypts a test
// message. It uses a throwaway key, because a user's key would be recorded as used.
func xksHealth(r *gate.Request, _ *XKSHealthRequest) (any, error) {
	if err := r.CheckLease(); err != nil {
		return nil, err
	}
	plain, err := material.Generate(kms.SymmetricDefault)
	if err != nil {
		return nil, err
	}
	defer plain.Wipe()
	m, err := material.Open(kms.SymmetricDefault, plain)
	if err != nil {
		return nil, err
	}
	defer m.Wipe()
	if _, err := xksEncryptBlob(m, [16]byte{}, 1, &XKSEncryptRequest{Plaintext: []byte("health"),
		Integrity: true}); err != nil {
		return nil, err
	}
	members, err := r.Cluster.Members(r.Ctx)
	if err != nil {
		return nil, err
	}
	return &XKSHealth{Members: members}, nil
}

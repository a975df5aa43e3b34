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

// The requests of an external key store (XKS) of AWS KMS. They are ordinary operations, with the same rights, states and audit records, but
// with their own messages:
//
//	OpEncrypt            *XKSEncryptRequest  -> *XKSEncryptAnswer
//	OpDecrypt            *XKSDecryptRequest  -> *XKSDecryptAnswer
//	OpDescribeKey        *XKSDescribeRequest -> *kms.KeyAnswer
//	OpGetCallerIdentity  *XKSHealthRequest   -> *XKSHealth
//
// https://github.com/aws/aws-kms-xksproxy-api-spec
type (
	// XKS is what AWS KMS says about the request that it is serving itself. Whoever has the access key of the external key store can say
	// anything here. So it is recorded, and policies can narrow rights by it (condition keys xks:AwsPrincipalArn, xks:KmsKeyArn and so
	// on), but it proves nothing.
	XKS struct {
		AWSPrincipalARN string
		AWSSourceVPC    string
		AWSSourceVPCE   string
		KMSKeyARN       string
		KMSOperation    string
		KMSRequestID    string
		KMSViaService   string
	}

	// XKSEncryptRequest asks for AES-GCM of up to 4300 bytes with up to 8192 bytes of Data (additionalAuthenticatedData).
	XKSEncryptRequest struct {
		XKS
		KeyID     string
		Plaintext kms.Sensitive
		Data      []byte
		Integrity bool // SHA_256 is wanted over all that is answered (ciphertextDataIntegrityValue)
	}

	// XKSEncryptAnswer carries a ciphertext, which is as long as its plaintext, and what decrypting it takes.
	XKSEncryptAnswer struct {
		Metadata   []byte // ciphertextMetadata, 20 bytes
		IV         []byte // initializationVector, 16 bytes
		Ciphertext []byte
		Tag        []byte // authenticationTag, 16 bytes
		Integrity  []byte // 32 bytes, when it was wanted
	}

	// XKSDecryptRequest asks for the plaintext of what XKSEncryptAnswer carries.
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

	// XKSHealthRequest asks for XKSHealth.
	XKSHealthRequest struct{ XKS }

	// XKSHealth says that this node encrypts and decrypts now, and which members the cluster has.
	XKSHealth struct{ Members []kms.Member }
)

// Limits of the XKS proxy protocol, in bytes.
const (
	maxXKSPlaintext = 4300
	maxXKSText      = 2048 // of one member of XKS: an ARN may have as many
)

// xksUses binds the other messages of operations that are bound.
func xksHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpEncrypt].Or(gate.Read(checkXKSEncrypt, xksEncrypt, gate.Conditions(ofXKSUse)))
	all[kms.OpDecrypt].Or(gate.Read(checkXKSDecrypt, xksDecrypt, gate.Conditions(ofXKSUse)))
	all[kms.OpDescribeKey].Or(gate.Read(checkXKSDescribe, xksDescribe, gate.Conditions(ofXKS)))
	all[kms.OpGetCallerIdentity].Or(gate.Read(checkXKSHealth, xksHealth, gate.Conditions(ofXKS)))
}

// Said is what AWS KMS says in a message that has an XKS.
func (x *XKS) Said() *XKS { return x }

type xksMessage interface{ Said() *XKS }

// words are the members with the names that the protocol and audit records have.
func (x *XKS) words() [7][2]string {
	return [...][2]string{
		{"awsPrincipalArn", x.AWSPrincipalARN}, {"awsSourceVpc", x.AWSSourceVPC}, {"awsSourceVpce", x.AWSSourceVPCE}, {"kmsKeyArn", x.KMSKeyARN},
		{"kmsOperation", x.KMSOperation}, {"kmsRequestId", x.KMSRequestID}, {"kmsViaService", x.KMSViaService},
	}
}

// ofXKS are the words as condition keys, "xks:" before the name of each.
func ofXKS(f *gate.Facts, name string) (policy.Values, bool) {
	word, ours := strings.CutPrefix(name, "xks:")
	if m, ok := f.Message.(xksMessage); ok && ours {
		for _, w := range m.Said().words() {
			if strings.EqualFold(w[0], word) {
				return gate.One(w[1])
			}
		}
	}
	return policy.Values{}, false
}

func ofXKSUse(f *gate.Facts, name string) (policy.Values, bool) {
	if v, ok := ofAlgorithm(name, ""); ok {
		return v, true
	}
	return ofXKS(f, name)
}

// checkXKS refuses what is longer than anything that AWS KMS says, and notes the rest.
func checkXKS(r *gate.Request, x *XKS) error {
	words := map[string]string{}
	for _, w := range x.words() {
		if len(w[1]) > maxXKSText {
			return kms.Errorf(kms.CodeTooLarge, "The member %s of the request metadata is longer than %d bytes.", w[0], maxXKSText)
		}
		if w[1] != "" {
			words[w[0]] = w[1]
		}
	}
	r.NoteMap("requestMetadata", words)
	return nil
}

// checkXKSKey is checkXKS and reads the id of the key: no alias and no ARN.
func checkXKSKey(r *gate.Request, x *XKS, id string) error {
	if err := checkXKS(r, x); err != nil {
		return err
	}
	if _, err := kms.KeyIDBytes(id); err != nil {
		return err
	}
	return r.ParseSubject(id)
}

func checkXKSDescribe(r *gate.Request, q *XKSDescribeRequest) error {
	return checkXKSKey(r, &q.XKS, q.KeyID)
}

func xksDescribe(r *gate.Request, q *XKSDescribeRequest) (any, error) {
	return keys.DescribeKey(r, &kms.DescribeKeyRequest{KeyID: q.KeyID})
}

func checkXKSHealth(r *gate.Request, q *XKSHealthRequest) error { return checkXKS(r, &q.XKS) }

// checkXKSText refuses lengths that the protocol does not ask for.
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

// xksKey returns the key of a call that uses it.
func xksKey(r *gate.Request) (*catalog.Key, error) {
	k, err := r.UseKey(r.Key, r.Op.Action, nil)
	if err == nil {
		err = ready(r, k)
	}
	if err == nil {
		err = fits(k, kms.AlgorithmSymmetricDefault, nil)
	}
	return k, err
}

func xksEncrypt(r *gate.Request, q *XKSEncryptRequest) (any, error) {
	k, err := xksKey(r)
	if err != nil {
		return nil, err
	}
	m, err := current(r, k)
	if err != nil {
		return nil, err
	}
	return xksSeal(m, k.Raw, k.Current().Version, q)
}

// xksSeal encrypts. The integrity value is computed before the ciphertext is opened again, in the order that the
// protocol's appendix C gives the reasons for: what flips between the two makes the answer fail here, not years later.
func xksSeal(m *material.Key, id [16]byte, version uint32, q *XKSEncryptRequest) (*XKSEncryptAnswer, error) {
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
		return nil, kms.Errorf(kms.CodeInternal, "The ciphertext that was made does not decrypt.").WithCause(err)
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
		return invalidCiphertext()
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

// xksHealth encrypts and decrypts under the same conditions as a real request: with a confirmed view and the lease. It takes a key of its
// own, since a user's key would count as used.
func xksHealth(r *gate.Request, _ *XKSHealthRequest) (any, error) {
	if err := r.Node.Lease(); err != nil {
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
	if _, err := xksSeal(m, [16]byte{}, 1, &XKSEncryptRequest{Plaintext: []byte("health"), Integrity: true}); err != nil {
		return nil, err
	}
	members, err := r.Cluster.Members(r.Ctx)
	if err != nil {
		return nil, err
	}
	return &XKSHealth{Members: members}, nil
}

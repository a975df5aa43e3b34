package kmip

import (
	"cmp"
	"crypto/rand"
	"slices"

	"github.com/lockstep-kms/lockstep/api/kmip/ttlv"
	"github.com/lockstep-kms/lockstep/kms"
)

// These are values of Block Cipher Mode and Padding Method.
const (
	modeCBC      = 1
	modeGCM      = 9
	paddingNone  = 1
	paddingPKCS5 = 3
)

// parametersOf returns the Cryptographic Parameters of the request, or else of the key. MongoDB Enterprise relies on
// the server's default, which must never change, because ciphertexts do not name their mode.
func parametersOf(r *request, p fields, id string) (fields, error) {
	if given := p.take(ttlv.CryptographicParameters, ttlv.Structure); given.Present() || r.invalid != nil {
		return r.open(given), nil
	}
	lookup := &request{message: r.message, op: kms.OpGetObjectAttributes}
	a, err := call[kms.ObjectAttributesAnswer](lookup, &kms.ObjectRequest{ObjectID: id})
	if err != nil {
		return fields{}, err
	}
	r.secrets = append(r.secrets, a.Digest)
	if own := stored(&a.Object.Attributes, "Cryptographic Parameters"); own.Find(ttlv.BlockCipherMode).Present() {
		return fields{r, own.Items}, nil // Its other fields may be meant for other operations.
	}
	return fields{r, []ttlv.Item{ttlv.BlockCipherMode.Enum(modeCBC), ttlv.PaddingMethod.Enum(paddingPKCS5)}}, nil
}

// readCipher takes what Encrypt and Decrypt have in common. It also returns the size for a generated IV.
func readCipher(r *request, p fields) (_ *kms.ObjectCipherRequest, ivBytes int, _ error) {
	id, data := p.id(), p.need(ttlv.Data, ttlv.ByteString).Bytes
	how, err := parametersOf(r, p, id)
	if err != nil {
		return nil, 0, err
	}
	mode := how.need(ttlv.BlockCipherMode, ttlv.Enumeration).Number
	padding := cmp.Or(how.take(ttlv.PaddingMethod, ttlv.Enumeration).Number, paddingNone)
	if cmp.Or(how.take(ttlv.CryptographicAlgorithm, ttlv.Enumeration).Number, algorithmAES) != algorithmAES ||
		mode != modeCBC && mode != modeGCM || padding != paddingNone && padding != paddingPKCS5 {
		r.refuse(featureNotSupported, "Only AES-GCM, and AES-CBC with PKCS5 or no padding, are supported.")
	}
	q := &kms.ObjectCipherRequest{ObjectID: id, GCM: mode == modeGCM,
		Padded: mode == modeCBC && padding == paddingPKCS5,
		Data:   data, IV: p.take(ttlv.IVCounterNonce, ttlv.ByteString).Bytes,
		AAD: p.take(ttlv.AdditionalData, ttlv.ByteString).Bytes}
	ivBytes = 16
	if q.GCM {
		q.TagBytes = int(cmp.Or(how.take(ttlv.TagLength, ttlv.Integer).Number, 16))
		ivBytes = 12
	}
	how.take(ttlv.RandomIV, ttlv.Boolean) // An IV is generated whenever Encrypt has none.
	switch length := how.take(ttlv.IVLength, ttlv.Integer).Number; {
	case length == 0 || len(q.IV) > 0: // OpenBao states the length of its own IV in bytes, not bits.
	case length == 96 || length == 128:
		ivBytes = int(length / 8)
	default:
		r.refuse(invalidField, "A generated IV must have 96 or 128 bits.")
	}
	return q, ivBytes, nil
}

func callCipher(r *request, q *kms.ObjectCipherRequest) (*kms.ObjectCipherAnswer, error) {
	a, err := call[kms.ObjectCipherAnswer](r, q)
	if kms.CodeOf(err) == kms.CodeAccessDenied {
		err = permissionDenied.errorf("%s (If this client was created with Lockstep release 4, its policy may lack "+
			"this action. Add the action with 'lockstep user policy put'.)", messageOf(err))
	}
	r.placeholder = q.ObjectID
	return a, err
}

func encrypt(r *request, p fields) ([]ttlv.Item, error) {
	q, ivBytes, err := readCipher(r, p)
	if err != nil {
		return nil, err
	}
	var iv, tag ttlv.Item
	if len(q.IV) == 0 {
		q.IV = make([]byte, ivBytes)
		rand.Read(q.IV)
		iv = ttlv.IVCounterNonce.Bytes(slices.Clone(q.IV))
	}
	a, err := callCipher(r, q)
	if err != nil {
		return nil, err
	}
	end := len(a.Data)
	if q.GCM && r.minor >= 4 { // Earlier versions have no field for the tag, so it ends the data.
		end -= q.TagBytes
		tag = ttlv.AuthenticationTag.Bytes(a.Data[end:])
	}
	return []ttlv.Item{ttlv.UniqueIdentifier.Text(q.ObjectID), ttlv.Data.Bytes(a.Data[:end]), iv, tag}, nil
}

func decrypt(r *request, p fields) ([]ttlv.Item, error) {
	q, _, err := readCipher(r, p)
	if err != nil {
		return nil, err
	}
	if q.GCM {
		q.Data = append(slices.Clip(q.Data), p.take(ttlv.AuthenticationTag, ttlv.ByteString).Bytes...)
	}
	a, err := callCipher(r, q)
	if err != nil {
		return nil, err
	}
	r.secrets = append(r.secrets, a.Data)
	return []ttlv.Item{ttlv.UniqueIdentifier.Text(q.ObjectID), ttlv.Data.Bytes(a.Data)}, nil
}

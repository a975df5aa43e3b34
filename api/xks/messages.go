package xks

import (
	"strconv"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/crypto"
)

// These are the requests, as defined by the XKS specification. AWS KMS may add fields, which are ignored.
type (
	// requestMetadata describes the AWS KMS call that caused a request. The door does not interpret its values.
	requestMetadata struct {
		AWSPrincipalARN string `json:"awsPrincipalArn"`
		AWSSourceVPC    string `json:"awsSourceVpc"`
		AWSSourceVPCE   string `json:"awsSourceVpce"`
		KMSKeyARN       string `json:"kmsKeyArn"`
		KMSOperation    string `json:"kmsOperation"`
		KMSRequestID    string `json:"kmsRequestId"`
		KMSViaService   string `json:"kmsViaService"`
	}

	metadataOnlyRequest struct {
		Words requestMetadata `json:"requestMetadata"`
	}

	encryptRequest struct {
		Words     requestMetadata `json:"requestMetadata"`
		Data      []byte          `json:"additionalAuthenticatedData"`
		Plaintext kms.Sensitive   `json:"plaintext"`
		Algorithm string          `json:"encryptionAlgorithm"`
		Integrity string          `json:"ciphertextDataIntegrityValueAlgorithm"`
	}

	decryptRequest struct {
		Words      requestMetadata `json:"requestMetadata"`
		Data       []byte          `json:"additionalAuthenticatedData"`
		Ciphertext []byte          `json:"ciphertext"`
		Metadata   []byte          `json:"ciphertextMetadata"`
		IV         []byte          `json:"initializationVector"`
		Tag        []byte          `json:"authenticationTag"`
		Algorithm  string          `json:"encryptionAlgorithm"`
	}
)

// These are the responses, as defined by the XKS specification.
type (
	healthAnswer struct {
		FleetSize int          `json:"xksProxyFleetSize"`
		Vendor    string       `json:"xksProxyVendor"`
		Model     string       `json:"xksProxyModel"`
		EKMVendor string       `json:"ekmVendor"`
		EKMs      []ekmDetails `json:"ekmFleetDetails"`
	}

	ekmDetails struct {
		ID     string `json:"id"`
		Model  string `json:"model"`
		Health string `json:"healthStatus"`
	}

	metadataAnswer struct {
		KeySpec   string   `json:"keySpec"`
		KeyUsage  []string `json:"keyUsage"`
		KeyStatus string   `json:"keyStatus"`
	}

	encryptAnswer struct {
		Metadata   []byte `json:"ciphertextMetadata"`
		IV         []byte `json:"initializationVector"`
		Ciphertext []byte `json:"ciphertext"`
		Tag        []byte `json:"authenticationTag"`
		Integrity  []byte `json:"ciphertextDataIntegrityValue,omitempty"`
	}

	decryptAnswer struct {
		Plaintext kms.Sensitive `json:"plaintext"`
	}
)

// requiredField names a mandatory field and says whether the request has it.
type requiredField struct {
	name  string
	given bool
}

// decodeBody decodes a request body and rejects it if a required field is missing.
func decodeBody(body []byte, into any, must func() []requiredField) error {
	if err := door.DecodeExtensible(body, into); err != nil {
		return err
	}
	for _, m := range must() {
		if !m.given {
			return kms.Errorf(kms.CodeValidation, "The request has no %s.", m.name)
		}
	}
	return nil
}

// checkOnlyValue checks a field for which version 1 of the XKS specification defines a single value. It returns an
// error if the request's value (given) differs from the defined value (known).
func checkOnlyValue(name, given, known string) error {
	if given != known {
		return kms.Errorf(kms.CodeValidation, "The only supported %s is %s.", name, known)
	}
	return nil
}

// requiredAlways returns the metadata fields that every request needs. The methods below add the fields for requests
// about a key and for requests that use a key.
func (m *requestMetadata) requiredAlways() []requiredField {
	return []requiredField{{"requestMetadata.kmsRequestId", m.KMSRequestID != ""},
		{"requestMetadata.kmsOperation", m.KMSOperation != ""}}
}

func (m *requestMetadata) requiredForKey() []requiredField {
	return append(m.requiredAlways(), requiredField{"requestMetadata.awsPrincipalArn", m.AWSPrincipalARN != ""})
}

func (m *requestMetadata) requiredForKeyUse(more ...requiredField) []requiredField {
	return append(append(m.requiredForKey(), requiredField{"requestMetadata.kmsKeyArn", m.KMSKeyARN != ""}), more...)
}

func decodeHealth(body []byte, _ string) (any, error) {
	var q metadataOnlyRequest
	err := decodeBody(body, &q, q.Words.requiredAlways)
	return &crypto.XKSHealthRequest{XKS: crypto.XKS(q.Words)}, err
}

func decodeMetadata(body []byte, key string) (any, error) {
	var q metadataOnlyRequest
	err := decodeBody(body, &q, q.Words.requiredForKey)
	return &crypto.XKSDescribeRequest{XKS: crypto.XKS(q.Words), KeyID: key}, err
}

func decodeEncrypt(body []byte, key string) (any, error) {
	var q encryptRequest
	err := decodeBody(body, &q, func() []requiredField {
		return q.Words.requiredForKeyUse(requiredField{"plaintext", q.Plaintext != nil},
			requiredField{"encryptionAlgorithm", q.Algorithm != ""})
	})
	if err == nil {
		err = checkOnlyValue("encryptionAlgorithm", q.Algorithm, "AES_GCM")
	}
	if err == nil && q.Integrity != "" {
		err = checkOnlyValue("ciphertextDataIntegrityValueAlgorithm", q.Integrity, "SHA_256")
	}
	return &crypto.XKSEncryptRequest{XKS: crypto.XKS(q.Words), KeyID: key, Plaintext: q.Plaintext, Data: q.Data, Integrity: q.Integrity != ""}, err
}

func decodeDecrypt(body []byte, key string) (any, error) {
	var q decryptRequest
	err := decodeBody(body, &q, func() []requiredField {
		return q.Words.requiredForKeyUse(requiredField{"ciphertext", q.Ciphertext != nil},
			requiredField{"initializationVector", q.IV != nil},
			requiredField{"authenticationTag", q.Tag != nil}, requiredField{"encryptionAlgorithm", q.Algorithm != ""})
	})
	if err == nil {
		err = checkOnlyValue("encryptionAlgorithm", q.Algorithm, "AES_GCM")
	}
	return &crypto.XKSDecryptRequest{XKS: crypto.XKS(q.Words), KeyID: key, Ciphertext: q.Ciphertext, Metadata: q.Metadata, IV: q.IV, Tag: q.Tag, Data: q.Data}, err
}

// maxMembers is the maximum number of entries in ekmFleetDetails.
const maxMembers = 10

const vendor = "Lockstep"

// healthResponse builds the response to a health request. It lists each member as an external key manager (EKM),
// because each member is both an XKS proxy and a key manager. Any account may send the request, so the response reveals
// the number and health of the members, but not their IDs or versions.
func (d *Door) healthResponse(answer any) any {
	members := answer.(*crypto.XKSHealth).Members
	a := healthAnswer{FleetSize: len(members), Vendor: vendor, Model: vendor + " " + d.version, EKMVendor: vendor,
		EKMs: []ekmDetails{}}
	for i, m := range members[:min(len(members), maxMembers)] {
		one := ekmDetails{ID: strconv.Itoa(i + 1), Model: vendor, Health: "ACTIVE"}
		if m.Sealed || !m.Healthy {
			one.Health = "UNAVAILABLE"
		}
		a.EKMs = append(a.EKMs, one)
	}
	return a
}

// metadataResponse builds the response to a metadata request. It describes a symmetric encryption key with the names
// that AWS KMS expects, such as AES_256. Other keys keep Lockstep's own names, so that AWS KMS treats them as unusable.
func (d *Door) metadataResponse(answer any) any {
	k := answer.(*kms.KeyAnswer).Key
	a := metadataAnswer{KeySpec: string(k.KeySpec), KeyUsage: []string{string(k.KeyUsage)}, KeyStatus: "DISABLED"}
	if k.KeySpec == kms.SymmetricDefault {
		a.KeySpec = "AES_256"
	}
	if k.KeyUsage == kms.EncryptDecrypt {
		a.KeyUsage = []string{"ENCRYPT", "DECRYPT"}
	}
	if k.KeyState == kms.StateEnabled {
		a.KeyStatus = "ENABLED"
	}
	return a
}

func (d *Door) encryptResponse(answer any) any {
	return encryptAnswer(*answer.(*crypto.XKSEncryptAnswer))
}

func (d *Door) decryptResponse(answer any) any {
	return decryptAnswer(*answer.(*crypto.XKSDecryptAnswer))
}

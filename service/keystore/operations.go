package keystore

import (
	"bytes"
	"crypto/sha256"
	"slices"

	"github.com/lockstep-kms/lockstep/service/material"
)

// The operations of a proxy are named by the ends of their paths.
const (
	opHealth   = "health"
	opMetadata = "metadata"
	opEncrypt  = "encrypt"
	opDecrypt  = "decrypt"
)

const algorithm = "AES_GCM"

// request is the body of any request. What the specification calls plaintext is an inner ciphertext here.
type request struct {
	Call      Call   `json:"requestMetadata"`
	Algorithm string `json:"encryptionAlgorithm,omitempty"`
	Integrity string `json:"ciphertextDataIntegrityValueAlgorithm,omitempty"`
	AAD       []byte `json:"additionalAuthenticatedData,omitempty"`
	Plaintext []byte `json:"plaintext,omitempty"`
	outerLayer
}

type outerLayer struct {
	Metadata   []byte `json:"ciphertextMetadata,omitempty"`
	IV         []byte `json:"initializationVector,omitempty"`
	Ciphertext []byte `json:"ciphertext,omitempty"`
	Tag        []byte `json:"authenticationTag,omitempty"`
}

// CheckHealth returns nil if the proxy accepts the credential and has a key manager that serves.
func (c *Client) CheckHealth(call Call) error {
	var a struct {
		Managers []struct {
			Status string `json:"healthStatus"`
		} `json:"ekmFleetDetails"`
	}
	var managers Managers
	call.Principal = "" // A health check is made for nobody.
	err := c.do(opHealth, request{Call: call}, &a, func() *Error {
		for _, m := range a.Managers {
			switch m.Status {
			case "ACTIVE":
				managers.Active++
			case "DEGRADED":
				managers.Degraded++
			case "UNAVAILABLE":
				managers.Unavailable++
			default:
				return invalid("a key manager has an unknown healthStatus")
			}
		}
		switch len(a.Managers) {
		case 0:
			return invalid("it lists no key manager")
		case managers.Unavailable:
			return failed(Unreachable, "reports that all of its key managers are unavailable")
		}
		return nil
	})
	if FaultOf(err) != Busy {
		c.note(call.Store, func(s *Status) { s.Checked, s.Healthy, s.Managers = true, err == nil, managers })
	}
	return err
}

// CheckKey returns nil if the external key is an enabled AES-256 key that encrypts and decrypts.
func (c *Client) CheckKey(call Call) error {
	var a struct {
		Spec   string   `json:"keySpec"`
		Usage  []string `json:"keyUsage"`
		Status string   `json:"keyStatus"`
	}
	return c.do(opMetadata, request{Call: call}, &a, func() *Error {
		switch {
		case a.Spec == "" || a.Status == "":
			return invalid("it lacks keySpec or keyStatus")
		case a.Spec != "AES_256":
			return failed(KeyUnusable, "reports that the external key's spec is not AES_256")
		case !slices.Contains(a.Usage, "ENCRYPT") || !slices.Contains(a.Usage, "DECRYPT"):
			return failed(KeyUnusable, "reports that the external key's usage lacks ENCRYPT or DECRYPT")
		case a.Status != "ENABLED":
			return failed(KeyUnusable, "reports that the external key is not ENABLED")
		}
		return nil
	})
}

// Encrypt has the external key encrypt an inner ciphertext. It demands the integrity value, with which the proxy
// vouches that exactly these bytes decrypt.
func (c *Client) Encrypt(call Call, aad, inner []byte) (material.OuterLayer, error) {
	var a struct {
		outerLayer
		Integrity []byte `json:"ciphertextDataIntegrityValue"`
	}
	q := request{Call: call, Algorithm: algorithm, Integrity: "SHA_256", AAD: aad, Plaintext: inner}
	err := c.do(opEncrypt, q, &a, func() *Error {
		integrity := sha256.Sum256(slices.Concat(aad, a.Metadata, a.IV, a.Ciphertext, a.Tag))
		switch {
		case !material.OuterLayer(a.outerLayer).WellFormed() || len(a.Ciphertext) != len(inner):
			return invalid("a part of the ciphertext has the wrong size")
		case !bytes.Equal(a.Integrity, integrity[:]):
			return invalid("the ciphertext's integrity value is missing or wrong")
		case bytes.Equal(a.Ciphertext, inner):
			return invalid("the data came back unencrypted")
		}
		return nil
	})
	return material.OuterLayer(a.outerLayer), err
}

// Decrypt has the external key remove the outer layer, and passes the inner ciphertext to open. That function reports
// whether the bytes are genuine.
func (c *Client) Decrypt(call Call, aad []byte, outer material.OuterLayer, open func(inner []byte) bool) error {
	var a struct {
		Plaintext []byte `json:"plaintext"`
	}
	q := request{Call: call, Algorithm: algorithm, AAD: aad, outerLayer: outerLayer(outer)}
	return c.do(opDecrypt, q, &a, func() *Error {
		if len(a.Plaintext) != len(outer.Ciphertext) || !open(a.Plaintext) {
			return invalid("the decrypted bytes are not data that this key encrypted")
		}
		return nil
	})
}

package rest

import (
	"bytes"
	"encoding/base64"
	"slices"
	"sync"

	"github.com/go-json-experiment/json"

	"github.com/lockstep-kms/lockstep/kms"
)

// answerRoom is memory for most answers. Those in rooms are wiped.
type answerRoom [64 << 10]byte

var rooms = sync.Pool{New: func() any { return new(answerRoom) }}

// encode renders an answer; a non-nil awaiting stands beside the answer's members. It may use room, which is empty.
func encode(room []byte, answer any, awaiting []string) ([]byte, error) {
	if awaiting == nil {
		if body := encodeCrypto(room, answer); body != nil {
			return body, nil
		}
	}
	if answer == nil {
		answer = struct{}{}
	}
	body, err := json.Marshal(answer)
	if err != nil || awaiting == nil {
		return body, err
	}
	names, err := json.Marshal(awaiting)
	if err != nil {
		return nil, err
	}
	body = bytes.TrimSuffix(body, []byte("}"))
	if len(body) > 1 {
		body = append(body, ',')
	}
	body = append(body, `"awaiting":`...)
	return append(append(body, names...), '}'), nil
}

// encodeCrypto renders the answers that most requests get, as json.Marshal would and several times as
// fast; nil for every other answer, and for text that needs escaping.
func encodeCrypto(room []byte, answer any) []byte {
	o := writer{b: room}
	switch a := answer.(type) {
	case *kms.EncryptAnswer:
		o.begin(len(a.CiphertextBlob))
		o.bytes(`{"ciphertext":"`, a.CiphertextBlob)
		o.text(`","key_id":"`, a.KeyID)
		o.text(`","encryption_algorithm":"`, string(a.EncryptionAlgorithm))
	case *kms.DecryptAnswer:
		o.begin(len(a.Plaintext))
		o.bytes(`{"plaintext":"`, a.Plaintext)
		o.text(`","key_id":"`, a.KeyID)
		o.text(`","encryption_algorithm":"`, string(a.EncryptionAlgorithm))
		o.optional(`","key_material_id":"`, a.KeyMaterialID)
	case *kms.GenerateDataKeyAnswer:
		o.begin(len(a.Plaintext) + len(a.CiphertextBlob))
		if len(a.Plaintext) > 0 {
			o.bytes(`{"plaintext":"`, a.Plaintext)
			o.bytes(`","ciphertext":"`, a.CiphertextBlob)
		} else {
			o.bytes(`{"ciphertext":"`, a.CiphertextBlob)
		}
		o.text(`","key_id":"`, a.KeyID)
		o.optional(`","key_material_id":"`, a.KeyMaterialID)
	case *kms.BatchAnswer:
		return o.batch(a.Results)
	default:
		return nil
	}
	return o.end(`"}`)
}

// batch renders results that are all successes; nil for others.
func (o *writer) batch(results []kms.BatchResult) []byte {
	size := 0
	for _, r := range results {
		if r.Error != nil || r.KeyID == "" {
			return nil
		}
		size += len(r.Plaintext) + len(r.CiphertextBlob) + len(r.KeyID) + len(`{"plaintext":"","ciphertext":"","key_id":""},`)
	}
	o.begin(size)
	o.b = append(o.b, `{"results":[`...)
	for _, r := range results {
		o.b = append(o.b, '{')
		if r.Plaintext != nil {
			o.bytes(`"plaintext":"`, r.Plaintext)
			o.b = append(o.b, `",`...)
		}
		if r.CiphertextBlob != nil {
			o.bytes(`"ciphertext":"`, r.CiphertextBlob)
			o.b = append(o.b, `",`...)
		}
		o.text(`"key_id":"`, r.KeyID)
		o.b = append(o.b, `"},`...)
	}
	o.b = bytes.TrimSuffix(o.b, []byte(","))
	return o.end(`]}`)
}

// writer renders an object of strings; what stands before a value also ends the one before it.
type writer struct {
	b      []byte
	escape bool // a text needs escaping
}

func (o *writer) begin(blobs int) { o.b = slices.Grow(o.b, 384+blobs*4/3) }

func (o *writer) end(with string) []byte {
	if o.escape {
		clear(o.b)
		return nil
	}
	return append(o.b, with...)
}

func (o *writer) bytes(before string, value []byte) {
	o.b = base64.StdEncoding.AppendEncode(append(o.b, before...), value)
}

func (o *writer) text(before, value string) {
	for _, c := range []byte(value) {
		if c < 0x20 || c > 0x7e || c == '"' || c == '\\' {
			o.escape = true
			break
		}
	}
	o.b = append(append(o.b, before...), value...)
}

func (o *writer) optional(before, value string) {
	if value != "" {
		o.text(before, value)
	}
}

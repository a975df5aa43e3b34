package rest

import (
	"bytes"
	"encoding/base64"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"slices"
	"strconv"
	"sync"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// responseBuf is a buffer that is large enough for most responses. A buffer is wiped before it returns to
// responseBufPool.
type responseBuf [64 << 10]byte

var responseBufPool = sync.Pool{New: func() any { return new(responseBuf) }}

// encode renders a response as JSON. If members have not seen a change yet, it adds the fields "awaiting" and
// "awaiting_sites". It also adds any "skipped_versions". encode may append to buf, which must be empty.
func encode(buf []byte, result *gate.Result) ([]byte, error) {
	answer, awaiting := result.Answer, result.Awaiting
	if awaiting == nil {
		if body := encodeCrypto(buf, answer); body != nil {
			return body, nil
		}
	}
	if answer == nil {
		answer = struct{}{}
	}
	// Audit records are passed on as they were written, and earlier releases wrote some with a name twice.
	body, err := json.Marshal(answer, jsontext.AllowDuplicateNames(true))
	if err != nil || awaiting == nil && len(result.AwaitingSites) == 0 && len(result.SkippedVersions) == 0 {
		return body, err
	}
	extra, err := json.Marshal(struct {
		Nodes   []string          `json:"awaiting,omitzero"`
		Sites   []kms.AwaitedSite `json:"awaiting_sites,omitempty"`
		Skipped []int             `json:"skipped_versions,omitempty"`
	}{awaiting, result.AwaitingSites, result.SkippedVersions})
	if err != nil {
		return nil, err
	}
	body = bytes.TrimSuffix(body, []byte("}"))
	if len(body) > 1 {
		body = append(body, ',')
	}
	return append(body, extra[1:]...), nil
}

// encodeCrypto renders the most common responses exactly as json.Marshal would, but several times faster. It returns
// nil for any other response, and for text that needs escaping.
func encodeCrypto(buf []byte, answer any) []byte {
	o := jsonWriter{b: buf}
	version := 0
	switch a := answer.(type) {
	case *kms.EncryptAnswer:
		o.begin(len(a.CiphertextBlob))
		o.bytes(`{"ciphertext":"`, a.CiphertextBlob)
		o.text(`","key_id":"`, a.KeyID)
		o.text(`","encryption_algorithm":"`, string(a.EncryptionAlgorithm))
		version = a.KeyVersion
	case *kms.DecryptAnswer:
		o.begin(len(a.Plaintext))
		o.bytes(`{"plaintext":"`, a.Plaintext)
		o.text(`","key_id":"`, a.KeyID)
		o.text(`","encryption_algorithm":"`, string(a.EncryptionAlgorithm))
		o.optionalText(`","key_material_id":"`, a.KeyMaterialID)
		version = a.KeyVersion
	case *kms.GenerateDataKeyAnswer:
		o.begin(len(a.Plaintext) + len(a.CiphertextBlob))
		if len(a.Plaintext) > 0 {
			o.bytes(`{"plaintext":"`, a.Plaintext)
			o.bytes(`","ciphertext":"`, a.CiphertextBlob)
		} else {
			o.bytes(`{"ciphertext":"`, a.CiphertextBlob)
		}
		o.text(`","key_id":"`, a.KeyID)
		o.optionalText(`","key_material_id":"`, a.KeyMaterialID)
		version = a.KeyVersion
	case *kms.BatchAnswer:
		return o.batch(a.Results)
	default:
		return nil
	}

	o.keyVersion(version)
	return o.end(`}`)
}

// batch renders a batch in which every item succeeded. It returns nil for any other batch.
func (o *jsonWriter) batch(results []kms.BatchResult) []byte {
	size := 0
	for _, r := range results {
		if r.Error != nil || r.KeyID == "" {
			return nil
		}
		size += len(r.Plaintext) + len(r.CiphertextBlob) + len(r.KeyID) +
			len(`{"plaintext":"","ciphertext":"","key_id":"","key_version":4294967295},`)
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
		o.keyVersion(r.KeyVersion)
		o.b = append(o.b, `},`...)
	}
	o.b = bytes.TrimSuffix(o.b, []byte(","))
	return o.end(`]}`)
}

// jsonWriter renders a JSON object whose values are strings. Its methods take the literal JSON that precedes a value,
// which includes the closing quote of the previous value.
type jsonWriter struct {
	b             []byte
	needsEscaping bool // set if a string needs escaping
}

// begin makes room for a response with the given number of bytes of binary data.
func (o *jsonWriter) begin(blobs int) { o.b = slices.Grow(o.b, 416+blobs*4/3) }

func (o *jsonWriter) end(with string) []byte {
	if o.needsEscaping {
		clear(o.b)
		return nil
	}
	return append(o.b, with...)
}

func (o *jsonWriter) bytes(before string, value []byte) {
	o.b = base64.StdEncoding.AppendEncode(append(o.b, before...), value)
}

func (o *jsonWriter) text(before, value string) {
	for _, c := range []byte(value) {
		if c < 0x20 || c > 0x7e || c == '"' || c == '\\' {
			o.needsEscaping = true
			break
		}
	}
	o.b = append(append(o.b, before...), value...)
}

// keyVersion closes the last string of an object, and adds the key's version if there is one.
func (o *jsonWriter) keyVersion(version int) {
	o.b = append(o.b, '"')
	if version != 0 {
		o.b = strconv.AppendInt(append(o.b, `,"key_version":`...), int64(version), 10)
	}
}

func (o *jsonWriter) optionalText(before, value string) {
	if value != "" {
		o.text(before, value)
	}
}

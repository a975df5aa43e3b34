package rest

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// responseBuf is a buffer that is large enough for most responses. A buffer is wiped before it returns to
// responseBufPool.
type responseBuf [128 << 10]byte

var responseBufPool = sync.Pool{New: func() any { return new(responseBuf) }}

// encode renders a response as JSON. If members have not seen a change yet, it adds the fields "awaiting" and
// "awaiting_sites". It also adds any "skipped_versions". encode may append to buf, which must be empty. Wiping the
// result leaves no copy of a secret, unlike with json.Marshal, which has a pool of its own.
func encode(buf []byte, result *gate.Result) ([]byte, error) {
	answer, awaiting := result.Answer, result.Awaiting
	if answer == nil {
		answer = struct{}{}
	}
	buf = slices.Grow(buf, 2*sizeOf(reflect.ValueOf(answer))) // Growing later would leave a copy behind.
	out := bytes.NewBuffer(buf)
	// Audit records are passed on as they were written, and earlier releases wrote some with a name twice.
	err := json.MarshalWrite(out, answer, jsontext.AllowDuplicateNames(true))
	if err != nil || out.Cap() != cap(buf) {
		clear(buf[:cap(buf)])
	}
	body := out.Bytes()
	if err != nil || awaiting == nil && len(result.AwaitingSites) == 0 && len(result.SkippedVersions) == 0 {
		return body, err
	}
	extra, err := json.Marshal(struct {
		Nodes   []string          `json:"awaiting,omitzero"`
		Sites   []kms.AwaitedSite `json:"awaiting_sites,omitempty"`
		Skipped []int             `json:"skipped_versions,omitempty"`
	}{awaiting, result.AwaitingSites, result.SkippedVersions})
	if err != nil {
		return body, err
	}
	body = bytes.TrimSuffix(body, []byte("}"))
	if len(body) > 1 {
		body = append(body, ',')
	}
	return append(body, extra[1:]...), nil
}

// sizeOf estimates the size of a value in JSON, before base64 and escapes.
func sizeOf(v reflect.Value) (size int) {
	const name = 24
	v = reflect.Indirect(v)
	switch {
	case v.Kind() == reflect.String, v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8:
		return v.Len()
	case v.Kind() == reflect.Slice:
		for i := range v.Len() {
			size += sizeOf(v.Index(i))
		}
	case v.Kind() == reflect.Struct && v.Type() != reflect.TypeFor[time.Time]():
		for i := range v.NumField() {
			size += name + sizeOf(v.Field(i))
		}
	}
	return size
}

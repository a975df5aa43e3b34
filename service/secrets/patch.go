package secrets

import (
	"bytes"
	"encoding/json/jsontext"
	"maps"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// These messages are used by the Vault door. Each is applied to the secret as it is when the change commits, so
// concurrent patches do not undo each other.
//
//	OpPutSecret     *PatchRequest         -> *kms.PutSecretAnswer
//	OpUpdateSecret  *PatchSettingsRequest -> *kms.Empty
type (
	// PatchRequest adds a version that is the newest one with Value applied as a JSON merge patch (RFC 7396).
	PatchRequest struct{ kms.PutSecretRequest }

	// PatchSettingsRequest changes a secret that exists. Metadata is added to what the secret has.
	PatchSettingsRequest struct {
		kms.UpdateSecretRequest
		Remove []string // names of metadata to remove
	}
)

func checkPatch(r *gate.Request, q *PatchRequest) error {
	r.NoteTrue("patch", true)
	return checkPut(r, &q.PutSecretRequest)
}

func patch(r *gate.Request, q *PatchRequest) (*gate.Change, error) {
	c := beginChange("secret.written")
	s, err := find(r, q.Name)
	if err != nil {
		return nil, err
	}
	m, err := checkWrite(r, s, q.CAS)
	if err != nil {
		return nil, err
	}
	_, old, err := readVersion(r, s, 0)
	if err != nil {
		return nil, err
	}
	defer secret.Wipe(old)
	// The result is no longer than its sources, so the buffer never moves and leaves no copy behind.
	value := appendPatched(make([]byte, 0, len(old)+len(q.Value)), old, q.Value)
	defer secret.Wipe(value)
	if err := checkValueSize(r, value); err != nil {
		return nil, err
	}
	return addVersion(r, c, s, m, value)
}

// member is a member of a JSON object. Its slices point into the object's text.
type member struct {
	name          string
	quoted, value jsontext.Value
}

// membersOf returns the members of a valid JSON value in their order, or nil if it is not an object.
func membersOf(v jsontext.Value) (all []member) {
	if v.Kind() != '{' {
		return nil
	}
	d := jsontext.NewDecoder(bytes.NewBuffer(v)) // The decoder reads a bytes.Buffer in place.
	next := func() jsontext.Value {
		read, _ := d.ReadValue()
		end := int(d.InputOffset())
		return v[end-len(read) : end]
	}
	for _, err := d.ReadToken(); err == nil && d.PeekKind() == '"'; {
		quoted := next()
		name, _ := jsontext.AppendUnquote(nil, quoted)
		all = append(all, member{string(name), quoted, next()})
	}
	return all
}

// appendPatched appends the result of a JSON merge patch. What the patch does not name keeps its exact text, so that no
// number is rounded.
func appendPatched(out []byte, target, patch []byte) []byte {
	if jsontext.Value(patch).Kind() != '{' {
		return append(out, patch...)
	}
	changes := membersOf(patch)
	pending := make(map[string]jsontext.Value, len(changes))
	for _, m := range changes {
		pending[m.name] = m.value
	}
	out = append(out, '{')
	start := len(out)
	add := func(quoted, old, change jsontext.Value) {
		if change.Kind() == 'n' {
			return
		}
		if len(out) > start {
			out = append(out, ',')
		}
		if out = append(append(out, quoted...), ':'); change == nil {
			out = append(out, old...)
		} else {
			out = appendPatched(out, old, change)
		}
	}
	for _, m := range membersOf(target) {
		add(m.quoted, m.value, pending[m.name])
		delete(pending, m.name)
	}
	for _, m := range changes {
		if change, isNew := pending[m.name]; isNew {
			add(m.quoted, nil, change)
		}
	}
	return append(out, '}')
}

// AppendSubkeys appends a secret's value with everything but the names replaced by null. Objects at the given depth
// become null too, unless depth is 0.
func AppendSubkeys(out, value []byte, depth int) []byte {
	out = append(out, '{')
	for i, m := range membersOf(value) {
		if i > 0 {
			out = append(out, ',')
		}
		out = append(append(out, m.quoted...), ':')
		if depth != 1 && m.value.Kind() == '{' && len(bytes.TrimSpace(m.value[1:])) > len("}") {
			out = AppendSubkeys(out, m.value, max(0, depth-1))
		} else {
			out = append(out, "null"...)
		}
	}
	return append(out, '}')
}

func checkPatchSettings(r *gate.Request, q *PatchSettingsRequest) error {
	r.NoteTrue("patch", true)
	r.NoteInt("metadataRemoved", len(q.Remove))
	return checkUpdate(r, &q.UpdateSecretRequest)
}

func patchSettings(r *gate.Request, q *PatchSettingsRequest) (*gate.Change, error) {
	s, err := find(r, q.Name)
	if err != nil {
		return nil, err
	}
	whole := q.UpdateSecretRequest
	whole.Metadata = map[string]string{}
	maps.Copy(whole.Metadata, s.Metadata)
	maps.Copy(whole.Metadata, q.Metadata)
	for _, name := range q.Remove {
		delete(whole.Metadata, name)
	}
	if err := checkMetadata(whole.Metadata); err != nil {
		return nil, err
	}
	return update(r, &whole)
}

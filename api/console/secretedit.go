package console

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/envfile"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// edits has the ways in which the form that writes a secret makes the new value, by its field "edit". Each completes
// the request, and returns what to tell the visitor afterwards.
var edits = map[string]func(*visit, *kms.PutSecretRequest) (string, error){
	"": replaceValue, "set": setField, "change": setField, "remove": removeField, "restore": restoreVersion,
}

// readValue reads a version for an edit. The caller must wipe the response.
func readValue(v *visit, version int) (*kms.GetSecretAnswer, error) {
	return call[kms.GetSecretAnswer](v, kms.OpGetSecret, &kms.GetSecretRequest{Name: v.SecretName(), Version: version})
}

// warn adds a warning, unless it is empty, to the message that follows the write.
func (v *visit) warn(warning string) {
	if warning != "" {
		v.warnings = append(v.warnings, warning)
	}
}

// replaceValue writes what the visitor typed, and names the fields that it lacks.
func replaceValue(v *visit, r *kms.PutSecretRequest) (string, error) {
	value, err := parseSecretValue(v.Text(secretField))
	if err != nil {
		return "", err
	}
	r.Value = value

	isFirst := r.CAS != nil && *r.CAS == 0
	var old *kms.GetSecretAnswer
	if !isFirst && v.may(kms.OpGetSecret) {
		old, _ = readValue(v, baseVersion(r)) // A failure is reported below, and does not stop the write.
	}

	var previous []byte
	if old != nil {
		defer gate.WipeAnswer(old)
		previous = old.Value
	} else if !isFirst {
		v.warn("It has only the fields that you wrote. The previous version could not be read, so any others are " +
			"not named here.")
	}
	if dropped := envfile.Dropped(previous, value); len(dropped) > 0 {
		v.warn(fmt.Sprintf("It dropped the fields %s of version %d.", listFields(dropped), old.Version.Version))
	}
	v.warn(envfile.RunWarning(previous, value))
	return "", nil
}

// listFields formats names of fields so that they fit into a message's cookie.
func listFields(names []string) string {
	const mostBytes = 600
	list := fmt.Sprintf("%.60q", names[0])
	for i, name := range names[1:] {
		if len(list) > mostBytes {
			return fmt.Sprintf("%s and %d more", list, len(names)-1-i)
		}
		list += fmt.Sprintf(", %.60q", name)
	}
	return list
}

// showWriteEquivalent shows the command for the form. An edit is not one REST call, and 'secret put' would drop fields.
func showWriteEquivalent(v *visit, r *kms.PutSecretRequest) {
	field := cmp.Or(v.Text("field"), "FIELD")
	verb, arguments := "patch", text.ShellWord(field+"=-")
	switch edit := v.Field("edit"); {
	case edit == "":
		v.showEquivalent(kms.OpPutSecret, r)
		return
	case edit == "restore":
		verb, arguments = "rollback", "--version "+text.ShellWord(v.Field("version"))
	case edit == "remove":
		arguments = "--remove " + text.ShellWord(field)
	case v.Field("json") != "" || strings.Contains(field, "=") || field[0] == '-':
		return // The command line cannot express these.
	}
	command := "lockstep secret " + verb + " " + text.ShellWord(r.Name) + " " + arguments
	if v.Region() != v.door.Regions[0] {
		command += " --region " + text.ShellWord(v.Region())
	}
	v.Same = append(v.Same, equivalentCommand{Name: "secret " + verb, Command: command})
}

// baseVersion returns the version that a write follows, or 0 if that is whichever is the newest.
func baseVersion(r *kms.PutSecretRequest) int {
	if r.CAS == nil {
		return 0
	}
	return *r.CAS
}

// editFields applies a change to the fields of the version that the write follows.
func editFields(v *visit, r *kms.PutSecretRequest, change func(envfile.Fields) (string, error)) (string, error) {
	old, err := readValue(v, baseVersion(r))
	if err != nil {
		return "", err
	}
	defer gate.WipeAnswer(old)
	fields := envfile.FieldsOf(old.Value)
	defer fields.Wipe()
	said, err := change(fields)
	if err == nil {
		r.Value, r.CAS = fields.Object(), new(old.Version.Version)
		v.warn(envfile.RunWarning(old.Value, r.Value))
	}
	return said, err
}

func errNoField() error {
	return kms.Errorf(kms.CodeValidation, "Nothing was written: the newest version does not have this field.")
}

func setField(v *visit, r *kms.PutSecretRequest) (string, error) {
	name, isTyped := v.Text("field"), v.Field("edit") == "set"
	if isTyped {
		if name = strings.TrimSpace(name); name == "" || strings.Contains(name, "=") {
			return "", kms.Errorf(kms.CodeValidation, "Nothing was written: enter only the field's name, without =.")
		}
	}
	return editFields(v, r, func(fields envfile.Fields) (string, error) {
		old, value := fields[name], envfile.Encode(v.Text(secretField))
		defer clear(old)
		if v.Field("json") != "" {
			if value = []byte(strings.TrimSpace(v.Text(secretField))); !json.Valid(value) {
				return "", kms.Errorf(kms.CodeValidation, "Nothing was written: the value is not valid JSON. To "+
					"store it as text, clear the checkbox.")
			}
		} else if envfile.HasStrayNewline(v.Text(secretField)) {
			v.warn("Its value ends with a newline, which was stored too. If that is not intended, change the field " +
				"and delete the empty last line.")
		}
		fields[name] = value
		said := fmt.Sprintf(" The field %.60q was ", name)
		switch {
		case old == nil && !isTyped:
			return "", errNoField()
		case old == nil:
			return said + "added.", nil
		case old[0] != '"' && value[0] == '"':
			return said + "changed, and is now text instead of another JSON type.", nil
		}
		return said + "changed.", nil
	})
}

func removeField(v *visit, r *kms.PutSecretRequest) (string, error) {
	return editFields(v, r, func(fields envfile.Fields) (string, error) {
		name := v.Text("field")
		if fields[name] == nil {
			return "", errNoField()
		}
		clear(fields[name])
		delete(fields, name)
		return fmt.Sprintf(" The field %.60q was removed.", name), nil
	})
}

func restoreVersion(v *visit, r *kms.PutSecretRequest) (string, error) {
	version, err := strconv.Atoi(v.Field("version"))
	if err != nil || version < 1 {
		return "", errUnknownForm()
	}
	old, err := readValue(v, version)
	if err != nil {
		return "", err
	}
	defer gate.WipeAnswer(old)
	r.Value = slices.Clone(old.Value)
	v.warn(envfile.RunWarning(nil, r.Value))
	return fmt.Sprintf(" It has the value of version %d.", version), nil
}

// openEdit starts an edit from a button on the secret's page. The form for a change shows the field's present value.
func openEdit(v *visit) error {
	if v.Field("edit") != "change" {
		return nil
	}
	old, err := readValue(v, baseVersion(putSecretRequest(v)))
	if err != nil {
		return err
	}
	defer gate.WipeAnswer(old)
	fields := envfile.FieldsOf(old.Value)
	defer fields.Wipe()
	name := v.Text("field")
	if fields[name] == nil {
		return errNoField()
	}
	shown := showField(name, fields[name])
	if string(fields[name]) == `""` {
		return nil
	}
	if v.form.Set(secretField, shown.Text); shown.IsJSON {
		v.form.Set("json", "on")
	}
	return nil
}

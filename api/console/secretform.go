package console

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/internal/envfile"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// secretField is the form field that holds a secret's value.
const secretField = "content"

// showSecretForm shows the form that writes a secret: a new one, or the next version of the one that the URL names.
// The form's field "cas" holds the newest version that the visitor knows of, and "was" the name of that secret.
func showSecretForm(v *visit) error {
	isNew := !v.query.Has("name")
	v.Data["New"], v.subject = isNew, v.SecretName()
	if isNew {
		v.subject = v.Field("prefix")[:strings.LastIndex(v.Field("prefix"), "/")+1]
	}
	// Only a POST says what an edit is about, so that no link chooses one and no URL has a field's name. After a
	// reload, Back or a new sign-in, the form that replaces every field must not take its place.
	if !v.isPost() && v.query.Has("edit") {
		v.redirect(v.SecretPage(v.SecretName()), flashMessage{Warn: true, Text: "The edit form was closed because " +
			"you reloaded it, went back or signed in again. To make a change, open it again from this page."})
		return nil
	}
	if !v.isPost() { // A link must not be able to fill in the value, or choose the key or an edit.
		for _, name := range []string{secretField, "key", "was", "edit"} {
			v.form.Del(name)
		}
		if isNew {
			v.form.Set("name", v.Field("prefix"))
		}
	}
	if !isNew || v.Text("was") != "" {
		s, err := describeSecret(v)
		if !v.isPost() {
			if err != nil && kms.CodeOf(err) != kms.CodeAccessDenied {
				return err
			}
			acceptNewestVersion(v, s)
		}
		v.Data["Secret"], v.Data["Doomed"] = s, doomedVersions(s)
	}
	r := putSecretRequest(v)
	if r.Name == "" || strings.HasSuffix(r.Name, "/") {
		r.Name = "kv/NAME"
	}
	showWriteEquivalent(v, r)
	return nil
}

// describeSecret returns nil if the visitor cannot describe the form's secret.
func describeSecret(v *visit) (*kms.SecretAnswer, error) {
	if !v.mayOn(kms.OpDescribeSecret, v.SecretName()) {
		return nil, nil
	}
	return call[kms.SecretAnswer](v, kms.OpDescribeSecret, &kms.SecretRequest{Name: v.SecretName()})
}

func newestVersion(s *kms.SecretAnswer) int {
	if len(s.Versions) == 0 {
		return 0
	}
	return s.Versions[len(s.Versions)-1].Version
}

// acceptNewestVersion makes the form write on top of the secret's newest version. If the visitor may not describe the
// secret, s is nil, and the form writes on top of whatever is there.
func acceptNewestVersion(v *visit, s *kms.SecretAnswer) {
	v.form.Set("was", v.SecretName())
	v.form.Del("cas")
	if s != nil {
		v.form.Set("cas", strconv.Itoa(newestVersion(s)))
	}
}

// doomedVersions names the versions that the next write destroys.
func doomedVersions(s *kms.SecretAnswer) string {
	if s == nil {
		return ""
	}
	return formatVersions(s.NextWriteDestroys)
}

func formatVersions(ascending []int) string {
	switch n := len(ascending); n {
	case 0:
		return ""
	case 1:
		return fmt.Sprintf("version %d", ascending[0])
	default:
		return fmt.Sprintf("versions %d to %d", ascending[0], ascending[n-1])
	}
}

// putSecretRequest returns the form's request, without the value.
func putSecretRequest(v *visit) *kms.PutSecretRequest {
	r := &kms.PutSecretRequest{Name: v.SecretName(), KeyID: names.Key(v.Field("key")), CAS: new(0)}
	if r.Name != "" && v.Text("was") == r.Name {
		var err error
		if *r.CAS, err = strconv.Atoi(v.Field("cas")); err != nil {
			r.CAS = nil
		}
	}
	return r
}

func handleSecretForm(v *visit) error {
	if v.subject = v.SecretName(); edits[v.Field("edit")] == nil {
		v.form.Del("edit")
		return errUnknownForm()
	}
	switch v.Field("do") {
	case "open":
		return openEdit(v)
	case "load":
		return loadSecretIntoForm(v)
	case "save":
		return saveSecret(v)
	}
	return errUnknownForm()
}

func loadSecretIntoForm(v *visit) error {
	r := &kms.GetSecretRequest{Name: v.SecretName()}
	v.showEquivalent(kms.OpGetSecret, r)
	a, err := call[kms.GetSecretAnswer](v, kms.OpGetSecret, r)
	if err != nil {
		return err
	}
	defer gate.WipeAnswer(a)
	const maxIndented = 64 << 10 // Indentation can multiply the size, and the form must fit into a request.
	text := string(a.Value)
	if len(text) <= maxIndented {
		if indented := indentJSON(text); len(indented) <= maxIndented {
			text = indented
		}
	}
	v.form.Set(secretField, text)
	v.form.Set("was", r.Name)
	v.form.Set("cas", strconv.Itoa(a.Version.Version))
	return nil
}

func saveSecret(v *visit) error {
	r := putSecretRequest(v)
	said, err := edits[v.Field("edit")](v, r)
	if err != nil {
		return err
	}
	defer clear(r.Value)
	var s *kms.SecretAnswer
	if r.CAS != nil && *r.CAS > 0 {
		s, _ = describeSecret(v)
	}
	if doomed := doomedVersions(s); doomed != "" && newestVersion(s) == *r.CAS && v.Field("sure") == "" {
		return kms.Errorf(kms.CodeValidation, "Nothing was written: select the checkbox to confirm destroying %s.",
			doomed)
	}
	a, err := call[kms.PutSecretAnswer](v, kms.OpPutSecret, r)
	if errors.Is(err, kms.ErrCheckAndSet) {
		s, _ = describeSecret(v)
		acceptNewestVersion(v, s)
		if baseVersion(r) == 0 && !v.query.Has("name") {
			return kms.Errorf(kms.CodeInvalidState, "Nothing was written: %s already exists. Choose another name, or "+
				"save again to replace all its fields with a new version.", r.Name)
		}
		again := "write your value as"
		if edit := v.Field("edit"); edit != "" && edit != "restore" {
			again = "apply your change to"
		}
		return kms.Errorf(kms.CodeInvalidState, "Nothing was written: %s has a version that you may not have seen. "+
			"Save again to %s the newest version.", r.Name, again)
	}
	if err != nil {
		return err
	}
	done := fmt.Sprintf("Version %d was saved.", a.Version.Version)
	if len(a.Destroyed) > 0 {
		done += " This write destroyed " + formatVersions(a.Destroyed) + "."
	}
	for _, warning := range a.Warnings {
		done += " " + warning
	}
	done = strings.TrimSpace(done + said + " " + strings.Join(v.warnings, " "))
	showWriteEquivalent(v, r)
	v.redirect(v.SecretPage(r.Name), flashMessage{Text: done, Warn: len(v.warnings) > 0, Same: v.Same})
	return nil
}

// parseSecretValue returns the JSON object for a text that is either JSON or a .env file. Its errors name only a
// line's number, because errors are logged.
func parseSecretValue(text string) (kms.Sensitive, error) {
	if strings.HasPrefix(strings.TrimSpace(text), "{") {
		if wrong, is := errors.AsType[*json.SyntaxError](json.Unmarshal([]byte(text), &struct{}{})); is {
			return nil, kms.Errorf(kms.CodeValidation, "Nothing was written: the value is not valid JSON at line %d.",
				1+strings.Count(text[:max(0, wrong.Offset-1)], "\n"))
		}
		if err := envfile.CheckNotResponse([]byte(text)); err != nil {
			return nil, kms.Errorf(kms.CodeValidation, "Nothing was written: %s.", err)
		}
		var value bytes.Buffer
		err := json.Compact(&value, []byte(text))
		return value.Bytes(), err
	}
	fields, err := envfile.Parse([]byte(text), envfile.Options{})
	if err != nil {
		message := strings.ReplaceAll(err.Error(), "--expand", "'lockstep secret put --expand'")
		return nil, kms.Errorf(kms.CodeValidation, "Nothing was written: %s.", message)
	}
	if len(fields) == 0 {
		return nil, kms.Errorf(kms.CodeValidation, "Nothing was written: the value is empty.")
	}
	return envfile.Encode(fields), nil
}

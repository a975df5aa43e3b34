package console

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/lockstep-kms/lockstep/api/allow"
	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/internal/envfile"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/secrets"
)

const (
	versionRows    = 20
	maxFieldsShown = 100 // A value with more fields is shown only as a whole.
)

// SecretPage returns the URL of a secret's page, or of a folder's if the name is empty or ends in a slash.
func (v *visit) SecretPage(name string) string {
	if name == "" || strings.HasSuffix(name, "/") {
		return link("/ui/secrets", "prefix", name, "region", v.Field("region"))
	}
	return link("/ui/secrets/secret", "name", name, "region", v.Field("region"))
}

// SecretName returns the name of the secret that the page is about. Only a name that was typed loses the white space
// around it, because the name of an existing secret may end in a space.
func (v *visit) SecretName() string {
	if typed := v.Field("name"); !v.query.Has("name") {
		return typed
	}
	return v.query.Get("name")
}

// SecretActivity returns the URL of the audit records of a secret or folder. It uses the ARN, because the name could
// also be an alias.
func (v *visit) SecretActivity(name string) string {
	arn := secrets.ARN(v.door.Partition, kms.Scope{Account: v.Who.Account, Region: v.Region()}, name)
	return link("/ui/trail", "resource", arn, "region", v.Field("region"))
}

// secretPageOf returns the URL of a secret's page, or "" if arn is not the ARN of a secret.
func secretPageOf(arn string) string {
	p := names.SplitARN(arn)
	if name, ok := strings.CutPrefix(p.Resource, "secret/"); ok && strings.HasSuffix(arn, "/") {
		return link("/ui/secrets", "prefix", name, "region", p.Region)
	} else if ok {
		return link("/ui/secrets/secret", "name", name, "region", p.Region)
	}
	return ""
}

// folder is one step on the way to a secret.
type folder struct{ Name, Prefix string }

// foldersOf returns the folders above a name, outermost first. Each link repeats the name's beginning, so a very deep
// name gets only its innermost folders.
func foldersOf(name string) (all []folder) {
	const most = 8
	for end := strings.LastIndex(name, "/"); end > 0 && len(all) < most; {
		start := strings.LastIndex(name[:end], "/")
		all, end = append(all, folder{name[start+1 : end], name[:end+1]}), start
	}
	slices.Reverse(all)
	return all
}

func showSecrets(v *visit) error {
	prefix := v.Field("prefix")
	folder := prefix[:strings.LastIndex(prefix, "/")+1]
	v.Data["Folder"], v.subject = folder, folder
	if v.mayOn(kms.OpListSecrets, prefix) {
		v.Data["Writable"], v.Data["CreateIn"] = true, folder
		v.loadPart("List", kms.OpListSecrets, &kms.ListSecretsRequest{Prefix: prefix, Delimiter: "/",
			Marker: v.Field("marker")})
	} else {
		loadOwnSecrets(v, prefix)
	}
	if strings.HasSuffix(prefix, "/") {
		offerRights(v, allow.FolderRights())
	}
	return nil
}

// loadOwnSecrets loads the folders and secrets under a prefix that the visitor's policies name. It also finds a
// folder in which the visitor can create a secret.
func loadOwnSecrets(v *visit, prefix string) {
	loadOwn(v, func(r kms.ResourceAccess) bool {
		name := strings.TrimSuffix(r.Resource, "*")
		if r.Type == "folder" && slices.Contains(r.Actions, kms.OpPutSecret.Action) {
			if strings.HasPrefix(v.subject, name) {
				v.Data["Writable"], v.Data["CreateIn"] = true, v.subject
			} else if strings.HasPrefix(name, v.subject) && v.Data["Writable"] == nil {
				v.Data["Writable"], v.Data["CreateIn"] = true, name
			}
		}
		return strings.HasPrefix(name, prefix) && (r.Type == "secret" || r.Type == "folder" && name != prefix)
	})
	v.Data["MayOpen"] = !strings.HasSuffix(prefix, "/") && strings.Contains(prefix, "/") &&
		(v.mayOn(kms.OpGetSecret, prefix) || v.mayOn(kms.OpDescribeSecret, prefix) || v.mayOn(kms.OpPutSecret, prefix))
}

func showSecret(v *visit) error {
	v.subject = v.SecretName()
	if !v.may(kms.OpDescribeSecret) && (v.may(kms.OpGetSecret) || v.may(kms.OpPutSecret)) {
		return nil
	}
	// Reading a value and describing the secret are separate rights, so a refusal leaves the page's buttons in place.
	_, err := v.loadPart("Described", kms.OpDescribeSecret, &kms.SecretRequest{Name: v.SecretName()})
	if kms.CodeOf(err) == kms.CodeAccessDenied {
		return nil
	}
	if err != nil {
		return err
	}
	offerRights(v, allow.FolderRights())
	versions := slices.Clone(partResponse[kms.SecretAnswer](v, "Described").Versions)
	slices.Reverse(versions)
	if len(versions) > 0 {
		v.Data["Newest"] = versions[0]
	}
	if from, err := strconv.Atoi(v.Field("marker")); err == nil {
		versions = slices.DeleteFunc(versions, func(e kms.SecretVersionEntry) bool { return e.Version > from })
	}
	v.Data["NextMarker"] = ""
	if len(versions) > versionRows {
		v.Data["NextMarker"], versions = strconv.Itoa(versions[versionRows].Version), versions[:versionRows]
	}
	v.Data["Versions"] = versions
	return nil
}

func changeSecret(v *visit) error {
	name := v.SecretName()
	if do := v.Field("do"); do == "allow" || do == "disallow" {
		return allowSecrets(v, name)
	}
	number, err := strconv.Atoi(v.Field("version"))
	if v.Field("do") == "show" {
		return revealSecret(v, &kms.GetSecretRequest{Name: name, Version: number})
	}
	if err != nil { // Without a number the operations would take the newest version, which the visitor may not know.
		return errUnknownForm()
	}
	r, version := &kms.SecretVersionsRequest{Name: name, Versions: []int{number}}, "Version "+strconv.Itoa(number)
	switch v.Field("do") {
	case "delete":
		return v.change(kms.OpDeleteSecretVersions, r, v.SecretPage(name), version+" was deleted. You can undelete it.")
	case "undelete":
		return v.change(kms.OpUndeleteSecretVersions, r, v.SecretPage(name), version+" can be read again.")
	}
	return errUnknownForm()
}

// shownValue is one version of a secret, as the page shows it.
type shownValue struct {
	Version int
	Whole   string
	Asked   bool // The visitor chose the version, so it may not be the newest.
	Fields  []shownField
}

// shownField is one field of a secret's value. IsJSON is set unless Text is the content of a string.
type shownField struct {
	Name, Text string
	IsJSON     bool
}

// revealSecret puts a value on the page. Only a POST leads here, so no link, prefetch or refresh reads a secret.
func revealSecret(v *visit, r *kms.GetSecretRequest) error {
	v.showEquivalent(kms.OpGetSecret, r)
	a, err := call[kms.GetSecretAnswer](v, kms.OpGetSecret, r)
	if err != nil {
		return err
	}
	defer gate.WipeAnswer(a)
	v.Data["Value"] = shownValue{a.Version.Version, string(a.Value), r.Version != 0, fieldsOf(a.Value)}
	return nil
}

func fieldsOf(value []byte) (all []shownField) {
	fields := envfile.FieldsOf(value)
	defer fields.Wipe()
	if len(fields) > maxFieldsShown {
		return nil
	}
	for _, name := range fields.Names() {
		all = append(all, showField(name, fields[name]))
	}
	return all
}

func showField(name string, raw []byte) shownField {
	// A browser changes control characters such as CR and NUL, so a copy of such a text would be wrong.
	changes := func(r rune) bool { return unicode.IsControl(r) && r != '\n' && r != '\t' }
	var text string
	if json.Unmarshal(raw, &text) != nil || text == "" || strings.ContainsFunc(text, changes) {
		return shownField{name, string(raw), true}
	}
	return shownField{name, text, false}
}

package vault

import (
	"cmp"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/mounts"
	"github.com/lockstep-kms/lockstep/service/secrets"
)

// kvRoutes holds the routes of Vault's KV secrets engine, version 2. The entry PATH in the mount MOUNT is stored as the
// secret MOUNT/PATH. A mount with one segment is therefore only a prefix of names, and needs no setup.
var kvRoutes = []route{
	kvRoute("data/{path...}", verbs{read: readEntry, write: writeEntry, patch: patchEntry, remove: deleteNewest}),
	kvRoute("metadata/{path...}", verbs{read: readEntryMetadata, write: writeEntryMetadata, patch: patchEntryMetadata,
		remove: destroyEntry, list: listEntries}),
	kvRoute("subkeys/{path...}", verbs{read: readSubkeys}),
	kvRoute("delete/{path...}", verbs{write: changeVersions(kms.OpDeleteSecretVersions)}),
	kvRoute("undelete/{path...}", verbs{write: changeVersions(kms.OpUndeleteSecretVersions)}),
	kvRoute("destroy/{path...}", verbs{write: changeVersions(kms.OpDestroySecretVersions)}),
	kvRoute("config", verbs{read: readKVConfig, write: writeKVConfig}),
}

// kvRoute returns a route that matches path below any mount except Vault's reserved mounts.
func kvRoute(path string, all verbs) route {
	for verb, serve := range all {
		all[verb] = func(r *request) (*response, error) {
			if first, _, _ := strings.Cut(cmp.Or(r.mount, r.vars["mount"]), "/"); kms.IsReservedMount(first) {
				return nil, kms.Errorf(kms.CodeNotFound, "unsupported path: %s/ is not a KV mount", first)
			}
			return serve(r)
		}
	}
	return route{"{mount}/" + path, all}
}

func (r *request) secretName() string { return r.mount + "/" + r.vars["path"] }

const msgNoExpiry = "versions do not expire, since a database may need an old one"

func deletionTime(v kms.SecretVersionEntry) string {
	if v.DeletedAt == nil {
		return ""
	}
	return v.DeletedAt.Format(time.RFC3339Nano)
}

func versionMetadata(v kms.SecretVersionEntry) object {
	return object{"created_time": v.CreatedAt, "deletion_time": deletionTime(v), "destroyed": v.Destroyed}
}

// entry is the response to reading a version. It has either Data or Subkeys.
type entry struct {
	Data     jsontext.Value `json:"data,omitzero"`
	Metadata entryInfo      `json:"metadata"`
	Subkeys  jsontext.Value `json:"subkeys,omitzero"`
}

// entryInfo describes the version that was read or written.
type entryInfo struct {
	CreatedTime    time.Time         `json:"created_time"`
	CustomMetadata map[string]string `json:"custom_metadata"`
	DeletionTime   string            `json:"deletion_time"`
	Destroyed      bool              `json:"destroyed"`
	Version        int               `json:"version"`
}

func entryMetadata(v kms.SecretVersionEntry, custom map[string]string) entryInfo {
	return entryInfo{v.CreatedAt, custom, deletionTime(v), v.Destroyed, v.Version}
}

// replaceNotFound returns its second argument if err says that a secret or version does not exist. Any other error is
// returned unchanged.
func replaceNotFound(err, instead error) error {
	if kms.CodeOf(err) == kms.CodeNotFound {
		return instead
	}
	return err
}

func readEntry(r *request) (*response, error) {
	return r.readVersion("data", func(value []byte) *entry { return &entry{Data: value} })
}

func readSubkeys(r *request) (*response, error) {
	depth := r.parseNumber("depth", queryValue(r.http, "depth"), 0)
	return r.readVersion("subkeys", func(value []byte) *entry {
		return &entry{Subkeys: secrets.AppendSubkeys(nil, value, depth)}
	})
}

// readVersion reads a version of an entry, and responds with what show makes of its value in the given field.
func (r *request) readVersion(field string, show func(value []byte) *entry) (*response, error) {
	text := queryValue(r.http, "version")
	if n, err := strconv.Atoi(text); err == nil && n < 0 { // bank-vaults asks for the latest version with -1.
		text = ""
	}
	version := r.parseNumber("version", text, 0)
	a, err := call[kms.GetSecretAnswer](r, kms.OpGetSecret, &kms.GetSecretRequest{Name: r.secretName(), Version: version})
	if err == nil && field == "subkeys" && len(a.Value) > kms.DefaultMaxSecretValue {
		err = r.admission.Reserve(secrets.ParseCost * len(a.Value))
	}
	if gone, ok := errors.AsType[*kms.SecretGone](err); ok {
		return &response{status: http.StatusNotFound,
			data: object{field: nil, "metadata": entryMetadata(gone.SecretVersionEntry, nil)}}, nil
	}
	if class := kms.CodeOf(err).Class(); (class == kms.ClassUnavailable || class == kms.ClassThrottled) && fromMariaDB(r) {
		panic(http.ErrAbortHandler) // Close the connection without a response.
	}
	if err != nil {
		return nil, replaceNotFound(err, errAbsent)
	}
	e := show(a.Value)
	e.Metadata = entryMetadata(a.Version, a.Metadata)
	return &response{data: e}, nil
}

// fromMariaDB reports whether the request appears to come from MariaDB's key management plugin, which uses numbers as
// entry names and sends no User-Agent. The plugin must not get a "try again later" response, because it would treat the
// key as lost. If the connection fails instead, it keeps using its cached keys.
func fromMariaDB(r *request) bool {
	_, err := strconv.ParseUint(r.vars["path"], 10, 32)
	return err == nil && r.http.UserAgent() == ""
}

func writeEntry(r *request) (*response, error) { return r.addVersion(r.putRequest()) }

// patchEntry applies a JSON merge patch. Vault insists on that content type, but no other kind of patch can be meant.
func patchEntry(r *request) (*response, error) {
	a, err := r.addVersion(&secrets.PatchRequest{PutSecretRequest: *r.putRequest()})
	if gone, ok := errors.AsType[*kms.SecretGone](err); ok {
		return &response{status: http.StatusNotFound, data: entryMetadata(gone.SecretVersionEntry, nil)}, nil
	}
	return a, replaceNotFound(err, errAbsent)
}

func (r *request) putRequest() *kms.PutSecretRequest {
	q := &kms.PutSecretRequest{Name: r.secretName(), Value: kms.Sensitive(r.raw("data"))}
	if q.Value == nil {
		r.refuse(`no data provided: KV version 2 takes {"data":{...}}`)
	}
	options := parseFields(r.raw("options"))
	if options.has("cas") {
		q.CAS = new(options.number("cas", 0))
	}
	if options.firstErr != nil {
		r.refuse("options must be an object, and options.cas must be a version number")
	}
	return q
}

func (r *request) addVersion(message any) (*response, error) {
	a, err := call[kms.PutSecretAnswer](r, kms.OpPutSecret, message)
	if err != nil {
		return nil, putError(err)
	}
	return &response{data: entryMetadata(a.Version, a.Metadata), warnings: a.Warnings}, nil
}

// putError gives check-and-set errors Vault's wording, and returns other errors unchanged.
func putError(err error) error {
	for _, inVaultsWords := range []error{kms.ErrCheckAndSet, kms.ErrCheckAndSetRequired} {
		if errors.Is(err, inVaultsWords) {
			return kms.Errorf(kms.CodeOf(err), "%v", inVaultsWords)
		}
	}
	return err
}

func deleteNewest(r *request) (*response, error) {
	_, err := call[kms.Empty](r, kms.OpDeleteSecretVersions, &kms.SecretVersionsRequest{Name: r.secretName()})
	return nil, replaceNotFound(err, nil)
}

func destroyEntry(r *request) (*response, error) {
	_, err := call[kms.Empty](r, kms.OpDestroySecret, &kms.SecretRequest{Name: r.secretName()})
	return nil, replaceNotFound(err, nil)
}

// changeVersions returns a handler that applies op to the versions in the request. It accepts every form that clients
// send: [1,2], ["1","2"], "1,2" and 1.
func changeVersions(op *kms.Operation) handler {
	return func(r *request) (*response, error) {
		q := &kms.SecretVersionsRequest{Name: r.secretName()}
		for number := range strings.SplitSeq(strings.Trim(string(r.raw("versions")), "[]"), ",") {
			n, err := strconv.Atoi(strings.Trim(number, "\" \t\r\n"))
			if err != nil {
				r.refuse("versions must be a list of one or more numbers")
				break
			}
			q.Versions = append(q.Versions, n)
		}
		_, err := call[kms.Empty](r, op, q)
		if kms.CodeOf(err) == kms.CodeNotFound {
			r.skipped = q.Versions
		} else if err != nil {
			return nil, err
		}
		a := noContent()
		if len(r.skipped) > 0 {
			a.warnings = []string{fmt.Sprintf("These versions do not exist and were skipped: %v", r.skipped)}
		}
		return a, nil
	}
}

func readEntryMetadata(r *request) (*response, error) {
	s, err := call[kms.SecretAnswer](r, kms.OpDescribeSecret, &kms.SecretRequest{Name: r.secretName()}, allowStale)
	if err != nil {
		return nil, replaceNotFound(err, errAbsent)
	}
	versions, current, oldest := object{}, 0, 0
	for _, v := range s.Versions {
		if current == 0 && v.Version > 1 { // Vault reports oldest_version as 0 while version 1 still exists.
			oldest = v.Version
		}
		versions[strconv.Itoa(v.Version)], current = versionMetadata(v), v.Version
	}
	return &response{data: object{"versions": versions, "current_version": current, "oldest_version": oldest,
		"created_time": s.CreatedAt, "updated_time": s.UpdatedAt, "custom_metadata": s.Metadata,
		"max_versions": s.MaxVersions, "cas_required": s.CASRequired, "delete_version_after": "0s"}}, nil
}

// retention returns the settings that entries and mounts share. A nil result leaves the setting unchanged.
func (r *request) retention() (maxVersions *int, casRequired *bool) {
	r.forbid(msgNoExpiry, "delete_version_after")
	if r.has("max_versions") {
		maxVersions = new(r.number("max_versions", 0))
	}
	if r.has("cas_required") {
		casRequired = new(r.flag("cas_required"))
	}
	return maxVersions, casRequired
}

// updateRequest returns the request's changes to an entry's settings, and the names of custom metadata that are null.
func (r *request) updateRequest() (q *kms.UpdateSecretRequest, nulls []string) {
	q = &kms.UpdateSecretRequest{Name: r.secretName()}
	q.MaxVersions, q.CASRequired = r.retention()
	q.Metadata, nulls = r.texts("custom_metadata")
	return q, nulls
}

// auditUnknownFields is a call option that adds the warning about unknown fields to the audit record.
func (r *request) auditUnknownFields(*gate.Call) {
	r.rules.Warning = strings.Join(r.unknownFieldWarnings(), "; ")
}

func writeEntryMetadata(r *request) (*response, error) {
	q, nulls := r.updateRequest()
	for _, name := range nulls {
		q.Metadata[name] = ""
	}
	_, err := call[kms.Empty](r, kms.OpUpdateSecret, q, r.auditUnknownFields)
	a := noContent()
	if isEmptyList(r.raw("custom_metadata")) {
		a.warnings = []string{"custom_metadata was left unchanged: to remove it, send {} instead of []"}
	}
	return a, err
}

func patchEntryMetadata(r *request) (*response, error) {
	q, nulls := r.updateRequest()
	_, err := call[kms.Empty](r, kms.OpUpdateSecret,
		&secrets.PatchSettingsRequest{UpdateSecretRequest: *q, Remove: nulls}, r.auditUnknownFields)
	return noContent(), replaceNotFound(err, errAbsent)
}

// kvMount returns the request's mount. It needs no permission beyond authentication, because Percona Server would take
// a refusal to mean that the mount is KV version 1.
func (r *request) kvMount(q *mounts.FindRequest, options ...func(*gate.Call)) (*kms.MountAnswer, error) {
	m, err := call[kms.MountAnswer](r, kms.OpDescribeMount, q, options...)
	if err == nil && m.Type != kms.MountKV {
		return nil, kms.Errorf(kms.CodeNotFound, "unsupported path: %s/ is not a KV mount", m.Path)
	}
	return m, err
}

// readKVConfig reads a mount's settings. Percona Server takes the shortest path that has them for its mount.
func readKVConfig(r *request) (*response, error) {
	m, err := r.kvMount(&mounts.FindRequest{Path: r.mount, NoBareParent: true}, allowStale)
	if err != nil {
		return nil, err
	}
	return &response{data: object{"max_versions": m.MaxVersions, "cas_required": m.CASRequired,
		"delete_version_after": "0s"}}, nil
}

// writeKVConfig changes a mount's settings. Asking for the defaults of a mount that has them needs no permission.
func writeKVConfig(r *request) (*response, error) {
	q := &kms.UpdateMountRequest{Path: r.mount}
	q.MaxVersions, q.CASRequired = r.retention()
	// A stale read could show the defaults, and the change would be left out.
	m, err := r.kvMount(&mounts.FindRequest{Path: r.mount}, r.auditUnknownFields)
	if err == nil && (m.MaxVersions != 0 || m.CASRequired ||
		differs(q.MaxVersions, 0) || differs(q.CASRequired, false)) {
		m, err = call[kms.MountAnswer](r, kms.OpUpdateMount, q, r.auditUnknownFields)
	}
	if err != nil {
		return nil, err
	}
	a := noContent()
	if warning := mounts.RiskWarning(m); warning != "" {
		a.warnings = []string{warning}
	}
	return a, nil
}

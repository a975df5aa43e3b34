package vault

import (
	"cmp"
	"crypto/sha256"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	"uuid"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/mounts"
)

const mountPattern = "sys/mounts/{path...}"

var mountRoutes = []route{
	{"sys/mounts", verbs{read: listMounts}},
	{mountPattern, verbs{read: readMount, write: writeMount, remove: disableMount}},
	{"sys/internal/ui/mounts", verbs{read: listMountsForUI}},
	{"sys/internal/ui/mounts/{path...}", verbs{read: readMountOfPath}},
	{"sys/remount", verbs{write: unsupported("a mount cannot be moved, since policies, aliases and secrets " +
		"are bound to its path")}},
}

// Vault has these settings of a mount for what Lockstep lacks: leases, plugins, replication and audit devices. They are
// stored in kms.Mount.Tuning, as JSON, only because Terraform would otherwise try to set them again at every run.
// Options are stored there as plain text, under optionPrefix.
var (
	mountFlags   = []string{"local", "seal_wrap", "external_entropy_access"}
	tunedPeriods = []string{"default_lease_ttl", "max_lease_ttl"}
	tunedTexts   = []string{"listing_visibility", "plugin_version", "identity_token_key"}
	tunedLists   = []string{"audit_non_hmac_request_keys", "audit_non_hmac_response_keys",
		"passthrough_request_headers", "allowed_response_headers", "allowed_managed_keys", "delegated_auth_accessors"}
)

const optionPrefix = "options."

// mountPath returns the path of the mount in a request below sys/mounts, and whether /tune follows it.
func (r *request) mountPath() (path string, tune bool) {
	return strings.CutSuffix(strings.TrimSuffix(r.vars["path"], "/"), "/tune")
}

// tuningOf returns what Vault calls the config of a mount.
func tuningOf(m *kms.MountAnswer) object {
	config := object{"default_lease_ttl": 0, "max_lease_ttl": 0, "force_no_cache": false}
	for name, text := range m.Tuning {
		if value := jsontext.Value(text); !strings.HasPrefix(name, optionPrefix) &&
			!slices.Contains(mountFlags, name) && value.IsValid() {
			config[name] = value
		}
	}
	return config
}

func optionsOf(m *kms.MountAnswer) object {
	options := object{}
	for name, value := range m.Tuning {
		if name, isOption := strings.CutPrefix(name, optionPrefix); isOption {
			options[name] = value
		}
	}
	if m.KVVersion == 2 { // As in Vault, version 1 has the option only if it was given.
		options["version"] = "2"
	}
	if len(options) == 0 {
		return nil
	}
	return options
}

// uuidOf derives a version 8 UUID from a mount's accessor, because many mounts have no record that could store one.
func uuidOf(accessor string) string {
	id := sha256.Sum256([]byte(accessor))
	id[6] = id[6]&0x0f | 0x80
	id[8] = id[8]&0x3f | 0x80
	return uuid.UUID(id[:16]).String()
}

func describeMount(m *kms.MountAnswer) object {
	accessor := m.Type + "_" + m.Path
	data := object{"type": m.Type, "path": m.Path + "/", "accessor": accessor, "uuid": uuidOf(accessor),
		"description": m.Description, "options": optionsOf(m), "config": tuningOf(m)}
	for _, name := range mountFlags {
		data[name] = m.Tuning[name] == "true"
	}
	return data
}

// mountResponse repeats the fields of data at the top level of the response, where older clients expect them.
func mountResponse(data object) *response {
	repeated := maps.Clone(data)
	for field := range reflect.TypeFor[envelope]().Fields() { // The REST API accepts any name for a tuned setting.
		delete(repeated, field.Tag.Get("json"))
	}
	return &response{data: data, topLevel: repeated}
}

func listMounts(r *request) (*response, error) {
	listing, err := call[mounts.Listing](r, kms.OpListMounts, &mounts.ListAllRequest{}, allowStale)
	if err != nil {
		return nil, err
	}
	all := object{}
	for _, m := range listing.Mounts {
		all[m.Path+"/"] = describeMount(m)
	}
	a := mountResponse(all)
	if listing.Incomplete {
		a.warnings = []string{"the list is incomplete: callers with vault:ListMounts see more mounts, and 'lockstep " +
			"mount list' prints all of them"}
	}
	return a, nil
}

func listMountsForUI(r *request) (*response, error) {
	a, err := listMounts(r)
	if err != nil {
		return nil, err
	}
	return &response{data: object{"secret": a.data, "auth": object{}}, warnings: a.warnings}, nil
}

// errNoMount has the words by which Terraform knows that a mount is gone.
func errNoMount(path string) error {
	return kms.Errorf(kms.CodeValidation, "No secret engine mount at %s/", kms.Printable(path))
}

// refuseReserved refuses a path at which there can be no mount. Unlike the gate's refusal, this needs no leader.
func (r *request) refuseReserved(path string) {
	if first, _, _ := strings.Cut(path, "/"); first != kms.TransitMount && kms.IsReservedMount(first) {
		r.firstErr = cmp.Or(r.firstErr, errNoMount(first))
	}
}

func readMount(r *request) (*response, error) {
	path, tune := r.mountPath()
	r.refuseReserved(path)
	m, err := call[kms.MountAnswer](r, kms.OpDescribeMount, &mounts.FindRequest{Path: path, Usable: true}, allowStale)
	switch {
	case err != nil:
		return nil, replaceNotFound(err, errNoMount(path))
	case m.Path != path:
		return nil, errNoMount(path)
	case !tune:
		return mountResponse(describeMount(m)), nil
	}
	data := tuningOf(m)
	data["description"], data["options"] = m.Description, optionsOf(m)
	return mountResponse(data), nil
}

// readMountOfPath tells the kv commands which part of a path is the mount. It never responds with 404, which they take
// for KV version 1.
func readMountOfPath(r *request) (*response, error) {
	r.refuseReserved(r.vars["path"])
	m, err := r.findMount(r.vars["path"])
	if err != nil {
		return nil, replaceNotFound(err, errNoMount(r.vars["path"]))
	}
	return mountResponse(describeMount(m)), nil
}

func writeMount(r *request) (*response, error) {
	path, tune := r.mountPath()
	s := &kms.UpdateMountRequest{Path: path, Tuning: map[string]string{}}
	if r.has("description") {
		s.Description = new(r.text("description"))
	}
	version := r.mountOptions(s.Tuning)
	if tune {
		return nil, r.tuneMount(version, s)
	}
	return nil, r.enableMount(version, s)
}

const msgKVVersion = "the option version must be 1 or 2"

func (r *request) enableMount(version string, s *kms.UpdateMountRequest) error {
	q := &kms.CreateMountRequest{Path: s.Path, Type: r.text("type"), Description: s.Description, Tuning: s.Tuning}
	switch {
	case q.Type == "kv-v2", q.Type == kms.MountKV && version == "2":
		// Vault's users expect writes never to stop. Vault keeps the last 10 versions for that.
		q.Type, q.DropOldest = kms.MountKV, new(true)
	case q.Type == kms.MountKV, q.Type == "kv-v1", q.Type == "generic":
		if version != "" && version != "1" {
			r.refuse(msgKVVersion)
		}
		if version != "" || q.Type == "kv-v1" {
			s.Tuning[optionPrefix+"version"] = "1"
		}
		q.Type, q.KVVersion = kms.MountKV, new(1)
	case q.Type != kms.MountTransit:
		r.refuse("type must be transit, kv or kv-v2: Lockstep has no other secrets engines")
	case version != "":
		r.refuse(`secrets engine "transit" does not allow setting a version`)
	}
	config := parseFields(r.raw("config"))
	config.tuning(s.Tuning)
	if config.flag("force_no_cache") {
		s.Tuning["force_no_cache"] = "true"
	}
	r.firstErr = cmp.Or(r.firstErr, config.firstErr)
	for _, name := range mountFlags {
		if r.flag(name) {
			s.Tuning[name] = "true"
		}
	}
	r.forbid("Lockstep has no plugins", "plugin_name")
	m, err := call[kms.MountAnswer](r, kms.OpCreateMount, q)
	if inUse, ok := errors.AsType[*kms.PathInUse](err); ok {
		return kms.Errorf(kms.CodeAlreadyExists, "%s", inUse)
	}
	if err != nil {
		return err
	}

	for _, warning := range m.Warnings { // noContent would also report the fields that Vault's own tools send.
		r.w.Header().Add(headerWarning, kms.PrintableTo(warning, maxWarningHeader))
	}
	return nil
}

func (r *request) tuneMount(version string, s *kms.UpdateMountRequest) error {
	switch version {
	case "":
	case "1":
		s.KVVersion = new(1)
		s.Tuning[optionPrefix+"version"] = version
	case "2":
		s.KVVersion = new(2)
	default:
		r.refuse(msgKVVersion)
	}
	r.tuning(s.Tuning)
	_, err := call[kms.MountAnswer](r, kms.OpUpdateMount, s)
	return replaceNotFound(err, errNoMount(s.Path))
}

func disableMount(r *request) (*response, error) {
	path, tune := r.mountPath()
	if tune {
		r.refuse("a mount's tune settings cannot be deleted")
	}
	_, err := call[kms.Empty](r, kms.OpDeleteMount, &kms.MountRequest{Path: path})
	return nil, err
}

// mountOptions adds the request's options to tuning, except for the option version, which it returns.
func (f *fields) mountOptions(tuning map[string]string) (version string) {
	options, _ := f.texts("options")
	version = options["version"]
	delete(options, "version")
	for name, value := range options {
		tuning[optionPrefix+name] = value
	}
	return version
}

// tuning adds the settings that Vault can tune to all. An empty text removes a setting.
func (f *fields) tuning(all map[string]string) {
	for _, name := range tunedPeriods {
		switch text := f.text(name); {
		case text == "": // Vault's clients send this for a period that stays as it is.
		case text == "system" || f.duration(name) == 0:
			all[name] = ""
		default:
			all[name] = strconv.Itoa(int(f.duration(name) / time.Second))
		}
	}
	for _, name := range slices.Concat(tunedTexts, tunedLists) {
		if !f.has(name) {
			continue
		}
		var value any
		if slices.Contains(tunedLists, name) {
			if words := f.words(name); len(words) > 0 {
				value = words
			}
		} else if text := f.text(name); text != "" {
			value = text
		}
		if all[name] = ""; value != nil {
			encoded, _ := json.Marshal(value) // The strings come from valid JSON.
			all[name] = string(encoded)
		}
	}
}

// maxListBytes bounds the text of a list or an object of settings. It is far above what the service stores.
const maxListBytes = 64 << 10

// words returns a field that is a list of strings, or one string with commas.
func (f *fields) words(name string) (all []string) {
	switch v := f.raw(name); {
	case len(v) > maxListBytes:
		f.refuse("%s is too long", name)
	case v.Kind() != '[':
		all = strings.Split(f.text(name), ",")
	case json.Unmarshal(v, &all) != nil:
		f.refuse("%s must be a list of strings", name)
	}
	return slices.DeleteFunc(all, func(word string) bool { return word == "" })
}

// texts returns a field that is an object of single values, and apart from them the names whose value is null. The map
// is nil if the field is absent, and also for [], because an empty map can remove what is stored.
func (f *fields) texts(name string) (all map[string]string, nulls []string) {
	var members map[string]jsontext.Value
	v := f.raw(name)
	switch {
	case v == nil || isEmptyList(v):
		return nil, nil
	case len(v) > maxListBytes:
		f.refuse("%s is too long", name)
	case json.Unmarshal(v, &members) != nil:
		f.refuse("%s must be an object of strings", name)
	}
	all = map[string]string{}
	for _, key := range slices.Sorted(maps.Keys(members)) {
		switch value := members[key]; value.Kind() {
		case 'n':
			nulls = append(nulls, key)
		case '{', '[':
			f.refuse("%s must be an object of strings", name)
		default:
			all[key] = string(f.scalar(&field{name: name, value: value}))
		}
	}
	return all, nulls
}

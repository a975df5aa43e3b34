package vault

import (
	"bytes"
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/secrets"
)

// version1Route is the only route of KV version 1. The path is the secret's name, and the entry is its newest version.
// A deletion only hides that version.
var version1Route = route{"{mount}/{path...}",
	verbs{read: readValue, write: writeValue, remove: deleteValue, list: listEntries}}

func mayBeVersion1(path string) bool {
	first, _, _ := strings.Cut(path, "/")
	return first != "" && !kms.IsReservedMount(first)
}

// version1Target reads a path as a secret's name, for which it does not matter where the mount ends.
func version1Target(path string) target {
	first, rest, _ := strings.Cut(path, "/")
	return target{route: version1Route, mount: first, vars: map[string]string{"path": rest}}
}

// isAbsent reports whether err says that there is no such entry, or that there cannot be one, as with a folder's name.
func (r *request) isAbsent(err error) bool {
	code := kms.CodeOf(err)
	return code == kms.CodeNotFound || code == kms.CodeValidation && !secrets.IsPath(r.secretName())
}

func readValue(r *request) (*response, error) {
	a, err := call[kms.GetSecretAnswer](r, kms.OpGetSecret, &kms.GetSecretRequest{Name: r.secretName()})
	if r.isAbsent(err) {
		return nil, errAbsent
	} else if err != nil {
		return nil, err
	}
	return &response{data: jsontext.Value(a.Value),
		topLevel: object{"lease_duration": refreshSeconds(a.Value, r.path.Mount)}}, nil
}

// refreshSeconds returns the time after which clients such as Vault Agent read a value again.
func refreshSeconds(value []byte, m *kms.Mount) int {
	const vaultsDefault = 32 * day
	f := parseFields(value)
	defer f.wipe()
	name := "ttl"
	if !f.has(name) {
		name = "lease"
	}
	if d := f.duration(name); f.has(name) && f.firstErr == nil {
		return int(d / time.Second)
	}
	tuned, _ := strconv.Atoi(m.Tuning["default_lease_ttl"])
	return cmp.Or(tuned, int(vaultsDefault/time.Second))
}

func writeValue(r *request) (*response, error) {
	q := &kms.PutSecretRequest{Name: r.secretName()}
	if len(r.members) == 0 {
		r.refuse("missing data fields")
	} else {
		q.Value = bytes.TrimSpace(r.admission.Body)
	}
	_, err := r.addVersion(q)
	return nil, err
}

func deleteValue(r *request) (*response, error) {
	if _, err := deleteNewest(r); !r.isAbsent(err) {
		return nil, err
	}
	return nil, nil
}

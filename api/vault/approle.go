package vault

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/iam"
)

func loginAppRole(r *request) (*response, error) {
	q := &iam.AppRoleLogin{RoleID: strings.TrimSpace(r.text("role_id")),
		SecretID: kms.SensitiveString(strings.TrimSpace(r.text("secret_id")))}
	if auth.IsAccessKeyID(q.RoleID) {
		return loginAccessKey(r)
	}
	s, err := call[iam.Login](r, kms.OpAssumeRoleWithWebIdentity, q, r.atMount)
	if kms.CodeOf(err) == kms.CodeUnauthenticated {
		return nil, kms.Errorf(kms.CodeValidation, "invalid role or secret ID")
	}
	if err != nil {
		return nil, err
	}
	return sessionResponse(s, "role_name", ""), nil
}

// splitAppRole returns the parts of MOUNT/role/NAME, or nothing for another path.
func splitAppRole(path string) (mount, name string) {
	at := strings.LastIndex(path, "/role/")
	if at <= 0 {
		return "", ""
	}
	return path[:at], path[at+len("/role/"):]
}

// appRole returns NAME of the path auth/MOUNT/role/NAME/..., and keeps MOUNT for atMount.
func (r *request) appRole() string {
	mount, name := splitAppRole(r.vars["role"])
	if mount == "" {
		r.refuse("AppRole paths must begin with auth/MOUNT/role/NAME")
	}
	r.vars["auth"] = mount
	return name
}

func readRoleID(r *request) (*response, error) {
	l, err := call[kms.RoleLogins](r, kms.OpGetRole, &iam.AppRoleRequest{Name: r.appRole()}, r.atMount)
	if err != nil {
		return nil, replaceNotFound(err, errAbsent)
	}
	return &response{data: object{"role_id": l.RoleID}}, nil
}

// newSecretID reads the parameters of a new secret id.
func (r *request) newSecretID() *kms.CreateSecretIDRequest {
	r.forbid("to restrict the role to IP addresses, use aws:SourceIp in its policies", "cidr_list", "token_bound_cidrs")
	q := &kms.CreateSecretIDRequest{Name: r.appRole(), Metadata: r.secretIDMetadata()}
	if r.text("ttl") != "" {
		q.Lifetime = new(wholeSeconds(r.duration("ttl")))
	}
	if r.text("num_uses") != "" {
		q.Uses = new(r.number("num_uses", 0))
	}
	return q
}

// maxMetadataText bounds the work of secretIDMetadata. The gate has the exact limit.
const maxMetadataText = 8192

// secretIDMetadata reads a text that is a JSON object or a list such as a=1,b=2. Either may be in base64.
func (r *request) secretIDMetadata() (all map[string]string) {
	if isEmptyCollection(r.raw("metadata")) {
		return nil
	}
	text := strings.TrimSpace(r.text("metadata"))
	if len(text) > maxMetadataText {
		r.refuse("metadata is too long")
		return nil
	}
	if decoded, err := base64.StdEncoding.DecodeString(text); err == nil {
		text = strings.ToValidUTF8(string(decoded), "?")
	}
	if text == "" || json.Unmarshal([]byte(text), &all) == nil {
		return all
	}
	all = map[string]string{}
	for pair := range strings.SplitSeq(strings.ToLower(text), ",") {
		key, value, _ := strings.Cut(pair, "=")
		if key == "" || value == "" {
			r.refuse("metadata must be a JSON object of strings, or a list such as a=1,b=2")
		}
		all[strings.TrimSpace(key)] = strings.TrimSpace(value)
	}
	return all
}

func createSecretID(r *request) (*response, error) {
	a, err := call[kms.SecretIDAnswer](r, kms.OpCreateSecretID, r.newSecretID(), r.atMount)
	if err != nil {
		return nil, err
	}
	return secretIDResponse(&a.Entry, object{"secret_id": a.SecretID}), nil
}

func importSecretID(r *request) (*response, error) {
	q := r.newSecretID()
	secret := kms.SensitiveString(r.text("secret_id"))
	a, err := call[kms.SecretIDAnswer](r, kms.OpImportSecretID, &kms.ImportSecretIDRequest{Name: q.Name,
		SecretID: secret, Lifetime: q.Lifetime, Uses: q.Uses, Metadata: q.Metadata}, r.atMount)
	if err != nil {
		return nil, err
	}
	return secretIDResponse(&a.Entry, object{"secret_id": secret}), nil
}

func secretIDResponse(e *kms.SecretIDEntry, data object) *response {
	data["secret_id_accessor"] = e.Accessor
	data["secret_id_num_uses"] = e.UsesLeft
	data["secret_id_ttl"] = wholeSeconds(cmp.Or(e.ExpiresAt, &e.CreatedAt).Sub(e.CreatedAt))
	return &response{data: data}
}

func listSecretIDs(r *request) (*response, error) {
	var accessors []string
	q := &kms.ListSecretIDsRequest{Name: r.appRole(), Limit: 1000}
	for more := true; more; more = q.Marker != "" {
		a, err := call[kms.ListSecretIDsAnswer](r, kms.OpListSecretIDs, q, r.atMount)
		if err != nil {
			return nil, err
		}
		for _, e := range a.SecretIDs {
			accessors = append(accessors, e.Accessor)
		}
		q.Marker = a.NextMarker
	}
	if accessors == nil {
		return nil, errAbsent
	}
	return &response{data: object{"keys": accessors}}, nil
}

// secretIDField is the field by which a request names a secret id.
type secretIDField string

const (
	bySecret   secretIDField = "secret_id"
	byAccessor secretIDField = "secret_id_accessor"
)

func (f secretIDField) request(r *request) *iam.OneSecretID {
	value := strings.TrimSpace(cmp.Or(r.text(string(f)), queryValue(r.http, string(f))))
	if value == "" {
		r.refuse("missing %s", f)
	}
	if f == byAccessor {
		return &iam.OneSecretID{Name: r.appRole(), Accessor: value}
	}
	return &iam.OneSecretID{Name: r.appRole(), SecretID: kms.SensitiveString(value)}
}

// failure returns nil for an unknown secret id, to which Vault answers 204. An unknown accessor is an error.
func (f secretIDField) failure(err error) error {
	if f == bySecret && errors.Is(err, iam.ErrNoSecretID) {
		return nil
	}
	return err
}

func (f secretIDField) lookUp(r *request) (*response, error) {
	e, err := call[kms.SecretIDEntry](r, kms.OpListSecretIDs, f.request(r), r.atMount)
	if err != nil {
		return nil, f.failure(err)
	}
	if e.Metadata == nil {
		e.Metadata = map[string]string{}
	}
	return secretIDResponse(e, object{"creation_time": e.CreatedAt, "last_updated_time": e.CreatedAt,
		"expiration_time": cmp.Or(e.ExpiresAt, &time.Time{}), "metadata": e.Metadata, "cidr_list": []string{},
		"token_bound_cidrs": []string{}}), nil
}

func (f secretIDField) destroy(r *request) (*response, error) {
	_, err := call[kms.Empty](r, kms.OpDeleteSecretID, f.request(r), r.atMount)
	return nil, f.failure(err)
}

package vault

import (
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/iam"
)

// maxCapabilityPaths bounds the paths of one request, each of which may cost a look-up of its mount.
const maxCapabilityPaths = 32

// needs maps each of Vault's capabilities on a path to the actions that it needs, separated by spaces. Of actions that
// are joined by |, one suffices.
type needs map[string]string

// capabilities says what the routes need, by their path. A route that is missing here is reported as "deny".
var capabilities = map[string]needs{
	"transit/encrypt/{key}":      {"update": "kms:Encrypt", "create": "kms:Encrypt kms:CreateKey kms:CreateAlias"},
	"transit/decrypt/{key}":      {"update": "kms:Decrypt"},
	"transit/rewrap/{key}":       {"update": "kms:ReEncryptFrom kms:ReEncryptTo"},
	"transit/sign/{key}/{hash?}": {"update": "kms:Sign"},
	"transit/hmac/{key}/{hash?}": {"update": "kms:GenerateMac"},
	"transit/keys":               {"list": "kms:ListAliases"},
	"transit/keys/{key}/rotate":  {"update": "kms:RotateKeyOnDemand"},
	"transit/keys/{key}/config":  {"update": "kms:DescribeKey kms:DisableKey|kms:EnableKeyRotation|kms:TagResource"},
	"transit/keys/{key}": {"read": "kms:DescribeKey", "create": "kms:CreateKey kms:CreateAlias",
		"update": "kms:CreateKey kms:CreateAlias", "delete": "kms:ScheduleKeyDeletion kms:DeleteAlias"},
	"transit/datakey/{form}/{key}":               {"update": "kms:GenerateDataKey"},
	"transit/verify/{key}/{hash?}":               {"update": "kms:Verify|kms:VerifyMac"},
	"transit/export/public-key/{key}/{version?}": {"read": "kms:GetPublicKey"},
	"transit/random/{bytes?}":                    {"update": "kms:GenerateRandom"},
	"transit/random/{source}/{bytes}":            {"update": "kms:GenerateRandom"},
	"transit/hash/{hash?}":                       {"update": ""},

	"{mount}/data/{path...}": {"read": "kv:GetSecret", "create": "kv:PutSecret", "update": "kv:PutSecret",
		"patch": "kv:PutSecret", "delete": "kv:DeleteSecretVersions"},
	"{mount}/metadata/{path...}": {"read": "kv:DescribeSecret", "list": "kv:ListSecrets", "create": "kv:UpdateSecret",
		"update": "kv:UpdateSecret", "patch": "kv:UpdateSecret", "delete": "kv:DestroySecret"},
	"{mount}/subkeys/{path...}":  {"read": "kv:GetSecret"},
	"{mount}/delete/{path...}":   {"update": "kv:DeleteSecretVersions"},
	"{mount}/undelete/{path...}": {"update": "kv:UndeleteSecretVersions"},
	"{mount}/destroy/{path...}":  {"update": "kv:DestroySecretVersions"},
	"{mount}/config":             {"read": "", "update": "vault:UpdateMount"},

	"{mount}/{path...}": {"read": "kv:GetSecret", "create": "kv:PutSecret", "update": "kv:PutSecret",
		"delete": "kv:DeleteSecretVersions", "list": "kv:ListSecrets"},

	"sys/mounts": {"read": ""},
	"sys/mounts/{path...}": {"read": "", "create": "vault:CreateMount", "update": "vault:CreateMount",
		"delete": "vault:DeleteMount"},
	"sys/internal/ui/mounts":            {"read": ""},
	"sys/internal/ui/mounts/{path...}":  {"read": ""},
	"sys/capabilities-self":             {"update": ""},
	"sys/leases/renew/{lease...}":       {"update": ""},
	"sys/leases/revoke/{lease...}":      {"update": ""},
	"sys/tools/hash/{hash?}":            {"update": ""},
	"sys/tools/random/{bytes?}":         {"update": "kms:GenerateRandom"},
	"sys/tools/random/{source}/{bytes}": {"update": "kms:GenerateRandom"},
	"auth/token/lookup-self":            {"read": "", "update": ""},
	"auth/token/renew-self":             {"update": ""},
	"auth/token/revoke-self":            {"update": ""},
	"auth/token/create":                 {"update": ""},

	"auth/token/lookup":          {"read": "vault:LookupToken", "update": "vault:LookupToken"},
	"auth/token/renew":           {"update": "vault:RenewToken"},
	"auth/token/revoke":          {"update": "vault:RevokeToken"},
	"auth/token/lookup-accessor": {"update": "vault:LookupToken"},
	"auth/token/renew-accessor":  {"update": "vault:RenewToken"},
	"auth/token/revoke-accessor": {"update": "vault:RevokeToken"},

	"auth/{role...}/role-id":                    {"read": "iam:GetRole"},
	"auth/{role...}/secret-id":                  {"update": "iam:CreateSecretID", "list": "iam:ListSecretIDs"},
	"auth/{role...}/custom-secret-id":           {"update": "iam:ImportSecretID"},
	"auth/{role...}/secret-id/lookup":           {"update": "iam:ListSecretIDs"},
	"auth/{role...}/secret-id/destroy":          {"update": "iam:DeleteSecretID", "delete": "iam:DeleteSecretID"},
	"auth/{role...}/secret-id-accessor/lookup":  {"update": "iam:ListSecretIDs"},
	"auth/{role...}/secret-id-accessor/destroy": {"update": "iam:DeleteSecretID", "delete": "iam:DeleteSecretID"},
}

// needsOf returns what the capabilities need at a target, including the variants that share a route.
func needsOf(t target) needs {
	switch {
	case t.vars["form"] == "wrapped":
		return needs{"update": "kms:GenerateDataKeyWithoutPlaintext"}
	case t.mount == "" && strings.HasSuffix(t.vars["path"], "/tune"):
		return needs{"read": "", "update": "vault:UpdateMount"}
	}
	return capabilities[t.path]
}

// question returns the question whether the caller may perform an action on what a target names.
func (t target) question(path, capability, action string) iam.Question {
	path, _ = apiPath("/v1/" + path)
	service, name, _ := strings.Cut(action, ":")
	q := iam.Question{Action: action, Service: service, Vault: policyView(path, capability)}
	q.Vault.KVVersion1 = t.path == version1Target(path).path
	switch {
	case strings.HasPrefix(t.path, "auth/token/"): // These actions are on the account.
	case service == "iam":
		q.AuthMount, q.Resource = splitAppRole(t.vars["role"])
	case service == "vault" && t.mount == "":
		q.Resource = "mount/" + strings.TrimSuffix(strings.TrimSuffix(t.vars["path"], "/"), "/tune")
	case service == "vault":
		q.Resource = "mount/" + t.mount
	case name == "ListSecrets":
		q.Resource = strings.TrimSuffix("secret/"+t.mount+"/"+t.vars["path"], "/") + "/"
	case service == "kv":
		q.Resource = "secret/" + t.mount + "/" + t.vars["path"]
	case name == "CreateAlias" || name == "DeleteAlias":
		q.Resource = kms.MountedAlias(t.mount, t.vars["key"])
	case name != "CreateKey" && t.vars["key"] != "":
		q.Alias = kms.MountedAlias(t.mount, t.vars["key"])
	}
	return q
}

// targetOf returns the route that a path leads to in the caller's account, or the zero target if there is none.
func (r *request) targetOf(path string) (target, error) {
	path, _ = apiPath("/v1/" + path)
	all := r.door.targets(path)
	if !mayBeVersion1(path) {
		switch {
		case len(all) == 0:
			return target{}, nil
		case all[0].mountType == "":
			return all[0], nil
		}
	}
	m, err := r.findMount(path)
	if err != nil {
		return target{}, replaceNotFound(err, nil)
	}
	if m.KVVersion == 1 {
		return version1Target(path), nil
	}
	for _, t := range all {
		if t.mountType == "" || t.mount == m.Path && t.mountType == m.Type {
			return t, nil
		}
	}
	return target{}, nil
}

// capabilitiesSelf translates what the caller's policies allow on some paths into Vault's words.
func capabilitiesSelf(r *request) (*response, error) {
	const maxPath = 1024
	r.has("token") // Vault's Go client repeats its own token here.
	paths := slices.Concat(r.words("paths"), r.words("path"))
	if len(paths) == 0 || len(paths) > maxCapabilityPaths ||
		slices.ContainsFunc(paths, func(path string) bool { return len(path) > maxPath }) {
		r.refuse("paths must be a list of 1 to %d paths, each at most %d bytes long", maxCapabilityPaths, maxPath)
		paths = nil
	}
	targets, q := make([]target, len(paths)), &iam.Questions{}
	for i, path := range paths {
		var err error
		if targets[i], err = r.targetOf(path); err != nil {
			return nil, err
		}
		for capability, actions := range needsOf(targets[i]) {
			for _, action := range strings.Fields(strings.ReplaceAll(actions, "|", " ")) {
				if one := targets[i].question(path, capability, action); !slices.Contains(q.All, one) {
					q.All = append(q.All, one)
				}
			}
		}
	}
	answers, err := call[iam.Answers](r, kms.OpGetCallerIdentity, q, allowStale)
	if err != nil {
		return nil, err
	}
	data := object{}
	for i, t := range targets {
		data[paths[i]] = needsOf(t).met(func(capability, action string) bool {
			return answers.Allowed[slices.Index(q.All, t.question(paths[i], capability, action))]
		})
	}
	if len(paths) == 1 {
		data["capabilities"] = data[paths[0]]
	}
	return &response{data: data}, nil
}

// met returns the capabilities whose actions are allowed, in Vault's order.
func (n needs) met(allowed func(capability, action string) bool) (all []string) {
	for _, capability := range slices.Sorted(maps.Keys(n)) {
		isAllowed := func(action string) bool { return allowed(capability, action) }
		lacking := func(choices string) bool { return !slices.ContainsFunc(strings.Split(choices, "|"), isAllowed) }
		if !slices.ContainsFunc(strings.Fields(n[capability]), lacking) {
			all = append(all, capability)
		}
	}
	if all == nil {
		return []string{"deny"}
	}
	return all
}

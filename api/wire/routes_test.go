package wire

import (
	"regexp"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

// specialRoutes lists the public routes that do not follow the naming rule, or that the rule does not cover.
var specialRoutes = map[*kms.Operation][]string{
	kms.OpListObjects:      {"GET /v1/kmip/objects"},
	kms.OpRestoreObject:    {"POST /v1/kmip/objects/{object}/restore"},
	kms.OpGenerateObject:   {"POST /v1/kmip/objects"},
	kms.OpDeactivateObject: {"POST /v1/kmip/objects/{object}/revoke"},
	kms.OpRenameObject:     {"POST /v1/kmip/objects/{object}/rename"},
	kms.OpCreateKMIPClient: {"POST /v1/kmip/clients"},
	kms.OpListKMIPClients:  {"GET /v1/kmip/clients"},
	kms.OpRenewKMIPClient:  {"POST /v1/kmip/clients/{name}/renew"},
	kms.OpRevokeKMIPClient: {"POST /v1/kmip/clients/{name}/revoke"},

	kms.OpGetSecret:              {"GET /v1/secrets/{secret}/value"},
	kms.OpPutSecret:              {"POST /v1/secrets/{secret}/value"},
	kms.OpImportSecret:           {"POST /v1/secrets/{secret}/import"},
	kms.OpCreateMount:            {"POST /v1/mounts"},
	kms.OpListMounts:             {"GET /v1/mounts"},
	kms.OpDescribeMount:          {"GET /v1/mounts/{mount}"},
	kms.OpUpdateMount:            {"PUT /v1/mounts/{mount}"},
	kms.OpDeleteMount:            {"DELETE /v1/mounts/{mount}"},
	kms.OpListSecrets:            {"GET /v1/secrets"},
	kms.OpDescribeSecret:         {"GET /v1/secrets/{secret}"},
	kms.OpUpdateSecret:           {"PUT /v1/secrets/{secret}"},
	kms.OpDeleteSecretVersions:   {"POST /v1/secrets/{secret}/delete-versions"},
	kms.OpUndeleteSecretVersions: {"POST /v1/secrets/{secret}/undelete-versions"},
	kms.OpDestroySecretVersions:  {"POST /v1/secrets/{secret}/destroy-versions"},
	kms.OpDestroySecret:          {"DELETE /v1/secrets/{secret}"},

	kms.OpCreateKey:           {"POST /v1/keys"},
	kms.OpListKeys:            {"GET /v1/keys"},
	kms.OpDescribeKey:         {"GET /v1/keys/{key}"},
	kms.OpEnableKey:           {"POST /v1/keys/{key}/enable"},
	kms.OpDisableKey:          {"POST /v1/keys/{key}/disable", "POST /v1/keys/{key}/retire-versions"},
	kms.OpReEncrypt:           {"POST /v1/keys/{key}/re-encrypt", "POST /v1/keys/{key}/re-encrypt-batch"},
	kms.OpScheduleKeyDeletion: {"POST /v1/keys/{key}/schedule-deletion"},
	kms.OpCancelKeyDeletion:   {"POST /v1/keys/{key}/cancel-deletion"},
	kms.OpRotateKeyOnDemand:   {"POST /v1/keys/{key}/rotate"},
	kms.OpDecrypt:             {"POST /v1/decrypt", "POST /v1/keys/{key}/decrypt", "POST /v1/decrypt-batch"},
	kms.OpEncrypt:             {"POST /v1/keys/{key}/encrypt", "POST /v1/keys/{key}/encrypt-batch"},
	kms.OpGenerateDataKey:     {"POST /v1/keys/{key}/generate-data-key", "POST /v1/keys/{key}/generate-data-key-batch"},
	kms.OpGenerateRandom:      {"POST /v1/random"},
	kms.OpRetireGrant:         {"POST /v1/retire-grant"},
	kms.OpListRetirableGrants: {"GET /v1/list-retirable-grants"},
	kms.OpGetResources:        {"POST /v1/get-resources"},
	kms.OpCreateAlias:         {"POST /v1/aliases"},
	kms.OpListAliases:         {"GET /v1/aliases"},
	kms.OpUpdateAlias:         {"PUT /v1/aliases/{name}"},
	kms.OpDeleteAlias:         {"DELETE /v1/aliases/{name}"},
	kms.OpGetCallerIdentity:   {"GET /v1/caller-identity"},
	kms.OpCreateAccount:       {"POST /v1/accounts"},
	kms.OpListAccounts:        {"GET /v1/accounts"},
	kms.OpDisableAccount:      {"POST /v1/accounts/{account}/disable"},
	kms.OpPutAuthMount:        {"PUT /v1/sys/auth-mounts/{auth}"},
	kms.OpListAuthMounts:      {"GET /v1/sys/auth-mounts"},
	kms.OpDeleteAuthMount:     {"DELETE /v1/sys/auth-mounts/{auth}"},
	kms.OpGetSetting:          {"GET /v1/sys/settings/{name}"},
	kms.OpPutSetting:          {"PUT /v1/sys/settings/{name}"},
	kms.OpLookupEvents:        {"GET /v1/audit/events"},
	kms.OpGetAuditCheckpoint:  {"GET /v1/audit/checkpoint"},
	kms.OpReadMembers:         {"GET /v1/sys/members"},
	kms.OpAllowMember:         {"POST /v1/sys/members/{name}/allow"},
	kms.OpRemoveMember:        {"DELETE /v1/sys/members/{name}"},
	kms.OpGetLevel:            {"GET /v1/sys/level"},
	kms.OpPromoteMember:       {"POST /v1/sys/members/{name}/promote"},
	kms.OpDemoteMember:        {"POST /v1/sys/members/{name}/demote"},
	kms.OpTransferLeadership:  {"POST /v1/sys/transfer-leadership"},
	kms.OpListSites:           {"GET /v1/sys/sites"},
	kms.OpSetSiteBound:        {"PUT /v1/sys/sites/{site}/bound"},
	kms.OpRejoinSite:          {"POST /v1/sys/sites/{site}/rejoin"},
	kms.OpSwitchoverSite:      {"POST /v1/sys/sites/{site}/switchover"},
	kms.OpTakeLevel:           {"POST /v1/sys/level/take"},
	kms.OpHoldLevel:           {"POST /v1/sys/level/hold"},
	kms.OpRekey:               {"POST /v1/sys/rekey"},
	kms.OpRekeyStatus:         {"GET /v1/sys/rekey"},
	kms.OpRekeyProve:          {"POST /v1/sys/rekey/prove"},
	kms.OpRekeyFinish:         {"POST /v1/sys/rekey/finish"},
	kms.OpRekeyCancel:         {"DELETE /v1/sys/rekey"},
	kms.OpDestructionStatus:   {"GET /v1/sys/destruction"},
	kms.OpGetClusterStatus:    {"GET /v1/sys/status"},
	kms.OpSearchKeys:          {"GET /v1/search-keys"},
	kms.OpGetAutoUnseal:       {"GET /v1/sys/auto-unseal"},
	kms.OpAddAutoUnseal:       {"POST /v1/sys/auto-unseal"},
	kms.OpRemoveAutoUnseal:    {"POST /v1/sys/auto-unseal/remove"},
	kms.OpSaveSnapshot:        {"GET /v1/sys/snapshot"},
	kms.OpStageSnapshot:       {"POST /v1/sys/snapshot/stage"},
	kms.OpRestoreSnapshot:     {"POST /v1/sys/snapshot/restore"},
	kms.OpRelease:             {"POST /v1/sys/release"},
	kms.OpMergeSnapshot:       {"POST /v1/sys/snapshot/merge"},
	kms.OpResetKeyPolicy:      {"POST /v1/sys/reset-key-policy"},
	kms.OpSuspendAccount:      {"POST /v1/accounts/{account}/suspend"},
	kms.OpResumeAccount:       {"POST /v1/accounts/{account}/resume"},
	kms.OpEnableApprovals:     {"POST /v1/sys/approvals/enable"},
	kms.OpDisableApprovals:    {"POST /v1/sys/approvals/disable"},
	kms.OpListApprovals:       {"GET /v1/sys/approvals"},
	kms.OpDescribeApproval:    {"GET /v1/sys/approvals/requests/{request}"},
	kms.OpApproveRequests:     {"POST /v1/sys/approvals/approve"},
	kms.OpRejectRequests:      {"POST /v1/sys/approvals/reject"},
	kms.OpListOpenItems:       {"GET /v1/sys/open-items"},
	kms.OpAcceptOpenItems:     {"POST /v1/sys/open-items/accept"},
	kms.OpDismissOpenItems:    {"POST /v1/sys/open-items/dismiss"},
	kms.OpListLockedKeys:      {"GET /v1/sys/locked-keys"},
	kms.OpSeal:                {"POST /v1/sys/seal"},

	kms.OpGetAccessKeyLastUsed:      {"GET /v1/access-keys/{id}/get-access-key-last-used"},
	kms.OpDescribeCustomKeyStores:   {"GET /v1/custom-key-stores"},
	kms.OpCreateSecretID:            {"POST /v1/roles/{name}/secret-ids"},
	kms.OpImportSecretID:            {"POST /v1/roles/{name}/import-secret-id"},
	kms.OpListSecretIDs:             {"GET /v1/roles/{name}/secret-ids"},
	kms.OpDeleteSecretID:            {"POST /v1/roles/{name}/delete-secret-id"},
	kms.OpDescribeAccess:            {"POST /v1/describe-access"},
	kms.OpSuspendAccess:             {"POST /v1/suspend-access"},
	kms.OpResumeAccess:              {"POST /v1/resume-access"},
	kms.OpListSuspensions:           {"GET /v1/suspensions"},
	kms.OpRevokeSessions:            {"POST /v1/roles/{name}/revoke-sessions"},
	kms.OpSimulatePrincipalPolicy:   {"POST /v1/policy/simulate"},
	kms.OpWhoCan:                    {"POST /v1/keys/{key}/who-can"},
	kms.OpWhoCanAccess:              {"POST /v1/policy/who-can"},
	kms.OpListAccess:                {"POST /v1/policy/list-access"},
	kms.OpAssumeRole:                {"POST /v1/assume-role"},
	kms.OpGetSessionToken:           {"POST /v1/get-session-token"},
	kms.OpAssumeRoleWithWebIdentity: {"POST /v1/assume-role-with-web-identity", "POST /v1/redeem-login"},
}

var (
	wordEnd   = regexp.MustCompile(`([a-z0-9])([A-Z])`)
	wordAfter = regexp.MustCompile(`([A-Z])([A-Z][a-z])`) // matches the end of an abbreviation
)

// kebab turns GenerateDataKey into generate-data-key and OpenIDConnect into open-id-connect.
func kebab(name string) string {
	return strings.ToLower(wordAfter.ReplaceAllString(wordEnd.ReplaceAllString(name, "$1-$2"), "$1-$2"))
}

// families lists the path prefixes for operations on identities, policies, providers and key stores. An operation
// belongs to the first family whose word is in its name. noun is the resource name in the family's Create, Get, List,
// Update and Delete operations, if it has them.
var families = []struct{ word, noun, all, one string }{
	{"CustomKeyStore", "CustomKeyStore", "/v1/custom-key-stores", "/v1/custom-key-stores/{store}"},
	{"ForUser", "", "", "/v1/users/{name}"},
	{"Group", "Group", "/v1/groups", "/v1/groups/{name}"},
	{"Role", "Role", "/v1/roles", "/v1/roles/{name}"},
	{"User", "User", "/v1/users", "/v1/users/{name}"},
	{"AccessKey", "", "", "/v1/users/{name}"},
	{"OpenIDConnectProvider", "OpenIDConnectProvider", "/v1/oidc-providers", "/v1/oidc-providers/{provider}"},
	{"TrustAnchor", "TrustAnchor", "/v1/trust-anchors", "/v1/trust-anchors/{provider}"},
	{"AccountAlias", "AccountAlias", "/v1/account-aliases", "/v1/account-aliases/{name}"},
	{"Polic", "Policy", "/v1/policies", "/v1/policies/{policy}"},
}

// routeByRule returns the route that the naming rule gives an operation.
func routeByRule(op *kms.Operation) string {
	method := "POST"
	if strings.HasPrefix(op.Name, "Get") && op != kms.OpGetParametersForImport || strings.HasPrefix(op.Name, "List") {
		method = "GET"
	}
	if op.Resource != kms.ResourceIdentity && !strings.Contains(op.Name, "CustomKeyStore") {
		return method + " /v1/keys/{key}/" + kebab(op.Name)
	}
	for _, f := range families {
		if !strings.Contains(op.Name, f.word) {
			continue
		}
		switch plural := strings.TrimSuffix(f.noun, "y"); op.Name {
		case "Create" + f.noun:
			return "POST " + f.all
		case "List" + f.noun + "s", "List" + f.noun + "es", "List" + plural + "ies":
			return "GET " + f.all
		case "Get" + f.noun:
			return "GET " + f.one
		case "Update" + f.noun:
			return "PUT " + f.one
		case "Delete" + f.noun:
			return "DELETE " + f.one
		}
		return method + " " + f.one + "/" + kebab(op.Name)
	}
	return ""
}

// TestPathsFollowTheRule checks the paths, which are part of the public API. Except for specialRoutes, an operation's
// path is below its key and has its AWS name in kebab-case, with GET if it only reads.
//
// An operation on identities is below its user, group, role, policy or provider, and an operation on key stores is
// below its store. Creating, describing, listing, updating and deleting these resources are HTTP methods on the
// resource's path. GetParametersForImport creates a token, so it is not a GET, although it changes no stored state.
func TestPathsFollowTheRule(t *testing.T) {
	got := map[*kms.Operation][]string{}
	for _, r := range operationRoutes() {
		got[r.Operation] = append(got[r.Operation], r.Method+" "+r.Path)
	}
	for _, op := range kms.Operations {
		want := specialRoutes[op]
		if want == nil {
			want = []string{routeByRule(op)}
		}
		if strings.Join(got[op], ", ") != strings.Join(want, ", ") {
			t.Errorf("%s is at %q, want %q", op.Name, got[op], want)
		}
	}
	delete(got, kms.OpRevokeOwnSession) // It has no action, so it is not in the table.
	if len(got) != len(kms.Operations) {
		t.Errorf("%d operations have routes, the table has %d", len(got), len(kms.Operations))
	}
}

// TestPathVariablesAreFields checks that every path variable of a route is a field of its request. Otherwise the door
// would ignore the variable.
func TestPathVariablesAreFields(t *testing.T) {
	variable := regexp.MustCompile(`\{(\w+)\}`)
	for _, r := range operationRoutes() {
		have := map[string]bool{}
		for i := range r.Request.NumField() {
			have[r.Request.Field(i).Tag.Get("path")] = true
		}
		for _, m := range variable.FindAllStringSubmatch(r.Path, -1) {
			if !have[m[1]] {
				t.Errorf("%s %s: the request has no field for {%s}", r.Method, r.Path, m[1])
			}
		}
	}
}

// TestOpenOperations checks that, apart from the system routes, only the operation that carries its own proof of
// identity is open to unauthenticated callers.
func TestOpenOperations(t *testing.T) {
	for _, r := range operationRoutes() {
		if r.Open != (r.Operation == kms.OpAssumeRoleWithWebIdentity) {
			t.Errorf("%s: open is %v", r.Name, r.Open)
		}
	}
}

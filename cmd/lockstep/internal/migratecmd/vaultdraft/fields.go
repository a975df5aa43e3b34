package vaultdraft

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
)

// harmlessFields need no translation. Any other field that is set and that the draft does not read gets a remark.
var harmlessFields = strings.Fields("" +
	// These affect neither who logs in nor what they get.
	"description display_name status force_no_cache listing_visibility plugin_version local_secret_ids " +
	"audit_non_hmac_request_keys audit_non_hmac_response_keys verbose_oidc_logging disable_binding role_cache_size " +
	// These repeat a field that the draft reads.
	"ttl max_ttl period num_uses bound_cidrs bound_cidr_list " +
	// These belong to features with their own remark: OCSP, browser sign-in, token review and templates.
	"ocsp_cache_size ocsp_ca_certificates ocsp_fail_open ocsp_query_all_servers ocsp_servers_override " +
	"allowed_redirect_uris callback_mode namespace_in_state oidc_scopes oidc_response_mode oidc_response_types " +
	"kubernetes_host kubernetes_ca_cert token_reviewer_jwt_set disable_local_ca_jwt disable_iss_validation " +
	"enable_identity_alias_metadata allowed_metadata_extensions")

// Decode reads one of Vault's responses into a struct, and remarks on each set field that the struct lacks. Remarks
// omit the values, which may be secret.
func Decode(response json.RawMessage, into any, remarks *[]string) error {
	if err := json.Unmarshal(response, into); err != nil {
		return err
	}
	var all, known map[string]any
	_ = json.Unmarshal(response, &all) // Both are valid JSON objects.
	_ = json.Unmarshal([]byte(canonical(into)), &known)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		isUnset := slices.Contains([]string{"null", "false", "0", `""`, "[]", "{}"}, canonical(all[name]))
		if _, isKnown := known[name]; !isKnown && !isUnset && !slices.Contains(harmlessFields, name) {
			review(remarks, "Its setting %s is not applied in Lockstep.", name)
		}
	}
	return nil
}

// canonical returns a value as compact JSON with sorted keys.
func canonical(v any) string {
	var plain any
	encoded, _ := json.Marshal(v) // Invalid raw JSON becomes null, which equals no draft.
	_ = json.Unmarshal(encoded, &plain)
	encoded, _ = json.Marshal(plain)
	return string(encoded)
}

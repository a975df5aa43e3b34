package iam

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"unicode"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/oidc"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// parseClaimTags validates a mapping from tag keys to claims. The keys must be usable in policy variables.
func parseClaimTags(r *gate.Request, m *validate.Field, v reflect.Value) error {
	mapping := reflect.Indirect(v).Interface().(map[string]string)
	if err := gate.CheckTags(mapping); err != nil {
		return err
	}
	for tag, claim := range mapping {
		if !gate.IsAlphanumericOr(tag, "_.-") || claim == "" || strings.ContainsFunc(claim, unicode.IsControl) {
			return kms.Errorf(kms.CodeInvalidTag, "A claim tag must have the form KEY=CLAIM, such as "+
				"job=nomad_job_id. KEY can contain only letters, digits, '_', '.' and '-'.")
		}
	}
	r.NoteMap(m.Name, mapping)
	r.NoteTrue("removeClaimTags", len(mapping) == 0 && v.Kind() == reflect.Pointer)
	return nil
}

// updateClaimTags replaces a role's mapping. The mapping decides which tags sessions get, as sts:TagSession in the
// trust policy does, so it needs the permission to change that policy.
func updateClaimTags(r *gate.Request, i *kms.Identity, mapping map[string]string) error {
	err := r.Allow(&auth.Query{Action: kms.OpUpdateAssumeRolePolicy.Action, Resource: i.ARN(r.Partition),
		ResourceAccount: i.Account}, gate.Facts{Tags: i.Tags})
	if err != nil {
		return err
	}
	old := i.ClaimTags
	i.ClaimTags = mapping
	return checkClaimTags(r, i, old)
}

func checkClaimTags(r *gate.Request, i *kms.Identity, old map[string]string) error {
	if len(i.ClaimTags) == 0 {
		return nil
	}
	return catalog.CheckNewClaimTags(i, old)
}

// refuseMappedTags keeps a caller from choosing the value of a tag that the role takes from a claim.
func refuseMappedTags(i *catalog.Identity, chosen map[string]string) error {
	for _, tag := range slices.Sorted(maps.Keys(chosen)) {
		if i.MapsTag(tag) {
			return errClaimTag("The role takes the tag %s from a token claim, so you cannot pass that tag as a "+
				"session tag.", tag)
		}
	}
	return nil
}

// withClaimTags returns the token's own session tags and those that the role takes from its claims. An unusable claim
// fails the login, because a session without the tag would escape every Deny that depends on it.
func withClaimTags(r *gate.Request, i *catalog.Identity, claims *oidc.Claims, own map[string]string) (
	map[string]string, error) {
	if len(i.ClaimTags) == 0 {
		return own, nil
	}
	if err := refuseMappedTags(i, own); err != nil {
		return nil, err
	}
	tags := map[string]string{}
	for _, tag := range slices.Sorted(maps.Keys(i.ClaimTags)) {
		claim := i.ClaimTags[tag]
		value := claims.Text(claim)
		if value == "" {
			return nil, errClaimTag("The role needs the claim %s, which is missing, empty or not a single value.",
				claim)
		}
		if !isPlainName(value) {
			return nil, errClaimTag("The role requires the claim %s to be at most 256 bytes long. The value must "+
				"not be a path or a pattern, or contain control or invalid characters.", claim)
		}
		tags[tag] = value
	}
	r.NoteMap("claimTags", maps.Clone(tags))
	maps.Copy(tags, own)
	return tags, gate.CheckTags(tags)
}

// isPlainName reports whether a value can only stand for one segment of a path. Different invalid values decode to
// U+FFFD, and would share a folder.
func isPlainName(value string) bool {
	return len(value) <= 256 && value != "." && value != ".." && !strings.ContainsAny(value, "/\\*?\ufffd") &&
		!strings.Contains(value, "${") && !strings.ContainsFunc(value, unicode.IsControl)
}

// errClaimTag tells the reason to both the log and the caller, whom the trust policy has already accepted.
func errClaimTag(format, name string) error {
	reason := fmt.Sprintf(format, kms.Printable(name))
	return withReason(kms.Errorf(kms.CodeAccessDenied, "%s", reason), "%s", reason)
}

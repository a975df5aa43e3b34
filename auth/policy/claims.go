package policy

import (
	"slices"
	"strings"
)

// checkClaims warns about condition keys of the form ISSUER:CLAIM that no token supplies to the statement.
func (l *linter) checkClaims(conditions, principal *jsonField) {
	var issuers []string
	if principal != nil {
		for _, v := range l.values(principal) {
			if issuer := issuerOf(v.text); issuer != "" {
				issuers = append(issuers, issuer+":")
			}
		}
	}
	for _, operator := range conditions.value.fields {
		for _, key := range operator.value.fields {
			if reason := l.whyNoClaim(strings.ToLower(key.name), issuers); reason != "" {
				l.warn(key.offset, quote(key.name)+" is absent from every request: "+reason)
			}
		}
	}
}

// whyNoClaim returns "" for a key that a token may supply, or that belongs to a known service.
func (l *linter) whyNoClaim(key string, issuers []string) string {
	service, _, _ := strings.Cut(key, ":")
	at := slices.IndexFunc(issuers, func(issuer string) bool { return strings.HasPrefix(key, issuer) })
	switch {
	case conditionKeys[service] != nil:
		return ""
	case l.doc.kind != TrustPolicy:
		return "its service is unknown, and only a role's trust policy can use the claims of a token."
	case at < 0 && len(issuers) > 0:
		return "the claims of this statement's provider begin with " + quote(issuers[0]) + "."
	case strings.HasPrefix(key, "https://"):
		return "write the issuer without \"https://\"."
	case at >= 0 && slices.Contains([]string{"iss", "exp", "nbf", "iat"}, key[len(issuers[at]):]):
		return "a node checks this claim itself, and does not pass it to policies."
	}
	return ""
}

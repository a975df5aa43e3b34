package policy

import (
	"strings"
	"testing"
)

func TestLintOfClaims(t *testing.T) {
	const trust = `"Principal":{"Federated":"arn:aws:iam::111122223333:oidc-provider/id.example.com"}`
	for _, tt := range []struct {
		kind                  Kind
		element, key, warning string
	}{
		{TrustPolicy, trust, "id.example.com:email_verified", ""},
		{TrustPolicy, trust, "sts:RoleSessionName", ""},
		{TrustPolicy, trust, "sts:SessionName", "not a known"},
		{TrustPolicy, trust, "https://id.example.com:sub", "begin with"},
		{TrustPolicy, trust, "id.example.org:sub", "begin with"},
		{TrustPolicy, trust, "id.example.com:iss", "checks this claim"},
		{IdentityPolicy, `"Resource":"*"`, "id.example.com:sub", "only a role's trust policy"},
	} {
		d, err := Parse(tt.kind, `{"Statement":{"Effect":"Deny","Action":"sts:*",`+tt.element+
			`,"Condition":{"StringEquals":{"`+tt.key+`":"x"}}}}`)
		got := Lint(d, &Vocabulary{})
		if err != nil || len(got) != min(len(tt.warning), 1) ||
			len(got) == 1 && !strings.Contains(got[0].Message, tt.warning) {
			t.Errorf("%s: %v %v", tt.key, got, err)
		}
	}
}

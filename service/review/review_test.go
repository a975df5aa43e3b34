package review_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/kms"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

// wantTexts checks that a printed value contains each text, or lacks it if it begins with "!".
func wantTexts(t *testing.T, value any, texts ...string) {
	t.Helper()
	all := fmt.Sprintf("%+v", value)
	for _, text := range texts {
		if bare, absent := strings.CutPrefix(text, "!"); strings.Contains(all, bare) == absent {
			t.Errorf("want %q in %s", text, all)
		}
	}
}

func TestAccessByAClaimTag(t *testing.T) {
	w, root := newWorld(t)
	issuer := oidctest.New(t)
	provider := w.TrustIssuer(t, issuer)
	root.Must(t, kms.OpCreateRole, &kms.CreateRoleRequest{Name: "jobs", ClaimTags: map[string]string{"job": "job"},
		AssumeRolePolicyDocument: st.WebTrust(st.AliceID, issuer.URL(), "{}")})
	w.PutPolicy(t, "role/", "jobs", st.Permit("kv:GetSecret", secretARN+"kv/${aws:PrincipalTag/job}/*"))
	wantTexts(t, whoCan(t, root, kms.OpGetSecret, "kv/shop/db", 0).Principals,
		"role/jobs Type:role Access:conditional", provider+" Type:provider Access:conditional")
	wantTexts(t, whoCan(t, root, kms.OpGetSecret, "other/shop/db", 0).Principals, "!role/jobs")

	person := &kms.ListAccessRequest{Issuer: provider, Subject: "ann"}
	wantTexts(t, root.Must(t, kms.OpListAccess, person), "Resource:kv/", "!suspended")
	root.Must(t, kms.OpSuspendAccess, &kms.AccessRequest{Issuer: provider, Name: "ann"})
	wantTexts(t, root.Must(t, kms.OpListAccess, person), "Resource:kv/", "once it is resumed")
}

func TestOwnListingRevealsNoOtherNames(t *testing.T) {
	w, root := newWorld(t)
	mine, other := w.CreateKey(w.Alice), w.CreateKey(w.Alice)
	root.Must(t, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/hidden", TargetKeyID: mine})
	root.Must(t, kms.OpPutSecret, st.PutSecretRequest("kv/ann/hidden", other, 1))
	root.Must(t, kms.OpPutSecret, st.PutSecretRequest("kv/ann/hidden2", "", 1))
	const condition = `{"StringEquals":{"kms:EncryptionContext:hidden":"hidden"}}`
	ann := w.NewUser(t, "ann", st.Policy(st.Statement("Allow", "kms:Encrypt", st.KeyARN(mine), condition),
		st.Statement("Allow", "kv:GetSecret", secretARN+"kv/ann/* "+secretARN+"kv/hidden"),
		st.Statement("Deny", "kv:*", secretARN+"kv/hidden "+secretARN+"kv/ann/hidden3"),
		st.Statement("Allow", "sts:AssumeRole", iamARN("role/door"), `{"StringEquals":{"sts:ExternalId":"hidden"}}`)))
	w.NewRole(t, "door", st.TrustPolicy(st.AliceRoot), st.AllowAll)
	w.NewRole(t, "hidden", st.TrustPolicy(st.AliceRoot), st.AllowAll)
	wantTexts(t, w.Must(t, ann, kms.OpListAccess, &kms.ListAccessRequest{}), mine, "kv/ann/", "role/door",
		"!hidden", "!"+other)
	wantTexts(t, listAccess(t, root, kms.ListAccessRequest{PrincipalARN: iamARN("user/ann")}), "role/hidden", other)
}

func TestOnlyListersLearnWhichSecretsExist(t *testing.T) {
	w, _ := newWorld(t)
	ann := w.As(w.NewUser(t, "ann", st.Policy(st.Statement("Allow", "iam:SimulatePrincipalPolicy", "*"),
		st.Statement("Allow", "kv:ListSecrets", secretARN+"kv/ann/*"))))
	wantTexts(t, whoCan(t, ann, kms.OpGetSecret, "kv/ann/a*", 0), "There is no secret")
	wantTexts(t, whoCan(t, ann, kms.OpGetSecret, "kv/bob/a*", 0), "!There is no secret", "whether the name exists")
}

// BenchmarkWhoCan reads a whole review of 5,000 users in 100 teams, and 1,000 roles. Half of the roles trust the whole
// account, every tenth may use the key, and a tenth of the teams may assume any role that trusts them.
func BenchmarkWhoCan(b *testing.B) {
	w, root := newWorld(b)
	key := w.CreateKey(w.Alice)
	root.Must(b, kms.OpPutSecret, st.PutSecretRequest("kv/t0/db", key, 1))
	rights := func(team int, assume string) kms.PolicyDocument {
		used, folder := fmt.Sprintf("%08d-0000-4000-8000-000000000000", team), fmt.Sprint("kv/t", team, "/*")
		if team%10 == 0 {
			used, folder = key, "kv/*"
		}
		return st.Policy(st.Statement("Allow", "kms:Encrypt kms:Decrypt kms:GenerateDataKey*", st.KeyARN(used)),
			st.Statement("Allow", "kv:Get* kv:List*", secretARN+folder),
			st.Statement("Allow", "sts:AssumeRole", iamARN("role/"+assume)),
			st.Statement("Deny", "kms:*", "*", `{"NotIpAddress":{"aws:SourceIp":"10.0.0.0/8"}}`))
	}
	for team := range 100 {
		var users []string
		for i := range 50 {
			name := fmt.Sprint("t", team, "-", i)
			root.Must(b, kms.OpCreateUser, &kms.CreateUserRequest{Name: name})
			w.PutPolicy(b, "user/", name, st.Permit("kv:*", secretARN+"kv/home/"+name+"/*"))
			users = append(users, name)
		}
		assume := fmt.Sprint("t", team, "-*")
		for i, name := range users[:10] {
			trusted := []string{st.AliceRoot, iamARN("user/" + name)}[i%2]
			w.NewRole(b, name, st.TrustPolicy(trusted), rights(team+i, assume))
		}
		if team%10 == 1 {
			assume = "*"
		}
		w.NewGroup(b, fmt.Sprint("t", team), rights(team, assume), users...)
	}
	for op, resource := range map[*kms.Operation]string{kms.OpDecrypt: key, kms.OpGetSecret: "kv/t0/"} {
		b.Run(op.Name, func(b *testing.B) {
			for b.Loop() {
				a := whoCan(b, root, op, resource, 1000)
				if len(a.Principals) < 3000 || strings.Contains(fmt.Sprint(a.NotChecked), "too complex to check") {
					b.Fatalf("%d rows; not checked: %v", len(a.Principals), a.NotChecked)
				}
				b.ReportMetric(float64(len(a.Principals)), "rows")
			}
		})
	}
}

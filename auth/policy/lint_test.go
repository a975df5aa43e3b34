package policy

import (
	"fmt"
	"strings"
	"testing"
)

func TestLint(t *testing.T) {
	known := &Vocabulary{
		Actions: []Action{{"kms:Encrypt", []string{OnKeys}}, {"kms:Decrypt", []string{OnKeys}}, {"kms:GenerateDataKey", []string{OnKeys}},
			{"kms:ListKeys", []string{OnNothing}}, {"kms:CreateAlias", []string{OnAliases, OnKeys}}, {"sts:AssumeRole", nil}},
		Words: map[string][]string{"kms:keyspec": {"RSA_2048", "HMAC_256"}},
	}
	const arn = "arn:aws:kms:us-east-1:111122223333:"
	on := func(actions, resources string) string {
		return document(`{"Effect":"Allow","Action":` + actions + `,"Resource":` + resources + `}`)
	}
	when := func(effect, conditions string) string {
		return document(`{"Effect":"` + effect + `","Action":"kms:Encrypt","Resource":"*","Condition":{` + conditions + `}}`)
	}
	for _, row := range []struct {
		kind    Kind
		text    string // has a § before each token that gets a warning, in the order of the warnings
		message []string
	}{
		{KeyPolicy, document(allowTo(aliceARN)), nil},
		{KeyPolicy, document(`{"Effect":"Allow","Principal":§"*","Action":"kms:*","Resource":"*"}`), []string{"Everyone is allowed"}},
		{KeyPolicy, document(`{"Effect":"Allow","Principal":{"AWS":[§"*","` + account + `"]},"Action":"kms:*","Resource":"*","Condition":{}}`), []string{"Everyone is allowed"}},
		{KeyPolicy, document(`{"Effect":"Allow","Principal":"*","Action":"kms:*","Resource":"*","Condition":{"Bool":{"aws:SecureTransport":"true"}}}`), nil},
		{KeyPolicy, document(`{"Effect":"Deny","Principal":"*","Action":"kms:*","Resource":"*"}`), nil},
		{KeyPolicy, document(`{"Effect":"Deny",§"NotPrincipal":{"AWS":"` + account + `"},"Action":"kms:*","Resource":"*"}`), []string{"NotPrincipal denies every caller"}},
		{KeyPolicy, document(`{"Effect":"Deny",§"NotPrincipal":§"*","Action":"kms:*","Resource":"*"}`), []string{"NotPrincipal denies", "can never apply"}},
		{KeyPolicy, document(`{"Effect":"Allow","Principal":{"AWS":"` + account + `"},"Action":["kms:Encrypt",§"kms:Encrpyt",§"s3:GetObject"],"Resource":"*"}`), []string{"no known action", "can never apply"}},
		{KeyPolicy, document(`{"Effect":"Allow","Principal":{"AWS":"` + account + `"},"Action":["KMS:encrypt","kms:Gen*",§"kms:Gone*"],"Resource":"*"}`), []string{"no known action"}},
		{KeyPolicy, document(`{"Effect":"Allow","Principal":{"AWS":"` + account + `"},"Action":"kms:*","Resource":["*",§"arn:aws:s3:::x"]}`), []string{"is the key"}},
		{KeyPolicy, document(`{"Effect":"Allow","Principal":{"AWS":"` + account + `"},"Action":"*","Resource":"*",` +
			`"Condition":{"StringEquals":{§"kms:KeySpecs":"x","kms:KeySpec":"RSA_2048",` +
			`"kms:EncryptionContext:a":"b","aws:PrincipalTag/t":"x",§"graph.facebook.com:id":"1",` +
			`§"aws:SourceIpp":"x",§"kms:RecipientAttestation:PCR0":"x"}}}`),
			[]string{"not a known condition key", "claims of a token",
				"not a known condition key", "absent from every request here"}},
		{IdentityPolicy, document(`{"Effect":"Allow",§"NotAction":"sts:*",§"NotResource":§"*"}`),
			[]string{"NotAction with Allow", "NotResource with Allow", "can never apply"}},
		{IdentityPolicy, document(`{"Effect":"Deny","NotAction":"sts:*","Resource":"*"}`), nil},
		{IdentityPolicy, document(`{"Effect":"Allow","Action":§"kmz:Encrypt","Resource":"*"}`),
			[]string{"The services are kms, sts."}},
		{IdentityPolicy, document(`{"Effect":"Deny","NotAction":§"ksm:*","Resource":"*"}`), []string{"The services"}},
		{IdentityPolicy, document(`{"Effect":"Allow","Action":"kms:Encrypt","Resource":"*","Condition":{§"ForAllValues:StringEquals":{"aws:TagKeys":"a"}}}`), []string{"true when the key is absent"}},
		{IdentityPolicy, when("Deny", `§"ForAllValues:StringEquals":{"aws:TagKeys":"a"}`), []string{"every request without it is denied"}},
		{IdentityPolicy, when("Deny", `"ForAllValues:StringEquals":{"aws:TagKeys":"a"},"Null":{"aws:tagkeys":"false"}`), nil},
		{IdentityPolicy, when("Allow", `"ForAllValues:StringEquals":{"aws:TagKeys":"a"},"Null":{"aws:TagKeys":false}`), nil},
		{IdentityPolicy, when("Allow", `§"ForAllValues:StringEquals":{"aws:TagKeys":"a"},"Null":{"aws:TagKeys":"true"}`), []string{"true when the key is absent"}},

		{IdentityPolicy, on(`"kms:Encrypt"`, `§"`+arn+`alias/app"`), []string{"specify the key by its ARN"}},
		{IdentityPolicy, on(`"kms:Encrypt"`, `["`+arn+`key/k",§"`+arn+`alias/app"]`),
			[]string{"specify the key by its ARN"}},
		{IdentityPolicy, on(`["kms:CreateAlias",§"kms:Encrypt"]`, `"`+arn+`alias/app"`), []string{"does not name"}},
		{IdentityPolicy, on(`["kms:CreateAlias","kms:Encrypt"]`, `["`+arn+`alias/app","arn:aws:kms:*:*:key/*"]`), nil},
		{IdentityPolicy, on(`"kms:*"`, `["`+arn+`alias/app","arn:aws:kms:*","arn:aws:*:*:*:*","arn:aws:kms:*:*:k*"]`), nil},
		{IdentityPolicy, on(`"kms:Encrypt"`, `[§"`+arn+`0b2c6c1e-4f57",§"arn:aws:kms:::key/k"]`),
			[]string{`ends in ":key/"`, "a region and an account"}},
		{IdentityPolicy, on(`["kms:Decrypt",§"kms:ListKeys"]`, `"`+arn+`key/k"`), []string{`needs the resource "*"`}},
		{IdentityPolicy, on(`["kms:Decrypt","kms:ListKeys","kms:*Key*"]`, `["`+arn+`key/k","*"]`), nil},
		{IdentityPolicy, on(`["sts:AssumeRole",§"s3:GetObject"]`,
			`["arn:aws:iam::111122223333:role/r","arn:aws:s3:::b/o"]`), []string{"The services"}},
		{KeyPolicy,
			document(`{"Effect":"Allow","Principal":{"AWS":"` + account +
				`"},"Action":["kms:*",§"kms:ListKeys","kms:CreateAlias"],"Resource":"*"}`), []string{"no effect"}},

		{IdentityPolicy, when("Allow", `"StringEquals":{§"kms:ViaService":"s3.us-east-1.amazonaws.com"}`), []string{"can never apply"}},
		{IdentityPolicy,
			when("Deny",
				`"StringNotEquals":{§"kms:ViaService":"s3.us-east-1.amazonaws.com",§"aws:SourceVpce":"vpce-1"}`),
			[]string{"always true", "always true"}},
		{IdentityPolicy, when("Deny", `"Null":{§"aws:PrincipalOrgID":"false"}`), []string{"can never apply"}},
		{IdentityPolicy, when("Allow", `"Null":{"kms:ViaService":"true"},"StringEqualsIfExists":{"aws:PrincipalOrgID":"o-1"}`), nil},
		{IdentityPolicy, when("Allow", `"StringEquals":{"kms:RequestAlias":[§"shop","alias/shop","${aws:username}",§"alias/s*"]}`), []string{`begin with "alias/"`, "StringLike"}},
		{IdentityPolicy, when("Allow", `"ForAnyValue:StringLike":{"kms:ResourceAliases":["alias/shop*","*",§"`+arn+`alias/shop"]}`), []string{`begin with "alias/"`}},
		{IdentityPolicy, when("Allow", `"StringLike":{"kms:KeySpec":["RSA*",§"RSA2048"]},"StringEqualsIgnoreCase":{"kms:KeySpec":"rsa_2048"}`), []string{"RSA_2048, HMAC_256"}},
		{IdentityPolicy, when("Allow", `"ArnLike":{"aws:PrincipalArn":["arn:aws:iam::*:role/*",§"arn:aws:sts::*:assumed-role/shop/*"]}`), []string{"ARN of its role"}},
		{IdentityPolicy, `{"Statement":{"Effect":"Allow","Action":"kms:Encrypt","Resource":§"arn:aws:kms:*:*:key/${aws:username}","Condition":{"StringEquals":{"aws:username":["a",§"${aws:userid}"]}}}}`, []string{"2012-10-17", "2012-10-17"}},
		{KeyPolicy,
			document(`{"Effect":"Allow","Principal":{"Service":§"s3.amazonaws.com"},"Action":"kms:*","Resource":"*"}`),
			[]string{"AWS services do not"}},
		{KeyPolicy, document(`{"Effect":"Allow","Principal":{"Service":"s3.amazonaws.com","AWS":"` + account + `"},"Action":"kms:*","Resource":"*"}`), nil},
		{TrustPolicy, document(`{"Effect":"Allow","Principal":{"Service":["ec2.amazonaws.com","rolesanywhere.amazonaws.com"]},"Action":"sts:AssumeRole"}`), nil},
		{TrustPolicy, document(`{"Effect":"Allow","Principal":§"*","Action":"sts:AssumeRole"}`),
			[]string{"every account"}},
	} {
		warnings := Lint(parse(t, row.kind, strings.ReplaceAll(row.text, "§", "")), known)
		if len(warnings) != len(row.message) {
			t.Errorf("%s: %+v", row.text, warnings)
			continue
		}
		rest := row.text
		column := 1
		for i, w := range warnings {
			before, after, _ := strings.Cut(rest, "§")
			column += len([]rune(before))
			rest = after
			if w.Line != 1 || w.Column != column || w.Statement != 0 || !strings.Contains(w.Message, row.message[i]) {
				t.Errorf("%s: %+v, want column %d and %q", row.text, w, column, row.message[i])
			}
		}
	}
	if Lint(nil, known) != nil || Lint(&Document{}, known) != nil {
		t.Error("no document has warnings")
	}
}

func TestLintNamesADeletedPrincipal(t *testing.T) {
	d, err := Parse(TrustPolicy, `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"sts:AssumeRole",
		"Principal":{"AWS":"AIDACKCEVSQ6C2EXAMPLE"}}}`)
	if err != nil {
		t.Fatal(err)
	}
	if got := Lint(d, &Vocabulary{}); !strings.Contains(fmt.Sprint(got), "stands for a deleted user") {
		t.Errorf("got %v, want a warning of the unique ID", got)
	}
}

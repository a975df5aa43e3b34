package main

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"
)

// Lint must not warn about the policies in our documentation or the common ones in AWS KMS guides. After one false
// warning, users stop reading warnings.
func TestPolicyLintIsSilentOnExamples(t *testing.T) {
	const (
		root  = `{"AWS":"arn:aws:iam::111122223333:root"}`
		admin = `{"AWS":["arn:aws:iam::111122223333:role/KeyAdmin","arn:aws:iam::111122223333:user/ann"]}`
		keys  = `"arn:aws:kms:*:111122223333:key/*"`
	)
	examples := map[string][]string{
		"key": {
			`{"Sid":"the account's policies count","Effect":"Allow","Principal":` + root + `,"Action":"kms:*","Resource":"*"},
			 {"Effect":"Allow","Principal":` + admin + `,"Action":["kms:Create*","kms:Describe*","kms:Enable*","kms:List*","kms:Put*","kms:Update*","kms:Revoke*","kms:Disable*",
			  "kms:Get*","kms:Delete*","kms:TagResource","kms:UntagResource","kms:ScheduleKeyDeletion","kms:CancelKeyDeletion","kms:RotateKeyOnDemand"],"Resource":"*"},
			 {"Effect":"Allow","Principal":` + admin + `,"Action":["kms:Encrypt","kms:Decrypt","kms:ReEncrypt*","kms:GenerateDataKey*","kms:DescribeKey"],"Resource":"*"},
			 {"Effect":"Allow","Principal":` + admin + `,"Action":["kms:CreateGrant","kms:ListGrants","kms:RevokeGrant"],"Resource":"*","Condition":{"Bool":{"kms:GrantIsForAWSResource":"true"}}}`,
			`{"Effect":"Allow","Principal":` + admin + `,"Action":"kms:GenerateDataKey","Resource":"*","Condition":{"StringEquals":{"kms:EncryptionContext:AppName":"ExampleApp"},
			  "StringLike":{"kms:RequestAlias":"alias/example*"}}}`,
		},
		"identity": {
			`{"Effect":"Allow","Action":["kms:GetPublicKey","kms:GetKeyRotationStatus","kms:GetKeyPolicy","kms:DescribeKey","kms:ListKeyPolicies","kms:ListResourceTags"],"Resource":` + keys + `},
			 {"Effect":"Allow","Action":["kms:ListKeys","kms:ListAliases","kms:DescribeCustomKeyStores","tag:GetResources","iam:ListRoles","iam:ListUsers"],"Resource":"*"}`,
			`{"Effect":"Allow","Action":["kms:Create*","kms:Put*","kms:TagResource"],"Resource":"*"}`,
			`{"Effect":"Deny","Action":["kms:DisableKey","kms:ScheduleKeyDeletion"],"Resource":"*"}`,
			`{"Effect":"Allow","Action":["kms:CreateAlias","kms:UpdateAlias","kms:DeleteAlias"],"Resource":["arn:aws:kms:us-west-2:111122223333:alias/*","arn:aws:kms:us-west-2:111122223333:key/*"]}`,
			`{"Effect":"Allow","Action":["kms:Encrypt","kms:Decrypt"],"Resource":` + keys + `,"Condition":{"ForAnyValue:StringEquals":{"kms:ResourceAliases":"alias/ProjectAlpha"}}}`,
			`{"Effect":"Allow","Action":"kms:CreateKey","Resource":"*","Condition":{"StringEquals":{"kms:KeyUsage":"SIGN_VERIFY","kms:KeySpec":["RSA_4096","ECC_NIST_P521"]}}}`,
		},
	}
	lint := func(where, kind, policy string) {
		policy = strings.ReplaceAll(policy, `"$arn"`, `"arn:aws:kms:us-west-2:111122223333:key/1234abcd-12ab-34cd-56ef-1234567890ab"`) // as the shell does
		if code, stdout, stderr := lockstep(t, nil, policy, "policy", "lint", "--kind", kind); code != 0 || stdout != "" {
			t.Errorf("%s: %d %s%s\n%s", where, code, stdout, stderr, policy)
		}
	}
	for kind, all := range examples {
		for _, statements := range all {
			lint("guides", kind, `{"Version":"2012-10-17","Statement":[`+statements+`]}`)
		}
	}
	start := regexp.MustCompile(`\{\s*"(Version|Statement)"`)
	found := 0
	for page, text := range pages(t) {
		for _, at := range start.FindAllStringIndex(text, -1) {
			var policy json.RawMessage
			if err := json.NewDecoder(strings.NewReader(text[at[0]:])).Decode(&policy); err != nil {
				t.Errorf("%s: %v: %.100s", page, err, text[at[0]:])
				continue
			}
			found++
			kind := "identity"
			switch {
			case strings.Contains(string(policy), `"Principal"`) && strings.Contains(string(policy), "sts:"):
				kind = "trust"
			case strings.Contains(string(policy), `"Principal"`):
				kind = "key"
			}
			lint(page, kind, string(policy))
		}
	}
	if found < 5 {
		t.Errorf("only %d policies are in the documentation", found)
	}
}

package main

import (
	"context"
	"fmt"

	"github.com/lockstep-kms/lockstep/bench/lab"
)

// policy is a key policy of 10 statements, the last of which lets the user encrypt.
const policy = `{"Version":"2012-10-17","Statement":[
{"Sid":"Root","Effect":"Allow","Principal":{"AWS":"arn:aws:iam::000000000000:root"},"Action":"kms:*","Resource":"*"},
{"Sid":"TLS","Effect":"Deny","Principal":"*","Action":"kms:PutKeyPolicy","Resource":"*",
	"Condition":{"Bool":{"aws:SecureTransport":"false"},"NotIpAddress":{"aws:SourceIp":"127.0.0.0/8"}}},
{"Sid":"Address","Effect":"Deny","Principal":"*","Action":["kms:Encrypt","kms:Decrypt"],"Resource":"*",
	"Condition":{"NotIpAddress":{"aws:SourceIp":["127.0.0.0/8","10.0.0.0/8"]}}},
{"Sid":"Purpose","Effect":"Deny","Principal":"*","Action":"kms:Encrypt","Resource":"*",
	"Condition":{"StringNotLike":{"kms:EncryptionContext:purpose":["bench*","test*"]}}},
{"Sid":"Deletion","Effect":"Deny","Principal":"*","Action":"kms:ScheduleKeyDeletion","Resource":"*",
	"Condition":{"NumericLessThan":{"kms:ScheduleKeyDeletionPendingWindowInDays":"14"}}},
{"Sid":"Administrators","Effect":"Allow","Principal":{"AWS":"arn:aws:iam::000000000000:root"},
	"Action":["kms:Create*","kms:Describe*","kms:Enable*","kms:List*","kms:Put*"],"Resource":"*"},
{"Sid":"Grants","Effect":"Allow","Principal":{"AWS":"arn:aws:iam::000000000000:root"},
	"Action":["kms:CreateGrant","kms:ListGrants","kms:RevokeGrant"],"Resource":"*",
	"Condition":{"Bool":{"kms:GrantIsForAWSResource":"true"}}},
{"Sid":"Readers","Effect":"Allow","Principal":{"AWS":"arn:aws:iam::000000000000:root"},"Action":"kms:Decrypt",
	"Resource":"*","Condition":{"StringEquals":{"aws:PrincipalTag/team":"readers"}}},
{"Sid":"Alias","Effect":"Allow","Principal":{"AWS":"arn:aws:iam::000000000000:root"},"Action":"kms:GenerateDataKey*",
	"Resource":"*","Condition":{"StringLike":{"kms:RequestAlias":"alias/app/*"}}},
{"Sid":"User","Effect":"Allow","Principal":{"AWS":"arn:aws:iam::000000000000:user/%s"},"Action":"kms:Encrypt",
	"Resource":"*",
	"Condition":{"StringEquals":{"kms:EncryptionAlgorithm":"SYMMETRIC_DEFAULT"},
		"ForAllValues:StringEquals":{"kms:EncryptionContextKeys":["purpose","tenant"]}}}]}`

// createPolicyKey creates a user, and a key that the user may encrypt with only because of the key policy.
func (s *server) createPolicyKey(ctx context.Context) (key string, user lab.Credential, err error) {
	name := s.uniqueName()
	if err := s.post(ctx, "/v1/users", `{"name":"`+name+`"}`, &struct{}{}); err != nil {
		return "", user, err
	}
	var made struct {
		AccessKey struct {
			ID string `json:"access_key_id"`
		} `json:"access_key"`
		Secret string `json:"secret_access_key"`
	}
	if err := s.post(ctx, "/v1/users/"+name+"/create-access-key", "{}", &made); err != nil {
		return "", user, err
	}
	if key, err = s.createKey(ctx, "{}"); err != nil {
		return "", user, err
	}
	err = s.post(ctx, "/v1/keys/"+key+"/put-key-policy", `{"policy":`+fmt.Sprintf(policy, name)+`}`, &struct{}{})
	return key, lab.Credential{ID: made.AccessKey.ID, Secret: made.Secret}, err
}

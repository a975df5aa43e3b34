package awsquery

import (
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

type (
	callerIdentityResult struct {
		UserId  string
		Account string
		Arn     string
	}

	// policyARN names a managed policy that is used as a session policy.
	policyARN struct {
		ARN string `aws:"arn" is:"required,ARN"`
	}

	assumeRole struct {
		RoleArn           string             `is:"required,ARN"`
		RoleSessionName   string             `is:"required,SessionName"`
		PolicyArns        []policyARN        `is:"SessionPolicies"`
		Policy            kms.PolicyDocument `is:"SessionPolicy"`
		DurationSeconds   *int               `is:"SessionDuration"`
		Tags              tagList            `is:"Tags"`
		TransitiveTagKeys []string           `is:"IdentityTagKeys"`
		ExternalId        string             `is:"ExternalID"`
	}

	assumeRoleWithWebIdentity struct {
		RoleArn          string              `is:"required,ARN"`
		RoleSessionName  string              `is:"required,SessionName"`
		WebIdentityToken kms.SensitiveString `is:"required,WebIdentityToken"`
		PolicyArns       []policyARN         `is:"SessionPolicies"`
		Policy           kms.PolicyDocument  `is:"WebSessionPolicy"`
		DurationSeconds  *int                `is:"SessionDuration"`
	}

	getSessionToken struct {
		DurationSeconds *int `is:"OwnDuration"`
	}

	getSessionTokenResult struct{ Credentials credentials }

	credentials struct {
		AccessKeyId     string
		SecretAccessKey kms.SensitiveString
		SessionToken    kms.SensitiveString
		Expiration      time.Time
	}

	assumedRoleUser struct {
		AssumedRoleId string
		Arn           string
	}

	assumeRoleResult struct {
		Credentials      credentials
		AssumedRoleUser  assumedRoleUser
		PackedPolicySize *int
	}

	assumeRoleWithWebIdentityResult struct {
		Credentials                 credentials
		SubjectFromWebIdentityToken string
		AssumedRoleUser             assumedRoleUser
		PackedPolicySize            *int
		Provider                    string
		Audience                    string
	}
)

func stsOperations() []*operation {
	return []*operation{
		newOperation(sts, kms.OpGetCallerIdentity, func(*struct{}) *kms.Empty { return &kms.Empty{} },
			func(_ *struct{}, a *kms.CallerIdentityAnswer) *callerIdentityResult {
				return &callerIdentityResult{a.UserID, a.Account, a.ARN}
			}),
		newOperation(sts, kms.OpAssumeRole, func(s *assumeRole) *kms.AssumeRoleRequest {
			return &kms.AssumeRoleRequest{RoleARN: s.RoleArn, RoleSessionName: s.RoleSessionName, DurationSeconds: s.DurationSeconds, Policy: s.Policy,
				PolicyARNs: policyARNs(s.PolicyArns), Tags: tagMap(s.Tags), TransitiveTagKeys: s.TransitiveTagKeys, ExternalID: s.ExternalId}
		}, func(_ *assumeRole, a *kms.SessionAnswer) *assumeRoleResult {
			return &assumeRoleResult{credentialsOf(a), assumedRoleUser{a.AssumedRoleID, a.AssumedRoleARN},
				packedPolicySize(a)}
		}),
		newOperation(sts, kms.OpAssumeRoleWithWebIdentity,
			func(s *assumeRoleWithWebIdentity) *kms.AssumeRoleWithWebIdentityRequest {
				return &kms.AssumeRoleWithWebIdentityRequest{RoleARN: s.RoleArn, RoleSessionName: s.RoleSessionName, WebIdentityToken: s.WebIdentityToken,
					DurationSeconds: s.DurationSeconds, Policy: s.Policy, PolicyARNs: policyARNs(s.PolicyArns)}
			}, func(_ *assumeRoleWithWebIdentity, a *kms.SessionAnswer) *assumeRoleWithWebIdentityResult {
				return &assumeRoleWithWebIdentityResult{credentialsOf(a), a.Subject,
					assumedRoleUser{a.AssumedRoleID, a.AssumedRoleARN}, packedPolicySize(a), a.Provider, a.Audience}
			}),
		newOperation(sts, kms.OpGetSessionToken, func(s *getSessionToken) *kms.GetSessionTokenRequest {
			return &kms.GetSessionTokenRequest{DurationSeconds: s.DurationSeconds}
		}, func(_ *getSessionToken, a *kms.SessionTokenAnswer) *getSessionTokenResult {
			return &getSessionTokenResult{credentials{a.AccessKeyID, a.SecretAccessKey, a.SessionToken, a.Expiration}}
		}),
	}
}

func policyARNs(given []policyARN) (all []string) {
	for _, one := range given {
		all = append(all, one.ARN)
	}
	return all
}

func credentialsOf(a *kms.SessionAnswer) credentials {
	return credentials{a.AccessKeyID, a.SecretAccessKey, a.SessionToken, a.Expiration}
}

// packedPolicySize returns the session's packed policy size, or nil if the session has no policies or tags.
func packedPolicySize(a *kms.SessionAnswer) *int {
	if a.PackedPolicySize == 0 {
		return nil
	}
	return &a.PackedPolicySize
}

package awsquery

import "github.com/lockstep-kms/lockstep/kms"

type (
	accountAlias struct {
		AccountAlias string `is:"required,AccountAlias"`
	}

	accountAliases struct {
		AccountAliases []string
		IsTruncated    bool
	}
)

func accountAliasOperations() []*operation {
	return []*operation{
		newOperationNoResult(iam, kms.OpCreateAccountAlias, func(s *accountAlias) *kms.AccountAliasRequest {
			return (*kms.AccountAliasRequest)(s)
		}),
		newOperation(iam, kms.OpListAccountAliases, emptyRequest[unpaged],
			func(_ *unpaged, a *kms.ListAccountAliasesAnswer) *accountAliases {
				return &accountAliases{AccountAliases: a.AccountAliases}
			}),
		newOperationNoResult(iam, kms.OpDeleteAccountAlias, func(s *accountAlias) *kms.DeleteAccountAliasRequest {
			return &kms.DeleteAccountAliasRequest{AccountAlias: s.AccountAlias}
		}),
	}
}

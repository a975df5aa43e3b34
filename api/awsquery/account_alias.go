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
		serveNoResult(iam, kms.OpCreateAccountAlias, func(s *accountAlias) *kms.AccountAliasRequest {
			return (*kms.AccountAliasRequest)(s)
		}),
		serve(iam, kms.OpListAccountAliases, emptyRequest[unpaged],
			func(_ *unpaged, a *kms.ListAccountAliasesAnswer) *accountAliases {
				return &accountAliases{AccountAliases: a.AccountAliases}
			}),
		serveNoResult(iam, kms.OpDeleteAccountAlias, func(s *accountAlias) *kms.DeleteAccountAliasRequest {
			return &kms.DeleteAccountAliasRequest{AccountAlias: s.AccountAlias}
		}),
	}
}

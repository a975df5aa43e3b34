package awsquery

import (
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

type (
	providerParam struct {
		OpenIDConnectProviderArn string `is:"required,ARN"`
	}

	createProvider struct {
		Url          string   `is:"required,IssuerURL"`
		ClientIDList []string `is:"Audiences"`

		ThumbprintList []string `is:"Thumbprints"`
		Tags           tagList  `is:"Tags"`
	}

	createProviderResult struct {
		OpenIDConnectProviderArn string
		Tags                     *tagList
	}

	providerResult struct {
		Url          string
		ClientIDList []string

		ThumbprintList []string
		CreateDate     time.Time
		Tags           *tagList
	}

	updateThumbprint struct {
		providerParam
		ThumbprintList []string `is:"required,Thumbprints"`
	}

	tagProvider struct {
		providerParam
		Tags tagList `is:"required,Tags"`
	}

	untagProvider struct {
		providerParam
		TagKeys []string `is:"required,IdentityTagKeys"`
	}

	listProviderTags struct {
		providerParam
		unpaged
	}

	providerARN struct{ Arn string }

	listProvidersResult struct{ OpenIDConnectProviderList []providerARN }

	clientID struct {
		providerParam
		ClientID string `is:"required,Audience"`
	}
)

func (s *providerParam) request() *kms.ProviderRequest {
	return &kms.ProviderRequest{Provider: s.OpenIDConnectProviderArn}
}

func (s *clientID) request() *kms.ClientIDRequest {
	return &kms.ClientIDRequest{Provider: s.OpenIDConnectProviderArn, ClientID: s.ClientID}
}

func providerOperations() []*operation {
	return []*operation{
		newOperation(iam, kms.OpCreateOIDCProvider, func(s *createProvider) *kms.CreateOIDCProviderRequest {
			return &kms.CreateOIDCProviderRequest{URL: s.Url, ClientIDList: s.ClientIDList, ThumbprintList: s.ThumbprintList, Tags: tagMap(s.Tags)}
		}, func(_ *createProvider, a *kms.OIDCProviderAnswer) *createProviderResult {
			return &createProviderResult{a.Provider.ARN, tagsOf(a.Provider.Tags)}
		}),
		newOperation(iam, kms.OpGetOIDCProvider, (*providerParam).request,
			func(_ *providerParam, a *kms.OIDCProviderAnswer) *providerResult {
				return &providerResult{strings.TrimPrefix(a.Provider.URL, "https://"), a.Provider.ClientIDList, a.Provider.ThumbprintList, a.Provider.CreatedAt, tagsOf(a.Provider.Tags)}
			}),
		newOperation(iam, kms.OpListOIDCProviders, func(*struct{}) *kms.Empty { return &kms.Empty{} },
			func(_ *struct{}, a *kms.ListOIDCProvidersAnswer) *listProvidersResult {
				return &listProvidersResult{filterAndConvert(a.Providers, keepAll,
					func(e *kms.OIDCProviderEntry) providerARN {
						return providerARN{e.ARN}
					})}
			}),
		newOperationNoResult(iam, kms.OpDeleteOIDCProvider, (*providerParam).request),
		newOperationNoResult(iam, kms.OpAddClientIDToOIDCProvider, (*clientID).request),
		newOperationNoResult(iam, kms.OpRemoveClientIDFromOIDCProvider, (*clientID).request),
		newOperationNoResult(iam, kms.OpUpdateOIDCThumbprint, func(s *updateThumbprint) *kms.UpdateThumbprintRequest {
			return &kms.UpdateThumbprintRequest{Provider: s.OpenIDConnectProviderArn, ThumbprintList: s.ThumbprintList}
		}),
		newOperationNoResult(iam, kms.OpTagOIDCProvider, func(s *tagProvider) *kms.TagProviderRequest {
			return &kms.TagProviderRequest{Provider: s.OpenIDConnectProviderArn, Tags: tagMap(s.Tags)}
		}),
		newOperationNoResult(iam, kms.OpUntagOIDCProvider, func(s *untagProvider) *kms.UntagProviderRequest {
			return &kms.UntagProviderRequest{Provider: s.OpenIDConnectProviderArn, TagKeys: s.TagKeys}
		}),
		newOperation(iam, kms.OpListOIDCProviderTags, (*listProviderTags).request,
			func(_ *listProviderTags, a *kms.OIDCProviderAnswer) *listTagsResult {
				return &listTagsResult{Tags: allTags(a.Provider.Tags)}
			}),
	}
}

package awskms

import (
	"github.com/lockstep-kms/lockstep/api/aws"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/paging"
)

// taggingAPI describes the AWS Resource Groups Tagging API. The door serves only its GetResources operation, which
// infrastructure tools call to find keys by their tags. See
// https://docs.aws.amazon.com/resourcegroupstagging/latest/APIReference/API_GetResources.html.
var taggingAPI = api{
	prefix:       "ResourceGroupsTaggingAPI_20170126.",
	scope:        aws.Scope{Name: "awskms", Services: []string{"tagging"}},
	messageField: "Message",
	errorNames: map[string]string{
		"ValidationException":           "InvalidParameterException",
		"InvalidMarkerException":        "InvalidParameterException",
		"UnsupportedOperationException": "InvalidParameterException",
		"ThrottlingException":           "ThrottledException",
		"DependencyTimeoutException":    "InternalServiceException",
		"KMSInternalException":          "InternalServiceException",
	},
}

// These types make up the request and the response of GetResources.
type (
	tagFilter struct {
		Key    *string  `json:"Key" is:"required,TagKey"`
		Values []string `json:"Values" is:"TagValues"`
	}

	resourcesInput struct {
		PaginationToken           string      `json:"PaginationToken" is:"PageToken"`
		TagFilters                []tagFilter `json:"TagFilters"`
		ResourcesPerPage          *int        `json:"ResourcesPerPage" is:"Page100"`
		TagsPerPage               *int        `json:"TagsPerPage" is:"PageOfTags"`
		ResourceTypeFilters       []string    `json:"ResourceTypeFilters"`
		IncludeComplianceDetails  bool        `json:"IncludeComplianceDetails"`
		ExcludeCompliantResources bool        `json:"ExcludeCompliantResources"`
		ResourceARNList           []string    `json:"ResourceARNList" is:"ARNs"`
	}

	resourceTag struct {
		Key   string `json:"Key"`
		Value string `json:"Value"`
	}

	resourceTags struct {
		ResourceARN string        `json:"ResourceARN"`
		Tags        []resourceTag `json:"Tags"`
	}

	resourcesOutput struct {
		PaginationToken        string         `json:"PaginationToken"` // "" on the last page, as in AWS
		ResourceTagMappingList []resourceTags `json:"ResourceTagMappingList"`
	}
)

func taggingActions() []*action {
	a := bind(kms.OpGetResources,
		func(in *resourcesInput) (*kms.GetResourcesRequest, error) {
			if in.IncludeComplianceDetails || in.ExcludeCompliantResources {
				return nil, kms.Errorf(kms.CodeUnsupported,
					"Tag policies are not supported: omit IncludeComplianceDetails and ExcludeCompliantResources.")
			}
			return &kms.GetResourcesRequest{
				TagFilters:          paging.Each(in.TagFilters, func(f tagFilter) kms.TagFilter { return kms.TagFilter{Key: *f.Key, Values: f.Values} }),
				ResourceTypeFilters: in.ResourceTypeFilters, ResourceARNList: in.ResourceARNList,
				ResourcesPerPage: intOrZero(in.ResourcesPerPage), TagsPerPage: intOrZero(in.TagsPerPage),
				PaginationToken: in.PaginationToken,
			}, nil
		},
		func(_ *kms.GetResourcesRequest, a *kms.GetResourcesAnswer) *resourcesOutput {
			return &resourcesOutput{PaginationToken: a.PaginationToken, ResourceTagMappingList: paging.Each(a.ResourceTagMappingList, func(m kms.ResourceTagMapping) resourceTags {
				return resourceTags{m.ResourceARN, paging.Each(m.Tags, func(t kms.Tag) resourceTag { return resourceTag(t) })}
			})}
		})
	a.api = &taggingAPI
	return []*action{a}
}

package awskms

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/aws"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/paging"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// cloudTrailAPI describes AWS CloudTrail, service model 2013-11-01. The door serves only its LookupEvents operation.
var cloudTrailAPI = api{
	prefix:       "CloudTrail_20131101.",
	namespace:    "com.amazonaws.cloudtrail.v20131101.",
	scope:        aws.Scope{Name: "awskms", Services: []string{"cloudtrail"}},
	messageField: "Message",
	errorNames: map[string]string{
		"InvalidMarkerException":     "InvalidNextTokenException",
		"DependencyTimeoutException": "ServiceUnavailable",
		"KMSInternalException":       "InternalFailure",
	},
}

// These types make up the request and the response of LookupEvents.
type (
	lookupAttribute struct {
		AttributeKey   string `json:"AttributeKey"`
		AttributeValue string `json:"AttributeValue"`
	}

	lookupInput struct {
		LookupAttributes []lookupAttribute `json:"LookupAttributes"`
		StartTime        unixMillis        `json:"StartTime"`
		EndTime          *unixMillis       `json:"EndTime"`
		EventCategory    string            `json:"EventCategory"`
		MaxResults       *int              `json:"MaxResults"`
		NextToken        string            `json:"NextToken"`
	}

	eventResource struct {
		ResourceType string `json:"ResourceType,omitempty"`
		ResourceName string `json:"ResourceName"`
	}

	event struct {
		EventID         string          `json:"EventId"`
		EventName       string          `json:"EventName"`
		ReadOnly        string          `json:"ReadOnly"`
		AccessKeyID     string          `json:"AccessKeyId,omitempty"`
		EventTime       unixMillis      `json:"EventTime"`
		EventSource     string          `json:"EventSource"`
		Username        string          `json:"Username,omitempty"`
		Resources       []eventResource `json:"Resources"`
		CloudTrailEvent string          `json:"CloudTrailEvent"`
	}

	lookupOutput struct {
		Events    []event `json:"Events"`
		NextToken string  `json:"NextToken,omitempty"`
	}
)

func cloudTrailActions() []*action {
	a := bind(kms.OpLookupEvents, toLookupRequest,
		func(_ *paging.CloudTrailRequest, a *paging.CloudTrailAnswer) *lookupOutput {
			return &lookupOutput{Events: paging.Each(a.Events, toEvent), NextToken: a.NextToken}
		})
	a.api = &cloudTrailAPI
	return []*action{a}
}

// invalidField is the cause of a validation error that has an exception of its own. Its value is the exception's name.
type invalidField string

func (f invalidField) Error() string { return string(f) }

func errLookup(name invalidField, message string) error {
	return kms.Errorf(kms.CodeValidation, "%s", message).WithCause(name)
}

// toLookupRequest validates the input itself, because CloudTrail has one exception for each field.
func toLookupRequest(in *lookupInput) (*paging.CloudTrailRequest, error) {
	q := &paging.CloudTrailRequest{StartTime: in.StartTime.time(), Insights: in.EventCategory == "insight",
		MaxResults: intOrZero(in.MaxResults), NextToken: in.NextToken}
	switch {
	case in.MaxResults != nil && (q.MaxResults < 1 || q.MaxResults > 50):
		return nil, errLookup("InvalidMaxResultsException", "MaxResults must be between 1 and 50.")
	case in.EventCategory != "" && !q.Insights:
		return nil, errLookup("InvalidEventCategoryException", "EventCategory must be insight, or be omitted.")
	case in.StartTime < 0 || in.EndTime != nil && *in.EndTime < in.StartTime:
		return nil, errLookup("InvalidTimeRangeException", "StartTime must be between 1970 and EndTime.")
	}
	if problem := checkAttributes(in.LookupAttributes); problem != "" {
		return nil, errLookup("InvalidLookupAttributesException", problem)
	}
	if in.EndTime != nil {
		end := time.UnixMilli(int64(*in.EndTime)).UTC()
		q.EndTime = &end
	}
	for _, a := range in.LookupAttributes {
		q.AttributeKey, q.AttributeValue = a.AttributeKey, a.AttributeValue
	}
	return q, nil
}

// checkAttributes returns what is wrong with the attributes of a look-up, or "".
func checkAttributes(all []lookupAttribute) string {
	if len(all) == 0 {
		return ""
	}
	names := validate.Named("LookupAttribute").Enum
	switch key, value := all[0].AttributeKey, all[0].AttributeValue; {
	case len(all) > 1:
		return "A lookup can have only one attribute. To combine filters, use 'lockstep audit search'."
	case !slices.Contains(names, key):
		return "AttributeKey must be one of " + strings.Join(names, ", ") + "."
	case validate.Named("LookupValue").CheckText(key, value) != nil:
		return "AttributeValue must have 1 to 2000 characters."
	case key == "ReadOnly" && !strings.EqualFold(value, "true") && !strings.EqualFold(value, "false"):
		return "The value of ReadOnly must be true or false."
	}
	return ""
}

func toEvent(e paging.CloudTrailEvent) event {
	out := event{EventID: e.EventID, EventName: e.EventName, ReadOnly: strconv.FormatBool(e.ReadOnly),
		AccessKeyID: e.UserIdentity.AccessKeyID, EventTime: toUnixMillis(e.EventTime.Truncate(time.Second)),
		EventSource: e.EventSource, Username: e.Username(), CloudTrailEvent: string(e.Line)}
	for _, r := range e.Resources {
		out.Resources = append(out.Resources, eventResource{ResourceType: r.Type, ResourceName: r.ARN})
	}
	return out
}

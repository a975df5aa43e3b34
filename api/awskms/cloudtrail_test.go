package awskms

import "testing"

func TestErrorsOfCloudTrail(t *testing.T) {
	const one = `{"AttributeKey":"EventName","AttributeValue":"a"}`
	for want, bodies := range map[string][]string{
		"":                              {`{"StartTime":0}`, `{"StartTime":5,"EndTime":5}`, `{"MaxResults":50}`},
		"InvalidMaxResultsException":    {`{"MaxResults":0}`, `{"MaxResults":51}`},
		"InvalidEventCategoryException": {`{"EventCategory":"Data"}`},
		"InvalidTimeRangeException":     {`{"StartTime":1,"EndTime":0}`, `{"StartTime":-1}`, `{"EndTime":-1}`},
		"InvalidLookupAttributesException": {`{"LookupAttributes":[{"AttributeKey":"EventName"}]}`,
			`{"LookupAttributes":[{"AttributeValue":"a"}]}`, `{"LookupAttributes":[` + one + `,` + one + `]}`,
			`{"LookupAttributes":[{"AttributeKey":"ReadOnly","AttributeValue":"yes"}]}`},
	} {
		for _, body := range bodies {
			if r := refused(t, serve(&fake{}, "LookupEvents", body)); r.Type != want {
				t.Errorf("%s: %+v, want %q", body, r, want)
			}
		}
	}
}

package index

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"time"
)

// Summary holds the fields of a record that CloudTrail's look-up shows beside the record, and filters by.
type Summary struct {
	EventID, EventName, EventSource, AWSRegion string
	EventTime                                  time.Time
	ReadOnly                                   bool
	UserIdentity                               struct {
		Type, ARN, UserName, AccessKeyID string
		Origin                           struct {
			Subject
			Name string
		}
	}
	Resources []Resource
}

// Subject identifies the origin of a session.
type Subject struct{ PrincipalID, Issuer string }

// Resource is a resource that a record names.
type Resource struct{ Type, ARN string }

// Summarize reads the Summary of a record's line.
func Summarize(line []byte) (Summary, error) {
	var s Summary
	err := json.Unmarshal(line, &s)
	return s, err
}

// Username returns CloudTrail's name for the caller: "root", or the name of a user or of a role's session.
func (s *Summary) Username() string {
	switch who := s.UserIdentity; who.Type {
	case "Root":
		return "root"
	case "AssumedRole":
		return who.ARN[strings.LastIndexByte(who.ARN, '/')+1:]
	default:
		return who.UserName
	}
}

// Attributes are the filters of CloudTrail's look-up for which the index has no column, so a search reads every record
// that the other filters leave. An empty field is ignored.
type Attributes struct {
	Region, EventSource, Username, AccessKeyID, ResourceType string
	// ResourceName is the end of a resource's ARN, after a slash or a colon. It may also be the id of a key store,
	// which has no ARN.
	ResourceName string
	OrOrigin     bool      // Username also matches the principal id or name of a session's origin.
	OrSubjects   []Subject // Username also matches the sessions of these origins.
}

// match reports whether a line has the attributes. The line must be redacted already, because hidden fields must not
// be searchable. Nil matches every line.
func (a *Attributes) match(line []byte) bool {
	if a == nil {
		return true
	}
	// Most lines are ruled out without decoding them. An escape sequence could hide a value from this test.
	name := a.Username
	if slices.ContainsFunc(a.OrSubjects, func(s Subject) bool { return bytes.Contains(line, []byte(s.PrincipalID)) }) {
		name = ""
	}
	for _, want := range []string{a.Region, a.EventSource, name, a.ResourceType, a.ResourceName} {
		if !bytes.Contains(line, []byte(want)) && bytes.IndexByte(line, '\\') < 0 {
			return false
		}
	}
	is := func(want, have string) bool { return want == "" || want == have }
	wanted := func(r Resource) bool {
		return is(a.ResourceType, r.Type) && (a.ResourceName == "" ||
			strings.HasSuffix(r.ARN, "/"+a.ResourceName) || strings.HasSuffix(r.ARN, ":"+a.ResourceName))
	}
	s, err := Summarize(line)
	o := s.UserIdentity.Origin
	named := is(a.Username, s.Username()) || a.OrOrigin && (a.Username == o.PrincipalID || a.Username == o.Name) ||
		slices.Contains(a.OrSubjects, o.Subject)
	return err == nil && is(a.Region, s.AWSRegion) && is(a.EventSource, s.EventSource) &&
		named && is(a.AccessKeyID, s.UserIdentity.AccessKeyID) &&
		(a.ResourceType == "" && a.ResourceName == "" || slices.ContainsFunc(s.Resources, wanted) ||
			a.ResourceType == "" && namesKeyStore(line, a.ResourceName))
}

// namesKeyStore reports whether the request or the response of a record names the key store.
func namesKeyStore(line []byte, id string) bool {
	var r struct {
		RequestParameters, ResponseElements struct{ CustomKeyStoreID string }
	}
	return json.Unmarshal(line, &r) == nil &&
		(r.RequestParameters.CustomKeyStoreID == id || r.ResponseElements.CustomKeyStoreID == id)
}

package sigv4

import (
	"net/http"
	"slices"
	"strings"
	"time"
)

// Constants of the protocol.
const (
	algorithm       = "AWS4-HMAC-SHA256"
	terminator      = "aws4_request"
	basicTimeFormat = "20060102T150405Z" // ISO 8601 basic format, as a layout of package time
)

// Size limits on the parts of a request. They are far above the sizes that AWS clients send, and larger input is
// refused before any work is done on it.
const (
	maxAuthorization = 4 << 10  // bytes of the Authorization header
	maxAccessKeyID   = 128      // bytes
	maxSignedHeaders = 64       // names
	maxHeaderName    = 128      // bytes
	maxSignedValues  = 32 << 10 // bytes of the values of all signed headers
	maxPath          = 4 << 10  // bytes
	maxQuery         = 8 << 10  // bytes
	maxQueryPairs    = 256
	maxMethod        = 32  // bytes
	maxHost          = 512 // bytes
)

// Skew is the maximum difference, in either direction, between a signature's time and the server's time.
const Skew = 5 * time.Minute

// Request holds the parts of an HTTP request that a signature covers, exactly as they arrived.
type Request struct {
	Method     string
	Host       string // from the Host header or :authority
	RawPath    string // the path as sent, still escaped
	RawQuery   string
	Header     http.Header     // with net/http's canonical names, and without Host
	BodySHA256 func() [32]byte // the hash of the body; nil for no body
}

// Rules holds a server's requirements for a signature.
type Rules struct {
	Services []string  // services accepted in the scope, such as kms; error messages suggest the first
	Regions  []string  // regions accepted in the scope
	Now      time.Time // the server's time
	Required []string  // further lower-case header names that must be signed when they are present
	Untyped  bool      // allows an unsigned Content-Type, for a server that does not read it
}

// Signature is the signature information that Parse extracts from a request. None of it can be trusted until Verify has
// returned nil.
type Signature struct {
	AccessKeyID   string
	Date          string // the scope's date, as YYYYMMDD
	Region        string
	Service       string
	SecurityToken string    // value of X-Amz-Security-Token; empty if there is none
	Time          time.Time // UTC, in whole seconds
	Signature     [32]byte

	stamp         string // Time in ISO 8601 basic format
	scope         string // date/region/service/aws4_request
	signedHeaders string // lower-case names, ascending, joined with ';'
}

// Parse checks everything about r's signature that can be checked without the secret, in the same order as AWS. The
// error is an *Error. See the package comment for the rules.
func Parse(r *Request, rules *Rules) (Signature, error) {
	if err := checkRequestLine(r); err != nil {
		return Signature{}, err
	}
	header, err := authorizationHeader(r)
	if err != nil {
		return Signature{}, err
	}
	auth, err := parseAuthorization(header, r.Header)
	if err != nil {
		return Signature{}, err
	}
	s := Signature{signedHeaders: auth.signedHeaders, Signature: auth.signature}
	dateHeader, err := s.setTime(r.Header)
	if err != nil {
		return Signature{}, err
	}
	if err := checkSkew(s.Time, rules.Now); err != nil {
		return Signature{}, err
	}
	if err := s.setCredential(auth.credential, rules); err != nil {
		return Signature{}, err
	}
	if err := s.checkHeaders(r, rules, dateHeader); err != nil {
		return Signature{}, err
	}
	s.SecurityToken = singleValue(r.Header, "X-Amz-Security-Token")
	return s, nil
}

// ClaimedKey returns the access key ID of a signature that Parse may have refused, or "".
func ClaimedKey(h http.Header) string {
	header, err := authorizationHeader(&Request{Header: h})
	if err != nil {
		return ""
	}
	auth, _ := parseAuthorization(header, h)
	id, _, _ := strings.Cut(auth.credential, "/")
	return id
}

// authorizationHeader returns the request's Authorization header, of which there must be exactly one.
func authorizationHeader(r *Request) (string, error) {
	values := r.Header["Authorization"]
	switch {
	case len(values) == 0 || !strings.HasPrefix(values[0], "AWS4-"):
		return "", &Error{MissingToken, "Missing Authentication Token"}
	case len(values) > 1:
		return "", errDuplicateHeader("authorization")
	case len(values[0]) > maxAuthorization:
		return "", errIncomplete("The Authorization header is too long.")
	}
	return values[0], nil
}

// setTime reads the request's time from X-Amz-Date or, if that is absent, from Date. It returns the lower-case name of
// the header that it used.
func (s *Signature) setTime(h http.Header) (string, error) {
	name, value := "x-amz-date", ""
	if values := h["X-Amz-Date"]; len(values) > 0 {
		value = values[0]
	} else if values = h["Date"]; len(values) > 0 {
		name, value = "date", values[0]
	}
	// time.Parse also accepts fractions of a second, which the length check rules out.
	t, err := time.Parse(basicTimeFormat, value)
	if err == nil && len(value) == len(basicTimeFormat) {
		s.Time, s.stamp = t, value
		return name, nil
	}
	if t, err = time.Parse(http.TimeFormat, value); err == nil && name == "date" && len(value) == len(http.TimeFormat) {
		s.Time = t.UTC()
		s.stamp = s.Time.Format(basicTimeFormat)
		return name, nil
	}
	return "", errIncomplete("Date must be in ISO-8601 'basic format'. Got '" + sanitize(value) +
		"'. See http://en.wikipedia.org/wiki/ISO_8601")
}

// checkSkew refuses a time further than Skew from now.
func checkSkew(t, now time.Time) error {
	now = now.UTC()
	switch early, late := now.Add(-Skew), now.Add(Skew); {
	case t.Before(early):
		return &Error{TooOld, "Signature expired: " + t.Format(basicTimeFormat) + " is now earlier than " +
			early.Format(basicTimeFormat) + " (" + now.Format(basicTimeFormat) + " - 5 min.)"}
	case t.After(late):
		return &Error{TooNew, "Signature not yet current: " + t.Format(basicTimeFormat) + " is still later than " +
			late.Format(basicTimeFormat) + " (" + now.Format(basicTimeFormat) + " + 5 min.)"}
	}
	return nil
}

// setCredential parses the credential and validates its scope. The error message lists every part of the scope that is
// wrong.
func (s *Signature) setCredential(credential string, rules *Rules) error {
	var parts [5]string // access key id, date, region, service, terminator
	rest := credential
	for i := range parts {
		parts[i], rest, _ = strings.Cut(rest, "/")
	}
	if strings.Count(credential, "/") != 4 || !isAccessKeyID(parts[0]) {
		return errIncomplete("Credential must have exactly 5 slash-delimited elements, e.g. " +
			"keyid/date/region/service/term, got '" + sanitize(credential) + "'")
	}
	var wrong []string
	if !slices.Contains(rules.Regions, parts[2]) {
		wrong = append(wrong, "Credential should be scoped to a valid region, not '"+sanitize(parts[2])+"'. ")
	}
	if !slices.Contains(rules.Services, parts[3]) {
		service := ""
		if len(rules.Services) > 0 {
			service = rules.Services[0]
		}
		wrong = append(wrong, "Credential should be scoped to correct service: '"+service+"'. ")
	}
	if parts[4] != terminator {
		wrong = append(wrong, "Credential should be scoped with a valid terminator: '"+terminator+"', not '"+sanitize(
			parts[4])+"'. ")
	}
	if date := s.stamp[:8]; parts[1] != date {
		wrong = append(wrong, "Date in Credential scope does not match YYYYMMDD from ISO-8601 version of date from HTTP: '"+
			sanitize(parts[1])+"' != '"+date+"', from '"+s.stamp+"'.")
	}
	if !slices.Contains(rules.Regions, parts[2]) {
		return RegionError{parts[2], &Error{Scope, strings.Join(wrong, "")}}
	}
	if len(wrong) > 0 {
		return &Error{Scope, strings.Join(wrong, "")}
	}
	s.AccessKeyID, s.Date, s.Region, s.Service = parts[0], parts[1], parts[2], parts[3]
	s.scope = credential[len(parts[0])+1:]
	return nil
}

// singleValue returns the value of a header that is known to appear at most once.
func singleValue(h http.Header, name string) string {
	if values := h[name]; len(values) == 1 {
		return values[0]
	}
	return ""
}

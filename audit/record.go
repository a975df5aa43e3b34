package audit

import (
	"crypto/tls"
	"errors"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
	"uuid"

	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/redact"
)

// Size limits for the caller-supplied parts of a record, in encoded bytes. An escaped character takes six bytes.
//
// maxText limits a string and maxDocument a policy. maxObject limits an object or array; an encryption context (8 KiB)
// reaches it only if it consists of control characters. maxRecord limits the whole line, so that it fits in a datagram
// together with the syslog header. CloudTrail also truncates user agents and error messages.
const (
	maxText      = 1024
	maxObject    = 16 << 10
	maxDocument  = 24 << 10
	maxRecord    = 48 << 10
	maxResources = 2
	maxMaterials = 1280 // for each element of Record.Materials
)

// Record is one audited call, or an event of the node or the cluster itself. An empty string is left out of the line
// unless CloudTrail always includes the field.
// https://docs.aws.amazon.com/awscloudtrail/latest/userguide/cloudtrail-event-reference-record-contents.html
type Record struct {
	Time         time.Time // eventTime, rendered in UTC with milliseconds
	EventID      [16]byte  // eventID, rendered as a UUID; Log.Append assigns it if it is zero
	RequestID    string    // requestID
	Source       string    // eventSource, "kms.amazonaws.com"
	Name         string    // eventName, "Encrypt"
	Region       string    // awsRegion
	SourceIP     string    // sourceIPAddress
	UserAgent    string    // userAgent, cut to 1 KiB
	Identity     Identity  // userIdentity
	Parameters   []Pair    // requestParameters; nil is rendered as null
	Response     []Pair    // responseElements; nil is rendered as null
	Resources    []Resource
	ErrorCode    string // errorCode; empty if the call succeeded
	ErrorMessage string // errorMessage, cut to 1 KiB
	ReadOnly     bool   // readOnly
	Recipient    string // recipientAccountId
	TLS          TLS    // tlsDetails
	Service      bool   // eventType is AwsServiceEvent: the event has no caller
	Details      []Pair // serviceEventDetails; a non-nil value implies Service
	Node         string // additionalEventData.node: the node that served the call
	Epoch, Index uint64 // additionalEventData.index, "EPOCH.INDEX": version of the state that the call used
	Door         string // additionalEventData.door: the door that received the call, such as "rest"
	TraceID      string // additionalEventData.traceId: the call's W3C trace id, 32 hex digits
	CutOff       bool   // additionalEventData.cutOff: the node was out of contact, and served on its lease
	Materials    []Pair // further members of additionalEventData, which name key material
	Claim        Claim  // additionalEventData.claimedIdentity
	ErrorReason  string // additionalEventData.errorReason: see kms.Error

	Denial *kms.Denial // additionalEventData.deniedAction and deniedResource

	NoSync bool // not rendered: the event's response does not wait for the disk; see Log.Intend and Log.Conclude
	// Sealing is not rendered. Closing it ends the wait for the disk, which would delay the wiping of keys.
	Sealing <-chan struct{}

	Size int // bytes of the line, without its chain link; set by Log.Append, and 0 if the record was only counted
}

// SetError records why the call failed.
func (r *Record) SetError(e *kms.Error) {
	r.ErrorCode, r.ErrorMessage, r.ErrorReason = string(e.Code), e.Message, e.Reason
	r.Denial, _ = errors.AsType[*kms.Denial](e)
}

// Claim is an existing identity that a refused request named, without proof. The zero value means none.
type Claim struct {
	ARN       string
	Reason    string // why the request was refused, which its response did not say
	Suspended bool
}

// TLS describes the TLS parameters of the call's connection. The zero value means no TLS.
type TLS struct {
	Version, Cipher uint16 // constants of crypto/tls
	Host            string // clientProvidedHostHeader
}

// TLSOf returns the TLS details of a connection. A nil state gives the zero value.
func TLSOf(t *tls.ConnectionState, host string) TLS {
	if t == nil {
		return TLS{}
	}
	return TLS{Version: t.Version, Cipher: t.CipherSuite, Host: host}
}

// Identity describes the caller, as CloudTrail's userIdentity. The zero value is rendered with the type Unknown.
// https://docs.aws.amazon.com/awscloudtrail/latest/userguide/cloudtrail-event-reference-user-identity.html
type Identity struct {
	Type        string // for example "Root"
	PrincipalID string
	ARN         string
	AccountID   string
	AccessKeyID string
	UserName    string // a user's name, or a web identity's subject
	Provider    string // identityProvider, for a web identity
	Session     Session
	Origin      Origin
}

// Origin is the identity from which a session is derived. CloudTrail has no such field. The zero value means none.
type Origin struct{ AccountID, PrincipalID, Name, Issuer string }

// Session is an identity's sessionContext. The zero value means no session.
type Session struct {
	Created  time.Time // attributes.creationDate
	Issuer   Issuer
	Provider string // webIdFederationData.federatedProvider: the ARN of a web identity's provider
	Subject  string // webIdFederationData.attributes["ISSUER:sub"]: the subject at that provider
}

// Issuer is the sessionIssuer: the identity whose permissions a session has. The zero value means no issuer.
type Issuer struct{ Type, PrincipalID, ARN, AccountID, UserName string }

// Resource is a resource that a call acted on.
type Resource struct {
	ARN       string
	AccountID string
	Type      string // for example "AWS::KMS::Key"
}

// Pair is one recorded parameter. The keys within one list must be unique. If Object is not nil, it replaces Value and
// is rendered as an object with sorted keys. If Members is not nil, it replaces Value and is rendered as an object in
// slice order. A value is truncated to 1 KiB, and an object or array to 16 KiB; see encoder for how.
type Pair struct {
	Key, Value string
	Object     map[string]string
	Members    []Pair
	unquoted   bool // Value is JSON already.
	list       bool // Members is rendered as an array, without keys.
	document   bool // Value, or the array, is limited by maxDocument instead of the usual limit.
	evidence   bool // Value is not redacted.
}

// Int returns a Pair with a number.
func Int(key string, n int64) Pair {
	return Pair{Key: key, Value: strconv.FormatInt(n, 10), unquoted: true}
}

// Bool returns a Pair with a boolean.
func Bool(key string, b bool) Pair {
	return Pair{Key: key, Value: strconv.FormatBool(b), unquoted: true}
}

// Members returns a Pair with an object that has the given fields.
func Members(key string, members ...Pair) Pair {
	if members == nil {
		members = []Pair{}
	}
	return Pair{Key: key, Members: members}
}

// List returns a Pair with an array of strings.
func List[T ~string](key string, texts []T) Pair {
	p := Pair{Key: key, Members: make([]Pair, len(texts)), list: true}
	for i, s := range texts {
		p.Members[i].Value = string(s)
	}
	return p
}

// Entries returns a Pair with an array of the entries' values.
func Entries(key string, entries []Pair) Pair { return Pair{Key: key, Members: entries, list: true} }

// FirstEntries is like Entries, but takes only as many entries as fit in one record without truncation. It takes at
// least one, and returns how many it took. The caller must put the rest in further records.
func FirstEntries(key string, entries []Pair) (p Pair, n int) {
	var text []byte
	for size := len("[]"); n < len(entries); n++ {
		text = new(encoder).appendValue(text[:0], &entries[n], maxRecord)
		if size += len(text) + len(","); size > maxDocument && n > 0 {
			break
		}
	}
	return Pair{Key: key, Members: entries[:n], list: true, document: true}, n
}

// Document returns a Pair with a string that is truncated only at 24 KiB, because a policy is useful only if it is
// complete.
func Document(key, text string) Pair { return Pair{Key: key, Value: text, document: true} }

// Evidence is like Document, for a verified signature or the text that it covers. It is not redacted, because part of a
// signature can look like a token.
func Evidence(key, text string) Pair {
	return Pair{Key: key, Value: text, document: true, evidence: true}
}

// AppendJSON appends the record as one JSON object, without its chain link or a newline. Invalid UTF-8 is replaced by
// U+FFFD.
func (r *Record) AppendJSON(b []byte) []byte { return append(r.appendUnclosed(b), "}}"...) }

// appendUnclosed appends the record as JSON without the closing braces, so that chain.AppendLink can add the hash
// chain's fields. If the line would exceed maxRecord, it shortens the largest of the parameters, response and details
// by the excess. That is always enough, because all other fields take less than 44 KiB.
func (r *Record) appendUnclosed(b []byte) []byte { return r.appendAtMost(b, maxRecord) }

func (r *Record) appendAtMost(b []byte, size int) []byte {
	start := len(b)
	b, sizes := r.appendWithin(b, maxRecord)
	if over := len(b) - start + chain.LinkSize - size; over >= 0 {
		within := func(limit int) int { return min(sizes[0], limit) + min(sizes[1], limit) + min(sizes[2], limit) }
		room := within(maxRecord) - over - len(cutField)
		b, _ = r.appendWithin(b[:start], largest(0, maxRecord, func(limit int) bool { return within(limit) < room }))
	}
	return b
}

// appendWithin is like appendUnclosed, but limits each of the parameters, response and details to limit bytes. It also
// returns the number of bytes that each of them took.
func (r *Record) appendWithin(b []byte, limit int) (line []byte, sizes [3]int) {
	e := &encoder{cut: len(r.Resources) > maxResources}
	pairs := func(b []byte, which int, all []Pair) []byte {
		before := len(b)
		b = e.appendPairs(b, all, limit)
		sizes[which] = len(b) - before
		return b
	}
	b = append(b, `{"eventVersion":"1.11","eventTime":"`...)
	b = appendTime(b, r.Time)
	b = append(b, `","eventID":"`...)
	b = appendUUID(b, r.EventID)
	b = append(b, '"')
	b = e.appendField(b, "requestID", r.RequestID)
	b = append(b, `,"eventSource":`...)
	b = e.appendString(b, r.Source)
	b = append(b, `,"eventName":`...)
	b = e.appendString(b, r.Name)
	b = append(b, `,"awsRegion":`...)
	b = e.appendString(b, r.Region)
	b = append(b, `,"sourceIPAddress":`...)
	b = e.appendString(b, r.SourceIP)
	b = append(b, `,"userAgent":`...)
	b = e.appendString(b, r.UserAgent)
	b = append(b, `,"userIdentity":`...)
	b = r.Identity.appendJSON(b, e)
	b = append(b, `,"requestParameters":`...)
	e.typed = r.ReadOnly || r.ErrorCode != "" // A change that succeeds has stored its names.
	b = pairs(b, 0, r.Parameters)
	e.typed = false
	b = append(b, `,"responseElements":`...)
	b = pairs(b, 1, r.Response)
	if len(r.Resources) > 0 {
		b = append(b, `,"resources":[`...)
		for i := range min(len(r.Resources), maxResources) {
			if i > 0 {
				b = append(b, ',')
			}
			resource := r.Resources[i]
			if r.ErrorCode != "" { // It may not exist, and be named by a secret.
				resource.ARN = redact.Text(resource.ARN)
			}
			b = resource.appendJSON(b, e)
		}
		b = append(b, ']')
	}
	b = e.appendField(b, "errorCode", r.ErrorCode)
	b = e.appendField(b, "errorMessage", r.ErrorMessage)
	b = append(b, `,"readOnly":`...)
	b = strconv.AppendBool(b, r.ReadOnly)
	b = append(b, `,"eventType":"`...)
	if r.Service || r.Details != nil {
		b = append(b, "AwsServiceEvent"...)
	} else {
		b = append(b, "AwsApiCall"...)
	}
	b = append(b, `","managementEvent":true,"eventCategory":"Management"`...)
	b = e.appendField(b, "recipientAccountId", r.Recipient)
	b = r.TLS.appendJSON(b, e)
	if r.Details != nil {
		b = append(b, `,"serviceEventDetails":`...)
		b = pairs(b, 2, r.Details)
	}
	return r.appendAdditional(b, e), sizes
}

// appendAdditional appends additionalEventData without its closing brace.
func (r *Record) appendAdditional(b []byte, e *encoder) []byte {
	b = append(b, `,"additionalEventData":{"node":`...)
	b = e.appendString(b, r.Node)
	b = append(b, `,"index":"`...)
	b = strconv.AppendUint(b, r.Epoch, 10)
	b = append(b, '.')
	b = strconv.AppendUint(b, r.Index, 10)
	b = append(b, '"')
	b = e.appendField(b, "door", r.Door)
	for i := range r.Materials {
		b = append(appendWhole(append(b, ','), r.Materials[i].Key), ':')
		b = e.appendValue(b, &r.Materials[i], maxMaterials)
	}
	if c := &r.Claim; c.ARN != "" {
		b = e.appendString(append(b, `,"claimedIdentity":{"arn":`...), c.ARN)
		if b = e.appendField(b, "reason", c.Reason); c.Suspended {
			b = append(b, `,"suspended":true`...)
		}
		b = append(b, '}')
	}
	b = e.appendField(b, "errorReason", r.ErrorReason)
	if d := r.Denial; d != nil {
		b = e.appendField(e.appendField(b, "deniedAction", d.Action), "deniedResource", d.Resource)
	}
	if r.CutOff {
		b = append(b, `,"cutOff":true`...)
	}
	if b = e.appendField(b, "traceId", r.TraceID); e.cut {
		b = append(b, cutField...)
	}
	return b
}

func (i *Identity) appendJSON(b []byte, e *encoder) []byte {
	kind := i.Type
	if kind == "" {
		kind = "Unknown"
	}
	b = append(b, `{"type":`...)
	b = e.appendString(b, kind)
	b = e.appendField(b, "principalId", i.PrincipalID)
	b = e.appendField(b, "arn", i.ARN)
	b = e.appendField(b, "accountId", i.AccountID)
	b = e.appendField(b, "accessKeyId", i.AccessKeyID)
	b = e.appendField(b, "userName", i.UserName)
	b = e.appendField(b, "identityProvider", i.Provider)
	if !i.Session.Created.IsZero() {
		b = i.Session.appendJSON(b, e)
	}
	if o := &i.Origin; o.AccountID != "" {
		b = append(b, `,"origin":{"accountId":`...)
		b = e.appendString(b, o.AccountID)
		b = e.appendField(b, "principalId", o.PrincipalID)
		b = e.appendField(b, "name", o.Name)
		b = append(e.appendField(b, "issuer", o.Issuer), '}')
	}
	return append(b, '}')
}

// appendJSON appends the sessionContext. As in CloudTrail, its time has no fractional seconds.
func (s *Session) appendJSON(b []byte, e *encoder) []byte {
	b = append(b, `,"sessionContext":{`...)
	if i := &s.Issuer; i.Type != "" {
		b = append(b, `"sessionIssuer":{"type":`...)
		b = e.appendString(b, i.Type)
		b = e.appendField(b, "principalId", i.PrincipalID)
		b = e.appendField(b, "arn", i.ARN)
		b = e.appendField(b, "accountId", i.AccountID)
		b = e.appendField(b, "userName", i.UserName)
		b = append(b, "},"...)
	}
	if s.Provider != "" {
		b = append(b, `"webIdFederationData":{"federatedProvider":`...)
		b = e.appendString(b, s.Provider)
		b = append(b, `,"attributes":{`...)
		_, issuer, _ := strings.Cut(s.Provider, "/")
		b = e.appendString(b, issuer)
		b = append(b[:len(b)-1], `:sub":`...) // The attribute has the same name as the condition key.
		b = append(e.appendString(b, s.Subject), "}},"...)
	}
	b = append(b, `"attributes":{"creationDate":"`...)
	b = utc(s.Created).AppendFormat(b, "2006-01-02T15:04:05Z")
	return append(b, `","mfaAuthenticated":"false"}}`...)
}

// appendJSON appends tlsDetails, unless the connection had no TLS.
func (t *TLS) appendJSON(b []byte, e *encoder) []byte {
	if t.Version == 0 {
		return b
	}
	b = append(b, `,"tlsDetails":{"tlsVersion":"`...)
	b = append(b, versionName(t.Version)...)
	b = append(b, `","cipherSuite":`...)
	b = e.appendString(b, cipherNames[t.Cipher])
	b = e.appendField(b, "clientProvidedHostHeader", t.Host)
	return append(b, '}')
}

// versionName returns CloudTrail's name for a TLS version.
func versionName(v uint16) string {
	switch v {
	case tls.VersionTLS13:
		return "TLSv1.3"
	case tls.VersionTLS12:
		return "TLSv1.2"
	default:
		return "unknown"
	}
}

// cipherNames caches the IANA names of the cipher suites, because tls.CipherSuiteName builds a list on every call.
var cipherNames = func() map[uint16]string {
	names := map[uint16]string{}
	for _, s := range append(tls.CipherSuites(), tls.InsecureCipherSuites()...) {
		names[s.ID] = s.Name
	}
	return names
}()

func (r *Resource) appendJSON(b []byte, e *encoder) []byte {
	b = append(b, `{"ARN":`...)
	b = e.appendString(b, r.ARN)
	b = e.appendField(b, "accountId", r.AccountID)
	b = e.appendField(b, "type", r.Type)
	return append(b, '}')
}

// appendField appends a comma and a JSON field, or nothing if value is empty. name must not need escaping.
func (e *encoder) appendField(b []byte, name, value string) []byte {
	if value == "" {
		return b
	}
	b = append(b, `,"`...)
	b = append(b, name...)
	b = append(b, `":`...)
	return e.appendString(b, value)
}

// noEscape marks the bytes that need no escaping in a JSON string.
var noEscape = func() (t [256]bool) {
	for c := ' '; c < utf8.RuneSelf; c++ {
		t[c] = c != '"' && c != '\\' && c != 0x7f
	}
	return t
}()

// appendString appends s as a JSON string, cut to maxText.
func (e *encoder) appendString(b []byte, s string) []byte { return e.appendText(b, s, maxText) }

// appendWhole appends s as a JSON string without truncating it.
func appendWhole(b []byte, s string) []byte {
	b, _ = appendOpenText(b, s, 6*len(s))
	return append(b, '"')
}

// appendOpenText appends s as a JSON string without its closing quote, truncated to limit encoded bytes. Invisible
// characters are escaped. whole reports that all of s fitted.
func appendOpenText(b []byte, s string, limit int) (_ []byte, whole bool) {
	b, whole = append(b, '"'), true
	to := len(b) + max(limit, 0)
	// Drop the input that cannot fit. This may split a character, which is harmless: every input byte takes at least
	// one output byte, so that character is beyond the limit.
	s = s[:min(len(s), max(limit, 0)+utf8.UTFMax)]
	start := 0
	for i := plainPrefix(s); i < len(s); i += plainPrefix(s[i:]) {
		r, size := rune(s[i]), 1
		if r >= utf8.RuneSelf {
			r, size = utf8.DecodeRuneInString(s[i:])
			if !text.IsInvisible(r) && (r != utf8.RuneError || size > 1) {
				i += size
				continue
			}
		}
		var escaped [6]byte
		e := escaped[:0]
		switch r {
		case utf8.RuneError:
			e = append(e, "\ufffd"...)
		case '"', '\\':
			e = append(e, '\\', byte(r))
		default:
			const digits = "0123456789abcdef"
			e = append(e, '\\', 'u', digits[r>>12&15], digits[r>>8&15], digits[r>>4&15], digits[r&15])
		}
		if len(b)+i-start+len(e) > to {
			s, whole = s[:i], false // The text before i may already be too long; it is truncated below.
			break
		}
		b = append(append(b, s[start:i]...), e...)
		i += size
		start = i
	}
	s = s[start:]
	if n := to - len(b); len(s) > n {
		for n > 0 && !utf8.RuneStart(s[n]) {
			n--
		}
		s, whole = s[:n], false
	}
	return append(b, s...), whole
}

// plainPrefix returns the number of bytes at the start of s that need no escaping.
func plainPrefix(s string) int {
	for i := range len(s) {
		if !noEscape[s[i]] {
			return i
		}
	}
	return len(s)
}

// appendTime appends t as 2006-01-02T15:04:05.000Z.
func appendTime(b []byte, t time.Time) []byte {
	t = utc(t)
	// RFC3339 is the only layout with a fast path that avoids parsing the layout.
	b, ms := t.AppendFormat(b, time.RFC3339), t.Nanosecond()/1e6
	return append(b[:len(b)-len("Z")], '.', '0'+byte(ms/100), '0'+byte(ms/10%10), '0'+byte(ms%10), 'Z')
}

// utc returns t in UTC. It returns the zero time if the year does not fit the four digits of RFC 3339.
func utc(t time.Time) time.Time {
	t = t.UTC()
	if y := t.Year(); y < 0 || y > 9999 {
		t = time.Time{}
	}
	return t
}

func appendUUID(b []byte, id uuid.UUID) []byte {
	b, _ = id.AppendText(b) // It never fails.
	return b
}

// Texts returns Pairs from alternating names and values. It skips empty values, and returns nil if all are empty.
func Texts(namesAndValues ...string) []Pair { return AppendTexts(nil, namesAndValues...) }

// AppendTexts is like Texts, but appends to an existing slice.
func AppendTexts(all []Pair, namesAndValues ...string) []Pair {
	for i := 0; i < len(namesAndValues); i += 2 {
		if value := namesAndValues[i+1]; value != "" {
			all = append(all, Pair{Key: namesAndValues[i], Value: value})
		}
	}
	return all
}

// Stamp formats a time for an audit record.
func Stamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// AppendList appends a Pair with an array of strings, unless the array is empty.
func AppendList[T ~string](all []Pair, key string, words []T) []Pair {
	if len(words) == 0 {
		return all
	}
	return append(all, List(key, words))
}

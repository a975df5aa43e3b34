package chain

import "time"

// Record holds the fields that are parsed from an audit record. The byte slices may alias the line. A nil or empty
// slice means that the field is absent. A field with an unexpected JSON type also counts as absent.
type Record struct {
	At    int64 // eventTime, ms since 1970
	Timed bool  // whether the record has an eventTime

	Name, Source, Type                    []byte // eventName, eventSource and eventType
	ReadOnly                              bool
	Address, ErrorCode                    []byte
	RequestID, EventID                    []byte
	Account                               []byte // recipientAccountId
	ARN, PrincipalID, AccessKeyID, Issuer []byte // from userIdentity
	OriginID, OriginName                  []byte // from userIdentity.origin
	Claim                                 []byte // additionalEventData.claimedIdentity.arn
	Resources                             [2]Resource
	More                                  bool // whether there are more than two resources
	Listed                                Span // where the value of the field "resources" is in the line
	Details                               Span // where the value of "serviceEventDetails" is in the line

	Node []byte // additionalEventData.node; nil unless additionalEventData is the record's last field
}

// Resource is one element of an audit record's "resources" list. At is where the element is in the record's line.
type Resource struct {
	ARN, Account []byte
	At           Span
}

// Span is the byte range line[From:To] of an audit record's line.
type Span struct{ From, To int }

// Read parses a line, given without its newline. The line must be exactly one JSON object (RFC 8259) in UTF-8. Read
// rejects duplicate field names and names with escapes, because other JSON parsers might read such a record
// differently. It checks only the objects that it takes fields from.
func (r *Record) Read(line []byte) error {
	*r = Record{}
	if len(line) == 0 || line[0] != '{' {
		return ErrNoObject
	}
	s := scanner{b: line}
	for name := range s.fields {
		r.Node = nil
		switch string(name) {
		case "eventTime":
			r.At, r.Timed = parseTime(s.text())
		case "eventName":
			r.Name = s.text()
		case "eventSource":
			r.Source = s.text()
		case "eventType":
			r.Type = s.text()
		case "readOnly":
			r.ReadOnly = s.peek() == 't'
		case "sourceIPAddress":
			r.Address = s.text()
		case "errorCode":
			r.ErrorCode = s.text()
		case "requestID":
			r.RequestID = s.text()
		case "eventID":
			r.EventID = s.text()
		case "recipientAccountId":
			r.Account = s.text()
		case "userIdentity":
			r.readIdentity(&s)
		case "resources":
			r.Listed.From = s.i
			r.readResources(&s)
			r.Listed.To = s.i
		case "serviceEventDetails":
			r.Details.From = s.i
			for range s.fields {
			}
			r.Details.To = s.i
		case "additionalEventData":
			r.readAdditional(&s)
		}
	}
	if s.err == nil && s.i < len(line) {
		return ErrNoObject
	}
	return s.err
}

func (r *Record) readAdditional(s *scanner) {
	for name := range s.fields {
		switch string(name) {
		case "node":
			r.Node = s.text()
		case "claimedIdentity":
			for name := range s.fields {
				if string(name) == "arn" {
					r.Claim = s.text()
				}
			}
		}
	}
}

func (r *Record) readIdentity(s *scanner) {
	for name := range s.fields {
		switch string(name) {
		case "arn":
			r.ARN = s.text()
		case "principalId":
			r.PrincipalID = s.text()
		case "accessKeyId":
			r.AccessKeyID = s.text()
		case "origin":
			for name := range s.fields {
				switch string(name) {
				case "principalId":
					r.OriginID = s.text()
				case "name":
					r.OriginName = s.text()
				}
			}
		case "sessionContext":
			for name := range s.fields {
				if string(name) == "sessionIssuer" {
					for name := range s.fields {
						if string(name) == "arn" {
							r.Issuer = s.text()
						}
					}
				}
			}
		}
	}
}

func (r *Record) readResources(s *scanner) {
	if s.peek() != '[' {
		s.skip(0)
		return
	}
	n := 0
	for more := s.open(']'); more; more = s.next(']') {
		if r.More = n == len(r.Resources); r.More {
			s.skip(0)
			continue
		}
		one := &r.Resources[n]
		n++
		one.At.From = s.i
		for name := range s.fields {
			switch string(name) {
			case "ARN":
				one.ARN = s.text()
			case "accountId":
				one.Account = s.text()
			}
		}
		one.At.To = s.i
	}
}

// parseTime parses an RFC 3339 time and returns it in milliseconds since 1970.
func parseTime(b []byte) (int64, bool) {
	if ms, ok := parseTimeFast(b); ok {
		return ms, true
	}
	t, err := time.Parse(time.RFC3339, string(b))
	if err != nil {
		return 0, false
	}
	return t.UnixMilli(), true
}

// parseTimeFast parses the layout that records use, 2006-01-02T15:04:05.000Z. It is about ten times as fast as package
// time.
func parseTimeFast(b []byte) (int64, bool) {
	const form = "0000-00-00T00:00:00.000Z"
	if len(b) != len(form) {
		return 0, false
	}
	for i, c := range b {
		if form[i] == '0' && (c < '0' || c > '9') || form[i] != '0' && c != form[i] {
			return 0, false
		}
	}
	n := func(from, to int) (n int) {
		for _, c := range b[from:to] {
			n = 10*n + int(c-'0')
		}
		return n
	}
	year, month, day := n(0, 4), n(5, 7), n(8, 10)
	hour, minute, second := n(11, 13), n(14, 16), n(17, 19)
	if month < 1 || month > 12 || day < 1 || day > 28 || hour > 23 || minute > 59 || second > 59 {
		return 0, false // The caller falls back to time.Parse, which knows the length of each month.
	}
	return time.Date(year, time.Month(month), day, hour, minute, second, n(20, 23)*1e6, time.UTC).UnixMilli(), true
}

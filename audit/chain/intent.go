package chain

import (
	"bytes"
	"iter"
	"strconv"
)

// A node writes an intent before it proposes a change, and withdraws it if the change was certainly not applied. The
// serviceEventDetails of both records hold the change's event.
const (
	EventIntent    = "AuditIntent"
	EventWithdrawn = "AuditIntentWithdrawn"
)

// intentFields lists the fields of an event in order, with their names in an intent. The names differ so that a
// text search for a field does not find the event twice. Fields without a second name are taken from the intent itself.
var intentFields = [...]struct{ event, intent string }{
	{"eventVersion", ""}, {"eventTime", ""}, {"eventID", "event"}, {"requestID", "request"},
	{"eventSource", "service"}, {"eventName", "operation"}, {"awsRegion", "region"}, {"sourceIPAddress", "address"},
	{"userAgent", "agent"}, {"userIdentity", "caller"}, {"requestParameters", "parameters"},
	{"responseElements", "planned"}, {"resources", "targets"}, {"readOnly", "isRead"}, {"managementEvent", ""},
	{"eventCategory", ""}, {"recipientAccountId", "account"}, {"tlsDetails", "tls"}, {"serviceEventDetails", "details"},
	{"additionalEventData", "context"},
}

// UnknownOutcome is the errorCode of an event that has only an intent.
const UnknownOutcome = "outcome_unknown"

const unknownOutcomeFields = `"errorCode":"` + UnknownOutcome + `","errorMessage":"The node began this change but ` +
	`did not record its outcome. It may have been applied.",`

// IntentDetails yields the names and JSON values that represent an event, given as a JSON object, in its intent.
func IntentDetails(event []byte) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		s := scanner{b: event}
		for name := range s.fields {
			for _, f := range intentFields {
				if f.event == string(name) && f.intent != "" && !yield(f.intent, s.raw()) {
					return
				}
			}
		}
	}
}

// HoldsEvent reports whether the record is an intent or the withdrawal of one.
func (r *Record) HoldsEvent() bool {
	return (string(r.Name) == EventIntent || string(r.Name) == EventWithdrawn) && string(r.Source) == "lockstep"
}

// AppendIntended appends the event that a line holds (see HoldsEvent), with an unknown outcome. It has the line's
// sequence number but no hashes, because it is not itself a line of the log. Check the result with Record.Read.
func AppendIntended(b, line []byte) []byte {
	var values [len(intentFields)][]byte
	kind := "AwsApiCall"
	s := scanner{b: line}
	for name := range s.fields {
		if string(name) != "serviceEventDetails" {
			for i, f := range intentFields {
				if f.intent == "" && f.event == string(name) {
					values[i] = s.raw()
				}
			}
			continue
		}
		for name := range s.fields {
			for i, f := range intentFields {
				if f.intent == string(name) {
					values[i] = s.raw()
				}
			}
			if string(name) == "details" {
				kind = "AwsServiceEvent"
			}
		}
	}
	b = append(b, '{')
	for i, f := range intentFields {
		switch f.event {
		case "readOnly":
			b = append(b, unknownOutcomeFields...)
		case "managementEvent":
			b = append(append(append(b, `"eventType":"`...), kind...), `",`...)
		}
		if values[i] != nil {
			b = append(append(append(b, '"'), f.event...), `":`...)
			b = append(append(b, values[i]...), ',')
		}
	}
	link, _ := ReadLink(line)
	b = append(bytes.TrimSuffix(b, []byte("},")), seqKey...)
	return append(strconv.AppendUint(b, link.Seq, 10), lineEnd...)
}

// raw reads a value and returns its JSON text.
func (s *scanner) raw() []byte {
	from := s.i
	s.skip(0)
	return s.b[from:s.i]
}

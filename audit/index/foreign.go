package index

import (
	"encoding/json"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

// What an account is told of another account's call on something of its own: that it was used, when, how, and by which account and
// principal id. The names, keys, addresses and words of the caller are the caller's.

// withheld replaces the error of a call that names keys in two accounts, since the error may concern the other account's key.
const withheld = "withheld"

// foreign reports whether the record is of a call of another account than that which looks.
func (q *Query) foreign(rec *chain.Record) bool {
	return !q.All && len(rec.Account) > 0 && string(rec.Account) != q.Visible
}

// told returns the fields of a record that the query may match. Hidden fields must not be searchable.
func (q *Query) told(rec *chain.Record) chain.Record {
	t := *rec
	for i := range t.Resources {
		if r := &t.Resources[i]; q.hides(rec, r) {
			*r = chain.Resource{}
		}
	}
	if q.foreign(rec) {
		t.ARN, t.Issuer, t.AccessKeyID, t.Address = nil, nil, nil, nil
		if len(t.ErrorCode) > 0 && string(t.Name) == "ReEncrypt" {
			t.ErrorCode = []byte(withheld)
		}
	}
	return t
}

// foreignLine is what is shown of such a record, in CloudTrail's shape of calls from another account.
type foreignLine struct {
	EventVersion string `json:"eventVersion"`
	EventTime    string `json:"eventTime"`
	EventID      string `json:"eventID"`
	RequestID    string `json:"requestID,omitempty"` // the node's, and what the last use of a key names
	EventSource  string `json:"eventSource"`
	EventName    string `json:"eventName"`
	Region       string `json:"awsRegion"`
	Identity     struct {
		Type        string `json:"type"`
		PrincipalID string `json:"principalId,omitempty"`
		AccountID   string `json:"accountId"`
	} `json:"userIdentity"`
	Parameters *struct{}         `json:"requestParameters"` // null
	Response   json.RawMessage   `json:"responseElements"`
	Resources  []json.RawMessage `json:"resources,omitempty"`
	ErrorCode  string            `json:"errorCode,omitempty"`
	ReadOnly   bool              `json:"readOnly"`
	EventType  string            `json:"eventType"`
	Recipient  string            `json:"recipientAccountId"`

	Additional struct { // its place in the trail, by which who follows it goes on
		Node string `json:"node"`
		Seq  uint64 `json:"seq"`
	} `json:"additionalEventData"`
}

// foreignly returns a line as the other account is shown it; nil when it cannot be read.
func (q *Query) foreignly(line []byte, rec *chain.Record) []byte {
	var r foreignLine
	if json.Unmarshal(line, &r) != nil {
		return nil
	}
	t := q.told(rec)
	r.Parameters = nil
	if r.EventName != "AssumeRole" { // that made a session of the account that looks, whose calls it has to trace to who made it
		r.Response = nil
	}
	r.Identity.Type, r.Identity.AccountID = "AWSAccount", string(rec.Account)
	r.ErrorCode, r.Resources = string(t.ErrorCode), nil
	for _, one := range t.Resources {
		if one.At.To > 0 {
			r.Resources = append(r.Resources, json.RawMessage(line[one.At.From:one.At.To]))
		}
	}
	out, err := json.Marshal(&r)
	if err != nil {
		return nil
	}
	return out
}

// Show returns a line that was found elsewhere as it is shown; nil when it is not, or is not what is looked for.
func (q *Query) Show(line []byte) []byte {
	var rec chain.Record
	if rec.Read(line) != nil || !q.matches(&rec) {
		return nil
	}
	return q.shown(line, &rec)
}

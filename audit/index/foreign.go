package index

import (
	"encoding/json"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

// This file defines what an account sees of another account's call on one of its resources: the time, the operation,
// and the caller's account and principal id. The caller's user name, access key, address and parameters are left out.

// withheldErrorCode is shown instead of the error code of another account's ReEncrypt call. That call names two keys,
// and the error may concern a key that the viewing account does not own.
const withheldErrorCode = "withheld"

// isForeign reports whether the record is of a call from an account other than q.Visible.
func (q *Query) isForeign(rec *chain.Record) bool {
	return !q.All && len(rec.Account) > 0 && string(rec.Account) != q.Visible
}

// visibleFields returns the fields of a record that the query may match. Hidden fields must not be searchable.
func (q *Query) visibleFields(rec *chain.Record) chain.Record {
	t := *rec
	for i := range t.Resources {
		if r := &t.Resources[i]; q.hides(rec, r) {
			*r = chain.Resource{}
		}
	}
	if q.isForeign(rec) {
		t.ARN, t.Issuer, t.AccessKeyID, t.Address = nil, nil, nil, nil
		t.OriginID, t.OriginName, t.Claim = nil, nil, nil
		if len(t.ErrorCode) > 0 && string(t.Name) == "ReEncrypt" {
			t.ErrorCode = []byte(withheldErrorCode)
		}
	}
	return t
}

// foreignLine is the redacted form of another account's call, in CloudTrail's format for cross-account calls.
type foreignLine struct {
	EventVersion string `json:"eventVersion"`
	EventTime    string `json:"eventTime"`
	EventID      string `json:"eventID"`
	RequestID    string `json:"requestID,omitempty"` // assigned by the node; also reported as a key's last use
	EventSource  string `json:"eventSource"`
	EventName    string `json:"eventName"`
	Region       string `json:"awsRegion"`
	Identity     struct {
		Type        string `json:"type"`
		PrincipalID string `json:"principalId,omitempty"`
		AccountID   string `json:"accountId"`
	} `json:"userIdentity"`
	Parameters *struct{}         `json:"requestParameters"` // always null
	Response   json.RawMessage   `json:"responseElements"`
	Resources  []json.RawMessage `json:"resources,omitempty"`
	ErrorCode  string            `json:"errorCode,omitempty"`
	ReadOnly   bool              `json:"readOnly"`
	EventType  string            `json:"eventType"`
	Recipient  string            `json:"recipientAccountId"`

	Additional struct { // the record's position in the trail, so that a client can resume reading after it
		Node string `json:"node"`
		Seq  uint64 `json:"seq"`
	} `json:"additionalEventData"`
}

// redactForeign returns the line of another account's call as a foreignLine, or nil if the line cannot be parsed.
func (q *Query) redactForeign(line []byte, rec *chain.Record) []byte {
	var r foreignLine
	if json.Unmarshal(line, &r) != nil {
		return nil
	}
	t := q.visibleFields(rec)
	r.Parameters = nil
	// The response of AssumeRole is kept, because it names the new session. The role's account needs that name to link
	// the session's later calls to the caller who created it.
	if r.EventName != "AssumeRole" {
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

package kms

import (
	"encoding/json"
	"time"
)

// ActionReadAudit lets a principal of the operator account see the audit records of all accounts, and the records that
// belong to no account. All other principals see only the records of their own account.
const ActionReadAudit = "lockstep:ReadAudit"

// These are the requests and responses of the operations on the audit trail.
// Values of AuditResource.Type.
const (
	AuditResourceKey    = "key"
	AuditResourceSecret = "secret"
	AuditResourceFolder = "folder"
	AuditResourceObject = "KMIP object"
	AuditResourceOther  = "resource"
)

// Values of AuditGap.Reason.
const (
	AuditGapMissing   = "missing"
	AuditGapRemoved   = "removed"
	AuditGapUnchecked = "unchecked"
)

type (
	// LookupEventsRequest asks for a page of audit records from all nodes, newest first. Each field that is set is a
	// filter, and a record must match all filters.
	LookupEventsRequest struct {
		// the earliest eventTime to include, in RFC 3339 format
		StartTime string `json:"-" query:"start_time" is:"Filter"`
		// the latest eventTime to include, in RFC 3339 format
		EndTime string `json:"-" query:"end_time" is:"Filter"`
		// the caller's ARN, principal id or access key id, the ARN of its session's role, or the principal id or name
		// of its session's origin; also the ARN that a refused request claimed
		Principal string `json:"-" query:"principal" is:"Filter"`
		// the name of the calling user, of the caller's session, or of that session's origin; unlike the other
		// filters it has no index
		UserName string `json:"-" query:"user_name" is:"Filter"`
		// a key that the record must have among its resources: a key id, key ARN, alias name or alias ARN; or the id of
		// a key store that its request or response must name
		KeyID           string `json:"-" query:"key" is:"Filter"`
		EventName       string `json:"-" query:"event" is:"Filter"`
		SourceIPAddress string `json:"-" query:"source" is:"Filter"`
		ErrorCode       string `json:"-" query:"error" is:"Filter"`
		RequestID       string `json:"-" query:"request_id" is:"Filter"`
		EventID         string `json:"-" query:"event_id" is:"Filter"`
		// the account of the caller or of a resource in the record
		AccountID string `json:"-" query:"account" is:"Filter"`
		// "true" for read-only events, or "false" for all other events
		ReadOnly string `json:"-" query:"read_only" is:"Filter"`
		// the maximum number of records, 1 to 1000 (default 50); a page may be shorter even if more pages follow
		Limit  int    `json:"-" query:"limit" is:"noted,Page1000"`
		Marker string `json:"-" query:"marker" is:"noted"`
		// a key, secret, folder or KMIP object, by name, id or ARN. A folder includes everything below it, and the
		// mount kv/ may be omitted. A name that is also an alias means the key. It cannot be combined with key
		Resource string `json:"-" query:"resource" is:"Filter"`
		// "true" for calls with an error code, or "false" for all other events
		Failed string `json:"-" query:"failed" is:"Filter"`
	}

	// LookupEventsAnswer is one page of audit records. Each is a CloudTrail event, in camelCase. A change whose outcome
	// was not recorded has the errorCode outcome_unknown.
	LookupEventsAnswer struct {
		Events     []json.RawMessage `json:"events"`
		NextMarker string            `json:"next_marker,omitempty"`
		// the number of nodes whose records may be missing, because they did not respond or could not read all their
		// records
		SilentNodes int `json:"silent_nodes,omitempty"`
		// the names of those among them that responded, but could not read all their records
		UnreadableNodes []string `json:"unreadable_nodes,omitempty"`
		// what the filter resource or key stands for; pass its ARN when asking for further pages
		Resource *AuditResource `json:"resource,omitempty"`
		// which records of the period could not be searched; only on the first page
		Coverage *AuditCoverage `json:"coverage,omitempty"`
		// whether the search covered only the caller's account, because the caller lacks lockstep:ReadAudit
		OwnAccountOnly bool `json:"own_account_only,omitempty"`
	}

	// AuditResource is the resource that an audit search is about.
	AuditResource struct {
		ARN  string `json:"arn"`
		Type string `json:"type"` // "key", "secret", "folder", "KMIP object", or "resource" for any other ARN
		// sentences for the user, such as that the resource does not exist or that its name has another meaning
		Notes []string `json:"notes,omitempty"`
	}

	// AuditCoverage describes how much of a period the audit files of the responding nodes cover.
	AuditCoverage struct {
		Gaps []AuditGap `json:"gaps"` // empty if no records are known to be missing
	}

	// AuditGap is a period for which an audit search may lack records.
	AuditGap struct {
		Node string `json:"node,omitempty"` // absent if the gap concerns all nodes
		// "missing" if the node's files lack records, "removed" if the node is no longer a member, or "unchecked" if
		// the node did not look for gaps
		Reason string     `json:"reason"`
		Since  *time.Time `json:"since,omitempty"` // the start of the gap, if known
		Until  *time.Time `json:"until,omitempty"` // the end of the gap, if known
	}

	// AuditCheckpointAnswer identifies the newest signed record (the head) of each node's audit log, as stored in the
	// cluster's state. Audit files are verified against these heads.
	AuditCheckpointAnswer struct {
		ClusterID string             `json:"cluster_id"` // the id of the cluster, in hexadecimal
		Anchors   []AuditAnchorEntry `json:"anchors"`    // the head of each node's audit log, ordered by node
		// the last heads of nodes that were replaced under the same name
		Former []AuditAnchorEntry `json:"former,omitempty"`
	}

	// AuditAnchorEntry identifies the newest signed record (the head) of one node's audit log.
	AuditAnchorEntry struct {
		Node string `json:"node"`
		// the 32-byte Ed25519 key (RFC 8032) that verifies the node's signatures
		PublicKey []byte    `json:"public_key"`
		Seq       uint64    `json:"seq"`  // the position of the head record in the node's audit log
		Hash      string    `json:"hash"` // the SHA-256 of the head record's line, in base64url without padding
		Time      time.Time `json:"time"` // the time at which the node signed the head, by its own clock
		// whether the node is no longer a member of the cluster
		Removed bool `json:"removed,omitzero"`
	}
)

package names

import (
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

// Record holds the fields of an audit record that the commands and the console read with encoding/json, which ignores
// the case of names.
type Record struct {
	EventTime                       time.Time
	EventID, EventName, EventSource string
	RequestID, AWSRegion            string
	SourceIPAddress, UserAgent      string
	ErrorCode                       kms.Code
	ErrorMessage                    string
	ReadOnly                        bool
	RecipientAccountID              string
	Resources                       []struct{ ARN string }

	UserIdentity struct {
		Type, ARN, PrincipalID, AccountID, AccessKeyID string
		SessionContext                                 struct{ SessionIssuer struct{ ARN string } }
	}
	AdditionalEventData struct {
		Node, Door, Index string
		Seq               uint64
		ClaimedIdentity   Claim

		ErrorReason, DeniedAction, DeniedResource string
	}
}

// Claim is an identity that a refused request named, without proof.
type Claim struct {
	ARN, Reason string
	Suspended   bool
}

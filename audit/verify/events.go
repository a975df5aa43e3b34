package verify

import (
	"crypto/ed25519"
	"encoding/json"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

// These types hold the serviceEventDetails of the records that describe the trail itself rather than a request, such as
// AuditStarted and AuditHead.
type (
	startedEvent struct {
		PreviousSeq  uint64 `json:"previousSeq"`
		PreviousHash hash   `json:"previousHash"`
		Found        uint64 `json:"foundSeq"`
		Clean        bool   `json:"clean"`
	}
	stoppedEvent struct{}
	headEvent    struct {
		ClusterID string            `json:"clusterId"`
		Seq       uint64            `json:"headSeq"`
		Hash      hash              `json:"headHash"`
		Time      int64             `json:"headTime"` // Unix milliseconds
		PublicKey ed25519.PublicKey `json:"publicKey"`
		Signature []byte            `json:"signature"`
	}
	missedEvent struct {
		Sink      string `json:"sink"`
		AfterSeq  uint64 `json:"afterSeq"`
		AfterHash hash   `json:"afterHash"`
		From      uint64 `json:"fromSeq"`
		To        uint64 `json:"toSeq"`
		recordSeq uint64 // sequence number of the AuditRecordsMissed record itself
	}
	removedEvent struct {
		Sink     string `json:"sink"`
		File     string `json:"file"`
		LastSeq  uint64 `json:"lastSeq"`
		LastHash hash   `json:"lastHash"`
	}
	anchorFoundEvent struct {
		Seq     uint64 `json:"anchorSeq"`
		Hash    hash   `json:"anchorHash"`
		Time    int64  `json:"anchorTime"` // Unix milliseconds
		Missing uint64 `json:"missing"`
	}
)

// hash is a chain.Hash that can be decoded from JSON.
type hash chain.Hash

func (h *hash) UnmarshalText(text []byte) error {
	got, err := chain.ParseHash(string(text))
	*h = hash(got)
	return err
}

// event decodes the details of a record that describes the trail itself, such as AuditStarted, into one of the types
// above. It returns nil for other records, and an error if the details are unreadable.
func (l *line) event() (any, error) {
	if !l.isServiceEvent {
		return nil, nil
	}
	var e any
	switch l.name {
	case "AuditStarted":
		e = &startedEvent{}
	case "AuditStopped":
		return &stoppedEvent{}, nil
	case "AuditHead":
		e = &headEvent{}
	case "AuditRecordsMissed":
		e = &missedEvent{recordSeq: l.link.Seq}
	case "AuditFileRemoved":
		e = &removedEvent{}
	case "AuditAnchorFound":
		e = &anchorFoundEvent{}
	default:
		return nil, nil
	}
	return e, json.Unmarshal(l.details, e)
}

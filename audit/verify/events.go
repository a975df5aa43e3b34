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
		Sinks        string `json:"sinks"`
		PossibleLoss bool   `json:"possibleLoss"`
	}
	stoppedEvent struct{}
	headEvent    struct {
		ClusterID string            `json:"clusterId"`
		Seq       uint64            `json:"headSeq"`
		Hash      hash              `json:"headHash"`
		Time      int64             `json:"headTime"` // Unix milliseconds
		PublicKey ed25519.PublicKey `json:"publicKey"`
		Signature []byte            `json:"signature"`
		Primary   string            `json:"primarySink"`
	}
	missedEvent struct {
		Sink        string `json:"sink"`
		AfterSeq    uint64 `json:"afterSeq"`
		AfterHash   hash   `json:"afterHash"`
		From        uint64 `json:"fromSeq"`
		To          uint64 `json:"toSeq"`
		Unconfirmed uint64 `json:"unconfirmedFromSeq"`
		AtStart     bool   `json:"foundAtStart"`
		ChainStart  int64  `json:"chainStartTime"` // Unix milliseconds; 0 if unknown
	}
	removedEvent struct {
		Sink     string `json:"sink"`
		LastSeq  uint64 `json:"lastSeq"`
		LastHash hash   `json:"lastHash"`
	}
	anchorFoundEvent struct {
		Seq     uint64 `json:"anchorSeq"`
		Hash    hash   `json:"anchorHash"`
		Time    int64  `json:"anchorTime"` // Unix milliseconds
		Missing uint64 `json:"missing"`
	}
	replacedEvent anchorFoundEvent // names the last anchor of the node's previous incarnation
	sealedEvent   struct{}
	droppedEvent  struct {
		Records uint64 `json:"records"`
		Events  uint64 `json:"events"`
	}
)

// first returns the first record that the sink may lack.
func (m *missedEvent) first() uint64 {
	if m.Unconfirmed > 0 {
		return min(m.Unconfirmed, m.From)
	}
	return m.From
}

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
		e = &missedEvent{}
	case "AuditFileRemoved":
		e = &removedEvent{}
	case "AuditAnchorFound":
		e = &anchorFoundEvent{}
	case "AuditNodeReplaced":
		e = &replacedEvent{}
	case "AuditRecordsDropped", "EventsDropped":
		e = &droppedEvent{}
	case "NodeSealed":
		return &sealedEvent{}, nil
	default:
		return nil, nil
	}
	return e, json.Unmarshal(l.details, e)
}

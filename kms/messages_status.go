package kms

import (
	"time"

	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// Responses that describe the status of the cluster.
type (
	// ClusterStatusAnswer describes the health of the cluster, the problems that need attention, and the requests of
	// the last hour.
	ClusterStatusAnswer struct {
		// Serves says whether at least one node can serve cryptographic operations.
		Serves bool `json:"serves"`
		// Writes says whether at least one node can accept writes.
		Writes bool `json:"writes"`
		// MayFail is the number of voters that can fail while the cluster still accepts writes. It is negative if the
		// cluster cannot accept writes now.
		MayFail  int          `json:"may_fail"`
		Nodes    []NodeStatus `json:"nodes"`    // the status of every member
		Findings []Finding    `json:"findings"` // the problems that need attention
		// Keys is the number of keys in each state, across all accounts.
		Keys map[string]int `json:"keys_by_state,omitempty"`
		// Level is the cluster's format level and the progress of an upgrade between two releases.
		Level *LevelAnswer `json:"level,omitempty"`
		// Backup is the newest scheduled backup. It is absent if no node makes scheduled backups.
		Backup *ceremony.BackupAnswer `json:"backup,omitempty"`
		// Sites describes the sites. It is absent if no node has a site.
		Sites *SitesAnswer `json:"sites,omitempty"`
		// Minutes is the list of request statistics for each minute of the last hour, oldest first. The last minute is
		// still in progress.
		Minutes []Minute `json:"minutes"`
		// Unchecked describes each check that could not be run, and why.
		Unchecked []string `json:"unchecked,omitempty"`
		// UncheckedTopics maps some entries of Unchecked to "settings" or "disk_growth".
		UncheckedTopics map[string]string `json:"unchecked_topics,omitempty"`
		// Limits has the highest usage of each limit on stored data.
		Limits []LimitUsage `json:"limits,omitempty"`
		// Approvals counts the changes that are waiting for approvers. It is absent if approvals are off.
		Approvals *ceremony.ApprovalStatus `json:"approvals,omitempty"`
	}

	// LimitUsage describes the holder, such as an account, role or key, that is closest to a limit.
	LimitUsage struct {
		Limit   string `json:"limit"`             // the name of the limit
		Used    int64  `json:"used"`              // the amount that the holder uses
		Max     int64  `json:"max"`               // the amount that the holder may use
		Account string `json:"account,omitempty"` // the account of the holder
		// Holder is the type and name of a resource, such as "role ci". It is given only for the operator account.
		Holder string `json:"holder,omitempty"`
	}

	// NodeStatus is a member of the cluster together with the status that the member reports.
	NodeStatus struct {
		Member Member `json:"member"` // the member as the leader sees it
		// Reported says whether the node reported its status. It is false for a node that is down or sealed. The
		// remaining fields are then unknown.
		Reported bool `json:"reported"`
		// LagSeconds is the age in seconds of the node's view of the cluster state, or -1 if the age is unknown.
		LagSeconds float64 `json:"lag_seconds"`
		// Audit is the health of the node's audit log, in one or two words.
		Audit string `json:"audit,omitempty"`
		// DiskLasts is the time until the first of the node's disks is full, as human-readable text.
		DiskLasts    string            `json:"disk_lasts,omitempty"`
		Certificates []NodeCertificate `json:"certificates,omitempty"` // the certificates that the node uses
		// Connections describes the node's client connections.
		Connections *ConnectionUsage `json:"connections,omitempty"`
		// FailedHandshakes has the latest sources of failed TLS handshakes since the node started, oldest first.
		FailedHandshakes []FailedHandshake `json:"failed_handshakes,omitempty"`
	}

	// FailedHandshake describes the failed TLS handshakes of one address, on one port and for one reason.
	FailedHandshake struct {
		Source string    `json:"source"` // the client's IP address
		Port   int       `json:"port"`   // the node's port
		Reason string    `json:"reason"` // "certificate", "not_tls", "protocol", "closed" or "timeout"
		Last   time.Time `json:"last"`   // the time of the latest failure
	}

	// ConnectionUsage describes the client connections of a node, on all ports.
	ConnectionUsage struct {
		Open    int64 `json:"open"`    // the number of open connections
		Limit   int64 `json:"limit"`   // the number at which the node begins to evict connections
		Evicted int64 `json:"evicted"` // the number closed to make room, since the node started
		Refused int64 `json:"refused"` // the number for which there was no room, since the node started
	}

	// NodeCertificate reports when a certificate of a node expires.
	NodeCertificate struct {
		Name     string    `json:"name"`      // the purpose of the certificate
		NotAfter time.Time `json:"not_after"` // the time at which the certificate expires
	}

	// Finding is a problem that needs an operator's attention.
	Finding struct {
		Check  string `json:"check"`          // the name of the check that found the problem
		Text   string `json:"text"`           // a description of the problem
		Advice string `json:"advice"`         // the recommended action
		Node   string `json:"node,omitempty"` // the node that has the problem, if it is one node
		// Certificate reports whether the cause is a certificate that has expired, or will soon.
		Certificate bool `json:"certificate,omitzero"`
	}

	// Minute counts the requests of one minute on the nodes that reported their status. Console requests are
	// not counted. A node loses its counts when it restarts.
	Minute struct {
		Start      time.Time `json:"start"`       // the time at which the minute began
		Requests   int64     `json:"requests"`    // the total number of requests
		Refused    int64     `json:"refused"`     // the number of errors caused by the caller
		Failed     int64     `json:"failed"`      // the number of errors caused by the cluster
		P50Seconds float64   `json:"p50_seconds"` // the median latency, estimated from histogram buckets
		P99Seconds float64   `json:"p99_seconds"` // the 99th percentile of the latency
	}
)

// The reasons of a FailedHandshake.
const (
	HandshakeCertificate = "certificate"
	HandshakeNotTLS      = "not_tls"
	HandshakeProtocol    = "protocol"
	HandshakeClosed      = "closed"
	HandshakeTimeout     = "timeout"
)

// HandshakeReasons explains each reason of a FailedHandshake.
var HandshakeReasons = map[string]string{
	HandshakeCertificate: "the client rejected the node's certificate; check the client's CA file and host name",
	HandshakeNotTLS:      "the client does not use TLS; check that its address begins with https://",
	HandshakeProtocol:    "the client's TLS version, ciphers or certificate are not accepted",
	HandshakeClosed:      "the client hung up; it may not accept the node's certificate",
	HandshakeTimeout:     "the client did not finish in time; check the network's MTU",
}

package wire

import (
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// HealthAnswer reports which requests a node can serve now. If the node can serve all requests, Reason is empty.
type HealthAnswer struct {
	Initialized    bool   `json:"initialized"`
	Sealed         bool   `json:"sealed"`
	Leader         bool   `json:"leader"` // whether this node is the leader
	LeaderName     string `json:"leader_name"`
	CanServeCrypto bool   `json:"can_serve_crypto"`
	CanWrite       bool   `json:"can_write"`
	Reason         string `json:"reason"`
	AppliedIndex   uint64 `json:"applied_index"`
	// LagSeconds is the number of seconds since the node last confirmed that its copy of the cluster's state was
	// current. It is -1 if the node has not confirmed that since it started.
	LagSeconds float64 `json:"lag_seconds"`
	Version    string  `json:"version"`
	Name       string  `json:"name"` // the name of this node
	FIPS       bool    `json:"fips"` // whether FIPS 140-3 mode is on

	Site string `json:"site,omitempty"` // the site of this node
	// CutOff says whether this node has a site, is out of contact with the leader, and serves on its lease.
	CutOff bool `json:"cut_off,omitzero"`
	// ServesForSeconds is the time for which a node that is cut off will still serve.
	ServesForSeconds float64 `json:"serves_for_seconds,omitzero"`

	// Epoch grows with each failover, recovery, or restore into empty nodes. Of two nodes of one cluster, the one with
	// the lower epoch was left behind, even if it still serves. It is absent on an empty node.
	Epoch uint64 `json:"epoch,omitzero"`
	// MissesSite says whether this node or its leader is out of contact with another site, which may have taken over.
	MissesSite bool `json:"misses_site,omitzero"`
	Members    int  `json:"members,omitzero"` // the number of the cluster's members that this node knows
	Voters     int  `json:"voters,omitzero"`  // the number of voters among them
	Votes      bool `json:"votes,omitzero"`   // whether this node is a voter that is fit to vote and to lead

	// UnreachablePeers lists the members to which this node cannot open new connections, including those that are
	// down.
	UnreachablePeers *[]UnreachablePeer `json:"unreachable_peers,omitzero"`

	// ListsNoPeers says that the cluster has several members, but this node's peers setting names only itself.
	ListsNoPeers bool `json:"lists_no_peers,omitzero"`

	// SealedBy is "operator" if this node was sealed on purpose, and "cluster_seal" if all nodes were. It is "damage"
	// if the file that would tell is damaged.
	SealedBy string `json:"sealed_by,omitempty"`
	// WouldNotStart says that the node's configuration or certificate files have become unusable since it started.
	WouldNotStart bool `json:"would_not_start,omitzero"`

	// Warning describes problems that an operator should look into soon, as sentences separated by "; ".
	Warning string `json:"warning,omitempty"`
	// Warnings lists the same problems and any reminders, each with a stable code. It is absent if there are none.
	Warnings *[]NodeWarning `json:"warnings,omitempty"`

	// Level is the cluster's format level and the progress of an upgrade, as far as this node knows.
	Level *kms.LevelAnswer `json:"level,omitempty"`

	// Backup is the state of this node's scheduled backups. It is absent if the node makes none.
	Backup *ceremony.BackupAnswer `json:"backup,omitempty"`
	// HasKeys says whether the cluster has keys, secrets or KMIP objects to back up.
	HasKeys bool `json:"has_keys,omitzero"`

	// AutoUnseal says whether this node would unseal itself after a restart. It is empty if the node has no auto-unseal
	// provider.
	AutoUnseal ceremony.AutoUnseal `json:"auto_unseal,omitempty"`

	// AutoUnsealStopped is true if auto-unseal is failing and is not retried, because that could repeat a wrong PIN.
	AutoUnsealStopped bool `json:"auto_unseal_stopped,omitzero"`

	// The lists are pointers so that HealthAnswer values can be compared with ==.

	// UnsealClusters lists the ids of the clusters that must be up for this node to unseal itself, starting with its
	// own cluster. The list lets two clusters detect that they depend on each other.
	UnsealClusters *[]string `json:"unseal_clusters,omitempty"`
}

// The values of HealthAnswer.SealedBy.
const (
	SealedByOperator    = "operator"
	SealedByClusterSeal = "cluster_seal"
	SealedByDamage      = "damage"
)

// UnreachablePeer is a member to which a node cannot open new connections.
type UnreachablePeer struct {
	Name  string `json:"name"`
	Addr  string `json:"addr"`  // the member's peer address
	Error string `json:"error"` // why the last attempt failed
	// AnsweredBy is the node whose certificate was presented at Addr, if that was another node.
	AnsweredBy string `json:"answered_by,omitempty"`
}

// Supersedes reports whether the cluster has gone on with h's node, and left the other's behind. Either may be nil.
func (h *HealthAnswer) Supersedes(other *HealthAnswer) bool {
	return h != nil && other != nil && other.Epoch != 0 && h.Epoch > other.Epoch && h.clusterID() == other.clusterID()
}

func (h *HealthAnswer) clusterID() string {
	if h.UnsealClusters == nil || len(*h.UnsealClusters) == 0 {
		return ""
	}
	return (*h.UnsealClusters)[0]
}

// SealStatus reports whether a node is sealed and the progress of the current unseal attempt. Before initialization,
// Threshold and Shares are 0. AttemptLabel and ExpiresAt are empty if no attempt is in progress.
type SealStatus struct {
	Initialized  bool       `json:"initialized"`
	Sealed       bool       `json:"sealed"`
	Threshold    int        `json:"threshold"`
	Shares       int        `json:"shares"`
	Progress     int        `json:"progress"`
	AttemptLabel string     `json:"attempt_label,omitempty"` // a 4-character label of the current unseal attempt
	ExpiresAt    *time.Time `json:"expires_at,omitempty"`
	// Expired is the number of key shares that expired before there were enough. Their holders must submit them again.
	Expired int `json:"expired,omitzero"`
	// Opening says that the node needs no more shares and is decrypting its records.
	Opening bool `json:"opening,omitzero"`
}

// InitRequest initializes the cluster's keys. It sets the number of key shares to create (Shares) and the number needed
// to unseal (Threshold).
type InitRequest struct {
	Shares    int `json:"shares"`
	Threshold int `json:"threshold"`
	// Recipients is a list of age or SSH public keys, one for each share. Each share is then returned as an age file
	// encrypted to its recipient.
	Recipients []string            `json:"recipients,omitempty"`
	InitToken  kms.SensitiveString `json:"init_token,omitempty"`
	// Again repeats the initialization and creates new key shares, for when the first response was lost.
	Again bool `json:"again,omitempty"`
}

// InitAnswer carries the key shares and the first access key. They are returned only once.
type InitAnswer struct {
	Shares          []kms.SensitiveString `json:"shares"`
	AccessKeyID     string                `json:"access_key_id"`
	SecretAccessKey kms.SensitiveString   `json:"secret_access_key"`
}

// UnsealRequest submits one key share. If AttemptID is set, it must be the id of the attempt in progress.
type UnsealRequest struct {
	Share     kms.SensitiveString `json:"share"`
	Cluster   bool                `json:"cluster,omitempty"` // whether to relay the share to every sealed member
	AttemptID string              `json:"attempt_id,omitempty"`
}

// UnsealAnswer is the seal status after a share was submitted. Only callers who submit a share learn the attempt's id.
type UnsealAnswer struct {
	SealStatus
	AttemptID string `json:"attempt_id,omitempty"`
	// NotRelayed lists the sealed members that do not get the share of a cluster-wide unseal.
	NotRelayed []UnknownAddress `json:"not_relayed,omitempty"`
}

// UnknownAddress is a member at an address that is not in a node's peers, and at which the node has not seen it
// unsealed. It may be new, it may have moved, or it may be a copy of that member's disk.
type UnknownAddress struct {
	Name     string `json:"name"`
	PeerAddr string `json:"peer_addr"` // the address at which it has responded
	APIAddr  string `json:"api_addr"`  // as the member has stated it; "" if it is unknown
}

// UnsealRecipientsAnswer lists the members to which a node relays the key shares of a cluster-wide unseal.
type UnsealRecipientsAnswer struct {
	Node       string            `json:"node"`       // the name of the node that responds
	Recipients []UnsealRecipient `json:"recipients"` // the other members, whether or not they are sealed
}

// UnsealRecipient is a member that receives relayed key shares if it is sealed.
type UnsealRecipient struct {
	Name string `json:"name"`
	// Addrs lists the peer addresses at which it may receive them: the one in the node's peers, and the one at which
	// the node last saw it unsealed.
	Addrs []string `json:"addrs"`
}

// CancelUnsealRequest names the unseal attempt to cancel.
type CancelUnsealRequest struct {
	Attempt string `json:"-" query:"attempt" is:"required"`
}

// RootAccessKeyRequest carries enough current key shares to reach the threshold.
type RootAccessKeyRequest struct {
	KeyShares []kms.SensitiveString `json:"key_shares"`
	// The ID of the account. The default is the operator account.
	Account string `json:"account,omitempty"`
}

// RootAccessKeyAnswer carries the new access key of the account's root, which replaces all earlier keys. The
// secret is returned only once.
type RootAccessKeyAnswer struct {
	AccessKeyID     string              `json:"access_key_id"`
	SecretAccessKey kms.SensitiveString `json:"secret_access_key"`
}

// ErrorBody is the body of every error response.
type ErrorBody struct {
	Error ErrorDetail `json:"error"`
}

// ErrorDetail describes an error.
type ErrorDetail struct {
	Code      kms.Code `json:"code"`
	Message   string   `json:"message"`
	RequestID string   `json:"request_id"`
	// Reason gives the cause of every 503. For a 429, it is "node_busy" if the node had no capacity left, so that
	// another node may serve the request. Some other errors have a reason that tells them from others of their code.
	Reason string `json:"reason,omitempty"`
}

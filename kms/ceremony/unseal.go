package ceremony

import (
	"time"

	"github.com/lockstep-kms/lockstep/kms/redact"
)

// AutoUnseal says whether a node would unseal itself after a restart.
type AutoUnseal string

// The states of a node that has an auto-unseal provider.
const (
	AutoUnsealWaiting AutoUnseal = "waiting" // the node has not yet heard from a leader and a majority
	AutoUnsealReady   AutoUnseal = "ready"   // the node would unseal itself
	// two clusters unseal each other, so the node can unseal only while the other cluster is up
	AutoUnsealCycle   AutoUnseal = "cycle"
	AutoUnsealFailing AutoUnseal = "failing" // the node's provider is failing
	AutoUnsealMissing AutoUnseal = "no_key"  // the cluster has no key from the node's provider
	// an operator sealed the node or the cluster, so only key shares can unseal it
	AutoUnsealShares AutoUnseal = "shares_only"
)

// AutoUnsealStates lists every AutoUnseal state.
var AutoUnsealStates = []AutoUnseal{AutoUnsealWaiting, AutoUnsealReady, AutoUnsealCycle, AutoUnsealFailing, AutoUnsealMissing, AutoUnsealShares}

type (
	// AddAutoUnsealRequest enables auto-unseal through the provider (a key file, a TPM or a KMS) that is configured on
	// the receiving node. The node creates a key that can unseal the cluster, and has the provider encrypt that key.
	AddAutoUnsealRequest struct {
		// KeyShares is a threshold of the key shares. They are required because, from then on, anyone with access to
		// the provider and a copy of the state can decrypt everything.
		KeyShares []redact.SensitiveString `json:"key_shares" is:"required,KeyShares"`
	}

	// RemoveAutoUnsealRequest removes the key of an auto-unseal provider, so that it no longer unseals the cluster.
	RemoveAutoUnsealRequest struct {
		Name string `json:"name" is:"required,noted,AutoUnsealKey"`
	}

	// AutoUnsealAnswer lists the keys of auto-unseal providers that can unseal the cluster.
	AutoUnsealAnswer struct {
		Keys []AutoUnsealKey `json:"keys"`
	}

	// AutoUnsealKey is a key of an auto-unseal provider (a key file, a TPM or a KMS) that can unseal the cluster.
	AutoUnsealKey struct {
		Name      string    `json:"name"`
		CreatedAt time.Time `json:"created_at"`
		// Void is true if a restore or recovery has invalidated the key. The key must be added again before it can
		// unseal.
		Void bool `json:"void"`
	}
)

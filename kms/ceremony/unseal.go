package ceremony

import (
	"time"

	"github.com/lockstep-kms/lockstep/kms/redact"
)

// AutoUnseal says whether a node would unseal by itself after a restart.
type AutoUnseal string

// The states of a node that has a provider.
const (
	AutoUnsealWaiting AutoUnseal = "waiting"     // it has not heard from a leader and a majority yet
	AutoUnsealReady   AutoUnseal = "ready"       // it would unseal by itself
	AutoUnsealCycle   AutoUnseal = "cycle"       // two clusters unseal each other: it would only while the other one is up
	AutoUnsealFailing AutoUnseal = "failing"     // its provider fails
	AutoUnsealMissing AutoUnseal = "no_key"      // the cluster has no key of its provider
	AutoUnsealShares  AutoUnseal = "shares_only" // an operator has sealed it or the cluster: only key shares unseal it
)

// AutoUnsealStates are all of them.
var AutoUnsealStates = []AutoUnseal{AutoUnsealWaiting, AutoUnsealReady, AutoUnsealCycle, AutoUnsealFailing, AutoUnsealMissing, AutoUnsealShares}

type (
	// AddAutoUnsealRequest has the provider of the node that is asked keep a key that unseals the cluster.
	AddAutoUnsealRequest struct {
		KeyShares []redact.SensitiveString `json:"key_shares" is:"required,KeyShares"` // a threshold of them, since whoever has the provider and a copy of the state can open everything from then on
	}

	// RemoveAutoUnsealRequest takes a key of a provider away.
	RemoveAutoUnsealRequest struct {
		Name string `json:"name" is:"required,noted,AutoUnsealKey"`
	}

	// AutoUnsealAnswer lists the keys of providers that unseal the cluster.
	AutoUnsealAnswer struct {
		Keys []AutoUnsealKey `json:"keys"`
	}

	// AutoUnsealKey is a key of a provider that unseals.
	AutoUnsealKey struct {
		Name      string    `json:"name"`
		CreatedAt time.Time `json:"created_at"`
		Void      bool      `json:"void"` // it unseals nothing until it is added again, since the state was restored or recovered
	}
)

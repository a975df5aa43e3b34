package service

import (
	"github.com/lockstep-kms/lockstep/kms/crypto"
	"github.com/lockstep-kms/lockstep/kms/gate"
	"github.com/lockstep-kms/lockstep/kms/identities"
)

// Deprecated: use package gate.
type (
	Call     = gate.Call
	Cluster  = gate.Cluster
	Config   = gate.Config
	Observer = gate.Observer
	Replica  = gate.Replica
	Result   = gate.Result
	Trail    = gate.Trail
	WaitMode = gate.WaitMode
)

// Deprecated: use package gate.
const (
	WaitAll     = gate.WaitAll
	WaitDefault = gate.WaitDefault
	WaitNone    = gate.WaitNone
)

// Deprecated: use package crypto.
type (
	XKS               = crypto.XKS
	XKSDecryptAnswer  = crypto.XKSDecryptAnswer
	XKSDecryptRequest = crypto.XKSDecryptRequest
	XKSEncryptAnswer  = crypto.XKSEncryptAnswer
	XKSEncryptRequest = crypto.XKSEncryptRequest
	XKSHealth         = crypto.XKSHealth
)

// Deprecated: use package identities.
type (
	First = identities.First
)

// Deprecated: use package identities.
var (
	FirstRecords = identities.FirstRecords
)

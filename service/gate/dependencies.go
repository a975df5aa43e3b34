package gate

import (
	"github.com/lockstep-kms/lockstep/auth/oidc"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/seal/provider"
)

// NodeState is the read-only part of Node, which the handlers of operations may use. See Node for the methods.
type NodeState interface {
	Lease() error
	Clock() int64
	Due(t int64) bool
	Seen(v *fsm.View) fsm.Clock
}

// NodeName returns the name of this node.
func (r *Request) NodeName() string { return r.gate.NodeName }

// Regions returns the regions that are served. The caller must not change the slice.
func (r *Request) Regions() []string { return r.gate.Regions }

// OIDC returns the verifier of web identities, or nil if the node accepts none.
func (r *Request) OIDC() *oidc.Verifier { return r.gate.OIDC }

// LoopbackIssuers reports whether OIDC issuers on loopback addresses may use plain HTTP.
func (r *Request) LoopbackIssuers() bool { return r.gate.LoopbackIssuers }

// Provider returns the provider that unseals this node, or nil if there is none.
func (r *Request) Provider() provider.Provider { return r.gate.Provider }

// ProviderSetting returns the value of the auto_unseal setting, which selects this node's auto-unseal provider.
func (r *Request) ProviderSetting() string { return r.gate.ProviderSetting }

// Collector returns the collector of key shares, or nil if shares are only accepted all at once.
func (r *Request) Collector() Collector { return r.gate.Collector }

// Trail returns this node's audit trail, or nil if the node writes its records to no file.
func (r *Request) Trail() Trail { return r.gate.Trail }

// Watch returns the source of this node's status report.
func (r *Request) Watch() Watch { return r.gate.Watch }

// AcceptsCertificates reports whether this node accepts certificates of trust anchors.
func (r *Request) AcceptsCertificates() bool { return r.gate.ClientCertificates }

// KMIPServer describes this node's door for KMIP.
func (r *Request) KMIPServer() kms.KMIPServer {
	if r.gate.KMIPServer == nil {
		return kms.KMIPServer{}
	}
	return r.gate.KMIPServer()
}

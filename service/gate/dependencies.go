package gate

import (
	"github.com/lockstep-kms/lockstep/auth/oidc"
	"github.com/lockstep-kms/lockstep/fsm"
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

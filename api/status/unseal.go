package status

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// judgeSealed never advises to relay shares while that would undo an operator's seal.
func (r *Report) judgeSealed(n *Reported) {
	anyBy := func(cause string) bool {
		return slices.ContainsFunc(r.Nodes, func(n *Reported) bool {
			return n.Health != nil && n.Health.SealedBy == cause
		})
	}
	switch h := n.Health; {
	case h.SealedBy == wire.SealedByOperator, anyBy(wire.SealedByClusterSeal): // This node may have missed the latter.
		r.Warn(sealedOnPurpose, h.Name)
	case h.SealedBy == wire.SealedByDamage:
		r.Warn(sealedByDamage, h.Name, n.Addr)
	case n.SealStatus == nil: // A Watch hears of a sealed node only from the leader.
		r.Warn(sealedUnasked, h.Name)
	case anyBy(wire.SealedByOperator):
		r.Warn(sealedBesideOther, h.Name, n.Addr)
	case HasWarning(h, wire.WarningRestarting):
		r.Warn(sealedRestarting, h.Name)
	case n.SealStatus.Progress > 0 || n.SealStatus.Expired > 0:
		r.Warn(sealedInPart, h.Name, describeProgress(n.SealStatus))
	default:
		r.Warn(sealed, h.Name)
	}
}

func describeProgress(s *wire.SealStatus) string {
	said := fmt.Sprintf("it has %d of %s", s.Progress, text.Count(s.Threshold, "key share"))
	if s.ExpiresAt != nil {
		said += ", until " + s.ExpiresAt.Format(time.RFC3339)
	}
	if s.Expired > 0 {
		said += "; " + DescribeExpired(s.Expired)
	}
	return said
}

// DescribeExpired says what to do about the key shares that a node has dropped.
func DescribeExpired(shares int) string {
	return text.Count(shares, "earlier share") + " expired, and must be submitted again"
}

// judgeUnseal warns about a node that has an auto-unseal provider but would stay sealed after a restart.
func (r *Report) judgeUnseal(addr string, h *wire.HealthAnswer) {
	switch h.AutoUnseal {
	case ceremony.AutoUnsealFailing:
		if h.AutoUnsealStopped {
			r.Warn(unsealStopped, h.Name)
			return
		}
		r.Warn(unsealFails, h.Name)
	case ceremony.AutoUnsealCycle:
		r.Warn(unsealCycle, h.Name)
	case ceremony.AutoUnsealMissing:
		flag := ""
		if strings.Contains(addr, "://") { // The command acts on the first address only.
			flag = " --addr " + addr
		}
		r.Warn(unsealKey, h.Name, flag)
	}
}

// JudgeUnsealKeys warns about auto-unseal keys that should be removed. These are the keys of nodes that have left the
// cluster, and the TPM keys of nodes that have switched to being unsealed by their peers.
func (r *Report) JudgeUnsealKeys(keys []ceremony.AutoUnsealKey, members []kms.Member) {
	for _, k := range keys {
		switch scheme, node, _ := strings.Cut(k.Name, ":"); {
		case scheme != "tpm" && scheme != "peer":
		case !slices.ContainsFunc(members, func(m kms.Member) bool { return m.Name == node }):
			r.Warn(unsealLeft, k.Name)
		case scheme == "tpm" && slices.ContainsFunc(keys, func(o ceremony.AutoUnsealKey) bool { return o.Name == "peer:"+node }):
			r.Warn(unsealTPM, node, k.Name)
		}
	}
}

// Unsealing describes how many nodes would unseal themselves after a restart. It returns "" if no node has an
// auto-unseal provider.
func (r *Report) Unsealing() string {
	have, ready, asked := 0, 0, 0
	for _, n := range r.Nodes {
		if n.Health == nil {
			continue
		}
		asked++
		if n.Health.AutoUnseal != "" {
			have++
		}
		if n.Health.AutoUnseal == ceremony.AutoUnsealReady {
			ready++
		}
	}
	if have == 0 {
		return ""
	}
	return fmt.Sprintf("ready on %d of %s", ready, text.Count(asked, "node"))
}

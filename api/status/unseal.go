package status

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// judgeUnseal warns about a node that has an auto-unseal provider but would stay sealed after a restart.
func (r *Report) judgeUnseal(addr string, h *wire.HealthAnswer) {
	switch h.AutoUnseal {
	case ceremony.AutoUnsealFailing:
		if h.AutoUnsealStopped {
			r.Warn("unseal_stopped", "%s cannot unseal automatically: a login to its HSM failed, and is not retried",
				h.Name)
			return
		}
		r.Warn("unseal_fails", "%s cannot unseal automatically: its provider is failing", h.Name)
	case ceremony.AutoUnsealCycle:
		r.Warn("unseal_cycle", "%s is unsealed by another cluster, which is in turn unsealed by this one: if both go "+
			"down, both stay sealed", h.Name)
	case ceremony.AutoUnsealMissing:
		r.Warn("unseal_key", "%s cannot unseal automatically: the cluster has no key for its provider", h.Name)
		if strings.Contains(addr, "://") { // The command acts on the first address only.
			f := &r.Findings[len(r.Findings)-1]
			f.Advice = strings.TrimSuffix(f.Advice, "'") + " --addr " + addr + "'"
		}
	}
}

// JudgeUnsealKeys warns about auto-unseal keys that should be removed. These are the keys of nodes that have left the
// cluster, and the TPM keys of nodes that have switched to being unsealed by their peers.
func (r *Report) JudgeUnsealKeys(keys []ceremony.AutoUnsealKey, members []kms.Member) {
	for _, k := range keys {
		switch scheme, node, _ := strings.Cut(k.Name, ":"); {
		case scheme != "tpm" && scheme != "peer":
		case !slices.ContainsFunc(members, func(m kms.Member) bool { return m.Name == node }):
			r.Warn("unseal_left", "the auto-unseal key %s belongs to a node that is not a member", k.Name)
		case scheme == "tpm" && slices.ContainsFunc(keys, func(o ceremony.AutoUnsealKey) bool { return o.Name == "peer:"+node }):
			r.Warn("unseal_left", "%s uses peer unseal, but the auto-unseal key %s can decrypt its disk "+
				"without a peer", node, k.Name)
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

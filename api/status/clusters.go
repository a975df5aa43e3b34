package status

import (
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/api/wire"
)

// DescribeClusters returns "" unless the nodes belong to more than one cluster. A node may be nil.
func DescribeClusters(nodes []*wire.HealthAnswer) string {
	names := map[string][]string{}
	for _, h := range nodes {
		if h != nil && h.UnsealClusters != nil && len(*h.UnsealClusters) > 0 {
			id := (*h.UnsealClusters)[0]
			names[id] = append(names[id], h.Name)
		}
	}
	if len(names) < 2 {
		return ""
	}

	var groups []string
	for _, group := range names {
		slices.Sort(group)
		groups = append(groups, strings.Join(group, ", "))
	}
	slices.Sort(groups)
	return "the nodes belong to separate clusters with different keys (" + strings.Join(groups, " versus ") + ")"
}

func (r *Report) judgeClusters() {
	var nodes []*wire.HealthAnswer
	for _, n := range r.Nodes {
		nodes = append(nodes, n.Health)
	}

	if text := DescribeClusters(nodes); text != "" {
		r.Warn(twoClusters, text)
	}
}

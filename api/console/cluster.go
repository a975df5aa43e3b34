package console

import (
	"github.com/lockstep-kms/lockstep/kms"
)

func showCluster(v *visit) error {
	if _, err := v.loadPart("Status", kms.OpGetClusterStatus, &kms.Empty{}); err != nil {
		return err
	}
	s := partResponse[kms.ClusterStatusAnswer](v, "Status")
	keys, healthy := 0, 0
	for _, n := range s.Keys {
		keys += n
	}
	for _, n := range s.Nodes {
		if n.Member.Healthy && !n.Member.Sealed {
			healthy++
		}
	}
	v.Data["Keys"], v.Data["Healthy"], v.Data["Charts"] = keys, healthy, hourCharts(s.Minutes)
	return nil
}

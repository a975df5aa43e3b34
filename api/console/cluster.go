package console

import (
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

func showCluster(v *visit) error {
	if _, err := v.loadPart("Status", kms.OpGetClusterStatus, &kms.Empty{}); err != nil {
		return err
	}
	s := partResponse[kms.ClusterStatusAnswer](v, "Status")
	if v.door.Dev && s.Backup == nil { // Nobody expects backups of a throwaway cluster.
		s.Findings = slices.DeleteFunc(s.Findings, func(f kms.Finding) bool { return f.Check == "backup_none" })
	}
	addFailingCallers(v, s)
	isMeasuring := func(gap string) bool { return s.UncheckedTopics[gap] == status.TopicGrowth }
	v.Data["Measuring"] = slices.ContainsFunc(s.Unchecked, isMeasuring)
	s.Unchecked = slices.DeleteFunc(s.Unchecked, isMeasuring)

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
	v.Data["Seal"] = v.door.Node.SealStatus()
	return nil
}

func showBackups(v *visit) error {
	if _, err := v.loadPart("Status", kms.OpGetClusterStatus, &kms.Empty{}); err != nil {
		return err
	}
	v.Data["Findings"] = slices.DeleteFunc(partResponse[kms.ClusterStatusAnswer](v, "Status").Findings,
		func(f kms.Finding) bool { return !strings.HasPrefix(f.Check, "backup") })
	v.loadPart("Copies", kms.OpDestructionStatus, &ceremony.DestructionStatusRequest{})
	return nil
}

func showOpenItems(v *visit) error {
	q := &ceremony.ListOpenItemsRequest{Marker: v.Field("marker")}
	_, err := v.loadPart("Items", kms.OpListOpenItems, q)
	return err
}

func showApprovals(v *visit) error {
	_, err := v.loadPart("Approvals", kms.OpListApprovals, &ceremony.ListApprovalsRequest{Marker: v.Field("marker")})
	return err
}

// newShare is one key share of a pending rekey.
type newShare struct {
	Number int
	Holder string // the recipient to which the share is encrypted, if any
	Proven bool
}

func showShares(v *visit) error {
	if _, err := v.loadPart("Rekey", kms.OpRekeyStatus, &kms.Empty{}); err != nil {
		return err
	}
	if p := partResponse[ceremony.RekeyStatusAnswer](v, "Rekey").Pending; p != nil {
		shares := make([]newShare, p.Shares)
		for i := range shares {
			shares[i] = newShare{Number: i + 1, Proven: slices.Contains(p.Proven, i+1)}
			if i < len(p.Recipients) {
				shares[i].Holder = p.Recipients[i]
			}
		}
		v.Data["NewShares"] = shares
	}
	return nil
}

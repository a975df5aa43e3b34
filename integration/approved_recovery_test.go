package integration

import (
	"path/filepath"
	"testing"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func (w *takenOver) enableApprovals(cl *client.Client) {
	q := servicetest.EnableApprovalsRequest()
	for _, share := range w.c.Shares {
		q.KeyShares = append(q.KeyShares, kms.SensitiveString(share))
	}
	_, err := cl.EnableApprovals(background(w.t), q)
	check(w.t, err)
}

func TestRejoinEnablesApprovalsBeforeItGivesUp(t *testing.T) {
	t.Parallel()
	w := startTakenOver(t, func(w *takenOver) { w.enableApprovals(w.a[1].Client()) })
	w.a[1].Start()
	giveUp := rejoinA + " --give-up " + w.a[0].Name + " --give-up " + w.a[2].Name
	w.says(giveUp+" --dry-run", w.c.Shares, "approvals of the cluster")
	w.mustRefuse(giveUp+" --yes", w.c.Shares, "approval_required")
	w.wantUnmerged(w.a...)
}

func TestGivingUpAndRollingBackNeedApproval(t *testing.T) {
	t.Parallel()
	w := startTakenOver(t)
	shares, cl := w.c.Shares, w.b.Client()
	backup := filepath.Join(t.TempDir(), "before.backup")
	w.mustRun("lockstep operator snapshot save "+backup, nil)
	w.enableApprovals(cl)
	approve := func() {
		pending, err := cl.ListApprovals(background(t), &ceremony.ListApprovalsRequest{})
		check(t, err)
		t.Logf("%s", pending.Statement(true))
		for _, name := range []string{"a", "b"} {
			_, err = cl.ApproveRequests(background(t), servicetest.SignApprovals(pending, name, true))
			check(t, err)
		}
	}

	w.a[1].Start()
	giveUp := rejoinA + " --yes --give-up " + w.a[0].Name
	both := giveUp + " --give-up " + w.a[2].Name
	w.says(both+" --dry-run", shares, "WOULD GIVE UP")
	w.mustRefuse(both, shares, "approval_required")
	approve()
	w.mustRefuse(giveUp, shares, "approval_required")
	if w.wantUnmerged(w.a...); w.decryptLate(w.b) == nil {
		t.Fatal("a refused rejoin has merged a key")
	}
	w.says(both, shares, "GIVEN UP")
	w.says(both, shares, "GIVEN UP") // Nothing more is lost.
	w.wantUnmerged()
	check(t, w.decryptLate(w.b))

	restore := "lockstep operator snapshot restore --wait-timeout 1s --yes " + backup
	w.says(restore+" --drill", shares, "approvals are off")
	w.says(restore+" --collect", shares[:2], "2 of 3")
	w.mustRefuse(restore+" --collect", shares[2:3], "approval_required")
	approve()
	w.says(restore+" --collect", shares[2:3], "restored")
	w.mustRun("lockstep operator unseal --addr "+w.b.APIAddr, shares[:3])
	w.b.WaitServing()
	w.mustRefuse(restore, shares, "approval_required")
	w.mustRun("lockstep operator rekey --shares 2 --threshold 2", shares) // No upload is left to block it.
}

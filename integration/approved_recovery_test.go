package integration

import (
	"path/filepath"
	"regexp"
	"testing"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func enableApprovals(t *testing.T, cl *client.Client, shares []string) {
	q := servicetest.EnableApprovalsRequest()
	for _, share := range shares {
		q.KeyShares = append(q.KeyShares, kms.SensitiveString(share))
	}
	_, err := cl.EnableApprovals(background(t), q)
	check(t, err)
}

func TestRejoinEnablesApprovalsBeforeItGivesUp(t *testing.T) {
	t.Parallel()
	w := startTakenOver(t, func(w *takenOver) { enableApprovals(t, w.a[1].Client(), w.c.Shares) })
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
	enableApprovals(t, cl, shares)
	// The wording of an effect is a stored format, because a request is found by its hash.
	approve := func(effect string) {
		pending, err := cl.ListApprovals(background(t), &ceremony.ListApprovalsRequest{})
		check(t, err)
		if statement := pending.Statement(true); !regexp.MustCompile("\nEffect: " + effect + "\n").Match(statement) {
			t.Errorf("no effect matches %q:\n%s", effect, statement)
		}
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
	approve(`Give up all of former state \S+: node node-0`)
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
	approve(`Roll the cluster back to [\d-]{10}T[\d:]{8}Z \(index \d+\.\d+\), undo all later revocations, ` +
		`and destroy all later data after 30 days unless it is merged: backup [0-9a-f]{64}`)
	w.says(restore+" --collect", shares[2:3], "restored")
	w.mustRun("lockstep operator unseal --addr "+w.b.APIAddr, shares[:3])
	w.b.WaitServing()
	w.mustRefuse(restore, shares, "approval_required")
	w.mustRun("lockstep operator rekey --shares 2 --threshold 2", shares) // No upload is left to block it.
}

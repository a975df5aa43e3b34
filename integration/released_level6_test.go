package integration

import (
	"context"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

// From release 6 on, the archives also hold a discarded keyring and a rejected deletion.

// keepDiscard replaces the key shares, and waits until the old keyring is gone. That ends all sessions, so it precedes
// the world. The records of keepRejoin are those that it re-encrypts.
func keepDiscard(t *testing.T, c *testcluster.Cluster) {
	var made struct{ Shares []string }
	o := operator{t: t, c: c}
	o.must(&made, "operator", "rekey", "--shares", "5", "--threshold", "3")
	c.Shares = made.Shares
	o.must(nil, "operator", "rekey", "finish", "--discard-old-keyring")

	c.Eventually(time.Minute, "the old keyring is discarded", func(ctx context.Context) error {
		if s, err := c.Client().RekeyStatus(ctx); err != nil || s.Discard == nil || !s.Discard.Done {
			return notYet("%+v, %v", s, err)
		}
		return nil
	})
}

// keepRejection schedules the deletion of a key, which an approver rejects.
func keepRejection(t *testing.T, root *client.Client) {
	key := createKey(t, root, "rejected")
	_, err := root.ScheduleKeyDeletion(background(t), &kms.ScheduleKeyDeletionRequest{KeyID: key})
	check(t, err)

	_, err = root.RejectRequests(background(t), st.SignApprovals(deletionOfRejected(t, root), "c", false))
	check(t, err)
}

// finishRejection checks that the rejection of keepRejection still binds, and cancels the deletion.
func finishRejection(t *testing.T, root *client.Client) {
	held := deletionOfRejected(t, root)
	if got := held.Requests[0]; got.RejectedBy != "c" || got.ScheduledBy == "" {
		t.Errorf("got %+v, want a deletion with its requester, rejected by c", got)
	}
	_, err := root.ApproveRequests(background(t), st.SignApprovals(held, "a", true))
	mustCode(t, err, kms.CodeInvalidState)

	key := uuidPattern.FindString(held.Requests[0].Effects[0])
	_, err = root.CancelKeyDeletion(background(t), &kms.KeyRequest{KeyID: key})
	check(t, err)
}

var uuidPattern = regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f-]{27}`)

// deletionOfRejected lists only the held deletion of the key that keepRejection made.
func deletionOfRejected(t *testing.T, root *client.Client) *ceremony.ApprovalsAnswer {
	t.Helper()
	all := listApprovals(t, root)
	all.Requests = slices.DeleteFunc(all.Requests, func(p ceremony.PendingApproval) bool {
		return p.Description != "rejected"
	})
	if len(all.Requests) != 1 {
		t.Fatalf("got the held deletions %+v, want one", all.Requests)
	}
	return all
}

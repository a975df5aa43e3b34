package integration

import (
	"context"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

// From release 5 on, the archives also hold unfinished work of the operators, which a later release must complete.

// keepRejoin takes three nodes through a failover and a rejoin, and then removes all but the first. That node is left
// stopped, with its former state, a merged key, and the open item of the returned credential.
func keepRejoin(t *testing.T, c *testcluster.Cluster) (lost *kms.AccessKeyAnswer) {
	o := operator{t: t, c: c}
	first, survivor := c.Nodes[0], c.Nodes[2]
	o.must(nil, "user", "create", "shop", "--wait", "all")
	waitAnchored(c, survivor, c.Nodes...)
	check(t, survivor.Stop())
	o.must(nil, "key", "create", "--alias", "merged")
	o.must(&lost, "access-key", "create", "shop")
	c.Stop()

	survivor.Start()
	r := &rekeying{t: t, c: c}
	r.awaitReason("sealed", survivor)
	o.must(nil, "operator", "failover", "--yes")
	c.Unseal()
	for _, n := range c.Nodes[:2] {
		n.Start()
		r.awaitReason("quarantined", n)
	}
	o.must(nil, "operator", "rejoin", "--yes")
	c.Unseal()
	for _, args := range [][]string{{"promote", first.Name}, {"transfer-leader", first.Name},
		{"remove", c.Nodes[1].Name, "--yes"}, {"remove", survivor.Name, "--yes"}} {
		c.Eventually(time.Minute, args[0], func(context.Context) error {
			if problem, err := o.run(nil, append([]string{"operator"}, args...)...); err != nil {
				return notYet("%s", problem)
			}
			return nil
		})
	}
	// The leases of removed nodes end only as the cluster sees time pass. Until then, each start delays wait=all.
	// This runs only when archives are made, on a released binary whose clock cannot be driven.
	time.Sleep(3 * time.Minute)
	o.must(nil, "key", "enable", "alias/merged", "--wait", "all")
	c.Stop()
	c.Nodes = c.Nodes[:1]
	return lost
}

// finishRejoin uses the key that keepRejoin merged, and accepts its open item.
func finishRejoin(t *testing.T, c *testcluster.Cluster, lost *kms.AccessKeyAnswer) {
	check(t, roundTrip(background(t), "alias/merged", c.Client(), c.Client()))
	shop := c.NewClient(lost.AccessKey.AccessKeyID, string(lost.SecretAccessKey), c.Nodes[0])
	_, err := shop.GetCallerIdentity(background(t))
	mustCode(t, err, kms.CodeUnauthenticated)
	operator{t: t, c: c}.must(nil, "operator", "open-item", "accept", "--all", "--yes")
	_, err = shop.GetCallerIdentity(background(t))
	check(t, err)
}

// readFormerState decrypts the state that the node set aside when it rejoined.
func readFormerState(t *testing.T, c *testcluster.Cluster, shares []string) {
	status, err := c.Client().DestructionStatus(background(t), &ceremony.DestructionStatusRequest{})
	check(t, err)
	if len(status.Nodes) == 0 || len(status.Nodes[0].FormerStates) != 1 {
		t.Fatalf("the node has no former state: %+v", status)
	}
	then := *c
	then.Shares = shares
	operator{t: t, c: &then}.must(nil, "operator", "snapshot", "merge", "--dry-run",
		status.Nodes[0].FormerStates[0].Path)
}

// keptSignatures lists the secrets whose destruction was requested, and the approvers who have signed.
var keptSignatures = map[string][]string{"kv/approved": {"a", "b"}, "kv/half-approved": {"a"}}

// keepApprovals turns approvals on, approves the held deletions, and files the requests of keptSignatures.
func keepApprovals(t *testing.T, c *testcluster.Cluster) {
	root := c.Client()
	enableApprovals(t, root, c.Shares)
	for _, held := range listApprovals(t, root).Requests {
		signRequest(t, root, held.ID, "a", "b")
	}
	for name, approvers := range keptSignatures {
		_, err := root.PutSecret(background(t), st.PutSecretRequest(name, "", 1))
		check(t, err)
		err = root.DestroySecret(background(t), &kms.SecretRequest{Name: name})
		signRequest(t, root, st.ApprovalID(t, err), approvers...)
	}
}

// finishApprovals checks that the signatures of keepApprovals still count, and turns approvals off.
func finishApprovals(t *testing.T, c *testcluster.Cluster) {
	root := c.Client()
	check(t, root.DestroySecret(background(t), &kms.SecretRequest{Name: "kv/approved"}))
	destroyWithApproval(t, root, "kv/half-approved", "b")
	held := listApprovals(t, root).Requests
	if len(held) != 2 || held[0].State != "approved" || held[1].State != "approved" {
		t.Errorf("want the approved deletions of a key and a KMIP object, got %+v", held)
	}
	operator{t: t, c: c}.must(nil, "approval", "disable", "--yes")
}

// destroyWithApproval checks that destroying a secret is refused until the approvers have signed.
func destroyWithApproval(t *testing.T, root *client.Client, name string, approvers ...string) {
	t.Helper()
	secret := &kms.SecretRequest{Name: name}
	signRequest(t, root, st.ApprovalID(t, root.DestroySecret(background(t), secret)), approvers...)
	check(t, root.DestroySecret(background(t), secret))
}

func listApprovals(t *testing.T, root *client.Client) *ceremony.ApprovalsAnswer {
	t.Helper()
	all, err := root.ListApprovals(background(t), &ceremony.ListApprovalsRequest{})
	check(t, err)
	return all
}

func signRequest(t *testing.T, root *client.Client, id string, approvers ...string) {
	t.Helper()
	request, err := root.DescribeApproval(background(t), &ceremony.DescribeApprovalRequest{ID: id})
	check(t, err)
	for _, name := range approvers {
		_, err := root.ApproveRequests(background(t), st.SignApprovals(request, name, true))
		check(t, err)
	}
}

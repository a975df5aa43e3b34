package service_test

import (
	"fmt"
	"testing"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// overtakenBy returns a new node. The function rival runs between that node's first decision and its proposal.
func overtakenBy(w *servicetest.World, rival func()) *servicetest.Node {
	n := w.Cluster.Node(servicetest.Options{})
	n.SetFaults(servicetest.BeforeFirstProposal(rival))
	return n
}

func TestConcurrentMountsDoNotNest(t *testing.T) {
	for first, second := range map[string]string{"team": "team/app", "team/app": "team"} {
		w, do := servicetest.AliceWorld(t, servicetest.Options{})
		n := overtakenBy(w, func() {
			do.Must(t, kms.OpCreateMount, &kms.CreateMountRequest{Path: first, Type: kms.MountKV})
		})
		_, err := n.Do(w.Alice, kms.OpCreateMount, &kms.CreateMountRequest{Path: second, Type: kms.MountKV})
		servicetest.Want(t, second+" after "+first, err, kms.CodeAlreadyExists)
	}
}

func TestMountStaysForASecretThatIsCreatedMeanwhile(t *testing.T) {
	w, do := servicetest.AliceWorld(t, servicetest.Options{})
	do.Must(t, kms.OpCreateMount, &kms.CreateMountRequest{Path: "team", Type: kms.MountKV})
	n := overtakenBy(w, func() { do.Must(t, kms.OpPutSecret, servicetest.PutSecretRequest("team/a", "", 1)) })
	_, err := n.Do(w.Alice, kms.OpDeleteMount, &kms.MountRequest{Path: "team"})
	servicetest.Want(t, "deleting the mount", err, kms.CodeInvalidState)
}

func TestConcurrentRevocationsInOneListBothHold(t *testing.T) {
	w, _ := servicetest.AliceWorld(t, servicetest.Options{})
	var tokens []string
	for i := 0; len(tokens) < 2; i++ {
		id := fmt.Sprint("ASIA", i)
		if auth.RevocationList(id) != 0 {
			continue
		}
		now := w.Cluster.Now()
		token, err := w.Catalog.View().SealSession(&auth.Session{Schema: 1, AccessKeyID: id, Secret: []byte("s"),
			Account: servicetest.AliceID, OfKey: w.Alice.AccessKeyID, Issued: now, Expires: now + 3600_000})
		servicetest.Want(t, "sealing", err, "")
		tokens = append(tokens, token)
	}
	call := func(n *servicetest.Node, token string, op *kms.Operation, want kms.Code) {
		_, err := servicetest.DoWithProof(n, servicetest.Bearer(token), op, &kms.Empty{})
		servicetest.Want(t, op.Name, err, want)
	}
	// The rival lags, so it writes the lower revision, and only a guard keeps the other node from overwriting it.
	lagging := w.LaggingNode(t)
	w.CreateKey(w.Bob)
	n := overtakenBy(w, func() { call(lagging, tokens[0], kms.OpRevokeOwnSession, "") })
	call(n, tokens[1], kms.OpRevokeOwnSession, "")
	for _, token := range tokens {
		call(n, token, kms.OpGetCallerIdentity, kms.CodeUnauthenticated)
	}
}

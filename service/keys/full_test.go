package keys_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/keys/schedule"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestFullAccountDoesNotHoldUpTheScheduler(t *testing.T) {
	w, do := servicetest.AliceWorld(t, servicetest.Options{})
	for range 3 {
		do.Must(t, kms.OpEnableKeyRotation, &kms.EnableKeyRotationRequest{KeyID: w.CreateKey(w.Alice)})
	}
	w.Advance(366 * servicetest.Day)
	do.Must(t, kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: w.CreateKey(w.Alice)})
	w.Advance(31 * servicetest.Day)
	var log bytes.Buffer
	full := w.Cluster.Node(servicetest.Options{Limits: gate.Limits{MaxKeyBytes: 1},
		Logger: slog.New(slog.NewTextHandler(&log, nil))})
	servicetest.Want(t, "the rotations", schedule.RunDue(t.Context(), full.Gate), kms.CodeLimitExceeded)
	if tried := strings.Count(log.String(), "will be retried"); tried != 1 || len(w.Keys(t, w.Alice)) != 3 {
		t.Errorf("want one failed rotation and the deletion:\n%s", &log)
	}
}

func TestDryRunsInAFullAccount(t *testing.T) {
	w, _ := servicetest.AliceWorld(t, servicetest.Options{Limits: gate.Limits{MaxKeyBytes: 1}})
	grant := servicetest.GrantRequest(w.CreateKey(w.Alice))
	grant.DryRun = true
	_, err := w.Do(w.Alice, kms.OpCreateGrant, grant)
	servicetest.Want(t, "a grant", err, kms.CodeLimitExceeded)
	_, err = w.Do(w.Alice, kms.OpEncrypt,
		&kms.EncryptRequest{KeyID: "alias/aws/s3", Plaintext: []byte("p"), DryRun: true})
	servicetest.Want(t, "a managed key", err, kms.CodeLimitExceeded)
}

func TestDefaultLimitLeavesRoomAfterAnUpgrade(t *testing.T) {
	const room = 8 // versions of 512 bytes
	options := servicetest.Options{Limits: gate.Limits{MaxKeyBytes: room * 512, ExemptOldKeys: true}}
	w := servicetest.NewWorldAt(t, fsm.FirstLevel, options)
	do := w.As(w.Alice)
	describe := func(n *servicetest.Node, key string, size int) error {
		_, err := n.Do(w.Alice, kms.OpUpdateKeyDescription,
			&kms.UpdateKeyDescriptionRequest{KeyID: key, Description: strings.Repeat("x", size)})
		return err
	}
	unlimited := w.Cluster.Node(servicetest.Options{})
	var key string
	for range 3 {
		key = w.CreateKey(w.Alice)
		servicetest.Want(t, "a description before level 4", describe(unlimited, key, 6000), "")
		do.Must(t, kms.OpCreateGrant, servicetest.GrantRequest(key))
		do.Must(t, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/of-" + key, TargetKeyID: key})
		do.Must(t, kms.OpEnableKeyRotation, &kms.EnableKeyRotationRequest{KeyID: key})
	}
	w.Advance(servicetest.Day)
	w.TakeLevel()
	w.Advance(366 * servicetest.Day)
	servicetest.Want(t, "three scheduled rotations", schedule.RunDue(t.Context(), w.Gate), "")

	servicetest.Want(t, "a longer description of an old key", describe(w.Node, key, 7000), kms.CodeLimitExceeded)
	policy := `{"Version":"2012-10-17","Statement":{"Sid":"` + strings.Repeat("x", 5000) +
		`","Effect":"Allow","Principal":"*","Action":"kms:*","Resource":"*"}}`
	_, err := w.Do(w.Alice, kms.OpPutKeyPolicy,
		&kms.PutKeyPolicyRequest{KeyID: key, PolicyName: "default", Policy: kms.PolicyDocument(policy)})
	servicetest.Want(t, "a long policy of an old key", err, kms.CodeLimitExceeded)

	rotate := func(n *servicetest.Node) error {
		_, err := n.Do(w.Alice, kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: key})
		return err
	}
	explicit := w.Cluster.Node(servicetest.Options{Limits: gate.Limits{MaxKeyBytes: room * 512}})
	servicetest.Want(t, "an explicit limit", rotate(explicit), kms.CodeLimitExceeded)
	nodes := []*servicetest.Node{w.Node, w.Cluster.Node(options)}
	for i := range room - 3 {
		servicetest.Want(t, "a rotation within the room", rotate(nodes[i%2]), "")
	}
	for _, n := range append(nodes, w.Cluster.Node(options)) { // A restart gives no new room.
		servicetest.Want(t, "a rotation beyond the room", rotate(n), kms.CodeLimitExceeded)
	}

	var advised int64
	_, advice, _ := strings.Cut(rotate(w.Node).Error(), " above ")
	if _, err := fmt.Sscanf(advice, "%d,", &advised); err != nil {
		t.Fatalf("the refusal advises no value: %v", rotate(w.Node))
	}
	raised := w.Cluster.Node(servicetest.Options{Limits: gate.Limits{MaxKeyBytes: advised + 1}})
	servicetest.Want(t, "a rotation after following the advice", rotate(raised), "")
}

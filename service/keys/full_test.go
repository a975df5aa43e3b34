package keys_test

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/keys/schedule"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestFullAccountDoesNotHoldUpTheScheduler(t *testing.T) {
	w, do := servicetest.NewestWorld(t, servicetest.Options{})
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
	w, _ := servicetest.NewestWorld(t, servicetest.Options{Limits: gate.Limits{MaxKeyBytes: 1}})
	grant := servicetest.GrantRequest(w.CreateKey(w.Alice))
	grant.DryRun = true
	_, err := w.Do(w.Alice, kms.OpCreateGrant, grant)
	servicetest.Want(t, "a grant", err, kms.CodeLimitExceeded)
	_, err = w.Do(w.Alice, kms.OpEncrypt,
		&kms.EncryptRequest{KeyID: "alias/aws/s3", Plaintext: []byte("p"), DryRun: true})
	servicetest.Want(t, "a managed key", err, kms.CodeLimitExceeded)
}

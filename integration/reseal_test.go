package integration

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// TestOldKeysGo replaces a cluster's keys and stops the leader while records are being re-encrypted. A week later the
// old keys are gone and all data still decrypts.
func TestOldKeysGo(t *testing.T) {
	t.Parallel()
	s := startScheduled(t, nil)
	ctx, cl := background(t), s.Client()
	var key string
	for range 100 {
		key = createKey(t, cl, "before")
	}
	e, err := cl.Encrypt(ctx, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("before")})
	check(t, err)
	made, err := cl.Rekey(ctx, &ceremony.RekeyRequest{Shares: 5, Threshold: 3, KeyShares: secrets(s.Shares[:3])})
	check(t, err)
	_, err = cl.RekeyFinish(ctx, &ceremony.KeySharesRequest{KeyShares: made.Shares[:3]})
	check(t, err)
	s.Shares = nil
	for _, share := range made.Shares {
		s.Shares = append(s.Shares, string(share))
	}
	leader := s.Leader()
	check(t, leader.Stop())
	s.Eventually(time.Minute, "every record to be sealed anew", func(ctx context.Context) error {
		status, err := s.Leader().Client().RekeyStatus(ctx)
		if err == nil && status.OldKeys != nil && status.OldKeys.Records > 0 {
			err = fmt.Errorf("%d of %d records are left", status.OldKeys.Records, status.OldKeys.Of)
		}
		return err
	})
	leader.Start()
	s.Unseal()
	for _, n := range s.Nodes {
		n.WaitServing()
	}
	s.passed.Add(int64(8 * wholeDay))
	s.Eventually(time.Minute, "the old keys to go", func(ctx context.Context) error {
		status, err := s.Leader().Client().RekeyStatus(ctx)
		if err == nil && status.OldKeys != nil {
			err = fmt.Errorf("they stay until %v", status.OldKeys.Until)
		}
		if n := s.recorded("OldKeysRetired"); err == nil && n != 1 {
			err = fmt.Errorf("the audit trail tells %d times that they are gone", n)
		}
		return err
	})
	for _, n := range s.Nodes {
		n.WaitServing() // The clock jump has ended the node's lease.
		answer, err := n.Client().Decrypt(background(t), &kms.DecryptRequest{CiphertextBlob: e.CiphertextBlob})
		if err != nil || string(answer.Plaintext) != "before" {
			t.Errorf("%s: %v", n.Name, err)
		}
	}
}

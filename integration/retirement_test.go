package integration

import (
	"context"
	"errors"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
)

func TestRetirementNamesASiteThatIsCutOff(t *testing.T) {
	t.Parallel()
	r := startSites(t, "aB", testcluster.Options{})
	near, far := r.c.Nodes[0], r.c.Nodes[1]
	r.says("operator site bound b 3d", true)
	r.says("setting put site_away_after 1s", true)
	key := createKey(t, near.Client(), "both have it")
	r.says("key enable "+key+" --wait all", true)

	r.c.Net.Cut(near, far)
	cut := time.Now()
	r.says("key rotate "+key, true)
	r.c.Eventually(time.Minute, "no version waits", func(ctx context.Context) error {
		a, err := near.Client().DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: key})
		if err == nil && a.Key.CurrentKeyVersion != 2 {
			return errors.New("version 2 waits")
		}
		return err
	})

	retire := "key rotation retire " + key + " --before "
	const absent = "out of contact: "
	r.says(retire+"2", false, absent+far.Name+".", "pass --yes")
	r.says(retire+"2 --yes -o json", true, absent+far.Name+".")
	said := r.says(retire+"2 --yes", true, absent+far.Name+".", retire+"VERSION")
	date := regexp.MustCompile(`(\S+)\s+at\s+the\s+latest`).FindStringSubmatch(said)
	until, err := time.Parse(time.RFC3339, date[1])
	check(t, err)
	if lease := until.Sub(cut); lease < 72*time.Hour-time.Minute || lease > 73*time.Hour {
		t.Errorf("got a lease of %s, want the site's bound", lease)
	}

	stale, err := far.Client().Encrypt(background(t), &kms.EncryptRequest{KeyID: key, Plaintext: []byte("x")})
	check(t, err)
	r.c.Net.Heal()
	r.says("key enable "+key+" --wait all", true)
	_, err = near.Client().Decrypt(background(t), &kms.DecryptRequest{CiphertextBlob: stale.CiphertextBlob})
	if kms.CodeOf(err) != kms.CodeKeyDisabled {
		t.Fatalf("got %v for the site's ciphertext, want it refused", err)
	}
	r.says("key rotation list "+key, true, "REFUSED")

	// The rest follows the warning's advice.
	r.says(retire+"1", true)
	moved, err := near.Client().ReEncrypt(background(t),
		&kms.ReEncryptRequest{KeyID: key, CiphertextBlob: stale.CiphertextBlob})
	check(t, err)
	r.c.Eventually(time.Minute, "the warning ends", func(context.Context) error {
		if said := r.says(retire+"2 --yes", true); strings.Contains(said, "Warning") {
			return errors.New(said)
		}
		return nil
	})
	_, err = far.Client().Decrypt(background(t), &kms.DecryptRequest{CiphertextBlob: moved.CiphertextBlob})
	check(t, err)
}

func TestVersionUsageIsUnknownWhileARemovedNodeServes(t *testing.T) {
	t.Parallel()
	r := startSites(t, "aB", testcluster.Options{})
	near, far := r.c.Nodes[0], r.c.Nodes[1]
	r.says("operator site bound b 3d", true)
	key := createKey(t, near.Client(), "both have it")
	old, err := near.Client().Encrypt(background(t), &kms.EncryptRequest{KeyID: key, Plaintext: []byte("x")})
	check(t, err)
	r.says("key rotate "+key+" --wait all", true)

	r.c.Net.Cut(near, far)
	r.says("operator remove "+far.Name+" --yes", true)
	used := time.Now()
	_, err = far.Client().Decrypt(background(t), &kms.DecryptRequest{CiphertextBlob: old.CiphertextBlob})
	check(t, err)

	// Dates have whole seconds, so the call is repeated until they can tell.
	r.c.Eventually(20*time.Second, "uses are known only after the decryption", func(ctx context.Context) error {
		a, err := near.Client().GetKeyLastUsage(ctx, &kms.KeyRequest{KeyID: key})
		if err == nil && !a.VersionUsage.KnownSince.After(used) {
			return errors.New("known since " + a.VersionUsage.KnownSince.String())
		}
		return err
	})
	r.says("key rotation list "+key, true, "out of contact: "+far.Name+" (former member).")
}

package keys_test

import (
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// The node that is asked puts its own answer first, so asking each node covers both orders.
func TestVersionUsageIsTheLatestOfAllNodes(t *testing.T) {
	clock := servicetest.NewClock() // Nodes date a use by their own clocks.
	w, alice := servicetest.NewestWorld(t, servicetest.Options{Now: clock.Now})
	second := w.Cluster.Node(servicetest.Options{Now: clock.Now})
	key := alice.NewKey(t, &kms.CreateKeyRequest{}).KeyID
	ciphertext := alice.Encrypt(t, key)
	alice.Must(t, kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: key})
	early := w.NewUser(t, "early", servicetest.Permit("kms:*", "*"))
	late := w.NewUser(t, "late", servicetest.Permit("kms:*", "*"))

	// Each node has the latest use of one kind, so neither answer is right as a whole.
	use := func(who servicetest.Credentials, decrypting, reEncrypting *servicetest.Node) {
		_, err := decrypting.Do(who, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: ciphertext})
		servicetest.Want(t, "decrypting", err, "")
		_, err = reEncrypting.Do(who, kms.OpReEncrypt, &kms.ReEncryptRequest{KeyID: key, CiphertextBlob: ciphertext})
		servicetest.Want(t, "re-encrypting", err, "")
	}
	use(early, w.Node, second)
	clock.Advance(time.Hour)
	w.Advance(time.Hour)
	use(late, second, w.Node)

	for _, asked := range []*servicetest.Node{w.Node, second} {
		u := servicetest.LastUsage(t, asked, w.Alice, key).VersionUsage
		if u == nil || len(u.Versions) != 1 || len(u.SilentNodes) > 0 {
			t.Fatalf("%s: got %+v, want one earlier version from all nodes", asked.Name, u)
		}

		v := u.Versions[0]
		for kind, got := range map[string]*kms.UseEntry{"decryption": v.LastDecrypt, "re-encryption": v.LastReEncrypt} {
			if got == nil || !strings.HasSuffix(got.PrincipalARN, "/late") {
				t.Errorf("%s: got the last %s %+v, want that of the user late", asked.Name, kind, got)
			}
		}
	}
}

package backup_test

import (
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

// The backup does not know the region in which the key lives on. The key must not come back as a second primary.
func TestFormerPrimaryKeyComesBackAsAReplica(t *testing.T) {
	w := newWorld(t)
	key := w.do(kms.OpCreateKey, &kms.CreateKeyRequest{MultiRegion: true}).(*kms.KeyAnswer).Key.KeyID
	old := w.save()
	w.do(kms.OpReplicateKey, &kms.ReplicateKeyRequest{KeyID: key, ReplicaRegion: "eu-west-1"})
	later := w.rotate(key)
	w.do(kms.OpUpdatePrimaryRegion, &kms.UpdatePrimaryRegionRequest{KeyID: key, PrimaryRegion: "eu-west-1"})
	w.destroy(key)
	w.merge(old, key)
	w.enable(key)
	if got := w.describe(key).MultiRegionConfiguration; got.PrimaryKey.Region != "eu-west-1" {
		t.Errorf("the key comes back as %+v", got)
	}
	w.decrypts("", later)
}

package archive

import "github.com/lockstep-kms/lockstep/fsm"

// ManifestOf reads the manifest in a backup's proof. Nothing in it is verified before Prove.
func ManifestOf(proof []byte) (*Manifest, error) { return decodeManifest(proof) }

// SealRecord reads all of the backup and returns its seal configuration, encoded. Single key shares can be checked
// against it without the rest of the backup.
func (f *File) SealRecord() ([]byte, error) {
	v, err := fsm.VerifySnapshot(f.Snapshot())
	if err != nil {
		return nil, err
	}
	c, err := SealConfig(v)
	if err != nil {
		return nil, err
	}
	return c.Encode()
}

package archive

import "github.com/lockstep-kms/lockstep/fsm"

// ManifestOf decodes the manifest in proof, which is the File.Proof of a backup. The manifest is not authenticated
// until Prove succeeds.
func ManifestOf(proof []byte) (*Manifest, error) { return decodeManifest(proof) }

// SealRecord reads the whole backup and returns its encoded seal configuration. Individual key shares can be checked
// against that configuration without the rest of the backup.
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

package archive

// ManifestOf decodes the manifest in proof, which is the File.Proof of a backup. The manifest is not authenticated
// until UnlockAndAuthenticate succeeds. It is for those who go on to read the records, and so refuses a later level
// and a wrapper.
func ManifestOf(proof []byte) (*Manifest, error) {
	m, err := decodeManifest(proof)
	if err != nil {
		return nil, err
	}
	return m, m.CheckLevel()
}

// SealRecord returns the backup's encoded seal configuration. Individual key shares can be checked against that
// configuration without the rest of the backup. Use Verify to check that the backup is whole.
func (f *File) SealRecord() ([]byte, error) {
	c, err := ReadSealConfig(f.Snapshot())
	if err != nil {
		return nil, err
	}
	return c.Encode()
}

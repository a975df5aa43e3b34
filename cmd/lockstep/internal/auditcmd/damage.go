package auditcmd

import (
	"os"
	"path/filepath"

	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/audit/verify"
)

// FindDamage verifies a node's audit file and the rotated files next to it, and returns the faults that it finds.
func FindDamage(path string) ([]string, error) {
	entries, err := os.ReadDir(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	var files []string
	for _, e := range entries {
		info, err := e.Info()
		if _, _, rotated := chain.Rotated(path, e.Name()); err == nil && info.Size() > 0 && (rotated || e.Name() == filepath.Base(path)) {
			files = append(files, filepath.Join(filepath.Dir(path), e.Name()))
		}
	}
	if len(files) == 0 {
		return nil, nil
	}
	inputs, err := findInputs(files)
	if err != nil {
		return nil, err
	}
	// Accept a trail that lacks its beginning, because old files may have been moved elsewhere.
	r, err := verify.Files(toVerifyFiles(inputs), verify.Options{Partial: true})
	if err != nil {
		return []string{err.Error()}, nil // The error names the unreadable file.
	}
	var damage []string
	for _, f := range r.Faults() {
		damage = append(damage, f.String())
	}
	return damage, nil
}

package auditcmd

import (
	"os"
	"path/filepath"

	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/audit/verify"
)

// FindDamage verifies a node's audit file and the rotated files next to it, and returns the first fault of each chain.
func FindDamage(path string) ([]string, error) {
	in, err := openInputs(func(l *listing) error {
		entries, err := os.ReadDir(filepath.Dir(path))
		for _, e := range entries {
			info, err := e.Info()
			_, _, rotated := chain.Rotated(path, e.Name())
			if err == nil && info.Size() > 0 && (rotated || e.Name() == filepath.Base(path)) {
				l.paths = append(l.paths, filepath.Join(filepath.Dir(path), e.Name()))
			}
		}
		return err
	})
	if err != nil || len(in.files) == 0 {
		return nil, err
	}
	defer in.close()
	// Accept a trail that lacks its beginning, because old files may have been moved elsewhere.
	r, err := in.verify(verify.Options{Partial: true})
	if err != nil {
		return []string{err.Error()}, nil // The error names the unreadable file.
	}
	var damage []string
	for _, n := range r.Nodes {
		if n.Fault != nil {
			damage = append(damage, n.Fault.String())
		}
	}
	return damage, nil
}

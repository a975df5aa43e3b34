package storage

import (
	"encoding/json"
	"path/filepath"
	"time"

	"github.com/lockstep-kms/lockstep/internal/text"
)

const (
	runsFile    = "runs.json"
	maxRunsSize = 64 << 10
)

// Run is one run of the node's process.
type Run struct {
	Started time.Time `json:"started"`
	Stopped bool      `json:"stopped"` // It ended on request, and not by a crash or an error.
}

// Runs returns what SaveRuns has stored. It serves only a warning, so a missing or damaged file counts as empty.
func (d *Dir) Runs() (all []Run) {
	raw, err := text.ReadFile(filepath.Join(d.path, runsFile), maxRunsSize)
	if err != nil || json.Unmarshal(raw, &all) != nil {
		return nil
	}
	return all
}

// SaveRuns stores the latest runs, oldest first.
func (d *Dir) SaveRuns(all []Run) error { return saveFile(filepath.Join(d.path, runsFile), all) }

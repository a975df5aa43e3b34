package storage

import (
	"os"
	"path/filepath"
)

// Label is what a data directory says of itself.
type Label struct {
	NodeID, ClusterID string
	Began, Newest     uint64 // see Dir.Epochs
	HasRuns           bool   // A node of release 10 or later has run on it.
}

// ReadLabel reads a data directory's label. It changes nothing, and works while a node has the directory open.
func ReadLabel(dir string) (Label, error) {
	node, err := loadNode(dir)
	if err != nil {
		return Label{}, err
	}
	e, err := loadEpochs(dir, node)
	_, noRuns := os.Stat(filepath.Join(dir, runsFile))
	return Label{node.NodeID, node.ClusterID, e.Began, max(e.Began, e.Newest), noRuns == nil}, err
}

package testcluster

import (
	"bytes"
	"encoding/json/jsontext"
	"io"
	"os"
)

// checkAuditNames fails the test if an object in an audit record has a name twice, which encoding/json would hide. It
// reads the first 4 MiB of each log, and skips lines that are not JSON, because some tests flood or damage a log.
func (c *Cluster) checkAuditNames() {
	for _, n := range c.Nodes {
		if n.ownAudit == nil {
			continue
		}
		log := readStart(n.file("audit.jsonl"), 4<<20)
		for line := range bytes.Lines(log[min(*n.ownAudit, len(log)):]) {
			if record := jsontext.Value(line); !record.IsValid() && record.IsValid(jsontext.AllowDuplicateNames(true)) {
				c.TB.Errorf("an audit record of %s has a name twice: %s", n.Name, line)
				break
			}
		}
	}
}

// noteAuditStart notes where the records of this source tree begin. Earlier releases wrote some names twice.
func (n *Node) noteAuditStart() {
	if n.Binary != "" {
		n.ownAudit = nil
	} else if n.ownAudit == nil {
		n.ownAudit = new(len(readStart(n.file("audit.jsonl"), 4<<20)))
	}
}

// readStart returns the start of a regular file, or nil.
func readStart(path string, size int64) []byte {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return nil
	}
	file, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer file.Close()

	start, _ := io.ReadAll(io.LimitReader(file, size))
	return start
}

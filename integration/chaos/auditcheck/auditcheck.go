// Package auditcheck runs the product's search index and verifier on the audit logs of a fault schedule, and compares
// their results with what happened.
package auditcheck

import (
	"bytes"
	"encoding/json"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

// Run holds the audit logs of one schedule.
type Run struct {
	Logs       []Log // those of one node are in the order of its incarnations
	Checkpoint *chain.Checkpoint
	Restored   bool // the cluster went back to an earlier state, which may lack anchors and their keys
	// Resources lists, for some operations, all names or ids on which the workload calls them.
	Resources map[string][]string
	Count     func(what string) // counts a case for the summary
}

// Log is the audit log of one incarnation of a node.
type Log struct {
	Node   string
	Copies []Copy // one for each sink, beginning with audit.file

	Unsynced []byte // the lines that power cuts removed under 'durability: write'; nil without such a cut
	Sent     []byte // the lines that a socket accepted, if the operator requires no file

	StateSetBack bool // A power cut removed the latest change of audit.state.
	StateDamaged bool // audit.state was deleted, damaged or replaced, or could not be synced.
}

// Excused returns the lines that need not be in a file.
func (l Log) Excused() []byte { return slices.Concat(l.Unsynced, l.Sent) }

// stateLost reports whether the node may have reused sequence numbers.
func (l Log) stateLost() bool { return l.StateSetBack || l.StateDamaged }

// Copy is what one sink has of a log.
type Copy struct {
	Sink  string
	Lines []byte
}

func (c Copy) isFile() bool { return strings.HasPrefix(c.Sink, "file:") }

// records yields the complete records among some lines, without their newlines.
func records(lines []byte) iter.Seq2[chain.Link, []byte] {
	return func(yield func(chain.Link, []byte) bool) {
		for line := range bytes.Lines(lines) {
			line, complete := bytes.CutSuffix(line, []byte("\n"))
			if link, err := chain.ReadLink(line); complete && err == nil && !yield(link, line) {
				return
			}
		}
	}
}

// Files returns the checkpoint and all copies by file name, for examining a failure with 'lockstep audit verify'.
func (r *Run) Files() map[string][]byte {
	checkpoint, _ := json.Marshal(r.Checkpoint)
	files := map[string][]byte{"checkpoint.json": checkpoint}
	for i, log := range r.Logs {
		for sink, c := range log.Copies {
			files[r.fileName(i, sink)] = c.Lines
		}
	}
	return files
}

func (r *Run) fileName(log, sink int) string {
	return fmt.Sprintf("%s-log%d-sink%d.jsonl", r.Logs[log].Node, log, sink)
}

package chaos

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/audit/verify"
	"github.com/lockstep-kms/lockstep/integration/chaos/auditcheck"
)

// These steps configure all nodes from their first start, wherever they are in a schedule.
const (
	sinkCollector  = "sink-collector"   // a syslog sink
	sinkFile       = "sink-file"        // a second file
	sinkOptOut     = "sink-opt-out"     // a record need not reach a file
	sinkRequireTwo = "sink-require-two" // a record must reach two sinks
)

const (
	secondAuditDir = "audit2"
	collectorURL   = "syslog+tcp://127.0.3.1:514" // only a name, because the Simulation makes the connections
)

var configureSinks = inSimulation(func(*run, *node, int) error { return nil })

// configured reports whether one of the steps above is in effect.
func (r *run) configured(action string) bool {
	_, simulated := r.world.(Simulation)
	return simulated && slices.ContainsFunc(r.schedule.Steps, func(s Step) bool { return s.Action == action })
}

// sinks returns the names of a node's sinks, beginning with audit.file.
func (r *run) sinks(n *node) []string {
	names := []string{"file:" + filepath.Join(n.Dir(), AuditDir, AuditFile)}
	if r.configured(sinkFile) {
		names = append(names, "file:"+filepath.Join(n.Dir(), secondAuditDir, AuditFile))
	}
	if r.configured(sinkCollector) {
		names = append(names, collectorURL)
	}
	return names
}

func (r *run) addSinkFlags(n *node, flags map[string]string) {
	further := r.sinks(n)[1:]
	if len(further) == 0 {
		return
	}
	flags["audit-sinks"] = strings.Join(further, ",")
	if r.configured(sinkRequireTwo) {
		flags["audit-require"] = "2"
	}
	if r.configured(sinkOptOut) {
		flags["audit-require-file"] = "false"
	}
}

func setCollector(state Collector) action {
	return inSimulation(func(r *run, n *node, bufferSize int) error {
		r.world.(Simulation).Collector(n.index, state, bufferSize)
		return nil
	})
}

func setAuditDisk(d Disk, dirs ...string) action {
	return inSimulation(func(r *run, n *node, room int) error {
		for _, dir := range dirs {
			r.world.(Simulation).AuditDisk(n.index, dir, d, room)
		}
		n.auditDiskFaulty = d != DiskHealthy
		if n.auditDiskFaulty && n.ending == Stop {
			n.ending = Kill // As in setDiskAction.
		}
		return nil
	})
}

func (n *node) repairSinks(s Simulation) {
	s.Collector(n.index, CollectorRuns, 0)
	s.AuditDisk(n.index, AuditDir, DiskHealthy, 0)
	s.AuditDisk(n.index, secondAuditDir, DiskHealthy, 0)
	n.auditDiskFaulty = false
}

// newMachine replaces a node as the manual describes. The new node has the same name, and neither data nor audit files.
func newMachine(r *run, n *node, _ int) error {
	return r.damage(n, func() error {
		if s, simulated := r.world.(Simulation); simulated {
			n.repairSinks(s)
		}
		n.image = nil // The old identity without its audit files would be a deleted log.
		err := r.archiveAuditLog(n)
		for _, dir := range []string{DataDir, AuditDir, secondAuditDir} {
			err = errors.Join(err, os.RemoveAll(filepath.Join(n.Dir(), dir)))
		}
		return err
	})
}

// archiveAuditLog keeps what the sinks hold of a node that will not run again.
func (r *run) archiveAuditLog(n *node) error {
	var truth AuditTruth
	if s, simulated := r.world.(Simulation); simulated {
		truth = s.TakeAuditTruth(n.index)
	}
	log := auditcheck.Log{Node: n.name, StateSetBack: truth.StateSetBack, StateDamaged: truth.StateDamaged}
	if r.settings["audit-durability"] == "write" {
		log.Unsynced = truth.Unsynced
	}
	if r.configured(sinkOptOut) {
		log.Sent = truth.Sent
	}
	err := n.noteRecords(log.Excused())
	for _, sink := range r.sinks(n) {
		c := auditcheck.Copy{Sink: sink, Lines: truth.Collected}
		if path, isFile := strings.CutPrefix(sink, "file:"); isFile {
			lines, readErr := os.ReadFile(path)
			if readErr != nil && !errors.Is(readErr, os.ErrNotExist) {
				return readErr
			}
			c.Lines = lines
			err = errors.Join(err, n.noteRecords(lines))
		}
		log.Copies = append(log.Copies, c)
	}
	if !r.configured(sinkOptOut) {
		n.trail.LostIntents = append(n.trail.LostIntents, log.LostRequests()...)
	}
	r.audit.Logs = append(r.audit.Logs, log)
	return err
}

// noteRecords adds the calls that some lines record to n.trail.
func (n *node) noteRecords(lines []byte) error {
	for line := range bytes.Lines(lines) {
		if !bytes.HasSuffix(line, []byte("}}\n")) { // Skip a line that was only partly written.
			continue
		}
		field, ids := `"requestID":"`, n.trail.Recorded
		if auditcheck.IsIntent(line) {
			field, ids = `"request":"`, n.trail.Intended
		}
		if _, rest, ok := bytes.Cut(line, []byte(field)); ok {
			id, _, _ := bytes.Cut(rest, []byte(`"`))
			ids[string(id)] = true
		}
		if !bytes.Contains(line, []byte("UnauthenticatedRefusals")) {
			continue
		}
		var summary struct {
			EventID           string
			RequestParameters struct{ Count int }
		}
		if err := json.Unmarshal(line, &summary); err != nil {
			return err
		}
		if !n.trail.Recorded[summary.EventID] { // Several sinks may have it.
			n.trail.Recorded[summary.EventID] = true
			n.trail.UnauthenticatedCount += summary.RequestParameters.Count
		}
	}
	return nil
}

// signAuditLogs takes a checkpoint, and stops the nodes so that they sign their last records.
func (r *run) signAuditLogs() error {
	err := r.retryUntilOK("taking a checkpoint", func(ctx context.Context) error {
		response, err := r.users.root.clientFor(r.nodesByNumber[0]).GetAuditCheckpoint(ctx)
		if err != nil {
			return err
		}
		text, err := json.Marshal(response)
		if err == nil {
			r.audit.Checkpoint, err = verify.ParseCheckpoint(text)
		}
		return err
	})
	return errors.Join(err, r.halt(Stop, r.members()...))
}

// checkAuditLogs runs the search index and the verifier on all logs. It needs a run that reached its checkpoint.
func (r *run) checkAuditLogs() {
	if r.audit.Checkpoint == nil {
		return
	}
	r.audit.Restored = r.abandoned.everRestored
	r.audit.Count = func(what string) { r.count("audit " + what) }
	if s, simulated := r.world.(Simulation); simulated {
		aliases := []string{alias, "-alias"} // The names from addResources end with their kind.
		r.audit.Resources = map[string][]string{"CreateAlias": aliases, "DeleteAlias": aliases,
			"UpdateKeyDescription": append([]string{r.users.key, r.users.probeKey}, r.users.rightKeys...)}
		if err := r.audit.CheckChanges(s.Changes()); err != nil {
			r.history.UnrecordedChange = err.Error()
		}
	}
	if err := r.audit.CheckVerifier(); err != nil {
		r.history.WrongVerdict = err.Error()
	}
}

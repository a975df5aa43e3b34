package simulated

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/integration/chaos"
	"github.com/lockstep-kms/lockstep/integration/chaos/auditcheck"
)

// auditStateFile holds a node's position in its audit log. It is one sector that is overwritten in place.
const auditStateFile = chaos.DataDir + "/audit.state"

// readAuditState returns nil if there is no such file.
func readAuditState(root string) []byte {
	content, _ := os.ReadFile(filepath.Join(root, auditStateFile))
	return content
}

// AuditDisk implements chaos.Simulation.
func (w *world) AuditDisk(machine int, dir string, d chaos.Disk, room int) {
	m := w.machines[machine]
	m.change(func() { m.auditDisks[dir] = auditDisk{d, room} })
}

// auditDisk is the state of the volume of one file sink.
type auditDisk struct {
	state chaos.Disk
	room  int // bytes that a full disk still accepts
}

// writeAudit replaces platform.Write. The goroutines of a killed process still run, but write nothing.
func writeAudit(f *os.File, b []byte) (int, error) {
	p := processOf(f)
	if p == nil {
		return 0, syscall.EIO
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dieAtRecord()
	dir := filepath.Base(filepath.Dir(f.Name()))
	for p.filesAtDeath == nil && p.auditDisks[dir].state == chaos.DiskHangs {
		p.await(nil)
	}
	if p.filesAtDeath != nil {
		return 0, syscall.EIO
	}
	d := p.auditDisks[dir]
	if d.state != chaos.DiskFull {
		return f.Write(b)
	}
	n, err := f.Write(b[:min(len(b), d.room)])
	p.auditDisks[dir] = auditDisk{d.state, d.room - n}
	if err == nil && n < len(b) {
		err = &os.PathError{Op: "write", Path: f.Name(), Err: syscall.ENOSPC}
	}
	return n, err
}

// dieAtRecord is called before each write to a sink. The caller holds mu.
func (p *process) dieAtRecord() {
	if p.countDownToDeath(chaos.KillAtRecord) {
		p.die(chaos.Kill)
	}
}

// noteUnsynced remembers the audit records that a power cut has removed from the files. The caller holds mu.
func (p *process) noteUnsynced(before, after chaos.Files) {
	t := &p.auditTruth
	t.StateSetBack = t.StateSetBack || !bytes.Equal(before[auditStateFile], after[auditStateFile])
	for name, content := range before {
		if filepath.Base(name) == chaos.AuditFile {
			kept := bytes.LastIndexByte(after[name], '\n') + 1
			t.Unsynced = append(append(t.Unsynced, content[kept:]...), '\n')
		}
	}
}

// TakeAuditTruth implements chaos.Simulation.
func (w *world) TakeAuditTruth(machine int) (t chaos.AuditTruth) {
	m := w.machines[machine]
	m.change(func() {
		t = m.auditTruth
		t.Collected, t.Sent = m.collector.stored, m.collector.sent
		m.collector.stored, m.collector.sent = nil, nil
		m.auditTruth, m.auditState = chaos.AuditTruth{}, nil
	})
	return t
}

// noteApplied is called by the state machines of all nodes.
func (w *world) noteApplied(t *fsm.Txn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.applied[t.ID] || len(t.Writes) == 0 {
		return
	}
	w.applied[t.ID] = true
	w.tracef("applied: %s, transaction %v", t.Event, t.ID)
	c := auditcheck.Change{ID: t.ID.String(), Event: t.Event}
	for _, write := range t.Writes {
		c.Kinds = append(c.Kinds, write.Kind)
	}
	w.changes = append(w.changes, c)
}

// Changes implements chaos.Simulation.
func (w *world) Changes() []auditcheck.Change {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.changes)
}

package servicetest

import (
	"bytes"
	"encoding/hex"
	"regexp"
	"slices"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/fsm"
)

// IsIntent reports whether a line of the audit log is an intent or its withdrawal.
func IsIntent(line []byte) bool { return bytes.Contains(line, []byte(`"eventName":"AuditIntent`)) }

// checkIntent fails the test unless the audit log has the intent of a transaction that is about to be proposed. Every
// test of every operation thus checks that order.
func (n *Node) checkIntent(t *fsm.Txn) {
	if n.ownSink || len(t.Writes) == 0 || audit.IsBookkeeping(t.Event) {
		return
	}
	id := []byte(`"transaction":"` + hex.EncodeToString(t.ID[:]))
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, line := range slices.Backward(n.all) {
		if !bytes.Contains(line, id) {
			continue
		}
		if !bytes.Contains(line, []byte(`"targets":`)) && !withoutResource.MatchString(t.Event) {
			n.cluster.t.Errorf("the audit intent of %s names no resource: call NoteResource", t.Event)
		}
		return
	}
	n.cluster.t.Errorf("%s was proposed before its audit intent was written", t.Event)
}

// withoutResource matches the transactions about the whole cluster, or about something without an ARN, which the
// event's parameters or its caller identify.
var withoutResource = regexp.MustCompile(
	`^(account\.alias_|audit|auth_mount|auto_unseal|hold|key_store|login\.expired|records|rekey|restore|session|` +
		`setting|terms|item|approval)|merged$|^revocation`)

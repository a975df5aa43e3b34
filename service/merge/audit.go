package merge

import (
	"cmp"
	"strings"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// The audit events of a merge, which the owner of the resource can see.
const (
	eventMergeKey         = "MergeKey"
	eventMergeResource    = "MergeResource"    // anything but a key
	eventRepeatRevocation = "RepeatRevocation" // says how to undo it
)

var resourceTypes = map[string]string{"key": gate.TypeKey, "secret": gate.TypeSecret, whatObject: gate.TypeObject}

// auditEvents returns the events of a plan's transaction.
func (m *merger) auditEvents(r *gate.Request, p *plan) (events []*audit.Record) {
	for _, k := range p.keys {
		events = append(events, r.ResourceEvent(eventMergeKey, k.Scope, gate.TypeKey, m.keyARN(k)))
	}
	about := func(name string, d ceremony.Difference, details ...audit.Pair) {
		owner, arn := p.owner, ""
		if parts := strings.SplitN(d.Name, ":", 6); len(parts) == 6 && resourceTypes[d.What] != "" {
			owner, arn = kms.Scope{Region: parts[3], Account: parts[4]}, d.Name
		}
		owner.Account = cmp.Or(owner.Account, m.request.Scope.Account)
		owner.Region = cmp.Or(owner.Region, m.request.Scope.Region)
		details = append(audit.Texts("what", d.What, "name", d.Name), details...)
		events = append(events, r.ResourceEvent(name, owner, resourceTypes[d.What], arn, details...))
	}
	for i, d := range p.added {
		// MergeKey covers what comes with a key, and a secret is listed once for each version.
		if len(p.keys) == 0 && (i == 0 || d.Name != p.added[i-1].Name) {
			about(eventMergeResource, d)
		}
	}
	for _, d := range p.repeated {
		about(eventRepeatRevocation, d, audit.Document("how", d.How))
	}
	return events
}

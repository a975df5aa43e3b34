package merge

import (
	"cmp"

	awsarn "github.com/aws/aws-sdk-go-v2/aws/arn"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// The audit events of a merge, which the owner of the resource can see.
const (
	eventMergeKey         = "MergeKey"
	eventMergeResource    = "MergeResource"    // anything but a key
	eventRepeatRevocation = "RepeatRevocation" // says how to undo it

	eventRecordItem  = "RecordOpenItem"
	eventAcceptItem  = "AcceptOpenItem"
	eventDismissItem = "DismissOpenItem"
	eventResolveItem = "ResolveOpenItem"
)

var resourceTypes = map[string]string{"key": gate.TypeKey, "secret": gate.TypeSecret, whatObject: gate.TypeObject}

// auditEvents returns the events of a plan's transaction.
func (m *merger) auditEvents(r *gate.Request, p *plan) (events []*audit.Record) {
	for _, k := range p.keys {
		events = append(events, r.ResourceEvent(eventMergeKey, k.Scope, gate.TypeKey, m.keyARN(k)))
	}
	about := func(name string, d ceremony.Difference) {
		owner := kms.Scope{Account: cmp.Or(p.owner.Account, m.request.Scope.Account),
			Region: cmp.Or(p.owner.Region, m.request.Scope.Region)}
		events = append(events, resourceEvent(r, name, owner, d))
	}
	for i, d := range p.added {
		// MergeKey covers what comes with a key, and a secret is listed once for each version.
		if len(p.keys) == 0 && (i == 0 || p.Event == eventCompared || d.Name != p.added[i-1].Name) {
			about(eventMergeResource, d)
		}
	}
	for _, d := range p.repeated {
		about(eventRepeatRevocation, d)
	}
	return append(events, p.recorded...)
}

func resourceEvent(r *gate.Request, name string, owner kms.Scope, d ceremony.Difference) *audit.Record {
	arn := ""
	if parts, err := awsarn.Parse(d.Name); err == nil && resourceTypes[d.What] != "" {
		owner, arn = kms.Scope{Region: cmp.Or(parts.Region, owner.Region), Account: parts.AccountID}, d.Name
	}
	details := append(audit.Texts("what", d.What, "name", d.Name), audit.Document("how", d.How))
	return r.ResourceEvent(name, owner, resourceTypes[d.What], arn, details...)
}

func auditClosed(_ *gate.Request, a *ceremony.OpenItemsAnswer) []audit.Pair {
	return []audit.Pair{audit.Int("closed", int64(len(a.Closed))), audit.Int("failed", int64(len(a.Failed)))}
}

func itemEvent(r *gate.Request, name string, ref fsm.Ref, item *kms.OpenItem) *audit.Record {
	owner := kms.Scope{Account: item.Scope.Account, Region: cmp.Or(item.Scope.Region, r.Regions()[0])}
	if owner.Account == "" && r.Principal != nil {
		owner.Account = r.Principal.Account
	}
	e := resourceEvent(r, name, owner, ceremony.Difference{What: item.What, Name: item.Name, How: item.How})
	e.Details = append(e.Details, audit.Texts("item", string(ref.ID))...)
	return e
}

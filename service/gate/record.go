package gate

import (
	"cmp"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
)

// Recorded is what the audit record shows of the request and of what it found.
type Recorded struct {
	noted      [6]audit.Pair
	Parameters []audit.Pair      // see Use.check; in noted as long as they fit
	resources  [2]audit.Resource // those that were found
	Found      int
	Parts      []Part   // of an itemized call
	eventID    [16]byte // of the record
}

// audit writes the record of the call as it ends with answer or err. One of what was done, or may have been, is written later if
// it cannot be now.
func (r *Request) audit(answer any, err error) error {
	rec := audit.Record{
		Time:      r.started,
		RequestID: r.Call.RequestID,
		Source:    r.Op.Source,
		Name:      r.Op.Name,
		Region:    cmp.Or(r.Scope.Region, r.Regions[0]), // one that is not served is nowhere
		SourceIP:  r.Call.Source,
		UserAgent: r.Call.UserAgent,
		Resources: r.resources[:r.Found],
		ReadOnly:  !r.Op.Mutates,
		Recipient: r.Scope.Account,
		Node:      r.NodeName,
		Epoch:     r.epoch,
		Index:     r.index,
		Door:      r.Call.Door,
		TraceID:   r.traced.String(),
	}
	if len(r.Parameters) > 0 {
		rec.Parameters = r.Parameters
	}
	rec.TLS = audit.TLSOf(r.Call.Auth.TLS, r.Call.Auth.Host)
	if p := r.Principal; p != nil && (p.Type != auth.TypeWebIdentity || p.Federated != "") { // a web identity counts once its token is verified
		rec.Identity = identityOf(p, r.started)
	}
	if err != nil {
		e := kms.AsError(err)
		rec.ErrorCode, rec.ErrorMessage = string(e.Code), e.Message
	} else {
		rec.Response = r.elements(answer)
	}
	if len(r.Parts) > 0 {
		return r.auditParts(rec)
	}
	blocked := r.Audit.Append(&rec)
	if blocked != nil && (r.applied || kms.CodeOf(err) == kms.CodeOutcomeUnknown) {
		r.Audit.Later(rec)
	}
	r.eventID = rec.EventID
	return blocked
}

// identityOf is a principal as CloudTrail has it. A session that a client certificate has is one of this call.
func identityOf(p *auth.Principal, at time.Time) audit.Identity {
	i := audit.Identity{Type: p.Type, PrincipalID: p.UserID, ARN: p.ARN, AccountID: p.Account, AccessKeyID: p.AccessKeyID}
	switch p.Type {
	case kms.TypeUser:
		i.UserName = p.Name
	case auth.TypeWebIdentity: // it is known at its issuer only
		_, i.Provider, _ = strings.Cut(p.Federated, "/")
		i.UserName, i.ARN, i.AccountID = p.Name, "", ""
	}
	s := p.Session
	if s == nil {
		return i
	}
	i.Session = audit.Session{Created: kms.Time(s.Issued), Provider: s.Federated, Subject: s.Subject}
	if s.Certificate {
		i.Session.Created = at
	}
	if s.OfKey == "" {
		i.Session.Issuer = audit.Issuer{Type: "Role", PrincipalID: s.RoleID, ARN: p.Role, AccountID: s.Account, UserName: s.Role}
	}
	return i
}

// eventWithheld is an event of the node: an answer that has a record did not leave.
const eventWithheld = "AnswerWithheld"

// withheld records that the answer of the call did not leave after all, because of err. The record of the call says what
// was done, and a call has one.
func (r *Request) withheld(err error) error {
	return r.Audit.Append(&audit.Record{Time: r.Now(), Source: systemSource, Name: eventWithheld, Region: r.Scope.Region, SourceIP: systemSource, UserAgent: systemSource,
		Identity: audit.Identity{Type: "Service", PrincipalID: r.NodeName}, Recipient: r.Scope.Account, Node: r.NodeName, Epoch: r.epoch, Index: r.index, TraceID: r.traced.String(),
		Details: audit.Texts("eventID", kms.UUID(r.eventID), "requestID", r.Call.RequestID, "eventName", r.Op.Name, "errorCode", string(kms.CodeOf(err)))})
}

// Note adds a parameter to the audit record unless it is empty. The record cuts what is long.
func (r *Recorded) Note(key, value string) {
	if value != "" {
		r.Parameters = append(r.Parameters, audit.Pair{Key: key, Value: value})
	}
}

// NoteDocument is Note of a policy document.
func (r *Recorded) NoteDocument(key string, document kms.PolicyDocument) {
	if document != "" {
		r.Parameters = append(r.Parameters, audit.Document(key, string(document)))
	}
}

// NoteMap adds an object, which has been checked, to the audit record unless it is empty.
func (r *Recorded) NoteMap(key string, object map[string]string) {
	if len(object) > 0 {
		r.Parameters = append(r.Parameters, audit.Pair{Key: key, Object: object})
	}
}

// NoteList adds an array of words to the audit record unless it is empty.
func NoteList[T ~string](r *Request, key string, words []T) {
	r.Parameters = audit.AppendList(r.Parameters, key, words)
}

// NoteEntries adds an array of objects to the audit record unless it is empty.
func (r *Recorded) NoteEntries(key string, entries []audit.Pair) {
	if len(entries) > 0 {
		r.Parameters = append(r.Parameters, audit.Entries(key, entries))
	}
}

// NoteInt adds a number to the audit record.
func (r *Recorded) NoteInt(key string, n int) {
	r.Parameters = append(r.Parameters, audit.Int(key, int64(n)))
}

// NoteTrue adds a choice to the audit record that the caller made.
func (r *Recorded) NoteTrue(key string, chosen bool) {
	if chosen {
		r.Parameters = append(r.Parameters, audit.Bool(key, true))
	}
}

// noteDryRun says in the audit record that nothing was to be done.
func (r *Request) noteDryRun(dryRun bool) {
	r.DryRun = dryRun
	r.NoteTrue("dryRun", dryRun)
}

// noteUse remembers that a call used its keys.
func (r *Request) noteUse() {
	at := r.started.UnixMilli() // this node's clock: log time costs more
	if id := r.Principal.AccessKeyID; id != "" && r.Principal.Session == nil {
		service, _, _ := strings.Cut(r.Op.Action, ":")
		r.Hold.View().NoteAccessKey(id, at, service, r.Scope.Region)
	}
	for _, k := range r.Used[:r.UsedKeys] {
		k.NoteUse(r.Op.Name, at, r.Principal.ARN, r.Call.RequestID, r.eventID)
	}
	for _, p := range r.Parts {
		if p.Served > 0 {
			p.Key.NoteUse(r.Op.Name, at, r.Principal.ARN, r.Call.RequestID, p.eventID)
		}
	}
}

// observe tells the observer how the call ended.
func (r *Request) observe(err error) {
	code := kms.CodeOf(err)
	if code == "" {
		for _, p := range r.Parts {
			for range p.Served {
				r.Observer.Used(r.Op, p.Key.Spec, p.Key.ID)
			}
		}
		for _, k := range r.Used[:r.UsedKeys] {
			r.Observer.Used(r.Op, k.Spec, k.ID)
		}
	}
	if r.PendingDeletion != nil && (code == kms.CodeInvalidState || len(r.Parts) > 0) {
		r.Observer.PendingDeletion(r.PendingDeletion.ARN)
	}
	r.Observer.Request(r.Op, r.Call.Door, code, r.Now().Sub(r.started))
}

// elements are the responseElements of the audit record of the call: what CloudTrail keeps of an answer that changed
// something or gave credentials, and nothing of any other.
func (r *Request) elements(answer any) []audit.Pair {
	switch {
	case r.handler.elements != nil:
		return r.handler.elements(r, answer)
	case r.Op.Mutates:
		return audit.Texts("keyId", r.KeyFound())
	}
	return nil
}

// KeyFound is the ARN of the key that the call was about: CloudTrail tells it also where the answer does not.
func (r *Request) KeyFound() string {
	for _, resource := range r.resources[:r.Found] {
		if resource.Type == TypeKey {
			return resource.ARN
		}
	}
	return ""
}

package gate

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// recorded is what the audit record shows of the request and of what it found.
type recorded struct {
	noted      [6]audit.Pair
	parameters []audit.Pair      // see Use.check; in noted as long as they fit
	resources  [2]audit.Resource // those that were found
	found      int
	parts      []Part   // of an itemized call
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
		Region:    cmp.Or(r.Scope.Region, r.gate.Regions[0]), // one that is not served is nowhere
		SourceIP:  r.Call.Source,
		UserAgent: r.Call.UserAgent,
		Resources: r.resources[:r.found],
		ReadOnly:  !r.Op.Mutates,
		Recipient: r.Scope.Account,
		Node:      r.gate.NodeName,
		Epoch:     r.epoch,
		Index:     r.index,
		Door:      r.Call.Door,
		TraceID:   r.traced.String(),
	}
	if len(r.parameters) > 0 {
		rec.Parameters = r.parameters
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
	if len(r.parts) > 0 {
		return r.auditParts(rec)
	}
	blocked := r.gate.Audit.Append(&rec)
	if blocked != nil && (r.applied || kms.CodeOf(err) == kms.CodeOutcomeUnknown) {
		r.gate.Audit.Later(rec)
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
	return r.gate.Audit.Append(&audit.Record{Time: r.gate.Now(), Source: systemSource, Name: eventWithheld, Region: r.Scope.Region, SourceIP: systemSource, UserAgent: systemSource,
		Identity: audit.Identity{Type: "Service", PrincipalID: r.gate.NodeName}, Recipient: r.Scope.Account, Node: r.gate.NodeName, Epoch: r.epoch, Index: r.index, TraceID: r.traced.String(),
		Details: audit.Texts("eventID", kms.UUID(r.eventID), "requestID", r.Call.RequestID, "eventName", r.Op.Name, "errorCode", string(kms.CodeOf(err)))})
}

// Note adds a parameter to the audit record unless it is empty. The record cuts what is long.
func (r *Request) Note(key, value string) {
	if value != "" {
		r.parameters = append(r.parameters, audit.Pair{Key: key, Value: value})
	}
}

// NoteDocument is Note of a policy document.
func (r *Request) NoteDocument(key string, document kms.PolicyDocument) {
	if document != "" {
		r.parameters = append(r.parameters, audit.Document(key, string(document)))
	}
}

// NoteMap adds an object, which has been checked, to the audit record unless it is empty.
func (r *Request) NoteMap(key string, object map[string]string) {
	if len(object) > 0 {
		r.parameters = append(r.parameters, audit.Pair{Key: key, Object: object})
	}
}

// NoteList adds an array of words to the audit record unless it is empty.
func NoteList[T ~string](r *Request, key string, words []T) {
	r.parameters = audit.AppendList(r.parameters, key, words)
}

// NoteEntries adds an array of objects to the audit record unless it is empty.
func (r *Request) NoteEntries(key string, entries []audit.Pair) {
	if len(entries) > 0 {
		r.parameters = append(r.parameters, audit.Entries(key, entries))
	}
}

// NoteInt adds a number to the audit record.
func (r *Request) NoteInt(key string, n int) {
	r.parameters = append(r.parameters, audit.Int(key, int64(n)))
}

// NoteTrue adds a choice to the audit record that the caller made.
func (r *Request) NoteTrue(key string, chosen bool) {
	if chosen {
		r.parameters = append(r.parameters, audit.Bool(key, true))
	}
}

// NotePair adds a parameter to the audit record, even if it is empty or false.
func (r *Request) NotePair(p audit.Pair) { r.parameters = append(r.parameters, p) }

// ReplaceNote is Note for a parameter that an earlier decision of the request may have noted already.
func (r *Request) ReplaceNote(key, value string) {
	if i := slices.IndexFunc(r.parameters, func(p audit.Pair) bool { return p.Key == key }); i >= 0 {
		r.parameters = slices.Delete(r.parameters, i, i+1)
	}
	r.Note(key, value)
}

// NoteKeyUsed adds k to the keys that count as used if the call succeeds. A call uses two keys at most.
func (r *Request) NoteKeyUsed(k *catalog.Key) {
	if r.usedKeys < len(r.used) {
		r.used[r.usedKeys] = k
		r.usedKeys++
	}
}

// NoteOnlyKeyUsed is NoteKeyUsed, but it replaces the keys that were noted before.
func (r *Request) NoteOnlyKeyUsed(k *catalog.Key) { r.used[0], r.usedKeys = k, 1 }

// NotePendingDeletion notes for the observer that k was refused because it is to be deleted.
func (r *Request) NotePendingDeletion(k *catalog.Key) { r.pendingDeletion = k }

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
		r.hold.View().NoteAccessKey(id, at, service, r.Scope.Region)
	}
	for _, k := range r.used[:r.usedKeys] {
		k.NoteUse(r.Op.Name, at, r.Principal.ARN, r.Call.RequestID, r.eventID)
	}
	for _, p := range r.parts {
		if p.Served > 0 {
			p.Key.NoteUse(r.Op.Name, at, r.Principal.ARN, r.Call.RequestID, p.eventID)
		}
	}
}

// observe tells the observer how the call ended.
func (r *Request) observe(err error) {
	code := kms.CodeOf(err)
	if code == "" {
		for _, p := range r.parts {
			for range p.Served {
				r.gate.Observer.Used(r.Op, p.Key.Spec, p.Key.ID)
			}
		}
		for _, k := range r.used[:r.usedKeys] {
			r.gate.Observer.Used(r.Op, k.Spec, k.ID)
		}
	}
	if r.pendingDeletion != nil && (code == kms.CodeInvalidState || len(r.parts) > 0) {
		r.gate.Observer.PendingDeletion(r.pendingDeletion.ARN)
	}
	r.gate.Observer.Request(r.Op, r.Call.Door, code, r.gate.Now().Sub(r.started))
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
	for _, resource := range r.resources[:r.found] {
		if resource.Type == TypeKey {
			return resource.ARN
		}
	}
	return ""
}

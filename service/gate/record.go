package gate

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// recorded holds the data that a request collects for its audit record.
type recorded struct {
	parameterBuf  [6]audit.Pair     // initial storage for parameters, to avoid an allocation
	parameters    notes             // request parameters, added by Note and its variants
	resources     [2]audit.Resource // the resources that the request resolved
	resourceCount int               // number of entries of resources that are in use
	parts         []Part            // set only for a batch call
	eventID       [16]byte          // event id of the audit record
	included      includedOperation // set by NoteIncluded
	intents       []*audit.Record   // the events that await their outcome: the call, then any included operation
	replayed      bool              // the call acknowledges the change of an earlier one
	claim         auth.Claim        // set by NoteClaim

	materials     []usedMaterial  // see NoteMaterial
	materialBuf   [2]usedMaterial // initial storage for materials
	materialPairs [2]audit.Pair   // storage for their fields in the audit record
}

// includedOperation is a second operation that a call's change carries out.
type includedOperation struct {
	op         *kms.Operation
	parameters []audit.Pair
}

// callRecord returns the audit record of the call, without its outcome.
func (r *Request) callRecord() audit.Record {
	rec := audit.Record{
		Time:      r.started,
		RequestID: r.Call.RequestID,
		Source:    r.Op.Source,
		Name:      r.Op.Name,
		// A call to a region that is not served is recorded in the default region.
		Region:    cmp.Or(r.Scope.Region, r.gate.Regions[0]),
		SourceIP:  r.Call.Source,
		UserAgent: r.Call.UserAgent,
		Resources: r.resources[:r.resourceCount],
		ReadOnly:  !r.Op.Mutates,
		Recipient: r.Scope.Account,
		Node:      r.gate.NodeName,
		Epoch:     r.epoch,
		Index:     r.index,
		Door:      r.Call.Door,
		TraceID:   r.traceID.String(),
		CutOff:    r.validUntil != 0 || r.IsCutOff(),
		Sealing:   r.sealing(),
	}
	if len(r.parameters.pairs) > 0 {
		rec.Parameters = r.parameters.pairs
	}
	rec.TLS = audit.TLSOf(r.Call.Auth.TLS, r.Call.Auth.Host)
	// A web identity is recorded only after its token has been verified.
	if p := r.Principal; p != nil && (p.Type != auth.TypeWebIdentity || p.Federated != "") {
		rec.Identity = identityOf(p, r.started)
	}
	return rec
}

// audit writes the audit record of a call that ends with the given response or error. A record that cannot be written
// now is queued for later if the call made a change or may have made one.
func (r *Request) audit(answer any, err error) error {
	rec := r.callRecord()
	if err != nil {
		rec.SetError(kms.AsError(err))
		r.attributeRefusal(&rec, err)
		rec.Claim = r.attributeClaim(&rec, err)
	} else {
		rec.Response = r.responseElements(answer)
	}
	if err == nil && len(r.materials) > 0 && len(r.parts) == 0 {
		rec.Materials = r.appendMaterials(r.materialPairs[:0], nil)
	}
	if len(r.intents) > 0 {
		return r.concludeIntents(rec)
	}
	if len(r.parts) > 0 {
		return r.auditParts(rec)
	}
	changed := r.applied || kms.CodeOf(err) == kms.CodeOutcomeUnknown
	rec.NoSync = !r.replayed // The first attempt may have failed because its own record reached no disk.
	blocked := r.appendRecord(&rec, changed)
	r.eventID = rec.EventID
	return blocked
}

// noteCertificate records the use or refusal of a KMIP client's certificate. Strangers' certificates take no memory.
func (r *Request) noteCertificate(err error) {
	p, refused := r.Principal, err != nil && kms.CodeOf(err) == kms.CodeAccessDenied
	if f, ok := errors.AsType[*auth.Failure](err); ok {
		p, refused = f.Client, true
	}
	if p != nil && r.View != nil && (err == nil || refused) {
		r.View.CertificateEvents().Note(catalog.CertificateEvent{Account: p.Account, Client: p.Name, Refused: refused,
			SHA256: sha256.Sum256(r.Call.Auth.TLS.PeerCertificates[0].Raw)}, r.started.UnixMilli())
	}
}

// concludeIntents writes the outcome in rec for each of the call's intents.
func (r *Request) concludeIntents(rec audit.Record) (blocked error) {
	if unknown := string(kms.CodeOutcomeUnknown); r.applied && rec.ErrorCode != "" && rec.ErrorCode != unknown {
		// The call failed after its change, so its record must not suggest that nothing happened.
		rec.ErrorMessage = "The change may have been applied, but the response was " + rec.ErrorCode + ": " +
			rec.ErrorMessage
		rec.ErrorCode = unknown
	}
	r.eventID = r.intents[0].EventID
	for i, intent := range r.intents {
		rec.EventID = intent.EventID
		if len(rec.Resources) < len(intent.Resources) {
			rec.Resources = intent.Resources
		}
		if i > 0 {
			rec.Source, rec.Name, rec.Parameters = intent.Source, intent.Name, intent.Parameters
		}
		if i > 0 || rec.ErrorCode != "" {
			rec.Response = intent.Response
		}
		err := r.appendRecord(&rec, true)
		blocked = cmp.Or(blocked, err)
	}
	return blocked
}

// appendRecord writes an audit record. If that fails and the record is about a change, it is queued for later.
func (r *Request) appendRecord(rec *audit.Record, changed bool) (blocked error) {
	if changed {
		blocked = r.gate.Audit.Conclude(rec)
	} else {
		blocked = r.gate.Audit.Append(rec)
	}
	r.Call.AuditBytes += rec.Size
	return blocked
}

// identityOf converts a principal to CloudTrail's form. The time of the call, passed as the second argument, serves as
// the creation time of a client certificate's session, because such a session lasts for only one call.
func identityOf(p *auth.Principal, at time.Time) audit.Identity {
	i := audit.Identity{Type: p.Type, PrincipalID: p.UserID, ARN: p.ARN, AccountID: p.Account, AccessKeyID: p.AccessKeyID}
	switch p.Type {
	case kms.TypeUser:
		i.UserName = p.Name
	case auth.TypeWebIdentity: // A web identity exists only at its issuer, so it has no ARN or account.
		_, i.Provider, _ = strings.Cut(p.Federated, "/")
		i.UserName, i.ARN, i.AccountID = p.Name, "", ""
	}
	i.Origin = originOf(p)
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

// originOf leaves out the names of another account's identity, because the session's account reads the record.
func originOf(p *auth.Principal) audit.Origin {
	switch o := p.Origin; {
	case o == nil:
		return audit.Origin{}
	case o.Account == p.Account:
		return audit.Origin{AccountID: o.Account, PrincipalID: o.ID, Name: o.Name, Issuer: o.Issuer}
	case o.Issuer == "":
		return audit.Origin{AccountID: o.Account, PrincipalID: o.ID}
	default:
		return audit.Origin{AccountID: o.Account}
	}
}

// eventWithheld names the node event that is recorded when a response was audited but not sent.
const eventWithheld = "AnswerWithheld"

// auditWithheld records that the call's response was withheld because of err. This is a separate event because each
// call has exactly one audit record, and that record already says what was done.
func (r *Request) auditWithheld(err error) error {
	return r.gate.Audit.Append(&audit.Record{Time: r.gate.Now(), Source: systemSource, Name: eventWithheld,
		Region: r.Scope.Region, SourceIP: systemSource, UserAgent: systemSource,
		Identity: audit.Identity{Type: "Service", PrincipalID: r.gate.NodeName}, Recipient: r.Scope.Account,
		Node: r.gate.NodeName, Epoch: r.epoch, Index: r.index, TraceID: r.traceID.String(),
		Details: audit.Texts("eventID", kms.UUID(r.eventID), "requestID", r.Call.RequestID, "eventName", r.Op.Name, "errorCode", string(kms.CodeOf(err)))})
}

// Note adds a parameter to the audit record unless value is empty. Long values are truncated in the record.
func (r *Request) Note(key, value string) {
	if value != "" {
		r.NotePair(audit.Pair{Key: key, Value: value})
	}
}

// NoteDocument is like Note, but for a policy document.
func (r *Request) NoteDocument(key string, document kms.PolicyDocument) {
	if document != "" {
		r.NotePair(audit.Document(key, string(document)))
	}
}

// NoteMap adds an object to the audit record unless it is empty. The object must already have been validated.
func (r *Request) NoteMap(key string, object map[string]string) {
	if len(object) > 0 {
		r.NotePair(audit.Pair{Key: key, Object: object})
	}
}

// NoteList adds an array of strings to the audit record unless it is empty.
func NoteList[T ~string](r *Request, key string, words []T) {
	if len(words) > 0 {
		r.NotePair(audit.List(key, words))
	}
}

// NoteEntries adds an array of objects to the audit record unless it is empty.
func (r *Request) NoteEntries(key string, entries []audit.Pair) {
	if len(entries) > 0 {
		r.NotePair(audit.Entries(key, entries))
	}
}

// NoteInt adds a number to the audit record.
func (r *Request) NoteInt(key string, n int) {
	r.NotePair(audit.Int(key, int64(n)))
}

// NoteTrue adds a boolean option to the audit record if the caller set it to true.
func (r *Request) NoteTrue(key string, chosen bool) {
	if chosen {
		r.NotePair(audit.Bool(key, true))
	}
}

// NotePair adds a parameter to the audit record, even if it is empty or false.
func (r *Request) NotePair(p audit.Pair) { r.parameters.set(p) }

// notes holds the parameters of a record. Each name occurs once, because strict readers of JSON refuse a duplicate,
// and the gate may run a handler more than once.
type notes struct{ pairs []audit.Pair }

func (n *notes) set(p audit.Pair) {
	for i := range n.pairs {
		if n.pairs[i].Key == p.Key {
			n.pairs[i] = p
			return
		}
	}
	n.pairs = append(n.pairs, p)
}

func (n *notes) remove(key string) {
	n.pairs = slices.DeleteFunc(n.pairs, func(p audit.Pair) bool { return p.Key == key })
}

// with returns the parameters together with more.
func (n notes) with(more []audit.Pair) []audit.Pair {
	n.pairs = slices.Grow(slices.Clone(n.pairs), len(more))
	for _, p := range more {
		n.set(p)
	}
	return n.pairs
}

// ReplaceNote is like Note, but an empty value removes the parameter. The gate may run a handler more than once.
func (r *Request) ReplaceNote(key, value string) {
	r.parameters.remove(key)
	r.Note(key, value)
}

// NoteIncluded records that the call's change also does what op does. If the change is made, or may have been, op gets
// an audit record of its own, so that a search for that operation finds it.
func (r *Request) NoteIncluded(op *kms.Operation, parameters []audit.Pair) {
	r.included = includedOperation{op, parameters}
}

// NoteKeyUsed adds k to the keys that count as used if the call succeeds. A call uses two keys at most.
func (r *Request) NoteKeyUsed(k *catalog.Key) {
	if r.usedKeyCount < len(r.used) {
		r.used[r.usedKeyCount] = k
		r.usedKeyCount++
	}
}

// NoteOnlyKeyUsed is like NoteKeyUsed, but replaces the keys that were noted before.
func (r *Request) NoteOnlyKeyUsed(k *catalog.Key) { r.used[0], r.usedKeyCount = k, 1 }

// NotePendingDeletion records that the use of k was refused because k is pending deletion. The gate reports this to
// Observer.PendingDeletion when the call ends.
func (r *Request) NotePendingDeletion(k *catalog.Key) { r.pendingDeletion = k }

// noteDryRun sets r.DryRun and, for a dry run, notes it in the audit record.
func (r *Request) noteDryRun(dryRun bool) {
	r.DryRun = dryRun
	r.NoteTrue("dryRun", dryRun)
}

// noteUse records the use of the caller's access key and of the keys that the call used.
func (r *Request) noteUse() {
	at := r.started.UnixMilli() // The local clock is cheaper to read than the cluster's (LogNow).
	if id := r.Principal.AccessKeyID; id != "" && r.Principal.Session == nil {
		service, _, _ := strings.Cut(r.Op.Action, ":")
		r.pin.View().NoteAccessKey(id, at, service, r.Scope.Region)
	}
	for _, k := range r.used[:r.usedKeyCount] {
		k.NoteUse(r.Op.Name, at, r.Principal.ARN, r.Call.RequestID, r.eventID)
	}
	for _, p := range r.parts {
		if p.Served > 0 {
			p.Key.NoteUse(r.Op.Name, at, r.Principal.ARN, r.Call.RequestID, p.eventID)
		}
		if p.Served > 0 && p.SourceKey != nil {
			p.SourceKey.NoteUse(r.Op.Name, at, r.Principal.ARN, r.Call.RequestID, p.eventID)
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
				if p.SourceKey != nil {
					r.gate.Observer.Used(r.Op, p.SourceKey.Spec, p.SourceKey.ID)
				}
			}
		}
		for _, k := range r.used[:r.usedKeyCount] {
			r.gate.Observer.Used(r.Op, k.Spec, k.ID)
		}
	}
	if r.pendingDeletion != nil && (code == kms.CodeInvalidState || len(r.parts) > 0) {
		r.gate.Observer.PendingDeletion(r.pendingDeletion.ARN)
	}
	r.gate.Observer.Request(r.Op, r.Call.Door, code, r.gate.Now().Sub(r.started)-r.delayed)
}

// responseElements returns the responseElements of the call's audit record. As in CloudTrail, only a response that
// changed something or issued credentials has any.
func (r *Request) responseElements(answer any) []audit.Pair {
	switch {
	case r.handler.auditResponse != nil:
		return r.handler.auditResponse(r, answer)
	case r.Op.Mutates:
		return audit.Texts("keyId", r.ResolvedKeyARN())
	}
	return nil
}

// ResolvedKeyARN returns the ARN of the key that the call referred to, or "" if there is none. CloudTrail records this
// ARN even if the response does not contain it.
func (r *Request) ResolvedKeyARN() string {
	for _, resource := range r.resources[:r.resourceCount] {
		if resource.Type == TypeKey {
			return resource.ARN
		}
	}
	return ""
}

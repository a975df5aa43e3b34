package server

import (
	"context"
	"time"

	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/internal/trace"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/transport"
)

// These are the names of audited calls that are not kms operations, because their callers have no identity yet.
const (
	eventInit          = "InitializeCluster"
	eventUnseal        = "SubmitUnsealShare"
	eventCancelUnseal  = "CancelUnseal"
	eventRootAccessKey = "CreateRootAccessKey"
	eventFailover      = "FailoverSite"
	eventRestore       = "RestoreCluster"

	eventCollect       = "CollectKeyShares"
	eventCancelCollect = "CancelCollect"
)

// newCallRecord starts the audit record for an unauthenticated system call, such as init or unseal. The parameters must
// never include a share, a token or an attempt ID.
func (n *node) newCallRecord(ctx context.Context, who sys.Caller, name string, parameters ...audit.Pair) *audit.Record {
	return &audit.Record{Time: time.Now(), RequestID: who.RequestID, Source: kms.OpSeal.Source, Name: name, Region: n.cfg.Regions[0],
		SourceIP: who.Addr, UserAgent: who.UserAgent, Parameters: parameters, TLS: audit.TLSOf(who.TLS, who.Host), Node: n.cfg.Name, Door: "sys",
		TraceID: trace.From(ctx).Trace.String()}
}

// Refuse implements sys.Node.
func (n *node) Refuse(ctx context.Context, who sys.Caller, name string, err error) error {
	event := map[string]string{sys.RouteInit: eventInit, sys.RouteUnseal: eventUnseal,
		sys.RouteCancel:  eventCancelUnseal,
		sys.RouteRootKey: eventRootAccessKey, sys.RouteCollect: eventCollect,
		sys.RouteCancelCollect: eventCancelCollect, sys.RouteFailover: eventFailover}[name]
	return n.finishRecord(ctx, n.newCallRecord(ctx, who, event), err)
}

// newPeerRecord starts the audit record for an action that another node requested. The record is a service event, not
// an API call.
func (n *node) newPeerRecord(ctx context.Context, p transport.Peer, name string, details ...audit.Pair) *audit.Record {
	rec := n.newEventRecord(name)
	rec.Identity, rec.SourceIP, rec.Details = audit.Identity{Type: "Service", PrincipalID: p.Name}, p.Name, details
	rec.TraceID = trace.From(ctx).Trace.String()
	return rec
}

// addSealStatus adds the progress of unsealing to rec: to the response of a call, or to the details of an event.
func addSealStatus(rec *audit.Record, s sys.SealStatus) {
	to := &rec.Response
	if rec.Service {
		to = &rec.Details
	}
	*to = append(*to, audit.Bool("sealed", s.Sealed), audit.Int("threshold", int64(s.Threshold)),
		audit.Int("shares", int64(s.Shares)), audit.Int("progress", int64(s.Progress)))
	if s.AttemptLabel != "" {
		*to = append(*to, audit.Pair{Key: "attemptLabel", Value: s.AttemptLabel})
	}
}

// intend returns a function that writes the intent of a system call, once. Call it only after the caller has proved its
// authority: intents are never summarized, so anonymous callers could otherwise flood the log.
func (n *node) intend(rec *audit.Record) func() error {
	return func() error {
		if hasIntent(rec) || rec.ReadOnly {
			return nil
		}
		return n.audit.Intend(nil, rec)
	}
}

// hasIntent reports whether a record that is not written yet has an intent.
func hasIntent(rec *audit.Record) bool { return rec.EventID != [16]byte{} }

// finishRecord writes the audit record of a call that ended with err. It returns the error to send to the caller: err,
// or kms.CodeAuditBlocked if the record could not be written. If the write fails and the call may have changed
// something, the record is queued to be written later.
func (n *node) finishRecord(ctx context.Context, rec *audit.Record, err error) error {
	queues := hasIntent(rec)
	blocked := n.writeRecord(ctx, rec, err)
	if blocked == nil {
		return err
	}
	if !queues && !rec.ReadOnly && (err == nil || kms.CodeOf(err) == kms.CodeOutcomeUnknown) {
		n.audit.Later(*rec)
	}
	return blocked
}

// writeRecord writes the audit record of a call that ended with err. If it returns an error, the record was not
// written.
func (n *node) writeRecord(ctx context.Context, rec *audit.Record, err error) error {
	v := n.fsm.View()
	rec.Epoch, rec.Index = v.Epoch(), v.Index()
	if err != nil {
		e := kms.AsError(err)
		rec.SetError(e)
		rec.Response = nil
	}
	write := n.audit.Append
	if hasIntent(rec) {
		write = n.audit.Conclude
	}
	blocked := write(rec)
	if blocked != nil {
		n.log.DebugContext(ctx, "an audit record could not be written", "call", rec.Name, "error", blocked)
	}
	return blocked
}

// finishPeerRecord writes the audit record of a call from another node. A failure is only logged, because the other
// node gets its response either way.
func (n *node) finishPeerRecord(ctx context.Context, rec *audit.Record, err error) {
	if blocked := n.finishRecord(ctx, rec, err); kms.CodeOf(blocked) == kms.CodeAuditBlocked {
		n.log.ErrorContext(ctx, "a call from another node was served although its audit record could not be written",
			"call", rec.Name, "from", rec.SourceIP, "error", blocked)
	}
}

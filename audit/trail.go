package audit

import (
	"encoding/base64"
	"errors"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

// The names of the events that the trail records about itself. DESIGN.md describes their details.
const (
	eventStarted        = "AuditStarted"
	eventStopped        = "AuditStopped"
	eventHead           = "AuditHead"
	eventMissed         = "AuditRecordsMissed"
	eventRemoved        = "AuditFileRemoved"
	eventResumed        = "AuditResumed"
	eventDropped        = "AuditRecordsDropped"
	eventRefusalSummary = "UnauthenticatedRefusals"

	serviceEventSource = "lockstep" // eventSource
)

// serviceRecord returns a record of an event of the node itself.
func (l *Log) serviceRecord(name string, details ...Pair) Record {
	if details == nil {
		details = []Pair{}
	}
	return Record{Time: l.options.Now(), Source: serviceEventSource, Name: name, Node: l.options.Node,
		Identity: Identity{Type: "Service", PrincipalID: l.options.Node}, Details: details}
}

// startedRecord returns the AuditStarted record, which gives the sequence number and hash of the record before it.
// Normally that is the last record found at startup. It is a later record if the log first had to report missed
// records, or if an earlier attempt to write AuditStarted failed.
func (l *Log) startedRecord(seq uint64, prev chain.Hash) Record {
	names := make([]string, len(l.sinks))
	for i, m := range l.sinks {
		names[i] = m.name
	}
	return l.serviceRecord(eventStarted, Int("previousSeq", int64(seq-1)),
		Pair{Key: "previousHash", Value: prev.String()},
		Int("foundSeq", int64(l.resumedFrom.Seq)), Bool("clean", seq == l.cleanStart &&
			(l.resumedFrom.Clean || l.resumedFrom.Seq == 0)), Pair{Key: "bootId", Value: l.state.bootID},
		Pair{Key: "sinks", Value: strings.Join(names, ",")},
		Bool("possibleLoss", !l.resumedFrom.Clean && l.state.cacheWasLost()))
}

func (l *Log) stoppedRecord(uint64, chain.Hash) Record { return l.serviceRecord(eventStopped) }

// missedNotice returns the notice that a sink has missed the records up to the given sequence number. The caller must
// hold mu.
func (l *Log) missedNotice(m *sinkQueue, to uint64) notice {
	details := []Pair{{Key: "sink", Value: m.name}, Int("afterSeq", int64(m.lastAccepted.seq)),
		{Key: "afterHash", Value: m.lastAccepted.hash.String()}, Int("fromSeq", int64(m.gapStart)),
		Int("toSeq", int64(to)), {Key: "error", Value: m.gapErr.Error()}}
	if !m.file && m.buffered.confirmed < m.lastAccepted.seq {
		details = append(details, Int("unconfirmedFromSeq", int64(m.buffered.confirmed+1)))
	}
	if m.gapErr == errBehind || m.gapErr == errUnsynced {
		details = append(details, Bool("foundAtStart", true))
	}
	if began := l.state.began.Load(); began != 0 {
		details = append(details, Int("chainStartTime", began))
	}
	return func(uint64, chain.Hash) Record { return l.serviceRecord(eventMissed, details...) }
}

// signNoticeEvery limits the heads that a flapping sink causes, because each leads to a sync and an anchor.
const signNoticeEvery = 10 * time.Second

// signNotice requests a head after a sink has accepted a notice. The verifier trusts a notice only once it is signed,
// and a stream may lose the records that link it to a later head. A file beside another one may have missed an anchored
// record, and then needs the signature before the next restart. The caller must hold mu.
func (l *Log) signNotice(m *sinkQueue) {
	now := l.options.Now()
	if (!m.file || !l.hasSingleSink()) && l.signer != nil && !l.closed && l.hungErr == nil && !now.Before(m.signAfter) {
		m.signAfter = now.Add(signNoticeEvery)
		l.pending.wantHead = true
		l.wake()
	}
}

// sign appends an AuditHead record to b, with a signature that covers all earlier records.
func (l *Log) sign(b *batch) {
	head, public, sig := b.signer.Sign(l.seq, l.hash, b.createdAt)
	if sig == nil {
		return
	}
	b.head = head
	l.appendNotice(b, func(uint64, chain.Hash) Record {
		return l.serviceRecord(eventHead, Pair{Key: "clusterId", Value: head.Cluster}, Int("headSeq", int64(head.Seq)),
			Pair{Key: "headHash", Value: head.Hash.String()},
			Int("headTime", head.Time), Pair{Key: "publicKey", Value: base64.StdEncoding.EncodeToString(public)},
			Pair{Key: "signature", Value: base64.StdEncoding.EncodeToString(sig)},
			Pair{Key: "primarySink", Value: l.sinks[0].name})
	})
}

// announce is the function with which a sink writes an audit record about itself. It calls Log.announce for that sink.
type announce func(unsigned bool, name string, details ...Pair) error

// errUnsigned is returned when a record must be signed but the log has no Signer.
var errUnsigned = errors.New("the node is sealed, so it cannot sign the audit log")

// announce writes an audit record about an action of the sink m, followed by a signature over the chain. It returns nil
// only once m itself has accepted both, because the record must be in the sink that it describes. If the log has no
// signer, the parameter unsigned decides: true writes the record without a signature, and false writes nothing.
func (l *Log) announce(m *sinkQueue, unsigned bool, name string, details ...Pair) error {
	r := l.serviceRecord(name, details...)
	l.mu.Lock()
	if l.signer == nil && !unsigned {
		l.mu.Unlock()
		return errUnsigned
	}
	l.mu.Unlock()
	a := sinkWaiter{m, make(chan error, 1)}
	g, err := l.postNoticesWith(func(g *group) { g.wantHead, g.waiters = true, append(g.waiters, a) },
		func(uint64, chain.Hash) Record { return r })
	if err != nil {
		return err
	}
	if <-g.settled; g.err != nil {
		return g.err
	}
	wait := time.NewTimer(l.options.Timeout) // The other sinks may have been faster, so wait for this sink.
	defer wait.Stop()
	select {
	case err = <-a.result:
	case <-wait.C:
		err = ErrHung
	}
	if err == nil && g.signedHead == nil && !unsigned {
		err = errUnsigned
	}
	return err
}

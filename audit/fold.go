package audit

import (
	"net/netip"
	"strconv"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

// These limits bound the audit records for refused requests of unauthenticated callers. Even a flood from many
// addresses writes at most twice defaultRefusalsTotal individual records and maxRefusalSources + 1 summary records
// per second.
const (
	refusalWindow            = time.Second
	defaultRefusalsPerSource = 10  // default of Options.FoldAfter
	defaultRefusalsTotal     = 100 // default of Options.FoldOwn
	maxRefusalSources        = 256 // distinct sources per window; the rest are grouped as overflowSource
	// distinct event names or error codes per record; the rest are grouped as overflowName
	maxRefusalNames = 16
	overflowSource  = "others"
	overflowName    = "other"
)

// refusalCounter keeps unauthenticated callers from flooding the trail with refused requests. By default, each
// one-second window allows ten individual records per source address, and a hundred in total. Further refusals are
// counted, and written as one summary record per source when the window ends. A window starts with the first refusal
// after the previous window has ended. An IPv6 source is its /64 network.
//
// Beyond those limits, each existing identity that refusals name gets one record per window, up to another hundred.
// Otherwise one client's flood would hide the failures of every other client behind the same load balancer.
//
// A counted refusal gets its response before its summary is written. A crash therefore loses the counts of the current
// window and any summaries that are not written yet. While records cannot be written, refusals are not counted; the
// caller gets kms.CodeAuditBlocked instead.
type refusalCounter struct {
	log   *Log
	timer *time.Timer // fires only at the end of a window

	writeMu sync.Mutex // held during write, so that close waits for a write that the timer started

	mu                sync.Mutex
	sources           map[string]*tally // guarded by mu: tallies of this window; nil if no window is open
	individualRecords int               // guarded by mu: individual records in this window
	claims            map[string]bool   // guarded by mu: the identities that have a record in this window
	numSummarized     uint64            // guarded by mu: refusals counted since the start
	closed            bool              // guarded by mu
}

// tally counts the refusals of one source in one window.
type tally struct {
	source            string
	individualRecords int // refusals that got individual records
	count             uint64
	first, last       time.Time
	events            map[string]uint64
	codes             map[string]uint64 // by errorCode
	epoch, index      uint64            // version of the replicated state at the latest refusal
}

func (f *refusalCounter) init(l *Log) {
	f.log = l
	f.timer = time.AfterFunc(time.Hour, f.write)
	f.timer.Stop()
}

// tryCount counts the refusal r towards a summary record if the limits on individual records are reached. It returns
// true if it counted r, which must then not be written. If it returns an error, the client must get that error instead
// of the refusal.
func (f *refusalCounter) tryCount(r *Record) (bool, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return false, nil
	}
	if f.sources == nil {
		f.sources, f.claims, f.individualRecords = map[string]*tally{}, map[string]bool{}, 0
		f.timer.Reset(refusalWindow)
	}
	source := NetworkOf(r.SourceIP)
	t := f.sources[source]
	if t == nil {
		if len(f.sources) >= maxRefusalSources {
			source = overflowSource
			t = f.sources[source]
		}
		if t == nil {
			t = &tally{source: source}
			f.sources[source] = t
		}
	}
	isNewClaim := r.Claim.ARN != "" && !f.claims[r.Claim.ARN] && len(f.claims) < f.log.options.FoldOwn
	if isNewClaim {
		f.claims[r.Claim.ARN] = true
	}
	if t.individualRecords < f.log.options.FoldAfter && f.individualRecords < f.log.options.FoldOwn {
		t.individualRecords++
		f.individualRecords++
		return false, nil
	}
	if isNewClaim {
		return false, nil
	}
	if f.log.blocked.Load() != nil {
		return false, blockedError(errBlocked)
	}
	f.numSummarized++
	t.add(r)
	return true, nil
}

func (f *refusalCounter) summarizedCount() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.numSummarized
}

func (t *tally) add(r *Record) {
	if t.count == 0 {
		t.first, t.events, t.codes = r.Time, map[string]uint64{}, map[string]uint64{}
	}
	t.count++
	t.last, t.epoch, t.index = r.Time, r.Epoch, r.Index
	countName(t.events, r.Name)
	countName(t.codes, r.ErrorCode)
}

// countName increments the count for name. Names beyond the first maxRefusalNames are counted together as overflowName.
func countName(all map[string]uint64, name string) {
	if _, known := all[name]; !known && len(all) >= maxRefusalNames {
		name = overflowName
	}
	all[name]++
}

// formatCounts converts counts to decimal strings.
func formatCounts(all map[string]uint64) map[string]string {
	texts := make(map[string]string, len(all))
	for name, n := range all {
		texts[name] = strconv.FormatUint(n, 10)
	}
	return texts
}

// write passes the summary records of the finished window to the log, which retries them until enough sinks have them.
func (f *refusalCounter) write() {
	f.writeMu.Lock()
	defer f.writeMu.Unlock()
	f.mu.Lock()
	sources := f.sources
	f.sources = nil
	f.mu.Unlock()
	var counted []notice
	for _, t := range sources {
		if t.count > 0 {
			counted = append(counted, t.notice(f.log.options.Node))
		}
	}
	if counted != nil {
		// This cannot lose the summaries: Log.Close calls f.close before it closes the log.
		_, _ = f.log.postNotices(counted...)
	}
}

// close passes the remaining summaries to the log, before the log writes its last batch. Later refusals get individual
// records.
func (f *refusalCounter) close() {
	f.mu.Lock()
	f.closed = true
	f.mu.Unlock()
	f.timer.Stop()
	f.write()
}

func (t *tally) notice(node string) notice {
	r := Record{Time: t.last, Source: serviceEventSource, Name: eventRefusalSummary, SourceIP: t.source,
		Parameters: []Pair{Int("count", int64(t.count)), {Key: "firstTime", Value: string(appendTime(nil, t.first))},
			{Key: "lastTime", Value: string(appendTime(nil, t.last))}, {Key: "events", Object: formatCounts(t.events)}},
		Node: node, Epoch: t.epoch, Index: t.index}
	if len(t.codes) > 1 {
		r.Parameters = append(r.Parameters, Pair{Key: "errorCodes", Object: formatCounts(t.codes)})
	} else {
		for code := range t.codes { // All refusals had this code.
			r.ErrorCode = code
		}
	}
	return func(uint64, chain.Hash) Record { return r }
}

// NetworkOf returns the key under which refusals from addr are counted. That is the address itself for IPv4, and the
// /64 network for IPv6. If addr is not an IP address, it is returned truncated.
func NetworkOf(addr string) string {
	a, err := netip.ParseAddr(addr)
	if err != nil {
		if len(addr) > maxSource {
			return addr[:maxSource-len(cutMark)] + cutMark
		}
		return addr
	}
	if a = a.Unmap().WithZone(""); a.Is4() {
		return a.String()
	}
	p, _ := a.Prefix(64) // Prefix cannot fail for an IPv6 address.
	return p.String()
}

const maxSource = 64 // bytes kept of a source that is not an IP address

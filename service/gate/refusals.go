package gate

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/limit"
	"github.com/lockstep-kms/lockstep/kms"
)

// Lines a second about refused identities, as many as audit records of their own.
const (
	linesOfSource = 10
	linesOfAll    = 100
)

// refusalLines keep strangers from filling the log: what they can cause is counted beyond some lines a second.
type refusalLines struct {
	ofSource, ofAll *limit.Quota
	untold          atomic.Int64 // refusals since the last line
}

func newRefusalLines(now func() time.Time) *refusalLines {
	return &refusalLines{ofSource: limit.NewQuota(limit.QuotaConfig{PerSecond: linesOfSource, Entries: 1024, Now: now}),
		ofAll: limit.NewQuota(limit.QuotaConfig{PerSecond: linesOfAll, Entries: 1, Now: now})}
}

// take reports whether a refusal has a line, and how many before it had none.
func (l *refusalLines) take(source string) (bool, int64) {
	ok, _ := l.ofSource.Take(audit.NetworkOf(source))
	if ok {
		ok, _ = l.ofAll.Take("")
	}
	if !ok {
		l.untold.Add(1)
		return false, 0
	}
	return true, l.untold.Swap(0)
}

// logRefusal logs why an identity was refused: answers do not say, since they may go to strangers. Who is only told to come
// back later leaves no line.
func (r *Request) logRefusal(err error) {
	f, ok := errors.AsType[*auth.Failure](err)
	if !ok || f.Reason == "" || kms.CodeOf(err) == kms.CodeThrottled {
		return
	}
	ok, untold := r.gate.told.take(r.Call.Source)
	if !ok {
		return
	}
	with := []any{"reason", kms.Printable(f.Reason), "source", r.Call.Source}
	if auth.IsAccessKeyID(f.Identity) { // else it may be a secret in the wrong place
		with = append(with, "access_key", f.Identity)
	}
	if untold > 0 {
		with = append(with, "refused_without_line", untold)
	}
	r.Logger.InfoContext(r.Ctx, "an identity was refused", with...)
}

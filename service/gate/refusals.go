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

// Limits on log lines per second about failed authentications. They match the limits on individual audit records of
// such failures.
const (
	maxLinesPerSource = 10
	maxLinesTotal     = 100
)

// refusalLogLimiter keeps unauthenticated clients from flooding the log. Beyond a few lines per second, refusals are
// only counted.
type refusalLogLimiter struct {
	perSource, total *limit.Quota
	suppressed       atomic.Int64 // refusals not logged since the last line
}

func newRefusalLogLimiter(now func() time.Time) *refusalLogLimiter {
	return &refusalLogLimiter{perSource: limit.NewQuota(limit.QuotaConfig{PerSecond: maxLinesPerSource, Entries: 1024,
		Now: now}),
		total: limit.NewQuota(limit.QuotaConfig{PerSecond: maxLinesTotal, Entries: 1, Now: now})}
}

// take reports whether a refusal may be logged and, if so, how many refusals were suppressed since the last logged
// line.
func (l *refusalLogLimiter) take(source string) (bool, int64) {
	ok, _ := l.perSource.Take(audit.NetworkOf(source))
	if ok {
		ok, _ = l.total.Take("")
	}
	if !ok {
		l.suppressed.Add(1)
		return false, 0
	}
	return true, l.suppressed.Swap(0)
}

// logRefusal logs why authentication failed. The response does not give the reason, because it may go to an attacker. A
// request that is only throttled is not logged.
func (r *Request) logRefusal(err error) {
	f, ok := errors.AsType[*auth.Failure](err)
	if !ok || f.Reason == "" || kms.CodeOf(err) == kms.CodeThrottled {
		return
	}
	ok, untold := r.gate.refusalLog.take(r.Call.Source)
	if !ok {
		return
	}
	with := []any{"reason", kms.Printable(f.Reason), "source", r.Call.Source}
	if auth.IsAccessKeyID(f.Identity) { // Any other value might be a secret that was sent in the wrong field.
		with = append(with, "access_key", f.Identity)
	}
	if untold > 0 {
		with = append(with, "refused_without_line", untold)
	}
	r.Logger.InfoContext(r.Ctx, "an identity was refused", with...)
}

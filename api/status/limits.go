package status

import (
	"fmt"
	"slices"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
)

// JudgeLimits replaces the nodes' warnings about limits by findings that are more recent and name the holder. Call it
// after Judge.
func (r *Report) JudgeLimits(usage []kms.LimitUsage) {
	for _, got := range usage {
		i := slices.IndexFunc(limits.All, func(l *limits.Limit) bool { return l.Name == got.Limit })
		if i < 0 {
			continue // It is from a newer release, and its warning stays.
		}
		l := limits.All[i]
		u := limits.Use{Limit: l, Used: got.Used, Max: got.Max, Scope: kms.Scope{Account: got.Account},
			Holder: got.Holder}
		switch {
		case u.Warns() && l.Code == limits.AccountFull:
			r.Findings = slices.DeleteFunc(r.Findings, func(f Finding) bool { return f.Kind == someAccountFull })
			r.warnOnce(accountFull.With(got.Account, l.Setting))
		case u.Warns():
			r.withdrawWarningOf(l)
			use := fmt.Sprintf("%s has %d of at most %d %s", u.Owner(), u.Used, u.Max, l.Items)
			r.Warn(warningKinds[wire.WarningCode(u.Code())], use, l.Remedy)
		case l.Setting == "": // Another node may have a lower setting.
			r.withdrawWarningOf(l)
		}
	}
}

func (r *Report) withdrawWarningOf(l *limits.Limit) {
	r.Findings = slices.DeleteFunc(r.Findings, func(f Finding) bool { return isWarningOf(f, l) })
}

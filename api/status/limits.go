package status

import (
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/internal/phrase"
	"github.com/lockstep-kms/lockstep/kms"
)

// judgeLimitWarning reports a node's warning about a limit, unless another node has given it.
func (r *Report) judgeLimitWarning(w wire.NodeWarning) {
	if slices.Contains(r.Warnings, w.Text) {
		return
	}
	r.Warn(string(w.Code), "%s", w.Text)
	if i := slices.IndexFunc(limits.All, func(l *limits.Limit) bool { return l.Warning() == w.Text }); i >= 0 {
		r.Findings[len(r.Findings)-1].Advice = limits.All[i].Remedy
	} else if strings.HasPrefix(w.Text, phrase.RecoveryMemory) {
		r.replaceLastAdvice("memory")
	}
}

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
			r.withdraw(someAccountFull)
			r.warnAccountFull(got.Account, l.Setting)
		case u.Warns():
			r.withdraw(l.Warning())
			r.Warn(u.Code(), "%s has %d of at most %d %s", u.Owner(), u.Used, u.Max, l.Items)
			r.Findings[len(r.Findings)-1].Advice = l.Remedy
		case l.Setting == "": // Another node may have a lower setting.
			r.withdraw(l.Warning())
		}
	}
}

func (r *Report) withdraw(text string) {
	r.Warnings = slices.DeleteFunc(r.Warnings, func(w string) bool { return w == text })
	r.Findings = slices.DeleteFunc(r.Findings, func(f kms.Finding) bool { return f.Text == text })
}

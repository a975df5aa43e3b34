// Package limits is the table of the limits that fill up over time. Enforcement, metrics, node warnings, doctor and the
// reference page all read it. Package service/usage measures the rows.
package limits

import (
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
)

// Limit is one row of the table.
type Limit struct {
	Name    string // the metric's label; never renamed
	Items   string // what is counted
	Per     string // the type of holder
	Max     int    // 0 if Setting or the holder determines it
	Setting string // the node setting under "limits", if any
	Code    string // the code of its warning
	Remedy  string
}

// The values of Limit.Code.
const (
	Problem     = "limit_near"     // At the limit, applications start to fail.
	Reminder    = "limit_reminder" // At the limit, applications keep working. It may be impossible to free room.
	AccountFull = "account_full"   // like Problem, for the bytes of an account
	Silent      = "none"           // The limit is reached in normal use.
)

// All lists every limit.
var All []*Limit

func fixed(name string, most int, items, per, code, remedy string) *Limit {
	All = append(All, &Limit{Name: name, Items: items, Per: per, Max: most, Code: code, Remedy: remedy})
	return All[len(All)-1]
}

func configured(name, setting, items, code, remedy string) *Limit {
	l := fixed(name, 0, items, "account", code, "raise limits."+setting+" on every node, or "+remedy)
	l.Setting = setting
	return l
}

// Errorf returns the error for a request that the limit refuses. A test rejects other uses of kms.CodeLimitExceeded,
// except for the bounds on a single request, so that no limit can be enforced without a row.
func (l *Limit) Errorf(format string, args ...any) *kms.Error {
	if l == SecretBytes {
		format += " To find the largest secrets, run 'lockstep secret list --sizes'."
	}
	return kms.Errorf(kms.CodeLimitExceeded, format, args...)
}

// Reached returns the usual error for a holder that has as many items as it may.
func (l *Limit) Reached(holder string, most int64) *kms.Error {
	return l.Errorf("%s has %d %s, which is the limit. %s.", holder, most, l.Items,
		strings.ToUpper(l.Remedy[:1])+l.Remedy[1:])
}

// Threshold returns the share of the limit at which its warning and its alert start.
func (l *Limit) Threshold() float64 {
	if l.Code == AccountFull {
		return 0.95
	}
	return 0.9
}

// Warning returns the text of the node warning. It names no holder, because anyone may read it. Commands of
// release 9 compare this text with their own.
func (l *Limit) Warning() string {
	return "the limit on " + l.Items + " per " + l.Per + " is reached or nearly reached"
}

// RecoveryMemory stands for a limit's name in the warning that a node lacks the memory for a recovery.
const RecoveryMemory = "recovery_memory"

// Use is how much of a limit one holder uses.
type Use struct {
	Limit     *Limit
	Used, Max int64
	Scope     kms.Scope // the holder's account and region, where they apply
	Holder    string    // such as "role ci"; empty for an account or the cluster
}

// Use returns a use of a limit that has a fixed maximum.
func (l *Limit) Use(used int) Use { return Use{Limit: l, Used: int64(used), Max: int64(l.Max)} }

// Ratio returns the share of the limit that is used. It can exceed 1, for example after a merge.
func (u Use) Ratio() float64 { return float64(u.Used) / float64(max(u.Max, 1)) }

// Warns reports whether the use calls for a warning.
func (u Use) Warns() bool { return u.Limit.Code != Silent && u.Ratio() >= u.Limit.Threshold() }

// Code returns the code of the use's warning. It is "limit_reached" for a full limit that locks callers out.
func (u Use) Code() string {
	logins := []*Limit{RoleTokens, AccountTokens, RoleSecretIDs, AccountSecretIDs}
	if u.Used >= u.Max && slices.Contains(logins, u.Limit) {
		return "limit_reached"
	}
	return u.Limit.Code
}

// Owner names the holder with its account.
func (u Use) Owner() string {
	switch {
	case u.Limit.Per == "cluster":
		return "the cluster"
	case u.Holder != "":
		return u.Holder + " in account " + u.Scope.Account
	case u.Limit.Per == "account":
		return "account " + u.Scope.Account
	}
	return "one " + u.Limit.Per + " in account " + u.Scope.Account
}

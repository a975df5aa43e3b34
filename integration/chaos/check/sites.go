package check

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// Never is the end of a period that has not ended.
const Never = time.Duration(math.MaxInt64)

// SiteBound returns the object whose value is the revocation bound of a site: a duration, or "default".
func SiteBound(site string) string { return "bound of site " + site }

// Failover is a fork of the cluster's history. The survivors continue a prefix of the old history, and the nodes that
// are left behind may continue all of it.
type Failover struct {
	Begin      time.Duration // the operator's first command; the site has been cut off since before it
	CompleteAt time.Duration // The prefix has every change that was acknowledged before this time.
	LeftBehind []string
	Retired    time.Duration // when the nodes that were left behind gave their last response from the old history

	WholeSite     bool          // whether every node of the surviving site took part
	AwayAfter     time.Duration // how long rotated material waits for a site
	NewKeysArrive bool          // whether a new key is acknowledged only once the surviving site has it
}

// inOld reports whether a response came from a node that the failover left behind, or was going to.
func (f Failover) inOld(node string, at time.Duration) bool {
	return at <= f.Retired && slices.Contains(f.LeftBehind, node)
}

// inNew reports whether a response may have come from the new history.
func (f Failover) inNew(node string, at time.Duration) bool {
	return at >= f.Begin && !f.inOld(node, at)
}

// mayLack reports whether the new history may lack the state that a response was based on.
func (f Failover) mayLack(node string, at time.Duration) bool {
	return at >= f.CompleteAt && f.inOld(node, at)
}

// shortestElection is the least time that a change takes if its leader is lost, and its node makes another attempt.
const shortestElection = 500 * time.Millisecond

// forkShift is longer than any run with sites. It is round, so that the true time can be read from a shifted one.
const forkShift = 10_000 * time.Second

// unforked returns the operations as one history. A failover becomes a backup at the fork, the rest of the old history,
// a restore of that backup, and then the new history, shifted by forkShift. So both histories must be linearizable, and
// the new one must begin with a value that the old one had at CompleteAt or later.
func (h *History) unforked() []Op {
	ops := h.Ops
	for i, f := range slices.Backward(h.Failovers) {
		name, turn := fmt.Sprint("failover ", i+1), f.Begin+forkShift/2
		next := []Op{{Verb: Backup, Value: name, Outcome: Done, Begin: f.CompleteAt, End: f.Begin},
			{Verb: Restore, Value: name, Outcome: Done, Begin: turn, End: turn}}
		for _, o := range ops {
			if o.Verb == Write && o.Outcome == Refused && o.End >= f.Begin {
				continue // The caller named a grant of the other history.
			}
			o.stray = o.stray || o.Begin <= f.Retired && (o.Repeated || o.End-o.Begin >= shortestElection)
			// Each history may have applied one attempt. A node repeats a change itself if the leader is lost.
			changes := slices.Contains([]Verb{Add, Write, Create, Change, Edit}, o.Verb)
			spans := changes && o.Begin <= f.Begin && f.Begin <= o.End
			if spans || o.Repeated && o.End >= f.Begin && o.Begin <= f.Retired {
				earlier := o
				earlier.Outcome, earlier.Repeated = Unknown, false
				next = append(next, earlier)
			}
			if f.inNew(o.Node, o.End) {
				if o.End += forkShift; o.Begin > f.Begin {
					o.Begin += forkShift
				}
			}
			next = append(next, o)
		}
		ops = next
	}
	return ops
}

// separated reports whether a failover kept a revocation from the node at which the right was used. A wait=all in the
// new history has no such excuse, because it must name the nodes that were left behind for as long as they may serve.
func (h *History) separated(revoked, use Op) bool {
	return slices.ContainsFunc(h.Failovers, func(f Failover) bool {
		return f.mayLack(revoked.Node, revoked.End) && f.inNew(use.Node, use.End) ||
			!revoked.WaitAll && f.inNew(revoked.Node, revoked.End) && f.inOld(use.Node, use.End)
	})
}

// ReportAge is how old a node's last exchange with the leader can be in a healthy cluster: a second between two
// exchanges, and a few round trips between sites.
const ReportAge = 1500 * time.Millisecond

// inOtherHistory reports whether a failover excuses that a node lacks the material of a ciphertext until a merge.
func (h *History) inOtherHistory(d Decryption) bool {
	return slices.ContainsFunc(h.Failovers, func(f Failover) bool {
		if f.inOld(d.Node, d.At) {
			return f.inNew(d.EncryptedBy, d.EncryptedAt)
		}
		newKey := h.KeysCreated[d.Key] > f.CompleteAt && !f.NewKeysArrive
		away := d.EncryptedAt > f.CompleteAt-ReportAge+f.AwayAfter
		return d.At >= f.Begin && f.mayLack(d.EncryptedBy, d.EncryptedAt) && (newKey || away || !f.WholeSite)
	})
}

// Duty is a period in which a node must serve, or must not.
type Duty struct {
	Node     string
	Kind     DutyKind
	From, To time.Duration
}

// DutyKind says what a node must do, and why.
type DutyKind string

// The kinds of duties.
const (
	WithinBound DutyKind = "must decrypt within its site's bound"
	PastBound   DutyKind = "must refuse after its site's bound"
	Fenced      DutyKind = "must refuse, since a failover left it behind"
	Switching   DutyKind = "must serve every call during a switchover"
)

// Attempt is a call whose result shows whether a node serves.
type Attempt struct {
	Node       string
	Begin, End time.Duration
	Error      string // "" if the node served
}

// RestoreBlock is how long an interrupted restore may block writes: a minute, and the leader's time to notice.
const RestoreBlock = 70 * time.Second

// awaitsRestore reports whether a write was refused because a restore had just been interrupted.
func (h *History) awaitsRestore(a Attempt) bool {
	isRecent := func(at time.Duration) bool { return at <= a.End && a.Begin < at+RestoreBlock }
	isBlocked := strings.Contains(a.Error, "A backup is being restored")
	return isBlocked && slices.ContainsFunc(h.InterruptedRestores, isRecent)
}

func (h *History) findNeglectedDuty() string {
	for _, d := range h.Duties {
		attempts, serves := h.Probes, d.Kind == WithinBound
		if d.Kind == Switching {
			attempts, serves = slices.DeleteFunc(slices.Clone(h.Outages), h.awaitsRestore), true
		}
		for _, a := range attempts {
			if a.Node == d.Node && d.From <= a.Begin && a.End <= d.To && (a.Error == "") != serves {
				return fmt.Sprintf("from %.4f on %s %s, and a call of %.4f ends with the error %q", d.From.Seconds(),
					d.Node, d.Kind, a.Begin.Seconds(), a.Error)
			}
		}
	}
	return ""
}

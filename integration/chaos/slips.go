package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/kms"
)

// mistake is a mistake that a tired operator can make in a ceremony.
type mistake string

const (
	noMistake    mistake = ""
	forgotDryRun mistake = "for-drill" // The operator forgets --drill or --dry-run.
	twice        mistake = "twice"
	interrupted  mistake = "interrupted" // by Ctrl-C, or by a crash of the node that serves the call
	outOfOrder   mistake = "out-of-order"
	wrongBackup  mistake = "wrong-backup" // also the wrong copy of a data directory
	wrongShares  mistake = "wrong-shares"
	collected    mistake = "collected" // Holders submit their shares one by one, and some make mistakes.
	wrongSite    mistake = "wrong-site"
	atTwoNodes   mistake = "at-two-nodes" // Two operators give the command at once.
	unconfirmed  mistake = "unconfirmed"  // The operator gives --dry-run, or no yes.
	hasty        mistake = "hasty"        // The command follows the return of the link at once.
	nodeDown     mistake = "node-down"
)

// mistakesByCeremony lists the ceremonies and the mistakes that are possible in each. A schedule names a combination
// such as "restore-twice".
var mistakesByCeremony = []struct {
	ceremony string
	with     func(mistake) action
	kinds    []mistake
}{
	{"restore", restoreCarelessly, []mistake{forgotDryRun, twice, interrupted, wrongBackup, wrongShares}},
	{"merge", merge, []mistake{twice, interrupted, wrongBackup, wrongShares}},
	{"recover", recoverCarelessly, []mistake{forgotDryRun, twice, interrupted, wrongBackup}},
	{"release", releaseCarelessly, []mistake{twice, interrupted, outOfOrder}},
	{"rekey", rekeyCarelessly, []mistake{twice, interrupted, outOfOrder, wrongShares, collected}},
	{"root-access-key", replaceRootKey, []mistake{twice, interrupted, wrongShares, collected}},
	{"remove", demoteOrRemove("remove", removeMember), []mistake{twice, interrupted, outOfOrder}},
	{"demote", demoteOrRemove("demote", demoteMember), []mistake{twice, interrupted, outOfOrder}},
	{"replace", replaceCarelessly, []mistake{twice, interrupted, outOfOrder}},
	{"take-level", takeLevelCarelessly, []mistake{twice, interrupted}},
	{"switchover", switchover, []mistake{twice, interrupted, outOfOrder}},
	{"failover", failover, []mistake{forgotDryRun, outOfOrder, twice, atTwoNodes, interrupted, wrongShares, wrongSite}},
	{"rejoin", rejoin, []mistake{unconfirmed, outOfOrder, hasty, twice, interrupted, nodeDown, wrongShares, wrongSite}},
}

func init() {
	for _, row := range mistakesByCeremony {
		for _, how := range row.kinds {
			actions[row.ceremony+"-"+string(how)] = row.with(how)
		}
	}
}

// commandDurations holds the approximate durations of the commands that make several changes. An interruption happens
// at a random time within that duration.
var commandDurations = map[string]time.Duration{"restore": 30 * time.Millisecond, "merge": 25 * time.Millisecond,
	"remove": 10 * time.Millisecond, "demote": 10 * time.Millisecond, "replace": 10 * time.Millisecond,
	"switchover": 30 * time.Millisecond}

// shareHolders stands for the people who hold key shares. It passes their shares to the callback.
type shareHolders func(call func([]kms.SensitiveString) error) error

func (r *run) withCorrectShares(call func([]kms.SensitiveString) error) error {
	_, err := r.withShares(call)
	return err
}

// wrongShares returns holders who supply too few shares, the same share twice, shares of another set, or a mixture of
// sets.
func (r *run) wrongShares() shareHolders {
	var one, other []kms.SensitiveString
	r.withLock(func(*check.History) { one, other = pick(r.rng, r.shares...), pick(r.rng, r.shares...) })
	choices := [][]kms.SensitiveString{one[:1], {one[0], one[0]}}
	if one[0] != other[0] {
		choices = append(choices, other, other, []kms.SensitiveString{one[0], other[1]})
	}
	shares := pick(r.rng, choices...)
	return func(call func([]kms.SensitiveString) error) error { return call(shares) }
}

// command is one operator command, sent to one node. It may run concurrently with the goroutine that performs the
// schedule's steps.
type command func(context.Context, shareHolders) error

// callResults holds the errors with which the calls of a ceremony ended.
type callResults []error

func (e callResults) any(o check.Outcome) bool {
	return slices.ContainsFunc(e, func(err error) bool { return outcome(err) == o })
}

// perform runs a command with the given mistake. It implements the mistakes named twice, wrongShares and interrupted,
// and leaves all others to the caller. The statistics count a mistake only if it really happened; for example, a
// command may finish before it can be interrupted. The first result holds the command's errors. The second reports a
// failure of the run itself.
func (r *run) perform(ceremony string, how mistake, n *node, do command) (calls callResults, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 4*callTimeout)
	defer cancel()
	var came bool
	switch how {
	case twice:
		calls = callResults{do(ctx, r.withCorrectShares)}
		err = r.runFor(pick(r.rng, 0, 0, time.Second))
		calls = append(calls, do(ctx, r.withCorrectShares))
		came = calls.any(check.Done)
	case wrongShares:
		calls = callResults{do(ctx, r.wrongShares())}
		came = calls[0] != nil && wasDecided(calls[0])
	case interrupted:
		moment := time.Duration(r.rng.Int64N(int64(cmp.Or(commandDurations[ceremony], 4*time.Millisecond))))
		if ceremony == "failover" { // It changes nothing until it has waited for the lost nodes.
			moment = surveyTime + moment*pick[time.Duration](r.rng, -100, 1, 1, 3, 100)
		}
		if ceremony == "rejoin" { // It makes several calls across the link.
			moment = time.Duration(r.rng.Int64N(int64(40*time.Millisecond + 12*r.sites.roundTrip)))
		}
		done := make(chan error, 1)
		go func() { done <- do(ctx, r.withCorrectShares) }()
		time.Sleep(moment)
		if down, _ := n.Down(); len(done) == 0 && !down {
			if came = true; r.rng.IntN(2) == 0 {
				cancel()
			} else {
				err = r.beginShutdown(n, pick(r.rng, Kill, PowerCut, TornWrite, KillAtAnswer))
			}
		}
		calls = callResults{<-done}
	default:
		calls = callResults{do(ctx, r.withCorrectShares)}
		came = wasDecided(calls[0])
	}
	for _, call := range calls {
		if r.tracef("operator: %s %s: %v", ceremony, how, call); codeOf(call) == kms.CodeInternal {
			r.withLock(func(h *check.History) { h.InternalError = "the operator's " + ceremony + ": " + call.Error() })
		}
	}
	if came {
		r.countMistake(ceremony, how)
	}
	return calls, err
}

// wasDecided reports whether the cluster accepted or rejected the call that returned err. It returns false if the call
// failed because of a fault.
func wasDecided(err error) bool {
	faults := []kms.Code{kms.CodeSealed, kms.CodeNoLease, kms.CodeNoQuorum, kms.CodeCannotConfirm, kms.CodeUnavailable}
	return err == nil || codeOf(err) != "" && outcome(err) != check.Unknown && !slices.Contains(faults, codeOf(err))
}

func (r *run) countMistake(ceremony string, how mistake) {
	if how != noMistake {
		r.count("slip " + ceremony + "-" + string(how))
	}
}

func (r *run) recordMisreport(format string, args ...any) {
	r.withLock(func(h *check.History) { h.Misreport = fmt.Sprintf(format, args...) })
}

// withUsersPaused runs f while the users and the operator's background calls are stopped. It is for steps such as a
// restore. A call that was retried across such a step could legitimately be applied twice or be refused.
func (r *run) withUsersPaused(f func() error) error {
	r.operator.stop()
	r.users.stop()
	r.paused = true
	err := f()
	if r.paused = false; err == nil || errors.Is(err, errSkip) {
		r.users.start()
	}
	return err
}

// settle ends all faults, and gives calls with an unknown outcome time to take effect.
func (r *run) settle(calls callResults) error {
	if calls.any(check.Unknown) {
		if err := errors.Join(r.repair(), r.runFor(time.Second)); err != nil {
			return err
		}
	}
	return r.healAll()
}

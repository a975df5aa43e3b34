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

// slip is a way in which a tired operator gets a ceremony wrong.
type slip string

const (
	noSlip      slip = ""
	forDrill    slip = "for-drill" // --drill or --dry-run is forgotten
	twice       slip = "twice"
	interrupted slip = "interrupted" // by Ctrl-C, or by the end of the node that was asked
	outOfOrder  slip = "out-of-order"
	wrongBackup slip = "wrong-backup" // or the wrong copy of a data directory
	wrongShares slip = "wrong-shares"
	collected   slip = "collected" // holders submit their shares one by one, and some of them err
)

// slips lists the ceremonies and what can go wrong with each. A schedule names a pair like "restore-twice".
var slips = []struct {
	ceremony string
	with     func(slip) action
	kinds    []slip
}{
	{"restore", restoreCarelessly, []slip{forDrill, twice, interrupted, wrongBackup, wrongShares}},
	{"merge", merge, []slip{twice, interrupted, wrongBackup, wrongShares}},
	{"recover", recoverCarelessly, []slip{forDrill, twice, interrupted, wrongBackup}},
	{"release", releaseCarelessly, []slip{twice, interrupted, outOfOrder}},
	{"rekey", rekeyCarelessly, []slip{twice, interrupted, outOfOrder, wrongShares, collected}},
	{"root-access-key", replaceRootKey, []slip{twice, interrupted, wrongShares, collected}},
	{"remove", oust("remove", removeMember), []slip{twice, interrupted, outOfOrder}},
	{"demote", oust("demote", demoteMember), []slip{twice, interrupted, outOfOrder}},
	{"replace", replaceCarelessly, []slip{twice, interrupted, outOfOrder}},
	{"take-level", takeLevelCarelessly, []slip{twice, interrupted}},
}

func init() {
	for _, row := range slips {
		for _, how := range row.kinds {
			actions[row.ceremony+"-"+string(how)] = row.with(how)
		}
	}
}

// lasts is about how long the commands take that make several changes. An interruption falls anywhere within that.
var lasts = map[string]time.Duration{"restore": 30 * time.Millisecond, "merge": 25 * time.Millisecond,
	"remove": 10 * time.Millisecond, "demote": 10 * time.Millisecond, "replace": 10 * time.Millisecond}

// holders hand key shares to a call.
type holders func(call func([]kms.SensitiveString) error) error

func (r *run) rightShares(call func([]kms.SensitiveString) error) error {
	_, err := r.withShares(call)
	return err
}

// wrongShares returns holders who bring too few shares, one twice, those of another set, or a mixture.
func (r *run) wrongShares() holders {
	var one, other []kms.SensitiveString
	r.note(func(*check.History) { one, other = pick(r.rng, r.shares...), pick(r.rng, r.shares...) })
	choices := [][]kms.SensitiveString{one[:1], {one[0], one[0]}}
	if one[0] != other[0] {
		choices = append(choices, other, other, []kms.SensitiveString{one[0], other[1]})
	}
	shares := pick(r.rng, choices...)
	return func(call func([]kms.SensitiveString) error) error { return call(shares) }
}

// command is one command of the operator, sent to one node. It runs beside the director.
type command func(context.Context, holders) error

// ending is how the calls of a ceremony ended.
type ending []error

func (e ending) any(o check.Outcome) bool {
	return slices.ContainsFunc(e, func(err error) bool { return outcome(err) == o })
}

// perform gives a command with one of the slips that all ceremonies share. It counts the slip if that came about: a
// command that is over before its interruption was not interrupted. The error is the world's.
func (r *run) perform(ceremony string, how slip, n *node, do command) (calls ending, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 4*timeout)
	defer cancel()
	var came bool
	switch how {
	case twice:
		calls = ending{do(ctx, r.rightShares)}
		err = r.pass(pick(r.rng, 0, 0, time.Second))
		calls = append(calls, do(ctx, r.rightShares))
		came = calls.any(check.Done)
	case wrongShares:
		calls = ending{do(ctx, r.wrongShares())}
		came = calls[0] != nil && answeredByChoice(calls[0])
	case interrupted:
		moment := time.Duration(r.rng.Int64N(int64(cmp.Or(lasts[ceremony], 4*time.Millisecond))))
		done := make(chan error, 1)
		go func() { done <- do(ctx, r.rightShares) }()
		time.Sleep(moment)
		if down, _ := n.Down(); len(done) == 0 && !down {
			if came = true; r.rng.IntN(2) == 0 {
				cancel()
			} else {
				err = r.finish(n, pick(r.rng, Kill, PowerCut, TornWrite, KillAtAnswer))
			}
		}
		calls = ending{<-done}
	default:
		calls = ending{do(ctx, r.rightShares)}
		came = answeredByChoice(calls[0])
	}
	for _, call := range calls {
		if r.say("operator: %s %s: %v", ceremony, how, call); codeOf(call) == kms.CodeInternal {
			r.note(func(h *check.History) { h.Internal = "the operator's " + ceremony + ": " + call.Error() })
		}
	}
	if came {
		r.slipped(ceremony, how)
	}
	return calls, err
}

// answeredByChoice reports whether a call was judged, and did not just meet a fault.
func answeredByChoice(err error) bool {
	faults := []kms.Code{kms.CodeSealed, kms.CodeNoLease, kms.CodeNoQuorum, kms.CodeCannotConfirm, kms.CodeUnavailable}
	return err == nil || codeOf(err) != "" && outcome(err) != check.Unknown && !slices.Contains(faults, codeOf(err))
}

func (r *run) slipped(ceremony string, how slip) {
	if how != noSlip {
		r.count("slip " + ceremony + "-" + string(how))
	}
}

func (r *run) misreport(format string, args ...any) {
	r.note(func(h *check.History) { h.Misreport = fmt.Sprintf(format, args...) })
}

// pausing sends users and other operators away for a ceremony after which a retry of theirs would rightly be applied a
// second time, or be refused.
func (r *run) pausing(f func() error) error {
	r.operator.stop()
	r.users.stop()
	r.paused = true
	err := f()
	if r.paused = false; err == nil || errors.Is(err, errSkip) {
		r.users.start()
	}
	return err
}

// settle ends all faults, and gives calls whose outcome is unknown the time to take effect.
func (r *run) settle(calls ending) error {
	if calls.any(check.Unknown) {
		if err := errors.Join(r.repair(), r.pass(time.Second)); err != nil {
			return err
		}
	}
	return r.mend()
}

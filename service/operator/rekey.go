package operator

import (
	"context"
	"encoding/hex"
	"errors"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/seal/recipient"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// A rekey makes two changes. The first writes the complete new seal configuration into a record of its own, which has no effect yet. The
// second puts it in the place of the present one, byte for byte, once a threshold of its shares has opened it. So at every moment one
// set of shares opens the cluster. Before the second change the unsealed members get the shares, so they change to the new keys
// without a pause.

const (
	// questionKeys has a member take the keys that are to follow. See gate.AskMembers.
	questionKeys = 4
	keysTime     = 700 * time.Millisecond // for a member to have the record: less than the second for which members are waited
	keysTries    = 3

	restorePause = 10 * time.Minute // a restore of which nothing was heard for so long was given up

	provenRoom = 128 // bytes by which the record of a rekey grows until all of its shares are proven
)

func rekeyHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpRekey] = gate.Write(checkRekey, rekey, replayRekey, gate.Fresh, gate.AuditResponse(func(_ *gate.Request, a *ceremony.RekeyAnswer) []audit.Pair {
		return audit.Texts("rekeyId", a.RekeyID)
	}))
	all[kms.OpRekeyStatus] = gate.Read(nil, rekeyStatus)
	all[kms.OpRekeyProve] = gate.Write(nil, proveShares, replayProve, gate.Fresh, gate.AuditResponse(provenElements))
	all[kms.OpRekeyFinish] = gate.Write(nil, finishRekey, gate.Replay(replayed, finished), gate.Fresh, gate.AuditResponse(finishElements))
	all[kms.OpRekeyCancel] = gate.Write(nil, cancelRekey, replayCancel, gate.Fresh, gate.AuditResponse(
		func(*gate.Request, *kms.Empty) []audit.Pair { return nil }))
}

// takeKeyShares notes how many shares are given, and nothing else about them.
func takeKeyShares(r *gate.Request, m *validate.Field, v reflect.Value) error {
	r.NoteInt(m.Name, v.Len())
	return m.Refuse("", v)
}

func provenElements(_ *gate.Request, a *ceremony.RekeyStatusAnswer) []audit.Pair {
	p := a.Pending
	if p == nil { // it ended before the request was repeated
		return nil
	}
	return append(audit.Texts("rekeyId", p.RekeyID), audit.Int("proven", int64(len(p.Proven))), audit.Int("shares", int64(p.Shares)))
}

func finishElements(_ *gate.Request, a *ceremony.RekeyFinishAnswer) []audit.Pair {
	all := append(audit.Texts("rekeyId", a.RekeyID), audit.Int("threshold", int64(a.Threshold)), audit.Int("shares", int64(a.Shares)), audit.Int("unproven", int64(len(a.Missing))))
	return audit.AppendList(all, "missed", a.Missed)
}

func texts(shares []kms.SensitiveString) []string {
	all := make([]string, len(shares))
	for i, s := range shares {
		all[i] = string(s)
	}
	return all
}

func checkRekey(_ *gate.Request, q *ceremony.RekeyRequest) error {
	if len(q.Recipients) > 0 {
		if _, err := recipient.Parse(q.Recipients); err != nil {
			return err
		}
		if len(q.Recipients) != q.Shares {
			return kms.Errorf(kms.CodeValidation, "%d recipients cannot hold %d shares: each holds one.", len(q.Recipients), q.Shares)
		}
	}
	return seal.Params{Shares: q.Shares, Threshold: q.Threshold, AllowSingle: true}.Check()
}

// mayRekey refuses a rekey that the level does not allow, or beside another one or a restore.
func mayRekey(r *gate.Request) error {
	if err := r.View.Allow(level.Rekeying); err != nil {
		return err
	}
	switch pending, err := r.View.Rekey(); {
	case err != nil:
		return err
	case pending != nil:
		return kms.Errorf(kms.CodeConflict, "The rekey %s is under way since %s: "+
			"'lockstep operator rekey finish' or 'lockstep operator rekey cancel' ends it.",
			pending.ID, audit.Stamp(kms.Time(pending.Created)))
	}
	if staged := r.View.StagedAt(); staged > r.LogNow()-restorePause.Milliseconds() {
		return kms.Errorf(kms.CodeConflict, "A backup is being restored: parts of it came at %s. "+
			"If that was given up, begin the rekey %d minutes later.",
			audit.Stamp(kms.Time(staged)), int(restorePause.Minutes()))
	}
	return nil
}

// rekey makes a set of shares that is to take over, for callers with a threshold of the present ones.
func rekey(r *gate.Request, q *ceremony.RekeyRequest) (*gate.Change, error) {
	if err := r.AllowAll(); err != nil {
		return nil, err
	}
	terms, err := RekeyTerms(r, q)
	if err != nil {
		return nil, err
	}
	given, err := r.KeyShares(q.KeyShares, terms)
	if err != nil {
		return nil, err
	}
	present, guard, err := r.View.SealConfig()
	if err != nil {
		return nil, err
	}
	if err := r.View.Barrier().Prove(present, texts(given)); err != nil {
		return nil, err
	}
	next, shares, err := r.View.Barrier().Rekey(present, seal.Params{Shares: q.Shares, Threshold: q.Threshold, AllowSingle: present.Threshold == 1}, q.SharesOnly)
	if err != nil {
		return nil, err
	}
	defer func() {
		for _, s := range shares {
			s.Wipe()
		}
	}()
	pending := &kms.Rekey{Schema: 1, ID: hex.EncodeToString(next.SetID[:]), Created: r.LogNow(), SharesOnly: q.SharesOnly, Terms: r.View.EndedTerms(0)}
	if !q.SharesOnly {
		pending.Terms = r.View.ReplacingTerm()
	}
	if pending.Config, err = next.Encode(); err != nil {
		return nil, err
	}
	answer := &ceremony.RekeyAnswer{RekeyID: pending.ID, Threshold: q.Threshold}
	if len(q.Recipients) == 0 {
		for _, s := range shares {
			answer.Shares = append(answer.Shares, kms.SensitiveString(s))
		}
	} else {
		if err := encrypt(pending, q.Recipients, shares); err != nil {
			return nil, err
		}
		answer = begun(pending, next)
	}
	ref := r.View.IDs().Rekey()
	c := &gate.Change{Event: "rekey.begun", Answer: answer}
	c.Guard(guard, catalog.Absent(ref))
	if err := c.Put(r, ref, pending); err != nil {
		return nil, err
	}
	if len(c.Writes[0].Body)+provenRoom > fsm.MaxBody {
		return nil, kms.Errorf(kms.CodeValidation, "The shares, encrypted to these recipients, are too long to be kept until the rekey is finished: name shorter keys. Nothing was changed.")
	}
	return c, nil
}

// encrypt puts the shares into the record, each encrypted to its holder.
func encrypt(pending *kms.Rekey, recipients []string, shares []secret.Bytes) error {
	all, err := recipient.Parse(recipients)
	if err != nil {
		return err
	}
	for _, to := range all {
		pending.Recipients = append(pending.Recipients, to.Name)
	}
	pending.Encrypted, err = recipient.EncryptAll(all, shares)
	return err
}

// begun answers from the record of shares that are encrypted.
func begun(pending *kms.Rekey, next seal.Config) *ceremony.RekeyAnswer {
	answer := &ceremony.RekeyAnswer{RekeyID: pending.ID, Threshold: int(next.Threshold)}
	for _, file := range pending.Encrypted {
		answer.Shares = append(answer.Shares, kms.SensitiveString(file))
	}
	return answer
}

// replayRekey answers a repeated request. It has only encrypted shares again: others were in the first answer alone.
func replayRekey(r *gate.Request, rs *gate.Records) (any, error) {
	pending, err := replayed(r, rs)
	if err != nil {
		return nil, err
	}
	if len(pending.Encrypted) > 0 {
		next, err := seal.DecodeConfig(pending.Config)
		return begun(pending, next), err
	}
	return nil, kms.Errorf(kms.CodeConflict, "The rekey was begun, but its shares were in an answer that got lost. The present shares stay valid: 'lockstep operator rekey cancel', then begin again.")
}

func replayed(r *gate.Request, rs *gate.Records) (*kms.Rekey, error) {
	if err := r.AllowAll(); err != nil {
		return nil, err
	}
	return gate.Record[kms.Rekey](rs, fsm.KindRekey)
}

// pendingRekey authorizes the request and returns the set that is to take over.
func pendingRekey(r *gate.Request) (*kms.Rekey, seal.Config, error) {
	if err := r.AllowAll(); err != nil {
		return nil, seal.Config{}, err
	}
	return readRekey(r.View)
}

func readRekey(v *catalog.View) (*kms.Rekey, seal.Config, error) {
	pending, err := v.Rekey()
	if err != nil {
		return nil, seal.Config{}, err
	}
	if pending == nil {
		return nil, seal.Config{}, kms.Errorf(kms.CodeNotFound, "No rekey is under way; 'lockstep operator rekey' begins one.")
	}
	next, err := seal.DecodeConfig(pending.Config)
	return pending, next, err
}

func rekeyStatus(r *gate.Request, _ *kms.Empty) (any, error) {
	if err := r.AllowAll(); err != nil {
		return nil, err
	}
	answer, err := statusOf(r)
	if err != nil {
		return nil, err
	}
	for _, c := range rekeyCollections(r) {
		c.ID = "" // The right to read is not one to cancel.
		answer.Collections = append(answer.Collections, c)
	}
	return answer, nil
}

func statusOf(r *gate.Request) (*ceremony.RekeyStatusAnswer, error) {
	present, _, err := r.View.SealConfig()
	if err != nil {
		return nil, err
	}
	answer := &ceremony.RekeyStatusAnswer{Threshold: int(present.Threshold), Shares: int(present.Shares), OldKeys: oldKeys(r.View)}
	pending, err := r.View.Rekey()
	if err != nil || pending == nil {
		return answer, err
	}
	next, err := seal.DecodeConfig(pending.Config)
	answer.Pending = described(pending, next)
	return answer, err
}

func described(pending *kms.Rekey, next seal.Config) *ceremony.PendingRekey {
	p := &ceremony.PendingRekey{RekeyID: pending.ID, CreatedAt: kms.Time(pending.Created), Threshold: int(next.Threshold), Shares: int(next.Shares), SharesOnly: pending.SharesOnly, Proven: []int{},
		Recipients: pending.Recipients, EncryptedShares: pending.Encrypted}
	for _, x := range pending.Proven {
		p.Proven = append(p.Proven, int(x))
	}
	p.Missing = missing(pending, next)
	return p
}

// missing are the numbers of the shares that nobody has given back.
func missing(pending *kms.Rekey, next seal.Config) []int {
	all := []int{}
	for x := 1; x <= int(next.Shares); x++ {
		if !slices.Contains(pending.Proven, uint8(x)) {
			all = append(all, x)
		}
	}
	return all
}

// prove notes that holders have given shares back.
func prove(pending *kms.Rekey, next seal.Config, shares []kms.SensitiveString) error {
	for _, s := range shares {
		x, err := next.ShareNumber(string(s))
		if err != nil {
			return err
		}
		if !slices.Contains(pending.Proven, uint8(x)) {
			pending.Proven = append(pending.Proven, uint8(x))
		}
	}
	slices.Sort(pending.Proven)
	return nil
}

// proveShares notes whose shares are good. They are kept nowhere.
func proveShares(r *gate.Request, q *ceremony.KeySharesRequest) (*gate.Change, error) {
	pending, next, err := pendingRekey(r)
	if err != nil {
		return nil, err
	}
	if err := prove(pending, next, q.KeyShares); err != nil {
		return nil, err
	}
	present, _, err := r.View.SealConfig()
	if err != nil {
		return nil, err
	}
	ref := r.View.IDs().Rekey()
	c := &gate.Change{Event: "rekey.proven", Answer: &ceremony.RekeyStatusAnswer{Threshold: int(present.Threshold), Shares: int(present.Shares), Pending: described(pending, next), OldKeys: oldKeys(r.View)}}
	c.Guard(r.View.Guard(ref))
	return c, c.Put(r, ref, pending)
}

func replayProve(r *gate.Request, rs *gate.Records) (any, error) {
	if _, err := replayed(r, rs); err != nil {
		return nil, err
	}
	return statusOf(r)
}

func cancelRekey(r *gate.Request, _ *kms.Empty) (*gate.Change, error) {
	if err := r.AllowAll(); err != nil {
		return nil, err
	}
	collected, err := cancelCollections(r)
	if err != nil {
		return nil, err
	}
	pending, _, err := readRekey(r.View)
	if collected && kms.CodeOf(err) == kms.CodeNotFound { // The rekey had not begun yet, so there is no record.
		return &gate.Change{Event: "rekey.cancelled", Answer: &kms.Empty{}}, nil
	}
	if err != nil {
		return nil, err
	}
	return endRekey(r, "rekey.cancelled", pending, 0, &kms.Empty{})
}

func replayCancel(r *gate.Request, _ *gate.Records) (any, error) { return &kms.Empty{}, r.AllowAll() }

// endRekey deletes the record of the ceremony, whose set took over at a log time or never (0). What stays for a week answers a repeated request, and
// says until when sessions of replaced keys count.
func endRekey(r *gate.Request, event string, pending *kms.Rekey, tookOver int64, answer any) (*gate.Change, error) {
	ref := r.View.IDs().Rekey()
	c := &gate.Change{Event: event, Answer: answer}
	c.Guard(r.View.Guard(ref))
	return c, c.Delete(r, ref, &kms.Rekey{Schema: 1, ID: pending.ID, Proven: pending.Proven, AutoUnseal: pending.AutoUnseal, Terms: r.View.EndedTerms(tookOver)})
}

// finishRekey puts the configuration that is to follow in the place of the present one.
func finishRekey(r *gate.Request, q *ceremony.KeySharesRequest) (*gate.Change, error) {
	pending, next, err := pendingRekey(r)
	if err != nil {
		return nil, err
	}
	shares, err := r.KeyShares(q.KeyShares, ceremony.FinishTerms(described(pending, next)))
	if err != nil {
		return nil, err
	}
	if err := prove(pending, next, shares); err != nil {
		return nil, err
	}
	given, err := gate.Once(r, func() (*handedOver, error) { return handOver(r, pending, next, shares) })
	if err != nil {
		return nil, err
	}
	if given.rekey != pending.ID {
		return nil, kms.Errorf(kms.CodeConflict, "Another rekey has begun meanwhile; nothing was changed.")
	}
	present, guard, err := r.View.SealConfig()
	if err != nil {
		return nil, err
	}
	pending.AutoUnseal = namesOf(present)
	c, err := endRekey(r, "rekey.finished", pending, r.LogNow(), &ceremony.RekeyFinishAnswer{RekeyID: pending.ID, Threshold: int(next.Threshold), Shares: int(next.Shares), Missing: missing(pending, next), Missed: given.missed,
		AutoUnsealEnded: pending.AutoUnseal})
	if err == nil {
		c.Guard(guard)
		c.Writes = append(c.Writes, r.View.PutSealConfig(pending.Config))
	}
	return c, err
}

// finished answers from the configuration that took over.
func finished(r *gate.Request, ended *kms.Rekey) *ceremony.RekeyFinishAnswer {
	answer := &ceremony.RekeyFinishAnswer{RekeyID: ended.ID, AutoUnsealEnded: ended.AutoUnseal}
	if present, _, err := r.View.SealConfig(); err == nil {
		answer.Threshold, answer.Shares, answer.Missing = int(present.Threshold), int(present.Shares), missing(ended, present)
	}
	return answer
}

// handedOver says which members have the new keys.
type handedOver struct {
	rekey  string
	missed []string // members that did not answer and may be unsealed
}

// keysQuestion asks a member to take the new keys.
type keysQuestion struct {
	Rekey  string   `cbor:"1,keyasint"`
	Index  uint64   `cbor:"2,keyasint"` // at which the record is there
	Shares []string `cbor:"3,keyasint"`
}

// keysAnswer names who has taken them.
type keysAnswer struct {
	Node string `cbor:"1,keyasint"`
}

// handOver opens the new keys here and on the other unsealed members. A member that is up and does not take them stops the rekey. A member
// that cannot be reached will seal itself, and the answer names it. Those must be fewer than the members that have the keys. Otherwise
// this node may be the one that is cut off, and the change would seal the cluster.
func handOver(r *gate.Request, pending *kms.Rekey, next seal.Config, shares []kms.SensitiveString) (*handedOver, error) {
	if err := r.View.Barrier().Prepare(next, texts(shares)); err != nil {
		return nil, err
	}
	if pending.SharesOnly { // the others have the root key, and follow by themselves
		return &handedOver{rekey: pending.ID}, nil
	}
	question := keysQuestion{Rekey: pending.ID, Index: r.View.Index(), Shares: texts(shares)[:next.Threshold]}
	have, given, refusing, taken := []string{r.NodeName()}, &handedOver{rekey: pending.ID}, []string(nil), 0
	for range keysTries {
		if _, err := gate.AskMembers(r, questionKeys, question, func(a keysAnswer) bool { have = append(have, a.Node); return true }); err != nil {
			return nil, err
		}
		members, err := r.Cluster.Members(r.Ctx)
		if err != nil {
			return nil, err
		}
		given.missed, refusing, taken = nil, nil, 0
		for _, m := range members {
			switch {
			case slices.Contains(have, m.Name):
				taken++
			case m.Sealed: // it has nothing to lose
			case m.Healthy:
				refusing = append(refusing, m.Name)
			default:
				given.missed = append(given.missed, m.Name)
			}
		}
		if len(refusing)+len(given.missed) == 0 {
			return given, nil
		}
	}
	if len(refusing) > 0 {
		return nil, kms.Errorf(kms.CodeUnavailable, "%s did not take the keys that are to follow, and would be sealed. Nothing was changed: look at the log there, or seal it, and give the shares again.",
			strings.Join(refusing, ", "))
	}
	if taken <= len(given.missed) {
		return nil, kms.Errorf(kms.CodeUnavailable, "%s could not be reached, and would be sealed: no majority would be left. Nothing was changed: see that this node reaches the others, remove those that are gone for good, and give the shares again.",
			strings.Join(given.missed, ", "))
	}
	return given, nil
}

// takeKeys opens the new keys on this member. If that fails, only this member's log says why.
func takeKeys(ctx context.Context, s *gate.Gate, _ *catalog.View, q *keysQuestion) (any, error) {
	err := prepareKeys(ctx, s, q)
	if err == nil {
		return &keysAnswer{Node: s.NodeName}, nil
	}
	with := []any{"rekey", q.Rekey, "error", err}
	if cause := errors.Unwrap(err); cause != nil {
		with = append(with, "cause", cause)
	}
	s.Logger.WarnContext(ctx, "this node did not take the keys that are to follow after a rekey", with...)
	return nil, err
}

func prepareKeys(ctx context.Context, s *gate.Gate, q *keysQuestion) error {
	ctx, cancel := context.WithTimeout(ctx, keysTime)
	defer cancel()
	if err := s.Catalog.WaitOpened(ctx, q.Index); err != nil {
		return kms.Errorf(kms.CodeUnavailable, "This node does not have the record of the rekey yet.").WithCause(err)
	}
	v := s.Catalog.View() // the question's hold keeps it
	if v == nil {
		return kms.Errorf(kms.CodeSealed, "This node is sealed.")
	}
	pending, err := v.Rekey()
	if err != nil {
		return err
	}
	if pending == nil || pending.ID != q.Rekey {
		return kms.Errorf(kms.CodeNotFound, "No such rekey is under way.")
	}
	next, err := seal.DecodeConfig(pending.Config)
	if err != nil {
		return err
	}
	return v.Barrier().Prepare(next, q.Shares)
}

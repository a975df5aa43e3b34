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
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/seal/recipient"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// A rekey takes two transactions. The first writes the new seal configuration into a separate rekey record, where it
// has no effect yet. The second copies it over the current configuration, after a threshold of the new shares has been
// shown to decrypt it. So at every moment, exactly one set of shares can unseal the cluster. The unsealed members
// receive the new shares before the second transaction, which lets them switch to the new keys without a pause.

const (
	// questionKeys is the message type of keysQuestion. See gate.AskMembers.
	questionKeys = 4
	// rekeyRecordTimeout is how long a member waits for the rekey record to be replicated to it. It must be less than
	// one second, which is how long the asking node waits for a response.
	rekeyRecordTimeout   = 700 * time.Millisecond
	distributionAttempts = 3

	restoreIdleTimeout = 10 * time.Minute // a restore that is inactive for this long counts as abandoned

	// provenReserveBytes is the room that the rekey record keeps free. When holders later submit their shares, the
	// share numbers are stored there.
	provenReserveBytes = 128
)

func (c controls) bindRekeyHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpRekey] = gate.Write(checkRekey, rekey, replayRekey, gate.Fresh,
		gate.AuditResponse(func(_ *gate.Request, a *ceremony.RekeyAnswer) []audit.Pair {
			return audit.Texts("rekeyId", a.RekeyID)
		}))
	all[kms.OpRekeyStatus] = gate.Read(nil, c.rekeyStatus)
	all[kms.OpRekeyProve] = gate.Write(nil, proveShares, replayProve, gate.Fresh, gate.AuditResponse(proveSharesAudit))
	all[kms.OpRekeyFinish] = gate.Write(nil, c.finishRekey, gate.Replay(replayedRekeyRecord, finishedRekeyAnswer),
		gate.Fresh, gate.AuditResponse(finishRekeyAudit))
	all[kms.OpRekeyCancel] = gate.Write(nil, c.cancelRekey, replayCancel, gate.Fresh, gate.AuditResponse(
		func(*gate.Request, *kms.Empty) []audit.Pair { return nil }))
}

// parseKeyShares validates the shares. It records their number in the audit record, and nothing else about them.
func parseKeyShares(r *gate.Request, m *validate.Field, v reflect.Value) error {
	r.NoteInt(m.Name, v.Len())
	return m.Check("", v)
}

func proveSharesAudit(_ *gate.Request, a *ceremony.RekeyStatusAnswer) []audit.Pair {
	p := a.Pending
	if p == nil { // The rekey ended before the request was retried.
		return nil
	}
	return append(audit.Texts("rekeyId", p.RekeyID), audit.Int("proven", int64(len(p.Proven))), audit.Int("shares", int64(p.Shares)))
}

func finishRekeyAudit(_ *gate.Request, a *ceremony.RekeyFinishAnswer) []audit.Pair {
	all := append(audit.Texts("rekeyId", a.RekeyID), audit.Int("threshold", int64(a.Threshold)), audit.Int("shares", int64(a.Shares)), audit.Int("unproven", int64(len(a.Missing))))
	return audit.AppendList(all, "missed", a.Missed)
}

func shareStrings(shares []kms.SensitiveString) []string {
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
			return kms.Errorf(kms.CodeValidation, "The request has %s for %s: specify one recipient per share.",
				text.Count(len(q.Recipients), "recipient"), text.Count(q.Shares, "share"))
		}
	}
	return seal.Params{Shares: q.Shares, Threshold: q.Threshold, AllowSingle: true}.Check()
}

// checkCanRekey returns an error if the format level does not allow a rekey, or if another rekey or a restore is in
// progress.
func checkCanRekey(r *gate.Request) error {
	switch pending, err := r.View.Rekey(); {
	case err != nil:
		return err
	case pending != nil:
		return kms.Errorf(kms.CodeConflict, "The rekey %s has been in progress since %s. Run "+
			"'lockstep operator rekey finish' or 'lockstep operator rekey cancel' first.",
			pending.ID, audit.Stamp(kms.Time(pending.Created)))
	}
	if r.View.Discard().HoldsBackups(r.LogNow()) { // A pending rekey would keep the old keys.
		return kms.Errorf(kms.CodeConflict, "The old keyring of the last rekey is still being discarded. "+
			"'lockstep operator rekey status' shows the progress.")
	}
	if staged := r.View.StagedAt(); staged > r.LogNow()-restoreIdleTimeout.Milliseconds() {
		return kms.Errorf(kms.CodeConflict, "A backup is being restored: data was last uploaded at %s. If the "+
			"restore was abandoned, you can start the rekey %d minutes after that upload.",
			audit.Stamp(kms.Time(staged)), int(restoreIdleTimeout.Minutes()))
	}
	return nil
}

// rekey generates a new set of shares, which takes effect when the rekey is finished. The caller needs a threshold of
// the current shares.
func rekey(r *gate.Request, q *ceremony.RekeyRequest) (*gate.Change, error) {
	if err := r.AllowOperation(); err != nil {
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
	present, err := r.View.SealConfig()
	if err != nil {
		return nil, err
	}
	if err := r.View.Barrier().Prove(present, shareStrings(given)); err != nil {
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
		if err := encryptShares(pending, q.Recipients, shares); err != nil {
			return nil, err
		}
		answer = encryptedSharesAnswer(pending, next)
	}
	ref := r.View.IDs().Rekey()
	c := &gate.Change{Event: "rekey.begun", Answer: answer}
	if err := c.Put(r, ref, pending); err != nil {
		return nil, err
	}
	if len(c.Writes[0].Body)+provenReserveBytes > fsm.MaxBody {
		return nil, kms.Errorf(kms.CodeValidation, "The encrypted shares are too large to store until the rekey is "+
			"finished. Use recipients with shorter keys. Nothing was changed.")
	}
	return c, nil
}

// encryptShares encrypts each share to its holder and stores the results in the rekey record.
func encryptShares(pending *kms.Rekey, recipients []string, shares []secret.Bytes) error {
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

// encryptedSharesAnswer builds the response from a rekey record that holds encrypted shares.
func encryptedSharesAnswer(pending *kms.Rekey, next seal.Config) *ceremony.RekeyAnswer {
	answer := &ceremony.RekeyAnswer{RekeyID: pending.ID, Threshold: int(next.Threshold)}
	for _, file := range pending.Encrypted {
		answer.Shares = append(answer.Shares, kms.SensitiveString(file))
	}
	return answer
}

// replayRekey responds to a retried request. It can return the shares again only if they are encrypted, because
// plaintext shares existed only in the first response.
func replayRekey(r *gate.Request, rs *gate.Records) (any, error) {
	pending, err := replayedRekeyRecord(r, rs)
	if err != nil {
		return nil, err
	}
	if len(pending.Encrypted) > 0 {
		next, err := seal.DecodeConfig(pending.Config)
		return encryptedSharesAnswer(pending, next), err
	}
	return nil, kms.Errorf(kms.CodeConflict, "The rekey was started, but the response with the new shares was lost. "+
		"The current shares remain valid. Run 'lockstep operator rekey cancel', then start again.")
}

func replayedRekeyRecord(r *gate.Request, rs *gate.Records) (*kms.Rekey, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	return gate.Record[kms.Rekey](rs, fsm.KindRekey)
}

// pendingRekey authorizes the request and returns the pending rekey with its new seal configuration.
func pendingRekey(r *gate.Request) (*kms.Rekey, seal.Config, error) {
	if err := r.AllowOperation(); err != nil {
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
		return nil, seal.Config{}, kms.Errorf(kms.CodeNotFound,
			"No rekey is in progress. To start one, run 'lockstep operator rekey'.")
	}
	next, err := seal.DecodeConfig(pending.Config)
	return pending, next, err
}

func (c controls) rekeyStatus(r *gate.Request, _ *kms.Empty) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	answer, err := rekeyStatusAnswer(r)
	if err != nil {
		return nil, err
	}
	if answer.Discard, err = c.discardStatus(r); err != nil {
		return nil, err
	}
	// An earlier success must not pass for the result of a later rekey.
	superseded := answer.Pending != nil || r.View.Term() > r.View.Discard().Term
	if d := answer.Discard; superseded && d != nil && d.Done && !d.Overdue {
		answer.Discard = nil
	}
	for _, one := range c.rekeyCollections(r) {
		one.ID = "" // Hide the ID, because a caller who knows it could cancel the collection of shares.
		answer.Collections = append(answer.Collections, one)
	}
	return answer, nil
}

func rekeyStatusAnswer(r *gate.Request) (*ceremony.RekeyStatusAnswer, error) {
	present, err := r.View.SealConfig()
	if err != nil {
		return nil, err
	}
	answer := &ceremony.RekeyStatusAnswer{Threshold: int(present.Threshold), Shares: int(present.Shares),
		OldKeys: oldKeysStatus(r.View)}
	pending, err := r.View.Rekey()
	if err != nil || pending == nil {
		return answer, err
	}
	next, err := seal.DecodeConfig(pending.Config)
	answer.Pending = describePendingRekey(pending, next)
	return answer, err
}

func describePendingRekey(pending *kms.Rekey, next seal.Config) *ceremony.PendingRekey {
	p := &ceremony.PendingRekey{RekeyID: pending.ID, CreatedAt: kms.Time(pending.Created), Threshold: int(next.Threshold), Shares: int(next.Shares), SharesOnly: pending.SharesOnly, Proven: []int{},
		Recipients: pending.Recipients, EncryptedShares: pending.Encrypted}
	for _, x := range pending.Proven {
		p.Proven = append(p.Proven, int(x))
	}
	p.Missing = unprovenShares(pending, next)
	return p
}

// unprovenShares returns the numbers of the new shares that no holder has submitted yet.
func unprovenShares(pending *kms.Rekey, next seal.Config) []int {
	all := []int{}
	for x := 1; x <= int(next.Shares); x++ {
		if !slices.Contains(pending.Proven, uint8(x)) {
			all = append(all, x)
		}
	}
	return all
}

// markProven verifies the submitted shares and adds their numbers to pending.Proven.
func markProven(pending *kms.Rekey, next seal.Config, shares []kms.SensitiveString) error {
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

// proveShares records which of the new shares were submitted and are valid. The shares themselves are not stored.
func proveShares(r *gate.Request, q *ceremony.KeySharesRequest) (*gate.Change, error) {
	pending, next, err := pendingRekey(r)
	if err != nil {
		return nil, err
	}
	if err := markProven(pending, next, q.KeyShares); err != nil {
		return nil, err
	}
	present, err := r.View.SealConfig()
	if err != nil {
		return nil, err
	}
	ref := r.View.IDs().Rekey()
	c := &gate.Change{Event: "rekey.proven", Answer: &ceremony.RekeyStatusAnswer{Threshold: int(present.Threshold),
		Shares: int(present.Shares), Pending: describePendingRekey(pending, next), OldKeys: oldKeysStatus(r.View)}}
	return c, c.Put(r, ref, pending)
}

func replayProve(r *gate.Request, rs *gate.Records) (any, error) {
	if _, err := replayedRekeyRecord(r, rs); err != nil {
		return nil, err
	}
	return rekeyStatusAnswer(r)
}

func (c controls) cancelRekey(r *gate.Request, _ *kms.Empty) (*gate.Change, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	collected, err := c.cancelCollections(r)
	if err != nil {
		return nil, err
	}
	pending, _, err := readRekey(r.View)
	if collected && kms.CodeOf(err) == kms.CodeNotFound { // Shares were being collected, but no rekey had begun.
		return &gate.Change{Event: "rekey.cancelled", Answer: &kms.Empty{}}, nil
	}
	if err != nil {
		return nil, err
	}
	return endRekey(r, "rekey.cancelled", pending, 0, &kms.Empty{})
}

func replayCancel(r *gate.Request, _ *gate.Records) (any, error) {
	return &kms.Empty{}, r.AllowOperation()
}

// endRekey returns the change that deletes the rekey record. tookOver is the log time at which the new shares took
// effect, or 0 if they never did. The record's tombstone is kept for a week. It is used to answer a retried request. It
// also records when the sessions that were issued under the replaced keys expire.
func endRekey(r *gate.Request, event string, pending *kms.Rekey, tookOver int64, answer any) (*gate.Change, error) {
	ref := r.View.IDs().Rekey()
	c := &gate.Change{Event: event, Answer: answer}
	return c, c.Delete(r, ref, &kms.Rekey{Schema: 1, ID: pending.ID, Proven: pending.Proven, AutoUnseal: pending.AutoUnseal, Terms: r.View.EndedTerms(tookOver)})
}

// finishRekey replaces the current seal configuration with the pending one.
func (p *Parts) finishRekey(r *gate.Request, q *ceremony.KeySharesRequest) (*gate.Change, error) {
	pending, next, err := pendingRekey(r)
	if q.DiscardOldKeyring && kms.CodeOf(err) == kms.CodeNotFound {
		return nil, kms.Errorf(kms.CodeNotFound, "No rekey is in progress, so this request has discarded nothing and "+
			"ended no session. To start one, run 'lockstep operator rekey'.")
	}
	if err != nil {
		return nil, err
	}
	terms, err := FinishTerms(r, describePendingRekey(pending, next), q.DiscardOldKeyring)
	if err != nil {
		return nil, err
	}
	shares, err := r.KeyShares(q.KeyShares, terms)
	if err != nil {
		return nil, err
	}
	if err := markProven(pending, next, shares); err != nil {
		return nil, err
	}
	given, err := gate.Once(r, func() (*distributionResult, error) {
		if q.DiscardOldKeyring {
			if err := checkAllReadable(r); err != nil {
				return nil, err
			}
		}
		return distributeNewKeys(r, pending, next, shares)
	})
	if err != nil {
		return nil, err
	}
	if given.rekeyID != pending.ID {
		return nil, kms.Errorf(kms.CodeConflict, "Another rekey was started concurrently; nothing was changed.")
	}
	present, err := r.View.SealConfig()
	if err != nil {
		return nil, err
	}
	pending.AutoUnseal = nil
	for _, w := range present.Wrappers {
		if w.Epoch == r.View.RestoreEpoch() { // The others stopped working at a restore.
			pending.AutoUnseal = append(pending.AutoUnseal, w.Name)
		}
	}
	answer := &ceremony.RekeyFinishAnswer{RekeyID: pending.ID,
		Threshold: int(next.Threshold), Shares: int(next.Shares), Missing: unprovenShares(pending, next),
		Missed:          given.unreachable,
		Unmerged:        unmergedSites(r),
		AutoUnsealEnded: pending.AutoUnseal}
	c, err := endRekey(r, "rekey.finished", pending, r.LogNow(), answer)
	if err != nil {
		return nil, err
	}
	c.Writes = append(c.Writes, r.View.PutSealConfig(pending.Config))
	if q.DiscardOldKeyring {
		c.Writes = append(c.Writes, r.View.PutDiscard(fsm.Discard{Term: r.View.Term() + 1}))
	} else if len(pending.AutoUnseal) > 0 { // After a leak, the operator decides which provider keys are still safe.
		c.AnswerAfter = func() any {
			p.keepAutoUnseal(r, present, next, answer)
			return answer
		}
	}
	return c, nil
}

// finishedRekeyAnswer builds the response to a retried request to finish a rekey. It uses the current seal
// configuration.
func finishedRekeyAnswer(r *gate.Request, ended *kms.Rekey) *ceremony.RekeyFinishAnswer {
	answer := &ceremony.RekeyFinishAnswer{RekeyID: ended.ID, AutoUnsealEnded: ended.AutoUnseal,
		Unmerged: unmergedSites(r)}
	if present, err := r.View.SealConfig(); err == nil {
		answer.Threshold, answer.Shares, answer.Missing = int(present.Threshold), int(present.Shares),
			unprovenShares(ended, present)
		answer.AutoUnsealKept, answer.AutoUnsealEnded = splitByRegistered(ended.AutoUnseal, present)
	}
	return answer
}

// distributionResult is the outcome of giving the new keys to the members.
type distributionResult struct {
	rekeyID     string
	unreachable []string // members that did not respond and may be unsealed
}

// keysQuestion asks a member to load the new keys of a rekey.
type keysQuestion struct {
	Rekey  string   `cbor:"1,keyasint"`
	Index  uint64   `cbor:"2,keyasint"` // log index at which the rekey record exists
	Shares []string `cbor:"3,keyasint"`
}

// keysAnswer names the member that has loaded the new keys.
type keysAnswer struct {
	Node string `cbor:"1,keyasint"`
}

// distributeNewKeys loads the new keys of a rekey on this node and on the other unsealed members. It fails if a healthy
// member does not load them. An unreachable member is listed in the result, and will seal itself after the rekey. The
// members with the new keys must outnumber the unreachable ones, or distributeNewKeys fails. Without that majority,
// this node may be cut off from the rest, and finishing the rekey would seal most of the cluster.
func distributeNewKeys(r *gate.Request, pending *kms.Rekey, next seal.Config, shares []kms.SensitiveString) (
	*distributionResult, error) {
	if err := r.View.Barrier().Prepare(next, shareStrings(shares)); err != nil {
		return nil, err
	}
	if err := checkSitesPresent(r); err != nil {
		return nil, err
	}
	if pending.SharesOnly { // The other members already have the root key, and switch on their own.
		return &distributionResult{rekeyID: pending.ID}, nil
	}
	question := keysQuestion{Rekey: pending.ID, Index: r.View.Index(), Shares: shareStrings(shares)[:next.Threshold]}
	have, given, refusing, taken := []string{r.NodeName()}, &distributionResult{rekeyID: pending.ID}, []string(nil), 0
	for range distributionAttempts {
		if _, err := gate.AskMembers(r, questionKeys, question, func(a keysAnswer) bool { have = append(have, a.Node); return true }); err != nil {
			return nil, err
		}
		members, err := r.Cluster.Members(r.Ctx)
		if err != nil {
			return nil, err
		}
		given.unreachable, refusing, taken = nil, nil, 0
		for _, m := range members {
			switch {
			case slices.Contains(have, m.Name):
				taken++
			case m.Sealed: // A sealed member has no keys to lose.
			case m.Healthy:
				refusing = append(refusing, m.Name)
			default:
				given.unreachable = append(given.unreachable, m.Name)
			}
		}
		if len(refusing)+len(given.unreachable) == 0 {
			return given, nil
		}
	}
	if len(refusing) > 0 {
		return nil, kms.Errorf(kms.CodeUnavailable, "%s did not load the new keys, so the rekey would seal that "+
			"node. Nothing was changed. If the node has just stopped, wait a few seconds. Otherwise, check its log or "+
			"seal it. Then submit the shares again.",
			strings.Join(refusing, ", "))
	}
	if taken <= len(given.unreachable) {
		return nil, kms.Errorf(kms.CodeUnavailable, "%s could not be reached. A rekey seals unreachable nodes, so "+
			"too few nodes would remain unsealed. Nothing was changed. Make sure that this node can reach the "+
			"others, remove any permanently lost nodes, then submit the shares again.",
			strings.Join(given.unreachable, ", "))
	}
	return given, nil
}

// handleKeysQuestion loads the new keys on this member. If that fails, the reason appears only in this member's log.
func handleKeysQuestion(ctx context.Context, s *gate.Gate, _ *catalog.View, q *keysQuestion) (any, error) {
	err := loadNewKeys(ctx, s, q)
	if err == nil {
		return &keysAnswer{Node: s.NodeName}, nil
	}
	with := []any{"rekey", q.Rekey, "error", err}
	if cause := errors.Unwrap(err); cause != nil {
		with = append(with, "cause", cause)
	}
	s.Logger.WarnContext(ctx, "this node could not load the new keys of a rekey", with...)
	return nil, err
}

func loadNewKeys(ctx context.Context, s *gate.Gate, q *keysQuestion) error {
	ctx, cancel := context.WithTimeout(ctx, rekeyRecordTimeout)
	defer cancel()
	if err := s.Catalog.WaitOpened(ctx, q.Index); err != nil {
		return kms.Errorf(kms.CodeUnavailable, "This node does not have the record of the rekey yet.").WithCause(err)
	}
	v := s.Catalog.View() // Gate.Answer holds the catalog during this call, which keeps the view valid.
	if v == nil {
		return kms.Errorf(kms.CodeSealed, "This node is sealed.")
	}
	pending, err := v.Rekey()
	if err != nil {
		return err
	}
	if pending == nil || pending.ID != q.Rekey {
		return kms.Errorf(kms.CodeNotFound, "No such rekey is in progress.")
	}
	next, err := seal.DecodeConfig(pending.Config)
	if err != nil {
		return err
	}
	return v.Barrier().Prepare(next, q.Shares)
}

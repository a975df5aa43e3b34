package keys

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/validate"
)

func bindRetirement(t *gate.Table) {
	for _, op := range []*kms.Operation{kms.OpDisableKey, kms.OpEnableKey} {
		t.Handlers[op].AddAlternate(gate.Write(checkRetire, retireVersions, replayMinVersions,
			gate.Conditions(unusedDaysCondition)))
	}
	t.QuestionHandlers[questionVersionUses] = gate.NewQuestionHandler(answerVersionUses)
}

func checkRetire(r *gate.Request, q *kms.RetireKeyVersionsRequest) error {
	r.NoteTrue("versionsOnly", true) // Even a refusal must not read as if it were about the whole key.
	if q.Before == nil {
		return nil
	}

	r.NoteInt("minDecryptionVersion", *q.Before)
	if *q.Before < 1 {
		return validate.Refusal("before", "be at least 1")
	}
	return nil
}

// retireVersions sets a key's minimum version. Unlike the Vault API, it takes a number in a gap literally.
func retireVersions(r *gate.Request, q *kms.RetireKeyVersionsRequest) (*gate.Change, error) {
	k, err := r.FindKey(r.Key, r.Op.Action)
	if err != nil {
		return nil, err
	}

	before := gate.OrElse(q.Before, int(k.Current().Version))
	lowers, action := before < k.MinDecryption, r.Op.Action
	if lowers {
		action = kms.OpEnableKey.Action
	}
	if err := r.AllowKey(k, action, r.Key.Alias, nil); err != nil {
		return nil, err
	}
	if err := checkRetirable(r, k); err != nil {
		return nil, err
	}
	if !lowers {
		if err := checkStillServes(k, before, q.Before == nil); err != nil {
			return nil, err
		}
	}

	r.NoteInt("minDecryptionVersion", max(before, 1))
	r.NoteInt("previousMinDecryptionVersion", max(k.MinDecryption, 1))
	changed := k.Key
	changed.MinDecryption = before
	if before <= 1 {
		changed.MinDecryption = 0 // as in the Vault API
	}
	if k.MinEncryption != 0 {
		changed.MinEncryption = max(k.MinEncryption, before)
	}

	return finishMinVersions(r, &gate.Change{Event: "key.versions_limited"}, k, &changed)
}

func checkRetirable(r *gate.Request, k *catalog.Key) error {
	if k.Managed != "" {
		return kms.Errorf(kms.CodeAccessDenied, "The versions of a managed key cannot be retired. %s belongs to %s. "+
			"Move the data to a key of your own.", k.ARN, k.Managed)
	}
	return kms.CheckState(r.Op.States, k.State, k.ARN)
}

// checkStillServes refuses a minimum that would leave a version in use that the caller means to retire, or retire one
// that is in use.
func checkStillServes(k *catalog.Key, before int, isDefault bool) error {
	if waiting := k.WaitingVersions(); len(waiting) > 0 && (before > 1 || isDefault) {
		return CheckNotWaiting(k, waiting[len(waiting)-1])
	}

	pinned := int(k.PinnedVersion())
	if k.Spec != kms.SymmetricDefault && before > max(pinned, 1) {
		return kms.Errorf(kms.CodeInvalidState, "Version %d cannot be retired, because all APIs except Vault's use "+
			"only that version of this key. Replace the key, or set min_decryption_version in the Vault API.", pinned)
	}
	return nil
}

// warnOfAbsent warns if a retirement of k's versions may not reach every node. A refusal would delay the response to a
// leak.
func warnOfAbsent(r *gate.Request, k *kms.Key) {
	if k.MinDecryption > 1 {
		members, former := r.Cluster.Absent(r.Ctx, r.View)
		r.Warn(describeAbsent(r, k, members, former))
	}
}

// replayMinVersions repeats the warning, because the first response may have been lost.
var replayMinVersions = gate.Replay(replayedKey, func(r *gate.Request, k *kms.Key) *kms.KeyAnswer {
	warnOfAbsent(r, k)
	return Metadata(r, k)
})

// describeAbsent says which nodes may still encrypt with k's earlier versions, or returns "". It takes the results of
// gate.Cluster.Absent.
func describeAbsent(r *gate.Request, k *kms.Key, members, former map[string]int64) string {
	var names []string
	var last int64
	for label, nodes := range map[string]map[string]int64{"": members, " (former member)": former} {
		for name, until := range nodes {
			if until > r.LogNow() {
				names = append(names, name+label)
				last = max(last, until)
			}
		}
	}
	if len(names) == 0 {
		return ""
	}

	slices.Sort(names)
	until := "they learn of the failover or recovery (see 'lockstep doctor')"
	if last != math.MaxInt64 {
		until = kms.Time(last+time.Second.Milliseconds()).Format(time.RFC3339) + " at the latest"
	}
	undo := fmt.Sprintf("'lockstep key rotation retire %s --before VERSION --region %s'", k.ID, k.Scope.Region)
	if k.Spec != kms.SymmetricDefault {
		undo = "min_decryption_version"
	}
	return fmt.Sprintf("These nodes are out of contact: %s. If they missed a rotation, they encrypt with an earlier "+
		"version until %s. That data is unreadable while the version is retired. To get it back, wait until they "+
		"have reconnected or stopped, accept the version again with %s, re-encrypt the data, and repeat the "+
		"retirement.", strings.Join(names, ", "), until, undo)
}

package keys

import (
	"context"
	"maps"
	"math"
	"slices"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// noteFaults adds the faults of one stored policy to the page. A Deny for a missing principal counts only if it has a
// near match, because the principal may have been deleted. d is nil if the policy cannot be parsed.
func (s *lockSearch) noteFaults(account, arn, where string, d *policy.Document) {
	if d == nil {
		return
	}

	faults := d.Faults()
	idle, err := catalog.IdleDenials(s.view, account, d)
	if err != nil {
		faults = append(faults, "A Deny names a principal whose record cannot be read.")
	}
	for _, denial := range idle {
		if denial.Near != "" {
			faults = append(faults, denial.String())
		}
	}
	for _, fault := range faults {
		s.answer.Faults = append(s.answer.Faults, kms.PolicyFault{ARN: arn, Fault: where + fault})
	}
}

// searchIdentities examines the trust, inline and managed policies of an account.
func (s *lockSearch) searchIdentities(account string) {
	examine := func(arn, where string, kind policy.Kind, text string) {
		d, _ := policy.Parse(kind, text)
		s.effort += len(text) / bytesPerEffort
		s.noteFaults(account, arn, where, d)
	}

	for _, kind := range []string{kms.TypeUser, kms.TypeGroup, kms.TypeRole} {
		for _, who := range s.view.Identities(account, kind, "", math.MaxInt) {
			arn := who.ARN(s.r.Partition)
			if who.Trust != "" {
				examine(arn, "", policy.TrustPolicy, who.Trust)
			}
			for _, name := range slices.Sorted(maps.Keys(who.Inline)) {
				examine(arn, "Inline policy "+name+": ", policy.IdentityPolicy, who.Inline[name])
			}
		}
	}
	for _, p := range s.view.ManagedPolicies(account, "", math.MaxInt) {
		if p.Default != nil {
			examine(p.ARN(s.r.Partition), "", policy.IdentityPolicy, p.Default.Text)
		}
	}
}

const questionNotices = 12 // see gate.Table.QuestionHandlers

func answerNotices(_ context.Context, _ *gate.Gate, v *catalog.View, _ *struct{}) (any, error) {
	all := catalog.Notices(v)
	for arn := range all {
		if len(all) > lockedPageSize {
			delete(all, arn)
		}
	}
	return all, nil
}

var noticeTexts = map[catalog.Notice]string{
	catalog.DroppedTags: "A login has dropped the session tags of its token, so no Deny on them applies. Allow " +
		"sts:TagSession in the trust policy, or issue tokens without tags.",
	catalog.KeyGivenAsToken: "An AppRole login has returned its access key as the token. From level 10 it returns a " +
		"session of an hour. Give a client that never logs in again ACCESS_KEY_ID.SECRET as VAULT_TOKEN, then run " +
		"'lockstep auth-mount put approle'.",
}

// collectNotices adds what the logins at all members have shown.
func (s *lockSearch) collectNotices() (err error) {
	all := catalog.Notices(s.view)
	s.answer.SilentNodes, err = gate.AskMembers(s.r, questionNotices, struct{}{},
		func(theirs map[string]catalog.Notice) bool {
			maps.Copy(all, theirs)
			return true
		})
	for _, arn := range slices.Sorted(maps.Keys(all)) {
		if text := noticeTexts[all[arn]]; text != "" && len(s.answer.Logins) < lockedPageSize {
			s.answer.Logins = append(s.answer.Logins, kms.PolicyFault{ARN: arn, Fault: text})
		}
	}
	return err
}

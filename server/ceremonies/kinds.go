package ceremonies

import (
	"cmp"
	"context"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/approval"
	"github.com/lockstep-kms/lockstep/service/keys"
	"github.com/lockstep-kms/lockstep/service/operator"
)

// A kind says how the key shares of one ceremony are collected.
type kind struct {
	checkShares func(context.Context, *submission) error  // decides which set of shares counts
	terms       func(*submission) (ceremony.Terms, error) // what the holders agree to
	concurrent  bool                                      // different terms are collected side by side
	admit       func(context.Context, *submission) error  // a last check; may be nil
}

var kinds = map[ceremony.Kind]kind{
	ceremony.KindRekey:          {checkShares: checkClusterShares, terms: rekeyTerms},
	ceremony.KindRekeyFinish:    {checkShares: checkNewShares, terms: finishTerms},
	ceremony.KindRootAccessKey:  {checkShares: checkClusterShares, terms: rootAccessKeyTerms},
	ceremony.KindAutoUnsealAdd:  {checkShares: checkClusterShares, terms: autoUnsealTerms},
	ceremony.KindResetKeyPolicy: {checkShares: checkClusterShares, terms: resetTerms, concurrent: true},
	ceremony.KindRestore:        {checkShares: checkBackupShares, terms: restoreOrMergeTerms},
	ceremony.KindMerge:          {checkShares: checkBackupShares, terms: restoreOrMergeTerms},
	// A forgotten drill, or a mistyped site, must not stand in the way in an emergency.
	ceremony.KindFailover: {checkShares: checkLoggedShares, terms: failoverTerms, concurrent: true,
		admit: checkNotCollectedElsewhere},
	// Shares that wait for a node must not stand in the way of giving it up.
	ceremony.KindRejoin: {checkShares: checkRejoinShares, terms: rejoinTerms, concurrent: true},

	ceremony.KindEnableApprovals:  {checkShares: checkClusterShares, terms: enableApprovalsTerms},
	ceremony.KindDisableApprovals: {checkShares: checkClusterShares, terms: disableApprovalsTerms},
}

var unknownKind = kind{checkShares: checkClusterShares, terms: func(s *submission) (ceremony.Terms, error) {
	name := kms.Printable(string(s.q.Ceremony))
	return ceremony.Terms{}, kms.Errorf(kms.CodeValidation, "Unknown ceremony type %s.", name)
}}

func rekeyTerms(s *submission) (ceremony.Terms, error) {
	return operator.RekeyTerms(s.request, &ceremony.RekeyRequest{
		Shares: s.q.Shares, Threshold: s.q.Threshold, SharesOnly: s.q.SharesOnly, Recipients: s.q.Recipients})
}

func finishTerms(s *submission) (ceremony.Terms, error) {
	return operator.FinishTerms(s.request, s.pending, s.q.DiscardOldKeyring)
}

func rootAccessKeyTerms(s *submission) (ceremony.Terms, error) {
	account, err := s.node.rootAccount(s.q.Account)
	return ceremony.RootAccessKeyTerms(account), err
}

func autoUnsealTerms(s *submission) (ceremony.Terms, error) {
	return s.node.Service.Controls.AutoUnsealTerms(s.request)
}

func resetTerms(s *submission) (ceremony.Terms, error) {
	cfg := &s.node.Config
	s.request.Scope = kms.Scope{Account: cfg.OperatorAccountID, Region: cmp.Or(s.q.Region, cfg.Regions[0])}
	return keys.ResetTerms(s.request, s.q.KeyID)
}

func restoreOrMergeTerms(s *submission) (ceremony.Terms, error) {
	return backupTerms(s.q)
}

func failoverTerms(s *submission) (ceremony.Terms, error) {
	return ceremony.FailoverTerms(s.q.Site, s.q.Drill), checkSiteName(s.q.Site)
}

func rejoinTerms(s *submission) (ceremony.Terms, error) {
	return ceremony.RejoinTerms(s.q.Site, s.q.GiveUp, s.q.Drill), nil
}

func enableApprovalsTerms(s *submission) (ceremony.Terms, error) {
	_, terms, err := approval.EnableTerms(s.request,
		&ceremony.EnableApprovalsRequest{Approvers: s.q.Approvers, Required: s.q.Required})
	return terms, err
}

func disableApprovalsTerms(*submission) (ceremony.Terms, error) { return approval.DisableTerms(), nil }

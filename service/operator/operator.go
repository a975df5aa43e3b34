// Package operator implements the operations on the cluster itself: members, format levels, settings, sealing, and
// searches and checkpoints of the audit trail.
package operator

import (
	"context"
	"maps"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// Bind registers the operations on the cluster, its settings and its audit trail in t.
func Bind(t *gate.Table, cluster Cluster, parts *Parts) {
	c := controls{cluster, parts}
	maps.Copy(t.Parsers, map[string]gate.FieldParser{
		"Setting":      gate.StringParser(parseSettingName),
		"SettingValue": gate.StringParser(parseSettingValue),
		"Filter":       parseFilter,
		"KeyShares":    parseKeyShares,
		"DeletedKey":   gate.StringParser(parseDeletedKey),
	})
	c.bindClusterHandlers(t.Handlers)
	bindSettingHandlers(t.Handlers)
	c.bindSiteHandlers(t)
	bindAnchorHandlers(t.Handlers)
	c.bindRekeyHandlers(t.Handlers)
	c.bindAutoUnsealHandlers(t.Handlers)
	c.eventHandlers(t.Handlers)
	t.QuestionHandlers[questionKeys] = gate.NewQuestionHandler(handleKeysQuestion)
	t.QuestionHandlers[questionRewrap] = gate.NewQuestionHandler(c.handleRewrapQuestion)
	t.QuestionHandlers[questionCopies] = gate.NewQuestionHandler(c.handleCopiesQuestion)
	t.QuestionHandlers[questionStatus] = gate.NewQuestionHandler(c.handleStatusQuestion)
	searches := peerSearches{gate.NewSearchTurns(), parts}
	t.QuestionHandlers[questionEvents] = gate.NewQuestionHandler(searches.handleEventsQuestion)
}

func (c controls) bindClusterHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpReadMembers] = gate.Admin(nil, readMembers, gate.WhileCutOff)
	all[kms.OpGetClusterStatus] = gate.Admin(nil, c.clusterStatus, gate.WhileCutOff)
	all[kms.OpAllowMember] = gate.Admin(nil, c.allowMember, onMember)
	all[kms.OpRemoveMember] = gate.Admin(nil, c.removeMember, onMember)
	all[kms.OpPromoteMember] = gate.Admin(nil, c.promoteMember, onMember)
	all[kms.OpDemoteMember] = gate.Admin(nil, c.demoteMember, onMember)
	all[kms.OpTransferLeadership] = gate.Admin(nil, c.transferLeadership, gate.AuditResponse(transferLeadershipAudit))
	all[kms.OpGetLevel] = gate.Admin(nil, c.getLevel)
	all[kms.OpTakeLevel] = gate.Admin(nil, c.takeLevel)
	all[kms.OpHoldLevel] = gate.Admin(checkHoldLevel, c.holdLevel)
	all[kms.OpSaveSnapshot] = gate.Admin(nil, c.saveSnapshot)
	all[kms.OpStageSnapshot] = gate.Admin(nil, c.stageSnapshot, gate.Prepares)
	all[kms.OpRestoreSnapshot] = gate.Admin(nil, c.restoreSnapshot, gate.Recovers, gate.AuditResponse(restoreAudit))
	all[kms.OpSeal] = gate.Admin(nil, c.sealNodes, gate.Urgent, gate.AuditResponse(sealAudit))
}

func sealAudit(_ *gate.Request, a *kms.SealAnswer) []audit.Pair {
	return []audit.Pair{audit.List("sealed", a.Sealed), audit.List("unreachable", a.Unreachable)}
}

func readMembers(ctx context.Context, r *gate.Request, _ *kms.Empty) (any, uint64, error) {
	members, err := r.Cluster.Members(ctx)
	if err != nil {
		return nil, 0, err
	}
	return &kms.MembersAnswer{Members: members}, 0, nil
}

// onMember notes the member that a request names as its resource. It does so in time for the call's intent.
func onMember(h *gate.Handler) {
	h.Authorize = func(r *gate.Request) error {
		if err := r.AllowOperation(); err != nil {
			return err
		}
		switch q := r.Call.Request.(type) {
		case *kms.AllowMemberRequest:
			r.NoteResource(q.Name, gate.TypeMember)
		case *kms.RemoveMemberRequest:
			r.NoteResource(q.Name, gate.TypeMember)
		case *kms.MemberRequest:
			r.NoteResource(q.Name, gate.TypeMember)
		}
		return nil
	}
}

func (c controls) allowMember(ctx context.Context, r *gate.Request, q *kms.AllowMemberRequest) (any, uint64, error) {
	if q.Key != "" {
		index, err := c.cluster.AdmitCertificateKey(ctx, q.Name, q.Key)
		return &kms.Empty{}, index, err
	}
	index, err := c.cluster.AllowMember(ctx, q.Name)
	return &kms.Empty{}, index, err
}

func (c controls) removeMember(ctx context.Context, r *gate.Request, q *kms.RemoveMemberRequest) (any, uint64, error) {
	index, err := c.cluster.RemoveMember(ctx, q.Name)
	return &kms.Empty{}, index, err
}

func (c controls) promoteMember(ctx context.Context, r *gate.Request, q *kms.MemberRequest) (any, uint64, error) {
	return c.setVote(ctx, r, q.Name, true)
}

func (c controls) demoteMember(ctx context.Context, r *gate.Request, q *kms.MemberRequest) (any, uint64, error) {
	return c.setVote(ctx, r, q.Name, false)
}

func (c controls) setVote(ctx context.Context, r *gate.Request, name string, vote bool) (any, uint64, error) {
	index, err := c.cluster.SetVote(ctx, name, vote)
	return &kms.Empty{}, index, err
}

func (c controls) transferLeadership(ctx context.Context, r *gate.Request, q *kms.TransferLeadershipRequest) (
	any, uint64, error) {
	leader, err := c.cluster.TransferLeadership(ctx, q.Name)
	return &kms.TransferLeadershipAnswer{LeaderName: leader}, 0, err
}

func transferLeadershipAudit(_ *gate.Request, a *kms.TransferLeadershipAnswer) []audit.Pair {
	return audit.Texts("leaderName", a.LeaderName)
}

func (c controls) getLevel(ctx context.Context, r *gate.Request, _ *kms.Empty) (any, uint64, error) {
	return c.cluster.Level(ctx), 0, nil
}

func (c controls) takeLevel(ctx context.Context, r *gate.Request, _ *kms.Empty) (any, uint64, error) {
	index, err := c.cluster.TakeLevel(ctx)
	if err != nil {
		return nil, 0, err
	}
	return c.cluster.Level(ctx), index, nil
}

func checkHoldLevel(r *gate.Request, q *kms.HoldLevelRequest) error {
	r.NotePair(audit.Bool("off", q.Off))
	return nil
}

func (c controls) holdLevel(ctx context.Context, r *gate.Request, q *kms.HoldLevelRequest) (any, uint64, error) {
	index, err := c.cluster.HoldLevel(ctx, !q.Off)
	if err != nil {
		return nil, 0, err
	}
	return c.cluster.Level(ctx), index, nil
}

func (c controls) sealNodes(ctx context.Context, r *gate.Request, q *kms.SealRequest) (any, uint64, error) {
	answer, err := c.cluster.Seal(ctx, q.Cluster)
	if err != nil {
		return nil, 0, err
	}
	return &answer, 0, nil
}

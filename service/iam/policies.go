package iam

import (
	"crypto/rand"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/builtin"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
	"github.com/lockstep-kms/lockstep/service/validate"
)

const typePolicy = "AWS::IAM::Policy"

func managedPolicyHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpCreatePolicy] = gate.Write(checkCreatePolicy, createPolicy, replayManagedPolicy,
		gate.AuditResponse(managedPolicyAudit))
	all[kms.OpGetPolicy] = gate.Read(nil, getPolicy)
	all[kms.OpListPolicies] = gate.Read(nil, listManagedPolicies)
	all[kms.OpDeletePolicy] = gate.Write(nil, deletePolicy, replayManagedPolicyEmpty)
	all[kms.OpCreatePolicyVersion] = gate.Write(checkNewVersion, createVersion, replayVersion,
		gate.AuditResponse(policyVersionAudit))
	all[kms.OpGetPolicyVersion] = gate.Read(nil, getVersion)
	all[kms.OpListPolicyVersions] = gate.Read(nil, listVersions)
	all[kms.OpSetDefaultPolicyVersion] = gate.Write(nil, setDefaultVersion, replayManagedPolicyEmpty)
	all[kms.OpDeletePolicyVersion] = gate.Write(nil, deleteVersion, replayManagedPolicyEmpty)
	all[kms.OpTagPolicy] = gate.Write(nil, tagPolicy, replayManagedPolicyEmpty)
	all[kms.OpUntagPolicy] = gate.Write(nil, untagPolicy, replayManagedPolicyEmpty)
	all[kms.OpListEntitiesForPolicy] = gate.Read(nil, listPolicyEntities)
	namesPolicy := gate.ConditionKey("iam:policyarn", func(q *kms.AttachPolicyRequest) string { return q.PolicyARN })
	for s, of := range map[*identityType]*kms.PolicyOperations{user: &kms.UserPolicyOperations, group: &kms.GroupPolicyOperations, role: &kms.RolePolicyOperations} {
		all[of.Attach] = gate.Write(nil, attachPolicy(s), replayIdentityEmpty, namesPolicy, withIdentityName(s))
		all[of.Detach] = gate.Write(nil, detachPolicy(s), replayIdentityEmpty, namesPolicy, withIdentityName(s))
		all[of.ListAttached] = gate.Read(nil, listAttachedPolicies(s), withIdentityName(s))
		all[of.Put] = gate.Write(checkPutInline(s), putInline(s), replayIdentityEmpty, withIdentityName(s))
		all[of.Get] = gate.Read(nil, getInline(s), withIdentityName(s))
		all[of.Delete] = gate.Write(nil, deleteInline(s), replayIdentityEmpty, withIdentityName(s))
		all[of.List] = gate.Read(nil, listInline(s), withIdentityName(s))
		if of.PutBoundary != nil {
			all[of.PutBoundary] = gate.Write(nil, putBoundary(s), replayIdentityEmpty,
				gate.ConditionKey(permissionsBoundary, func(q *kms.PutBoundaryRequest) string {
					return q.PermissionsBoundary
				}), withIdentityName(s))
			all[of.DeleteBoundary] = gate.Write(nil, deleteBoundary(s), replayIdentityEmpty, withIdentityName(s))
		}
	}
}

// parsePolicyARN checks that arn has the form of a managed policy's ARN in the caller's account or names a built-in
// policy, and adds it to the audit record.
func parsePolicyARN(r *gate.Request, _, arn string) error {
	r.Note("policyArn", kms.Printable(arn))
	name := policyNameOf(arn)
	head, own := "arn:"+r.Partition+":iam::"+r.Scope.Account+":policy/", false
	if own = strings.HasPrefix(arn, head); own {
		own = validate.Named("PolicyName").CheckText("policyArn", name) == nil &&
			isPath(arn[len(head)-1:len(arn)-len(name)])
	}
	if !own && builtin.WithARN(r.Partition, arn) == nil {
		return kms.Errorf(kms.CodeInvalidARN, "%s is not the ARN of a managed policy of this account.", kms.Printable(arn))
	}
	return nil
}

func policyNameOf(arn string) string { return arn[strings.LastIndexByte(arn, '/')+1:] }

// authorizePolicy looks up a managed policy by its ARN, and checks that the caller may perform the request's operation
// on it.
func authorizePolicy(r *gate.Request, arn string) (*catalog.ManagedPolicy, error) {
	p, err := r.View.PolicyByARN(r.Scope.Account, arn)
	f := gate.Facts{}
	if err == nil {
		f.Tags = p.Tags
		r.NoteResource(arn, typePolicy)
	} else if !errors.Is(err, catalog.ErrNotFound) {
		return nil, err
	}
	if denied := allowIdentity(r, arn, f); denied != nil {
		return nil, denied
	}
	if err == nil && p.Account == builtin.Account && r.Op.Mutates {
		return nil, kms.Errorf(kms.CodeValidation, "%s is built in and cannot be changed. To customize it, print its "+
			"text with 'lockstep policy version get %s' and create your own policy from that text.", p.Name, arn)
	}
	return p, gate.NotFound(err, "Policy %s does not exist or is not attachable.", arn)
}

// requirePolicyExists checks that the managed policy arn exists, but not the caller's permission to attach it.
func requirePolicyExists(r *gate.Request, arn string) error {
	if err := parsePolicyARN(r, "policyArn", arn); err != nil {
		return err
	}
	_, err := r.View.PolicyByARN(r.Scope.Account, arn)
	return gate.NotFound(err, "Policy %s does not exist or is not attachable.", arn)
}

func checkCreatePolicy(r *gate.Request, q *kms.CreatePolicyRequest) error {
	return parseDocument(r, "policyDocument", policy.IdentityPolicy, q.PolicyDocument, maxManagedPolicySize)
}

func createPolicy(r *gate.Request, q *kms.CreatePolicyRequest) (*gate.Change, error) {
	now := r.LogNow()
	p := &kms.ManagedPolicy{Schema: 1, Account: r.Scope.Account, Name: q.Name, Path: q.Path, Description: q.Description, Tags: q.Tags,
		Versions: []kms.PolicyVersion{{Number: 1, Document: string(q.PolicyDocument), Created: now}}, Default: 1, Last: 1, Created: now, Updated: now}
	if p.Path == "" {
		p.Path = "/"
	}
	arn := p.ARN(r.Partition)
	if err := allowCreate(r, arn, p.Tags); err != nil {
		return nil, err
	}
	r.NoteResource(arn, typePolicy)
	ids := r.View.IDs()
	ref, scope := ids.ManagedPolicy(p.Account, p.Name), ids.PoliciesOf(p.Account)
	c := &gate.Change{Event: "managed_policy.created"}
	_, err := r.View.ManagedPolicy(p.Account, p.Name)
	if err := gate.RequireAbsent(err, "A policy called %s already exists. Duplicate names are not allowed.",
		p.Name); err != nil {
		return nil, err
	}
	if err := r.RequireBelow(scope, limits.Policies, "The account"); err != nil {
		return nil, err
	}
	if p.ID, err = auth.NewUniqueID(rand.Reader, "ANPA"); err != nil {
		return nil, err
	}
	c.Answer = policyAnswer(r, p)
	return c, c.Put(r, ref, p, scope)
}

// policyAnswer builds the response that carries a managed policy.
func policyAnswer(r *gate.Request, p *kms.ManagedPolicy) *kms.PolicyAnswer {
	uses := policyUsages(r.View.Peek("the counts of a policy's uses are only shown"), p.Account)
	return &kms.PolicyAnswer{Policy: policyEntry(r, p, uses)}
}

func policyEntry(r *gate.Request, p *kms.ManagedPolicy, attachments map[string]policyUsage) kms.PolicyEntry {
	arn := p.ARN(r.Partition)
	return kms.PolicyEntry{Name: p.Name, ID: p.ID, ARN: arn, Path: p.Path, Description: p.Description,
		DefaultVersionID: versionID(p.Default), AttachmentCount: attachments[arn].attached,
		BoundaryCount: attachments[arn].asBoundary, Tags: p.Tags,
		CreatedAt: kms.Time(p.Created), UpdatedAt: kms.Time(p.Updated)}
}

func versionID(n uint32) string { return "v" + strconv.FormatUint(uint64(n), 10) }

// replayManagedPolicy and replayManagedPolicyEmpty respond to a retried change. The first returns the policy, and the
// second returns an empty response.
var (
	replayManagedPolicy      = gate.Replay(replayedPolicyRecord, policyAnswer)
	replayManagedPolicyEmpty = gate.Replay(replayedPolicyRecord, gate.EmptyResponse)
)

func replayedPolicyRecord(r *gate.Request, rs *gate.Records) (*kms.ManagedPolicy, error) {
	p, err := gate.Record[kms.ManagedPolicy](rs, fsm.KindManagedPolicy)
	if err != nil {
		return nil, err
	}
	r.NoteResource(p.ARN(r.Partition), typePolicy)
	f := gate.Facts{Tags: p.Tags}
	if r.Op == kms.OpCreatePolicy { // The policy had no tags when its creation was authorized.
		f.Tags = nil
	}
	return p, allowIdentity(r, p.ARN(r.Partition), f)
}

func getPolicy(r *gate.Request, q *kms.PolicyRequest) (any, error) {
	p, err := authorizePolicy(r, q.PolicyARN)
	if err != nil {
		return nil, err
	}
	return policyAnswer(r, &p.ManagedPolicy), nil
}

func listManagedPolicies(r *gate.Request, q *kms.ListRequest) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	p, err := paging.Of(r, q.Marker, q.Limit, defaultPageSize)
	if err != nil {
		return nil, err
	}
	shown, next := paging.Cut(p, r.View.ManagedPolicies(r.Scope.Account, p.After, p.ReadLimit),
		func(m *catalog.ManagedPolicy) string { return strings.ToLower(m.Name) })
	attachments := policyUsages(r.View, r.Scope.Account)
	return &kms.ListPoliciesAnswer{NextMarker: next,
		Policies: paging.Each(shown, func(m *catalog.ManagedPolicy) kms.PolicyEntry { return policyEntry(r, &m.ManagedPolicy, attachments) })}, nil
}

// deletePolicy deletes a policy that no identity uses.
func deletePolicy(r *gate.Request, q *kms.PolicyRequest) (*gate.Change, error) {
	p, err := authorizePolicy(r, q.PolicyARN)
	if err != nil {
		return nil, err
	}
	switch {
	case policyUsages(r.View, r.Scope.Account)[q.PolicyARN] != policyUsage{}:
		return nil, kms.Errorf(kms.CodeDeleteConflict, "Cannot delete a policy attached to entities.")
	case len(p.Versions) > 1:
		return nil, kms.Errorf(kms.CodeDeleteConflict, "This policy has more than one version. Before you delete a policy, you must delete the policy's versions. The default version is deleted with the policy.")
	}
	c := &gate.Change{Event: "managed_policy.deleted", Answer: &kms.Empty{}}
	return c, c.Delete(r, fsm.Ref{Kind: fsm.KindManagedPolicy, ID: p.Record}, &p.ManagedPolicy)
}

func checkNewVersion(r *gate.Request, q *kms.CreatePolicyVersionRequest) error {
	r.NotePair(audit.Bool("setAsDefault", q.SetAsDefault))
	return parseDocument(r, "policyDocument", policy.IdentityPolicy, q.PolicyDocument, maxManagedPolicySize)
}

// editPolicy authorizes the request and applies edit to a copy of the managed policy.
func editPolicy(r *gate.Request, arn, event string, edit func(*gate.Change, *kms.ManagedPolicy) error) (*gate.Change, error) {
	old, err := authorizePolicy(r, arn)
	if err != nil {
		return nil, err
	}
	c, p := &gate.Change{Event: event, Answer: &kms.Empty{}}, old.ManagedPolicy
	p.Versions = slices.Clone(p.Versions)
	if err := edit(c, &p); err != nil {
		return nil, err
	}
	p.Updated = r.LogNow()
	return c, c.Put(r, fsm.Ref{Kind: fsm.KindManagedPolicy, ID: old.Record}, &p, r.View.IDs().PoliciesOf(p.Account))
}

func createVersion(r *gate.Request, q *kms.CreatePolicyVersionRequest) (*gate.Change, error) {
	return editPolicy(r, q.PolicyARN, "managed_policy.changed", func(c *gate.Change, p *kms.ManagedPolicy) error {
		if len(p.Versions) >= limits.PolicyVersions.Max {
			return limits.PolicyVersions.Errorf("A managed policy can have up to %d versions. Before you create "+
				"a new version, you must delete an existing version.", limits.PolicyVersions.Max)
		}
		v := kms.PolicyVersion{Number: p.Last + 1, Document: string(q.PolicyDocument), Created: r.LogNow()}
		p.Versions, p.Last = append(p.Versions, v), v.Number
		if q.SetAsDefault {
			p.Default = v.Number
		}
		c.Answer = &kms.PolicyVersionAnswer{PolicyVersion: versionEntry(p, &v, true)}
		return nil
	})
}

func versionEntry(p *kms.ManagedPolicy, v *kms.PolicyVersion, full bool) kms.PolicyVersionEntry {
	e := kms.PolicyVersionEntry{VersionID: versionID(v.Number), IsDefaultVersion: v.Number == p.Default, CreatedAt: kms.Time(v.Created)}
	if full {
		e.Document = v.Document
	}
	return e
}

// replayVersion responds to a retried CreatePolicyVersion. It returns the newest version whose document equals the
// request's. That is the version that the first request created, unless a later request added the same document again.
func replayVersion(r *gate.Request, rs *gate.Records) (any, error) {
	p, err := replayedPolicyRecord(r, rs)
	if err != nil {
		return nil, err
	}
	document := string(r.Call.Request.(*kms.CreatePolicyVersionRequest).PolicyDocument)
	for n := len(p.Versions) - 1; n >= 0; n-- {
		if v := &p.Versions[n]; v.Document == document {
			return &kms.PolicyVersionAnswer{PolicyVersion: versionEntry(p, v, true)}, nil
		}
	}
	return nil, kms.Errorf(kms.CodeNotFound, "This request is a retry. The policy version that the original request "+
		"created no longer exists.")
}

// findVersion returns the index in p.Versions of the version with the given id.
func findVersion(p *kms.ManagedPolicy, id string) (int, error) {
	n := slices.IndexFunc(p.Versions, func(v kms.PolicyVersion) bool { return versionID(v.Number) == id })
	if n < 0 {
		return 0, kms.Errorf(kms.CodeNotFound, "Policy %s version %s does not exist or is not attachable.", p.Name, kms.Printable(id))
	}
	return n, nil
}

func getVersion(r *gate.Request, q *kms.GetPolicyVersionRequest) (any, error) {
	p, err := authorizePolicy(r, q.PolicyARN)
	if err != nil {
		return nil, err
	}
	id := q.VersionID
	if id == "" {
		id = versionID(p.ManagedPolicy.Default)
	}
	n, err := findVersion(&p.ManagedPolicy, id)
	if err != nil {
		return nil, err
	}
	return &kms.PolicyVersionAnswer{PolicyVersion: versionEntry(&p.ManagedPolicy, &p.Versions[n], true)}, nil
}

func listVersions(r *gate.Request, q *kms.PolicyRequest) (any, error) {
	p, err := authorizePolicy(r, q.PolicyARN)
	if err != nil {
		return nil, err
	}
	answer := &kms.ListPolicyVersionsAnswer{}
	for n := range p.Versions {
		answer.Versions = append(answer.Versions, versionEntry(&p.ManagedPolicy, &p.Versions[n], false))
	}
	return answer, nil
}

func setDefaultVersion(r *gate.Request, q *kms.PolicyVersionRequest) (*gate.Change, error) {
	return editPolicy(r, q.PolicyARN, "managed_policy.changed", func(_ *gate.Change, p *kms.ManagedPolicy) error {
		n, err := findVersion(p, q.VersionID)
		if err == nil {
			p.Default = p.Versions[n].Number
		}
		return err
	})
}

func deleteVersion(r *gate.Request, q *kms.PolicyVersionRequest) (*gate.Change, error) {
	return editPolicy(r, q.PolicyARN, "managed_policy.changed", func(_ *gate.Change, p *kms.ManagedPolicy) error {
		n, err := findVersion(p, q.VersionID)
		switch {
		case err != nil:
			return err
		case p.Versions[n].Number == p.Default:
			return kms.Errorf(kms.CodeDeleteConflict, "Cannot delete the default version of a policy.")
		}
		p.Versions = slices.Delete(p.Versions, n, n+1)
		return nil
	})
}

func attachPolicy(s *identityType) func(*gate.Request, *kms.AttachPolicyRequest) (*gate.Change, error) {
	return func(r *gate.Request, q *kms.AttachPolicyRequest) (*gate.Change, error) {
		return editIdentity(r, s, q.Name, s.noun+".policy_attached", func(c *gate.Change, i *kms.Identity) error {
			if err := requirePolicyExists(r, q.PolicyARN); err != nil {
				return err
			}
			if !slices.Contains(i.Attached, q.PolicyARN) {
				i.Attached = append(slices.Clone(i.Attached), q.PolicyARN)
				slices.Sort(i.Attached)
			}
			if len(i.Attached) > limits.AttachedPolicies.Max {
				return limits.AttachedPolicies.Errorf("The %s %s has %d policies attached, which is the limit.",
					s.noun, i.Name, limits.AttachedPolicies.Max)
			}
			return nil
		})
	}
}

func detachPolicy(s *identityType) func(*gate.Request, *kms.AttachPolicyRequest) (*gate.Change, error) {
	return func(r *gate.Request, q *kms.AttachPolicyRequest) (*gate.Change, error) {
		return editIdentity(r, s, q.Name, s.noun+".policy_detached", func(_ *gate.Change, i *kms.Identity) error {
			if !slices.Contains(i.Attached, q.PolicyARN) {
				return kms.Errorf(kms.CodeNotFound, "Policy %s was not found.", q.PolicyARN)
			}
			i.Attached = slices.DeleteFunc(slices.Clone(i.Attached), func(arn string) bool { return arn == q.PolicyARN })
			return nil
		})
	}
}

func listAttachedPolicies(s *identityType) func(*gate.Request, *kms.IdentityRequest) (any, error) {
	return func(r *gate.Request, q *kms.IdentityRequest) (any, error) {
		i, err := findIdentity(r, s, q.Name)
		if err != nil {
			return nil, err
		}
		answer := &kms.ListAttachedPoliciesAnswer{AttachedPolicies: make([]kms.AttachedPolicy, len(i.Attached))}
		for n, arn := range i.Attached {
			answer.AttachedPolicies[n] = kms.AttachedPolicy{PolicyName: policyNameOf(arn), PolicyARN: arn}
		}
		return answer, nil
	}
}

func checkPutInline(s *identityType) func(*gate.Request, *kms.PutInlinePolicyRequest) error {
	return func(r *gate.Request, q *kms.PutInlinePolicyRequest) error {
		return parseDocument(r, "policyDocument", policy.IdentityPolicy, q.PolicyDocument, s.maxInlineSize)
	}
}

func putInline(s *identityType) func(*gate.Request, *kms.PutInlinePolicyRequest) (*gate.Change, error) {
	return func(r *gate.Request, q *kms.PutInlinePolicyRequest) (*gate.Change, error) {
		return editIdentity(r, s, q.Name, s.noun+".policy_put", func(_ *gate.Change, i *kms.Identity) error {
			if err := checkExpected(i, q.PolicyName, q.Expected); err != nil {
				return err
			}
			if i.Inline = maps.Clone(i.Inline); i.Inline == nil {
				i.Inline = map[string]string{}
			}
			i.Inline[q.PolicyName] = string(q.PolicyDocument)
			return nil
		})
	}
}

// checkExpected keeps a caller that edits a policy from undoing what another wrote since it read that policy.
func checkExpected(i *kms.Identity, name string, expected *string) error {
	if expected != nil && *expected != i.Inline[name] {
		return kms.Errorf(kms.CodeConflict, "The policy %s was changed by another request. Try again.", name)
	}
	return nil
}

func errNoInline(s *identityType, name string) error {
	return kms.Errorf(kms.CodeNotFound, "The %s policy with name %s cannot be found.", s.noun, kms.Printable(name))
}

func getInline(s *identityType) func(*gate.Request, *kms.GetInlinePolicyRequest) (any, error) {
	return func(r *gate.Request, q *kms.GetInlinePolicyRequest) (any, error) {
		i, err := findIdentity(r, s, q.Name)
		if err != nil {
			return nil, err
		}
		text, ok := i.Inline[q.PolicyName]
		if !ok {
			return nil, errNoInline(s, q.PolicyName)
		}
		return &kms.InlinePolicyAnswer{Name: i.Name, PolicyName: q.PolicyName, PolicyDocument: text}, nil
	}
}

func deleteInline(s *identityType) func(*gate.Request, *kms.DeleteInlinePolicyRequest) (*gate.Change, error) {
	return func(r *gate.Request, q *kms.DeleteInlinePolicyRequest) (*gate.Change, error) {
		return editIdentity(r, s, q.Name, s.noun+".policy_deleted", func(_ *gate.Change, i *kms.Identity) error {
			if err := checkExpected(i, q.PolicyName, q.Expected); err != nil {
				return err
			}
			if _, ok := i.Inline[q.PolicyName]; !ok {
				return errNoInline(s, q.PolicyName)
			}
			i.Inline = maps.Clone(i.Inline)
			delete(i.Inline, q.PolicyName)
			return nil
		})
	}
}

func listInline(s *identityType) func(*gate.Request, *kms.IdentityRequest) (any, error) {
	return func(r *gate.Request, q *kms.IdentityRequest) (any, error) {
		i, err := findIdentity(r, s, q.Name)
		if err != nil {
			return nil, err
		}
		names := slices.Sorted(maps.Keys(i.Inline))
		if names == nil {
			names = []string{}
		}
		return &kms.ListInlinePoliciesAnswer{PolicyNames: names}, nil
	}
}

func putBoundary(s *identityType) func(*gate.Request, *kms.PutBoundaryRequest) (*gate.Change, error) {
	return func(r *gate.Request, q *kms.PutBoundaryRequest) (*gate.Change, error) {
		return editIdentity(r, s, q.Name, s.noun+".boundary_put", func(c *gate.Change, i *kms.Identity) error {
			i.Boundary = q.PermissionsBoundary
			return requirePolicyExists(r, q.PermissionsBoundary)
		})
	}
}

func deleteBoundary(s *identityType) func(*gate.Request, *kms.IdentityRequest) (*gate.Change, error) {
	return func(r *gate.Request, q *kms.IdentityRequest) (*gate.Change, error) {
		return editIdentity(r, s, q.Name, s.noun+".boundary_deleted", func(_ *gate.Change, i *kms.Identity) error {
			i.Boundary = ""
			return nil
		})
	}
}

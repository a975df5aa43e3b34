package migratecmd

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/migratecmd/vaultdraft"
	"github.com/lockstep-kms/lockstep/kms"
)

// unmatched reports a difference in access. It fails --verify unless --accept has its ID, which is a hash of its text.
func (r *vaultRun) unmatched(format string, args ...any) { r.unmatchedIn(nil, format, args...) }

// unmatchedIn is like unmatched, but the ID also covers the compared values, so that it does not accept later edits.
func (r *vaultRun) unmatchedIn(values []any, format string, args ...any) {
	finding := fmt.Sprintf(format, args...)
	state, _ := json.Marshal(values) // They are plain data.
	switch id := fmt.Sprintf("%.4x", sha256.Sum256(append(state, finding...))); {
	case !r.verify:
		r.report.addWarning("%s", finding)
	case slices.Contains(r.accepted, id):
		r.report.addNote("Accepted: %s", finding)
	default:
		r.report.addDifference("[%s] %s", id, finding)
	}
}

// verifyAccess compares the cluster with a fresh draft, and reports where that draft itself differs from Vault.
func (r *vaultRun) verifyAccess(ctx context.Context) {
	for _, m := range r.report.Methods {
		if err := r.verifyMethod(ctx, m); err != nil {
			r.unmatched("auth/%s could not be compared: %s", m.Path, cli.OneLine(err))
		}
	}
	held := r.report.Draft
	held.Policies = nil // A role's remarks include those of its policies.
	for _, p := range r.report.Policies {
		var documents []string
		for _, arn := range r.report.PolicyARNs(p) {
			if document, err := r.attachedDocument(ctx, arn); document != "" {
				documents = append(documents, document)
			} else if err != nil && kms.CodeOf(err) != kms.CodeNotFound {
				r.unmatched("Policy %s could not be compared: %s", p.Name, cli.OneLine(err))
			}
		}
		if documents == nil {
			continue
		}
		held.Policies = append(held.Policies, p)
		if !vaultdraft.SameDocuments(append(slices.Clone(p.More), p.Document), documents...) {
			r.unmatchedIn([]any{p.Document, p.More, documents},
				"Policy %s: The Lockstep copy is in use, and differs from a new draft.", p.Name)
		}
	}
	for _, remark := range held.Remarks() {
		r.unmatched("%s", remark)
	}
}

func (r *vaultRun) verifyMethod(ctx context.Context, m *vaultdraft.Method) error {
	if len(m.Roles) == 0 {
		return nil
	}
	mounts, err := r.cluster.ListAuthMounts(ctx)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(mounts.AuthMounts, func(e kms.AuthMountEntry) bool { return e.Path == m.Path })
	here := vaultdraft.Installed{}
	if i >= 0 {
		here.Mount = mounts.AuthMounts[i]
	}
	if here.Mount.AccountID != r.report.Account || here.Mount.DefaultRole != m.Config.DefaultRole {
		r.unmatched("auth/%s: The auth mount is missing in Lockstep, or has a different account or default role.",
			m.Path)
	}
	providers, err := r.cluster.ListOpenIDConnectProviders(ctx)
	if err != nil {
		return err
	}
	anchors, err := r.cluster.ListTrustAnchors(ctx)
	if err != nil {
		return err
	}
	here.Providers, here.Anchors = providers.Providers, anchors.TrustAnchors
	if m.HasCertificates() && !anchors.ClientCertificates {
		r.unmatched("auth/%s: Its logins need client_certificates: true, which the node does not report.", m.Path)
	}
	if err := r.verifySuspensions(ctx, m, here); err != nil {
		r.unmatched("auth/%s: Suspensions could not be read: %s", m.Path, cli.OneLine(err))
	}
	for _, role := range m.Roles {
		if role.Commands == "" { // A remark says why it has no draft.
			continue
		}
		subject, name := "Role "+role.Name+" of auth/"+m.Path, here.Mount.RolePrefix+role.Name
		if err := r.readInstalled(ctx, name, &here); kms.CodeOf(err) == kms.CodeNotFound {
			r.unmatched("%s: The role is missing in Lockstep. Run its part of a new draft.", subject)
		} else if err != nil {
			r.unmatched("%s could not be compared: %s", subject, cli.OneLine(err))
		} else if parts, values := r.report.Compare(m, role, here); parts != nil {
			r.unmatchedIn(values, "%s: The role %s in Lockstep differs from a new draft in: %s.", subject, name,
				strings.Join(parts, ", "))
		}
	}
	return nil
}

func (r *vaultRun) readInstalled(ctx context.Context, name string, here *vaultdraft.Installed) error {
	q := &kms.IdentityRequest{Name: name}
	role, err := r.cluster.GetRole(ctx, q)
	if err != nil {
		return err
	}
	inline, err := r.cluster.ListRolePolicies(ctx, q)
	if err != nil {
		return err
	}
	attached, err := r.cluster.ListAttachedRolePolicies(ctx, q)
	if err != nil {
		return err
	}
	here.Role, here.Inline, here.Policies = role.Role, nil, nil
	for _, policy := range inline.PolicyNames {
		p, err := r.cluster.GetRolePolicy(ctx, &kms.GetInlinePolicyRequest{Name: name, PolicyName: policy})
		if err != nil {
			return err
		}
		here.Inline = append(here.Inline, p.PolicyDocument)
	}
	for _, p := range attached.AttachedPolicies {
		document, err := r.attachedDocument(ctx, p.PolicyARN)
		if err != nil {
			return err
		}
		here.Policies = append(here.Policies, document)
	}
	return nil
}

// attachedDocument returns the document of a managed policy, or "" if no identity has that policy.
func (r *vaultRun) attachedDocument(ctx context.Context, arn string) (string, error) {
	p, err := r.cluster.GetPolicy(ctx, &kms.PolicyRequest{PolicyARN: arn})
	if err != nil || p.Policy.AttachmentCount == 0 {
		return "", err
	}
	v, err := r.cluster.GetPolicyVersion(ctx,
		&kms.GetPolicyVersionRequest{PolicyARN: arn, VersionID: p.Policy.DefaultVersionID})
	if err != nil {
		return "", err
	}
	return v.PolicyVersion.Document, nil
}

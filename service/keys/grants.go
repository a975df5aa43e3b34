package keys

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"maps"
	"math"
	"slices"

	awsarn "github.com/aws/aws-sdk-go-v2/aws/arn"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
	"github.com/lockstep-kms/lockstep/service/validate"
)

func grantHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpCreateGrant] = gate.Write(checkCreateGrant, createGrant, replayGrant, gate.Grows,
		gate.RequestConditions(createGrantConditions), gate.WithinGrant(isNarrowerGrant),
		gate.AuditResponse(createGrantAudit))
	all[kms.OpListGrants] = gate.Read(nil, listGrants, gate.Conditions(grantConditions))
	all[kms.OpListRetirableGrants] = gate.Read(nil, listRetirable)
	all[kms.OpRetireGrant] = gate.Write(checkRetireGrant, retireGrant, gate.Replay(replayedGrant, gate.EmptyResponse))
	all[kms.OpRevokeGrant] = gate.Write(nil, revokeGrant, gate.Replay(replayedGrant, gate.EmptyResponse),
		gate.Conditions(grantConditions))
}

// grantConditions supplies the condition key kms:GrantIsForAWSResource. At AWS it is true for requests that AWS's own
// services make, so here it is always false.
func grantConditions(f *gate.Facts, name string) (policy.Values, bool) {
	if f.Message == nil { // A policy simulation uses only the values that its caller supplies.
		return policy.Values{}, false
	}
	return gate.When(name, "kms:grantisforawsresource", "false")
}

func createGrantConditions(f *gate.Facts, q *kms.CreateGrantRequest, name string) (policy.Values, bool) {
	switch name {
	case "kms:grantoperations":
		names := make([]string, len(q.Operations))
		for i, o := range q.Operations {
			names[i] = string(o)
		}
		return gate.Many(names)
	case "kms:granteeprincipal":
		return gate.One(q.GranteePrincipal)
	case "kms:retiringprincipal":
		return gate.One(q.RetiringPrincipal)
	case "kms:grantconstrainttype":
		switch c := q.Constraints; {
		case c == nil:
		case len(c.EncryptionContextEquals) > 0:
			return policy.One("EncryptionContextEquals"), true
		case len(c.EncryptionContextSubset) > 0:
			return policy.One("EncryptionContextSubset"), true
		}
	}
	return grantConditions(f, name)
}

func createGrantAudit(r *gate.Request, a *kms.CreateGrantAnswer) []audit.Pair {
	return audit.Texts("grantId", a.GrantID, "keyId", r.ResolvedKeyARN())
}

// parsePrincipal rejects a string that is not the ARN of a principal.
func parsePrincipal(r *gate.Request, member, arn string) error {
	if err := validate.Named("Principal").CheckLength(member, len(arn)); err != nil {
		return err
	}
	p, err := awsarn.Parse(arn)
	if err != nil || p.Partition != r.Partition || (p.Service != "iam" && p.Service != "sts") || p.Region != "" ||
		validate.AccountID(p.AccountID) != nil || p.Resource == "" || !gate.IsAlphanumericOr(arn, "+=,.@:/_-") {
		return kms.Errorf(kms.CodeInvalidARN, "%s is not the ARN of a principal.", kms.Printable(arn))
	}
	r.Note(member, arn)
	return nil
}

func checkCreateGrant(r *gate.Request, q *kms.CreateGrantRequest) error {
	if q.Constraints == nil {
		return nil
	}
	if err := checkConstraints(q.Constraints); err != nil {
		return err
	}
	noteConstraints(r, q.Constraints)
	return nil
}

func noteConstraints(r *gate.Request, c *kms.GrantConstraints) {
	var all []audit.Pair
	if len(c.EncryptionContextEquals) > 0 {
		all = append(all, audit.Pair{Key: "encryptionContextEquals", Object: c.EncryptionContextEquals})
	}
	if len(c.EncryptionContextSubset) > 0 {
		all = append(all, audit.Pair{Key: "encryptionContextSubset", Object: c.EncryptionContextSubset})
	}
	r.NotePair(audit.Members("constraints", all...))
}

func checkConstraints(c *kms.GrantConstraints) error {
	if len(c.EncryptionContextEquals) > 0 && len(c.EncryptionContextSubset) > 0 {
		return validate.Errorf(kms.CodeValidation,
			"A grant can have either {EncryptionContextEquals} or {EncryptionContextSubset}, but not both.")
	}
	for _, context := range []map[string]string{c.EncryptionContextEquals, c.EncryptionContextSubset} {
		if err := validate.Named("ConstraintPairs").CheckLength("constraints", len(context)); err != nil {
			return err
		}
		for key, value := range context {
			if err := validate.Named("ConstraintKey").CheckText("constraints", key); err != nil {
				return err
			}
			if err := validate.Named("ConstraintValue").CheckText("constraints", value); err != nil {
				return err
			}
		}
	}
	return nil
}

// grantable reports whether a grant on a key can allow the operation, see
// https://docs.aws.amazon.com/kms/latest/developerguide/grants.html
func grantable(k *catalog.Key, o kms.GrantOperation) bool {
	spec, known := k.Spec.Spec()
	switch o {
	case "CreateGrant", "RetireGrant", "DescribeKey":
		return true
	case "GetPublicKey":
		return known && spec.Asymmetric
	case "ReEncryptFrom", "ReEncryptTo", "Encrypt", "Decrypt":
		return k.Usage == kms.EncryptDecrypt
	case "GenerateDataKey", "GenerateDataKeyWithoutPlaintext", "GenerateDataKeyPair", "GenerateDataKeyPairWithoutPlaintext":
		return k.Spec == kms.SymmetricDefault
	}
	op, known := kms.OperationByName(string(o))
	return known && op.Usage == k.Usage
}

func createGrant(r *gate.Request, q *kms.CreateGrantRequest) (*gate.Change, error) {
	k, c, err := beginKeyChange(r, "grant.created")
	if err != nil {
		return nil, err
	}
	for _, o := range q.Operations {
		if !grantable(k, o) {
			return nil, kms.Errorf(kms.CodeValidation, "A grant on %s, whose key usage is %s and key spec %s, cannot allow %s.", k.ARN, k.Usage, k.Spec, o)
		}
	}
	g := newGrant(r, k, q)
	if g.Constraints != nil && (k.Spec != kms.SymmetricDefault || !slices.ContainsFunc(g.Operations,
		func(o kms.GrantOperation) bool { return slices.Contains(gate.OperationsWithContext, o) })) {
		return nil, kms.Errorf(kms.CodeValidation,
			"Encryption context constraints apply only to cryptographic operations with symmetric encryption keys.")
	}
	if g.Bindings, err = catalog.Bind(r.View, g.GranteePrincipal, g.RetiringPrincipal); err != nil {
		return nil, err
	}
	ids := r.View.IDs()
	ref, scope := ids.Grant(k.Scope, k.ID, grantRecordName(r, g)), ids.GrantsOf(k.Scope, k.ID)
	old, err := liveGrant(r, ref) // A grant with this name and these parameters may exist.
	if err != nil {
		return nil, err
	}

	dead := deadGrants(r, r.View.Peek("a dead grant that stays allows nothing").
		GrantsTo(k.Scope, k.Raw, g.GranteePrincipal, "", maxReplacedGrants), ref)
	switch {
	case old != nil && !isDeleted(r.View, old, old.GranteePrincipal) && !isDeleted(r.View, old, old.RetiringPrincipal):
		g = old
	case old != nil:
		g.ID = old.ID // Another ID would reveal the deletion to another account.
	default:
		err := r.RequireBelow(scope, limits.Grants, "The key "+k.ARN)
		if err != nil {
			dead = deadGrants(r, r.View.Grants(k.Scope, k.Raw, "", math.MaxInt), ref)
		}
		if err != nil && len(dead) == 0 {
			return nil, err
		}
		if q.DryRun {
			return nil, gate.OrDryRun(r.CheckRoom(k.Scope.Account))
		}
	}
	if q.DryRun {
		return nil, gate.ErrDryRun()
	}
	if c.Answer, err = grantAnswer(r, g); err != nil {
		return nil, err
	}
	if err := c.Put(r, ref, g, scope); err != nil { // A retry is answered from the first record.
		return nil, err
	}
	for _, d := range dead {
		if err := c.Delete(r, fsm.Ref{Kind: fsm.KindGrant, ID: d.Record}, grantTombstone(d)); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// grantTombstone leaves out what can make a grant large.
func grantTombstone(g *catalog.Grant) *kms.Grant {
	return &kms.Grant{Schema: 1, Scope: g.Scope, KeyID: g.KeyID, ID: g.ID, GranteePrincipal: g.GranteePrincipal,
		RetiringPrincipal: g.RetiringPrincipal}
}

// isDeleted reports whether the grantee or retiring principal of a grant, whose ARN is given, was deleted.
func isDeleted(v *catalog.View, g *kms.Grant, arn string) bool {
	return catalog.DeletedID(v, arn, policy.Binding(g.Bindings[arn])) != ""
}

// isHidden reports whether ListGrants leaves a grant out. Terraform then creates it again, whereas it would reject a
// unique ID as the grantee. The deletion of another account's identity is not revealed.
func isHidden(r *gate.Request, g *catalog.Grant) bool {
	v := r.View.Peek("a deleted identity never returns")
	return catalog.IsOfAccount(g.GranteePrincipal, r.Scope.Account) && isDeleted(v, &g.Grant, g.GranteePrincipal)
}

// maxReplacedGrants is how many dead grants one CreateGrant deletes.
const maxReplacedGrants = 32

// deadGrants returns some of the grants that nobody can list and revoke, other than the one at a record. They count
// toward the limit.
func deadGrants(r *gate.Request, among []*catalog.Grant, except fsm.Ref) (dead []*catalog.Grant) {
	for _, g := range among {
		if len(dead) < maxReplacedGrants && g.Record != except.ID && isHidden(r, g) {
			dead = append(dead, g)
		}
	}
	return dead
}

// newGrant builds the grant that q describes, with a new random ID.
func newGrant(r *gate.Request, k *catalog.Key, q *kms.CreateGrantRequest) *kms.Grant {
	var id [32]byte
	rand.Read(id[:])
	g := &kms.Grant{
		Schema: 1, Scope: k.Scope, KeyID: k.ID, ID: hex.EncodeToString(id[:]), Name: q.Name,
		GranteePrincipal: q.GranteePrincipal, RetiringPrincipal: q.RetiringPrincipal,
		Operations: slices.Compact(slices.Sorted(slices.Values(q.Operations))),
		Issuer:     r.Principal.ARN, IssuingAccount: r.RootARN(r.Principal.Account), Created: r.LogNow(),
	}
	if c := q.Constraints; c != nil && len(c.EncryptionContextEquals)+len(c.EncryptionContextSubset) > 0 {
		g.Constraints = c
	}
	return g
}

// grantRecordName returns the string that identifies a grant's record: a hash of the name and parameters, or the grant
// ID if the grant has no name.
func grantRecordName(r *gate.Request, g *kms.Grant) string {
	if g.Name == "" {
		return g.ID
	}
	parts := []string{g.Name, g.GranteePrincipal, g.RetiringPrincipal, g.IssuingAccount, "operations"}
	for _, o := range g.Operations {
		parts = append(parts, string(o))
	}
	if g.Constraints != nil {
		for label, context := range map[string]map[string]string{"equals": g.Constraints.EncryptionContextEquals, "subset": g.Constraints.EncryptionContextSubset} {
			if len(context) == 0 {
				continue // At most one context is non-empty, so the map's iteration order does not matter.
			}
			parts = append(parts, label)
			for _, key := range slices.Sorted(maps.Keys(context)) {
				parts = append(parts, key, context[key])
			}
		}
	}
	sum := r.View.IDs().Hash("grant", parts...)
	return hex.EncodeToString(sum[:])
}

// liveGrant returns the grant stored at ref, or nil if there is no such record.
func liveGrant(r *gate.Request, ref fsm.Ref) (*kms.Grant, error) {
	if !r.View.Has(ref) {
		return nil, nil
	}
	body, err := r.View.Open(ref)
	if err != nil {
		return nil, err
	}
	g, ok := body.(*kms.Grant)
	if !ok {
		return nil, kms.Errorf(kms.CodeInternal, "A stored record is invalid.")
	}
	return g, nil
}

// grantAnswer returns the grant's ID and a new grant token. A grant is in effect as soon as it is acknowledged, so the
// token confers no rights. It only identifies the grant to RetireGrant.
func grantAnswer(r *gate.Request, g *kms.Grant) (*kms.CreateGrantAnswer, error) {
	token, err := r.SealGrantToken(g)
	return &kms.CreateGrantAnswer{GrantID: g.ID, GrantToken: token}, err
}

func replayGrant(r *gate.Request, rs *gate.Records) (any, error) {
	g, err := replayedGrant(r, rs)
	if err != nil {
		return nil, err
	}
	return grantAnswer(r, g)
}

// replayedGrant returns the grant that an earlier request created or deleted.
func replayedGrant(r *gate.Request, rs *gate.Records) (*kms.Grant, error) {
	g, err := gate.Record[kms.Grant](rs, fsm.KindGrant)
	if err != nil {
		return nil, err
	}
	ref := kms.KeyRef{ID: g.KeyID, Scope: g.Scope}
	if r.Op == kms.OpRetireGrant {
		k, err := r.FindKey(ref, r.Op.Action)
		if err == nil {
			err = r.AllowRetire(k, &catalog.Grant{Grant: *g})
		}
		return g, hideKeyInDenial(r, err)
	}
	_, err = r.UseKey(ref, r.Op.Action, nil)
	return g, err
}

func parseGrantOrGrantee(r *gate.Request, member, id string) error {
	if r.Call.Request.(*kms.ListGrantsRequest).GranteePrincipal != "" {
		return kms.Errorf(kms.CodeValidation,
			"Grants can be filtered by grant ID or by grantee principal, not by both.")
	}
	r.Note(member, kms.Printable(id))
	return validate.Named("Grant").CheckText(member, id)
}

const defaultGrantsPageSize = 50 // grants per page

func listGrants(r *gate.Request, q *kms.ListGrantsRequest) (any, error) {
	k, err := r.UseKey(r.Key, r.Op.Action, nil)
	if err != nil {
		return nil, err
	}
	p, err := paging.Of(r, q.Marker, q.Limit, defaultGrantsPageSize)
	if err != nil {
		return nil, err
	}
	var all []*catalog.Grant
	switch {
	case q.GrantID != "":
		g, err := findGrant(r, k, q.GrantID)
		if err != nil {
			return nil, err
		}
		all = []*catalog.Grant{g}
	case q.GranteePrincipal != "":
		all = r.View.GrantsTo(k.Scope, k.Raw, q.GranteePrincipal, p.After, p.ReadLimit)
	default:
		all = r.View.Grants(k.Scope, k.Raw, p.After, p.ReadLimit)
	}
	return grantList(r, p, all, func(g *catalog.Grant) string { return g.ID }), nil
}

// findGrant returns the grant of key k with the given ID.
func findGrant(r *gate.Request, k *catalog.Key, id string) (*catalog.Grant, error) {
	g, err := r.View.Grant(k.Scope, k.Raw, id)
	if errors.Is(err, catalog.ErrNotFound) {
		err = kms.Errorf(kms.CodeNotFound, "The key %s has no grant %s.", k.ARN, kms.Printable(id))
	}
	return g, err
}

func grantList(r *gate.Request, p paging.Page, all []*catalog.Grant, place func(*catalog.Grant) string) *kms.ListGrantsAnswer {
	shown, next := paging.Cut(p, all, place)
	if r.Op == kms.OpListGrants {
		shown = slices.DeleteFunc(shown, func(g *catalog.Grant) bool { return isHidden(r, g) })
	}
	return &kms.ListGrantsAnswer{NextMarker: next, Grants: paging.Each(shown, func(g *catalog.Grant) kms.GrantEntry {
		return kms.GrantEntry{GrantID: g.ID, KeyID: kms.ARN(r.Partition, g.Scope, "key/"+g.KeyID), Name: g.Name,
			GranteePrincipal: g.GranteePrincipal, RetiringPrincipal: g.RetiringPrincipal, Operations: g.Operations,
			Constraints: g.Constraints, IssuingAccount: g.IssuingAccount, CreationDate: kms.Time(g.Created)}
	})}
}

func listRetirable(r *gate.Request, q *kms.ListRetirableGrantsRequest) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	p, err := paging.Of(r, q.Marker, q.Limit, defaultGrantsPageSize)
	if err != nil {
		return nil, err
	}
	var key [16]byte
	grant := p.After[copy(key[:], p.After):]
	all := r.View.RetirableGrants(r.Scope, q.RetiringPrincipal, key, grant, p.ReadLimit)
	return grantList(r, p, all, func(g *catalog.Grant) string { return string(g.KeyRaw[:]) + g.ID }), nil
}

func revokeGrant(r *gate.Request, q *kms.RevokeGrantRequest) (*gate.Change, error) {
	k, err := r.UseKey(r.Key, r.Op.Action, nil)
	if err != nil {
		return nil, err
	}
	g, err := findGrant(r, k, q.GrantID)
	if err != nil {
		return nil, err
	}
	return deleteGrant(r, "grant.revoked", g, q.DryRun)
}

// deleteGrant deletes a grant of the request's key.
func deleteGrant(r *gate.Request, event string, g *catalog.Grant, dryRun bool) (*gate.Change, error) {
	if dryRun {
		return nil, gate.ErrDryRun()
	}
	c := &gate.Change{Event: event, Answer: &kms.Empty{}}
	return c, c.Delete(r, fsm.Ref{Kind: fsm.KindGrant, ID: g.Record}, &g.Grant)
}

func checkRetireGrant(r *gate.Request, q *kms.RetireGrantRequest) error {
	r.Note("keyId", kms.Printable(q.KeyID))
	r.Note("grantId", kms.Printable(q.GrantID))
	if q.GrantToken != "" {
		if q.KeyID != "" || q.GrantID != "" {
			return kms.Errorf(kms.CodeValidation,
				"Specify either a grant token, or a key and a grant ID, but not both.")
		}
		return validate.Named("GrantToken").CheckText("grantToken", q.GrantToken)
	}
	if q.KeyID == "" || q.GrantID == "" {
		return kms.Errorf(kms.CodeValidation, "Specify either a grant token, or a key and a grant ID.")
	}
	var err error
	if r.Key, err = r.ParseKey(q.KeyID); err != nil {
		return err
	}
	return validate.Named("Grant").CheckText("grantId", q.GrantID)
}

func retireGrant(r *gate.Request, q *kms.RetireGrantRequest) (*gate.Change, error) {
	c, err := retire(r, q)
	return c, hideKeyInDenial(r, err)
}

// hideKeyInDenial removes the key's ARN from an access-denied error of RetireGrant. It does so if the caller named the
// key only by a grant token or an alias. The error must not reveal which key the token or alias refers to.
func hideKeyInDenial(r *gate.Request, err error) error {
	if kms.CodeOf(err) != kms.CodeAccessDenied {
		return err
	}
	q, ok := r.Call.Request.(*kms.RetireGrantRequest)
	switch {
	case ok && q.GrantToken != "":
		return r.Denied(r.Op.Action, "*")
	case ok && r.Key.Alias != "":
		s := r.Scope
		s.Account = cmp.Or(r.Key.Scope.Account, s.Account)
		return r.Denied(r.Op.Action, kms.ARN(r.Partition, s, r.Key.Alias))
	}
	return err
}

func retire(r *gate.Request, q *kms.RetireGrantRequest) (*gate.Change, error) {
	id := q.GrantID
	if q.GrantToken != "" {
		s, keyID, grantID, err := r.OpenGrantToken(q.GrantToken)
		if err != nil {
			return nil, err
		}
		if s.Region != r.Scope.Region {
			return nil, r.Denied(r.Op.Action, "*")
		}
		r.Key, id = kms.KeyRef{ID: keyID, Scope: s}, grantID
	}
	k, err := r.FindKey(r.Key, r.Op.Action)
	if err != nil {
		return nil, err
	}
	g, err := r.View.Grant(k.Scope, k.Raw, id)
	switch {
	case errors.Is(err, catalog.ErrNotFound) && k.Scope.Account != r.Scope.Account:
		return nil, r.DeniedKey(r.Op.Action, r.Key)
	case errors.Is(err, catalog.ErrNotFound):
		if err := r.AllowMissingKey(r.Op.Action, r.Key); err != nil {
			return nil, err
		}
		return nil, kms.Errorf(kms.CodeNotFound, "The key %s has no grant %s.", k.ARN, kms.Printable(id))
	case err != nil:
		return nil, err
	}
	if err := r.AllowRetire(k, g); err != nil {
		return nil, err
	}
	return deleteGrant(r, "grant.retired", g, q.DryRun)
}

// isNarrowerGrant reports whether the requested grant allows nothing beyond its parent grant. The parent must allow
// every operation and every encryption context that the requested grant allows.
func isNarrowerGrant(q *kms.CreateGrantRequest, parent *kms.Grant) bool {
	for _, o := range q.Operations {
		if !slices.Contains(parent.Operations, o) {
			return false
		}
	}
	if parent.Constraints == nil {
		return true
	}
	c := q.Constraints
	switch {
	case c == nil:
		return false
	case len(c.EncryptionContextEquals) > 0: // allows exactly one context
		return gate.Satisfies(parent.Constraints, c.EncryptionContextEquals)
	case len(c.EncryptionContextSubset) > 0: // allows every context that contains these pairs
		return len(parent.Constraints.EncryptionContextEquals) == 0 && gate.Satisfies(parent.Constraints, c.EncryptionContextSubset)
	}
	return false
}

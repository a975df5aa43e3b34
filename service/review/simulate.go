package review

import (
	"errors"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
	"github.com/lockstep-kms/lockstep/service/secrets"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// readPolicyAction is the permission that the caller needs on the key of a simulation, because the result reveals the
// contents of the key's policy.
const readPolicyAction = "kms:GetKeyPolicy"

// parseSimulatedContext validates the resource and the condition keys of a simulation, and adds them to the audit
// record.
func parseSimulatedContext(r *gate.Request, m *validate.Field, _ reflect.Value) error {
	q := r.Call.Request.(*kms.SimulateRequest)
	r.Note("resource", kms.Printable(q.Resource))
	if len(q.Context) > m.Shape.Max || len(q.Resource) > 2048 {
		return validate.Refusal(m.Name, m.Shape.Message)
	}
	r.NoteEntries("contextEntries", paging.Each(slices.Sorted(maps.Keys(q.Context)), func(key string) audit.Pair {
		return audit.Members("", audit.Pair{Key: "contextKeyName", Value: key}, audit.List("contextKeyValues", q.Context[key]))
	}))
	return nil
}

// simulate returns the decision that the gate would make for a principal of the caller's account.
func simulate(r *gate.Request, q *kms.SimulateRequest) (any, error) {
	if err := allowOn(r, q.PrincipalARN); err != nil {
		return nil, err
	}
	who, err := identityByARN(r, q.PrincipalARN)
	if err != nil {
		return nil, err
	}
	p := r.View.PrincipalOf(who)
	if p == nil {
		return nil, kms.Errorf(kms.CodeValidation,
			"%s cannot sign requests. Specify a user, a role or the root user.", kms.Printable(q.PrincipalARN))
	}
	k, resource, err := simulatedResource(r, q.Action, q.Resource)
	if err != nil {
		return nil, err
	}
	if _, err := r.NextItem(); err != nil { // Wait for a CPU core: one IAM request can run 100 simulations.
		return nil, err
	}
	v, err := simulateDecision(r, p, q.PrincipalARN, q.Action, k, resource, q.Context)
	if err != nil {
		return nil, err
	}
	answer := &kms.SimulateAnswer{Verdict: v}
	return answer, newReview(r).explain(answer, who, k, q.Context)
}

// explain adds the outcome over all values of the condition keys that were not given.
func (v *review) explain(a *kms.SimulateAnswer, who *catalog.Identity, k *catalog.Key,
	given map[string][]string) error {
	op, arn := v.operation(a.Verdict.Action), a.Verdict.Resource
	t := &target{arn: arn, role: simulatedRole(v.Request, arn)}
	if name, isSecret := strings.CutPrefix(arn, v.secretARN("")); isSecret {
		t = v.secretTarget(name, false)
		v.warnOfSecret(t)
	} else if k != nil {
		t = v.keyTarget(k)
		v.warnOfKey(k, op)
	}
	v.given, t.context = auth.FoldKeys(given), simulatedContext(given)
	self := v.actorOf(who)
	o := v.analyze(self, op, t).Outcome
	if limit, reason := v.furtherCheck(self, op, t); o.Level != policy.No && limit.Level != policy.Yes {
		if o = o.And(limit); a.Verdict.Decision == "allowed" {
			a.Verdict.Reason = "the policies allow this action, but " + reason
		} else {
			v.warn("In addition, %s.", reason)
		}
	}
	a.Access, a.Condition, a.Warning = accessOf(o), o.String(), strings.Join(v.warnings, " ")
	return v.err
}

// furtherCheck returns the outcome of what a request needs besides permission for its action, and why that may fail.
func (v *review) furtherCheck(who *actor, op *kms.Operation, t *target) (policy.Outcome, string) {
	switch {
	case v.suspended(who.identity):
		return policy.Never, who.identity.Name + " is suspended"
	case t.isSecret:
		return v.keysOfSecrets(who, op, t), "the request also needs permission to use the secret's key"
	case slices.Contains(kms.KMIPOperations, op):
		client := who.identity.KMIP
		inScope := client != nil && (t.arn == "*" || strings.HasPrefix(t.arn, v.scopeTarget(client.Scope).arn))
		return policy.Certainly(inScope), "only the KMIP clients of the scope can perform it"
	case op != kms.OpAssumeRole || t.role == nil:
		return policy.Always, ""
	case v.suspended(t.role):
		return policy.Never, "the role is suspended"
	}
	return policy.Certainly(t.role.LoginSettings().TokenUses == 0), "a role with limited-use tokens cannot be assumed"
}

// allowOn authorizes the operation on an identity or provider.
func allowOn(r *gate.Request, arn string) error {
	return r.Allow(&auth.Query{Resource: arn, ResourceAccount: r.Scope.Account}, gate.Facts{})
}

// identityByARN finds an identity of the caller's account.
func identityByARN(r *gate.Request, arn string) (*catalog.Identity, error) {
	resource, own := strings.CutPrefix(arn, "arn:"+r.Partition+":iam::"+r.Scope.Account+":")
	kind, path, _ := strings.Cut(resource, "/")
	key := kms.IdentityKey(map[string]string{"user": kms.TypeUser, "role": kms.TypeRole, "group": kms.TypeGroup}[kind], path[strings.LastIndexByte(path, '/')+1:])
	if resource == "root" {
		key = kms.IdentityKey(kms.TypeRoot, "")
	}
	i, err := r.View.Identity(r.Scope.Account, key)
	if err == nil && (!own || i.ARN(r.Partition) != arn) || err != nil && errors.Is(err, catalog.ErrNotFound) {
		return nil, kms.Errorf(kms.CodeNotFound, "There is no %s in this account.", kms.Printable(arn))
	}
	return i, err
}

// simulatedResource resolves the resource of a simulation: a key or secret of the caller's account, or any other
// resource by its ARN.
func simulatedResource(r *gate.Request, action, resource string) (*catalog.Key, string, error) {
	if resource == "" || resource == "*" {
		return nil, "*", nil
	}
	if strings.HasPrefix(resource, "arn:") && !strings.HasPrefix(resource, "arn:"+r.Partition+":kms:") {
		return nil, resource, nil
	}
	if operationOf(action).Resource == kms.ResourceSecret && !strings.HasPrefix(resource, "arn:") {
		return nil, secrets.ARN(r.Partition, r.Scope, resource), nil
	}
	ref, err := r.ParseKey(resource)
	if err != nil {
		return nil, "", err
	}
	if ref.Alias != "" && ref.Scope.Region != "" { // Simulate on the alias itself, not on its key.
		return nil, resource, nil
	}
	k, err := r.UseKey(ref, readPolicyAction, nil)
	if err != nil {
		return nil, "", err
	}
	return k, k.ARN, nil
}

// simulateDecision returns the authorization decision that principal p would get for the action on the resource.
func simulateDecision(r *gate.Request, p *auth.Principal, arn, action string, k *catalog.Key, resource string,
	given map[string][]string) (kms.Verdict, error) {
	op := operationOf(action)
	q, f := (&target{arn: resource, key: k, role: simulatedRole(r, resource)}).query(r, p, op)
	f.Overrides, f.EncryptionContext = auth.FoldKeys(given), simulatedContext(given)
	d, err := r.Simulate(&q, f)
	if err != nil { // A condition key could not be read.
		return kms.Verdict{}, err
	}
	v := kms.Verdict{Decision: "implicitDeny", Reason: d.Reason, PolicyID: d.PolicyID(), GrantID: d.Grant, PrincipalARN: arn, Action: action, Resource: resource}
	switch d.Effect {
	case policy.Allowed:
		v.Decision = "allowed"
	case policy.ExplicitDeny:
		v.Decision = "explicitDeny"
	}
	if op == kms.OpAssumeRole { // A trust policy is evaluated in the place of a key policy.
		v.Reason = strings.ReplaceAll(v.Reason, policy.FromKeyPolicy.String(), policy.FromTrustPolicy.String())
	}
	if d.Source != policy.FromNothing {
		v.Source = d.Source.String()
	}
	if v.PolicyID == "" && d.Source == policy.FromKeyPolicy {
		v.PolicyID = resource
	}
	if d.Document != nil && d.Decision.Statement >= 0 {
		n := d.Decision.Statement
		v.Statement, v.StatementID = &n, d.Sid()
	}
	return v, nil
}

// simulatedRole returns the role of the caller's account whose ARN is resource, or nil if there is no such role.
func simulatedRole(r *gate.Request, resource string) *catalog.Identity {
	if !strings.Contains(resource, ":role/") {
		return nil
	}
	i, err := identityByARN(r, resource)
	if err != nil {
		return nil
	}
	return i
}

// simulatedContext extracts the encryption context from a simulation's condition keys, for checking grant constraints.
func simulatedContext(given map[string][]string) map[string]string {
	context := map[string]string{}
	const prefix = "kms:encryptioncontext:"
	for key, values := range given {
		if len(key) > len(prefix) && strings.EqualFold(key[:len(prefix)], prefix) && len(values) == 1 {
			context[key[len(prefix):]] = values[0]
		}
	}
	return context
}

var simulatedOperations = append(kms.OperationsWithAction(kms.AnyAPI), reEncryptFrom)

// operationOf returns the operation for a policy action, ignoring case. If there is none, it returns a placeholder
// operation of the same service.
func operationOf(action string) *kms.Operation {
	service, _, _ := strings.Cut(action, ":")
	resource := kms.ResourceKey
	for _, o := range simulatedOperations {
		if strings.EqualFold(o.Action, action) {
			return o
		}
	}
	if strings.EqualFold(service, "lockstep") {
		resource = kms.ResourceCluster
	}
	return &kms.Operation{Name: "Simulated", Action: action, Resource: resource}
}

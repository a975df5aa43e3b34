package iam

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

func simulationHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpSimulatePrincipalPolicy] = gate.Read(nil, simulate)
	all[kms.OpWhoCan] = gate.Read(nil, whoCan)
}

// readPolicyAction is the permission that the caller needs on the key of a simulation, because the result reveals the
// contents of the key's policy.
const readPolicyAction = "kms:GetKeyPolicy"

const maxWhoCanGrants = 1000 // maximum number of grants that are examined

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
	if err := allowIdentity(r, q.PrincipalARN, gate.Facts{}); err != nil {
		return nil, err
	}
	who, err := identityByARN(r, q.PrincipalARN)
	if err != nil {
		return nil, err
	}
	p := r.View.PrincipalOf(who)
	if p == nil {
		return nil, kms.Errorf(kms.CodeValidation, "%s signs no requests: simulate for a user, role or root.", kms.Printable(q.PrincipalARN))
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
	return &kms.SimulateAnswer{Verdict: v}, nil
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
	f := gate.Facts{Op: op, Action: op.Action, Owner: p.Account, Region: r.Scope.Region, Key: k,
		Overrides: auth.FoldKeys(given), EncryptionContext: simulatedContext(given)}
	q := auth.Query{Principal: p, Operation: op, Action: op.Action, Resource: resource, ResourceAccount: p.Account}
	if k != nil {
		f.Owner, q.ResourceAccount = k.Scope.Account, k.Scope.Account
		q.Key, q.Policy = true, k.Policy.Document.Policy()
	} else if parts := strings.SplitN(resource, ":", 6); len(parts) == 6 && parts[4] != "" {
		q.ResourceAccount = parts[4]
	}
	if role := simulatedRole(r, resource); role != nil && strings.HasPrefix(strings.ToLower(op.Action), "sts:") {
		if q.Policy = role.TrustPolicy(); q.Policy == nil {
			q.Policy = &policy.Document{} // The trust policy cannot be read.
		}
	}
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
	account, name, err := parseRole(r, resource)
	if err != nil || account != r.Scope.Account {
		return nil
	}
	i, err := r.View.Identity(account, kms.IdentityKey(kms.TypeRole, name))
	if err != nil || i.ARN(r.Partition) != resource {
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

var simulatedOperations = kms.OperationsWithAction(kms.AnyAPI)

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
	for _, o := range kms.GrantOperations { // Some grant operations, such as ReEncryptFrom, are not in kms.Operations.
		if strings.EqualFold("kms:"+string(o), action) {
			action = "kms:" + string(o)
		}
	}
	if strings.EqualFold(service, "lockstep") {
		resource = kms.ResourceCluster
	}
	return &kms.Operation{Name: "Simulated", Action: action, Resource: resource}
}

// whoCan checks whether the root and each user and role of the account may perform an action on a key. The page limit
// counts the identities examined, not the identities allowed. The result reveals the contents of policies, so the
// caller also needs permission to simulate every principal.
func whoCan(r *gate.Request, q *kms.WhoCanRequest) (any, error) {
	k, err := r.UseKey(r.Key, r.Op.Action, nil)
	if err != nil {
		return nil, err
	}
	if err := r.AllowAction(kms.OpSimulatePrincipalPolicy.Action); err != nil {
		return nil, err
	}
	p, err := paging.Of(r, q.Marker, q.Limit, defaultPageSize)
	if err != nil {
		return nil, err
	}
	place := func(i *catalog.Identity) string { return i.Key() + "\x00" }
	shown, next := paging.Cut(p, r.View.PrincipalIdentities(k.Scope.Account, p.After, p.ReadLimit), place)
	answer := &kms.WhoCanAnswer{Allowed: []kms.Verdict{}}
	for n, i := range shown {
		goOn, err := r.NextItem()
		if err != nil {
			return nil, err
		}
		if !goOn {
			next = paging.Marker(r, place(shown[n-1]))
			break
		}
		p := r.View.PrincipalOf(i)
		if p == nil || i.Disabled {
			continue
		}
		v, err := simulateDecision(r, p, i.ARN(r.Partition), q.Action, k, k.ARN, nil)
		if err != nil {
			return nil, err
		}
		if v.Decision == "allowed" {
			answer.Allowed = append(answer.Allowed, v)
		}
	}
	answer.NextMarker = next
	if q.Marker == "" {
		answer.Others = externalPrincipals(r, k)
	}
	return answer, nil
}

// externalPrincipals returns the principals of other accounts that a key's policy and grants name.
func externalPrincipals(r *gate.Request, k *catalog.Key) (all []string) {
	own := ":" + k.Scope.Account + ":"
	add := func(arn string) {
		if arn != k.Scope.Account && !strings.Contains(arn, own) && !slices.Contains(all, arn) {
			all = append(all, arn)
		}
	}
	if d := k.Policy.Document.Policy(); d != nil {
		for _, arn := range d.Principals() {
			add(arn)
		}
	}
	for _, g := range r.View.Grants(k.Scope, k.Raw, "", maxWhoCanGrants) {
		add(g.GranteePrincipal)
	}
	slices.Sort(all)
	return all
}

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
	"github.com/lockstep-kms/lockstep/service/validate"
)

func simulationHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpSimulatePrincipalPolicy] = gate.Read(nil, simulate)
	all[kms.OpWhoCan] = gate.Read(nil, whoCan)
}

// readsPolicy is what the caller has to be allowed with a key that a simulation is about: it tells what the key's policy
// holds.
const readsPolicy = "kms:GetKeyPolicy"

const maxWhoCan = 1000 // grants

// takeSimulatedContext takes what there is to a question beside who does what.
func takeSimulatedContext(r *gate.Request, m *validate.Field, _ reflect.Value) error {
	q := r.Call.Request.(*kms.SimulateRequest)
	r.Note("resource", kms.Printable(q.Resource))
	if len(q.Context) > m.Shape.Most || len(q.Resource) > 2048 {
		return validate.Refusal(m.Name, m.Shape.Says)
	}
	r.NoteEntries("contextEntries", paging.Each(slices.Sorted(maps.Keys(q.Context)), func(key string) audit.Pair {
		return audit.Members("", audit.Pair{Key: "contextKeyName", Value: key}, audit.List("contextKeyValues", q.Context[key]))
	}))
	return nil
}

// simulate decides for a principal of the caller's account as the gate would.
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
	k, resource, err := simulated(r, q.Resource)
	if err != nil {
		return nil, err
	}
	if _, err := r.NextItem(); err != nil { // the door of IAM asks a hundred times for one caller
		return nil, err
	}
	v, err := verdict(r, p, q.PrincipalARN, q.Action, k, resource, q.Context)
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

// simulated resolves what a simulation is about: a key of the caller's account, or else any resource by its ARN.
func simulated(r *gate.Request, resource string) (*catalog.Key, string, error) {
	if resource == "" || resource == "*" {
		return nil, "*", nil
	}
	if strings.HasPrefix(resource, "arn:") && !strings.HasPrefix(resource, "arn:"+r.Partition+":kms:") {
		return nil, resource, nil
	}
	ref, err := r.ParseKey(resource)
	if err != nil {
		return nil, "", err
	}
	if ref.Alias != "" && ref.Scope.Region != "" { // an alias ARN is a resource of its own
		return nil, resource, nil
	}
	k, err := r.UseKey(ref, readsPolicy, nil)
	if err != nil {
		return nil, "", err
	}
	return k, k.ARN, nil
}

// verdict decides what a principal would be answered.
func verdict(r *gate.Request, p *auth.Principal, arn, action string, k *catalog.Key, resource string, given map[string][]string) (kms.Verdict, error) {
	op := operationOf(action)
	f := gate.Facts{Op: op, Action: op.Action, Owner: p.Account, Region: r.Scope.Region, Key: k,
		Given: auth.FoldKeys(given), EncryptionContext: simulatedContext(given)}
	q := auth.Query{Principal: p, Operation: op, Action: op.Action, Resource: resource, ResourceAccount: p.Account}
	if k != nil {
		f.Owner, q.ResourceAccount = k.Scope.Account, k.Scope.Account
		q.Key, q.Policy, q.PolicyRef = true, k.Policy.Document.Policy(), k.Policy.Ref()
	} else if parts := strings.SplitN(resource, ":", 6); len(parts) == 6 && parts[4] != "" {
		q.ResourceAccount = parts[4]
	}
	if role := simulatedRole(r, resource); role != nil && strings.HasPrefix(strings.ToLower(op.Action), "sts:") {
		if q.Policy = role.TrustPolicy(); q.Policy == nil {
			q.Policy = &policy.Document{} // it cannot be read
		}
	}
	d, err := r.Simulate(&q, f)
	if err != nil { // a condition key could not be read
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

// simulatedRole returns the role of the caller's account that a resource is, nil when it is none.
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

// simulatedContext returns the encryption context that a simulation gives, for constraints of grants.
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

// operationOf returns the operation of a policy action, which is equal without regard to case, or one like it of the
// same service.
func operationOf(action string) *kms.Operation {
	service, _, _ := strings.Cut(action, ":")
	resource := kms.ResourceKey
	for _, o := range kms.Operations {
		if strings.EqualFold(o.Action, action) {
			return o
		}
	}
	for _, o := range kms.GrantOperations { // ReEncryptFrom is no operation of its own
		if strings.EqualFold("kms:"+string(o), action) {
			action = "kms:" + string(o)
		}
	}
	if strings.EqualFold(service, "lockstep") {
		resource = kms.ResourceCluster
	}
	return &kms.Operation{Name: "Simulated", Action: action, Resource: resource}
}

// whoCan asks for each root, user and role of the account whether it may do something with a key. A page looks at so many
// of them. It tells what policies hold, so it is for who may simulate with everybody, too.
func whoCan(r *gate.Request, q *kms.WhoCanRequest) (any, error) {
	k, err := r.UseKey(r.Key, r.Op.Action, nil)
	if err != nil {
		return nil, err
	}
	if err := r.AllowAction(kms.OpSimulatePrincipalPolicy.Action); err != nil {
		return nil, err
	}
	p, err := paging.Of(r, q.Marker, q.Limit, defaultIdentities)
	if err != nil {
		return nil, err
	}
	place := func(i *catalog.Identity) string { return i.Key() + "\x00" }
	shown, next := paging.Cut(p, r.View.Everybody(k.Scope.Account, p.After, p.Read), place)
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
		v, err := verdict(r, p, i.ARN(r.Partition), q.Action, k, k.ARN, nil)
		if err != nil {
			return nil, err
		}
		if v.Decision == "allowed" {
			answer.Allowed = append(answer.Allowed, v)
		}
	}
	answer.NextMarker = next
	if q.Marker == "" {
		answer.Others = strangersOf(r, k)
	}
	return answer, nil
}

// strangersOf returns who of other accounts a key's policy and grants name.
func strangersOf(r *gate.Request, k *catalog.Key) (all []string) {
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
	for _, g := range r.View.Grants(k.Scope, k.Raw, "", maxWhoCan) {
		add(g.GranteePrincipal)
	}
	slices.Sort(all)
	return all
}

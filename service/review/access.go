package review

import (
	"cmp"
	"encoding/base64"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
)

// The operations that a listing tries on each type of resource.
var (
	keyOperations = operationsWhere(func(o *kms.Operation) bool {
		return (o.Resource == kms.ResourceKey || o.Resource == kms.ResourceAlias) && o != kms.OpRetireGrant
	})
	secretOperations = operationsWhere(func(o *kms.Operation) bool { return o.Resource == kms.ResourceSecret })
	scopeOperations  = operationsWhere(func(o *kms.Operation) bool {
		return o.Resource == kms.ResourceObject || slices.Contains(onScope, o)
	})
	// Every change of an identity counts, because removing a policy or a tag can lift a Deny.
	adminOperations = operationsWhere(func(o *kms.Operation) bool {
		return o.Resource == kms.ResourceIdentity && o.Mutates && !slices.Contains(onScope, o)
	})
)

func operationsWhere(keep func(*kms.Operation) bool) []*kms.Operation {
	return slices.DeleteFunc(slices.Clone(simulatedOperations), func(o *kms.Operation) bool {
		return !keep(o) || operationOf(o.Action) != o
	})
}

// A position in a listing is one of these sections, followed by a name or by the bytes of a key's id.
const (
	atAccount = "1"
	atRoles   = "2"
	atSecrets = "3"
	atScopes  = "4"
	atKeys    = "5"

	markerPurpose = "access marker"
)

func listAccess(r *gate.Request, q *kms.ListAccessRequest) (any, error) {
	if q.PrincipalARN != "" && q.Issuer != "" || q.Subject != "" && q.Issuer == "" {
		return nil, kms.Errorf(kms.CodeValidation, "Specify either a principal, or an issuer with an optional subject.")
	}
	v := newReview(r)
	v.listing = true
	name := cmp.Or(q.PrincipalARN, q.Issuer)
	if v.own = name == ""; !v.own {
		if err := allowOn(r, name); err != nil {
			return nil, err
		}
	}
	a := &kms.ListAccessAnswer{Principal: cmp.Or(name, r.Principal.ARN), Resources: []kms.ResourceAccess{}}
	// The marker is encrypted, because it may name a key that the caller must not see.
	listing := []byte(r.Scope.Account + " " + r.Scope.Region + " " + a.Principal)
	after, err := base64.RawURLEncoding.DecodeString(q.Marker)
	if err == nil && q.Marker != "" {
		after, err = r.View.OpenToken(markerPurpose, listing, after)
	}
	if err != nil {
		return nil, paging.ErrMarker()
	}
	if err := r.TakeTurn(); err != nil {
		return nil, err
	}
	actors, err := v.actors(q)
	if err != nil {
		return nil, err
	}
	left := cmp.Or(q.Limit, defaultPageSize)
	for place, rows := range v.resources(actors, string(after)) {
		a.Resources = append(a.Resources, rows...)
		if left -= min(len(rows), 1); left == 0 || v.spent > pageWork || v.err != nil {
			marker, err := r.View.SealToken(markerPurpose, listing, []byte(place))
			a.NextMarker, v.err = base64.RawURLEncoding.EncodeToString(marker), cmp.Or(v.err, err)
			break
		}
	}
	v.skip("actions on resources that do not exist yet, such as creating keys")
	v.skip("keys and roles of other accounts")
	if len(r.Regions()) > 1 {
		v.skip("regions other than " + r.Scope.Region)
	}
	if !v.own {
		v.skip(earlierSessions)
	}
	a.Warnings, a.NotChecked = v.warnings, v.notChecked
	return a, v.err
}

// actors returns the identity of a request, unless it comes from an issuer, and then the roles that it can reach.
func (v *review) actors(q *kms.ListAccessRequest) ([]*actor, error) {
	const onceResumed = "%s is suspended. The report shows the access that it will have once it is resumed."
	roles := v.roles()
	reached := func() []*actor {
		all := slices.DeleteFunc(slices.Clone(roles), func(role *actor) bool { return role.way.Level == policy.No })
		slices.SortStableFunc(all, func(a, b *actor) int {
			return cmp.Or(cmp.Compare(b.way.Level, a.way.Level), len(a.way.through)-len(b.way.through))
		})
		return all
	}
	if q.Issuer != "" {
		kind := v.issuerType(q.Issuer)
		if kind == "" {
			v.warn("There is no issuer %s in this account.", kms.Printable(q.Issuer))
		}
		if v.hasSuspension(q.Issuer, q.Subject) {
			v.warn(onceResumed, kms.Printable(q.Subject))
		}
		for _, role := range roles {
			role.way = way{Outcome: v.mayLogIn(kind, q.Issuer, q.Subject, role), through: []string{role.arn}}
		}
		v.followChains(reached(), roles)
		return reached(), nil
	}
	self, err := v.named(q.PrincipalARN)
	if err != nil {
		return nil, err
	}
	if v.suspended(self.identity) {
		v.warn(onceResumed, self.identity.Name)
	}
	self.way.Outcome = policy.Always
	if self.Session != nil {
		for _, role := range roles { // Transitive tags need sts:TagSession at every step of a chain.
			role.Session.Transitive = self.Session.Transitive
		}
	}
	v.followChains([]*actor{self}, roles)
	return append([]*actor{self}, reached()...), nil
}

// named returns the actor of a user, role or root, or without an ARN that of the caller's own session.
func (v *review) named(arn string) (*actor, error) {
	i, err := identityByARN(v.Request, cmp.Or(arn, v.Principal.Role, v.Principal.ARN))
	if err != nil {
		return nil, err
	}
	if i.Type == kms.TypeGroup {
		return nil, kms.Errorf(kms.CodeValidation, "A group cannot send requests. Specify one of its users.")
	}
	who := v.actorOf(i)
	if arn == "" {
		who.Principal, who.real, who.anyTags = v.Principal, true, false
	}
	return who, nil
}

// reach returns the names on which an actor's identity policies may allow one of the operations.
func (v *review) reach(who *actor, ops []*kms.Operation, base string) (names []string) {
	if who.Type == kms.TypeRoot {
		return []string{"*"}
	}
	value := func(name, sub string) string {
		if name == "aws:username" && who.Type == kms.TypeUser {
			return who.Name
		}
		if tag, ok := new(auth.Names).Find(who.Tags, sub); ok && name == "aws:principaltag" && !who.anyTags {
			return tag
		}
		return "*"
	}
	actions := paging.Each(ops, func(o *kms.Operation) string { return o.Action })
	for _, p := range who.Identity {
		if p.Document != nil {
			v.spent += policy.Work(len(p.Document.Text()) * len(ops) / 20)
		}
		if v.spent > maxWork {
			return []string{"*"}
		}
		names = append(names, p.Document.Reach(actions, base, value)...)
	}
	return names
}

// places returns the positions before the keys, each with the actors that may have access. Secrets and scopes are
// listed as the policies name them, so a listing reveals no stored name.
func (v *review) places(actors []*actor) map[string][]*actor {
	places := map[string][]*actor{}
	for _, who := range actors {
		add := func(place string) { places[place] = append(places[place], who) }
		if who.way.through != nil {
			add(atRoles + who.arn)
		}
		if v.own && who.way.Level != policy.Yes {
			v.skip("the access of roles that you may assume only under a condition")
			continue
		}
		add(atAccount)
		for _, name := range v.reach(who, secretOperations, v.secretARN("")) {
			if name == "" || strings.HasSuffix(name, "/") {
				name += "*"
			}
			add(atSecrets + name)
		}
		for _, name := range v.reach(who, scopeOperations, v.scopeTarget("*").arn) {
			if scope, _, _ := strings.Cut(name, "/"); scope != "" {
				add(atScopes + scope)
			}
		}
	}
	return places
}

// resources yields each position after the given one, with its rows.
func (v *review) resources(actors []*actor, after string) iter.Seq2[string, []kms.ResourceAccess] {
	places := v.places(actors)
	keyRows := v.keyLister(places[atAccount])
	v.spent = 0
	return func(yield func(string, []kms.ResourceAccess) bool) {
		for _, place := range slices.Sorted(maps.Keys(places)) {
			if place > after && !yield(place, v.rowsAt(place[:1], place[1:], slices.Compact(places[place]))) {
				return
			}
		}
		var last [16]byte
		if raw, ok := strings.CutPrefix(after, atKeys); ok {
			copy(last[:], raw)
		}
		for more := true; more; {
			batch := v.View.Keys(v.Scope, last, defaultPageSize)
			for _, k := range batch {
				if last = k.Raw; !yield(atKeys+string(last[:]), keyRows(k)) {
					return
				}
			}
			more = len(batch) > 0
		}
	}
}

func (v *review) rowsAt(section, name string, actors []*actor) (rows []kms.ResourceAccess) {
	switch section {
	case atAccount:
		for _, op := range adminOperations {
			row := kms.ResourceAccess{Type: "account", Resource: v.Scope.Account}
			rows = v.appendRows(rows, row, actors, v.anyIdentity(op), op)
		}
		return rows
	case atRoles:
		w := actors[0].way
		w.through = w.through[:len(w.through)-1]
		return appendAction(nil, kms.ResourceAccess{Type: "role", Resource: name}, kms.OpAssumeRole, w)
	case atScopes:
		row := kms.ResourceAccess{Type: "kmip-scope", Resource: name}
		return v.appendRows(nil, row, actors, v.scopeTarget(name), scopeOperations...)
	}
	row, t := kms.ResourceAccess{Type: "secret", Resource: name}, v.secretTarget(strings.CutSuffix(name, "*"))
	if t.below {
		row.Type, row.Resource = "folder", strings.Replace(name, "/*", "/", 1)
	}
	return v.appendRows(nil, row, actors, t, secretOperations...)
}

// keyLister returns a function that lists the actors' access to a key.
func (v *review) keyLister(actors []*actor) func(*catalog.Key) []kms.ResourceAccess {
	reaches := paging.Each(actors, func(who *actor) []string {
		return v.reach(who, keyOperations, kms.ARN(v.Partition, v.Scope, "key/"))
	})
	showAliases := v.AllowAction(kms.OpListAliases.Action) == nil
	return func(k *catalog.Key) []kms.ResourceAccess {
		t := v.keyTarget(k)
		named := paging.Each(cmp.Or(k.Policy.Document.Policy(), unreadablePolicy).Principals(), granteeOf)
		isNamed := func(arn string) bool { return t.grantees[arn] != nil || slices.Contains(named, arn) }
		var concerned []*actor
		v.spent += stepWork
		for i, who := range actors {
			v.spent += policy.Work(5 + len(reaches[i]) + len(named))
			if isNamed("*") || isNamed(who.arn) || isNamed(granteeOf(who.ARN)) ||
				slices.ContainsFunc(reaches[i], func(reach string) bool { return matchesName(reach, k.ID) }) {
				concerned = append(concerned, who)
			}
		}
		if concerned == nil {
			return nil
		}
		v.redactUnlessReadable(t)
		rows := v.appendRows(nil, kms.ResourceAccess{Type: "key", Resource: k.ARN}, concerned, t, keyOperations...)
		if showAliases || v.own && slices.ContainsFunc(rows, isCertainUse) {
			for i := range rows {
				rows[i].Aliases = v.aliases(k)
			}
		}
		return rows
	}
}

func isCertainUse(row kms.ResourceAccess) bool {
	return row.Access == kms.AccessYes &&
		slices.ContainsFunc(row.Actions, func(action string) bool { return operationOf(action).Crypto })
}

// appendRows adds the direct way to perform each operation, and unless that is certain, the best way through the roles
// that the identity may always assume. Each other role gets its own rows, because only the reader can tell which
// conditions hold for the identity.
func (v *review) appendRows(rows []kms.ResourceAccess, row kms.ResourceAccess, actors []*actor, t *target,
	ops ...*kms.Operation) []kms.ResourceAccess {
	certain := slices.IndexFunc(actors, func(who *actor) bool { return who.way.Level != policy.Yes })
	if certain < 0 {
		certain = len(actors)
	}
	for _, op := range ops {
		if t.key != nil && !fitsUsage(op, t.key) {
			continue
		}
		through := func(role *actor) way {
			w := role.way
			w.Outcome = w.And(v.decide(role, op, t).Outcome)
			return w
		}
		roles := actors[:certain]
		if self := actors[0]; self.way.through == nil {
			direct := v.decide(self, op, t)
			if rows, roles = appendAction(rows, row, op, direct), roles[1:]; direct.Level == policy.Yes {
				roles = nil
			}
		}
		rows = appendAction(rows, row, op, best(func(yield func(way) bool) {
			for _, role := range roles {
				if !yield(through(role)) {
					return
				}
			}
		}))
		for _, role := range actors[certain:] {
			rows = appendAction(rows, row, op, through(role))
		}
	}
	return rows
}

// appendAction adds an action to the row that has the same way, or to a copy of row.
func appendAction(rows []kms.ResourceAccess, row kms.ResourceAccess, op *kms.Operation, w way) []kms.ResourceAccess {
	if w.Level == policy.No {
		return rows
	}
	row.Access, row.Condition, row.Through = accessOf(w.Outcome), w.condition(), w.through
	at := slices.IndexFunc(rows, func(r kms.ResourceAccess) bool {
		return r.Condition == row.Condition && slices.Equal(r.Through, row.Through)
	})
	if at < 0 {
		at, rows = len(rows), append(rows, row)
	}
	rows[at].Actions = append(rows[at].Actions, op.Action)
	return rows
}

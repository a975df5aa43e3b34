package operator

import (
	"fmt"
	"slices"
	"strings"

	awsarn "github.com/aws/aws-sdk-go-v2/aws/arn"

	"github.com/lockstep-kms/lockstep/audit/index"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/secrets"
)

// This file resolves the resource filter of an audit search. The node does it, so that a name means the same to every
// client and needs no permission besides the search. It looks only at accounts whose records the caller may see.

// meaning is a resource that a name could stand for.
type meaning struct {
	kind, arn string
	exists    bool
}

// keyUses lists the events that make up most of an audit log, and that name only keys.
var keyUses = func() (names []string) {
	for _, op := range kms.AllOperations() {
		if op.Crypto && strings.HasPrefix(op.Action, "kms:") {
			names = append(names, op.Name)
		}
	}
	return names
}()

// narrow restricts a query to the resource.
func (m meaning) narrow(q *index.Query) {
	switch m.kind {
	case kms.AuditResourceFolder:
		q.Subtree = &index.Subtree{Prefix: m.arn, Skip: keyUses}
	case kms.AuditResourceObject: // A refused call names the object in the caller's scope, so any scope matches.
		parts := strings.SplitN(m.arn, "/", 3)
		q.Subtree = &index.Subtree{Prefix: parts[0] + "/", Leaf: parts[2], Skip: keyUses}
	default:
		q.Key = m.arn
	}
}

// resolveResource restricts a question to the resource that a name stands for, and describes that resource.
func (c controls) resolveResource(r *gate.Request, ask *eventsQuestion, name string) (*kms.AuditResource, error) {
	all, err := meaningsOf(r, name, ask.Query.All)
	if err != nil {
		return nil, err
	}
	known := all
	var unchecked []string
	if len(all) > 1 {
		if known, unchecked, err = c.knownMeanings(r, ask, all); err != nil {
			return nil, err
		}
	}
	doubt := "Not all audit records could be searched, so a deleted resource with this name may have been missed. To " +
		"select a deleted resource, use its ARN: " +
		strings.Join(unchecked, " or ")
	if len(known) == 0 && all[0].kind != kms.AuditResourceKey && len(unchecked) > 0 {
		return nil, kms.Errorf(kms.CodeNotFound, "Nothing named %s exists now. %s", kms.Printable(name), doubt)
	}
	if len(known) == 0 && all[0].kind != kms.AuditResourceKey { // A key id needs no proof.
		return nil, kms.Errorf(kms.CodeNotFound, "No key, secret, folder or KMIP object named %s was found in %s. "+
			"Check the name and the region. If it was deleted, give its ARN, such as %s.", kms.Printable(name),
			r.Scope.Region, secrets.ARN(r.Partition, r.Scope, "MOUNT/PATH"))
	} else if len(known) == 0 {
		known = all[:1]
	} else {
		unchecked = nil
	}
	known[0].narrow(&ask.Query)
	found := known[0].describe(r, ask.Query.All)
	if len(unchecked) > 0 {
		found.Notes = append(found.Notes, doubt)
	}
	for _, other := range known[1:] {
		found.Notes = append(found.Notes, fmt.Sprintf("The name refers to this %s. It also matches the following %s, "+
			"which is not included: %s", found.Type, other.kind, other.arn))
	}
	return found, nil
}

func (m meaning) describe(r *gate.Request, seesAll bool) *kms.AuditResource {
	found := &kms.AuditResource{ARN: m.arn, Type: m.kind}
	parts, _ := awsarn.Parse(m.arn)
	if !seesAll && parts.AccountID != r.Scope.Account {
		found.Notes = []string{"The ARN belongs to another account, so only your account's successful calls " +
			"are included."}
	} else if m.kind == kms.AuditResourceOther {
		found.Notes = []string{"This is not the ARN of a key, secret, folder or KMIP object. It must match exactly."}
	} else if m.kind == kms.AuditResourceSecret && !m.exists && meaningOf(r, m.arn+"/", seesAll).exists {
		found.Notes = []string{"This secret does not exist. For the folder of the same name, add a trailing slash."}
	} else if !m.exists {
		found.Notes = []string{fmt.Sprintf("This %s does not exist: it was deleted, or the name is wrong.", m.kind)}
	}
	return found
}

// knownMeanings returns the meanings that exist or once existed. If there are none, it returns those that a call named.
// It also returns the ARNs for which the search ended early or missed a node.
func (c controls) knownMeanings(r *gate.Request, ask *eventsQuestion, all []meaning) (
	known []meaning, unchecked []string, _ error) {
	anyExists := slices.ContainsFunc(all, func(m meaning) bool { return m.exists })
	for _, succeeded := range []bool{true, false} {
		for _, m := range all {
			if m.exists {
				known = append(known, m)
			}
			if m.exists || anyExists && m.kind != kms.AuditResourceSecret { // Other probes are slow or pointless.
				continue
			}
			probe := &eventsQuestion{Account: ask.Account,
				Query: index.Query{All: ask.Query.All, Visible: ask.Query.Visible, Succeeded: succeeded, Limit: 100}}
			m.narrow(&probe.Query)
			found, silent, err := c.searchTrails(r, probe)
			if err != nil {
				return nil, nil, err
			}
			if slices.ContainsFunc(found, func(a eventsAnswer) bool { return len(a.Page.Hits) > 0 }) {
				known = append(known, m)
			} else if succeeded && m.kind != kms.AuditResourceKey &&
				(silent > 0 || slices.ContainsFunc(found, func(a eventsAnswer) bool { return a.Page.More != nil })) {
				unchecked = append(unchecked, m.arn)
			}
		}
		if len(known) > 0 {
			break
		}
	}
	return known, unchecked, nil
}

// meaningsOf returns what a name could stand for, in order of precedence.
func meaningsOf(r *gate.Request, name string, seesAll bool) (all []meaning, err error) {
	add := func(arn string) { all = append(all, meaningOf(r, arn, seesAll)) }
	isARN := strings.HasPrefix(name, "arn:")
	if r.Key, err = kms.ParseKeyRef(strings.TrimPrefix(name, "key/")); err != nil {
		r.Key, err = kms.ParseKeyRef(kms.AliasPrefix + name)
	}
	if err == nil && isARN == (r.Key.Scope != kms.Scope{}) {
		if arn, err := eventKeyARN(r, seesAll); err == nil {
			add(arn)
		} else if isARN || kms.CodeOf(err) != kms.CodeNotFound {
			return nil, err
		}
	}
	switch {
	case isARN && strings.Count(name, ":") < 5:
		return nil, kms.Errorf(kms.CodeInvalidARN, "Invalid arn %s", kms.Printable(name))
	case isARN && all == nil:
		add(name)
		return all, nil
	case isARN:
		return all, nil
	}
	name = strings.TrimPrefix(name, "/")
	for _, path := range []string{name, "kv/" + name} {
		if strings.Contains(path, "/") && !strings.HasSuffix(path, "/") {
			add(secrets.ARN(r.Partition, r.Scope, path))
		}
		add(secrets.ARN(r.Partition, r.Scope, strings.TrimSuffix(path, "/")+"/"))
	}
	scope, id, scoped := strings.Cut(name, "/")
	if !scoped {
		scope, id = "*", name
	}
	if o, err := r.View.NamedObject(r.Scope.Account, scope, id); err == nil {
		id = o.ID
	}
	if objects, err := r.View.Objects(r.Scope.Account, strings.TrimPrefix(scope, "*"), ""); err == nil && id != "" {
		for o := range objects {
			if o.ImportedID == id {
				add(o.ARN(r.Partition))
			}
		}
	}
	if ref, err := kms.ParseKeyRef(id); err == nil && ref.ID != "" { // Object ids have the form of key ids.
		add(kms.ObjectARN(r.Partition, r.Scope.Account, scope, ref.ID))
	}
	return all, nil
}

// meaningOf looks up an ARN, which must have all its parts.
func meaningOf(r *gate.Request, arn string, seesAll bool) meaning {
	parts, _ := awsarn.Parse(arn)
	s := kms.Scope{Region: parts.Region, Account: parts.AccountID}
	if parts.Partition != r.Partition || (!seesAll && s.Account != r.Scope.Account) {
		s = kms.Scope{} // Nothing exists there.
	}
	kind, name, _ := strings.Cut(parts.Resource, "/")
	kind = parts.Service + ":" + kind
	switch scope, id, _ := strings.Cut(name, "/"); {
	case kind == "kms:key":
		_, _, err := r.LookUp(s, kms.KeyRef{ID: name})
		return meaning{kms.AuditResourceKey, arn, err == nil}
	case kind == "kv:secret" && strings.HasSuffix(arn, "/"):
		names, err := r.View.SecretNames(s, name, "", false)
		return meaning{kms.AuditResourceFolder, arn, err == nil && yieldsAny(names)}
	case kind == "kv:secret":
		return meaning{kms.AuditResourceSecret, arn, r.View.Has(r.View.IDs().Secret(s, name))}
	case kind == "kmip:object" && id == "":
		objects, err := r.View.Objects(s.Account, scope, "")
		return meaning{kms.AuditResourceFolder, strings.TrimSuffix(arn, "/") + "/", err == nil && yieldsAny(objects)}
	case kind == "kmip:object":
		exists := r.View.Has(r.View.IDs().Object(s.Account, id))
		if objects, err := r.View.Objects(s.Account, "", ""); err == nil && exists && scope == "*" {
			for o := range objects { // Unlike the object's record, the list has no values.
				if o.ID == id {
					return meaning{kms.AuditResourceObject, o.ARN(r.Partition), true}
				}
			}
		}
		return meaning{kms.AuditResourceObject, arn, exists}
	}
	return meaning{kms.AuditResourceOther, arn, false}
}

func yieldsAny[T any](all func(func(T) bool)) bool {
	for range all {
		return true
	}
	return false
}

package catalog

import (
	"cmp"
	"errors"
	"math"
	"path"
	"strings"

	awsarn "github.com/aws/aws-sdk-go-v2/aws/arn"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/kms"
)

// An Allow or a grant is bound to one holder of the name that it has. See auth/DESIGN.md.

// Holder returns what tells the identity apart from others of its name.
func (i *Identity) Holder() policy.Holder { return policy.Holder{ID: i.ID, Predecessor: i.Predecessor} }

// identityName is the name of a user or role, which may have no holder.
type identityName struct{ account, kind, name string }

func (n identityName) key() string { return kms.IdentityKey(n.kind, n.name) }

// nameIn returns the user or role that the ARN of a user, role or session names.
func nameIn(arn string) (n identityName, ok bool) {
	parts, err := awsarn.Parse(arn)
	if err != nil {
		return n, false
	}

	n = identityName{account: parts.AccountID, kind: kms.TypeRole, name: path.Base(parts.Resource)}
	switch first, _, _ := strings.Cut(parts.Resource, "/"); first {
	case "user":
		n.kind = kms.TypeUser
	case "assumed-role":
		n.name = path.Base(path.Dir(parts.Resource))
	case "role":
	default:
		return n, false
	}
	return n, true
}

// hasARN reports whether an ARN is that of the identity or of one of its sessions, in the same case and path.
func (i *Identity) hasARN(v *View, arn string) bool {
	sessions := "arn:" + v.session.partition + ":sts::" + i.Account + ":assumed-role/" + i.Name + "/"
	return i.arn == arn || (i.Type == kms.TypeRole && strings.HasPrefix(arn, sessions))
}

// Predecessor returns the value of kms.Identity.Predecessor for a user or role that is created now.
func Predecessor(v *View, account, key string) (string, error) {
	record, err := v.Suspension(v.IDs().Suspension(account, "", key))
	if err != nil || record.LastID != "" {
		return record.LastID, err
	}

	ref := v.IDs().Identity(account, key)
	if revision, _ := v.state.Revision(ref.Kind, ref.ID); revision > 0 { // It has a tombstone.
		return policy.UnknownHolder, nil
	}
	return policy.FirstHolder, nil
}

// holders returns the identity that has a name, which may be nil, and the predecessor of the next one.
func (n identityName) holders(v *View) (now *Identity, predecessor string, err error) {
	now, err = v.Identity(n.account, n.key())
	if errors.Is(err, ErrNotFound) {
		predecessor, err = Predecessor(v, n.account, n.key())
		return nil, predecessor, err
	}
	if err != nil {
		return nil, "", err
	}
	return now, now.ID, nil
}

// maxGuardedNames leaves most of a transaction's guards to the rest of the change.
const maxGuardedNames = 16

// Bind returns the bindings of the ARNs in a policy or grant that is written now: to each identity, or else to the next
// one of its name. It leaves out the ARNs of accounts, and returns nil below the level of bindings.
func Bind(v *View, arns ...string) (map[string]string, error) {
	if !v.Taken(level.Bindings) {
		return nil, nil
	}
	if len(arns) > maxGuardedNames {
		v.ReadUnguarded("the many principals of a policy")
		v = v.Peek("a principal that is replaced meanwhile counts as replaced afterwards")
	}

	var all map[string]string
	for _, arn := range arns {
		name, ok := nameIn(arn)
		if !ok {
			continue
		}
		now, predecessor, err := name.holders(v)
		if err != nil {
			return nil, err
		}

		binding := policy.BindAfter(predecessor)
		if now != nil && now.hasARN(v, arn) {
			binding = policy.BindTo(now.ID)
		}
		if all == nil {
			all = map[string]string{}
		}
		all[arn] = string(binding)
	}
	return all, nil
}

// HolderOf returns the holder of the name in an ARN, if it has one.
func HolderOf(v *View, arn string) (policy.Holder, bool) {
	name, _ := nameIn(arn)
	now, err := v.Identity(name.account, name.key())
	if err != nil {
		return policy.Holder{}, false
	}
	return now.Holder(), true
}

// DeletedID returns the unique ID of the identity to which an ARN is bound, if that was deleted. It returns "" if the
// binding admits the present or the next holder of the name, or if that is unknown.
func DeletedID(v *View, arn string, b policy.Binding) string {
	name, ok := nameIn(arn)
	if !ok || !v.Taken(level.Bindings) {
		return ""
	}
	now, predecessor, err := name.holders(v)
	if predecessor == policy.UnknownHolder { // Its tombstone may go before the next holder comes.
		predecessor = policy.FirstHolder
	}
	if err != nil || (now != nil && b.Admits(now.Holder())) || b.Admits(policy.Holder{Predecessor: predecessor}) {
		return ""
	}
	if id := b.ID(); id != "" {
		return id
	}

	unknown := map[string]string{kms.TypeUser: "AIDA", kms.TypeRole: "AROA"}[name.kind] + strings.Repeat("0", 17)
	record, _ := v.Suspension(v.IDs().Suspension(name.account, "", name.key()))
	if b.IsOfFirstHolder() {
		return cmp.Or(record.FirstID, unknown)
	}
	return cmp.Or(record.LastID, unknown)
}

// IsOfAccount reports whether an ARN names a user, role or session of an account.
func IsOfAccount(arn, account string) bool {
	name, ok := nameIn(arn)
	return ok && name.account == account
}

// Binding returns the binding of the grantee or the retiring principal.
func (g *Grant) Binding(arn string) policy.Binding { return policy.Binding(g.Bindings[arn]) }

// Admits reports whether the grant's grantee or retiring principal, whose ARN is given, means the caller that has that
// ARN.
func (g *Grant) Admits(arn string, caller policy.Holder) bool {
	return strings.HasSuffix(arn, ":root") || g.Binding(arn).Admits(caller)
}

// NamesAwaitingHolders returns the records of the names that a policy or grant does not bind to a unique ID. Only those
// records tell the name's first holder from later ones. It reads every policy.
func NamesAwaitingHolders(v *View) map[fsm.Ref]bool {
	v.ReadUnguarded("all policies")
	arns, parsed := map[string]bool{}, map[string]bool{}
	add := func(arn string, b policy.Binding) { arns[arn] = arns[arn] || b.ID() == "" }
	search := func(d *Document) {
		for arn, b := range d.bindings {
			add(arn, policy.Binding(b))
		}
		if len(d.bindings) > 0 || !mayNameIdentity(d.Text) || parsed[d.Text] {
			return
		}
		parsed[d.Text] = true
		if compiled := d.Compile(); compiled != nil {
			for _, arn := range compiled.AllowedIdentities() {
				add(arn, "")
			}
		}
	}

	v.tenants.Scan(func(_ string, t *tenant) bool {
		for _, i := range pageOf(t.iam.identities, "", "", math.MaxInt) {
			if i.trust != nil {
				search(i.trust)
			}
		}
		for _, r := range t.regions {
			r.keys.Scan(func(k keyItem) bool {
				if p := k.packed.policy; p != nil && p.Document != nil {
					search(p.Document)
				}
				return true
			})
			if r.grants == nil {
				continue
			}
			r.grants.all.Scan(func(item grantItem) bool {
				add(item.grant.GranteePrincipal, item.grant.Binding(item.grant.GranteePrincipal))
				add(item.grant.RetiringPrincipal, item.grant.Binding(item.grant.RetiringPrincipal))
				return true
			})
		}
		return true
	})

	records := map[fsm.Ref]bool{}
	for arn, awaits := range arns {
		if name, ok := nameIn(arn); ok && awaits {
			records[v.IDs().Suspension(name.account, "", name.key())] = true
		}
	}
	return records
}

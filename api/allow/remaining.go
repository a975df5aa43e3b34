package allow

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/auth/vocabulary"
	"github.com/lockstep-kms/lockstep/internal/listing"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// maxNamed bounds the findings that a warning spells out, because a group can have thousands of members.
const maxNamed = 4

// Remaining is one way in which an identity can still use a permission that was removed.
type Remaining struct {
	kms.PrincipalAccess
	Right  string `json:"right"`
	Action string `json:"action"` // the first action of the right that is allowed in this way
}

func (a Remaining) sentence() string {
	s := shortName(a.Principal) + " may still " + a.Right
	if len(a.Through) > 0 {
		s += " by assuming " + Chain(a.Through)
	} else if a.Source != "" {
		s += " by the " + strings.TrimSpace(Source(a.PrincipalAccess)+" "+a.GrantID)
	}
	if a.Condition != "" {
		s += ", " + a.Condition
	}
	return s + "."
}

func (c Change) review(r *names.Resolver, principal, action string) (*kms.WhoCanAnswer, error) {
	return WhoCan(r, kms.WhoCanAccessRequest{Resource: cmp.Or(c.Target.name, c.Target.resource), Action: action,
		PrincipalARN: principal}, Bound{})
}

// reviewedActions returns every action of a right on a key, and the main action of a right on secrets.
func (t *Target) reviewedActions(one right) (all []string) {
	if t.name != "" {
		return one.actions[:1]
	}
	for _, pattern := range one.actions {
		for _, action := range vocabulary.Actions() {
			if matches, _ := path.Match(pattern, action); matches {
				all = append(all, action)
			}
		}
	}
	return all
}

// findRemaining warns about the access that an identity, or the members of a group, keep after a removal.
func (c Change) findRemaining(r *names.Resolver, result *Result, removed []right) error {
	seen := map[string]bool{}
	for _, one := range removed {
		for _, action := range c.Target.reviewedActions(one) {
			found, err := c.review(r, result.Principal, action)
			if err != nil {
				return err
			}
			result.warn(found.Warnings...)
			result.NotChecked = appendNew(result.NotChecked, found.NotChecked...)
			for _, p := range found.Principals {
				a := Remaining{p, one.word, action}
				if seen[a.sentence()] {
					continue
				}
				seen[a.sentence()] = true
				if result.Remaining = append(result.Remaining, a); len(seen) <= maxNamed {
					result.warn(a.sentence())
				}
			}
		}
	}
	if len(seen) > maxNamed {
		result.warn(fmt.Sprintf("This shows %d of %d findings: see 'lockstep who-can %s %s'.", maxNamed, len(seen),
			text.ShellWord(cmp.Or(c.Target.name, c.Target.resource)), result.Remaining[maxNamed].Action))
	}
	return nil
}

// findExcluded warns about the members of a group for whom a new permission has no effect.
func (c Change) findExcluded(r *names.Resolver, result *Result, added []right) error {
	members, err := c.members(r)
	if err != nil {
		return err
	}
	if len(members) == 0 {
		result.warn("The group has no members yet.")
	}
	for _, one := range added {
		found, err := c.review(r, result.Principal, one.actions[0])
		if err != nil {
			return err
		}
		may := map[string]bool{}
		for _, p := range found.Principals {
			may[p.Principal] = may[p.Principal] || len(p.Through) == 0
		}
		excluded := slices.DeleteFunc(slices.Clone(members), func(u kms.IdentityEntry) bool { return may[u.ARN] })
		if len(excluded) > 0 {
			result.warn(fmt.Sprintf("%d of %d members still may not %s, such as %s: see 'lockstep policy explain'.",
				len(excluded), len(members), one.word, excluded[0].Name))
		}
	}
	return nil
}

func (c Change) members(r *names.Resolver) (all []kms.IdentityEntry, _ error) {
	q := &kms.IdentityListRequest{Name: c.Name, Limit: reviewPageSize}
	get := func() (*kms.GetGroupAnswer, error) { return names.Call[kms.GetGroupAnswer](r, kms.OpGetGroup, q) }
	for page, err := range listing.Pages(&q.Marker, func(a *kms.GetGroupAnswer) string { return a.NextMarker }, get) {
		if err != nil {
			return nil, err
		}
		all = append(all, page.Users...)
	}
	return all, nil
}

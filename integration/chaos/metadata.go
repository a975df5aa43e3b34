package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// resource has metadata that only the steps change, so that every acknowledged value is known.
type resource struct {
	check.Resource
	id string // of the key, or of the user's access key
}

// addResources creates one resource of each kind with random values, and waits until every node has them.
func addResources(r *run, n *node, _ int) (err error) {
	if r.sites.resources = nil; !r.sites.calm {
		return errSkip
	}
	for _, kind := range slices.Sorted(maps.Keys(fieldsOf)) {
		s := &resource{Resource: check.Resource{Name: "meta-" + r.users.uniqueString() + "-" + kind,
			Fields: slices.Clone(fieldsOf[kind])}}
		switch kind {
		case "key", "expiring-key":
			err = r.users.setUp(newKey(kms.CreateKeyRequest{}, &s.id))
			r.users.rightKeys = append(r.users.rightKeys, s.id)
		case "secret":
			spare := &right{kind: kind, name: s.Name, key: r.users.probeKey}
			s.Name, err = spare.secret(), r.users.setUp(spare.touch)
		case "user":
			err = r.users.setUp(func(ctx context.Context, c *client.Client, o ...client.Option) error {
				return errOf(c.CreateUser(ctx, &kms.CreateUserRequest{Name: s.Name}, o...))
			})
		case "alias":
			s.Name = "alias/" + s.Name
		case "setting":
			if s.Name = s.Fields[0].Name; r.sites.awayAfter < time.Hour {
				continue // The schedule needs its own value.
			}
		}
		if err != nil {
			return err
		}
		r.sites.resources = append(r.sites.resources, s)
	}
	for range 2 { // Some values take two calls to reach.
		r.changeFields(n, 70, func(f *check.Field) *string { f.Base = f.Now; return &f.Base })
	}
	return r.healAll()
}

// changeMetadata changes the given percentage of the fields at n, and so on n's side of a failover.
func changeMetadata(r *run, n *node, percent int) error {
	if len(r.sites.resources) == 0 || !canWrite(n) {
		return errSkip
	}
	survives := r.survives(n)
	r.changeFields(n, percent, func(f *check.Field) *string {
		switch {
		case survives && f.New == "":
			f.Before = f.Now
			return &f.New
		case !survives && f.Old == "":
			return &f.Old
		}
		return nil
	})
	return nil
}

// changeFields stores each acknowledged value where note says, and skips a field for which that is nil. It stops at a
// call whose outcome is in doubt, and forgets that resource.
func (r *run) changeFields(n *node, percent int, note func(*check.Field) *string) {
	ctx, c := context.Background(), r.users.root.clientFor(n)
	for at, s := range r.sites.resources {
		if r.readFields(ctx, c, s) != nil {
			return
		}
		for i := range s.Fields {
			f := &s.Fields[i]
			noted := note(f)
			if noted == nil || r.rng.IntN(100) >= percent {
				continue
			}
			v := pick(r.rng, slices.DeleteFunc(slices.Clone(f.Values), func(v string) bool { return v == f.Now })...)
			err := r.writeField(ctx, c, s, f, v)
			r.tracef("%s of %s %s changes from %s to %s at %s: %v", f.Name, s.Name, s.id, f.Now, v, n.name, err)
			if !isFinal(err) {
				r.sites.resources = slices.Delete(r.sites.resources, at, at+1)
				return
			}
			if err == nil {
				*noted = v
			}
		}
	}
}

func (r *run) readFields(ctx context.Context, c *client.Client, s *resource) error {
	for i := range s.Fields {
		f := &s.Fields[i]
		v, err := r.readField(ctx, c, s, f.Name)
		if err != nil {
			return err
		}
		f.Now = cmp.Or(v, absent)
		f.Base = cmp.Or(f.Base, f.Now)
	}
	return nil
}

// checkDoctor records a change that is missing although the cluster's status does not remind of a merge. Other findings
// do not count, because a simulated cluster always has some.
func (r *run) checkDoctor(ctx context.Context) error {
	if len(r.sites.resources) == 0 || !r.abandoned.everRestored {
		return nil
	}
	c := r.users.root.clientFor(r.survivor())
	a, err := c.GetClusterStatus(ctx)
	if err != nil {
		return err
	}
	reminds := func(f kms.Finding) bool { return f.Check == "unmerged" || f.Check == "open_items" }
	if slices.ContainsFunc(a.Findings, reminds) {
		r.count("metadata doctor-reminds")
		return nil
	}
	r.count("metadata doctor-clean")
	for _, s := range r.sites.resources {
		if err := r.readFields(ctx, c, s); err != nil {
			return err
		}
		if slices.ContainsFunc(s.Fields, check.Field.Missing) {
			evidence := fmt.Sprintf("at %.4f a change of %+v is missing: %v", r.now().Seconds(), *s, a.Findings)
			r.withLock(func(h *check.History) { h.NoReminder = cmp.Or(h.NoReminder, evidence) })
		}
	}
	return nil
}

// recordResources adds the resources and their open items to the history. It returns the IDs of all open items, and of
// those that can be accepted without changing what the users work on.
func (w *wayBack) recordResources(ctx context.Context, spares []*right) (all, acceptable []string, _ error) {
	c := w.users.root.clientFor(w.asked)
	a, err := c.ListOpenItems(ctx, &ceremony.ListOpenItemsRequest{})
	if err != nil {
		return nil, nil, err
	}
	w.tracef("operator: open items: %+v", a.Items)
	itemsOf := func(names ...string) (found []string) {
		for _, item := range a.Items {
			if slices.ContainsFunc(names, func(s string) bool { return s != "" && strings.Contains(item.Name, s) }) {
				if found = append(found, item.How); item.Acceptable {
					acceptable = append(acceptable, item.ID)
				}
			}
		}
		return found
	}
	for _, s := range w.sites.resources {
		if err := w.readFields(ctx, c, s); err != nil {
			return nil, nil, err
		}
		found := check.Resource{Name: s.Name, Fields: slices.Clone(s.Fields), Items: itemsOf(s.Name, s.id),
			Accepted: w.accepted}
		w.withLock(func(h *check.History) { h.Resources = append(h.Resources, found) })
	}
	for _, r := range spares {
		itemsOf(r.name, r.object())
	}
	for _, item := range a.Items {
		all = append(all, item.ID)
	}
	return all, acceptable, w.checkDoctor(ctx)
}

// closeItems records the resources before and after accepting their open items, and then dismisses the other items.
func (w *wayBack) closeItems(ctx context.Context, spares []*right) error {
	c := w.users.root.clientFor(w.asked)
	all, acceptable, err := w.recordResources(ctx, spares)
	if err == nil && len(acceptable) > 0 {
		w.accepted = true
		w.count("metadata accepted")
		_, refusal := c.AcceptOpenItems(ctx, &ceremony.OpenItemsRequest{IDs: acceptable})
		all, _, err = w.recordResources(ctx, spares)
		err = errors.Join(err, refusal)
	}
	if err != nil {
		return err
	}
	for _, s := range w.sites.resources {
		for _, f := range s.Fields {
			if f.Missing() {
				w.count("metadata open-" + f.Name)
			} else if f.Old != "" {
				w.count("metadata present-" + f.Name)
			}
		}
	}
	if w.sites.resources = nil; len(all) == 0 {
		return nil
	}
	return errOf(c.DismissOpenItems(ctx, &ceremony.OpenItemsRequest{IDs: all}))
}

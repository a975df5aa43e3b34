package keys

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// A ciphertext that reaches another site before its key material is lost with the first site. So a cluster with sites
// rotates in two transactions. The first stores the version as waiting, and the second activates it once it has
// arrived. The request that rotated tries the second at once, and the leader finishes what is left. Only the key's
// record says what waits, so any leader of any epoch can go on.

// callerWait limits how long a request waits for the sites that are in contact.
const callerWait = time.Second

// survey holds what the sites said about one view, and the settings that apply.
type survey struct {
	sites     []gate.Arrival
	needed    int           // sites that must have a version, however long the others are away
	awayAfter time.Duration // the setting site_away_after
}

// hasArrived decides whether a waiting version may be used. The parameter excused says that no site holds it back any
// longer by merely lacking it.
func (s survey) hasArrived(excused bool) bool {
	have := 0
	for _, site := range s.sites {
		if site.Has {
			have++
		} else if !excused && site.Away < s.awayAfter {
			return false
		}
	}
	return have >= s.needed
}

// askSites asks which sites have all of r's view. It stops waiting when enough of them have; 0 means all.
func askSites(r *gate.Request, enough int, wait time.Duration) ([]gate.Arrival, error) {
	return r.Sites().Arrivals(r.Ctx, r.View.Index(), enough, wait)
}

// arrivedMaterials returns the ids of k's waiting versions that may be used, by the settings in r's view.
func arrivedMaterials(r *gate.Request, k *catalog.Key, sites []gate.Arrival) (ids []string) {
	s := survey{sites: sites, awayAfter: catalog.SiteAwayAfter.In(r.View)}
	if r.NeedsTwoSites() {
		s.needed = 2
	}
	for i, m := range k.Materials {
		// A key's first version has no older one to stand in for it, so it waits only for acknowledge_sites.
		if m.Waits() && s.hasArrived(i == 0 || s.waitedOut(r, m)) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// waitedOut reports whether m has waited for site_away_after. A site that still lacks it has been away that long. This
// measure outlasts elections, while each leader counts a site's silence anew. Time in a backup does not count, nor does
// time that the cluster has not seen pass.
func (s survey) waitedOut(r *gate.Request, m kms.Material) bool {
	from := max(m.WaitingSince, r.View.State().RestoredAt())
	until, seen := from+s.awayAfter.Milliseconds(), r.Node.Seen(r.View.State())
	return seen.Elapsed(from, until) && r.Node.Clock() >= seen.End(from, until)
}

// StartWaiting returns the WaitingSince of a version that r adds to a key. It is 0 if the version need not wait.
func StartWaiting(r *gate.Request) int64 {
	if !r.NeedsTwoSites() && r.Sites().Count() < 2 {
		return 0
	}
	return r.LogNow()
}

// Activate puts the waiting versions of k to use that have arrived. k must be no newer than the view that the sites
// were asked about.
func Activate(r *gate.Request, k *catalog.Key, sites []gate.Arrival) error {
	var early []kms.Material // activated although a site may lack them
	lacking := strings.Join(gate.Lacking(sites), ",")
	done, err := r.Commit(r.Ctx, func() (*gate.Change, error) {
		arrived := arrivedMaterials(r, k, sites)
		if len(arrived) == 0 {
			return nil, nil
		}
		c, activated, err := planActivation(r, k, arrived)
		early = nil
		for _, m := range activated {
			details := append(audit.Texts("keyMaterialId", m.ID), audit.Int("keyVersion", int64(m.Version)))
			if lacking != "" && m.ID != k.Materials[0].ID {
				details = append(details, audit.Texts("missingSites", lacking)...)
				early = append(early, m)
			}
			c.Audit = append(c.Audit,
				r.ResourceEvent(kms.EventActivateKeyMaterial, k.Scope, gate.TypeKey, k.ARN, details...))
		}
		return c, err
	})
	if done || kms.CodeOf(err) == kms.CodeOutcomeUnknown {
		for _, m := range early {
			r.Sites().UsedWithout(1)
			r.Logger.WarnContext(r.Ctx, "a key version is now in use although a site may lack it",
				"key", k.ARN, "version", m.Version, "sites", lacking)
		}
	}
	return err
}

// planActivation ends the waiting of the materials with the given ids, in all regions of the key. It returns those that
// still waited, and no change if there are none.
func planActivation(r *gate.Request, was *catalog.Key, ids []string) (*gate.Change, []kms.Material, error) {
	k, err := r.View.Key(was.Scope, was.Raw)
	if errors.Is(err, catalog.ErrNotFound) {
		return nil, nil, nil
	} else if err != nil {
		return nil, nil, err
	}
	stays := func(m kms.Material) bool { return !m.Waits() || !slices.Contains(ids, m.ID) }
	activated := slices.DeleteFunc(slices.Clone(k.Materials), stays)
	if len(activated) == 0 {
		return nil, nil, nil
	}
	c := &gate.Change{Event: "key.material_activated"}
	related, err := keysInOtherRegions(r, k)
	if err != nil {
		return nil, nil, err
	}
	for _, one := range append(related, k) {
		changed := one.Key
		changed.Materials = slices.Clone(one.Materials)
		for i, m := range changed.Materials {
			if !stays(m) {
				changed.Materials[i].WaitingSince = 0
			}
		}
		if err := writeKey(r, c, &changed); err != nil {
			return nil, nil, err
		}
	}
	return c, activated, nil
}

// activateNow tries to activate k's waiting versions while a caller waits, and returns the key as it is then.
func activateNow(r *gate.Request, k *catalog.Key) *catalog.Key {
	enough := 0
	if len(k.Materials) == 1 {
		enough = 2
	}
	err := r.Aside(func(b *gate.Request) error {
		sites, err := askSites(b, enough, callerWait)
		if err != nil {
			return err
		}
		return Activate(b, k, sites)
	})
	if err != nil {
		r.Logger.DebugContext(r.Ctx, "a key version is left for the leader to activate", "key", k.ARN, "error", err)
	}
	if now, err := r.View.Key(k.Scope, k.Raw); err == nil {
		return now
	}
	return k
}

// activateAnswered activates the version that a request has stored, if it can, and updates the response.
func activateAnswered(r *gate.Request, answer any) {
	described := &kms.KeyMetadata{}
	switch a := answer.(type) {
	case *kms.KeyAnswer:
		if described = &a.Key; len(described.WaitingVersions) == 0 {
			return
		}
	case *kms.KeyMaterialAnswer:
		described.ARN = a.KeyID
	}
	ref, err := kms.ParseKeyRef(described.ARN)
	if err != nil {
		return
	}
	k, _, err := r.LookUp(ref.Scope, ref)
	if err != nil {
		return
	}
	if len(k.WaitingVersions()) > 0 {
		k = activateNow(r, k)
	}
	*described = Metadata(r, &k.Key).Key
}

// CheckArrived returns an error if k may not encrypt yet, because it is new and no second site is known to have it.
// Holding back the response to its creator is not enough: a key that is made on first use is found by the retry, and by
// other callers. The error is a *gate.NeedsCreate, with which the gate completes the creation if it can.
func CheckArrived(r *gate.Request, k *catalog.Key) error {
	if len(k.Materials) == 0 || k.Materials[0].WaitingSince == 0 || !r.NeedsTwoSites() {
		return nil
	}
	return &gate.NeedsCreate{Refusal: errNotArrived(k), Make: func(context.Context) error { return awaitNewKey(r, k) }}
}

// awaitNewKey activates the first version of k if it waits, and returns an error if it goes on waiting.
func awaitNewKey(r *gate.Request, k *catalog.Key) error {
	if k.Materials[0].Waits() && activateNow(r, k).Materials[0].Waits() {
		return errNotArrived(k)
	}
	return nil
}

func errNotArrived(k *catalog.Key) error {
	return kms.Errorf(kms.CodeUnavailable,
		"The key %s is new and cannot encrypt until it is replicated to a second site. %s", k.ARN,
		gate.SecondSiteRemedy).RetryIn(time.Second)
}

// CheckNotWaiting returns an error if the given version of k waits for other sites.
func CheckNotWaiting(k *catalog.Key, version int) error {
	if version <= int(k.Current().Version) || !slices.Contains(k.WaitingVersions(), version) {
		return nil
	}
	return kms.Errorf(kms.CodeInvalidState, "Version %d is waiting to be replicated to every site, so version %d is "+
		"still in use. Try again when every site is reachable (see 'lockstep operator site status'). To shorten the "+
		"wait for an unreachable site, lower the setting %s.",
		version, k.Current().Version, kms.SettingSiteAwayAfter)
}

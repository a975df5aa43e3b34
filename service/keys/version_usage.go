package keys

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// questionVersionUses identifies the query, a usageQuestion, for a member's last uses of a key's materials.
const questionVersionUses = 10

// versionUsesAnswer is what one member knows.
type versionUsesAnswer struct {
	Node string `cbor:"0,keyasint"`
	// Tracked is for how long it has recorded them. Unlike a date, it does not depend on the member's clock.
	Tracked     time.Duration         `cbor:"1,keyasint"`
	Decryptions []catalog.MaterialUse `cbor:"2,keyasint,omitempty"`
	// Others are kept apart, because release 8 would take them for decryptions. That release leaves out HasOthers too.
	Others    []catalog.MaterialUse `cbor:"3,keyasint,omitempty"`
	HasOthers bool                  `cbor:"4,keyasint"`
}

func newVersionUsesAnswer(node string, v *catalog.View, uses []catalog.MaterialUse) versionUsesAnswer {
	a := versionUsesAnswer{Node: node, Tracked: v.UnsealedFor(), HasOthers: true}
	for _, use := range uses {
		if use.Requested || use.Refused {
			a.Others = append(a.Others, use)
		} else {
			a.Decryptions = append(a.Decryptions, use)
		}
	}
	return a
}

func answerVersionUses(_ context.Context, s *gate.Gate, v *catalog.View, q *usageQuestion) (any, error) {
	raw, err := kms.KeyIDBytes(q.KeyID)
	if err != nil {
		return nil, err
	}

	var uses []catalog.MaterialUse
	k, err := v.Key(q.Scope, raw)
	if err == nil {
		uses = k.MaterialUses()
	} else if gate.NotFound(err, "") == err { // A key that has not reached this node yet was not used here.
		return nil, err
	}
	return newVersionUsesAnswer(s.NodeName, v, uses), nil
}

// earlierMaterials returns the versions of k whose last uses are reported, in ascending order.
func earlierMaterials(r *gate.Request, k *catalog.Key) []kms.Material {
	current := k.Current()
	earlier := slices.DeleteFunc(slices.Concat(k.Materials, k.Merged), func(m kms.Material) bool {
		return m.ID == current.ID || m.Waits()
	})
	if k.Spec != kms.SymmetricDefault || len(earlier) == 0 || r.Call.Door == gate.AWSDoor { // AWS has no such field.
		return nil
	}
	slices.SortStableFunc(earlier, func(a, b kms.Material) int { return cmp.Compare(a.Version, b.Version) })
	return earlier
}

// versionUsage returns the last uses of k's earlier versions, or nil if there are none.
func versionUsage(r *gate.Request, k *catalog.Key, earlier []kms.Material, d memberUses) *kms.VersionUsage {
	if len(earlier) == 0 {
		return nil
	}

	absent, former := r.Cluster.Absent(r.Ctx, r.View)
	since := trackedSince(r, k, usesLostUntil(r))
	for _, until := range former { // They took their uses with them.
		since = max(since, min(until, r.LogNow()))
	}
	last := map[catalog.UseKind]catalog.MaterialUse{}
	for _, a := range d.answers {
		since = max(since, r.LogNow()-a.Tracked.Milliseconds())
		for _, use := range slices.Concat(a.Decryptions, a.Others) {
			if use.At >= last[use.UseKind].At {
				last[use.UseKind] = use
			}
		}
	}

	u := &kms.VersionUsage{KnownSince: kms.Time(since), SilentNodes: d.silent, Warnings: []string{}}
	if warning := describeAbsent(r, &k.Key, absent, former); warning != "" {
		u.Warnings = []string{warning}
	}
	for _, m := range earlier {
		u.Versions = append(u.Versions, kms.VersionUse{KeyVersion: int(m.Version), KeyMaterialID: m.ID,
			Retired:       int(m.Version) < k.MinDecryption,
			LastDecrypt:   materialUseEntry(r, last[catalog.UseKind{Material: m.ID}]),
			LastReEncrypt: materialUseEntry(r, last[catalog.UseKind{Material: m.ID, ReEncrypt: true}]),
			LastRequested: materialUseEntry(r, last[catalog.UseKind{Material: m.ID, Requested: true}]),
			LastRefused:   materialUseEntry(r, last[catalog.UseKind{Material: m.ID, Refused: true}])})
	}
	return u
}

type memberUses struct {
	answers []versionUsesAnswer // including this node's
	silent  []string            // the members that gave none, or an incomplete one
}

func askVersionUses(r *gate.Request, k *catalog.Key) (memberUses, error) {
	all := []versionUsesAnswer{newVersionUsesAnswer(r.NodeName(), r.View, k.MaterialUses())}
	silent := []string{}
	missing, err := gate.AskMembers(r, questionVersionUses, usageQuestion{Scope: k.Scope, KeyID: k.ID},
		func(a versionUsesAnswer) bool {
			all = append(all, a)
			return a.HasOthers
		})
	if err != nil || missing == 0 {
		return memberUses{all, silent}, err
	}

	members, err := r.Cluster.Members(r.Ctx)
	for _, m := range members {
		if !slices.ContainsFunc(all, func(a versionUsesAnswer) bool { return a.Node == m.Name && a.HasOthers }) {
			silent = append(silent, m.Name)
		}
	}
	for len(silent) < missing { // It has been removed meanwhile.
		silent = append(silent, "unknown")
	}
	return memberUses{all, silent}, err
}

func materialUseEntry(r *gate.Request, use catalog.MaterialUse) *kms.UseEntry {
	switch {
	case use.Material == "":
		return nil
	case use.ReEncrypt:
		use.Operation = kms.OpReEncrypt.Name
	case !use.Requested && !use.Refused: // including the verification of an HMAC
		use.Operation = kms.OpDecrypt.Name
	}

	use.At = min(use.At, r.LogNow())
	return &useEntries(r, []kms.KeyUse{use.KeyUse()})[0]
}

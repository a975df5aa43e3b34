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

// questionDecryptions identifies the query, a usageQuestion, for a member's last decryptions with a key.
const questionDecryptions = 10

// decryptionsAnswer is what one member knows.
type decryptionsAnswer struct {
	Node string `cbor:"0,keyasint"`
	// Tracked is for how long it has recorded them. Unlike a date, it does not depend on the member's clock.
	Tracked time.Duration        `cbor:"1,keyasint"`
	Last    []catalog.Decryption `cbor:"2,keyasint,omitempty"`
}

func answerDecryptions(_ context.Context, s *gate.Gate, v *catalog.View, q *usageQuestion) (any, error) {
	raw, err := kms.KeyIDBytes(q.KeyID)
	if err != nil {
		return nil, err
	}

	answer := decryptionsAnswer{Node: s.NodeName, Tracked: v.UnsealedFor()}
	k, err := v.Key(q.Scope, raw)
	if err == nil {
		answer.Last = k.Decryptions()
	} else if gate.NotFound(err, "") == err { // A key that has not reached this node yet was not used here.
		return nil, err
	}
	return answer, nil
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
func versionUsage(r *gate.Request, k *catalog.Key, earlier []kms.Material, d memberDecryptions) (*kms.VersionUsage,
	error) {
	if len(earlier) == 0 {
		return nil, nil
	}

	departed, err := lastDeparture(r, d.answers, d.silent)
	if err != nil {
		return nil, err
	}

	since, last := trackedSince(r, k, max(usesLostUntil(r), departed)), map[decryptionKind]catalog.Decryption{}
	for _, a := range d.answers {
		since = max(since, r.LogNow()-a.Tracked.Milliseconds())
		for _, use := range a.Last {
			if kind := (decryptionKind{use.Material, use.ReEncrypt}); use.At >= last[kind].At {
				last[kind] = use
			}
		}
	}

	u := &kms.VersionUsage{KnownSince: kms.Time(since), SilentNodes: d.silent}
	for _, m := range earlier {
		u.Versions = append(u.Versions, kms.VersionUse{KeyVersion: int(m.Version), KeyMaterialID: m.ID,
			Retired:       int(m.Version) < k.MinDecryption,
			LastDecrypt:   decryptionEntry(r, kms.OpDecrypt, last[decryptionKind{m.ID, false}]),
			LastReEncrypt: decryptionEntry(r, kms.OpReEncrypt, last[decryptionKind{m.ID, true}])})
	}
	return u, nil
}

// lastDeparture returns until when a node that is no longer a member may have served. Its audit anchor outlives its
// membership, and is renewed every minute until then.
func lastDeparture(r *gate.Request, answers []decryptionsAnswer, silent []string) (until int64, err error) {
	anchors, err := r.View.AuditAnchors()
	for _, a := range anchors {
		clear(a.Seed)
		hasAnswered := slices.ContainsFunc(answers, func(d decryptionsAnswer) bool { return d.Node == a.Node })
		if !hasAnswered && !slices.Contains(silent, a.Node) {
			until = max(until, a.Signed+time.Minute.Milliseconds())
		}
	}

	return min(until, r.LogNow()), err
}

type decryptionKind struct {
	material  string
	reEncrypt bool
}

type memberDecryptions struct {
	answers []decryptionsAnswer // including this node's
	silent  []string            // the members that gave none
}

func askDecryptions(r *gate.Request, k *catalog.Key) (memberDecryptions, error) {
	all := []decryptionsAnswer{{Node: r.NodeName(), Tracked: r.View.UnsealedFor(), Last: k.Decryptions()}}
	silent := []string{}
	missing, err := gate.AskMembers(r, questionDecryptions, usageQuestion{Scope: k.Scope, KeyID: k.ID},
		func(a decryptionsAnswer) bool {
			all = append(all, a)
			return true
		})
	if err != nil || missing == 0 {
		return memberDecryptions{all, silent}, err
	}

	members, err := r.Cluster.Members(r.Ctx)
	for _, m := range members {
		if !slices.ContainsFunc(all, func(a decryptionsAnswer) bool { return a.Node == m.Name }) {
			silent = append(silent, m.Name)
		}
	}
	for len(silent) < missing { // It has been removed meanwhile.
		silent = append(silent, "unknown")
	}
	return memberDecryptions{all, silent}, err
}

func decryptionEntry(r *gate.Request, op *kms.Operation, d catalog.Decryption) *kms.UseEntry {
	if d.Material == "" {
		return nil
	}

	d.At = min(d.At, r.LogNow())
	return &useEntries(r, []kms.KeyUse{d.Use(op.Name)})[0]
}

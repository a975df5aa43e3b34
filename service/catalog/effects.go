package catalog

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/retention"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
)

// Effects describes the irreversible part of a transaction. It is derived from the writes alone, so no operation can
// omit it. The texts are a stored format, because requests are found by their hash. Users' names always come last.
type Effects struct {
	Destroys  []string // losses that no approved retention limit or expiry date covers
	Endangers []string // settings that lead to a loss, or that cannot be undone
	Cancels   []string // scheduled deletions that no longer apply
}

func exactTime(ms int64) string { return kms.Time(ms).UTC().Format("2006-01-02T15:04:05.000Z") }

func (v *View) keyARN(k *kms.Key) string { return kms.ARN(v.Partition(), k.Scope, "key/"+k.ID) }

func (v *View) secretARN(s *kms.Secret) string {
	return fmt.Sprintf("arn:%s:kv:%s:%s:secret/%s", v.Partition(), s.Scope.Region, s.Scope.Account, s.Name)
}

// KeyDeletion returns the effect of a key's scheduled deletion, or "" if there is none or it has begun.
func (v *View) KeyDeletion(k *kms.Key) string {
	if k.Deletion == 0 || k.Destroying {
		return ""
	}
	return fmt.Sprintf("Delete the key on or after %s: %s", exactTime(k.Deletion), v.keyARN(k))
}

// ObjectErasure is like KeyDeletion, for a destroyed KMIP object.
func (v *View) ObjectErasure(o *kms.Object) string {
	if o.Erasure() == 0 {
		return ""
	}
	return fmt.Sprintf("Erase the KMIP object on or after %s: %s", exactTime(o.Erasure()), o.ARN(v.Partition()))
}

func (v *View) expiry(k *kms.Key, m kms.Material) string {
	return fmt.Sprintf("Let key material %s expire at %s: %s", m.ID, exactTime(m.Expires), v.keyARN(k))
}

func (v *View) secretLimit(s *kms.Secret) string {
	if s.MaxVersions == 0 {
		return "Let writes destroy old versions by the lower limit of the mount: " + v.secretARN(s)
	}
	return fmt.Sprintf("Let writes destroy old versions (max_versions %d): %s", s.MaxVersions, v.secretARN(s))
}

func (v *View) mountLimit(m *kms.Mount) string {
	limit := fmt.Sprintf("(max_versions %d, drop_oldest %t)", m.MaxVersions, m.DropOldest)
	if retention.Of(0, m) == 0 {
		limit = "by each secret's own limit"
	}
	return fmt.Sprintf("Let writes destroy old versions %s: arn:%s:vault::%s:mount/%s", limit, v.Partition(),
		m.Account, m.Path)
}

// ApprovalExceptions returns the expiry dates and retention limits that destroy data without further approval.
func (v *View) ApprovalExceptions() (all []string, err error) {
	for _, k := range v.Due(math.MaxInt64, math.MaxInt) {
		for _, m := range k.AllMaterials() {
			if !m.Missing && m.Expires > 0 {
				all = append(all, v.expiry(&k.Key, m))
			}
		}
	}
	for _, m := range v.mounts.Scan {
		if retention.Of(0, &m.Mount) > 0 {
			all = append(all, v.mountLimit(&m.Mount))
		}
	}
	for _, entry := range v.secrets.Scan {
		body, err := v.Open(fsm.Ref{Kind: fsm.KindSecret, ID: entry.record})
		if err != nil {
			return nil, err
		}
		if s := body.(*kms.Secret); s.MaxVersions > 0 {
			all = append(all, v.secretLimit(s))
		}
	}
	slices.Sort(all)
	return all, nil
}

// mayHaveEffects spares new keys and most other writes the guard on the approvers' record.
func (v *View) mayHaveEffects(w fsm.Write) bool {
	switch {
	case w.Kind == fsm.KindSecret || w.Kind == fsm.KindMount:
		return true
	case w.Kind == fsm.KindKey || w.Kind == fsm.KindAccount || w.Kind.Irreplaceable():
		_, live := v.state.Revision(w.Kind, w.ID)
		return live
	}
	return false
}

// EffectsOf compares writes, which are made in the given scope, with the records that they replace. It finds nothing
// while approvals are off.
func (v *View) EffectsOf(writes []fsm.Write, scope kms.Scope, regions []string, now int64) (Effects, error) {
	if !slices.ContainsFunc(writes, v.mayHaveEffects) || !v.Has(approversRef) {
		return Effects{}, nil
	}
	c := &comparison{View: v, scope: scope, regions: regions, now: now, described: map[fsm.Ref]bool{}}
	for _, w := range writes {
		if v.mayHaveEffects(w) {
			if err := c.write(w); err != nil {
				return Effects{}, err
			}
		}
	}
	for _, ref := range c.lost {
		if !c.described[ref] {
			c.Destroys = append(c.Destroys, "Delete or overwrite the stored record: "+ref.String())
		}
	}
	return c.Effects, nil
}

type comparison struct {
	*View
	Effects
	scope   kms.Scope
	regions []string
	now     int64

	lost      []fsm.Ref        // records whose contents end
	described map[fsm.Ref]bool // those that an effect or an approved exception accounts for
	expired   []string         // material that has expired in one of the written keys
}

func as[T any](body any) *T {
	typed, _ := body.(*T)
	return typed
}

func (c *comparison) write(w fsm.Write) (err error) {
	ref := fsm.Ref{Kind: w.Kind, ID: w.ID}
	var before, after any // nil if there is no record
	if record, live := c.state.Get(w.Kind, w.ID); live {
		// A merge may replace a record that cannot be decrypted.
		if before, err = recordCodec.open(c.session.barrier, ref, record); err != nil && w.Delete {
			c.lost = append(c.lost, ref)
		}
		defer WipeBody(before)
	}
	if !w.Delete {
		if after, err = OpenVersion(c.View, ref, w.Revision, w.Body); err != nil {
			return err
		}
		defer WipeBody(after)
	}
	kept := true
	switch was := before.(type) {
	case *kms.Key:
		kept = c.key(was, as[kms.Key](after))
	case *kms.Object:
		is := as[kms.Object](after)
		kept = c.scheduled(c.ObjectErasure(was), c.ObjectErasure(cmp.Or(is, was)), is == nil) &&
			(is == nil || secret.Equal(was.Value, is.Value))
	case *Material:
		if is := as[Material](after); is != nil {
			kept = secret.Equal(was.Plain, is.Plain) && (len(was.HMAC) == 0 || secret.Equal(was.HMAC, is.HMAC))
		} else {
			k, err := c.Key(c.scope, was.KeyID)
			kept = err == nil && k.Destroying // The first step has used the approval.
		}
	case *kms.SecretValue:
		kept = after != nil && bytes.Equal(was.Ciphertext, as[kms.SecretValue](after).Ciphertext)
	case *kms.Account:
		kept = after != nil
	}
	if !kept {
		c.lost = append(c.lost, ref)
	}
	switch cmp.Or(before, after).(type) {
	case *kms.Secret:
		return c.secret(as[kms.Secret](before), as[kms.Secret](after))
	case *kms.Mount:
		return c.mount(as[kms.Mount](before), as[kms.Mount](after))
	}
	return nil
}

// scheduled notes that a deletion is carried out or cancelled. It returns false for one that was never scheduled.
func (c *comparison) scheduled(was, is string, carriedOut bool) bool {
	switch {
	case was == "":
		return !carriedOut
	case carriedOut:
		c.Destroys = append(c.Destroys, was)
	case was != is:
		c.Cancels = append(c.Cancels, was)
	}
	return true
}

func (c *comparison) key(was, is *kms.Key) (accounted bool) {
	expiries := map[string]int64{}
	for _, m := range was.AllMaterials() {
		if !m.Missing {
			expiries[m.ID] = cmp.Or(m.Expires, math.MaxInt64)
		}
	}
	for _, m := range cmp.Or(is, &kms.Key{}).AllMaterials() {
		if m.Missing {
			continue
		}
		if m.Expires > 0 && m.Expires < cmp.Or(expiries[m.ID], math.MaxInt64) {
			c.Endangers = append(c.Endangers, c.expiry(is, m))
		}
		delete(expiries, m.ID)
	}
	for _, m := range was.AllMaterials() {
		expires, removed := expiries[m.ID]
		if removed || is == nil {
			c.described[c.IDs().Material(m.ID)] = true
		}
		switch {
		case !removed || is == nil || slices.Contains(c.expired, m.ID):
		case expires <= c.now:
			c.expired = append(c.expired, m.ID)
		default:
			c.Destroys = append(c.Destroys, fmt.Sprintf("Delete key material %s: %s", m.ID, c.keyARN(was)))
		}
	}
	return was.Destroying || c.scheduled(c.KeyDeletion(was), c.KeyDeletion(cmp.Or(is, was)), is == nil || is.Destroying)
}

func (c *comparison) secret(was, is *kms.Secret) error {
	was = cmp.Or(was, &kms.Secret{})
	var doomed []int
	if is != nil && (is.MaxVersions != was.MaxVersions || is.Current().Version > was.Current().Version) {
		m, err := c.MountOf(is.Scope, path.Dir(is.Name))
		if err != nil {
			return err
		}
		if retention.Lowers(was.MaxVersions, is.MaxVersions, m) {
			c.Endangers = append(c.Endangers, c.secretLimit(is))
		}
		if is.Current().Version > was.Current().Version {
			doomed = retention.Of(was.MaxVersions, m).Doomed(was)
		}
	}
	var numbers []string
	var written int64 // distinguishes secrets that had the same name
	for _, old := range was.Versions {
		if now := cmp.Or(is, &kms.Secret{}).Version(old.Version); old.Destroyed || now != nil && !now.Destroyed {
			continue
		}
		c.described[c.IDs().SecretValue(was.Scope, was.Name, old.Version)] = true
		if !slices.Contains(doomed, old.Version) {
			numbers = append(numbers, strconv.Itoa(old.Version))
			written = old.Created
		}
	}
	what := "versions"
	switch {
	case len(numbers) == 0:
		return nil
	case is == nil:
		what = "the secret with all its versions,"
	case len(numbers) == 1:
		what = "version"
	}
	c.Destroys = append(c.Destroys, fmt.Sprintf("Destroy %s %s (last written %s): %s", what,
		strings.Join(numbers, ", "), exactTime(written), c.secretARN(was)))
	return nil
}

// mount reports a lower limit for the mount's future secrets, or for any that it has, including undo values.
func (c *comparison) mount(was, is *kms.Mount) error {
	m := cmp.Or(is, was)
	// Without a record, the settings of the enclosing mount apply. Each lookup adds a guard, and a reseal of many
	// mounts has no room for those.
	outer := &kms.Mount{}
	for dir := path.Dir(m.Path); (was == nil || is == nil) && dir != "." && outer.Path == ""; dir = path.Dir(dir) {
		stored, err := c.StoredMount(m.Account, dir)
		if err != nil && !errors.Is(err, ErrNotFound) {
			return err
		}
		outer = cmp.Or(stored, outer)
	}
	before, after := cmp.Or(was, outer), *cmp.Or(is, outer)
	after.Account, after.Path = m.Account, m.Path
	// A KV version 1 mount gets its limit without approval, which must not be a way to limit a version 2 mount.
	if was != nil && is != nil && was.Version1 && !is.Version1 && is.MaxVersions > 0 {
		c.Endangers = append(c.Endangers, c.mountLimit(is))
		return nil
	}
	if !retention.TuningDestroysMore(before, &after) {
		return nil
	}
	lowers := func(own int) bool { return retention.Of(own, &after).DestroysMore(retention.Of(own, before)) }
	isNew := is != nil && is.Enabled != 0 && (was == nil || was.Enabled == 0)
	hasDefaults := after.MaxVersions == 0 || after.Version1 && after.MaxVersions >= retention.KeptInVersion1
	found := is != nil && lowers(0) && !(isNew && hasDefaults)
	for _, region := range c.regions {
		scope := kms.Scope{Account: m.Account, Region: region}
		c.readFolder(scope, m.Path)
		folder := c.Peek("the folder's scope is read instead")
		names, err := folder.SecretNames(scope, m.Path+"/", "", false)
		if err != nil {
			return err
		}
		for name := range names {
			s, err := folder.openSecret(scope, name)
			if found = found || err != nil || lowers(s.MaxVersions) || isNew && lowers(0); found {
				break
			}
		}
	}
	if found {
		c.Endangers = append(c.Endangers, c.mountLimit(&after))
	}
	return nil
}

package migratecmd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// kvEntry is the move of one entry.
type kvEntry struct {
	*kvMigration
	kvOutcome
	path    string
	there   *kvMetadata       // nil if Vault has no such entry
	here    *kms.SecretAnswer // empty if isNew
	isNew   bool
	follow  bool // whether the secret takes Vault's removals and changes too
	changes bool // whether the run has changed the secret, or would
}

var errNotOfThisMove = errors.New("the secret is not from this Vault")

func (e *kvEntry) differs(format string, args ...any) {
	e.Differences = append(e.Differences, fmt.Sprintf(format, args...))
}

func spaced(versions []int) string { return strings.Trim(fmt.Sprint(versions), "[]") }

func (e *kvEntry) move(ctx context.Context) (err error) {
	e.here, err = e.cluster.DescribeSecret(ctx, &kms.SecretRequest{Name: e.Name})
	if e.isNew = kms.CodeOf(err) == kms.CodeNotFound; e.isNew {
		e.here = &kms.SecretAnswer{}
	} else if err != nil {
		return err
	}
	var value kms.Sensitive
	if e.there, value, err = e.describe(ctx, e.path); err != nil {
		return err
	}
	defer clear(value)
	isForeign := e.here.Source != "" && e.here.Source != e.source
	e.follow = mayFollow(e.there, e.here, e.source)
	switch {
	case e.there == nil && (e.isNew || isForeign && e.source != "" || e.isGone && e.here.Source == ""):
		return errNotOfThisMove
	case e.there == nil:
		return e.moveRemoval(ctx)
	case e.isVersion1:
		return e.moveValue(ctx, value)
	}
	if err := e.moveVersions(ctx); err != nil {
		return err
	}
	return e.recordSource(ctx)
}

// recordSource marks an unchanged secret as this Vault's, while its entry is still there to prove that.
func (e *kvEntry) recordSource(ctx context.Context) error {
	if !e.follow || e.changes || e.dryRun || e.here.Source == e.source {
		return nil
	}
	_, err := e.cluster.ImportSecret(ctx, &kms.ImportSecretRequest{Name: e.Name, Follow: true, Source: e.source})
	return err
}

// moveRemoval hides a secret that Vault does not have.
func (e *kvEntry) moveRemoval(ctx context.Context) error {
	var served []int
	for _, v := range e.here.Versions {
		if isServed(v) {
			served = append(served, v.Version)
		}
	}
	// Release 3 marked no value of version 1 as imported.
	mayBeMoved := slices.ContainsFunc(e.here.Versions, isImported) || e.isVersion1
	if !mayBeMoved && !e.verify || e.isVersion1 && !e.follow && !isServed(newestOf(e.here)) {
		return nil
	}
	return e.hide(ctx, served)
}

// hide hides versions that Vault does not serve, and names those that a run must leave alone.
func (e *kvEntry) hide(ctx context.Context, unserved []int) error {
	var versions, kept []int
	for _, v := range e.here.Versions {
		switch {
		case !slices.Contains(unserved, v.Version):
		case !e.follow || v.UndeletedHere:
			kept = append(kept, v.Version)
		default:
			versions = append(versions, v.Version)
		}
	}
	if kept != nil {
		e.differs("Vault does not serve these versions, but the cluster does. Unless that is intended, soft-delete "+
			"them: 'lockstep secret delete %s %s'", e.Name, spaced(kept))
	}
	if versions == nil {
		return nil
	}
	if e.verify {
		e.differs("Vault no longer serves these versions: %s. A run without --verify soft-deletes them "+
			"in Lockstep.", spaced(versions))
		return nil
	}
	if err := e.send(ctx, &kms.ImportSecretRequest{Hide: versions}); err != nil {
		return fmt.Errorf("the cluster still serves values that were removed from Vault: %w", err)
	}
	e.Removed = versions
	return nil
}

// moveValue copies an entry of KV version 1. A changed value becomes the next version.
func (e *kvEntry) moveValue(ctx context.Context, value kms.Sensitive) error {
	newest := newestOf(e.here)
	if newest.Version > 0 && isServed(newest) {
		if same, err := e.holds(ctx, 0, value); same || err != nil {
			e.Present = 1
			return err
		}
	}
	switch {
	case e.verify:
		e.differs("Lockstep does not serve the value that is in Vault.")
		return nil
	case newest.Version == 0:
	case !isServed(newest) && !newest.DeletedAtSource:
		e.differs("The secret was deleted in Lockstep, but Vault still serves it.")
		return nil
	case !e.follow:
		return errors.New("the secret has a different value in Lockstep. " + kvConflict)
	}
	err := e.send(ctx, &kms.ImportSecretRequest{
		Versions: []kms.ImportedSecretVersion{{Version: newest.Version + 1, Value: value, CreatedAt: time.Now()}}})
	if err == nil {
		e.Moved = 1
	}
	return err
}

// holds reports whether a version here has the value, however its JSON is spelled.
func (e *kvEntry) holds(ctx context.Context, version int, value []byte) (bool, error) {
	a, err := e.cluster.GetSecret(ctx, &kms.GetSecretRequest{Name: e.Name, Version: version})
	if err != nil {
		return false, err
	}
	defer clear(a.Value)
	decode := func(text []byte) (v any) {
		d := json.NewDecoder(bytes.NewReader(text))
		d.UseNumber()
		_ = d.Decode(&v) // The cluster's value is an object, so it never equals a failure.
		return v
	}
	return bytes.Equal(a.Value, value) || reflect.DeepEqual(decode(a.Value), decode(value)), nil
}

// moveVersions brings a secret up to date with an entry of KV version 2.
func (e *kvEntry) moveVersions(ctx context.Context) error {
	p, err := planVersions(e.there, e.here, e.follow)
	if err != nil {
		return err
	}
	e.Present = p.known - len(p.show)
	e.Hidden = p.unread
	for _, v := range e.there.Versions {
		e.Expires = e.Expires || v.isServed() && v.Deletion != ""
	}
	if !e.follow || e.verify {
		p.stuck = append(p.stuck, p.show...)
		p.show = nil
	}
	if p.stuck != nil {
		e.differs("Vault serves versions that are deleted or destroyed in Lockstep: %s.", spaced(p.stuck))
	}
	if p.isAhead {
		e.differs("The newest version, %d, exists only in Lockstep.", newestOf(e.here).Version)
		// Hiding that version would leave readers without a value, so it must not be advised.
		p.hide = slices.DeleteFunc(p.hide, func(n int) bool { return n == newestOf(e.here).Version })
	}
	if p.offset > 0 {
		e.differs("The secret was deleted and recreated in Vault, so Vault version 1 is version %d in Lockstep. This "+
			"affects only programs that request a version by number.", p.offset+1)
	}
	if e.verify {
		err = e.compareValues(ctx, &p)
	} else {
		err = e.copyVersions(ctx, &p)
	}
	// Hiding comes last so that readers always find a value, but a failed copy must not keep a removed one readable.
	hideErr := e.hide(ctx, p.hide)
	return cmp.Or(err, hideErr)
}

// settings returns a request with Vault's settings, and whether it needs to be sent even without a version.
func (e *kvEntry) settings() (q *kms.ImportSecretRequest, isDue bool) {
	if e.there.MaxVersions > maxSecretVersions {
		e.differs("The secret keeps %d versions in Vault, but only %d in Lockstep.",
			e.there.MaxVersions, maxSecretVersions)
	}
	q = &kms.ImportSecretRequest{CreatedAt: &e.there.Created, MaxVersions: new(e.maxVersions(e.there.MaxVersions)),
		CASRequired: &e.there.CASRequired, Metadata: map[string]string{}}
	maps.Copy(q.Metadata, e.there.Custom)
	switch {
	case e.isNew:
	case maps.Equal(q.Metadata, e.here.Metadata) && *q.MaxVersions == e.here.MaxVersions &&
		*q.CASRequired == e.here.CASRequired:
		return q, false
	case e.verify || !e.follow || !e.here.SettingsImported:
		e.differs("The secret's settings or metadata differ from Vault's. 'lockstep secret update' changes them.")
		return q, false
	}
	return q, true
}

func (e *kvEntry) compareValues(ctx context.Context, p *kvPlan) error {
	if e.settings(); e.isNew {
		e.differs("The secret exists only in Vault.")
	} else if p.add != nil {
		e.differs("The secret has %s only in Vault. Run without --verify to update the copy.",
			text.Count(len(p.add), "version"))
	}
	for _, n := range p.shared {
		value, err := e.read(ctx, n-p.offset)
		if err != nil {
			return err
		}
		same, err := e.holds(ctx, n, value)
		if clear(value); err != nil {
			return err
		} else if !same {
			e.differs("Version %d has a different value in Lockstep.", n)
		}
	}
	return nil
}

// copyVersions imports one version at a time, which keeps every request small.
func (e *kvEntry) copyVersions(ctx context.Context, p *kvPlan) error {
	if n := p.countValues(e.there, e.here); n > maxSecretVersions {
		return fmt.Errorf("the secret would have %d versions, but the limit is %d. Nothing was added: destroy "+
			"versions in Vault that are no longer needed", n, maxSecretVersions)
	}
	q, isDue := e.settings()
	numbers := slices.Concat(p.show, p.add)
	if len(numbers) == 0 && isDue {
		return e.send(ctx, q)
	}
	for _, n := range numbers {
		v := e.there.Versions[n-p.offset]
		one := kms.ImportedSecretVersion{Version: n, CreatedAt: v.Created, DeletedAt: v.deletedAt(),
			Destroyed: v.Destroyed}
		var err error
		if !one.Destroyed && one.DeletedAt == nil {
			one.Value, err = e.read(ctx, n-p.offset)
		}
		if err == nil {
			q.Versions = []kms.ImportedSecretVersion{one}
			err = e.send(ctx, q)
		}
		clear(one.Value)
		if err != nil && e.Moved+e.Present > 0 && !e.dryRun {
			return fmt.Errorf("AN OLD VALUE IS CURRENT IN LOCKSTEP until you migrate versions %d and later: %w",
				n, err)
		} else if err != nil {
			return fmt.Errorf("version %d: %w", n, err)
		}
		e.Moved++
	}
	return nil
}

// read returns the value of Vault's version n.
func (e *kvEntry) read(ctx context.Context, n int) (kms.Sensitive, error) {
	var data struct {
		Data     json.RawMessage
		Metadata kvVersion
	}
	err := e.server.get(ctx, fmt.Sprintf("data/%s?version=%d", escapePath(e.path), n), &data)
	switch {
	case err != nil:
	case !bytes.HasPrefix(data.Data, []byte("{")):
		err = fmt.Errorf("%s has no value in the Vault response", e.Name)
	case !data.Metadata.Created.Equal(e.there.Versions[n].Created):
		err = errors.New("the secret was replaced in Vault during this run: run the command again")
	default:
		return kms.Sensitive(data.Data), nil
	}
	clear(data.Data)
	return nil, err
}

// send makes an import. In a dry run, it asks the cluster whether it would take it.
func (e *kvEntry) send(ctx context.Context, q *kms.ImportSecretRequest) (err error) {
	q.Name = e.Name
	if q.Follow = e.follow; q.Follow {
		q.Source = e.source
	}
	if e.dryRun {
		err = e.preview(ctx, q)
	} else {
		_, err = e.cluster.ImportSecret(ctx, q)
	}
	e.changes = true
	return err
}

// plannedSecrets sums up what a dry run would have added so far, in all mounts.
type plannedSecrets struct {
	sync.Mutex
	sum kms.PlannedSecrets
}

func (e *kvEntry) preview(ctx context.Context, q *kms.ImportSecretRequest) error {
	e.planned.Lock() // What the cluster refuses takes no room, so each request waits for the last one's answer.
	defer e.planned.Unlock()
	sum := e.planned.sum
	if e.isNew && !e.changes {
		sum.Secrets++
		sum.Bytes += int64(len(q.Name) + len(q.Source))
		for name, note := range q.Metadata {
			sum.Bytes += int64(len(name) + len(note))
		}
	}
	for _, v := range q.Versions {
		sum.Versions += min(len(v.Value), 1)
		sum.Bytes += int64(len(v.Value))
	}
	q.DryRun = true
	q.Planned = &sum
	if _, err := e.cluster.ImportSecret(ctx, q); kms.CodeOf(err) != kms.CodeDryRun {
		return err
	}
	e.planned.sum = sum
	return nil
}

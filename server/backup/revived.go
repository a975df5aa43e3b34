package backup

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// revivedKinds lists the kinds of records on which permissions depend.
var revivedKinds = []fsm.Kind{
	fsm.KindAccount, fsm.KindKey, fsm.KindPolicy, fsm.KindGrant, fsm.KindAlias, fsm.KindIdentity, fsm.KindCredential,
	fsm.KindManagedPolicy, fsm.KindProvider, fsm.KindSecret, fsm.KindSetting, fsm.KindMount, fsm.KindAuthMount,
	fsm.KindKeyStore,
}

// findRevived reports to the callback everything that a restore would bring back. These are the keys, access keys and
// permissions that are in the earlier state (then) but not in the current state (now).
func findRevived(then, now *catalog.View, found func(ceremony.Difference)) {
	for _, kind := range revivedKinds {
		eachChanged(then, now, kind, func(was, is any) {
			if what, name, how := describeRevival(was, is); how != "" {
				found(ceremony.Difference{What: what, Name: name, How: how + aliasNote(was, then, now)})
			}
		})
	}
	const bound = kms.SettingRevocationBound
	if !then.Has(then.IDs().Setting(bound)) && then.RevocationBound() > now.RevocationBound() {
		found(ceremony.Difference{What: "setting", Name: bound, How: "has its default again"})
	}
}

// eachChanged visits each record of the given kind in the first view that is different or missing in the second view.
// If the record is missing, inB is nil. A record is skipped if the first view cannot decrypt it, because it is unusable
// there.
func eachChanged(a, b *catalog.View, kind fsm.Kind, visit func(inA, inB any)) {
	a.State().Ascend(kind, "", func(id fsm.ID, r fsm.Record) bool {
		ref := fsm.Ref{Kind: kind, ID: id}
		other, live := b.State().Get(kind, id)
		if live && bytes.Equal(other.Body, r.Body) {
			return true
		}
		inA, err := a.Open(ref)
		if err != nil {
			return true
		}
		var inB any
		if live {
			inB, _ = b.Open(ref)
		}
		if !reflect.DeepEqual(inA, inB) { // Equal contents mean that the record was only re-encrypted.
			visit(inA, inB)
		}
		for _, body := range []any{inA, inB} {
			if c, is := body.(*kms.Credential); is {
				clear(c.Secret)
			} else if s, is := body.(*kms.KeyStore); is {
				clear(s.Secret)
			}
		}
		return true
	})
}

// describeRevival describes the access that comes back when a restore reverts a record. It takes the backup's record
// (was) and the current record (is), which is nil if there is none. The result how is "" if no access comes back.
func describeRevival(was, is any) (what, name, how string) {
	back := func(enabled string) string {
		if is == nil {
			return "exists again"
		}
		return enabled
	}
	switch was := was.(type) {
	case *kms.Key:
		if now, there := is.(*kms.Key); there {
			how = describeKeyRevival(was, now)
		}
		return "key", was.ID, back(how)
	case *kms.Alias:
		if now, there := is.(*kms.Alias); there && now.KeyID == was.KeyID {
			return "", "", ""
		}
		return "alias", was.Name, "names key " + was.KeyID + " again"
	case *kms.Setting:
		if now, there := is.(*kms.Setting); there && now.Value == was.Value {
			return "", "", ""
		}
		return "setting", was.Name, "is " + was.Value + " again"
	case *kms.Credential:
		now, _ := is.(*kms.Credential)
		if was.Disabled || now != nil && !now.Disabled {
			return "", "", ""
		}
		return "access key", was.AccessKeyID, back("is active again")
	case *kms.Account:
		now, _ := is.(*kms.Account)
		if was.Disabled || now != nil && !now.Disabled {
			return "", "", ""
		}
		return "account", was.ID, back("is enabled again")
	case *kms.Grant:
		return "grant", was.ID, back("")
	case *kms.Identity:
		return cmp.Or(was.Type, "identity"), was.Name, back("has the policies of then")
	case *kms.ManagedPolicy:
		return "policy", was.Name, back("is as it was then")
	case *kms.Provider:
		return "identity provider", was.Name, back("is as it was then")
	case *kms.AuthMount:
		return "auth mount", was.Path, back("is as it was then")
	case *kms.Secret:
		if now, there := is.(*kms.Secret); there {
			how = describeSecretRevival(was, now)
		}
		return "secret", was.Name, back(how)
	case *kms.Mount:
		return "mount", was.Path, back("has its earlier settings again")
	case *kms.KeyStore:
		return "key store", was.ID, back("is " + string(was.State) + ", with the address and credential of then")
	case *kms.Policy:
		return "policy of key", was.KeyID, back("is as it was then")
	}
	return "", "", ""
}

// describeKeyRevival describes the access that comes back when a restore replaces the current key (now) with the
// backup's key (was).
func describeKeyRevival(was, now *kms.Key) string {
	var all []string
	note := func(when bool, how string) {
		if when {
			all = append(all, how)
		}
	}
	leaving := func(k *kms.Key) bool {
		return k.State == kms.StatePendingDeletion || k.State == kms.StatePendingReplicaDeletion
	}
	note(was.State == kms.StateEnabled && now.State != kms.StateEnabled, "is enabled again")
	note(was.State != kms.StateEnabled && !leaving(was) && leaving(now), "is no longer pending deletion")
	note(was.MinDecryption < now.MinDecryption || was.MinEncryption < now.MinEncryption,
		"has older versions enabled again")
	note(was.DefaultPolicy && !now.DefaultPolicy, "has the default policy again")
	// A policy may allow access based on a tag that was removed, or deny it based on a tag that was added.
	note(!maps.Equal(was.Tags, now.Tags), "has the tags of then")
	note(slices.ContainsFunc(was.AllMaterials(), func(m kms.Material) bool { return !m.Missing && !now.Holds(m.ID) }),
		"has material again that the cluster no longer has")
	return strings.Join(all, " and ")
}

// describeSecretRevival describes what comes back when a restore replaces the current secret (now) with the backup's
// secret (was). Versions that the backup lacks are reported by describeSecretLoss instead.
func describeSecretRevival(was, now *kms.Secret) string {
	var all []string
	if slices.ContainsFunc(was.Versions, func(v kms.SecretVersion) bool {
		later := now.Version(v.Version)
		return !v.Destroyed && (later == nil || later.Destroyed || later.Deleted != 0 && v.Deleted == 0)
	}) {
		all = append(all, "has versions again that were deleted or destroyed")
	}
	if len(was.Versions) > 0 && len(now.Versions) > 0 {
		old, current := was.Versions[len(was.Versions)-1], now.Versions[len(now.Versions)-1]
		if old.Version != current.Version || old.Created != current.Created {
			all = append(all, fmt.Sprintf("has version %d as its current version again", old.Version))
		}
	}
	if was.MaxVersions != now.MaxVersions || was.CASRequired != now.CASRequired ||
		!maps.Equal(was.Metadata, now.Metadata) {
		all = append(all, "has its earlier settings and metadata again")
	}
	return cmp.Or(strings.Join(all, " and "), "is as it was in the backup")
}

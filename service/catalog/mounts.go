package catalog

import (
	"cmp"
	"errors"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
)

// A mount exists if it has a record, or if it needs none: transit, any first segment of a secret's name, and a transit
// mount that aliases name. So no order of changes, restores and merges can leave a key or a secret out of reach.

type mountEntry struct {
	kms.Mount
	record fsm.ID
}

func mountIndexKey(account, path string) string { return account + " " + path }

func (b *builder) putMount(f *loadedRecord, body *kms.Mount) {
	if place := mountIndexKey(body.Account, body.Path); f.record.Deleted {
		b.mounts.Delete(place)
	} else {
		b.mounts.Set(place, &mountEntry{*body, f.ref.ID})
	}
}

func (b *builder) dropMount(record fsm.ID) {
	for place, m := range b.mounts.Copy().Scan {
		if m.record == record {
			b.mounts.Delete(place)
			return
		}
	}
}

// StoredMount returns the record of a mount, which must not be modified. The error is ErrNotFound, or CodeUnavailable
// if the record cannot be decrypted.
func (v *View) StoredMount(account, path string) (*kms.Mount, error) {
	if m, ok := v.mounts.Get(mountIndexKey(account, path)); ok {
		v.read(fsm.KindMount, m.record)
		return &m.Mount, nil
	}
	return nil, v.missingError(func() fsm.Ref { return v.IDs().Mount(account, path) })
}

// StoredMounts yields the records of an account's mounts in the order of their paths. They must not be modified.
func (v *View) StoredMounts(account string) iter.Seq[*kms.Mount] {
	v.readScope(func(ids IDs) fsm.ScopeID { return ids.MountsOf(account) })
	return func(yield func(*kms.Mount) bool) {
		v.mounts.Ascend(mountIndexKey(account, ""), func(_ string, m *mountEntry) bool {
			return m.Account == account && yield(&m.Mount)
		})
	}
}

func unstoredMount(account, path, kind string) *kms.Mount {
	return &kms.Mount{Schema: 1, Account: account, Path: path, Type: kind}
}

// Mount is like StoredMount, but also returns a mount that needs no record.
func (v *View) Mount(s kms.Scope, path string) (*kms.Mount, error) {
	m, err := v.StoredMount(s.Account, path)
	switch {
	case !errors.Is(err, ErrNotFound):
		return m, err
	case path == kms.TransitMount || v.HoldsKeys(s, path):
		return unstoredMount(s.Account, path, kms.MountTransit), nil
	case path != "" && !strings.Contains(path, "/") && !kms.IsReservedMount(path):
		return unstoredMount(s.Account, path, kms.MountKV), nil
	}
	return nil, err
}

// MountOf returns the innermost mount that is at path or contains it. The errors are those of StoredMount.
func (v *View) MountOf(s kms.Scope, path string) (*kms.Mount, error) {
	segments := strings.SplitN(path, "/", kms.MaxMountDepth+1)
	for n := min(len(segments), kms.MaxMountDepth); n > 0; n-- {
		if m, err := v.Mount(s, strings.Join(segments[:n], "/")); !errors.Is(err, ErrNotFound) {
			return m, err
		}
	}
	return nil, ErrNotFound
}

// Version1MountOf returns the mount of KV version 1 that contains name. The errors are those of StoredMount.
func (v *View) Version1MountOf(account, name string) (*kms.Mount, error) {
	for end, depth := 0, 0; end < len(name) && depth < kms.MaxMountDepth; end++ {
		if name[end] != '/' {
			continue
		}
		depth++
		switch m, err := v.StoredMount(account, name[:end]); {
		case errors.Is(err, ErrNotFound):
		case err != nil || m.Version1:
			return m, err
		case m.Enabled != 0: // No mount can be enabled inside it.
			return nil, ErrNotFound
		}
	}
	return nil, ErrNotFound
}

// TransitNames yields the names of the keys in a transit mount that follow after, in the order of their aliases. Like
// AliasNames, the sequence stays valid after the view is released.
func (v *View) TransitNames(s kms.Scope, mount, after string) iter.Seq[string] {
	prefix, aliases := kms.MountedAlias(mount, ""), v.AliasNames(s, kms.MountedAlias(mount, after))
	return func(yield func(string) bool) {
		for alias := range aliases {
			if !strings.HasPrefix(alias, prefix) {
				return
			}
			in, name := kms.SplitMountedAlias(alias)
			if in == mount && !strings.HasPrefix(alias, kms.ManagedAliasPrefix) && !yield(name) {
				return
			}
		}
	}
}

// HoldsKeys reports whether an alias names a key of the transit mount at path.
func (v *View) HoldsKeys(s kms.Scope, path string) bool {
	for name := range v.Peek("the first alias, or else the mount's scope, is read instead").TransitNames(s, path, "") {
		if v.reads != nil {
			v.read(fsm.KindAlias, v.IDs().Alias(s, kms.MountedAlias(path, name)).ID)
		}
		return true
	}
	v.readScope(func(ids IDs) fsm.ScopeID { return ids.AliasesIn(s.Account, path) })
	return false
}

// firstSecret returns the lowest name of a scope's secrets that counts and is not below from, or "".
func (v *View) firstSecret(s kms.Scope, from string, counts func(secretEntry) bool) (name string) {
	scope := secretIndexKey(s, "")
	v.secrets.Ascend(scope+from, func(place string, e secretEntry) bool {
		rest, inScope := strings.CutPrefix(place, scope)
		if inScope && counts(e) {
			name = rest
		}
		return inScope && name == ""
	})
	return name
}

// HoldsSecrets reports whether a secret belongs to a mount at path, or would if there were one. Secrets of mounts
// further inside do not count, nor do those that are kept only for undo.
func (v *View) HoldsSecrets(s kms.Scope, path string) bool { return v.holds(s, path, isLive) }

// HoldsEntries is like HoldsSecrets, but omits the secrets whose newest version is deleted or destroyed.
func (v *View) HoldsEntries(s kms.Scope, path string) bool { return v.holds(s, path, isEntry) }

// HoldsNewEntries is like HoldsEntries, but also omits the secrets whose newest version was undeleted.
func (v *View) HoldsNewEntries(s kms.Scope, path string) bool {
	return v.holds(s, path, func(e secretEntry) bool { return isEntry(e) && !e.undeleted })
}

func isEntry(e secretEntry) bool { return e.hasValue || !e.hasHistory && !e.undoOnly }

// WasMount reports whether a mount at path is known to have been disabled.
func (v *View) WasMount(account, path string) bool {
	ref := v.IDs().Mount(account, path)
	revision, _ := v.state.Revision(ref.Kind, ref.ID)
	return !v.Has(ref) && revision > 0
}

func (v *View) holds(s kms.Scope, path string, counts func(secretEntry) bool) bool {
	inner := v.Peek("the scope of all mounts is read instead")
	for name := v.firstSecret(s, path+"/", counts); strings.HasPrefix(name, path+"/"); {
		v.readScope(func(ids IDs) fsm.ScopeID { return ids.MountsOf(s.Account) })
		m, err := inner.MountOf(s, name[:strings.LastIndexByte(name, '/')])
		if err != nil || len(m.Path) <= len(path) || m.Type != kms.MountKV {
			entry, _ := v.secrets.Get(secretIndexKey(s, name))
			v.read(fsm.KindSecret, entry.record)
			return true
		}
		name = v.firstSecret(s, m.Path+"/"+afterFolder, counts)
	}
	v.readFolder(s, path)
	return false
}

// readFolder records a scan of the secrets below a folder. The scope of all the account's secrets would never be
// unchanged in a busy account.
func (v *View) readFolder(s kms.Scope, folder string) {
	folders := scopedFolders(folder + "/")
	v.readScope(func(ids IDs) fsm.ScopeID { return ids.SecretsIn(s, folders[len(folders)-1]) })
}

// scopedDepth is the depth down to which folders have scopes. A record has room for fsm.MaxScopes, so deeper folders
// share the scope above them. The number is part of level 4.
const scopedDepth = 5

// scopedFolders returns the folders of a name that have scopes, outermost first.
func scopedFolders(name string) (folders []string) {
	for i := range len(name) {
		if name[i] == '/' && len(folders) < scopedDepth {
			folders = append(folders, name[:i])
		}
	}
	return folders
}

// withMountScopes adds the scopes that HoldsKeys and HoldsSecrets guard to those of a record.
func (v *View) withMountScopes(scopes []fsm.ScopeID, body any) []fsm.ScopeID {
	add := func(scope fsm.ScopeID) {
		if !slices.Contains(scopes, scope) { // A record from a backup may have it already.
			scopes = append(slices.Clip(scopes), scope)
		}
	}
	switch body := body.(type) {
	case *kms.Secret:
		for _, folder := range scopedFolders(body.Name) {
			add(v.IDs().SecretsIn(body.Scope, folder))
		}
	case *kms.Alias:
		mount, _ := kms.SplitMountedAlias(body.Name)
		add(v.IDs().AliasesIn(body.Scope.Account, mount))
	}
	return scopes
}

// Mounts returns up to limit mounts whose paths, with a slash appended, follow that of after in ascending order. They
// are the mounts that have a record, hold data in the scope, or are always there. They must not be modified.
func (v *View) Mounts(s kms.Scope, after string, limit int) []*kms.Mount {
	paths := map[string]bool{kms.TransitMount: true, "kv": true, "secret": true}
	for m := range v.StoredMounts(s.Account) {
		paths[m.Path] = true
	}
	for from := kms.MountedAliasPrefix; ; {
		next := v.Aliases(s, from, 1)
		if len(next) == 0 || !strings.HasPrefix(next[0].Name, kms.MountedAliasPrefix) {
			break
		}
		path, _ := kms.SplitMountedAlias(next[0].Name)
		paths[path], from = true, kms.MountedAlias(path, afterFolder)
	}
	from := ""
	if after != "" {
		after += "/"
		from = after[:strings.IndexByte(after, '/')+1] + afterFolder
	}
	for name, n := v.firstSecret(s, from, isLive), 0; name != "" && n < limit; name = v.firstSecret(s, from, isLive) {
		path, _, _ := strings.Cut(name, "/")
		if from = path + "/" + afterFolder; v.HoldsSecrets(s, path) {
			paths[path] = true
			n++
		}
	}
	var page []*kms.Mount
	for _, path := range slices.SortedFunc(maps.Keys(paths), comparePaths) {
		if m, err := v.Mount(s, path); err == nil && path+"/" > after && len(page) < limit {
			page = append(page, m)
		}
	}
	return page
}

// comparePaths orders mounts as the names of their secrets are ordered.
func comparePaths(a, b string) int { return cmp.Compare(a+"/", b+"/") }

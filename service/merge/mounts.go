package merge

import (
	"strings"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/mounts"
	"github.com/lockstep-kms/lockstep/service/secrets"
)

// mountSteps returns a step for each enabled mount of the backup that the merge may bring back. A merge of named
// objects takes only the mounts of the named secrets. The aliases of keys are enough for a transit mount to be there.
func (m *merger) mountSteps(now *catalog.View) (all []step) {
	forEachRecord(m.backup, fsm.KindMount, now, func(theirs *kms.Mount) {
		named := m.holdsNamedSecret(theirs)
		if theirs.Enabled != 0 && (named || m.selected.selectsAll()) {
			all = append(all, func(r *gate.Request) (*plan, error) { return m.planMount(r, *theirs, named) })
		}
	})
	return all
}

func (m *merger) holdsNamedSecret(mount *kms.Mount) bool {
	for _, region := range m.request.Regions() {
		prefix := secrets.ARN(m.request.Partition, kms.Scope{Account: mount.Account, Region: region}, mount.Path+"/")
		for arn := range m.selected.secrets {
			if strings.HasPrefix(arn, prefix) {
				return true
			}
		}
	}
	return false
}

// planMount plans to add a mount that the cluster lacks. The mount loses the settings that destroy versions, because
// they would also apply to what was written since the backup. If it holds secrets already, it takes the settings that
// they are under.
func (m *merger) planMount(r *gate.Request, mount kms.Mount, named bool) (*plan, error) {
	p, ids := &plan{Change: gate.Change{Event: "mount.merged"}}, r.View.IDs()
	ref := ids.Mount(mount.Account, mount.Path)
	if r.View.Has(ref) || isDeleted(r.View, ref) && !named || m.isSeenAhead(ref) {
		return p, nil
	}
	if !named && r.View.MayHaveForgotten(fsm.KindMount, mount.Account, mount.Enabled) {
		p.noteSkipped("mount", mount.Path, "of account %s may have been removed on purpose: %s. Enable it if it is "+
			"needed", mount.Account, tooManyDeletions)
		return p, nil
	}
	if other := mounts.InTheWay(r.View, mount.Account, mount.Path); other != nil {
		p.noteSkipped("mount", mount.Path, "of account %s overlaps the mount %s", mount.Account, other.Path)
		return p, nil
	}
	for _, region := range r.Regions() {
		scope := kms.Scope{Account: mount.Account, Region: region}
		if mount.Type == kms.MountTransit && r.View.HoldsSecrets(scope, mount.Path) ||
			mount.Type == kms.MountKV && r.View.HoldsKeys(scope, mount.Path) {
			p.noteSkipped("mount", mount.Path, "of account %s has another type now", mount.Account)
			return p, nil
		}
	}
	limit, dropOldest := mount.MaxVersions, mount.DropOldest
	wasVersion1 := mount.Version1
	mount.MaxVersions, mount.DropOldest = 0, false
	if err := mounts.Inherit(r, &mount); err != nil {
		p.noteSkipped("mount", mount.Path, "of account %s is inside a mount that cannot be read", mount.Account)
		return p, r.CheckSealing()
	}
	doubt := ""
	if m.backup.LogTime()+epochStartSlack < deletionsKnownSince(r.View.State(), fsm.KindMount) {
		doubt = "; it may have been removed on purpose since this old backup"
	}
	if wasVersion1 && !mount.Version1 {
		doubt += "; it was KV version 1, and stays version 2 for the secrets that it has now"
	}
	if mount.MaxVersions != limit || mount.DropOldest != dropOldest {
		p.noteAdded("mount", mount.Path, "of account %s is restored, but with max_versions %d and drop_oldest %t%s",
			mount.Account, mount.MaxVersions, mount.DropOldest, doubt)
	} else {
		p.noteAdded("mount", mount.Path, "of account %s is restored%s", mount.Account, doubt)
	}
	return p, p.Put(r, ref, &mount, ids.MountsOf(mount.Account))
}

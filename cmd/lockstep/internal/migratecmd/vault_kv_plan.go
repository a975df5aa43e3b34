package migratecmd

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-kms/lockstep/kms"
)

// kvPlan is what it takes for a secret to answer as Vault's entry does. Its numbers are those of the cluster.
type kvPlan struct {
	// offset is added to Vault's numbers. An entry that was removed and written again starts at 1 there, while the
	// hidden values of its first life keep their numbers here.
	offset int

	add    []int // newer than all that are here
	show   []int // hidden by an earlier run, and served by Vault again
	hide   []int // served only here
	shared []int // served by both sides
	stuck  []int // served only by Vault, and out of reach of an import
	unread []int // soft-deleted in Vault, which has the only value
	known  int   // the number of Vault's versions that are listed here

	isAhead bool // whether the newest version is only here, and stays the newest
}

const kvConflict = "Nothing was changed: compare the values, and write the correct value to Lockstep. The version " +
	"histories will still differ, so every run reports this entry"

func isServed(v kms.SecretVersionEntry) bool { return !v.Destroyed && v.DeletedAt == nil }

func isImported(v kms.SecretVersionEntry) bool { return v.Imported }

func newestOf(s *kms.SecretAnswer) (v kms.SecretVersionEntry) {
	if len(s.Versions) > 0 {
		v = s.Versions[len(s.Versions)-1]
	}
	return v
}

func (there *kvMetadata) isOriginalOf(here *kms.SecretAnswer) bool {
	return there != nil && there.Created.UnixMilli() == here.CreatedAt.UnixMilli()
}

// mayFollow reports whether all values of a secret came from this Vault. Release 3 recorded no source, and then only
// the entry's time tells this Vault from another with the same paths.
func mayFollow(there *kvMetadata, here *kms.SecretAnswer, source string) bool {
	switch {
	case slices.ContainsFunc(here.Versions, func(v kms.SecretVersionEntry) bool { return !v.Imported }):
		return false
	case here.Source != "":
		return here.Source == source
	}
	return len(here.Versions) == 0 || there.isOriginalOf(here)
}

// planVersions compares an entry with its secret. It fails if the two sides have different histories, since their
// version numbers would then mean different values.
func planVersions(there *kvMetadata, here *kms.SecretAnswer, follows bool) (p kvPlan, _ error) {
	isSameEntry := there.isOriginalOf(here)
	for _, v := range here.Versions {
		if follows && !isSameEntry && v.CreatedAt.UnixMilli() < there.Created.UnixMilli() {
			p.offset = v.Version
		}
	}
	listed, newest, common := map[int]bool{}, newestOf(here).Version, 0
	for _, v := range here.Versions {
		original, ok := there.Versions[v.Version-p.offset]
		if ok && original.Created.UnixMilli() != v.CreatedAt.UnixMilli() {
			return p, fmt.Errorf("version %d in Lockstep differs from version %d in Vault, so the secret was "+
				"modified in both. "+
				kvConflict, v.Version, v.Version-p.offset)
		} else if ok {
			listed[v.Version] = true
			common = v.Version
			p.known++
		}
		p.sort(v, original, ok)
	}
	for _, theirs := range slices.Sorted(maps.Keys(there.Versions)) {
		switch n, v := theirs+p.offset, there.Versions[theirs]; {
		case n > newest:
			if p.add = append(p.add, n); !v.Destroyed && !v.isServed() {
				p.unread = append(p.unread, n)
			}
		case n > common && common > 0: // A write here has skipped this number.
			return p, fmt.Errorf("version %d is only in Vault and version %d only in Lockstep, so the secret was "+
				"modified in both. "+kvConflict, theirs, newest)
		case !listed[n] && v.isServed():
			p.stuck = append(p.stuck, n)
		}
	}
	p.isAhead = p.add == nil && newest > max(common, p.offset)
	switch {
	case newest > 0 && common == 0 && !isSameEntry && p.offset == 0:
		return p, errors.New("another secret has this name in Lockstep. " + kvConflict)
	case follows && p.isAhead:
		return p, fmt.Errorf("version %d came from Vault, but Vault now has only older versions. If a Vault standby "+
			"node is lagging, run the command again. "+kvConflict, newest)
	}
	return p, nil
}

// sort puts a version of the cluster into the list that it belongs to, if any.
func (p *kvPlan) sort(v kms.SecretVersionEntry, original kvVersion, isInVault bool) {
	switch isServedThere := isInVault && original.isServed(); {
	case isServedThere && isServed(v):
		p.shared = append(p.shared, v.Version)
	case isServedThere && v.DeletedAtSource:
		p.show = append(p.show, v.Version)
	case isServedThere:
		p.stuck = append(p.stuck, v.Version)
	case isServed(v):
		p.hide = append(p.hide, v.Version)
	case isInVault && !original.Destroyed && v.Destroyed:
		p.unread = append(p.unread, v.Version)
	}
}

// countValues returns the number of values that the secret has once the plan's versions are added.
func (p *kvPlan) countValues(there *kvMetadata, here *kms.SecretAnswer) (n int) {
	for _, v := range here.Versions {
		if !v.Destroyed {
			n++
		}
	}
	for _, version := range p.add {
		if there.Versions[version-p.offset].isServed() {
			n++
		}
	}
	return n
}

package catalog

import (
	"encoding/binary"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/ordered"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/seal"
)

// Grant returns a grant of a key. It returns ErrNotFound if there is no such grant, or CodeUnavailable if the grant's
// record cannot be decrypted. The exception is a grant that was created with a name. Its record cannot be found by
// grant id alone, so the error is ErrNotFound in both cases.
func (v *View) Grant(s kms.Scope, key [16]byte, grantID string) (*Grant, error) {
	if r := v.region(s); r != nil && r.grants != nil {
		if item, ok := r.grants.all.Get(grantPivot("", key, grantID)); ok {
			v.read(fsm.KindGrant, item.grant.Record)
			return item.grant, nil
		}
	}
	v.readScopeOfKey(s, key, IDs.GrantsOf)
	return nil, v.missingError(
		func() fsm.Ref { return v.IDs().Grant(s, kms.KeyIDFromBytes(key), grantID) },
		func() fsm.Ref { return v.IDs().Grant(s, kms.MultiRegionIDFromBytes(key), grantID) })
}

// Grants returns up to limit of a key's grants, in ascending order of grant id, with ids greater than the parameter
// after.
func (v *View) Grants(s kms.Scope, key [16]byte, after string, limit int) []*Grant {
	v.readScopeOfKey(s, key, IDs.GrantsOf)
	r := v.region(s)
	if r == nil || r.grants == nil {
		return nil
	}
	return grantPage(r.grants.all, grantPivot("", key, after), limit, func(item, pivot grantItem) bool {
		return !keyLess(pivot.keyItem, item.keyItem)
	})
}

// GrantsTo is like Grants, but returns only the grants to one grantee. It does not scan other grants.
func (v *View) GrantsTo(s kms.Scope, key [16]byte, grantee, after string, limit int) []*Grant {
	v.readScopeOfKey(s, key, IDs.GrantsOf)
	r := v.region(s)
	if r == nil || r.grants == nil {
		return nil
	}
	return grantPage(r.grants.byGrantee, grantPivot(grantee, key, after), limit, func(item, pivot grantItem) bool {
		return item.principal == pivot.principal && !keyLess(pivot.keyItem, item.keyItem)
	})
}

// EachGrantTo passes each of the grantee's grants on the key to the callback, until the callback returns false.
func (v *View) EachGrantTo(s kms.Scope, key [16]byte, grantee string, do func(*Grant) bool) {
	v.readScopeOfKey(s, key, IDs.GrantsOf)
	r := v.region(s)
	if r == nil || r.grants == nil {
		return
	}
	pivot := grantPivot(grantee, key, "")
	r.grants.byGrantee.Ascend(pivot, func(item grantItem) bool {
		return item.principal == grantee && !keyLess(pivot.keyItem, item.keyItem) && do(item.grant)
	})
}

// RetirableGrants returns up to limit grants in the scope that have the given retiring principal. They are ordered by
// key id and grant id, and start after the position (afterKey, after).
func (v *View) RetirableGrants(s kms.Scope, retiring string, afterKey [16]byte, after string, limit int) []*Grant {
	v.ReadUnguarded("a range of grants")
	r := v.region(s)
	if r == nil || r.grants == nil || retiring == "" {
		return nil
	}
	return grantPage(r.grants.retirable, grantPivot(retiring, afterKey, after), limit, func(item, pivot grantItem) bool {
		return item.principal == pivot.principal
	})
}

// grantPage returns up to limit grants that follow pivot in the tree. It stops at the first grant that the function
// belongs rejects.
func grantPage(tree ordered.Set[grantItem], pivot grantItem, limit int,
	belongs func(item, pivot grantItem) bool) []*Grant {
	var page []*Grant
	tree.Ascend(pivot, func(item grantItem) bool {
		if !belongs(item, pivot) || len(page) >= limit {
			return false
		}
		if item.id != pivot.id || item.keyItem.hi != pivot.hi || item.keyItem.lo != pivot.lo {
			page = append(page, item.grant)
		}
		return len(page) < limit
	})
	return page
}

// Due returns up to limit keys that are due at or before the given time (see kms.Key.Due), earliest first. It covers
// all accounts and regions. Keys whose policy cannot be read are included.
func (v *View) Due(before int64, limit int) []*Key { return v.DueExcept(before, limit, nil) }

// DueExcept is like Due, without the keys that skip selects. skip may be nil.
func (v *View) DueExcept(before int64, limit int, skip func(*Key) bool) []*Key {
	v.ReadUnguarded("all keys")
	var page []*Key
	v.due.Scan(func(item dueItem) bool {
		if item.at > before || len(page) >= limit {
			return false
		}
		if k := item.key(); skip == nil || !skip(k) {
			page = append(page, k)
		}
		return true
	})
	return page
}

// Expiry is the time at which a key first loses imported material.
type Expiry struct {
	KeyID string
	At    int64
}

// Expiries returns the first keys whose imported material expires by a time, and before any deletion of the key.
func (v *View) Expiries(before int64, limit int) (all []Expiry) {
	v.ReadUnguarded("all keys")
	v.due.Scan(func(item dueItem) bool {
		if item.at <= before && item.packed.class.origin == kms.OriginExternal { // Other keys stay packed.
			k := item.key()
			if at, event := k.DueEvent(); event == kms.EventDeleteExpiredKeyMaterial {
				all = append(all, Expiry{k.ID, at})
			}
		}
		return item.at <= before && len(all) < limit
	})
	return all
}

// Usage returns a key's usage record and its revision, or nil and 0 if there is none. Every call decrypts the record
// again. The error is CodeUnavailable if decryption fails, or CodeSealed.
func (v *View) Usage(k *Key) (*kms.Usage, uint64, error) {
	ref := v.IDs().Usage(k.Scope, k.ID)
	r, ok := v.get(ref)
	if !ok {
		return nil, 0, nil
	}
	body, err := recordCodec.open(v.session.barrier, ref, r)
	if err != nil {
		return nil, 0, unavailable(err)
	}
	return body.(*kms.Usage), r.Revision, nil
}

// ClusterID returns the cluster's id in hexadecimal.
func (v *View) ClusterID() string {
	id := v.session.barrier.ClusterID()
	return hex.EncodeToString(id[:])
}

// AuditAnchor returns the record that holds a node's audit signing key and the last signed position of its trail, or
// nil if there is none. Every call decrypts the record again, and the caller must wipe the anchor's seed. The error is
// CodeUnavailable if decryption fails, or CodeSealed.
func (v *View) AuditAnchor(node string) (*kms.AuditAnchor, error) {
	ref := v.IDs().AuditAnchor(node)
	r, ok := v.get(ref)
	if !ok {
		return nil, nil
	}
	return v.openAnchor(ref, r)
}

// AuditAnchors returns the audit anchors of all current and former nodes, sorted by node name. The caller must wipe
// their seeds. If an anchor cannot be decrypted, AuditAnchors returns the anchors read so far with CodeUnavailable or
// CodeSealed.
func (v *View) AuditAnchors() (all []*kms.AuditAnchor, err error) {
	v.ReadUnguarded("all audit anchors")
	v.state.Ascend(fsm.KindAuditAnchor, "", func(id fsm.ID, r fsm.Record) bool {
		var a *kms.AuditAnchor
		if a, err = v.openAnchor(fsm.Ref{Kind: fsm.KindAuditAnchor, ID: id}, r); err == nil {
			all = append(all, a)
		}
		return err == nil
	})
	slices.SortFunc(all, func(a, b *kms.AuditAnchor) int { return strings.Compare(a.Node, b.Node) })
	return all, err
}

// Stamp returns the log time at which a record was last written, or 0 if it does not exist.
func (v *View) Stamp(ref fsm.Ref) int64 {
	r, _ := v.get(ref)
	return r.Stamp
}

func (v *View) openAnchor(ref fsm.Ref, r fsm.Record) (*kms.AuditAnchor, error) {
	body, err := recordCodec.open(v.session.barrier, ref, r)
	if err != nil {
		return nil, unavailable(err)
	}
	a := body.(*kms.AuditAnchor)
	// The record comes from a restored backup. Its signing key is still valid, but its position in the trail is
	// outdated, so clear the position. That of a replaced node is final.
	if r.Stamp <= v.state.RestoredAt() && !strings.Contains(a.Node, chain.FormerSeparator) {
		a.Seq, a.Hash, a.Signed = 0, nil, 0
	}
	return a, nil
}

// SealToken encrypts a token with seal.Barrier.SealToken and binds it to v.RestoreEpoch. A restore changes that
// epoch, and so invalidates all earlier tokens. The restored state may know nothing of those tokens.
//
// It uses the view's keyring term, so that a session that a rekey ends cannot obtain a token under the new keys.
func (v *View) SealToken(purpose string, aad, plaintext []byte) ([]byte, error) {
	return v.session.barrier.SealTokenUnder(v.term, purpose, v.appendEpoch(aad), plaintext)
}

// OpenToken decrypts a token made by SealToken. See seal.Barrier.OpenToken.
func (v *View) OpenToken(purpose string, aad, token []byte) ([]byte, error) {
	if v.HasRetiredTerm(token) {
		return nil, seal.ErrOpen
	}
	return v.session.barrier.OpenToken(purpose, v.appendEpoch(aad), token)
}

func (v *View) appendEpoch(aad []byte) []byte {
	if v.RestoreEpoch() == fsm.FirstEpoch {
		return aad
	}
	return binary.BigEndian.AppendUint64(slices.Clip(aad), v.RestoreEpoch())
}

package mounts

import (
	"errors"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
	"github.com/lockstep-kms/lockstep/service/secrets"
)

// These messages are used by the Vault door. They need no permission, because databases and storage systems read the
// mounts to learn which API to speak, with tokens that may do nothing but use their own secrets.
//
//	OpDescribeMount  *FindRequest    -> *kms.MountAnswer
//	OpListMounts     *ListAllRequest -> *Listing
type (
	// FindRequest asks for the mount that is at Path or contains it.
	FindRequest struct {
		Path         string
		Usable       bool // A mount that refuses new secrets until it is enabled does not count.
		NoBareParent bool // A mount that only leads to an enabled mount inside it does not count.
	}

	// ListAllRequest asks for a Listing.
	ListAllRequest struct{}

	// Listing holds the mounts of the caller's account.
	Listing struct {
		Mounts     []*kms.MountAnswer
		Incomplete bool // there are more mounts than fit
	}
)

// A Listing has no pages, so its size is limited. A caller without the permission to list gets less, which keeps the
// response within the bounds that hold for callers without rights.
const (
	maxListed           = 4000
	listingBytes        = 3 << 20
	listingBytesAnybody = 125 << 10
	entryOverhead       = 290 // bytes that the Vault door adds to the texts of a mount
)

func lookUp(r *gate.Request, path string) (*kms.Mount, error) {
	if err := authorize(r, path); err != nil {
		return nil, err
	}
	m, err := r.View.Mount(r.Scope, path)
	return m, gate.NotFound(err, "There is no mount %s.", path)
}

func describe(r *gate.Request, q *kms.MountRequest) (any, error) {
	m, err := lookUp(r, q.Path)
	if err != nil {
		return nil, err
	}
	return answer(r, m), nil
}

func find(r *gate.Request, q *FindRequest) (any, error) {
	r.Note("path", kms.Printable(q.Path))
	m, err := r.View.MountOf(r.Scope, q.Path)
	if err == nil && q.Usable && secrets.MustBeEnabled(r, r.Scope, m) {
		err = catalog.ErrNotFound
	}
	if err == nil && q.NoBareParent && isBareParent(r, m.Path) {
		err = catalog.ErrNotFound
	}
	if err != nil {
		return nil, gate.NotFound(err, "There is no mount at %s.", kms.Printable(q.Path))
	}
	return answer(r, m), nil
}

// isBareParent reports whether path contains an enabled mount, and has neither a record nor secrets of its own.
func isBareParent(r *gate.Request, path string) bool {
	_, err := r.View.StoredMount(r.Scope.Account, path)
	return errors.Is(err, catalog.ErrNotFound) && InTheWay(r.View, r.Scope.Account, path) != nil &&
		held(r, path, r.View.HoldsSecrets) == ""
}

func list(r *gate.Request, q *kms.ListMountsRequest) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	p, err := paging.Of(r, q.Marker, q.Limit, 100)
	if err != nil {
		return nil, err
	}
	shown, next := paging.Cut(p, r.View.Mounts(r.Scope, p.After, p.ReadLimit), func(m *kms.Mount) string {
		return m.Path
	})
	return &kms.ListMountsAnswer{NextMarker: next,
		Mounts: paging.Each(shown, func(m *kms.Mount) kms.MountAnswer { return *answer(r, m) })}, nil
}

func listAll(r *gate.Request, _ *ListAllRequest) (any, error) {
	room := listingBytes
	if err := r.AllowOperation(); kms.CodeOf(err) == kms.CodeAccessDenied {
		room = listingBytesAnybody
	} else if err != nil {
		return nil, err
	}
	limit := min(maxListed, room/entryOverhead)
	all := r.View.Mounts(r.Scope, "", limit+1)
	listing := &Listing{Incomplete: len(all) > limit}
	for _, m := range all[:min(len(all), limit)] {
		if room -= entrySize(m); room < 0 {
			listing.Incomplete = true
			break
		}
		listing.Mounts = append(listing.Mounts, answer(r, m))
	}
	if listing.Incomplete { // Clients' defaults must not depend on how many other mounts there are.
		for _, path := range []string{"kv", "secret", kms.TransitMount} {
			if m, err := r.View.Mount(r.Scope, path); err == nil {
				listing.Mounts = append(listing.Mounts, answer(r, m))
			}
		}
	}
	return listing, nil
}

// entrySize returns an upper bound of the bytes that a mount takes in Vault's listing, which has its path three times.
func entrySize(m *kms.Mount) int {
	size := entryOverhead + 3*quotedSize(m.Path) + quotedSize(m.Description)
	for name, value := range m.Tuning {
		size += quotedSize(name) + quotedSize(value) + len(`"":"",`)
	}
	return size
}

func quotedSize(text string) int {
	plain := strings.Map(func(c rune) rune {
		if c < ' ' || c == '"' || c == '\\' {
			return -1
		}
		return c
	}, text)
	return len(plain) + (len(text)-len(plain))*len(`\u0000`)
}

// Package paging splits listings into pages. A page marker is valid only for the operation, account and region that it
// was issued for.
package paging

import (
	"cmp"
	"crypto/hmac"
	"encoding/base64"
	"iter"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// Page is the part of a listing that a request asks for.
type Page struct {
	After string // position at which the previous page ended; "" for the first page
	// ReadLimit is the number of entries to read. It is the page size plus one. The extra entry reveals whether another
	// page follows.
	ReadLimit int

	request *gate.Request
}

// Of returns the Page for a request's marker and limit. If limit is 0, the page size is defaultLimit.
func Of(r *gate.Request, marker string, limit, defaultLimit int) (Page, error) {
	after, err := parseMarker(r, marker)
	return Page{After: after, ReadLimit: cmp.Or(limit, defaultLimit) + 1, request: r}, err
}

// Cut trims the entries that were read to one page. It returns that page and the marker of the next page. The marker is
// "" after the last page. The position function returns an entry's position in the listing, in the format of
// Page.After.
func Cut[E any](p Page, read []E, position func(E) string) (shown []E, next string) {
	if len(read) < p.ReadLimit {
		return read, ""
	}
	shown = read[:p.ReadLimit-1]
	return shown, Marker(p.request, position(shown[len(shown)-1]))
}

// Names is the response to a listing that has no pages, as Vault's clients expect. The names are produced from one view
// while the door sends them, so a listing of any length takes little memory and has one audit record.
type Names struct{ All iter.Seq[string] }

// FolderRequest is the Vault door's request for ListSecrets. The response is a Names with the entries and subfolders of
// one folder, in ascending order and without the prefix.
type FolderRequest struct {
	Prefix string `is:"noted,SecretPrefix"` // the folder's name, which ends with a slash
	After  string // only names that sort after this one are listed
}

// Each converts every element with describe. It never returns nil, so an empty listing is encoded as [] rather than
// null.
func Each[E, Entry any](all []E, describe func(E) Entry) []Entry {
	entries := make([]Entry, len(all))
	for i, e := range all {
		entries[i] = describe(e)
	}
	return entries
}

// markerMACSize is the length of a marker's MAC. A marker is the URL-safe base64 encoding of the MAC followed by the
// position after which the listing continues. The MAC ties the marker to one operation, account and region.
const markerMACSize = 8

func macOf(r *gate.Request, place string) []byte {
	mac := r.View.IDs().Hash("marker", r.Op.Name, r.Scope.Account, r.Scope.Region, place)
	return mac[:markerMACSize]
}

// Marker returns the marker of the page that starts after the given position in the listing.
func Marker(r *gate.Request, place string) string {
	return base64.RawURLEncoding.EncodeToString(append(macOf(r, place), place...))
}

// parseMarker verifies a marker and returns its position. An empty marker means the start of the listing.
func parseMarker(r *gate.Request, marker string) (string, error) {
	if marker == "" {
		return "", nil
	}
	raw, err := base64.RawURLEncoding.Strict().DecodeString(marker)
	if err != nil || len(raw) < markerMACSize {
		return "", ErrMarker()
	}
	mac, place := raw[:markerMACSize], string(raw[markerMACSize:])
	if !hmac.Equal(mac, macOf(r, place)) {
		return "", ErrMarker()
	}
	return place, nil
}

// ErrMarker returns the error for a marker that this listing did not issue.
func ErrMarker() error {
	return kms.Errorf(kms.CodeInvalidMarker,
		"The marker is invalid. Use the next_marker value from the previous page of the same listing.")
}

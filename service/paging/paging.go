// Package paging cuts listings into pages, whose markers hold for one operation, account and region.
package paging

import (
	"cmp"
	"crypto/hmac"
	"encoding/base64"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// Page is the part of a listing that a request asks for.
type Page struct {
	After string // the place in the listing that the page before ended at; "" for the first page
	Read  int    // entries to read for it: one more than it may have, which tells whether another page follows

	request *gate.Request
}

// Of reads the marker and the limit of a listing. Without a limit a page has the usual number of entries.
func Of(r *gate.Request, marker string, limit, usual int) (Page, error) {
	after, err := after(r, marker)
	return Page{After: after, Read: cmp.Or(limit, usual) + 1, request: r}, err
}

// Cut returns the entries of a page out of those that were read for it, and the marker of the next page, "" when there is none.
// place is where an entry stands in the listing, as After has it.
func Cut[E any](p Page, read []E, place func(E) string) (shown []E, next string) {
	if len(read) < p.Read {
		return read, ""
	}
	shown = read[:p.Read-1]
	return shown, Marker(p.request, place(shown[len(shown)-1]))
}

// Each describes the entries of a listing. Of none it returns an empty list, not nil: so clients are answered [] and not null.
func Each[E, Entry any](all []E, describe func(E) Entry) []Entry {
	entries := make([]Entry, len(all))
	for i, e := range all {
		entries[i] = describe(e)
	}
	return entries
}

// A marker is the place that a listing goes on after, behind 8 bytes of a keyed hash that ties it to the
// operation, account and region it was given to, in URL-safe base64.
const markerMAC = 8

func macOf(r *gate.Request, place string) []byte {
	mac := r.View.IDs().Hash("marker", r.Op.Name, r.Scope.Account, r.Scope.Region, place)
	return mac[:markerMAC]
}

// Marker returns the marker of the page that begins after a place in the listing.
func Marker(r *gate.Request, place string) string {
	return base64.RawURLEncoding.EncodeToString(append(macOf(r, place), place...))
}

// after reads a marker; the empty one is before everything.
func after(r *gate.Request, marker string) (string, error) {
	if marker == "" {
		return "", nil
	}
	raw, err := base64.RawURLEncoding.Strict().DecodeString(marker)
	if err != nil || len(raw) < markerMAC {
		return "", ErrMarker()
	}
	mac, place := raw[:markerMAC], string(raw[markerMAC:])
	if !hmac.Equal(mac, macOf(r, place)) {
		return "", ErrMarker()
	}
	return place, nil
}

// ErrMarker refuses a marker that the listing did not give.
func ErrMarker() error {
	return kms.Errorf(kms.CodeInvalidMarker, "The marker is invalid: it must be the next_marker of the same listing.")
}

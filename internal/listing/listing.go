// Package listing walks through the pages of a listing.
package listing

import (
	"iter"
	"reflect"
)

// Pages yields the responses of call, up to the last page or the first error. Between calls it copies the response's
// field NextMarker to marker, which must point into the request. A page may be empty although more follow.
func Pages[Page any](marker *string, call func() (*Page, error)) iter.Seq2[*Page, error] {
	return func(yield func(*Page, error) bool) {
		for {
			page, err := call()
			if err != nil {
				yield(nil, err)
				return
			}
			next := reflect.ValueOf(page).Elem().FieldByName("NextMarker").Interface().(string)
			if !yield(page, nil) || next == "" {
				return
			}
			*marker = next
		}
	}
}

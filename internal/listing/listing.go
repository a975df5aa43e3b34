// Package listing walks through the pages of a listing.
package listing

import (
	"iter"
)

// Pages yields the responses of call, up to the last page or the first error. Between calls it copies the response's
// marker, which next returns, to marker, which must point into the request. A page may be empty although more follow.
func Pages[Page any](marker *string, next func(*Page) string, call func() (*Page, error)) iter.Seq2[*Page, error] {
	return func(yield func(*Page, error) bool) {
		for {
			page, err := call()
			if err != nil {
				yield(nil, err)
				return
			}
			if !yield(page, nil) || next(page) == "" {
				return
			}
			*marker = next(page)
		}
	}
}

package vault

import (
	"bytes"
	"encoding/json/jsontext"
	"iter"
	"strings"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/keys"
	"github.com/lockstep-kms/lockstep/service/paging"
)

// errUnsupportedListing has status 400, because clients take 404 for an empty folder.
func errUnsupportedListing(kind string) error {
	return kms.Errorf(kms.CodeUnsupported, "%s is not supported: use LIST for the names in each folder", kind)
}

func listKeys(r *request) (*response, error) {
	return r.listing(kms.OpListAliases,
		&keys.TransitListRequest{Mount: r.mount, After: queryValue(r.http, "after")})
}

// listEntries lists a folder. It does not allow a stale read. Clients load their keys from this list, so a name that is
// missing on a lagging node would look like a key that does not exist.
func listEntries(r *request) (*response, error) {
	return r.listing(kms.OpListSecrets, r.folderRequest())
}

func (r *request) folderRequest() *paging.FolderRequest {
	return &paging.FolderRequest{Prefix: strings.TrimSuffix(r.secretName(), "/") + "/",
		After: queryValue(r.http, "after")}
}

// listing returns the response to a listing. Vault's listings have no pages, so it has all names, unless the request
// has OpenBao's parameter limit.
func (r *request) listing(op *kms.Operation, message any) (*response, error) {
	limit := r.listLimit()
	a, err := call[paging.Names](r, op, message)
	if err != nil {
		return nil, err
	}
	return namesResponse(a, limit)
}

func (r *request) listLimit() int {
	text := queryValue(r.http, "limit")
	if strings.HasPrefix(text, "-") { // A negative limit is no limit.
		return 0
	}
	return r.parseNumber("limit", text, 0)
}

func namesResponse(a *paging.Names, limit int) (*response, error) {
	for range a.All {
		return &response{data: object{"keys": []string{}}, names: limited(a.All, limit)}, nil
	}
	return nil, errAbsent
}

// limited returns the first limit names, or all of them if limit is 0.
func limited(names iter.Seq[string], limit int) iter.Seq[string] {
	return func(yield func(string) bool) {
		n := 0
		for name := range names {
			if n++; !yield(name) || n == limit {
				return
			}
		}
	}
}

// withNames yields the parts of a listing's body, which is envelope with the names inserted in its empty list. A part
// is valid only until the next one is yielded.
func withNames(envelope []byte, names iter.Seq[string]) iter.Seq[[]byte] {
	const start = `"keys":[`
	return func(yield func([]byte) bool) {
		head, tail, _ := bytes.Cut(envelope, []byte(start))
		part, separator := append(bytes.Clone(head), start...), ""
		for name := range names {
			part, _ = jsontext.AppendQuote(append(part, separator...), name) // Stored names are valid UTF-8.
			if separator = ","; len(part) >= door.PartSize {
				if !yield(part) {
					return
				}
				part = part[:0]
			}
		}
		yield(append(part, tail...))
	}
}

package secrets

import (
	"iter"
	"strings"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
	"github.com/lockstep-kms/lockstep/service/vaultrules"
)

// listFolder serves the Vault door's listing of one folder.
func listFolder(r *gate.Request, q *paging.FolderRequest) (any, error) {
	r.ReplaceNote("delimiter", "/")
	noteFolder(r, q.Prefix)
	if err := allow(r, r.Op, q.Prefix); err != nil {
		return nil, err
	}
	after, skip := "", len(q.Prefix)
	if q.After != "" {
		after = q.Prefix + q.After
	}
	var names iter.Seq[string]
	var err error
	if vaultrules.Of(r).View.KVVersion1 {
		names, err = r.View.NamesWithValues(r.Scope, q.Prefix, after)
	} else {
		names, err = r.View.LiveNames(r.Scope, q.Prefix, after)
	}
	if err != nil {
		return nil, err
	}
	return &paging.Names{All: func(yield func(string) bool) {
		for name := range names {
			if !yield(name[skip:]) {
				return
			}
		}
	}}, nil
}

// allowPrefix authorizes a listing. A prefix does not get around a Deny on the folder that it is in. That folder needs
// no Allow, so that a policy can be limited to some of its names.
func allowPrefix(r *gate.Request, prefix string) error {
	if folder := prefix[:strings.LastIndexByte(prefix, '/')+1]; folder != "" && folder != prefix {
		err := allow(r, r.Op, folder)
		if err != nil && (r.ExplicitlyDenied() || kms.CodeOf(err) != kms.CodeAccessDenied) {
			return err
		}
	}
	return allow(r, r.Op, prefix)
}

// readNames returns the names for one page of a listing. A folder that the caller may not list takes the place of all
// names in it, which bounds the decisions for a page. Such folders are also in denied.
func readNames(r *gate.Request, prefix string, p paging.Page, folders bool) (names []string, denied map[string]bool,
	err error) {
	everything := &auth.Query{Resource: arnOf(r, prefix), ResourceAccount: r.Scope.Account, Below: true}
	check := folderCheck{r: r, allowed: prefix, prefix: len(prefix)}
	needsCheck := !folders && r.Allow(everything, gate.Facts{}) != nil
	names, denied = []string{}, map[string]bool{}

	for after, skips := p.After, true; skips && len(names) < p.ReadLimit; {
		skips = false
		all, err := r.View.SecretNames(r.Scope, prefix, after, folders)
		if err != nil {
			return nil, nil, err
		}
		for name := range all {
			if needsCheck {
				if after, err = check.deniedFolder(name); err != nil {
					return nil, nil, err
				}
				skips = after != ""
			}
			if skips {
				name, denied[after] = after, true
			}
			names = append(names, name)
			if skips || len(names) == p.ReadLimit {
				break
			}
		}
	}
	return names, denied, nil
}

// folderCheck decides on the folders of a listing's names, which come in order.
type folderCheck struct {
	r       *gate.Request
	prefix  int    // the length of the listing's prefix
	allowed string // the latest folder that may be listed, as may those above it
}

// deniedFolder returns the outermost folder between the prefix and a name that the caller may not list, or "".
func (c *folderCheck) deniedFolder(name string) (string, error) {
	for i := c.prefix; i < len(name); i++ {
		folder := name[:i+1]
		if name[i] != '/' || strings.HasPrefix(c.allowed, folder) {
			continue
		}

		hasWork, err := c.r.NextItem()
		if err != nil {
			return "", err
		}
		if !hasWork {
			return "", gate.ErrPolicyTooExpensive()
		}

		err = allow(c.r, c.r.Op, folder)
		if kms.CodeOf(err) == kms.CodeAccessDenied {
			return folder, nil
		}
		if err != nil {
			return "", err
		}
		c.allowed = folder
	}
	return "", nil
}

package migratecmd

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/migratecmd/vaultdraft"
)

// vaultMaxNames ends a listing that never would.
const vaultMaxNames = 10_000_000

// listPage returns the names that follow after. The limit 0 asks for as many as the token's policies allow. A policy
// can require a limit, so one is always sent. Vault, and many paths of OpenBao, ignore both parameters.
func (s *vaultServer) listPage(ctx context.Context, folder, after string, limit int) ([]string, error) {
	query := url.Values{"list": {"true"}, "limit": {strconv.Itoa(limit)}}
	if after != "" {
		query.Set("after", after)
	} else {
		plain, _ := url.PathUnescape(folder) // The callers have escaped it.
		s.listed = append(s.listed, path.Join(s.mount, plain)+"/")
	}

	var data struct{ Keys []string }
	err := s.get(ctx, folder+"?"+query.Encode(), &data)
	if e, ok := errors.AsType[*vaultError](err); ok && e.isAbsence { // Vault answers 404 for an empty page.
		return nil, nil
	}
	return data.Keys, err
}

// listNames returns all names in a folder. A page does not say whether OpenBao's pagination_limit has cut it short.
func (s *vaultServer) listNames(ctx context.Context, folder string) ([]string, error) {
	var names []string
	seen := map[string]bool{}
	var first, last string // of the previous page
	for len(names) < vaultMaxNames {
		page, err := s.listPage(ctx, folder, last, 0)
		if err != nil {
			return nil, err
		}

		known := len(names)
		for _, name := range page {
			if !seen[name] {
				seen[name] = true
				names = append(names, name)
			}
		}
		// A page that starts over is the whole folder. In a busy Vault, each such page has new names.
		if len(names) == known || slices.Contains(page, first) {
			return names, nil
		}
		first = page[0]
		last = page[len(page)-1]
	}
	return nil, fmt.Errorf("the listing has more than %d names", vaultMaxNames)
}

// listSecretIDs returns the accessors of a role's secret IDs. They cannot be paged, because OpenBao compares "after"
// with hashes that it does not reveal. But it refuses a limit above pagination_limit, which exposes a full page.
func (s *vaultServer) listSecretIDs(ctx context.Context, folder string) ([]string, error) {
	accessors, err := s.listPage(ctx, folder, "", 0)
	if err != nil || len(accessors) == 0 {
		return nil, err
	}

	_, err = s.listPage(ctx, folder, "", len(accessors)+1)
	if vaultStatus(err) == http.StatusForbidden {
		return nil, fmt.Errorf("the token can list only %d of them: raise its pagination_limit", len(accessors))
	}
	return accessors, err
}

// checkListings reports whether a policy of the token may have hidden names from this run. Responses do not show that.
func (r *vaultRun) checkListings(ctx context.Context) {
	if r.server == nil || r.server.listed == nil || ctx.Err() != nil {
		return
	}

	filters, err := r.server.listFilters(ctx)
	for _, filter := range filters {
		r.report.addDifference("Vault may have hidden entries from this run, even readable ones, because %s has %s. "+
			"Use a token without that setting.", filter, vaultdraft.ListFilter)
	}
	if err != nil {
		r.report.addWarning("Not checked: whether a policy of the token hides entries with OpenBao's %s. If one "+
			"does, this report is incomplete. The policies could not be read: %s", vaultdraft.ListFilter,
			cli.OneLine(err))
	}
}

// listFilters describes the rules of the token that may filter a folder that was listed. It goes on after an error.
func (s *vaultServer) listFilters(ctx context.Context) (filters []string, failure error) {
	var token struct {
		Policies  []string
		Inherited []string            `json:"identity_policies"`
		Elsewhere map[string][]string `json:"external_namespace_policies"`
		Namespace string              `json:"namespace_path"`
	}
	err := s.at("auth/token").get(ctx, "lookup-self", &token)
	if err != nil || slices.Contains(token.Policies, "root") {
		return nil, err
	}
	if strings.Trim(token.Namespace, "/") != strings.Trim(s.namespace, "/") {
		return nil, errors.New("the token belongs to another namespace")
	}
	if len(token.Elsewhere) > 0 {
		failure = errors.New("some of them are in another namespace")
	}

	for _, name := range slices.Compact(slices.Sorted(slices.Values(append(token.Policies, token.Inherited...)))) {
		var data struct{ Policy string }
		var paths []string
		err := s.at("sys").get(ctx, "policies/acl/"+escapePath(name), &data)
		if err == nil {
			paths, err = vaultdraft.FilteredPaths(data.Policy, s.listed)
		}
		if err != nil && !isAbsent(err) { // A token may name a policy that does not exist.
			failure = err
		}
		for _, rule := range paths {
			filters = append(filters, fmt.Sprintf("the path %q of the token's policy %s", rule, name))
		}
	}
	return filters, failure
}

package migratecmd

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"
)

func serveVault(t *testing.T, answer func(*http.Request) (status int, data any)) *vaultServer {
	vault := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, data := answer(r)
		w.WriteHeader(status)
		json.NewEncoder(w).Encode(map[string]any{"data": data, "errors": []string{}})
	}))
	t.Cleanup(vault.Close)
	return newVaultClient(t, vault.URL, map[string]string{})
}

// paginated lists the sorted names as OpenBao does under a pagination_limit, with limit as a required parameter.
func paginated(names []string, most int) func(*http.Request) (int, any) {
	return func(r *http.Request) (int, any) {
		if limit, err := strconv.Atoi(r.FormValue("limit")); err != nil || limit > most {
			return http.StatusForbidden, nil
		}
		rest := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name <= r.FormValue("after") })
		if len(rest) == 0 {
			return http.StatusNotFound, nil
		}
		return http.StatusOK, map[string]any{"keys": rest[:min(len(rest), most)]}
	}
}

func TestListingsArePaged(t *testing.T) {
	want := []string{"a", "a b", "a&b=c", "a+b", "a/", "b", "ü/"}
	for most := 1; most <= len(want)+1; most++ {
		got, err := serveVault(t, paginated(want, most)).listNames(t.Context(), "keys")
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("pages of %d: got %q, %v, want %q", most, got, err, want)
		}
	}
}

func TestAListingThatIgnoresAfterEnds(t *testing.T) {
	names := []string{"z", "a"}
	s := serveVault(t, func(*http.Request) (int, any) {
		names = append(names, fmt.Sprint("token", len(names)))
		if len(names) > 4 {
			return http.StatusBadRequest, nil
		}
		return http.StatusOK, map[string]any{"keys": names}
	})
	if got, err := s.listNames(t.Context(), "accessors"); err != nil || len(got) != 4 {
		t.Errorf("got %q, %v, want the four names of the second response", got, err)
	}
}

func TestAFailedPageFailsTheListing(t *testing.T) {
	s := serveVault(t, func(r *http.Request) (int, any) {
		if r.FormValue("after") != "" {
			return http.StatusForbidden, nil
		}
		return http.StatusOK, map[string]any{"keys": []string{"a"}}
	})
	if got, err := s.listNames(t.Context(), "keys"); err == nil {
		t.Errorf("got %q, want an error", got)
	}
}

func TestAFullPageOfSecretIDsIsAnError(t *testing.T) {
	for most, isWhole := range map[int]bool{1: false, 2: false, 3: true} {
		got, err := serveVault(t, paginated([]string{"a", "b"}, most)).listSecretIDs(t.Context(), "secret-id")
		if (err == nil) != isWhole || (len(got) == 2) != isWhole {
			t.Errorf("pages of %d: got %q, %v, want the whole list: %t", most, got, err, isWhole)
		}
	}
}

func TestFilteredListingsAreReported(t *testing.T) {
	filter := func(path string) string {
		return fmt.Sprintf(`path %q { list_scan_response_keys_filter_path = "{{ .path }}{{ .key }}" }`, path)
	}
	policies := map[string]string{"glob": filter("tran*"), "exact": filter("transit/keys"), "plus": filter("+/keys/*"),
		"other": filter("pki/*") + "\n# list_scan_response_keys_filter_path\npath \"transit/*\" {}"}

	for token, want := range map[string]struct{ differences, warnings int }{
		`{"policies": ["root"]}`:                                  {},
		`{"policies": ["other", "missing"]}`:                      {},
		`{"policies": ["glob", "exact"]}`:                         {differences: 2},
		`{"identity_policies": ["plus"]}`:                         {differences: 1},
		`{"policies": ["denied", "glob"]}`:                        {differences: 1, warnings: 1},
		`{"policies": ["other"], "namespace_path": "parent/"}`:    {warnings: 1},
		`{"external_namespace_policies": {"abcde": ["unknown"]}}`: {warnings: 1},
	} {
		r := &vaultRun{server: serveVault(t, func(r *http.Request) (int, any) {
			switch name := strings.TrimPrefix(r.URL.Path, "/v1/sys/policies/acl/"); {
			case strings.HasSuffix(name, "lookup-self"):
				return http.StatusOK, json.RawMessage(token)
			case name == "denied":
				return http.StatusForbidden, nil
			case policies[name] != "":
				return http.StatusOK, map[string]any{"policy": policies[name]}
			}
			return http.StatusNotFound, nil
		})}
		if _, err := r.server.listNames(t.Context(), "keys"); err != nil {
			t.Fatal(err)
		}

		r.checkListings(t.Context())
		if len(r.report.Differences) != want.differences || len(r.report.Warnings) != want.warnings {
			t.Errorf("%s: got %q and %q, want %+v", token, r.report.Differences, r.report.Warnings, want)
		}
	}
}

package service_test

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// emptyExceptions lists the optional lists and maps whose empty value differs from their absence, with its status.
var emptyExceptions = map[string]int{
	// AWS's service models set a minimum length of 1, and Vault refuses an empty batch.
	"awskms GetResources ResourceARNList": 400,
	"vault transit/encrypt/a batch_input": 400,

	// Empty means "clear". So it does for tunedLists.
	"rest UpdateSecret metadata":          200,
	"rest UpdateRole claim_tags":          200,
	"vault kv/metadata/a custom_metadata": 204,

	// Absence would widen the request. So it would for every recipient (an enclave), to plaintext.
	"rest DeleteSecretVersions versions":   200, // to the newest version
	"rest UndeleteSecretVersions versions": 200,
	"rest Rekey recipients":                400, // to key shares in the clear
	"rest UpdateTrustAnchor mappings":      400, // to the logins that the caller meant to end
}

const tunedLists = "audit_non_hmac_request_keys audit_non_hmac_response_keys passthrough_request_headers " +
	"allowed_response_headers allowed_managed_keys delegated_auth_accessors"

// vaultCollections names the optional lists and maps of Vault's routes, which have no request types to walk.
var vaultCollections = []struct{ route, body, lists, maps string }{
	{"transit/encrypt/a", `{"plaintext":""}`, "batch_input", ""},
	{"kv/data/a", `{"data":{"a":"b"}}`, "", "options"},
	{"kv/metadata/a", `{"max_versions":3}`, "", "custom_metadata"},
	{"auth/token/create", `{}`, "policies", "meta"},
	{"auth/approle/role/a/secret-id", `{}`, "cidr_list token_bound_cidrs", "metadata"},
	{"sys/capabilities-self", `{"path":"kv/data/a","paths":["kv/data/a"]}`, "path paths", ""},
	{"sys/mounts/b", `{"type":"kv"}`, "config." + strings.ReplaceAll(tunedLists, " ", " config."), "options config"},
	{"sys/mounts/team/a/tune", `{"description":"d"}`, tunedLists, "options"},
}

// The empty values have a space, as some encoders write them.
const emptyList, emptyMap = "[ ]", "{ }"

// collections maps the dotted path of each list and map of a request to its empty value.
type collections map[string]string

// addFields adds the lists and maps in a REST request of type t. A query parameter's path begins with "?".
func (all collections) addFields(t reflect.Type, at string) {
	switch t.Kind() {
	case reflect.Pointer:
		all.addFields(t.Elem(), at)
	case reflect.Map:
		all[at] = emptyMap
	case reflect.Slice:
		if t.Elem().Kind() != reflect.Uint8 {
			all[at] = emptyList
			all.addFields(t.Elem(), at)
		}
	case reflect.Struct:
		for _, f := range reflect.VisibleFields(t) {
			if name := f.Tag.Get("query"); name != "" {
				all.addFields(f.Type, "?"+name)
			} else if name, _, _ = strings.Cut(f.Tag.Get("json"), ","); name != "" && name != "-" {
				all.addFields(f.Type, strings.TrimPrefix(at+"."+name, "."))
			}
		}
	}
}

// inSources returns the matches of a pattern in the source files of a door.
func inSources(t *testing.T, door, pattern string) (all [][]string) {
	files, _ := filepath.Glob("../api/" + door + "/*.go")
	for _, file := range slices.DeleteFunc(files, func(f string) bool { return strings.HasSuffix(f, "_test.go") }) {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, regexp.MustCompile(pattern).FindAllStringSubmatch(string(source), -1)...)
	}
	if len(all) == 0 {
		t.Fatalf("nothing in api/%s matches %s", door, pattern)
	}
	return all
}

// declared returns the lists and maps in all messages of an AWS door, whose types are not exported. The walk tries each
// with each operation, which refuses those that it does not know.
func declared(t *testing.T, door string, parents ...string) collections {
	all := collections{}
	for _, m := range inSources(t, door, `(?m)^\t+([A-Z]\w*) +(\[\]\w+|map\[|\w+List\b)(?:.*json:"(\w+))?`) {
		name, empty := m[1], emptyList
		if m[3] != "" {
			name = m[3]
		}
		if m[2] == "map[" {
			empty = emptyMap
		}
		for _, parent := range append(parents, "") {
			if m[2] != "[]byte" {
				all[parent+name] = empty
			}
		}
	}
	return all
}

// withField returns a copy of q in which the field at path has the given JSON value, or is absent if that is "".
func withField(q *http.Request, path, value string) *http.Request {
	raw, _ := io.ReadAll(q.Body)
	body := string(raw)
	inForm := func(encoded, name string) string {
		form, _ := url.ParseQuery(encoded)
		maps.DeleteFunc(form, func(k string, _ []string) bool { return strings.HasPrefix(k+".", name+".") })
		if value != "" {
			form.Set(name, "")
		}
		return form.Encode()
	}
	if name, ok := strings.CutPrefix(path, "?"); ok {
		q.URL.RawQuery = inForm(q.URL.RawQuery, name)
	} else if strings.Contains(q.Header.Get("Content-Type"), "form") {
		body = inForm(body, path)
	} else {
		root := map[string]any{}
		_ = json.Unmarshal(raw, &root) // There may be no body.
		at, names := root, strings.Split(path, ".")
		for ; len(names) > 1; names = names[1:] {
			if at[names[0]] == nil {
				at[names[0]] = map[string]any{}
			}
			next := at[names[0]]
			if list, ok := next.([]any); ok {
				next = list[0]
			}
			at = next.(map[string]any)
		}
		if delete(at, names[0]); value != "" {
			at[names[0]] = "THE VALUE"
		}
		raw, _ = json.Marshal(root)
		body = strings.Replace(string(raw), `"THE VALUE"`, value, 1)
	}
	changed := newRequest(q.Method, q.URL.String(), body)
	changed.Header = q.Header
	return changed
}

// outline returns a JSON value without its texts and numbers, which differ between clusters.
func outline(v any) string {
	var parts []string
	switch v := v.(type) {
	case map[string]any:
		for _, name := range slices.Sorted(maps.Keys(v)) {
			if name != "Events" { // The trail grows with each request.
				parts = append(parts, name+outline(v[name]))
			}
		}
	case []any:
		for _, each := range v {
			parts = append(parts, "-"+outline(each))
		}
	default:
		return ""
	}
	return fmt.Sprint(parts)
}

// emptyWalk compares requests that have an empty field with those that lack it.
type emptyWalk struct {
	*testing.T
	compared map[string]int // by door
	unseen   map[string]int // the exceptions that were not reached
}

// compare sends each field empty and absent, with a new cluster after each change. prepare returns the maker of a valid
// request.
func (t *emptyWalk) compare(w way, name string, fields collections, prepare func(*front) func() *http.Request) {
	var f *front
	var valid func() *http.Request
	send := func(path, value string) (doorResult, string) {
		if f == nil {
			f = newFront(t.T)
			valid = prepare(f)
		}
		a := f.ask(t.T, w, withField(valid(), path, value), f.Root)
		if a.status >= 400 {
			return a, fmt.Sprint(a.status)
		}
		var body any
		_ = json.Unmarshal(a.body, &body) // XML is compared by its elements.
		outcome := fmt.Sprint(a.status, outline(body), xmlElement.FindAllString(string(a.body), -1))
		for _, record := range a.records {
			outcome += outline(record["requestParameters"])
		}
		if slices.ContainsFunc(a.records, func(r map[string]any) bool { return r["readOnly"] != true }) {
			if s, err := f.Do(f.Root, kms.OpDescribeSecret, &kms.SecretRequest{Name: "kv/a"}); err == nil {
				outcome += fmt.Sprint(s.(*kms.SecretAnswer).Metadata) // The audit record has no empty metadata.
			}
			f = nil
		}
		return a, outcome
	}
	for path, value := range fields {
		id := w.door + " " + name + " " + path
		empty, got := send(path, value)
		if w.door != "rest" && empty.status == 400 && unknownField.Match(empty.body) {
			continue
		}
		absent, want := send(path, "")
		if absent.status >= 400 {
			if _, given := send("nothing", ""); given == want && path != "key_shares" {
				t.Errorf("%s: the walk has no valid request: %s", id, absent.body)
			}
			continue // The field is required.
		}
		t.compared[w.door]++
		delete(t.unseen, id)
		status, ok := emptyExceptions[id]
		if slices.Contains(strings.Fields(tunedLists), strings.TrimPrefix(path, "config.")) {
			status, ok = 204, true
		} else if path == "recipient" {
			status, ok = max(400, empty.status), true
		}
		if ok && (got == want || empty.status != status) {
			t.Errorf("%s: want status %d and another outcome than %s, got %s %s", id, status, want, got, empty.body)
		} else if !ok && got != want {
			t.Errorf("%s:\nabsent: %s\nempty:  %s %.200s", id, want, got, empty.body)
		}
	}
}

var (
	unknownField = regexp.MustCompile(`unknown member|not supported for this action`)
	xmlElement   = regexp.MustCompile(`<\w+>`)
)

// An empty optional list or map gets the same response and audit record as an absent one, through every door.
func TestEmptyMeansAbsent(t *testing.T) {
	walk := &emptyWalk{t, map[string]int{}, maps.Clone(emptyExceptions)}
	metadata := map[string]string{"to": "clear"}
	try := func(w way, op *kms.Operation, fields collections, adapt func(any) any) {
		walk.compare(w, op.Name, fields, func(f *front) func() *http.Request {
			request := adapt(f.requestOf(t, w, op))
			switch q := request.(type) {
			case *kms.GetResourcesRequest:
				q.TagFilters = []kms.TagFilter{{Key: "k"}}
			case *ceremony.RekeyRequest:
				q.KeyShares = []kms.SensitiveString{f.KeyShare()}
			case *kms.UpdateSecretRequest:
				q.Metadata = metadata
				f.Must(t, f.Root, op, q)
			case *kms.DecryptRequest:
				q.KeyID = "alias/a"
			}
			return func() *http.Request { return w.make(op, request, false) }
		})
	}
	for _, rt := range wire.Routes() {
		if rt.Operation != nil {
			fields := collections{}
			fields.addFields(rt.Request, "")
			try(restWay(rt), rt.Operation, fields, func(q any) any { return requestForRoute(rt, q) })
		}
	}

	query := declared(t, "awsquery")
	aws := map[string]collections{"iam": query, "sts": query, "xks": declared(t, "xks", "requestMetadata."),
		"awskms": declared(t, "awskms")}
	nested := map[*kms.Operation]string{kms.OpCreateGrant: "Constraints.", kms.OpGetResources: "TagFilters."}
	tried := map[[2]any]bool{}
	for _, op := range kms.OperationsWithAction(kms.APIREST | kms.APIAWS) {
		for _, w := range ways(op) {
			fields, own, kind := aws[w.door], collections{}, [2]any{w.door, op.RequestType()}
			if w.door == "awskms" && nested[op] != "" {
				fields = declared(t, w.door, nested[op])
			}
			// Many operations share a request that only names something. One stands for all.
			if own.addFields(op.RequestType(), ""); len(own) > 0 || !tried[kind] {
				try(w, op, fields, func(q any) any { return q })
			}
			tried[kind] = true
		}
	}
	trail := way{door: "awskms", sign: sigv4("cloudtrail", servicetest.FirstRegion)}
	walk.compare(trail, "LookupEvents", aws["awskms"], func(*front) func() *http.Request {
		return func() *http.Request {
			q := jsonWay(kms.OpLookupEvents).make(kms.OpLookupEvents, &kms.Empty{}, false)
			q.Header.Set("X-Amz-Target", "CloudTrail_20131101.LookupEvents")
			return q
		}
	})

	known := collections{}
	for _, row := range vaultCollections {
		fields := collections{}
		for empty, names := range map[string]string{emptyList: row.lists, emptyMap: row.maps} {
			for name := range strings.FieldsSeq(names) {
				fields[name], known[name] = empty, empty
			}
		}
		walk.compare(vaultWay(), row.route, fields, func(f *front) func() *http.Request {
			f.NewSubject(t, f.Root, kms.OpUpdateMount, "alias/a") // It also takes the newest level.
			if strings.Contains(row.route, "approle") {
				f.Must(t, f.Root, kms.OpCreateRole, &kms.CreateRoleRequest{Name: "a", AssumeRolePolicyDocument: `{
					"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"sts:AssumeRoleWithWebIdentity",
					"Principal":{"Federated":"auth/approle"}}}`})
				f.Must(t, f.Root, kms.OpUpdateRole, &kms.UpdateRoleRequest{Name: "a", RoleID: new("role-id")})
			} else {
				f.Must(t, f.Root, kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: "kv/a", Metadata: metadata})
			}
			return func() *http.Request { return newRequest("POST", "http://"+vaultHost+"/v1/"+row.route, row.body) }
		})
	}
	for _, m := range inSources(t, "vault", `\.(?:words|texts)\("(\w+)"`) {
		if known[m[1]] == "" {
			t.Errorf("add Vault's field %s to vaultCollections", m[1])
		}
	}
	t.Log("fields compared:", walk.compared)
	if len(walk.unseen) > 0 || len(walk.compared) != 6 {
		t.Errorf("the walk missed a door, or these exceptions: %v", walk.unseen)
	}
}

// A script that finds no old versions to delete must not hide the newest.
func TestEmptyListSelectsNoVersion(t *testing.T) {
	f := newFront(t)
	f.NewSubject(t, f.Root, kms.OpGetSecret, "alias/a")
	for _, step := range []struct {
		verb     string
		versions []int
		readable bool
	}{{"delete", []int{}, true}, {"delete", nil, false}, {"undelete", []int{}, false}, {"undelete", nil, true}} {
		body, _ := json.Marshal(struct {
			Versions []int `json:"versions,omitzero"`
		}{step.versions})
		q := newRequest("POST", "/v1/secrets/kv%2Fa/"+step.verb+"-versions", string(body))
		a := f.ask(t, way{sign: basic}, q, f.Root)
		_, err := f.Do(f.Root, kms.OpGetSecret, &kms.GetSecretRequest{Name: "kv/a"})
		warning := a.header.Get("Lockstep-Warning")
		if a.status >= 300 || (err == nil) != step.readable || (warning != "") != (step.versions != nil) {
			t.Errorf("%s %s: status %d, warning %q, then reading: %v", step.verb, body, a.status, warning, err)
		}
	}
}

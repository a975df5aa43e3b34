package vault

import (
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/door/costtest"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/service/servicetest"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// unsealedNode is a Node that can serve every request.
type unsealedNode struct{}

func (unsealedNode) Health() wire.HealthAnswer {
	return wire.HealthAnswer{Initialized: true, CanServeCrypto: true}
}
func (unsealedNode) SealStatus() wire.SealStatus { return wire.SealStatus{Initialized: true} }

func TestEveryRouteHasABoundedCost(t *testing.T) {
	w := costtest.New(t)
	d := New(Config{Service: w, Node: unsealedNode{}, Door: w.Door})
	w.Handler = d.Handler()
	sign := func(q *http.Request, _ string, who servicetest.Credentials) {
		q.Header.Set("X-Vault-Token", who.AccessKeyID+"."+who.Secret)
	}
	body, query := bodyFields(t), costtest.NamesInSource(t, `queryValue\([\w.]+, "(\w+)"`, "*.go")
	usual := map[string]any{"{key}": "name", "{mount}": "kv", "{form}": "plaintext", "{hash}": "sha2-256",
		"{bytes}": "32", "{source}": "platform", "{auth}": "jwt"}
	var routes []costtest.Route
	// This path of an enabled mount can be read in two ways, so it takes the longest way through the routing.
	ambiguous := route{"{mount}/a/keys/{key}/config", verbs{write: nil}}
	version1 := route{version1Route.path, verbs{}}
	for verb := range version1Verbs {
		version1.verbs[verb] = nil
	}
	for _, rt := range append(allRoutes(), ambiguous, version1) {
		path := "/v1/" + strings.NewReplacer("?}", "}", "...}", "}").Replace(rt.path)
		var fields []costtest.Field
		for _, name := range regexp.MustCompile(`\{\w+\}`).FindAllString(path, -1) {
			fields = append(fields, costtest.Field{Name: name, Required: true, Usual: usual[name]})
		}
		for _, name := range query {
			fields = append(fields, costtest.Field{Name: "?" + name})
		}
		for _, verb := range slices.Sorted(maps.Keys(rt.verbs)) {
			r := costtest.Route{Name: verb + " " + path, Fields: fields, Request: costtest.JSON(verb, path), Sign: sign}
			if verb == write || verb == patch {
				r.Fields = slices.Concat(fields, body)
			}
			routes = append(routes, r)
		}
	}
	w.Walk(t, routes, 18)
}

// bodyFields returns every field that any handler reads from a body.
func bodyFields(t *testing.T) (all []costtest.Field) {
	usual := map[string]any{"plaintext": "YQ==", "input": "YQ==", "ciphertext": "vault:v1:YQ==",
		"data": map[string]any{}, "versions": []any{1}}
	kinds := map[string]costtest.Kind{"data": costtest.Pairs, "custom_metadata": costtest.Pairs,
		"config": costtest.Pairs, "options": costtest.Pairs,
		"versions": costtest.Texts, "context": costtest.Bytes,
		"associated_data": costtest.Bytes, "plaintext": costtest.Bytes, "input": costtest.Bytes}
	var item []costtest.Field
	const getter = `\b[rf]\.(?:text|flag|number|binary|duration|has|raw|scalar|texts|words)\("(\w+)"`
	for _, name := range costtest.NamesInSource(t, getter, "*.go") {
		if name != "batch_input" {
			all = append(all, costtest.Field{Name: name, Kind: kinds[name], Usual: usual[name],
				Required: usual[name] != nil})
		}
	}
	for _, f := range all {
		if f.Name == "context" || slices.Contains(payloadFields, f.Name) {
			item = append(item, f)
		}
	}
	return append(all, costtest.Field{Name: "batch_input", Kind: costtest.Objects, Members: item,
		Shape: validate.Shape{Max: maxBatch}})
}

package rest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"regexp"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// object is one JSON object of the document. encoding/json writes its keys in sorted order.
type object = map[string]any

// openAPI returns the OpenAPI 3.1 document of the route table. Schemas come from the Go types that
// the door decodes into and encodes from.
func openAPI(version string) []byte {
	g := generator{schemas: object{}, descriptions: descriptions()}
	paths := object{}
	var tags []object
	for _, rt := range wire.Routes() {
		if !slices.ContainsFunc(tags, func(s object) bool { return s["name"] == routeTag(rt) }) {
			tags = append(tags, object{"name": routeTag(rt)})
		}
		at, ok := paths[rt.Path].(object)
		if !ok {
			at = object{}
			paths[rt.Path] = at
		}
		at[strings.ToLower(rt.Method)] = g.operation(rt)
	}
	body, err := json.MarshalIndent(object{
		"openapi": "3.1.0",
		"info": object{"title": "Lockstep", "version": version,
			"description": apiDescription},
		"tags":     tags,
		"paths":    paths,
		"security": []any{object{"accessKey": []string{}}, object{"sessionToken": []string{}}},
		"components": object{
			"schemas": g.schemas,
			"securitySchemes": object{
				"accessKey": object{"type": "http", "scheme": "basic", "description": "Access key id and secret access key."},
				"sessionToken": object{"type": "http", "scheme": "bearer",
					"description": "The session_token that assume-role and assume-role-with-web-identity answer."},
				"metricsToken": object{"type": "http", "scheme": "bearer", "description": "The metrics_token of the node's configuration."},
			},
		},
	}, "", "  ")
	if err != nil {
		// The document holds only strings and maps, so this cannot happen.
		panic("rest: the OpenAPI document does not encode: " + err.Error())
	}
	return body
}

const apiDescription = `The REST API of Lockstep, which every node of a cluster serves.

Names are in snake_case, bytes in standard base64, times as RFC 3339 has them. What stands in a path is percent-encoded, with %2F for a slash. A listing that has
more answers next_marker, which gets the next page as marker.

An access key is the user name and password of Basic authentication, or signs requests with AWS Signature Version 4; the token of a session is a
bearer token. With status 503 nothing was done, and another node may do it. With 504 the change may have been made: send it again with the same Idempotency-Key.`

// tagByCollection maps the first path segment after /v1/ to the OpenAPI tag that groups its operations.
var tagByCollection = map[string]string{"keys": "Keys", "retire-grant": "Keys", "list-retirable-grants": "Keys",
	"get-resources": "Keys", "aliases": "Aliases",
	"custom-key-stores": "Key stores", "secrets": "Secrets", "users": "Users", "access-keys": "Users", "groups": "Groups", "roles": "Roles", "policies": "Policies", "policy": "Policies",
	"oidc-providers": "Identity providers", "trust-anchors": "Identity providers",
	"assume-role": "Sessions", "assume-role-with-web-identity": "Sessions", "get-session-token": "Sessions", "caller-identity": "Sessions"}

func routeTag(rt wire.Route) string {
	switch {
	case rt.Operation == nil:
		return "Node"
	case rt.Operation.Crypto && rt.Operation.Resource != kms.ResourceSecret:
		return "Cryptography"
	}
	collection, _, _ := strings.Cut(strings.TrimPrefix(rt.Path, "/v1/"), "/")
	return cmp.Or(tagByCollection[collection], "Cluster")
}

type generator struct {
	schemas      object            // by Go type name
	descriptions map[string]string // descriptions, keyed by TYPE, TYPE.Field or "code CODE"
}

// describe adds a description and an example to a schema.
func describe(schema object, example any, said ...string) object {
	said = slices.DeleteFunc(said, func(s string) bool { return s == "" })
	if _, has := schema["description"]; !has && len(said) > 0 {
		schema["description"] = strings.Join(said, " ")
	}
	if example != nil {
		schema["examples"] = []any{example}
	}
	return schema
}

// describeLimits returns a sentence that states the length or value limits of a field, or "".
func describeLimits(f *reflect.StructField) string {
	least, most := validate.LimitsOf(f.Tag)
	t := f.Type
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	unit := " entries"
	switch {
	case most == 0, validate.EnumValues(t) != nil:
		return ""
	case t.Kind() == reflect.Int:
		unit = ""
	case t.Kind() == reflect.String:
		unit = " characters"
	case t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		unit = " bytes"
	}
	switch least {
	case most:
		return fmt.Sprintf("%d%s.", most, unit)
	case 0:
		return fmt.Sprintf("At most %d%s.", most, unit)
	}
	return fmt.Sprintf("%d to %d%s.", least, most, unit)
}

// describePermissions returns the text that says which permission an operation needs, and when its response is sent.
func describePermissions(op *kms.Operation) string {
	said := "Needs the right to `" + op.Action + "`."
	if op == kms.OpGetCallerIdentity || op.Open {
		said = "Needs no right."
	}
	if op.Foreign {
		said += " Takes keys of other accounts, by their ARN."
	}
	if op.Revokes {
		said += " It is answered when every node honours the change, after 2 s at most unless `wait` says otherwise."
	}
	return said
}

// codes lists the error codes with their statuses.
func (g *generator) codes() string {
	var lines []string
	for _, code := range kms.Codes() {
		lines = append(lines, fmt.Sprintf("- %d `%s`: %s", door.Status(code), code,
			g.descriptions["code "+string(code)]))
	}
	slices.Sort(lines)
	return "With the status of each:\n\n" + strings.Join(lines, "\n")
}

var pathVariable = regexp.MustCompile(`\{(\w+)\}`)

func (g *generator) operation(rt wire.Route) object {
	id := rt.Name
	if rt.Operation == kms.OpDecrypt && strings.Contains(rt.Path, "{key}") {
		id += "WithKey" // Operation ids must be unique.
	}
	op := object{"operationId": id, "summary": rt.Summary, "tags": []string{routeTag(rt)}}
	if rt.Operation != nil {
		op["description"] = describePermissions(rt.Operation)
	}
	if params := g.parameters(rt); len(params) > 0 {
		op["parameters"] = params
	}
	if rt.Request != nil && rt.Method != http.MethodGet && rt.Method != http.MethodDelete && hasBody(rt.Request) {
		body := g.ref(rt.Request)
		_, needed := g.schemas[rt.Request.Name()].(object)["required"]
		op["requestBody"] = object{"required": needed, "content": jsonContent(body)}
	}
	headers := object{wire.HeaderRequestID: object{"schema": object{"type": "string"},
		"description": fieldDocs["request_id"].description}}
	if !rt.Text {
		headers[wire.HeaderIndex] = object{"schema": object{"type": "string"}, "description": "EPOCH.INDEX of the state that the answer saw."}
	}
	success := object{"description": "Done.", "headers": headers}
	switch {
	case rt.Stream:
		success["content"] = object{"application/octet-stream": object{"schema": object{"type": "string", "format": "binary"}}}
	case rt.Answer != nil:
		success["content"] = jsonContent(g.ref(rt.Answer))
	case rt.Text:
		success["content"] = object{"text/plain": object{"schema": object{"type": "string"}}}
	}
	responses := object{strconv.Itoa(rt.Status): success,
		"default": object{"description": "Refused or failed.", "content": jsonContent(g.ref(reflect.TypeFor[wire.ErrorBody]()))}}
	if rt.Name == wire.Health {
		for status, means := range map[int]string{http.StatusNotImplemented: "The cluster is not initialized.", http.StatusServiceUnavailable: "The node serves no cryptography now; reason says why."} {
			responses[strconv.Itoa(status)] = object{"description": means, "headers": headers, "content": success["content"]}
		}
	}
	if rt.Operation != nil && rt.Operation.Mutates {
		accepted := object{"description": "Done; some members may still honour the old state (wait=all with timeout)."}
		accepted["content"] = jsonContent(object{"allOf": []any{g.ref(rt.Answer), object{"type": "object", "required": []string{"awaiting"}, "properties": object{
			"awaiting": describe(object{"type": "array", "items": object{"type": "string"}}, nil,
				fieldDocs["awaiting"].description)}}}})
		responses["202"] = accepted
	}
	op["responses"] = responses
	switch {
	case rt.Name == wire.Metrics:
		op["security"] = []any{object{}, object{"metricsToken": []string{}}}
	case rt.Open:
		op["security"] = []any{}
	}
	return op
}

func (g *generator) parameters(rt wire.Route) (params []any) {
	add := func(name, in, description string, required bool, schema object) {
		params = append(params, object{"name": name, "in": in, "required": required, "description": description, "schema": schema})
	}
	for _, m := range pathVariable.FindAllStringSubmatch(rt.Path, -1) {
		add(m[1], "path", pathHelp[m[1]+rt.NamePrefix], true, object{"type": "string"})
	}
	if rt.Request != nil {
		for i := range rt.Request.NumField() {
			f := rt.Request.Field(i)
			if name := f.Tag.Get("query"); name != "" {
				add(name, "query", strings.TrimSpace(queryHelp[name]+" "+describeLimits(&f)),
					strings.HasPrefix(f.Tag.Get("is"), "required"), g.fieldSchema(&f))
				if f.Type.Kind() == reflect.Slice { // A list is sent as name=a,b, not as name=a&name=b.
					p := params[len(params)-1].(object)
					p["style"], p["explode"] = "form", false
				}
			}
		}
	}
	op := rt.Operation
	if op == nil {
		return params
	}
	add(wire.HeaderRegion, "header", "The region; default is the first one served.", false, object{"type": "string"})
	if !rt.Open {
		add(wire.HeaderAccount, "header", "The account that a client certificate logs in to; default is the operator account. Other identities have one.", false, object{"type": "string"})
	}
	add(wire.HeaderMinIndex, "header", "EPOCH.INDEX that the node must have seen; it waits up to 2 s.", false, object{"type": "string"})
	switch {
	case op.Mutates:
		add(wire.HeaderIdempotencyKey, "header", "Makes a repeated write one write, for 10 minutes.", false, object{"type": "string", "maxLength": maxIdempotencyKey})
		add("wait", "query", "all: answer when every member honours the change; none: do not wait.", false,
			g.enumRef("Wait", []string{"all", "none"}))
		add("timeout", "query", "With wait=all: answer 202 with the members still awaited after this long.", false, object{"type": "string"})
	case !op.Crypto:
		add("stale", "query", "true: answer from this node's state without asking the leader, while the node has its lease.", false, object{"type": "boolean"})
	}
	return params
}

var pathHelp = map[string]string{
	"key":        "A key id, key ARN, alias/NAME or alias ARN, percent-encoded.",
	"namealias/": "The alias, as NAME or alias/NAME, percent-encoded.",
	"name":       "A name.",
	"account":    "A 12-digit account id.",
	"id":         "An access key id.",
	"policy":     "The ARN of a managed policy, percent-encoded.",
	"store":      "A key store's id.",
	"secret":     "A secret's name, MOUNT/PATH, percent-encoded.",
	"provider":   "An ARN, a trust anchor's name or an issuer's URL without \"https://\", percent-encoded.",
}

var queryHelp = map[string]string{
	"limit":   "The most entries of a page.",
	"marker":  "The next_marker of the page before.",
	"key_id":  "Only what belongs to this key.",
	"attempt": "The id that the answer to a share gave.",

	"grant_tokens":         "Grant tokens, separated by commas.",
	"grant_id":             "Only the grant of this id.",
	"grantee_principal":    "Only grants to this principal's ARN.",
	"retiring_principal":   "The ARN of the principal that may retire them.",
	"policy_name":          "The name of the inline policy.",
	"version_id":           "The version, such as v1; default is the default version.",
	"include_key_material": "ROTATIONS_ONLY (default) or ALL_KEY_MATERIAL: first and imported material too.",

	"start_time": "RFC 3339: only records whose eventTime is not before.",
	"end_time":   "RFC 3339: only records whose eventTime is not after.",
	"principal":  "Only calls of this caller: its ARN, principal id or access key id, or the ARN of its session's role.",
	"key":        "Only records that have this key among their resources: a key id, key ARN, alias/NAME or alias ARN.",
	"event":      "Only records of this eventName.",
	"source":     "Only records of this sourceIPAddress.",
	"error":      "Only records of this errorCode.",
	"request_id": "Only records of this requestID.",
	"event_id":   "Only the record of this eventID.",
	"account":    "Only records of callers or resources of this account.",
	"read_only":  "true or false: only records of this readOnly.",

	"delimiter": "A slash: a folder below the prefix is listed in place of the names in it.",

	"custom_key_store_id":   "Only the key store of this id.",
	"custom_key_store_name": "Only the key store of this name.",
}

func jsonContent(schema object) object {
	return object{"application/json": object{"schema": schema}}
}

// ref returns a reference to the schema of a struct type.
func (g *generator) ref(t reflect.Type) object {
	if _, ok := g.schemas[t.Name()]; !ok {
		g.schemas[t.Name()] = object{} // The placeholder stops infinite recursion.
		g.schemas[t.Name()] = g.structSchema(t)
	}
	return object{"$ref": "#/components/schemas/" + t.Name()}
}

func (g *generator) structSchema(t reflect.Type) object {
	properties := object{}
	var required []string
	g.fields(t, properties, &required)
	s := describe(object{"type": "object", "properties": properties}, nil, g.descriptions[t.Name()])
	if len(required) > 0 {
		sort.Strings(required)
		s["required"] = required
	}
	return s
}

func (g *generator) fields(t reflect.Type, properties object, required *[]string) {
	for i := range t.NumField() {
		f := t.Field(i)
		if f.Anonymous {
			g.fields(f.Type, properties, required)
			continue
		}
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		if name == "-" {
			continue
		}
		m, own := fieldDocs[t.Name()+"."+name]
		if !own {
			m = fieldDocs[name]
		}
		said := []string{cmp.Or(g.descriptions[t.Name()+"."+f.Name], m.description), describeLimits(&f)}
		if f.Type == reflect.TypeFor[kms.Code]() {
			said = append(said, g.codes())
		}
		if strings.Join(said, "") == "" {
			said = append(said, "The "+strings.ReplaceAll(name, "_", " ")+".")
		}
		schema := g.fieldSchema(&f)
		if !exampleFits(f.Type, m.example) {
			m.example = nil
		}
		properties[name] = describe(schema, m.example, said...)
		if !strings.Contains(options, "omitempty") && !strings.Contains(options, "omitzero") {
			*required = append(*required, name)
		}
	}
}

// fieldSchema returns the schema of a message field. The field's tag may allow fewer values than its type.
func (g *generator) fieldSchema(f *reflect.StructField) object {
	if shape, words := validate.TagEnumValues(f.Tag); words != nil && f.Type.Kind() == reflect.String {
		return g.enumRef(shape, words)
	}
	return g.schema(f.Type)
}

// enumRef registers the schema of an enumeration and returns a reference to it.
func (g *generator) enumRef(name string, words []string) object {
	g.schemas[name] = describe(object{"type": "string", "enum": words}, nil,
		cmp.Or(g.descriptions[name], fieldDocs[name].description))
	return object{"$ref": "#/components/schemas/" + name}
}

// exampleFits reports whether example is a valid value of type t. Fields with the same name can have different types.
func exampleFits(t reflect.Type, example any) bool {
	if example == nil {
		return true
	}
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	e := reflect.TypeOf(example)
	switch {
	case t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		return e.Kind() == reflect.String
	case t.Kind() != e.Kind():
		return false
	case t.Kind() == reflect.Slice, t.Kind() == reflect.Map:
		return t.Elem().Kind() == e.Elem().Kind()
	}
	words := validate.EnumValues(t)
	return words == nil || slices.Contains(words, fmt.Sprint(example))
}

func hasBody(t reflect.Type) bool {
	for i := range t.NumField() {
		if name, _, _ := strings.Cut(t.Field(i).Tag.Get("json"), ","); name != "-" {
			return true
		}
	}
	return false
}

func (g *generator) schema(t reflect.Type) object {
	if words := validate.EnumValues(t); words != nil {
		return g.enumRef(t.Name(), words)
	}
	switch {
	case t == reflect.TypeFor[kms.PolicyDocument]():
		return object{"oneOf": []any{object{"type": "string"}, object{"type": "object"}},
			"description": "A policy document: its text, or the document itself."}
	case t == reflect.TypeFor[json.RawMessage]():
		return object{"type": "object", "description": "A CloudTrail event."}
	case t == reflect.TypeFor[time.Time]():
		return object{"type": "string", "format": "date-time"}
	case t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		// Code generators know "format" from OpenAPI 3.0, and "contentEncoding" is the keyword of 3.1.
		return object{"type": "string", "format": "byte", "contentEncoding": "base64"}
	}
	switch t.Kind() {
	case reflect.Pointer:
		return g.schema(t.Elem())
	case reflect.String:
		return object{"type": "string"}
	case reflect.Bool:
		return object{"type": "boolean"}
	case reflect.Float64:
		return object{"type": "number"}
	case reflect.Slice:
		return object{"type": "array", "items": g.schema(t.Elem())}
	case reflect.Map:
		if t.Elem().Kind() == reflect.Interface {
			return object{"type": "object"}
		}
		return object{"type": "object", "additionalProperties": g.schema(t.Elem())}
	case reflect.Struct:
		return g.ref(t)
	case reflect.Int64, reflect.Uint64:
		return object{"type": "integer", "format": "int64"}
	default:
		return object{"type": "integer"}
	}
}

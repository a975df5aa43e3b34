package rest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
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

// object is a JSON object in the OpenAPI document. encoding/json writes its keys in sorted order.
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
				"accessKey": object{"type": "http", "scheme": "basic",
					"description": "The user name is an access key ID, and the password is its secret access key."},
				"sessionToken": object{"type": "http", "scheme": "bearer",
					"description": "The session_token that was returned when the session was created."},
				"metricsToken": object{"type": "http", "scheme": "bearer",
					"description": "The metrics_token from the node's configuration."},
			},
		},
	}, "", "  ")
	if err != nil {
		// The document holds only strings and maps, so this cannot happen.
		panic("rest: the OpenAPI document does not encode: " + err.Error())
	}
	return body
}

const apiDescription = `This is the REST API of Lockstep. Every node of a cluster serves it.

Field names are in snake_case, bytes are in standard base64, and times are in RFC 3339 format. Path variables are
percent-encoded, with %2F for a slash. If a listing has more pages, its response includes next_marker. Send that value
as marker to get the next page.

To authenticate with an access key, send its id and secret as the user name and password of Basic authentication, or
sign the request with AWS Signature Version 4. To authenticate with a session, send its token as a bearer token.

After status 503, you can retry on another node. Nothing was done, unless the code is audit_blocked and the message says
otherwise. After status 504, the change may have been made. Send it again with the same Idempotency-Key.`

// tagByCollection maps the first path segment after /v1/ to the OpenAPI tag that groups its operations.
var tagByCollection = map[string]string{"keys": "Keys", "retire-grant": "Keys", "list-retirable-grants": "Keys",
	"get-resources": "Keys", "aliases": "Aliases", "mounts": "Mounts", "kmip": "KMIP",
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

// describe sets the example of a schema, and prepends the given sentences to the schema's description.
func describe(schema object, example any, said ...string) object {
	existing, _ := schema["description"].(string)
	said = slices.DeleteFunc(append(said, existing), func(s string) bool { return s == "" })
	if len(said) > 0 {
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
	subject, unit := "The value has", " entries"
	switch {
	case most == 0, validate.EnumValues(t) != nil:
		return ""
	case t.Kind() == reflect.Int:
		subject, unit = "The value is", ""
	case t.Kind() == reflect.String:
		unit = " characters"
	case t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		unit = " bytes"
	}
	switch least {
	case most:
		return fmt.Sprintf("%s %d%s.", subject, most, unit)
	case 0:
		return fmt.Sprintf("%s at most %d%s.", subject, most, unit)
	}
	return fmt.Sprintf("%s %d to %d%s.", subject, least, most, unit)
}

// describePermissions returns the text that says which permission an operation needs, and when its response is sent.
func describePermissions(op *kms.Operation) string {
	said := "Requires the permission `" + op.Action + "`."
	if op == kms.OpGetCallerIdentity || op.Open {
		said = "Requires no permission."
	}
	if op.Foreign {
		said += " Accepts a key of another account if it is named by its ARN."
	}
	if waitsByDefault(op) {
		said += " By default, the response waits up to 2 seconds for every node to see the change. See `wait`. If a " +
			"site is unreachable and may still be serving requests, the response has `awaiting_sites`, a list of " +
			"AwaitedSite."
	}
	if _, ok := op.NewRequest().(*kms.SecretVersionsRequest); ok {
		said += " Versions that do not exist are skipped, and the response lists them in `skipped_versions`."
	}
	return said
}

// codes returns a Markdown list of the error codes with their HTTP statuses.
func (g *generator) codes() string {
	var lines []string
	for _, code := range kms.Codes() {
		lines = append(lines, fmt.Sprintf("- %d `%s`: %s", door.Status(code), code,
			g.descriptions["code "+string(code)]))
	}
	slices.Sort(lines)
	return "These are the codes, each with its HTTP status:\n\n" + strings.Join(lines, "\n")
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
	headers := responseHeaders(wire.HeaderIndex)
	if rt.Text {
		headers = responseHeaders()
	} else if rt.Request == reflect.TypeFor[kms.SecretVersionsRequest]() {
		headers = responseHeaders(wire.HeaderIndex, wire.HeaderWarning)
		g.addMember(rt.Answer, "skipped_versions", reflect.TypeFor[[]int]())
	} else if rt.Request == reflect.TypeFor[kms.RetireKeyVersionsRequest]() {
		headers = responseHeaders(wire.HeaderIndex, wire.HeaderWarning)
	}
	if rt.Operation != nil && waitsByDefault(rt.Operation) {
		maps.Copy(headers, responseHeaders(wire.HeaderUnconfirmed))
	}
	success := object{"description": "The request succeeded.", "headers": headers}
	switch {
	case rt.Stream:
		success["content"] = object{"application/octet-stream": object{"schema": object{"type": "string", "format": "binary"}}}
	case rt.Answer != nil:
		success["content"] = jsonContent(g.ref(rt.Answer))
	case rt.Text:
		success["content"] = object{"text/plain": object{"schema": object{"type": "string"}}}
	}
	responses := object{strconv.Itoa(rt.Status): success,
		"default": object{"description": "The request was refused or failed.",
			"headers": responseHeaders(wire.HeaderIndex, "Retry-After", "WWW-Authenticate", "Allow", "Accept-Encoding"),
			"content": jsonContent(g.ref(reflect.TypeFor[wire.ErrorBody]()))}}
	if rt.Name == wire.Health {
		maps.Copy(headers, responseHeaders("Retry-After")) // One set for all statuses keeps generated type names.
		for status, means := range map[int]string{
			http.StatusNotImplemented:     "The cluster is not initialized.",
			http.StatusServiceUnavailable: "The node cannot serve cryptographic operations. `reason` says why.",
		} {
			responses[strconv.Itoa(status)] = object{"description": means, "headers": headers,
				"content": success["content"]}
		}
	}
	if rt.Operation != nil && rt.Operation.Mutates {
		accepted := object{"description": "The change was made, but the `timeout` of wait=all passed before every " +
			"node had seen it. In a cluster with sites, `awaiting_sites` also lists the sites of those nodes, as " +
			"AwaitedSite describes.", "headers": headers}
		g.addMember(rt.Answer, "awaiting_sites", reflect.TypeFor[[]kms.AwaitedSite]())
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

// headerHelp describes the response headers.
var headerHelp = map[string]string{
	wire.HeaderRequestID: fieldDocs["request_id"].description,
	wire.HeaderIndex:     "The version of the state that served the request, as EPOCH.INDEX.",
	wire.HeaderUnconfirmed: "The nodes that did not confirm the change during the default wait and may still serve " +
		"requests without it, separated by commas.",
	wire.HeaderWarning: "A warning that the request succeeded, but may not have done what was meant.",
	"Retry-After":      "With status 429 or 503, the number of seconds to wait before a retry.",
	"WWW-Authenticate": "With status 401, the authentication scheme to use.",
	"Allow":            "With status 405, the methods that the path accepts.",
	"Accept-Encoding":  "With status 415, `identity`, because request bodies must not be compressed.",
}

// responseHeaders describes the given headers and the request ID, which every response has.
func responseHeaders(names ...string) object {
	all := object{}
	for _, name := range append(names, wire.HeaderRequestID) {
		all[name] = object{"schema": object{"type": "string"}, "description": headerHelp[name]}
	}
	return all
}

// addMember adds an optional member that encode appends to a response. It goes into the response's own schema, even a
// shared one, because a wrapper would rename the types of generated clients.
func (g *generator) addMember(answer reflect.Type, name string, t reflect.Type) {
	g.ref(answer)
	properties := g.schemas[answer.Name()].(object)["properties"].(object)
	properties[name] = describe(g.schema(t), nil, fieldDocs[name].description)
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
				help := cmp.Or(queryHelp[name], g.descriptions[rt.Request.Name()+"."+f.Name])
				add(name, "query", strings.TrimSpace(help+" "+describeLimits(&f)),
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
	add(wire.HeaderRegion, "header", "The region of the request. The default is the cluster's first region.",
		false, object{"type": "string"})
	if !rt.Open {
		add(wire.HeaderAccount, "header", "The account that a client certificate logs in to. The default is the "+
			"operator account. Other credentials already belong to an account.", false, object{"type": "string"})
	}
	add(wire.HeaderMinIndex, "header", "The version of the state, as EPOCH.INDEX, that the node must have reached. "+
		"The node waits up to 2 seconds for it.", false, object{"type": "string"})
	switch {
	case op.Mutates:
		add(wire.HeaderIdempotencyKey, "header", "A unique value that makes retries safe. A change that is repeated "+
			"with the same value is applied once. The cluster remembers the value for up to 10 minutes.", false,
			object{"type": "string", "maxLength": maxIdempotencyKey})
		add("wait", "query", "With `all`, the response waits until every node has seen the change. With `none`, it "+
			"does not wait for other nodes.", false, g.enumRef("Wait", []string{"all", "none"}))
		add("timeout", "query", "The longest time to wait with wait=all, from 1ms to 1h. After that, the response "+
			"has status 202 and lists the nodes that have not seen the change.", false, object{"type": "string"})
	case !op.Crypto:
		add("stale", "query", "If true, the node responds from its own state without asking the leader, as long as "+
			"its lease is valid.", false, object{"type": "boolean"})
	}
	return params
}

// pathHelp describes the path variables, by their name followed by the route's NamePrefix.
var pathHelp = map[string]string{
	"key":        "A key ID, key ARN, alias/NAME or alias ARN, percent-encoded.",
	"namealias/": "The alias, as NAME or alias/NAME, percent-encoded.",
	"name":       "The name of the user, group, role, node, setting or account alias that the path refers to.",
	"request":    "The ID of the approval request.",
	"site":       "The name of the site.",
	"account":    "The 12-digit ID of the account.",
	"id":         "The ID of the access key.",
	"policy":     "The ARN of the managed policy, percent-encoded.",
	"auth":       "The path of the auth mount, between auth/ and /login, percent-encoded.",
	"object":     "The ID of the KMIP object.",
	"store":      "The ID of the key store.",
	"mount":      "The path of the mount, percent-encoded.",
	"secret":     "The name of the secret, as MOUNT/PATH, percent-encoded.",
	"provider":   "An ARN, a trust anchor's name or an issuer's URL without \"https://\", percent-encoded.",
}

// queryHelp describes the query parameters by name. A parameter without an entry is described by its field's comment.
var queryHelp = map[string]string{
	"limit":   fieldDocs["limit"].description,
	"marker":  fieldDocs["marker"].description,
	"attempt": "The `attempt_id` that was returned when a key share was submitted.",

	"grant_tokens":         "Grant tokens, separated by commas.",
	"grant_id":             "Lists only the grant with this ID.",
	"grantee_principal":    "Lists only the grants to the principal with this ARN.",
	"policy_name":          "The name of the inline policy.",
	"version_id":           "The ID of the version, such as v1. If omitted, the default version is returned.",
	"include_key_material": "ROTATIONS_ONLY (default), or ALL_KEY_MATERIAL to include first and imported material.",

	"start_time": "Lists only records whose eventTime is at or after this RFC 3339 time.",
	"end_time":   "Lists only records whose eventTime is at or before this RFC 3339 time.",
	"principal":  "Lists only records of this caller: an ARN, principal ID, access key ID, or a session's role ARN.",
	"event":      "Lists only records with this eventName.",
	"source":     "Lists only records with this sourceIPAddress.",
	"error":      "Lists only records with this errorCode.",
	"request_id": "Lists only records with this requestID.",
	"event_id":   "Lists only the record with this eventID.",
	"account":    "Lists only records whose caller or resource belongs to this account.",
	"read_only":  "Lists only records whose readOnly has this value, true or false.",

	"custom_key_store_id":   "Lists only the key store with this ID.",
	"custom_key_store_name": "Lists only the key store with this name.",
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
			"description": "The value is either the policy's JSON text as a string, or the JSON object itself."}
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

func waitsByDefault(op *kms.Operation) bool { return op.Revokes || op == kms.OpRotateKeyOnDemand }

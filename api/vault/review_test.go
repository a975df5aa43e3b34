package vault

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

var shopARN = st.IAMARN(st.Operator, "user/shop")

// reviewBodies has, by route, bodies that together use every permission that a write can need.
var reviewBodies = map[string][]string{
	"transit/decrypt/{key}":        {`{"ciphertext":"vault:v3:AAAA"}`},
	"transit/rewrap/{key}":         {`{"ciphertext":"vault:v3:AAAA"}`},
	"transit/verify/{key}/{hash?}": {`{"input":"","signature":"vault:v3:AAAA"}`, `{"input":"","hmac":"vault:v3:AAAA"}`},
	"transit/keys/{key}":           {`{"type":"ed25519"}`},
	"transit/keys/{key}/config": {`{"min_decryption_version":3}`, `{"min_decryption_version":1}`,
		`{"auto_rotate_period":"2h"}`, `{"auto_rotate_period":0}`, `{"deletion_allowed":false}`},
	"{mount}/metadata/{path...}": {`{"max_versions":1}`},
	"{mount}/config":             {`{"max_versions":FEWER}`},
}

// reviewCase is a request in whose path NAME stands for a key or a secret of the mount.
type reviewCase struct {
	mount, mountType string
	verb, path       string
	bodies           []string
}

// reviewCases takes the cases from the API's own routes, so that a new route cannot escape access reviews.
func reviewCases() (all []reviewCase) {
	add := func(mount, mountType string, rt route, variables ...string) {
		variables = append(variables, "{key}", "NAME", "{path...}", "NAME", "{rest...}", "hmac-key/NAME")
		_, path, _ := strings.Cut(strings.NewReplacer(variables...).Replace(rt.path), "/")
		for verb := range rt.verbs {
			all = append(all, reviewCase{mount, mountType, verb, mount + "/" + path, reviewBodies[rt.path]})
		}
	}
	for _, rt := range transitRoutes {
		add("transit", "transit", rt, "{form}", "wrapped", "/{hash?}", "", "/{version?}", "")
		add("team/transit", "transit", rt, "{form}", "plaintext", "{hash?}", "sha2-256", "{version?}", "latest")
	}
	for _, rt := range kvRoutes {
		add("kv", "kv-v2", rt)
		add("team/kv", "kv-v2", rt)
	}
	for verb := range version1Verbs {
		all = append(all, reviewCase{"team/old", "kv-v1", verb, "team/old/NAME", nil})
	}
	return append(all,
		reviewCase{"team/kv", "kv-v2", read, "team/data/kv/NAME", nil},
		reviewCase{"team/old", "kv-v1", read, "team/data/old/NAME?version=1", nil},
		reviewCase{"old", "kv-v1", write, "sys/mounts/old/tune", []string{`{"options":{"version":"2"}}`}})
}

// reviewTrial sends the request of a case as a user who may do everything at that path, with that capability.
type reviewTrial struct {
	logins
	reviewCase
	shop     caller
	attempts int

	name, keyARN string // of the latest attempt
}

// prepare creates a key and, in a KV mount, a secret under it. It returns the request's path.
func (r *reviewTrial) prepare() string {
	r.attempts++
	r.name = fmt.Sprint("app", r.attempts)
	key, body := "transit/keys/"+r.name, `{}`
	if r.mountType == "transit" {
		key = r.mount + "/keys/" + r.name
	}
	for _, word := range []string{"/sign/", "/verify/", "/keys/", "/export/"} {
		if strings.Contains(r.path, word) {
			body = `{"type":"ed25519"}`
		}
	}
	r.keyARN = r.send(write, key, body).is(200).text("data.key_arn")

	for range 2 {
		if r.mountType == "transit" {
			r.send(write, key+"/rotate", "").is(200)
		} else {
			r.direct(kms.OpPutSecret, st.PutSecretRequest(r.mount+"/"+r.name, r.keyARN, 0))
		}
	}
	if r.mountType == "transit" {
		r.send(write, key+"/config", `{"min_decryption_version":2,"auto_rotate_period":"1h","deletion_allowed":true}`).
			is(200)
	}
	return strings.ReplaceAll(r.path, "NAME", r.name)
}

func (r *reviewTrial) permit(path string, more ...string) {
	path, _, _ = strings.Cut(path, "?")
	view := policyView(path, capabilityOf(r.verb))
	condition := fmt.Sprintf(`{"StringEquals":{"vault:Path":%q,"vault:Capability":%q},"Bool":{"vault:KVVersion1":%t}}`,
		view.Path, view.Capability, strings.HasPrefix(path, "team/old/"))
	r.direct(kms.OpPutUserPolicy, &kms.PutInlinePolicyRequest{Name: "shop", PolicyName: "p",
		PolicyDocument: st.Policy(append(more, st.Statement("Allow", "*", "*", condition))...)})
}

// isStoppedBy reports whether a Deny on the key and the secret makes any request fail. Element is Action or NotAction.
func (r *reviewTrial) isStoppedBy(element string, actions ...string) bool {
	bodies := r.bodies
	if bodies == nil {
		bodies = []string{`{"data":{"a":"b"},"plaintext":"","input":"","versions":[1]}`}
	}
	return slices.ContainsFunc(bodies, func(body string) bool {
		path := r.prepare()
		r.permit(path, fmt.Sprintf(`{"Effect":"Deny",%q:["%s"],"Resource":[%q,"arn:aws:kv:*:*:secret/*"]}`,
			element, strings.Join(actions, `","`), r.keyARN))

		body = strings.ReplaceAll(body, "FEWER", fmt.Sprint(200-r.attempts))
		reply := r.shop.send(r.verb, path, body)
		return reply.Code == 403 || strings.Contains(reply.Body.String(), "not authorized")
	})
}

// listedActions returns the actions on keys and secrets in the review of the user shop.
func (c caller) listedActions() (actions []string) {
	a := c.direct(kms.OpListAccess, &kms.ListAccessRequest{PrincipalARN: shopARN}).(*kms.ListAccessAnswer)
	for _, row := range a.Resources {
		if slices.Contains([]string{"key", "secret", "folder"}, row.Type) {
			actions = append(actions, row.Actions...)
		}
	}
	return actions
}

// listsShop reports whether the review of a key or of secrets lists the user shop.
func (c caller) listsShop(action, resource string) bool {
	var a any
	if strings.HasPrefix(action, "kms:") {
		a = c.direct(kms.OpWhoCan, &kms.WhoCanRequest{KeyID: resource, Action: action, PrincipalARN: shopARN})
	} else {
		a = c.direct(kms.OpWhoCanAccess,
			&kms.WhoCanAccessRequest{Resource: resource, Action: action, PrincipalARN: shopARN})
	}
	return len(a.(*kms.WhoCanAnswer).Principals) > 0
}

// A review lists an action if and only if a real request at the allowed path needs it.
func TestReviewsAgreeWithEveryRoute(t *testing.T) {
	for _, c := range reviewCases() {
		t.Run(c.verb+" "+c.path, func(t *testing.T) {
			t.Parallel()
			r := &reviewTrial{logins: newLogins(t), reviewCase: c}
			r.send(write, "sys/mounts/"+c.mount, fmt.Sprintf(`{"type":%q}`, c.mountType)).is(204)
			r.shop = r.as(r.user("shop", "", "ListKeys"))
			r.permit(r.prepare())

			listed := r.listedActions()
			if r.isStoppedBy("NotAction", append(listed, "kms:ListKeys")...) {
				t.Errorf("the request needs more than the review lists: %v", listed)
			}

			r.permit(r.prepare())
			for _, action := range listed {
				resource := r.mount + "/" + r.name
				if strings.HasPrefix(action, "kms:") {
					resource = r.keyARN
				} else if c.verb == list {
					resource += "/"
				}
				if !r.listsShop(action, resource) {
					t.Errorf("%s is in the review of the user, but not in that of %s", action, resource)
				}
			}

			for _, action := range listed {
				if !r.isStoppedBy("Action", action) {
					t.Fatalf("the review lists %s, which no request needs", action)
				}
			}
		})
	}
}

func TestReviewsOmitExceptedAndSimilarNames(t *testing.T) {
	l := newLogins(t)
	for _, name := range []string{"app", "app2", "ca"} {
		l.transit("keys/"+name, "").is(200)
		l.send(write, "kv/data/"+name+"/db", anyWrite).is(200)
	}
	shop := l.as(l.onlyIf("shop", `{"StringLike":{"vault:Path":["transit/keys/app2","transit/hmac/*","kv/data/*"]},
		"StringNotLike":{"vault:NumberedPath":["1:transit/2:*/3:ca/4*","1:kv/2:*/3:ca/4:*"]},
		"Bool":{"vault:KVVersion1":"false"}}`))

	for _, name := range []string{"app", "app2", "ca"} {
		for _, c := range []struct{ action, resource, verb, path string }{
			{"kms:DescribeKey", "alias/NAME", read, "transit/keys/NAME"},
			{"kms:GenerateMac", "alias/NAME", write, "transit/hmac/NAME"},
			{"kv:GetSecret", "kv/NAME/db", read, "kv/data/NAME/db"},
			{"kv:GetSecret", "kv/NAME/", read, "kv/data/NAME/db"},
			{"kv:DescribeSecret", "kv/NAME/", read, "kv/metadata/NAME/db"},
		} {
			resource := strings.ReplaceAll(c.resource, "NAME", name)
			status := shop.send(c.verb, strings.ReplaceAll(c.path, "NAME", name), `{"input":""}`).Code
			if listed := l.listsShop(c.action, resource); listed != (status == 200) {
				t.Errorf("%s on %s: listed is %t, but the request gets %d", c.action, resource, listed, status)
			}
		}
	}
}

// A folder whose paths are not enumerated stays conditional.
func TestReviewsKeepFoldersWithManyMounts(t *testing.T) {
	l := newLogins(t)
	for i := range 40 {
		l.send(write, fmt.Sprint("sys/mounts/team/kv", i), `{"type":"kv-v2"}`).is(204)
	}
	shop := l.as(l.onlyIf("shop", `{"StringLike":{"vault:Path":"team/kv9/data/*"}}`))
	shop.send(write, "team/kv9/data/db", anyWrite).is(200)

	for _, resource := range []string{"*", "te*", "team/", "team/k*", "team/kv9/", "team/kv9/db"} {
		if !l.listsShop("kv:PutSecret", resource) {
			t.Errorf("the review of %s omits a writer", resource)
		}
	}
}

func TestListingNamesTheFoldersOfAPathCondition(t *testing.T) {
	l := newLogins(t)
	for i, c := range []struct{ condition, want string }{
		{`"StringLike":{"vault:Path":["kv/data/*","prod/data/a"]}`, "kv/ prod/"},
		{`"StringLike":{"vault:NumberedPath":"1:prod/2:*/3:a/4"}`, "prod/"},
		{`"StringLike":{"vault:Path":["kv/data/*","pr?d/data/a"]}`, "*"},
		{`"StringLike":{"vault:Path":"pro*"}`, "*"},
		{`"StringLike":{"vault:NumberedPath":"*/3:a/4"}`, "*"},
		{`"StringNotLike":{"vault:Path":"kv/*"}`, "*"},
		{`"StringEqualsIgnoreCase":{"vault:Path":"PROD/data/a"}`, "*"},
	} {
		name := fmt.Sprint("writer", i)
		l.as(l.onlyIf(name, "{"+c.condition+"}")).send(write, "prod/data/a", anyWrite).is(200)

		var folders []string
		q := &kms.ListAccessRequest{PrincipalARN: st.IAMARN(st.Operator, "user/"+name)}
		for _, row := range l.direct(kms.OpListAccess, q).(*kms.ListAccessAnswer).Resources {
			if slices.Contains(row.Actions, "kv:PutSecret") {
				folders = append(folders, row.Resource)
			}
		}
		if got := strings.Join(folders, " "); got != c.want {
			t.Errorf("%s: got the folders %q, want %q", c.condition, got, c.want)
		}
	}
}

package review_test

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
	"github.com/lockstep-kms/lockstep/service/vaultrules"
)

// caller is a user, a root or a role session.
type caller struct {
	chain       []string // the ARN of the first identity, and those of the roles that it assumed
	credentials st.Credentials
	token       string
	session     *kms.AssumeRoleRequest
	limited     bool // by a session policy or transitive tags, which a role's "yes" does not cover
}

func (c *caller) arn() string { return c.chain[len(c.chain)-1] }

func (a *account) addCaller(arn string, credentials st.Credentials) {
	a.callers = append(a.callers, &caller{chain: []string{arn}, credentials: credentials})
}

// probe makes random requests for one operation on one resource.
type probe struct {
	op      *kms.Operation
	kind    string
	names   []string // the resource, and then the folders that hold it
	request func() (message any, vaultPath string)
}

// as returns a Caller that sends from a random address, and through the Vault API's rules if there is a path.
func (a *account) as(c *caller, vaultPath string) st.Caller {
	return func(op *kms.Operation, request any) (any, error) {
		call := st.Call(c.credentials, op, request)
		if call.Source = a.word("192.0.2.1 198.51.100.1"); c.token != "" {
			st.Bearer(c.token)(call)
		}
		if vaultPath != "" {
			call.Dialect = &vaultrules.Call{View: vaultrules.PolicyView{Path: vaultPath}}
		}
		result, err := a.Service.Do(a.t.Context(), call)
		if err != nil {
			return nil, err
		}
		return result.Answer, nil
	}
}

func (a *account) addKey(name string) {
	arn := a.root.NewKey(a.t, &kms.CreateKeyRequest{Tags: a.tags()}).ARN
	a.keys = append(a.keys, arn)
	a.root.Must(a.t, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/" + name, TargetKeyID: arn})
	contexts := []map[string]string{nil, {"app": "a"}, {"app": "b"}, {"app": "a", "kv:name": "kv/a/x"}}
	var blobs [][]byte
	for _, context := range contexts {
		blobs = append(blobs, a.Encrypt(a.t, a.Alice, arn, st.Message, context))
	}
	add := func(op *kms.Operation, route string, message func(key string, context int) any) {
		a.probes = append(a.probes, probe{op, "key", []string{arn}, func() (any, string) {
			key, path := a.word(arn+" "+kms.ARN("aws", st.AliceScope, "alias/"+name)), ""
			if key != arn && a.oneIn(2) {
				path = "transit/" + route + "/" + name
			}
			return message(key, a.IntN(len(contexts))), path
		}})
	}
	add(kms.OpDescribeKey, "keys", func(key string, _ int) any { return &kms.DescribeKeyRequest{KeyID: key} })
	add(kms.OpEncrypt, "encrypt", func(key string, i int) any {
		return &kms.EncryptRequest{KeyID: key, Plaintext: []byte(st.Message), EncryptionContext: contexts[i]}
	})
	add(kms.OpDecrypt, "decrypt", func(key string, i int) any {
		return &kms.DecryptRequest{KeyID: key, CiphertextBlob: slices.Clone(blobs[i]), EncryptionContext: contexts[i]}
	})
}

func (a *account) addSecret(name string) {
	key := []string{"", "", a.keys[0], a.keys[1]}[a.IntN(4)]
	a.root.Must(a.t, kms.OpPutSecret, st.PutSecretRequest(name, key, 0))
	a.written = append(a.written, "secret "+name+" "+key)
	mount, rest, _ := strings.Cut(name, "/")
	names := slices.Compact([]string{name, name[:strings.LastIndexByte(name, '/')+1], mount + "/"})
	path := func() string { return []string{"", mount + "/data/" + rest}[a.IntN(2)] }
	a.probes = append(a.probes,
		probe{kms.OpGetSecret, "secret", names, func() (any, string) {
			return &kms.GetSecretRequest{Name: name},
				path()
		}},
		probe{kms.OpPutSecret, "secret", names, func() (any, string) {
			return st.PutSecretRequest(name, "", 1),
				path()
		}})
}

func (a *account) addScope(scope string) {
	name := "client-" + scope
	client := a.NewKMIPClient(a.t, a.Alice, name, scope)
	object := a.As(client).Register(a.t, "object")
	a.PutPolicy(a.t, "user/", name, a.policy(name, a.identityElements))
	for _, user := range a.root.Must(a.t, kms.OpListUsers, &kms.ListRequest{}).(*kms.ListUsersAnswer).Users {
		if strings.HasSuffix(user.ARN, name) {
			a.addCaller(user.ARN, client)
		}
	}
	add := func(op *kms.Operation, message any) {
		a.probes = append(a.probes, probe{op, "kmip-scope", []string{scope}, func() (any,
			string) {
			return message, ""
		}})
	}
	add(kms.OpGetObject, &kms.ObjectRequest{ObjectID: object})
	add(kms.OpListObjects, &kms.ListObjectsRequest{Scope: scope})
}

// assume returns a session with a random name, or nil. Unless it is plain, it may have tags and a session policy.
func (a *account) assume(c *caller, role string, plain bool) *caller {
	q := &kms.AssumeRoleRequest{RoleARN: role, RoleSessionName: a.word("s1 s2")}
	if !plain && !c.limited {
		if q.Tags = a.tags(); q.Tags != nil && a.oneIn(4) {
			q.TransitiveTagKeys = []string{"team"}
		}
		if a.oneIn(6) {
			q.Policy = st.Policy(fmt.Sprintf(`{"Effect":"Allow",%s}`, a.identityElements(false)))
		}
	}
	answer, err := a.as(c, "")(kms.OpAssumeRole, q)
	if err != nil {
		st.Want(a.t, "AssumeRole", err, kms.CodeAccessDenied)
		return nil
	}
	return &caller{chain: append(slices.Clip(c.chain), role), token: string(answer.(*kms.SessionAnswer).SessionToken),
		session: q, limited: c.limited || q.Policy != "" || q.TransitiveTagKeys != nil}
}

// addSessions adds some of the sessions that chains of one to three roles lead to.
func (a *account) addSessions() {
	last := a.callers
	for range 3 {
		var next []*caller
		for _, c := range last {
			for role := range strings.FieldsSeq(prefixed(iamARN("role/"), roleNames)) {
				if c.credentials.KMIP == nil {
					next = append(next, a.assume(c, role, true), a.assume(c, role, false))
				}
			}
		}
		next = slices.DeleteFunc(next, func(c *caller) bool { return c == nil })
		a.Shuffle(len(next), func(i, j int) { next[i], next[j] = next[j], next[i] })
		last = next[:min(len(next), 6)]
		a.callers = append(a.callers, last...)
	}
}

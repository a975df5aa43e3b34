package review_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/secrets"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

// Policies and requests draw on the same few names, so that they often meet. In these lists, the words are the choices.
const (
	userNames   = "a b c d"
	roleNames   = "r0 r1 r2 ops/r3"
	secretNames = "kv/a/x kv/a/y kv/b/x kv/ab own/a/x"
	sessionARN  = "arn:aws:sts::" + st.AliceID + ":assumed-role/"

	keyActions   = "kms:* kms:Encrypt kms:Decrypt kms:*crypt kms:De*"
	trustActions = "sts:AssumeRole sts:AssumeRole sts:* sts:TagSession"
	textOperator = "StringEquals StringEquals StringLike StringLike StringNotEquals StringNotLike StringLikeIfExists " +
		"StringNotEqualsIfExists StringEqualsIgnoreCase ForAnyValue:StringLike ForAllValues:StringLike " +
		"ForAnyValue:StringNotLike ForAllValues:StringNotEquals"
	textValues = "a b a b A * ${aws:username} ${aws:PrincipalTag/team} ${kms:EncryptionContext:app}"
)

var textConditions = [][2]string{
	{"kms:EncryptionContext:app", textValues},
	{"kms:EncryptionContext:kv:name", "kv/a/x kv/a/* kv/* kv/a/? kv/${aws:username}/*"},
	{"kms:EncryptionContextKeys", "app kv:name kv:*"},
	{"kms:EncryptionAlgorithm", "SYMMETRIC_DEFAULT"},
	{"kms:RequestAlias", "alias/k0 alias/k1 alias/k* alias/none"},
	{"kms:ResourceAliases", "alias/k0 alias/k1 alias/k*"},
	{"kms:CallerAccount", st.AliceID + " " + st.BobID},
	{"kv:ViaSecret", "true"},
	{"aws:PrincipalAccount", st.AliceID + " " + st.BobID},
	{"aws:PrincipalTag/team", "a b"},
	{"aws:PrincipalTag/team", textValues},
	{"aws:ResourceTag/team", textValues},
	{"aws:RequestTag/team", textValues},
	{"aws:PrincipalArn", iamARN("user/a ") + iamARN("role/r1 ") + iamARN("role/* ") + st.IAMARN(st.BobID, "user/x")},
	{"aws:PrincipalType", "User AssumedRole Account"},
	{"aws:username", "a b x"},
	{"aws:userid", "*:s1 *:s2"},
	{"sts:RoleSessionName", "s1 s2"},
	{"vault:Path", "kv/data/a/* kv/data/b/x kv/* own/data/* transit/* transit/decrypt/k0 transit/*/k2"},
}

// account is a random account.
type account struct {
	*st.World
	*rand.Rand
	t       *testing.T
	root    st.Caller
	keys    []string // ARNs
	callers []*caller
	probes  []probe
	written []string // for the report of a failure
}

func (a *account) oneIn(n int) bool { return a.IntN(n) == 0 }

func (a *account) word(choices string) string {
	words := strings.Fields(choices)
	return words[a.IntN(len(words))]
}

// list returns one or two of the words, in JSON.
func (a *account) list(choices string) string {
	if a.oneIn(3) {
		return fmt.Sprintf("[%q,%q]", a.word(choices), a.word(choices))
	}
	return fmt.Sprintf("%q", a.word(choices))
}

func (a *account) tags() map[string]string {
	if a.oneIn(3) {
		return nil
	}
	return map[string]string{"team": a.word("a b")}
}

func (a *account) condition() string {
	c := textConditions[a.IntN(len(textConditions))]
	text := fmt.Sprintf(`%q:{%q:%s}`, a.word(textOperator), c[0], a.list(c[1]))
	address := fmt.Sprintf(`%q:{"aws:SourceIp":"192.0.2.0/24"}`, a.word("IpAddress NotIpAddress"))
	switch a.IntN(12) {
	case 0:
		return address
	case 1:
		return address + "," + text
	case 2:
		return fmt.Sprintf(`"Null":{%q:%q}`, c[0], a.word("true false"))
	}
	return text
}

// element returns an Action or Resource element, or its negation.
func (a *account) element(name, choices string) string {
	if a.oneIn(10) {
		name = "Not" + name
	}
	return fmt.Sprintf("%q:%s", name, a.list(choices))
}

// policy adds one to five statements to the given ones.
func (a *account) policy(owner string, elements func(deny bool) string, statements ...string) kms.PolicyDocument {
	for range 1 + a.IntN(5) {
		effect := a.word("Allow Allow Allow Allow Deny")
		s := fmt.Sprintf(`{"Effect":%q,%s`, effect, elements(effect == "Deny"))
		if a.oneIn(2) {
			s += `,"Condition":{` + a.condition() + "}"
		}
		statements = append(statements, s+"}")
	}
	a.written = append(a.written, owner+":\n  "+strings.Join(statements, "\n  "))
	return st.Policy(statements...)
}

func prefixed(prefix, words string) string {
	return " " + prefix + strings.ReplaceAll(words, " ", " "+prefix)
}

func (a *account) identityElements(bool) string {
	kinds := [][2]string{
		{keyActions, strings.Join(a.keys, " ") + " arn:aws:kms:*:*:key/*"},
		{"kv:* kv:GetSecret kv:PutSecret", prefixed(secretARN, "kv/* kv/a/* kv/a* kv/a/x */x kv/?/y own/* "+
			"kv/${aws:username}/* kv/${aws:PrincipalTag/team}/* kv/${aws:PrincipalTag/team}/x")},
		{trustActions, prefixed(iamARN("role/"), roleNames+" r* *3")},
		{"kmip:* kmip:Get* kmip:L*", prefixed(strings.TrimSuffix(kms.ObjectARN("aws", st.AliceID, "a", ""), "a/"),
			"a/* b/* a/ a/?* * ${aws:PrincipalTag/team}/*")},
		{"* * kv:* kms:*", "* arn:aws:*:*:*:* arn:aws:*:*:*:*a/*"},
	}
	kind := kinds[a.IntN(len(kinds))]
	return a.element("Action", kind[0]) + "," + a.element("Resource", kind[1]+" *")
}

var grantees = prefixed(iamARN("user/"), userNames) + prefixed(iamARN("role/"), roleNames) +
	prefixed(sessionARN, "r0/s1 r3/s2") + prefixed(st.IAMARN(st.BobID, ""), "root user/x role/y") + " " + st.AliceRoot

func (a *account) principal(mayNegate bool) string {
	if mayNegate && a.oneIn(4) {
		return fmt.Sprintf(`"NotPrincipal":{"AWS":[%q,%q,%q]}`, a.word(st.AliceRoot+" "+st.BobRoot),
			a.word(grantees), a.word(grantees))
	}
	return `"Principal":{"AWS":` + a.list(grantees+" * * "+st.AliceID+" "+st.AliceRoot) + "}"
}

func (a *account) boundary(name string) string {
	if !a.oneIn(4) {
		return ""
	}
	return a.NewPolicy(a.t, name, a.policy("boundary of "+name, a.identityElements))
}

func newAccount(t *testing.T, seed uint64) *account {
	a := &account{t: t, Rand: rand.New(rand.NewPCG(seed, 0))}
	a.World, a.root = newWorld(t)
	for i := range 3 {
		a.addKey(fmt.Sprint("k", i))
	}
	a.root.Must(t, kms.OpCreateAlias,
		&kms.CreateAliasRequest{AliasName: secrets.MountAlias("own"), TargetKeyID: a.keys[1]})
	for name := range strings.FieldsSeq(secretNames) {
		a.addSecret(name)
	}
	a.addScope("a")
	a.addScope("b")
	a.addUsers()
	a.addRoles()
	for _, key := range a.keys {
		a.share(key)
	}
	return a
}

func (a *account) addUsers() {
	for name := range strings.FieldsSeq(userNames) {
		q := &kms.CreateUserRequest{Name: name, Tags: a.tags(), PermissionsBoundary: a.boundary(name)}
		a.root.Must(a.t, kms.OpCreateUser, q)
		a.PutPolicy(a.t, "user/", name, a.policy(fmt.Sprint("user ", name, " ", q.Tags), a.identityElements))
		a.addCaller(iamARN("user/"+name), a.NewAccessKey(a.t, name))
	}
	members := []string{a.word("a b"), a.word("c d")}
	a.NewGroup(a.t, "g", a.policy(fmt.Sprint("group of ", members), a.identityElements), members...)
	a.addCaller(st.AliceRoot, a.Alice)
	a.addCaller(st.BobRoot, a.Bob)
	x, y := a.NewUserOf(a.t, a.Bob, "x", st.AllowAll), st.IAMARN(st.BobID, "role/y")
	a.addCaller(st.IAMARN(st.BobID, "user/x"), x)
	a.Must(a.t, a.Bob, kms.OpCreateRole,
		&kms.CreateRoleRequest{Name: "y", AssumeRolePolicyDocument: st.TrustPolicy(st.BobRoot)})
	a.PutInline(a.t, a.Bob, kms.OpPutRolePolicy, "y", st.AllowAll)
	a.callers = append(a.callers,
		&caller{chain: []string{y}, token: string(a.Assume(a.t, x, &kms.AssumeRoleRequest{RoleARN: y}).SessionToken)})
}

func (a *account) addRoles() {
	for role := range strings.FieldsSeq(roleNames) {
		path, name := "/"+role[:len(role)-2], role[len(role)-2:]
		q := &kms.CreateRoleRequest{Name: name, Path: path, Tags: a.tags(), PermissionsBoundary: a.boundary(name),
			AssumeRolePolicyDocument: st.TrustPolicy(st.AliceID)}
		trust := a.policy("trust of "+name, func(bool) string {
			return a.principal(false) + `,"Action":` + a.list(trustActions)
		})
		a.root.Must(a.t, kms.OpCreateRole, q)
		a.EditRole(a.t, st.AliceID, name, func(i *kms.Identity) { i.Trust = string(trust) }) // It may have faults.
		a.PutPolicy(a.t, "role/", name, a.policy(fmt.Sprint("role ", name, " ", q.Tags), a.identityElements))
	}
}

// share gives a key its grants and its policy. The root can still review the key.
func (a *account) share(key string) {
	for range a.IntN(4) {
		q := &kms.CreateGrantRequest{KeyID: key, GranteePrincipal: a.word(grantees),
			Operations: []kms.GrantOperation{kms.GrantOperation(a.word("Encrypt Decrypt")),
				"DescribeKey"}[:1+a.IntN(2)]}
		pairs := []map[string]string{{"app": "a"}, {"app": "b"}, {"kv:name": "kv/a/x"}}[a.IntN(3)]
		q.Constraints = []*kms.GrantConstraints{nil, {EncryptionContextEquals: pairs},
			{EncryptionContextSubset: pairs}}[a.IntN(3)]
		a.Grant(a.t, q)
		a.written = append(a.written, fmt.Sprint("grant ", key, " ", q.GranteePrincipal, q.Operations, q.Constraints))
	}
	review := kms.OpWhoCan.Action
	a.PutKeyPolicy(a.t, key, a.policy(key, func(deny bool) string {
		action := a.element("Action", keyActions)
		if deny {
			action = a.word(`"Action":"kms:*crypt" "Action":"kms:De*" "NotAction":["kms:Decrypt","` + review + `"]`)
		}
		return a.principal(deny) + "," + action + `,"Resource":"*"`
	}, st.AllowTo(st.AliceRoot, review+" "+a.word("kms:* kms:* kms:GetKeyPolicy"))))
}

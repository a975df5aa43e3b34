package merge

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

func TestEveryKindHasARule(t *testing.T) {
	for _, kind := range fsm.Kinds() {
		if !kind.Clear() && (rules[kind].about == nil) == (catalog.KindOf(kind).Merge.Uncompared == "") {
			t.Errorf("the kind %v needs either a rule, or Merge.Uncompared in catalog/kinds.go", kind)
		}
	}
}

func TestFieldWithoutARuleIsCompared(t *testing.T) {
	type future struct {
		Schema, Date int
		Password     string
	}
	u := &rule{ignored: "Date"}
	u.complete(&future{})
	d := &difference{field: &u.fields[0],
		comparison: &comparison{rule: u, ours: &future{}, theirs: &future{Password: "hunter2"}}}
	if len(u.fields) != 1 || d.same(d.ours, d.theirs) || d.compared() != "field Password differs there" {
		t.Errorf("%+v: %s", u.fields, d.compared())
	}
}

const testAccount = "111111111111"

func randomStatement(r *rand.Rand) string {
	pick := func(all ...string) string { return all[r.IntN(len(all))] }
	s := fmt.Sprintf(`{"Effect":%q,"Principal":{"AWS":[%s]},%q:[%s],"Resource":%q%s}`, pick("Allow", "Allow", "Deny"),
		pick(`"*"`, `"@root"`, `"@user/a"`, `"@user/ab"`, `"@user/a","@user/ab"`),
		pick("Action", "Action", "Action", "NotAction"),
		pick(`"kms:*"`, `"kms:De*"`, `"kms:Decrypt"`, `"kms:encrypt"`, `"kms:Encrypt","kms:Decrypt"`), "*",
		pick("", "", fmt.Sprintf(`,"Condition":{%q:{"aws:username":[%s]}}`, pick("StringEquals", "StringNotEquals"),
			pick(`"a"`, `"ab"`, `"a","ab"`))))
	return strings.ReplaceAll(s, "@", "arn:aws:iam::"+testAccount+":")
}

type username string

func (u username) Lookup(_, _ string) (policy.Values, bool) { return policy.One(string(u)), true }

// allowed returns a bit for each of some requests that a key policy allows.
func allowed(t *testing.T, text string) (bits int) {
	d, err := policy.Parse(policy.KeyPolicy, text)
	if err != nil {
		t.Fatal(err, text)
	}
	own, _ := policy.Parse(policy.IdentityPolicy, strings.Replace(denyAll, "Deny", "Allow", 1))
	for _, user := range []string{"a", "ab", "c"} {
		for _, action := range []string{"kms:Encrypt", "kms:Decrypt", "kms:DescribeKey", "kms:Sign"} {
			for _, identity := range [][]*policy.Document{nil, {own}} {
				q := policy.Query{KeyPolicy: d, Identity: identity, Request: policy.Request{
					Action: action, Resource: "key", Context: username(user), Caller: policy.Caller{Kind: policy.User,
						Account: testAccount, ARN: "arn:aws:iam::" + testAccount + ":user/" + user}}}
				bits <<= 1
				if policy.Evaluate(&q).Effect == policy.Allowed {
					bits++
				}
			}
		}
	}
	return bits
}

func TestNarrowedPolicyAllowsWhatBothAllow(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	repeated := 0
	for range 3000 {
		head := `{"Version":"2012-10-17","Statement":[` + randomStatement(r) + ","
		ours := head + randomStatement(r) + "]}"
		theirs := head + randomStatement(r) + "]}"
		both := allowed(t, ours) & allowed(t, theirs)
		narrowed, revokes := narrow(policy.KeyPolicy, ours, theirs)
		if !revokes && both != allowed(t, ours) {
			t.Fatalf("a revocation is missed:\n%s\n%s", ours, theirs)
		}
		if narrowed == "" {
			continue
		}
		if _, again := narrow(policy.KeyPolicy, narrowed, theirs); again || allowed(t, narrowed) != both {
			t.Fatalf("%s and\n%s give\n%s", ours, theirs, narrowed)
		}
		if both != allowed(t, ours) {
			repeated++
		}
	}
	if repeated < 300 {
		t.Errorf("only %d revocations were repeated", repeated)
	}
}

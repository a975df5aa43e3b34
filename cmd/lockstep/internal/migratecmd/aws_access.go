package migratecmd

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
)

// awsAccess translates the policy and grants of one key, so that they say here what they said at AWS.
type awsAccess struct {
	keyARN, from       string // at AWS: the key and its account
	partition, account string // here
	note               func(format string, args ...any)

	changed bool   // whether anything was translated
	lost    string // a value that cannot be
}

var (
	awsIdentityARN = regexp.MustCompile(`(?s)^arn:[^:]*:(iam|sts)::(\d{12}):(.*)$`)
	awsUniqueID    = regexp.MustCompile(`^(AIDA|AROA)`) // of users and roles, which have new ones here
	awsAccountID   = regexp.MustCompile(`^\d{12}$`)
)

// principal moves an identity of the AWS account to the account here. Any other text stays as it is.
func (t *awsAccess) principal(s string) string {
	account, moved := s, t.account
	if m := awsIdentityARN.FindStringSubmatch(s); m != nil {
		account, moved = m[2], fmt.Sprintf("arn:%s:%s::%s:%s", t.partition, m[1], t.account, m[3])
	}
	if account == t.from {
		return moved
	}
	if awsAccountID.MatchString(account) {
		t.note("account %s is named, which here means this cluster's account with that id", account)
	}
	return s
}

// resource turns what matches the old key's ARN into "*", which in a key policy means the key itself. Otherwise a Deny would stop applying.
func (t *awsAccess) resource(s string) string {
	pattern := strings.NewReplacer(`\*`, ".*", `\?`, ".").Replace(regexp.QuoteMeta(s))
	if matches, _ := regexp.MatchString("^"+pattern+"$", t.keyARN); matches {
		return "*"
	}
	return s
}

// walk translates the value of the member with that name.
func (t *awsAccess) walk(name string, value any) any {
	switch v := value.(type) {
	case map[string]any:
		for member := range v {
			v[member] = t.walk(strings.ToLower(member), v[member])
		}
	case []any:
		for i := range v {
			v[i] = t.walk(name, v[i])
		}
	case json.Number: // an account id may stand without quotes
		if moved := t.walk(name, v.String()); moved != v.String() {
			return moved
		}
	case string:
		switch {
		case name == "resource" || name == "notresource":
			value = t.resource(v)
		case strings.HasPrefix(name, "kms:encryptioncontext") || strings.Contains(name, "tag/"): // users' own data, which moves unchanged
		default:
			value = t.principal(v)
			missed := value == v && t.from != t.account && strings.Contains(v, t.from) && (name == "aws" || strings.HasPrefix(name, "aws:principal"))
			if missed || name == "aws:userid" && awsUniqueID.MatchString(v) {
				t.lost = v
			}
		}
		t.changed = t.changed || value != v
	}
	return value
}

// policy keeps the text as it was written unless something in it has to change.
func (t *awsAccess) policy(text string) (kms.PolicyDocument, error) {
	parsed, err := policy.Parse(policy.KeyPolicy, text)
	if err != nil {
		return "", kms.Errorf(kms.CodeMalformedPolicy, "%v", err)
	}
	for _, w := range policy.Lint(parsed, &policy.Vocabulary{}) {
		t.note("policy statement %d: %s", w.Statement+1, w.Message)
	}
	var document any
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	if err := decoder.Decode(&document); err != nil {
		return "", err
	}
	if t.walk("", document); t.lost != "" { // a Deny that names it would silently stop applying
		return "", kms.Errorf(kms.CodeMalformedPolicy, "its policy names %q, which matches nobody here", t.lost)
	}
	if !t.changed {
		return kms.PolicyDocument(text), nil
	}
	translated, err := json.MarshalIndent(document, "", "  ")
	if len(translated) > awsMaxPolicy {
		translated, err = json.Marshal(document)
	}
	return kms.PolicyDocument(translated), err
}

const awsMaxPolicy = 32 << 10

// grant returns the like of g, or why there is none. It never drops a constraint.
func (t *awsAccess) grant(g awsGrant) (*kms.CreateGrantRequest, error) {
	if !awsIdentityARN.MatchString(g.GranteePrincipal) && !awsAccountID.MatchString(g.GranteePrincipal) {
		return nil, fmt.Errorf("its grantee %s is an AWS service or a deleted identity", cmp.Or(g.GranteeServicePrincipal, g.GranteePrincipal))
	}
	// A grant with a name is made only once, however often it is asked for.
	r := &kms.CreateGrantRequest{Name: cmp.Or(g.Name, g.GrantID), GranteePrincipal: t.grantee(g.GranteePrincipal), Operations: slices.Sorted(slices.Values(g.Operations))}
	if awsIdentityARN.MatchString(g.RetiringPrincipal) || awsAccountID.MatchString(g.RetiringPrincipal) {
		r.RetiringPrincipal = t.grantee(g.RetiringPrincipal)
	}
	if len(g.Constraints) == 0 {
		return r, nil
	}
	var known struct{ EncryptionContextEquals, EncryptionContextSubset map[string]string }
	encoded, _ := json.Marshal(g.Constraints) // it came from JSON
	decoder := json.NewDecoder(strings.NewReader(string(encoded)))
	decoder.DisallowUnknownFields()
	if decoder.Decode(&known) != nil || known.EncryptionContextEquals != nil && len(known.EncryptionContextEquals) == 0 {
		return nil, errors.New("its constraint cannot be enforced here: " + string(encoded))
	}
	if len(known.EncryptionContextEquals)+len(known.EncryptionContextSubset) > 0 {
		r.Constraints = (*kms.GrantConstraints)(&known)
	}
	return r, nil
}

// grantee is principal as an ARN.
func (t *awsAccess) grantee(s string) string {
	if s = t.principal(s); awsAccountID.MatchString(s) {
		return fmt.Sprintf("arn:%s:iam::%s:root", t.partition, s)
	}
	return s
}

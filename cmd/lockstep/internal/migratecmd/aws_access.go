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

// awsAccessTranslator translates the policy and grants of one key, so that they mean the same in this cluster as they
// did at AWS.
type awsAccessTranslator struct {
	keyARN, sourceAccount string // the key's ARN and account at AWS
	partition, account    string // the partition and account in this cluster
	note                  func(format string, args ...any)

	changed             bool   // whether anything was translated
	untranslatableValue string // a value that could not be translated
}

var (
	awsIdentityARN = regexp.MustCompile(`(?s)^arn:[^:]*:(iam|sts)::(\d{12}):(.*)$`)
	// matches unique ids of users and roles, which differ in this cluster
	awsUniqueID  = regexp.MustCompile(`^(AIDA|AROA)`)
	awsAccountID = regexp.MustCompile(`^\d{12}$`)
)

// translatePrincipal maps an identity of the AWS account to the same identity in this cluster's account. It returns any
// other text unchanged.
func (t *awsAccessTranslator) translatePrincipal(s string) string {
	account, moved := s, t.account
	if m := awsIdentityARN.FindStringSubmatch(s); m != nil {
		account, moved = m[2], fmt.Sprintf("arn:%s:%s::%s:%s", t.partition, m[1], t.account, m[3])
	}
	if account == t.sourceAccount {
		return moved
	}
	if awsAccountID.MatchString(account) {
		t.note("the reference to account %s now means the Lockstep account with that ID", account)
	}
	return s
}

// translateResource translates a Resource or NotResource pattern of a key policy. A pattern that matches the key's ARN
// at AWS becomes "*", which in a key policy means the key itself. The copy of the key has a different ARN, so a Deny
// with the original pattern would stop applying.
func (t *awsAccessTranslator) translateResource(s string) string {
	pattern := strings.NewReplacer(`\*`, ".*", `\?`, ".").Replace(regexp.QuoteMeta(s))
	if matches, _ := regexp.MatchString("^"+pattern+"$", t.keyARN); matches {
		return "*"
	}
	return s
}

// translateValue recursively translates the value of the JSON field with the given name.
func (t *awsAccessTranslator) translateValue(name string, value any) any {
	switch v := value.(type) {
	case map[string]any:
		for member := range v {
			v[member] = t.translateValue(strings.ToLower(member), v[member])
		}
	case []any:
		for i := range v {
			v[i] = t.translateValue(name, v[i])
		}
	case json.Number: // An account id may be written without quotes.
		if moved := t.translateValue(name, v.String()); moved != v.String() {
			return moved
		}
	case string:
		switch {
		case name == "resource" || name == "notresource":
			value = t.translateResource(v)
		case strings.HasPrefix(name, "kms:encryptioncontext") || strings.Contains(name, "tag/"):
			// These values are the user's own data, so they are copied unchanged.
		default:
			value = t.translatePrincipal(v)
			missed := value == v && t.sourceAccount != t.account && strings.Contains(v, t.sourceAccount) &&
				(name == "aws" || strings.HasPrefix(name, "aws:principal"))
			if missed || name == "aws:userid" && awsUniqueID.MatchString(v) {
				t.untranslatableValue = v
			}
		}
		t.changed = t.changed || value != v
	}
	return value
}

// translatePolicy translates a key policy. It keeps the original text unless something in it has to change.
func (t *awsAccessTranslator) translatePolicy(text string) (kms.PolicyDocument, error) {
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
	// Refuse a policy that names a principal which could not be translated. A Deny for that principal would silently
	// stop applying.
	if t.translateValue("", document); t.untranslatableValue != "" {
		return "", kms.Errorf(kms.CodeMalformedPolicy, "the key policy refers to %q, which matches no "+
			"identity in Lockstep",
			t.untranslatableValue)
	}
	if !t.changed {
		return kms.PolicyDocument(text), nil
	}
	translated, err := json.MarshalIndent(document, "", "  ")
	if len(translated) > awsMaxPolicyBytes {
		translated, err = json.Marshal(document)
	}
	return kms.PolicyDocument(translated), err
}

const awsMaxPolicyBytes = 32 << 10

// translateGrant returns the request that recreates g in this cluster, or an error that says why it cannot be
// recreated. It never drops a constraint.
func (t *awsAccessTranslator) translateGrant(g awsGrant) (*kms.CreateGrantRequest, error) {
	if !awsIdentityARN.MatchString(g.GranteePrincipal) && !awsAccountID.MatchString(g.GranteePrincipal) {
		return nil, fmt.Errorf("its grantee %s is an AWS service or a deleted identity", cmp.Or(g.GranteeServicePrincipal, g.GranteePrincipal))
	}
	// Always name the grant. Creating a named grant is idempotent, so a second run of the migration adds no
	// duplicate.
	r := &kms.CreateGrantRequest{Name: cmp.Or(g.Name, g.GrantID),
		GranteePrincipal: t.translateGrantee(g.GranteePrincipal),
		Operations:       slices.Sorted(slices.Values(g.Operations))}
	if awsIdentityARN.MatchString(g.RetiringPrincipal) || awsAccountID.MatchString(g.RetiringPrincipal) {
		r.RetiringPrincipal = t.translateGrantee(g.RetiringPrincipal)
	}
	if len(g.Constraints) == 0 {
		return r, nil
	}
	var known struct{ EncryptionContextEquals, EncryptionContextSubset map[string]string }
	encoded, _ := json.Marshal(g.Constraints) // The constraints were decoded from JSON, so encoding cannot fail.
	decoder := json.NewDecoder(strings.NewReader(string(encoded)))
	decoder.DisallowUnknownFields()
	if decoder.Decode(&known) != nil || known.EncryptionContextEquals != nil && len(known.EncryptionContextEquals) == 0 {
		return nil, errors.New("its constraint cannot be enforced in Lockstep: " + string(encoded))
	}
	if len(known.EncryptionContextEquals)+len(known.EncryptionContextSubset) > 0 {
		r.Constraints = (*kms.GrantConstraints)(&known)
	}
	return r, nil
}

// translateGrantee is like translatePrincipal, but converts a bare account id to an ARN.
func (t *awsAccessTranslator) translateGrantee(s string) string {
	if s = t.translatePrincipal(s); awsAccountID.MatchString(s) {
		return fmt.Sprintf("arn:%s:iam::%s:root", t.partition, s)
	}
	return s
}

package console

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
)

func showKeyPolicy(v *visit) error {
	k, err := describeKey(v)
	if err != nil {
		return err
	}
	v.loadPart("Policy", kms.OpGetKeyPolicy, &kms.KeyRequest{KeyID: k.KeyID})
	if a := partResponse[kms.GetKeyPolicyAnswer](v, "Policy"); a != nil {
		v.Data["Default"] = a.Policy == auth.DefaultKeyPolicy(v.door.Partition, names.SplitARN(k.ARN).AccountID)
	}
	return nil
}

// administration lists the actions that manage a key. None of them uses its secret material.
var administration = []string{"kms:Create*", "kms:Describe*", "kms:Get*", "kms:List*", "kms:Update*", "kms:Enable*",
	"kms:Disable*", "kms:Delete*", "kms:PutKeyPolicy", "kms:TagResource", "kms:UntagResource", "kms:RotateKeyOnDemand",
	"kms:ImportKeyMaterial", "kms:ReplicateKey", "kms:RevokeGrant", "kms:ScheduleKeyDeletion", "kms:CancelKeyDeletion",
	"kms:WhoCan"}

// usesOf returns the operations that use a key of the given kind, and DescribeKey, which many clients call first.
func usesOf(name kms.KeySpec, usage kms.KeyUsage) []kms.GrantOperation {
	spec, _ := name.Spec()
	return slices.DeleteFunc(slices.Clone(kms.GrantOperations), func(o kms.GrantOperation) bool {
		switch op, known := kms.OperationByName(string(o)); {
		case op == kms.OpDescribeKey:
			return false
		case op == kms.OpGetPublicKey:
			return !spec.Asymmetric
		case strings.HasPrefix(string(o), kms.OpGenerateDataKey.Name):
			return name != kms.SymmetricDefault
		case strings.HasPrefix(string(o), kms.OpReEncrypt.Name):
			return usage != kms.EncryptDecrypt
		default:
			return !known || op.Usage == "" || op.Usage != usage
		}
	})
}

// maxNamed limits the administrators of a new key, and its users.
const maxNamed = 50

// namedPrincipals returns the ARNs of the principals that were ticked, and of those that were typed.
func namedPrincipals(v *visit, ticked []string, typed string) (all []string, err error) {
	names := slices.Clone(ticked)
	for name := range strings.FieldsSeq(typed) {
		if name = strings.TrimSuffix(name, ","); name != "" {
			names = append(names, name)
		}
	}
	if len(names) > maxNamed {
		return nil, kms.Errorf(kms.CodeValidation,
			"Enter at most %d principals. For more, use a role or a group policy.",
			maxNamed)
	}
	for _, name := range names {
		arn, err := v.principalARN(name)
		if err != nil {
			return nil, err
		}
		all = append(all, arn)
	}
	return all, nil
}

// newKeyPolicy returns the policy for the administrators and users that the form names, or "" for the default policy if
// it names nobody. Two things keep the creator from being locked out. The account's own policies go on counting, as
// under the default policy, and the creator is always one of the administrators.
func newKeyPolicy(v *visit, spec kms.KeySpec, usage kms.KeyUsage) (kms.PolicyDocument, error) {
	admins, err := namedPrincipals(v, v.Fields("admin"), v.Field("admins"))
	if err != nil {
		return "", err
	}
	users, err := namedPrincipals(v, v.Fields("user"), v.Field("users"))
	if err != nil || len(admins)+len(users) == 0 {
		return "", err
	}
	root := v.arn(v.Who.Account, "", "root")
	if v.Who.ARN != root {
		admins = append(admins, v.ownPrincipal())
	}
	var uses []string
	for _, o := range usesOf(spec, usage) {
		uses = append(uses, "kms:"+string(o))
	}
	var statements []string
	allow := func(name string, principals, actions []string) {
		if principals = slices.Compact(slices.Sorted(slices.Values(principals))); len(principals) > 0 {
			statements = append(statements, fmt.Sprintf(statementText, name, jsonList(principals), jsonList(actions)))
		}
	}
	allow("Account", []string{root}, []string{"kms:*"})
	allow("Administrators", admins, administration)
	allow("Users", users, uses)
	return kms.PolicyDocument(fmt.Sprintf(policyText, strings.Join(statements, ", "))), nil
}

// The layout of a new key's policy. With one line for each action, the policy would not fit on a screen.
const (
	policyText = `{
  "Version": "2012-10-17",
  "Statement": [%s]
}`
	statementText = `{
    "Sid": %q,
    "Effect": "Allow",
    "Principal": {"AWS": %s},
    "Action": %s,
    "Resource": "*"
  }`
)

// jsonList formats words as a JSON list, with a line break wherever a line would get long.
func jsonList(words []string) string {
	const width = 60
	var lines []string
	for _, word := range words {
		quoted, _ := json.Marshal(word) // Marshalling a string cannot fail.
		if last := len(lines) - 1; last >= 0 && len(lines[last])+len(quoted) < width {
			lines[last] += ", " + string(quoted)
		} else {
			lines = append(lines, string(quoted))
		}
	}
	return "[" + strings.Join(lines, ",\n      ") + "]"
}

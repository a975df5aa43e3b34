// Package builtin defines the managed policies that every account has. They are not stored: each is derived from the
// operation table, and a test compares it with a list in testdata, so that each added action is a decision.
package builtin

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
)

// Account stands in the ARN of a built-in policy where others have their account, as it does at AWS.
const Account = "aws"

// Policy is a built-in policy.
type Policy struct {
	Name, ID, Description string

	covers func(*kms.Operation) bool // nil for all actions
	also   []string                  // actions that belong to no operation
}

// Policies lists the built-in policies by name.
var Policies = []*Policy{
	{"LockstepAdministrator", "ANPALOCKSTEPADMINIST", "Has all permissions of the account's root user.", nil, nil},
	{"LockstepAuditor", "ANPALOCKSTEPAUDITORS",
		"Reads settings, policies and the audit log. Cannot use keys or read secret values.",
		onlyDescribes, []string{kms.ActionReadAudit}},
	{"LockstepKeyAdministrator", "ANPALOCKSTEPKEYADMIN",
		"Manages keys, with their aliases, policies and grants, and key stores.", managesKeys, nil},
	{"LockstepOperator", "ANPALOCKSTEPOPERATOR", "Manages nodes, backups and upgrades, and reads the audit log.",
		runsCluster, []string{kms.ActionReadAudit}},
}

// onlyDescribes leaves out the reads that hand out a session, a backup or an import token.
func onlyDescribes(o *kms.Operation) bool {
	return !o.Mutates && !o.Crypto && o.Source != kms.OpAssumeRole.Source &&
		o != kms.OpSaveSnapshot && o != kms.OpGetParametersForImport
}

// managesKeys includes looking identities up, which naming them in a grant or a key's policy needs.
func managesKeys(o *kms.Operation) bool {
	lookUps := []*kms.Operation{kms.OpGetResources, kms.OpGetUser, kms.OpGetRole, kms.OpListUsers, kms.OpListRoles,
		kms.OpSimulatePrincipalPolicy}
	return o.Source == kms.OpCreateKey.Source && !o.Used || slices.Contains(lookUps, o)
}

// runsCluster leaves out the operations that decide who has an account, and to which one a login leads. It also leaves
// out accepting open items, with which operators could restore their own permissions.
func runsCluster(o *kms.Operation) bool {
	access := []*kms.Operation{kms.OpCreateAccount, kms.OpDisableAccount, kms.OpPutAuthMount, kms.OpDeleteAuthMount,
		kms.OpAcceptOpenItems}
	isForDoctor := o == kms.OpLookupEvents || o == kms.OpListRoles
	return (o.Resource == kms.ResourceCluster && !slices.Contains(access, o)) || isForDoctor
}

// Named returns the built-in policy with a name in any case, or nil.
func Named(name string) *Policy {
	for _, p := range Policies {
		if strings.EqualFold(p.Name, name) {
			return p
		}
	}
	return nil
}

// WithARN returns the built-in policy with an ARN, or nil.
func WithARN(partition, arn string) *Policy {
	if p := Named(arn[strings.LastIndexByte(arn, '/')+1:]); p != nil && p.ARN(partition) == arn {
		return p
	}
	return nil
}

// ARN returns the policy's ARN.
func (p *Policy) ARN(partition string) string {
	return "arn:" + partition + ":iam::" + Account + ":policy/" + p.Name
}

// Actions returns the sorted actions that the policy allows. An action that several operations share is allowed only if
// the policy covers them all.
func (p *Policy) Actions() []string {
	if p.covers == nil {
		return []string{"*"}
	}
	actions := slices.Clone(p.also)
	withheld := map[string]bool{}
	for _, o := range kms.OperationsWithAction(kms.APIREST | kms.APIAWS) {
		actions = append(actions, o.Action)
		withheld[o.Action] = withheld[o.Action] || !p.covers(o)
	}
	slices.Sort(actions)
	return slices.DeleteFunc(slices.Compact(actions), func(action string) bool { return withheld[action] })
}

// Document returns the policy's text.
func (p *Policy) Document() string {
	statement := map[string]any{"Effect": "Allow", "Action": p.Actions(), "Resource": "*"}
	// Encoding strings cannot fail.
	text, _ := json.MarshalIndent(map[string]any{"Version": "2012-10-17", "Statement": []any{statement}}, "", "  ")
	return string(text)
}

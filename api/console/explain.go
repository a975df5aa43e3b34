package console

import (
	"cmp"
	"strings"
	"sync"

	"github.com/lockstep-kms/lockstep/auth/vocabulary"
	"github.com/lockstep-kms/lockstep/kms"
)

var actions = sync.OnceValue(vocabulary.Actions)

// action returns the policy action that the visitor typed into the form. It expands shorthand such as "decrypt" to
// kms:Decrypt. If the field is empty, it returns the given operation's action.
func (v *visit) action(usual *kms.Operation) string {
	typed := cmp.Or(v.Field("may"), usual.Action)
	for _, action := range actions() {
		if strings.EqualFold(action, typed) || strings.EqualFold(action, "kms:"+typed) {
			return action
		}
	}
	return typed
}

// principal returns the ARN of the principal that the visitor typed: root, user/NAME, role/NAME, or a bare name, which
// is looked up first as a user and then as a role.
func (v *visit) principal(typed string) string {
	if typed == "root" || strings.ContainsAny(typed, ":/") {
		return v.arn(v.Who.Account, "", typed)
	}
	if a, err := call[kms.UserAnswer](v, kms.OpGetUser, &kms.IdentityRequest{Name: typed}); err == nil {
		return a.User.ARN
	}
	if a, err := call[kms.RoleAnswer](v, kms.OpGetRole, &kms.IdentityRequest{Name: typed}); err == nil {
		return a.Role.ARN
	}
	return v.arn(v.Who.Account, "user/", typed)
}

// simulatePolicy runs the policy simulation for the form that asks whether a principal may perform an action.
func simulatePolicy(v *visit) {
	if v.Field("who") == "" {
		return
	}
	given, err := parsePairs(v.Text("context"))
	if err != nil {
		v.Data["Verdict"] = pagePart{Problem: kms.AsError(err)}
		return
	}
	r := &kms.SimulateRequest{PrincipalARN: v.principal(v.Field("who")), Action: v.action(kms.OpDecrypt), Resource: v.Field("with"), Context: map[string][]string{}}
	for name, value := range given {
		r.Context[name] = []string{value}
	}
	v.loadPart("Verdict", kms.OpSimulatePrincipalPolicy, r)
}

// loadWhoCan loads the page part that lists the principals that may perform an action on key. The action comes from the
// form, and defaults to the given operation's action.
func loadWhoCan(v *visit, key string, usual *kms.Operation) {
	v.Data["Action"] = v.action(usual)
	v.loadPart("WhoCan", kms.OpWhoCan, &kms.WhoCanRequest{KeyID: key, Action: v.action(usual),
		Marker: v.Field("marker")})
}

func showCheck(v *visit) error {
	v.Data["Kind"] = "check"
	simulatePolicy(v)
	if _, err := kms.ParseKeyRef(v.Field("with")); err == nil {
		loadWhoCan(v, v.Field("with"), kms.OpDecrypt)
	}
	if len(v.Same) == 0 {
		v.showEquivalent(kms.OpSimulatePrincipalPolicy, &kms.SimulateRequest{PrincipalARN: v.principal("root"),
			Action: kms.OpCreateKey.Action})
	}
	return nil
}

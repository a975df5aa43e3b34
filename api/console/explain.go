package console

import (
	"cmp"
	"strings"
	"sync"

	"github.com/lockstep-kms/lockstep/auth/vocabulary"
	"github.com/lockstep-kms/lockstep/kms"
)

var actions = sync.OnceValue(vocabulary.Actions)

// action is the one that the form asks about. People type "decrypt" for kms:Decrypt.
func (v *visit) action(usual *kms.Operation) string {
	typed := cmp.Or(v.Field("may"), usual.Action)
	for _, action := range actions() {
		if strings.EqualFold(action, typed) || strings.EqualFold(action, "kms:"+typed) {
			return action
		}
	}
	return typed
}

// principal finds the ARN of who was typed: root, user/NAME, role/NAME, or a name that a user has, or else a role.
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

// explain answers the form that asks whether somebody may do something.
func explain(v *visit) {
	if v.Field("who") == "" {
		return
	}
	given, err := pairs(v.Text("context"))
	if err != nil {
		v.Data["Verdict"] = part{Problem: kms.AsError(err)}
		return
	}
	r := &kms.SimulateRequest{PrincipalARN: v.principal(v.Field("who")), Action: v.action(kms.OpDecrypt), Resource: v.Field("with"), Context: map[string][]string{}}
	for name, value := range given {
		r.Context[name] = []string{value}
	}
	v.ask("Verdict", kms.OpSimulatePrincipalPolicy, r)
}

func whoCan(v *visit, key string, usual *kms.Operation) {
	v.Data["Action"] = v.action(usual)
	v.ask("WhoCan", kms.OpWhoCan, &kms.WhoCanRequest{KeyID: key, Action: v.action(usual), Marker: v.Field("marker")})
}

func showCheck(v *visit) error {
	v.Data["Kind"] = "check"
	explain(v)
	if _, err := kms.ParseKeyRef(v.Field("with")); err == nil {
		whoCan(v, v.Field("with"), kms.OpDecrypt)
	}
	if len(v.Same) == 0 {
		v.offer(kms.OpSimulatePrincipalPolicy, &kms.SimulateRequest{PrincipalARN: v.principal("root"), Action: kms.OpCreateKey.Action})
	}
	return nil
}

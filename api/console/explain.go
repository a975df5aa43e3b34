package console

import (
	"cmp"
	"strings"
	"sync"

	"github.com/lockstep-kms/lockstep/api/allow"
	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/auth/vocabulary"
	"github.com/lockstep-kms/lockstep/kms"
)

var actions = sync.OnceValue(vocabulary.Actions)

// action returns the policy action that the visitor typed into the form. It expands shorthand such as "decrypt" to
// kms:Decrypt. If the field is empty, it returns the given operation's action.
func (v *visit) action(usual *kms.Operation) string {
	action, _ := names.Action(cmp.Or(v.Field("may"), usual.Action))
	return action
}

// simulatePolicy runs the policy simulation for the form that asks whether a principal may perform an action.
func simulatePolicy(v *visit) {
	if v.Field("who") == "" {
		return
	}
	r, err := readSimulation(v)
	if err != nil {
		v.Data["Verdict"] = pagePart{Problem: kms.AsError(err)}
		return
	}
	v.loadPart("Verdict", kms.OpSimulatePrincipalPolicy, r)
}

func readSimulation(v *visit) (*kms.SimulateRequest, error) {
	given, err := parsePairs(v.Text("context"))
	if err != nil {
		return nil, err
	}
	r := &kms.SimulateRequest{Action: v.action(kms.OpDecrypt), Context: map[string][]string{}}
	for name, value := range given {
		r.Context[name] = []string{value}
	}
	if err := checkAction(r.Action); err != nil {
		return nil, err
	}
	if r.PrincipalARN, err = v.principalARN(v.Field("who")); err != nil {
		return nil, err
	}
	r.Resource, err = v.names().Resource(r.Action, v.Field("with"))
	return r, err
}

func checkAction(action string) error {
	if _, known := names.Action(action); !known {
		return kms.Errorf(kms.CodeValidation, "%.60q is not an action, such as kms:Decrypt.", action)
	}
	return nil
}

func showCheck(v *visit) error {
	v.Data["Kind"] = "check"
	simulatePolicy(v)
	key := names.Key(v.Field("with"))
	if _, err := kms.ParseKeyRef(key); err == nil && strings.HasPrefix(v.action(kms.OpDecrypt), "kms:") {
		loadWhoCan(v, key, kms.OpDecrypt)
	} else if v.Field("with") != "" && !allow.IsKeyAction(v.action(kms.OpDecrypt)) {
		loadWhoCan(v, v.Field("with"), kms.OpDecrypt)
	}
	if len(v.Same) == 0 {
		v.showEquivalent(kms.OpSimulatePrincipalPolicy, &kms.SimulateRequest{
			PrincipalARN: v.arn(v.Who.Account, "", "root"), Action: kms.OpCreateKey.Action})
	}
	return nil
}

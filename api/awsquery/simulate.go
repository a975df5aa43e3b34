package awsquery

import (
	"reflect"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
)

// maxSimulatedPairs is the maximum number of pairs of action and resource in one simulation.
const maxSimulatedPairs = 100

type (
	contextEntry struct {
		ContextKeyName   string   `is:"required,ContextKey"`
		ContextKeyValues []string `is:"required"`
		ContextKeyType   string   `is:"required,ContextType"`
	}

	contextList []contextEntry

	simulatePrincipalPolicy struct {
		PolicySourceArn string      `is:"required,ARN"`
		ActionNames     []string    `is:"required,Actions"`
		ResourceArns    []string    `is:"Resources"`
		ContextEntries  contextList `is:"ContextEntries"`
		unpaged
	}

	matchedStatement struct {
		SourcePolicyId   string
		SourcePolicyType string
	}

	evaluation struct {
		EvalActionName       string
		EvalResourceName     string
		EvalDecision         string
		MatchedStatements    []matchedStatement
		MissingContextValues emptyList
	}

	simulationResult struct {
		EvaluationResults []evaluation
		IsTruncated       bool
	}
)

// check rejects duplicate context keys, because the simulation would lose one of the values. Context key names are
// case-insensitive.
func (l contextList) check() error {
	for i, e := range l {
		if slices.ContainsFunc(l[:i], func(before contextEntry) bool { return strings.EqualFold(before.ContextKeyName, e.ContextKeyName) }) {
			return kms.Errorf(kms.CodeValidation, "The context key %s is given twice.", kms.Printable(e.ContextKeyName))
		}
	}
	return nil
}

// resources returns the resources to simulate, or "*" if the request names no resource.
func (s *simulatePrincipalPolicy) resources() []string {
	if len(s.ResourceArns) == 0 {
		return []string{"*"}
	}
	return s.ResourceArns
}

// simulateOperation returns the SimulatePrincipalPolicy operation. The service evaluates one action on one resource per
// request, so the operation sends a request for each pair.
func simulateOperation() *operation {
	members := fieldsOf(reflect.TypeFor[simulatePrincipalPolicy]())
	return &operation{api: iam, op: kms.OpSimulatePrincipalPolicy,
		decode: func(f form) (any, error) {
			s := new(simulatePrincipalPolicy)
			err := decode(f, s, members)
			if err == nil && len(s.ActionNames)*len(s.resources()) > maxSimulatedPairs {
				err = kms.Errorf(kms.CodeValidation,
					"A simulation can have at most %d action-resource pairs.", maxSimulatedPairs)
			}
			return s, err
		},
		requests: func(shape any) (all []any) {
			s := shape.(*simulatePrincipalPolicy)
			context := map[string][]string{}
			for _, e := range s.ContextEntries {
				context[e.ContextKeyName] = e.ContextKeyValues
			}
			for _, action := range s.ActionNames {
				for _, resource := range s.resources() {
					all = append(all, &kms.SimulateRequest{PrincipalARN: s.PolicySourceArn, Action: action, Resource: resource, Context: context})
				}
			}
			return all
		},
		result: func(shape any, answers []any) any {
			s, resources := shape.(*simulatePrincipalPolicy), shape.(*simulatePrincipalPolicy).resources()
			r := &simulationResult{}
			for i, a := range answers {
				v := &a.(*kms.SimulateAnswer).Verdict
				e := evaluation{EvalActionName: s.ActionNames[i/len(resources)], EvalResourceName: resources[i%len(resources)], EvalDecision: v.Decision}
				if v.PolicyID != "" {
					e.MatchedStatements = []matchedStatement{{v.PolicyID, policyType(v)}}
				}
				r.EvaluationResults = append(r.EvaluationResults, e)
			}
			return r
		}}
}

// policyType returns IAM's name for the kind of policy that decided v. For an inline policy, v.PolicyID contains the
// ARN of the user, group or role that holds the policy, and the kind is taken from that ARN.
func policyType(v *kms.Verdict) string {
	if slices.Contains([]string{"key policy", "trust policy"}, v.Source) {
		return "resource"
	}
	for _, kind := range []string{"user", "group", "role"} {
		if strings.Contains(v.PolicyID, ":"+kind+"/") {
			return kind
		}
	}
	return "user-managed"
}

package usage

import (
	"fmt"
	"slices"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestMain(m *testing.M) { servicetest.Main(m) }

type call struct {
	op      *kms.Operation
	request any
}

// The gauge is full exactly when a request is refused, also after a restart, and the remedy works at once.
func TestGaugesAndRemedies(t *testing.T) {
	var key string
	var last any // the response to the last request that fitted
	doc := servicetest.Permit("kms:Encrypt", "*")
	arn := func(resource string) string { return servicetest.IAMARN(servicetest.AliceID, resource) }
	put := func(name string) call {
		return call{kms.OpPutSecret, &kms.PutSecretRequest{Name: "kv/" + name, Value: []byte(`{"a":"b"}`)}}
	}
	version := func(string) call { return put("s") }
	user := func(n string) call { return call{kms.OpCreateUser, &kms.CreateUserRequest{Name: n}} }
	group := func(n string) call { return call{kms.OpCreateGroup, &kms.CreateGroupRequest{Name: n}} }
	policy := func(n string) call {
		return call{kms.OpCreatePolicy, &kms.CreatePolicyRequest{Name: n, PolicyDocument: doc}}
	}
	named := func(op *kms.Operation) func(string) call {
		return func(n string) call { return call{op, &kms.IdentityRequest{Name: n}} }
	}
	member := func(op *kms.Operation) func(string) call {
		return func(n string) call { return call{op, &kms.GroupMemberRequest{Name: n, UserName: "u"}} }
	}
	attach := func(op *kms.Operation) func(string) call {
		return func(n string) call {
			return call{op, &kms.AttachPolicyRequest{Name: "u", PolicyARN: arn("policy/" + n)}}
		}
	}
	destroy := func(string) call {
		return call{kms.OpDestroySecretVersions, &kms.SecretVersionsRequest{Name: "kv/s", Versions: []int{1}}}
	}
	for _, tt := range []struct {
		limit                *limits.Limit
		prepare, add, remedy func(name string) call
	}{
		{limits.Users, nil, user, named(kms.OpDeleteUser)},
		{limits.Groups, nil, group, named(kms.OpDeleteGroup)},
		{limits.Roles, nil, func(n string) call {
			return call{kms.OpCreateRole, &kms.CreateRoleRequest{Name: n,
				AssumeRolePolicyDocument: servicetest.TrustPolicy(arn("root"))}}
		}, named(kms.OpDeleteRole)},
		{limits.Policies, nil, policy, func(n string) call {
			return call{kms.OpDeletePolicy, &kms.PolicyRequest{PolicyARN: arn("policy/" + n)}}
		}},
		{limits.UserGroups, group, member(kms.OpAddUserToGroup), member(kms.OpRemoveUserFromGroup)},
		{limits.AttachedPolicies, policy, attach(kms.OpAttachUserPolicy), attach(kms.OpDetachUserPolicy)},
		{limits.InlinePolicies, nil, func(n string) call {
			return call{kms.OpPutUserPolicy, &kms.PutInlinePolicyRequest{Name: "u", PolicyName: n, PolicyDocument: doc}}
		}, func(n string) call {
			return call{kms.OpDeleteUserPolicy, &kms.DeleteInlinePolicyRequest{Name: "u", PolicyName: n}}
		}},
		{limits.Aliases, nil, func(n string) call {
			return call{kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/" + n, TargetKeyID: key}}
		}, func(n string) call { return call{kms.OpDeleteAlias, &kms.DeleteAliasRequest{AliasName: "alias/" + n}} }},
		{limits.Grants, nil, func(string) call { return call{kms.OpCreateGrant, servicetest.GrantRequest(key)} },
			func(string) call {
				id := last.(*kms.CreateGrantAnswer).GrantID
				return call{kms.OpRevokeGrant, &kms.RevokeGrantRequest{KeyID: key, GrantID: id}}
			}},
		{limits.Mounts, nil, func(n string) call {
			return call{kms.OpCreateMount, &kms.CreateMountRequest{Path: n, Type: kms.MountKV}}
		}, func(n string) call { return call{kms.OpDeleteMount, &kms.MountRequest{Path: n}} }},
		{limits.Secrets, nil, put, func(n string) call {
			return call{kms.OpDestroySecret, &kms.SecretRequest{Name: "kv/" + n}}
		}},
		{limits.SecretValues, nil, version, destroy},
		{limits.SecretVersions, nil, version, destroy},
		{limits.SecretVersions, nil, version, func(string) call {
			return call{kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: "kv/s", MaxVersions: new(250)}}
		}},
		{limits.SecretVersions, nil, version, func(string) call {
			return call{kms.OpUpdateMount, &kms.UpdateMountRequest{Path: "kv", DropOldest: new(true)}}
		}},
		{limit: limits.Keys, add: func(string) call { return call{kms.OpCreateKey, &kms.CreateKeyRequest{}} }},
		{limit: limits.AccessKeys, add: func(string) call { return named(kms.OpCreateAccessKey)("u") }},
		{limit: limits.Rotations, add: func(string) call {
			return call{kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: key}}
		}},
		{limit: limits.Suspensions, prepare: user, add: func(n string) call {
			return call{kms.OpSuspendAccess, &kms.AccessRequest{Name: n}}
		}},
		{limit: limits.KeyStores, add: func(n string) call {
			return call{kms.OpCreateCustomKeyStore, servicetest.CreateStoreRequest(n)}
		}},
	} {
		t.Run(tt.limit.Name, func(t *testing.T) {
			var settings gate.Limits
			if most := tt.limit.Max; most == 0 {
				settings.MaxKeys = 10
			} else if most > 250 {
				tt.limit.Max = 10
				defer func() { tt.limit.Max = most }()
			}
			w, _ := servicetest.AliceWorld(t, servicetest.Options{Limits: settings})
			must := func(c call) { t.Helper(); w.Must(t, w.Alice, c.op, c.request) }
			measure := func() limits.Use {
				return Measure(Source{View: w.Catalog.View(), Limits: settings.WithDefaults(),
					Regions: []string{servicetest.FirstRegion}})[slices.Index(limits.All, tt.limit)]
			}
			key = w.CreateKey(w.Alice)
			must(user("u"))
			var next call
			for i := 0; ; i++ {
				if tt.prepare != nil {
					must(tt.prepare(fmt.Sprint("n", i)))
				}
				next = tt.add(fmt.Sprint("n", i))
				before := measure()
				c := servicetest.Call(w.Alice, next.op, next.request)
				c.Door = gate.AWSDoor // Only this API limits rotations.
				result, err := w.Service.Do(t.Context(), c)
				if (before.Ratio() == 1) != (err != nil) || i == 0 && before.Warns() || i > 250 {
					t.Fatalf("at %d of %d: %v", before.Used, before.Max, err)
				}
				if err != nil {
					servicetest.Want(t, "when full", err, kms.CodeLimitExceeded)
					break
				}
				last = result.Answer
			}
			w.Catalog.Seal()
			w.Unseal()
			if u := measure(); u.Ratio() != 1 || u.Scope.Account != servicetest.AliceID ||
				u.Warns() == (tt.limit == limits.AccessKeys) {
				t.Errorf("after a restart: %+v", u)
			}
			if tt.remedy == nil {
				return
			}
			if must(tt.remedy("n0")); measure().Ratio() >= 1 {
				t.Errorf("after the remedy: %+v", measure())
			}
			must(next)
		})
	}
}

func BenchmarkMeasure(b *testing.B) {
	w := servicetest.NewWorld(b, servicetest.Options{})
	made := 0
	for _, keys := range []int{0, 20_000} {
		for ; made < keys; made++ {
			w.CreateKey(w.Alice)
		}
		b.Run(fmt.Sprint(keys, " keys"), func(b *testing.B) {
			for b.Loop() {
				Measure(Source{View: w.Catalog.View(), Regions: []string{servicetest.FirstRegion}})
			}
		})
	}
}

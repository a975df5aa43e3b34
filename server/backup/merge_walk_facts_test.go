package backup_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/service/keys"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

// A fact is something that a client can observe. Facts are independent of how the merge compares records.
type fact struct {
	class    factClass
	resource string // the names by which an open item may refer to it, separated by "|"; empty for any name
	field    string
}

type factClass string

const (
	attribute factClass = "attribute"
	current   factClass = "current"   // the version in use; if both sides added one, the survivor's stays in use
	access    factClass = "access"    // a request that succeeds, and must not start to succeed without consent
	readable  factClass = "readable"  // a request for new data that succeeds, which needs no consent
	retained  factClass = "retained"  // data that is neither destroyed nor scheduled for destruction
	retention factClass = "retention" // the number of versions that are kept
)

// facts omits what is absent, false or zero.
type facts map[fact]string

func (f fact) isRequest() bool { return f.class == access || f.class == readable }

func (f fact) existence() fact { return fact{attribute, f.resource, "exists"} }

func (f fact) namedBy(item ceremony.OpenItem) bool {
	return slices.ContainsFunc(strings.Split(f.resource, "|"), func(name string) bool {
		return strings.Contains(item.What+" "+item.Name, name)
	})
}

func (all facts) set(class factClass, resource, field string, value any) {
	if !reflect.ValueOf(value).IsZero() {
		all[fact{class, resource, field}] = fmt.Sprint(value)
	}
}

// differences returns the facts that have another value in other.
func (all facts) differences(other facts) (found []fact) {
	both := maps.Clone(all)
	maps.Copy(both, other)
	for f := range both {
		if all[f] != other[f] {
			found = append(found, f)
		}
	}
	slices.SortFunc(found, func(a, b fact) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
	return found
}

// unobserved lists the response fields that are random, are statistics, or follow from other facts.
var unobserved = strings.Fields(`ID LastUse RecentCallers LastFetchedAt LastFetchedBy AttachmentCount BoundaryCount
	CurrentKeyMaterialID OnDemandRotations NextRotationDate NextWriteDestroys KeptVersions VersionsAtRisk SecretsAtRisk
	Enabled DefaultVersionID LastUsedAt LastRefusedAt CurrentKeyVersion`)

// describe adds every field of the responses, so that future fields are covered too.
func (all facts) describe(resource string, responses ...any) {
	all.set(attribute, resource, "exists", true)
	for _, r := range responses {
		all.flatten(resource, "", reflect.ValueOf(r))
	}
}

func (all facts) flatten(resource, path string, v reflect.Value) {
	switch v.Interface().(type) {
	case time.Time, *time.Time: // The sides make the same change at different times.
		all.set(attribute, resource, path, v.Kind() == reflect.Pointer && !v.IsNil())
		return
	}
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			all.flatten(resource, path, v.Elem())
		}
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() && !slices.Contains(unobserved, field.Name) {
				all.flatten(resource, path+"."+field.Name, value)
			}
		}
	case reflect.Map:
		for key, value := range v.Seq2() {
			all.flatten(resource, fmt.Sprintf("%s[%v]", path, key), value)
		}
	case reflect.Slice:
		for _, element := range v.Seq2() {
			key := element
			if key.Kind() == reflect.Struct {
				key = key.Field(0)
			}
			all.flatten(resource, fmt.Sprintf("%s[%v]", path, key), element)
		}
	case reflect.String:
		all.set(attribute, resource, path, v.String())
	default:
		all.set(attribute, resource, path, v.Interface())
	}
}

func ask[Answer any](w *world, op *kms.Operation, request any) *Answer {
	w.t.Helper()
	return w.do(op, request).(*Answer)
}

func succeeds(_ any, err error) bool { return err == nil }

// A probe adds facts that no listing shows, usually by using a credential or a ciphertext.
type probe func(*world, facts)

func (s *walkSide) observe(probes []probe) facts {
	if index := s.State().Index(); index != s.listedAt {
		s.listed, s.listedAt = facts{}, index
		for _, list := range []probe{observeKeys, observeSecrets, observeIdentities, observeCluster} {
			list(s.world, s.listed)
		}
	}
	all := maps.Clone(s.listed)
	for _, p := range probes {
		p(s.world, all)
	}
	return all
}

func observeKeys(w *world, all facts) {
	for _, region := range st.TwoRegions.Regions {
		in := w.tenants().In(region)
		do := func(op *kms.Operation, q any) any { return in.Must(w.t, op, q) }
		for _, entry := range do(kms.OpListKeys, &kms.ListRequest{}).(*kms.ListKeysAnswer).Keys {
			id, name := entry.KeyID, entry.ARN+"|"+entry.KeyID
			k := do(kms.OpDescribeKey, &keys.TransitDescribeRequest{KeyID: id}).(*keys.TransitKey)
			all.describe(name, k.KeyMetadata, k.Transit, do(kms.OpListResourceTags, &kms.KeyListRequest{KeyID: id}))
			all.statements(name, "policy", in.Policy(w.t, id))
			all.set(attribute, name, "rotation period", k.RotationPeriod)
			all.set(retained, name, "key", k.DeletionDate == nil && k.PendingDeletionWindowInDays == 0)
			all.set(current, name, "material", k.CurrentKeyMaterialID)
			versions := &kms.ListKeyRotationsRequest{KeyID: id, IncludeKeyMaterial: "ALL_KEY_MATERIAL"}
			for _, r := range do(kms.OpListKeyRotations, versions).(*kms.ListKeyRotationsAnswer).Rotations {
				all.set(retained, name, "material "+r.KeyMaterialID, r.ImportState != "PENDING_IMPORT")
			}
			for _, g := range do(kms.OpListGrants, &kms.ListGrantsRequest{KeyID: id}).(*kms.ListGrantsAnswer).Grants {
				all.describe(g.GrantID+"|grant", g)
			}
		}
	}
	for _, a := range ask[kms.ListAliasesAnswer](w, kms.OpListAliases, &kms.ListAliasesRequest{}).Aliases {
		all.describe(a.AliasName, a)
	}
	for _, s := range ask[kms.DescribeCustomKeyStoresAnswer](w, kms.OpDescribeCustomKeyStores,
		&kms.DescribeCustomKeyStoresRequest{}).CustomKeyStores {
		name := s.CustomKeyStoreID + "|key store"
		all.describe(name, s)
		all.set(access, name, "connected", s.ConnectionState == "CONNECTED")
	}
}

// statements adds a fact for each statement of a policy, regardless of formatting.
func (all facts) statements(resource, field, document string) {
	var parsed struct{ Statement []any }
	if json.Unmarshal([]byte(document), &parsed) != nil {
		all.set(attribute, resource, field, document)
	}
	for _, s := range parsed.Statement {
		all.set(attribute, resource, fmt.Sprint(field, " ", s), true)
	}
}

func observeSecrets(w *world, all facts) {
	for _, name := range ask[kms.ListSecretsAnswer](w, kms.OpListSecrets, &kms.ListSecretsRequest{}).Names {
		s := *ask[kms.SecretAnswer](w, kms.OpDescribeSecret, &kms.SecretRequest{Name: name})
		for i, v := range s.Versions {
			all.set(retained, name, fmt.Sprint("version ", v.Version), !v.Destroyed)
			a, err := w.node.Do(w.Root, kms.OpGetSecret, &kms.GetSecretRequest{Name: name, Version: v.Version})
			if err != nil {
				continue
			}
			value := string(a.(*kms.GetSecretAnswer).Value)
			all.set(readable, name, value, true)
			if i == len(s.Versions)-1 {
				all.set(current, name, "value", value)
			}
		}
		all.set(retention, name, "max_versions", s.MaxVersions)
		s.Versions, s.MaxVersions = nil, 0
		all.describe(name, s)
	}
	for _, m := range ask[kms.ListMountsAnswer](w, kms.OpListMounts, &kms.ListMountsRequest{}).Mounts {
		all.set(retention, m.Path, "max_versions", m.MaxVersions)
		all.set(retained, m.Path, "oldest versions", !m.DropOldest)
		m.MaxVersions = 0
		all.describe(m.Path, m)
	}
	for _, o := range w.asRoot().Objects(w.t) {
		all.describe(o.ID, o)
		all.set(retained, o.ID, "object", o.RestorableUntil == nil)
	}
}

func observeIdentities(w *world, all facts) {
	identity := func(e kms.IdentityEntry, ops kms.PolicyOperations) *kms.IdentityRequest {
		q := &kms.IdentityRequest{Name: e.Name}
		all.statements(e.Name, "trust", e.AssumeRolePolicyDocument)
		e.AssumeRolePolicyDocument = ""
		all.describe(e.Name, e, w.do(ops.ListAttached, q))
		for _, name := range ask[kms.ListInlinePoliciesAnswer](w, ops.List, q).PolicyNames {
			all.statements(e.Name, "inline "+name, ask[kms.InlinePolicyAnswer](w, ops.Get,
				&kms.GetInlinePolicyRequest{Name: e.Name, PolicyName: name}).PolicyDocument)
		}
		return q
	}
	for _, u := range ask[kms.ListUsersAnswer](w, kms.OpListUsers, &kms.ListRequest{}).Users {
		q := identity(u, kms.UserPolicyOperations)
		for _, g := range ask[kms.ListGroupsAnswer](w, kms.OpListGroupsForUser, q).Groups {
			all.set(attribute, u.Name, "member of "+g.Name, true)
		}
		for _, k := range ask[kms.ListAccessKeysAnswer](w, kms.OpListAccessKeys, q).AccessKeys {
			all.describe(k.AccessKeyID, k)
		}
	}
	for _, g := range ask[kms.ListGroupsAnswer](w, kms.OpListGroups, &kms.ListRequest{}).Groups {
		identity(g, kms.GroupPolicyOperations)
	}
	for _, r := range ask[kms.ListRolesAnswer](w, kms.OpListRoles, &kms.ListRequest{}).Roles {
		identity(r, kms.RolePolicyOperations)
	}
	for _, p := range ask[kms.ListPoliciesAnswer](w, kms.OpListPolicies, &kms.ListRequest{}).Policies {
		if !strings.Contains(p.ARN, st.Operator) {
			continue // built in
		}
		all.describe(p.Name, p)
		for _, v := range ask[kms.ListPolicyVersionsAnswer](w, kms.OpListPolicyVersions,
			&kms.PolicyRequest{PolicyARN: p.ARN}).Versions {
			document := ask[kms.PolicyVersionAnswer](w, kms.OpGetPolicyVersion,
				&kms.GetPolicyVersionRequest{PolicyARN: p.ARN, VersionID: v.VersionID}).PolicyVersion.Document
			all.statements(p.Name, "any version", document)
			if v.IsDefaultVersion {
				all.statements(p.Name, "default version", document)
			}
		}
	}
	for _, p := range ask[kms.ListOIDCProvidersAnswer](w, kms.OpListOIDCProviders, &kms.Empty{}).Providers {
		all.describe(p.ARN, p)
		for _, id := range p.ClientIDList {
			all.set(access, p.ARN, "client "+id, true)
		}
	}
	for _, a := range ask[kms.ListTrustAnchorsAnswer](w, kms.OpListTrustAnchors, &kms.Empty{}).TrustAnchors {
		for _, m := range a.Mappings {
			all.set(access, a.Name, fmt.Sprint(m), true)
		}
		a.Mappings = nil
		all.describe(a.Name, a)
	}
	for _, c := range ask[kms.ListKMIPClientsAnswer](w, kms.OpListKMIPClients, &kms.Empty{}).Clients {
		all.describe(c.Name, c)
	}
}

func observeCluster(w *world, all facts) {
	for _, a := range ask[kms.ListAccountsAnswer](w, kms.OpListAccounts, &kms.ListRequest{}).Accounts {
		all.describe(a.AccountID, a)
	}
	all.set(attribute, "account", "alias",
		strings.Join(ask[kms.ListAccountAliasesAnswer](w, kms.OpListAccountAliases, &kms.Empty{}).AccountAliases, ""))
	for _, m := range ask[kms.ListAuthMountsAnswer](w, kms.OpListAuthMounts, &kms.Empty{}).AuthMounts {
		all.describe(m.Path, m)
	}
	for name := range kms.Settings {
		all.describe(name, w.do(kms.OpGetSetting, &kms.SettingRequest{Name: name}))
	}
	all.set(attribute, "site", "bound", membership.SiteBound(w.State(), "b"))
	config, err := w.node.Catalog.View().SealConfig()
	w.must(err)
	all.set(attribute, "key shares", "set", config.SetID)
	for _, wrapper := range config.Wrappers {
		all.set(attribute, "auto-unseal|key shares", wrapper.Name, true)
	}
}

package iam_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// Names are unique per account and type, regardless of case and path, and keep their original spelling.
func TestIdentityNames(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	long := strings.Repeat("x", 64)
	getters := map[string]func(string) any{
		"user/": func(name string) any { return w.Must(t, w.Alice, kms.OpGetUser, &kms.IdentityRequest{Name: name}) },
		"group/": func(name string) any {
			return w.Must(t, w.Alice, kms.OpGetGroup, &kms.IdentityListRequest{Name: name})
		},
		"role/": func(name string) any { return w.Must(t, w.Alice, kms.OpGetRole, &kms.IdentityRequest{Name: name}) },
	}
	for _, k := range servicetest.IdentityKinds {
		made := entryOf(w.Must(t, w.Alice, k.Create, k.CreateRequest("Team-A", "/x/")))
		if want := servicetest.IAMARN(servicetest.AliceID, k.ARNPrefix+"x/Team-A"); made.ARN != want ||
			made.Name != "Team-A" || made.Path != "/x/" {
			t.Errorf("made %+v", made)
		}
		for _, path := range []string{"/x/", "", "/y/"} {
			_, err := w.Do(w.Alice, k.Create, k.CreateRequest("tEAM-a", path))
			servicetest.Want(t, "the same name", err, kms.CodeAlreadyExists)
		}
		if got := entryOf(getters[k.ARNPrefix]("TEAM-A")); got.ID != made.ID || got.Name != "Team-A" {
			t.Errorf("by another spelling: %+v", got)
		}
		w.Must(t, w.Bob, k.Create, k.CreateRequest("Team-A", "")) // Another account can use the same name.
		w.Must(t, w.Alice, k.Remove, &kms.IdentityRequest{Name: "team-a"})
		again := entryOf(w.Must(t, w.Alice, k.Create, k.CreateRequest("team-a", "")))
		if again.ID == made.ID || again.Path != "/" ||
			again.ARN != servicetest.IAMARN(servicetest.AliceID, k.ARNPrefix+"team-a") {
			t.Errorf("made again: %+v", again)
		}
		for name, code := range map[string]kms.Code{long: "", "_+=,.@-": "", "": kms.CodeValidation, long + strings.Repeat("x", 65): kms.CodeValidation, "a b": kms.CodeValidation,
			"a/b": kms.CodeValidation, "a:b": kms.CodeValidation, "a*": kms.CodeValidation, "\u00fc": kms.CodeValidation, kms.RootName: kms.CodeValidation, "a\x00": kms.CodeValidation} {
			_, err := w.Do(w.Alice, k.Create, k.CreateRequest(name, ""))
			servicetest.Want(t, fmt.Sprintf("%s%q", k.ARNPrefix, name), err, code)
		}
		_, err := w.Do(w.Alice, k.Create, k.CreateRequest(long+"x", ""))
		servicetest.Want(t, "65 characters", err, map[string]kms.Code{"user/": kms.CodeValidation,
			"role/": kms.CodeValidation}[k.ARNPrefix])
		segment := "/" + strings.Repeat("p", 510) + "/"
		for path, code := range map[string]kms.Code{"/": "", "/a/": "", "/a/b.c_+=,@-/": "", segment: "", "a": kms.CodeValidation, "/a": kms.CodeValidation, "a/": kms.CodeValidation, "//": kms.CodeValidation,
			"/a//b/": kms.CodeValidation, "/./": kms.CodeValidation, "/a/../": kms.CodeValidation, "/a b/": kms.CodeValidation, "/*/": kms.CodeValidation, "/a:/": kms.CodeValidation, "/p" + segment[1:]: kms.CodeValidation} {
			_, err := w.Do(w.Alice, k.Create,
				k.CreateRequest(fmt.Sprintf("path-%d", len(path)*1000+strings.Count(path, "b")), path))
			servicetest.Want(t, k.ARNPrefix+path, err, code)
		}
	}
	arn := w.NewPolicy(t, "Read-All", servicetest.AllowAll)
	_, err := w.Do(w.Alice, kms.OpCreatePolicy, &kms.CreatePolicyRequest{Name: "read-ALL", Path: "/x/",
		PolicyDocument: servicetest.AllowAll})
	servicetest.Want(t, "a policy of the same name", err, kms.CodeAlreadyExists)
	for _, other := range []string{strings.ToLower(arn), servicetest.IAMARN(servicetest.AliceID, "policy/x/Read-All"),
		servicetest.IAMARN(servicetest.BobID, "policy/Read-All")} {
		_, err := w.Do(w.Alice, kms.OpGetPolicy, &kms.PolicyRequest{PolicyARN: other})
		if code := kms.CodeOf(err); code != kms.CodeNotFound && code != kms.CodeInvalidARN {
			t.Errorf("by the ARN %s: %v", other, err)
		}
	}
}

// Tag keys that differ only in case are one tag, and the latest spelling is kept.
func TestIdentityTags(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	w.Must(t, w.Alice, kms.OpCreateUser,
		&kms.CreateUserRequest{Name: "u", Tags: map[string]string{"Team": "a", "Other": "x"}})
	w.Must(t, w.Alice, kms.OpCreateRole,
		&kms.CreateRoleRequest{Name: "u",
			AssumeRolePolicyDocument: servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID, "root")),
			Tags:                     map[string]string{"Team": "a", "Other": "x"}})
	both := map[string]string{"k": "1", "K": "2"}
	_, err := w.Do(w.Alice, kms.OpCreateUser, &kms.CreateUserRequest{Name: "v", Tags: both})
	servicetest.Want(t, "create", err, kms.CodeInvalidTag)
	for _, k := range []servicetest.IdentityKind{servicetest.IdentityKindOf("user/"),
		servicetest.IdentityKindOf("role/")} {
		read := func() map[string]string {
			if k.ARNPrefix == "user/" {
				return entryOf(w.Must(t, w.Alice, kms.OpGetUser, &kms.IdentityRequest{Name: "u"})).Tags
			}
			return entryOf(w.Must(t, w.Alice, kms.OpGetRole, &kms.IdentityRequest{Name: "u"})).Tags
		}
		_, err := w.Do(w.Alice, k.Tag, &kms.TagIdentityRequest{Name: "u", Tags: both})
		servicetest.Want(t, "tag twice", err, kms.CodeInvalidTag)
		for _, tags := range []map[string]string{nil, {}, {"aws:x": "v"}, {"AWS:x": "v"}, {strings.Repeat("k", 129): "v"}, {"k": strings.Repeat("v", 257)}, {"": "v"}} {
			if _, err := w.Do(w.Alice, k.Tag, &kms.TagIdentityRequest{Name: "u", Tags: tags}); kms.CodeOf(
				err) != kms.CodeInvalidTag && kms.CodeOf(err) != kms.CodeValidation {
				t.Errorf("%v: %v", tags, err)
			}
		}
		w.Must(t, w.Alice, k.Tag, &kms.TagIdentityRequest{Name: "u", Tags: map[string]string{"tEAM": "b"}})
		if got := read(); !maps.Equal(got, map[string]string{"tEAM": "b", "Other": "x"}) {
			t.Errorf("after the tag: %v", got)
		}
		many := map[string]string{}
		for i := range 48 {
			many[fmt.Sprint("k", i)] = "v"
		}
		w.Must(t, w.Alice, k.Tag, &kms.TagIdentityRequest{Name: "u", Tags: many})
		_, err = w.Do(w.Alice, k.Tag, &kms.TagIdentityRequest{Name: "u", Tags: map[string]string{"one more": "v"}})
		servicetest.Want(t, "51 tags", err, kms.CodeInvalidTag)
		// Replacing a tag does not increase the count.
		w.Must(t, w.Alice, k.Tag, &kms.TagIdentityRequest{Name: "u", Tags: map[string]string{"team": "c"}})
		keys := []string{"TEAM", "nothing"}
		for i := range 48 {
			keys = append(keys, fmt.Sprint("K", i))
		}
		w.Must(t, w.Alice, k.Untag, &kms.UntagIdentityRequest{Name: "u", TagKeys: keys})
		if got := read(); !maps.Equal(got, map[string]string{"Other": "x"}) {
			t.Errorf("after untag: %v", got)
		}
	}
	// A caller who may create but not tag cannot create anything with tags.
	who := w.NewUser(t, "maker", servicetest.Permit("iam:CreateUser iam:CreateRole iam:CreatePolicy", "*"))
	tags := map[string]string{"k": "v"}
	for op, q := range map[*kms.Operation]any{
		kms.OpCreateUser: &kms.CreateUserRequest{Name: "t", Tags: tags},
		kms.OpCreateRole: &kms.CreateRoleRequest{Name: "t", Tags: tags,
			AssumeRolePolicyDocument: servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID, "root"))},
		kms.OpCreatePolicy: &kms.CreatePolicyRequest{Name: "t", Tags: tags, PolicyDocument: servicetest.AllowAll},
	} {
		_, err := w.Do(who, op, q)
		servicetest.Want(t, op.Name+" with tags", err, kms.CodeAccessDenied)
	}
	w.Must(t, who, kms.OpCreateUser, &kms.CreateUserRequest{Name: "t"})
}

// An object that still has dependents cannot be deleted, and each kind of dependent has its own message.
func TestDeleteConflicts(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	arn := w.NewPolicy(t, "p", servicetest.AllowAll)
	key := ""
	type step struct {
		what     string
		noun     string
		have     func()
		give     func()
		sentence string
	}
	on := func(op *kms.Operation, q any) func() { return func() { w.Must(t, w.Alice, op, q) } }
	var steps []step
	for _, k := range servicetest.IdentityKinds {
		steps = append(steps,
			step{"attached", k.ARNPrefix, on(k.Attach, &kms.AttachPolicyRequest{Name: "n", PolicyARN: arn}),
				on(k.Detach, &kms.AttachPolicyRequest{Name: "n", PolicyARN: arn}), "detach all policies"},
			step{"inline", k.ARNPrefix, on(k.Put, &kms.PutInlinePolicyRequest{Name: "n", PolicyName: "p",
				PolicyDocument: servicetest.AllowAll}),
				on(k.DeleteInline, &kms.DeleteInlinePolicyRequest{Name: "n", PolicyName: "p"}), "inline policies"})
	}
	member := &kms.GroupMemberRequest{Name: "n", UserName: "n"}
	steps = append(steps,
		step{"access key", "user/", func() { key = w.NewAccessKey(t, "n").AccessKeyID }, func() {
			w.Must(t, w.Alice, kms.OpDeleteAccessKey, &kms.DeleteAccessKeyRequest{Name: "n", AccessKeyID: key})
		}, "access keys"},
		step{"groups", "user/", on(kms.OpAddUserToGroup, member), on(kms.OpRemoveUserFromGroup, member), "remove it from all groups"},
		step{"users", "group/", on(kms.OpAddUserToGroup, member), on(kms.OpRemoveUserFromGroup, member), "remove its users"})
	for _, k := range servicetest.IdentityKinds {
		w.Must(t, w.Alice, k.Create, k.CreateRequest("n", ""))
	}
	sentences := map[string]bool{}
	for _, s := range steps {
		k := servicetest.IdentityKindOf(s.noun)
		s.have()
		_, err := w.Do(w.Alice, k.Remove, &kms.IdentityRequest{Name: "N"})
		servicetest.Want(t, s.noun+s.what, err, kms.CodeDeleteConflict)
		if !strings.Contains(err.Error(), s.sentence) {
			t.Errorf("%s%s: %v", s.noun, s.what, err)
		}
		sentences[s.noun+s.sentence] = true
		s.give()
	}
	if len(sentences) != len(steps) {
		t.Errorf("%d sentences for %d conflicts", len(sentences), len(steps))
	}
	// Removing something that does not exist is a different error.
	for _, k := range servicetest.IdentityKinds {
		for op, q := range map[*kms.Operation]any{k.Detach: &kms.AttachPolicyRequest{Name: "n", PolicyARN: arn},
			k.DeleteInline: &kms.DeleteInlinePolicyRequest{Name: "n", PolicyName: "p"},
			k.Get:          &kms.GetInlinePolicyRequest{Name: "n", PolicyName: "p"},
			k.Attach: &kms.AttachPolicyRequest{Name: "n", PolicyARN: servicetest.IAMARN(servicetest.AliceID,
				"policy/none")}} {
			_, err := w.Do(w.Alice, op, q)
			servicetest.Want(t, op.Name, err, kms.CodeNotFound)
		}
	}
	_, err := w.Do(w.Alice, kms.OpRemoveUserFromGroup, member)
	servicetest.Want(t, "remove who is no member", err, kms.CodeNotFound)

	// Test a policy that is attached, is a boundary, or has versions.
	w.Must(t, w.Alice, kms.OpPutRolePermissionsBoundary, &kms.PutBoundaryRequest{Name: "n", PermissionsBoundary: arn})
	_, bound := w.Do(w.Alice, kms.OpDeletePolicy, &kms.PolicyRequest{PolicyARN: arn})
	servicetest.Want(t, "delete a boundary", bound, kms.CodeDeleteConflict)
	w.Must(t, w.Alice, kms.OpDeleteRolePermissionsBoundary, &kms.IdentityRequest{Name: "n"})
	w.Must(t, w.Alice, kms.OpCreatePolicyVersion, &kms.CreatePolicyVersionRequest{PolicyARN: arn,
		PolicyDocument: servicetest.AllowAll})
	_, versions := w.Do(w.Alice, kms.OpDeletePolicy, &kms.PolicyRequest{PolicyARN: arn})
	servicetest.Want(t, "delete with versions", versions, kms.CodeDeleteConflict)
	if bound.Error() == versions.Error() {
		t.Error("one sentence for two conflicts")
	}
	w.Must(t, w.Alice, kms.OpDeletePolicyVersion, &kms.PolicyVersionRequest{PolicyARN: arn, VersionID: "v2"})
	w.Must(t, w.Alice, kms.OpDeletePolicy, &kms.PolicyRequest{PolicyARN: arn})
	for _, k := range servicetest.IdentityKinds {
		w.Must(t, w.Alice, k.Remove, &kms.IdentityRequest{Name: "n"})
	}
}

// padded returns a policy with the given number of significant characters, followed by the given number of spaces.
func padded(kind string, characters, blanks int) kms.PolicyDocument {
	head, tail := `{"Version":"2012-10-17","Statement":[{"Sid":"`, `","Effect":"Allow","Action":"kms:Encrypt",`+kind+`}]}`
	return kms.PolicyDocument(head + strings.Repeat("x", characters-len(head)-len(tail)) + tail + strings.Repeat(" ", blanks))
}

// The limits match those of AWS IAM, except for the total size of inline policies.
func TestIdentityLimits(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	const everything = `"Resource":"*"`
	for _, k := range servicetest.IdentityKinds {
		w.Must(t, w.Alice, k.Create, k.CreateRequest("n", ""))
		size := map[string]int{"user/": 2048, "group/": 5120, "role/": 10240}[k.ARNPrefix]
		put := func(name string, d kms.PolicyDocument) error {
			_, err := w.Do(w.Alice, k.Put, &kms.PutInlinePolicyRequest{Name: "n", PolicyName: name, PolicyDocument: d})
			return err
		}
		servicetest.Want(t, "too large", put("a", padded(everything, size+1, 0)), kms.CodeLimitExceeded)
		servicetest.Want(t, "the largest", put("a", padded(everything, size, 100)), "")
		room := 100<<10 - len("a") - len(padded(everything, size, 100))
		for i := 0; room > 0; i++ {
			name := fmt.Sprint("p", i)
			room -= len(name) + len(padded(everything, size, 0))
			servicetest.Want(t, name, put(name, padded(everything, size, 0)),
				map[bool]kms.Code{true: kms.CodeLimitExceeded}[room < 0])
		}
		servicetest.Want(t, "replaced", put("a", padded(everything, size-1, 100)), "")
		servicetest.Want(t, "no policy", put("c", `{"Version":"2012-10-17"}`), kms.CodeMalformedPolicy)
		servicetest.Want(t, "with a principal",
			put("c", servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID, "root"))), kms.CodeMalformedPolicy)
		for i := range 11 {
			arn := w.NewPolicy(t, fmt.Sprintf("%s-%d", strings.TrimSuffix(k.ARNPrefix, "/"), i), servicetest.AllowAll)
			q := &kms.AttachPolicyRequest{Name: "n", PolicyARN: arn}
			_, err := w.Do(w.Alice, k.Attach, q)
			servicetest.Want(t, fmt.Sprintf("policy %d", i+1), err,
				map[bool]kms.Code{true: kms.CodeLimitExceeded}[i == 10])
			if i < 10 {
				w.Must(t, w.Alice, k.Attach, q) // Attaching the policy again changes nothing.
			}
		}
	}
	for i := range 11 {
		w.NewGroup(t, fmt.Sprintf("g%d", i), "")
		_, err := w.Do(w.Alice, kms.OpAddUserToGroup, &kms.GroupMemberRequest{Name: fmt.Sprintf("g%d", i),
			UserName: "n"})
		servicetest.Want(t, fmt.Sprintf("group %d", i+1), err, map[bool]kms.Code{true: kms.CodeLimitExceeded}[i == 10])
	}
	w.Must(t, w.Alice, kms.OpAddUserToGroup, &kms.GroupMemberRequest{Name: "g3", UserName: "n"})

	newPolicy := func(n int) error {
		_, err := w.Do(w.Alice, kms.OpCreatePolicy,
			&kms.CreatePolicyRequest{Name: "large", PolicyDocument: padded(everything, n, 50)})
		return err
	}
	servicetest.Want(t, "a policy too large", newPolicy(6145), kms.CodeLimitExceeded)
	servicetest.Want(t, "the largest policy", newPolicy(6144), "")
	trust := func(n int) error {
		_, err := w.Do(w.Alice, kms.OpUpdateAssumeRolePolicy, &kms.UpdateAssumeRolePolicyRequest{Name: "n",
			PolicyDocument: kms.PolicyDocument(
				strings.Replace(string(padded(`"Principal":{"AWS":"`+servicetest.IAMARN(servicetest.AliceID,
					"root")+`"}`, n+1, 50)), "kms:Encrypt", "sts:Assume*", 1))})
		return err
	}
	servicetest.Want(t, "a trust policy too large", trust(4096), kms.CodeLimitExceeded)
	servicetest.Want(t, "the largest trust policy", trust(4095), "")

	duration := func(q kms.UpdateRoleRequest) error {
		q.Name = "n"
		_, err := w.Do(w.Alice, kms.OpUpdateRole, &q)
		return err
	}
	for seconds, code := range map[int]kms.Code{3599: kms.CodeValidation, 3600: "", 43200: "", 43201: kms.CodeValidation} {
		servicetest.Want(t, fmt.Sprint(seconds), duration(kms.UpdateRoleRequest{MaxSessionDuration: new(seconds)}),
			code)
	}
	servicetest.Want(t, "description", duration(kms.UpdateRoleRequest{Description: new(strings.Repeat("ü", 1000))}), "")
	servicetest.Want(t, "description", duration(kms.UpdateRoleRequest{Description: new(strings.Repeat("ü", 1001))}),
		kms.CodeValidation)
}

// The numbers of identities, policies and providers in an account are limited.
func TestAccountLimits(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	for _, one := range []struct {
		kind string
		most int
		op   *kms.Operation
		q    any
	}{
		{kms.TypeUser, 5000, kms.OpCreateUser, &kms.CreateUserRequest{Name: "last"}},
		{kms.TypeGroup, 300, kms.OpCreateGroup, &kms.CreateGroupRequest{Name: "last"}},
		{kms.TypeRole, 1000, kms.OpCreateRole, &kms.CreateRoleRequest{Name: "last",
			AssumeRolePolicyDocument: servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID, "root"))}},
	} {
		w.fill(t, one.most-1, func(ids catalog.IDs) fsm.ScopeID {
			return ids.IdentitiesOf(servicetest.AliceID, one.kind)
		}, func(ids catalog.IDs, i int) (fsm.Ref, any) {
			id := &kms.Identity{Schema: 1, Account: servicetest.AliceID, ID: fmt.Sprint(i), Type: one.kind,
				Name: fmt.Sprint("n", i), Path: "/"}
			return ids.Identity(servicetest.AliceID, id.Key()), id
		})
		w.checkLastSlot(t, one.op, one.q, servicetest.IdentityKindOf(map[string]string{kms.TypeUser: "user/",
			kms.TypeGroup: "group/", kms.TypeRole: "role/"}[one.kind]).CreateRequest("over", ""))
	}
	w.fill(t, 1499, func(ids catalog.IDs) fsm.ScopeID { return ids.PoliciesOf(servicetest.AliceID) },
		func(ids catalog.IDs, i int) (fsm.Ref, any) {
			p := &kms.ManagedPolicy{Schema: 1, Account: servicetest.AliceID, ID: fmt.Sprint(i),
				Name: fmt.Sprint("n", i),
				Path: "/"}
			return ids.ManagedPolicy(servicetest.AliceID, p.Name), p
		})
	w.checkLastSlot(t, kms.OpCreatePolicy, &kms.CreatePolicyRequest{Name: "last", PolicyDocument: servicetest.AllowAll},
		&kms.CreatePolicyRequest{Name: "over", PolicyDocument: servicetest.AllowAll})
	w.fill(t, 99, func(ids catalog.IDs) fsm.ScopeID { return ids.ProvidersOf(servicetest.AliceID) },
		func(ids catalog.IDs, i int) (fsm.Ref, any) {
			p := &kms.Provider{Schema: 1, Account: servicetest.AliceID, Type: kms.ProviderOIDC,
				Name: fmt.Sprint("n", i)}
			return ids.Provider(servicetest.AliceID, p.Type, p.Name), p
		})
	anchor := func(name string) any {
		return &kms.CreateTrustAnchorRequest{Name: name, Certificate: servicetest.AuthorityPEM,
			Mappings: []kms.CertificateMapping{{Role: "r", CommonName: "c"}}}
	}
	w.checkLastSlot(t, kms.OpCreateTrustAnchor, anchor("last"), anchor("over"))
	// A listing returns each of them exactly once.
	seen, marker := map[string]bool{}, ""
	for {
		a := w.Must(t, w.Alice, kms.OpListUsers, &kms.ListRequest{Limit: 999, Marker: marker}).(*kms.ListUsersAnswer)
		for _, u := range a.Users {
			seen[u.Name] = true
		}
		if marker = a.NextMarker; marker == "" {
			break
		}
	}
	if len(seen) != 5000 {
		t.Errorf("%d users are listed", len(seen))
	}
	w.Must(t, w.Alice, kms.OpListPolicies, &kms.ListRequest{Limit: 1000})
}

// checkLastSlot checks that one more object fits and the next does not. Of two concurrent writers that both see the
// free slot, only one succeeds.
func (w *world) checkLastSlot(t *testing.T, op *kms.Operation, last, over any) {
	t.Helper()
	other := w.Cluster.Node(servicetest.Options{})
	w.SetFaults(servicetest.BeforeFirstProposal(func() {
		_, err := other.Do(w.Alice, op, last)
		servicetest.Want(t, op.Name+", the last", err, "")
	}))
	_, err := w.Do(w.Alice, op, over)
	servicetest.Want(t, op.Name+", over the limit under a race", err, kms.CodeLimitExceeded)
	_, err = w.Do(w.Alice, op, over)
	servicetest.Want(t, op.Name+", over the limit", err, kms.CodeLimitExceeded)
}

// Policy version numbers increase and are never reused. The default version cannot be deleted.
func TestPolicyVersions(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	arn := w.NewPolicy(t, "p", servicetest.Permit("kms:Encrypt", "*"))
	create := func(action string, set bool) (string, error) {
		a, err := w.Do(w.Alice, kms.OpCreatePolicyVersion, &kms.CreatePolicyVersionRequest{PolicyARN: arn,
			PolicyDocument: servicetest.Permit(action, "*"), SetAsDefault: set})
		if err != nil {
			return "", err
		}
		v := a.(*kms.PolicyVersionAnswer).PolicyVersion
		if v.IsDefaultVersion != set || v.Document != string(servicetest.Permit(action, "*")) {
			t.Errorf("made %+v", v)
		}
		return v.VersionID, nil
	}
	version := func(op *kms.Operation, id string) error {
		_, err := w.Do(w.Alice, op, &kms.PolicyVersionRequest{PolicyARN: arn, VersionID: id})
		return err
	}
	key := w.CreateKey(w.Alice)
	who := w.NewUser(t, "u", "")
	w.Must(t, w.Alice, kms.OpAttachUserPolicy, &kms.AttachPolicyRequest{Name: "u", PolicyARN: arn})
	servicetest.Want(t, "v1", servicetest.TryEncrypt(w.Node, who, key), "")
	for i := 2; i <= 5; i++ {
		id, err := create("kms:Decrypt", false)
		servicetest.Want(t, "version", err, "")
		if id != fmt.Sprint("v", i) {
			t.Errorf("version %s", id)
		}
	}
	_, err := create("kms:Decrypt", false)
	servicetest.Want(t, "v6", err, kms.CodeLimitExceeded)
	servicetest.Want(t, "a version that is not the default changes nothing", servicetest.TryEncrypt(w.Node, who, key),
		"")
	servicetest.Want(t, "delete the default", version(kms.OpDeletePolicyVersion, "v1"), kms.CodeDeleteConflict)
	servicetest.Want(t, "set the default", version(kms.OpSetDefaultPolicyVersion, "v3"), "")
	servicetest.Want(t, "the default counts", servicetest.TryEncrypt(w.Node, who, key), kms.CodeAccessDenied)
	servicetest.Want(t, "delete", version(kms.OpDeletePolicyVersion, "v5"), "")
	servicetest.Want(t, "delete again", version(kms.OpDeletePolicyVersion, "v5"), kms.CodeNotFound)
	servicetest.Want(t, "set what is gone", version(kms.OpSetDefaultPolicyVersion, "v5"), kms.CodeNotFound)
	for _, id := range []string{"", "5", "V1", "v01", "v0", "v-1", "v18446744073709551617"} {
		servicetest.Want(t, "version "+id, version(kms.OpDeletePolicyVersion, id), kms.CodeNotFound)
	}
	id, err := create("kms:Encrypt", true)
	servicetest.Want(t, "another", err, "")
	if id != "v6" {
		t.Errorf("a number comes again: %s", id)
	}
	servicetest.Want(t, "the new default", servicetest.TryEncrypt(w.Node, who, key), "")
	p := w.Must(t, w.Alice, kms.OpGetPolicy, &kms.PolicyRequest{PolicyARN: arn}).(*kms.PolicyAnswer).Policy
	if p.DefaultVersionID != "v6" || p.AttachmentCount != 1 {
		t.Errorf("policy %+v", p)
	}
	listed := w.Must(t, w.Alice, kms.OpListPolicyVersions,
		&kms.PolicyRequest{PolicyARN: arn}).(*kms.ListPolicyVersionsAnswer).Versions
	ids := ""
	for _, v := range listed {
		ids += v.VersionID
		if v.Document != "" || v.IsDefaultVersion != (v.VersionID == "v6") {
			t.Errorf("listed %+v", v)
		}
	}
	if ids != "v1v2v3v4v6" {
		t.Errorf("versions %s", ids)
	}
	for id, text := range map[string]string{"": string(servicetest.Permit("kms:Encrypt", "*")),
		"v2": string(servicetest.Permit("kms:Decrypt", "*"))} {
		a := w.Must(t, w.Alice, kms.OpGetPolicyVersion, &kms.GetPolicyVersionRequest{PolicyARN: arn,
			VersionID: id}).(*kms.PolicyVersionAnswer)
		if a.PolicyVersion.Document != text {
			t.Errorf("version %q is %s", id, a.PolicyVersion.Document)
		}
	}
}

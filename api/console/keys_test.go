package console

import (
	"bytes"
	"encoding/pem"
	"fmt"
	"net/url"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/auth/vocabulary"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func (s *site) keyPolicy(key string) string {
	return s.must(kms.OpGetKeyPolicy, &kms.KeyRequest{KeyID: key}).(*kms.GetKeyPolicyAnswer).Policy
}

func (s *site) may(principal, action, key string) bool {
	r := &kms.SimulateRequest{PrincipalARN: servicetest.IAMARN(s.account, principal), Action: action, Resource: key}
	return s.must(kms.OpSimulatePrincipalPolicy, r).(*kms.SimulateAnswer).Verdict.Decision == "allowed"
}

func TestANewKeyHasItsAdministratorsAndUsers(t *testing.T) {
	s := newSite(t)
	s.newUser("ann", "")
	s.newUser("shop", "")
	s.newUser("old", "kms:Encrypt")
	s.signInAs("maker", "kms:CreateKey")
	if has(s.send("/ui/keys/new?users=user/ann&user=user/ann", ""), "user/ann") {
		t.Error("a link names a user")
	}
	if w := s.send("/ui/keys/new", "do=create&users=user/nobody"); !has(w, "there is no") {
		t.Errorf("a user who does not exist: %d", w.Code)
	}
	page := s.send("/ui/keys/new", "do=create&admin=user/ann&users=user/shop,").Header().Get("Location")
	key := path.Base(page)
	if w := s.send(page+"/policy", ""); !has(w, "Edit the policy") {
		t.Fatalf("the creator is locked out: %s", w.Body)
	}
	for _, op := range kms.Operations {
		if op.Resource != kms.ResourceKey && op.Resource != kms.ResourceAlias || op == kms.OpRetireGrant ||
			op == kms.OpGetPublicKey {
			continue
		}
		uses := op == kms.OpDescribeKey || op.Usage == kms.EncryptDecrypt
		if s.may("user/ann", op.Action, key) == op.Crypto || s.may("user/shop", op.Action, key) != uses {
			t.Errorf("%s is allowed to the wrong people: see administration in keypolicy.go", op.Action)
		}
	}
	if !s.may("user/maker", "kms:PutKeyPolicy", key) || !s.may("user/old", "kms:Encrypt", key) {
		t.Error("the creator, or the account's policies, no longer count")
	}
	document, _ := policy.Parse(policy.KeyPolicy, s.keyPolicy(key))
	if warnings := policy.Lint(document, vocabulary.All()); warnings != nil {
		t.Error(warnings)
	}
	plain := path.Base(s.send("/ui/keys/new", "do=create").Header().Get("Location"))
	if s.keyPolicy(plain) != string(servicetest.DefaultPolicy(s.account)) {
		t.Error("a key for which nobody is named lacks the default policy")
	}
}

func TestARoleThatCreatesAKeyAdministersIt(t *testing.T) {
	s := newSite(t)
	who := s.newUser("ann", "sts:AssumeRole")
	for i, actions := range []string{"kms:CreateKey iam:GetRole", "kms:CreateKey"} {
		role := fmt.Sprint("r", i)
		s.must(kms.OpCreateRole, &kms.CreateRoleRequest{Name: role, Path: "/teams/",
			AssumeRolePolicyDocument: servicetest.TrustPolicy(servicetest.IAMARN(s.account, "root"))})
		s.must(kms.OpPutRolePolicy, &kms.PutInlinePolicyRequest{Name: role, PolicyName: "own",
			PolicyDocument: servicetest.Permit(actions, "*")})
		s.send(signInPath,
			url.Values{"id": {who.AccessKeyID}, "secret": {who.Secret}, "role": {"teams/" + role}}.Encode())
		page := s.send("/ui/keys/new", "do=create&users=user/ann").Header().Get("Location")
		if w := s.send(page+"/policy", ""); !has(w, "Edit the policy") || has(w, "role/teams/"+role) != (i == 0) {
			t.Errorf("with %s: %s", actions, w.Body)
		}
	}
}

// The form offers exactly the operations that a grant can have.
func TestGrantsOfferWhatTheKeyCanDo(t *testing.T) {
	s := newSite(t)
	for usage, spec := range map[kms.KeyUsage]kms.KeySpec{
		kms.EncryptDecrypt: kms.SymmetricDefault, kms.SignVerify: "ECC_NIST_P256",
		kms.KeyAgreement: "ECC_NIST_P256", kms.GenerateVerifyMac: "HMAC_256",
		kms.EncapsulateDecapsulate: "ML_KEM_768"} {
		key := s.must(kms.OpCreateKey, &kms.CreateKeyRequest{KeySpec: spec, KeyUsage: usage}).(*kms.KeyAnswer).Key
		offered := append(usesOf(key.KeySpec, usage), "CreateGrant", "RetireGrant")
		for _, o := range kms.GrantOperations {
			_, err := s.Do(s.root, kms.OpCreateGrant, &kms.CreateGrantRequest{KeyID: key.KeyID, DryRun: true,
				GranteePrincipal: servicetest.IAMARN(s.account, "root"), Operations: []kms.GrantOperation{o}})
			if (kms.CodeOf(err) != kms.CodeValidation) != slices.Contains(offered, o) {
				t.Errorf("%s, %s: %v", usage, o, err)
			}
		}
	}
}

func TestMakingAGrant(t *testing.T) {
	s := newSite(t).signIn()
	s.newUser("shop", "")
	key := s.CreateKey(s.root)
	page := keyPageIn("us-east-1", key) + "/grants"
	if has(s.send(page+"?grantee=planted&operation=Decrypt", ""), "planted") {
		t.Error("a link fills in a grant")
	}
	for form, why := range map[string]string{"grantee=shop": "at least one",
		"grantee=shpo&operation=Decrypt": "has no"} {
		if w := s.send(page, "do=grant&"+form); !has(w, why) {
			t.Errorf("%s: %d", form, w.Code)
		}
	}
	for range 2 {
		s.send(page, "do=grant&once=1&grantee=shop&operation=Encrypt&operation=Decrypt&context=a=b")
	}
	grants := s.must(kms.OpListGrants, &kms.ListGrantsRequest{KeyID: key}).(*kms.ListGrantsAnswer).Grants
	if len(grants) != 1 || grants[0].Constraints.EncryptionContextSubset["a"] != "b" || !strings.Contains(
		commandsOf(s.send(page, "")), "user/shop --operation Decrypt --operation Encrypt --context-subset a=b") {
		t.Errorf("%+v", grants)
	}
}

func TestDownloadingAPublicKey(t *testing.T) {
	s := newSite(t).signIn()
	key := s.must(kms.OpCreateKey, &kms.CreateKeyRequest{KeySpec: "ECC_NIST_P256",
		KeyUsage: kms.SignVerify}).(*kms.KeyAnswer).Key
	want := s.must(kms.OpGetPublicKey, &kms.GetPublicKeyRequest{KeyID: key.KeyID}).(*kms.GetPublicKeyAnswer).PublicKey
	der, text := s.send(keyPage(key.ARN)+"?download=der", ""), s.send(keyPage(key.ARN)+"?download=pem", "")
	block, _ := pem.Decode(text.Body.Bytes())
	if !bytes.Equal(der.Body.Bytes(), want) || block == nil || !bytes.Equal(block.Bytes, want) ||
		text.Header().Get("Content-Disposition") != "attachment; filename="+key.KeyID+".pem" {
		t.Errorf("%v %s", text.Header(), text.Body)
	}
	s.signInAs("ann", "kms:DescribeKey")
	if w := s.send(keyPage(key.ARN)+"?download=pem", ""); w.Code != 403 || !has(w, "kms:GetPublicKey") {
		t.Errorf("without the right: %d", w.Code)
	}
}

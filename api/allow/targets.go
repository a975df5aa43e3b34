package allow

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/kms"
)

// right is a word that stands for some actions. The first action is the one that the right is known by.
type right struct {
	word      string
	actions   []string
	keyAction string // what a right on secrets needs of their key, if anything

	// pattern is written instead of the actions if other rights have them too, so that a policy shows which was given.
	pattern string
}

// written returns the right's actions as a policy names them.
func (r right) written() []string {
	if r.pattern != "" {
		return []string{r.pattern}
	}
	return r.actions
}

// isPartOfOthers reports whether the usual rights together include this one.
func (r right) isPartOfOthers() bool { return r.pattern != "" }

var keyRights = map[kms.KeyUsage][]right{
	kms.EncryptDecrypt: {
		{word: "encrypt", actions: []string{"kms:Encrypt", "kms:GenerateDataKey*", "kms:ReEncryptTo"}},
		{word: "decrypt", actions: []string{"kms:Decrypt", "kms:ReEncryptFrom"}},
		{word: "re-encrypt", actions: []string{"kms:ReEncryptFrom", "kms:ReEncryptTo"}, pattern: "kms:ReEncrypt*"}},
	kms.SignVerify: {{word: "sign", actions: []string{"kms:Sign"}}, {word: "verify", actions: []string{"kms:Verify"}}},
	kms.GenerateVerifyMac: {
		{word: "generate-mac", actions: []string{"kms:GenerateMac"}},
		{word: "verify-mac", actions: []string{"kms:VerifyMac"}}},
	kms.KeyAgreement: {{word: "derive-shared-secret", actions: []string{"kms:DeriveSharedSecret"}}},
	kms.EncapsulateDecapsulate: {
		{word: "encapsulate", actions: []string{"kms:Encapsulate"}},
		{word: "decapsulate", actions: []string{"kms:Decapsulate"}}},
}

var folderRights = []right{
	{word: "read", actions: []string{"kv:GetSecret", "kv:DescribeSecret", "kv:ListSecrets"}, keyAction: "kms:Decrypt"},
	{word: "write", actions: []string{"kv:PutSecret"}, keyAction: "kms:Encrypt"},
	{word: manage, actions: []string{"kv:DestroySecretVersions", "kv:DestroySecret", "kv:DeleteSecretVersions",
		"kv:UndeleteSecretVersions", "kv:UpdateSecret"}},
}

const manage = "manage"

// secretRights lacks kv:ListSecrets, which would reveal the other names that begin with the secret's name.
var secretRights = []right{
	{word: "read", actions: []string{"kv:GetSecret", "kv:DescribeSecret"}, keyAction: "kms:Decrypt"},
	folderRights[1], folderRights[2],
}

// KeyRights returns the rights that there are on a key with a usage.
func KeyRights(usage kms.KeyUsage) []string { return wordsOf(keyRights[usage]) }

// FolderRights returns the rights that there are on a secret or folder.
func FolderRights() []string { return wordsOf(folderRights) }

func wordsOf(rights []right) []string {
	words := []string{}
	for _, r := range rights {
		words = append(words, r.word)
	}
	return words
}

// Target is a key, a secret or a folder of secrets.
type Target struct {
	policy        string // the name of the inline policy
	resource      string // as the policy names it
	rights, usual []right
	vaultOnly     []right  // the rights on a key that only the Vault API can use
	always        []string // the actions that come with any right

	name          string // of the secret or folder; empty for a key
	pattern, keys string // the patterns for the names of the secrets, and for the account's keys
}

// Key looks a key up. The policy names it by its ARN, so moving an alias moves no right.
func Key(r *names.Resolver, typed string) (*Target, error) {
	answer, err := names.Call[kms.KeyAnswer](r, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: names.Key(typed)})
	if err != nil {
		return nil, err
	}
	k := &answer.Key
	t := &Target{policy: "key-" + k.KeyID, resource: k.ARN, rights: keyRights[k.KeyUsage],
		always: []string{kms.OpDescribeKey.Action}}
	t.usual = t.where(func(one right) bool { return !one.isPartOfOthers() })
	t.vaultOnly = vaultOnlyRights(k)
	t.rights = slices.Concat(t.rights, t.vaultOnly)
	if k.KeySpec != kms.SymmetricDefault && k.KeyUsage != kms.GenerateVerifyMac {
		t.always = append(t.always, kms.OpGetPublicKey.Action)
	}
	if ref, err := kms.ParseKeyRef(k.ARN); err == nil && k.MultiRegion { // Its replicas have the same id.
		t.policy += "-" + ref.Scope.Region
	}
	return t, nil
}

// vaultOnlyRights returns what transit can do with a key beyond its usage. A key's description does not show whether an
// RSA key is one of transit's, so every RSA signing key counts.
func vaultOnlyRights(k *kms.KeyMetadata) []right {
	switch {
	case k.KeyUsage == kms.SignVerify && k.KeySpec.IsRSA():
		return slices.Concat(keyRights[kms.EncryptDecrypt], keyRights[kms.GenerateVerifyMac])
	case k.KeyUsage == kms.SignVerify || k.KeyUsage == kms.EncryptDecrypt:
		return keyRights[kms.GenerateVerifyMac]
	}
	return nil
}

// policyHashDigits is the length of the hash that ends the name of a policy for secrets.
const policyHashDigits = 8

func (t *Target) isVaultOnly(one right) bool { return has(t.vaultOnly, one) }

func (t *Target) isFolder() bool { return strings.HasSuffix(t.name, "/") }

// Secrets returns the target for a secret in every region, or for a folder if the name ends with a slash. Neither needs
// to exist yet.
func Secrets(r *names.Resolver, name string) (*Target, error) {
	parts := strings.Split(strings.TrimSuffix(name, "/"), "/")
	odd := func(part string) bool { return strings.Trim(part, ".") == "" || strings.ContainsAny(part, "*?") }
	if !strings.Contains(name, "/") || slices.ContainsFunc(parts, odd) || kms.IsReservedMount(parts[0]) ||
		len(name) > 512 || strings.HasPrefix(name, "arn:") {
		return nil, kms.Errorf(kms.CodeValidation, "%.60q is not the name of a secret or folder. Use a name such as "+
			"kv/shop/db for a secret, or kv/shop/ for a folder. The name must begin with the mount path and "+
			"contain no wildcards.", name)
	}
	partition, account, err := r.Home()
	if err != nil {
		return nil, err
	}
	readable := strings.Map(func(c rune) rune {
		if 'a' <= c && c <= 'z' || '0' <= c && c <= '9' {
			return c
		}
		return '-'
	}, strings.ToLower(strings.Join(parts, "/")+"/"))
	t := &Target{policy: fmt.Sprintf("secrets-%.64s%.*x", readable, policyHashDigits/2, sha256.Sum256([]byte(name))),
		rights: secretRights, name: name, pattern: strings.ReplaceAll(name, "$", "${$}"),
		keys: "arn:" + partition + ":kms:*:" + account + ":key/*"}
	if t.isFolder() {
		t.rights = folderRights
		t.pattern += "*"
	}
	t.usual = t.rights[:1]
	t.resource = "arn:" + partition + ":kv:*:" + account + ":secret/" + t.pattern
	return t, nil
}

type document struct {
	Version   string
	Statement []statement
}

type statement struct {
	Effect    string
	Action    []string
	Resource  string
	Condition map[string]map[string]string `json:",omitempty"`
}

// document returns the policy that gives exactly some rights. Its text must stay as it is in later releases, or they
// take the policies of this one for edited.
func (t *Target) document(rights []right, compact bool) string {
	var actions, keyActions []string
	for _, r := range rights {
		actions = append(actions, r.written()...)
		if r.keyAction != "" {
			keyActions = append(keyActions, r.keyAction)
		}
	}
	d := document{"2012-10-17", []statement{{"Allow", append(actions, t.always...), t.resource, nil}}}
	if keyActions != nil {
		d.Statement = append(d.Statement, statement{"Allow", keyActions, t.keys, map[string]map[string]string{
			"Bool": {"kv:ViaSecret": "true"}, "StringLike": {"kms:EncryptionContext:kv:name": t.pattern}}})
	}
	text, _ := json.MarshalIndent(d, "", "  ") // Encoding strings cannot fail.
	if compact {
		text, _ = json.Marshal(d)
	}
	return string(text)
}

// where returns the target's rights that pass a test, in their fixed order.
func (t *Target) where(test func(right) bool) []right {
	return slices.DeleteFunc(slices.Clone(t.rights), func(r right) bool { return !test(r) })
}

// read returns the rights and the resource of a policy's first statement.
func (t *Target) read(text string) (rights []right, resource string) {
	var d document
	if json.Unmarshal([]byte(text), &d) != nil || len(d.Statement) == 0 {
		return nil, ""
	}
	first := d.Statement[0]
	return t.where(func(r right) bool { return slices.Contains(first.Action, r.written()[0]) }), first.Resource
}

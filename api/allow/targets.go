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
	keyAction string // what a right on secrets needs of their key
}

var keyRights = map[kms.KeyUsage][]right{
	kms.EncryptDecrypt: {
		{word: "encrypt", actions: []string{"kms:Encrypt", "kms:GenerateDataKey*", "kms:ReEncryptTo"}},
		{word: "decrypt", actions: []string{"kms:Decrypt", "kms:ReEncryptFrom"}}},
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
	{"read", []string{"kv:GetSecret", "kv:DescribeSecret", "kv:ListSecrets"}, "kms:Decrypt"},
	{"write", []string{"kv:PutSecret"}, "kms:Encrypt"},
}

// KeyRights returns the rights that there are on a key with a usage.
func KeyRights(usage kms.KeyUsage) []string { return wordsOf(keyRights[usage]) }

// FolderRights returns the rights that there are on a folder of secrets.
func FolderRights() []string { return wordsOf(folderRights) }

func wordsOf(rights []right) []string {
	words := []string{}
	for _, r := range rights {
		words = append(words, r.word)
	}
	return words
}

// Target is a key or a folder of secrets.
type Target struct {
	policy        string // the name of the inline policy
	resource      string // as the policy names it
	rights, usual []right
	always        []string // the actions that come with any right

	folder        string // empty for a key
	pattern, keys string // what the folder's names match, and what the account's keys do
}

// Key looks a key up. The policy names it by its ARN, so moving an alias moves no right.
func Key(r *names.Resolver, typed string) (*Target, error) {
	answer, err := names.Call[kms.KeyAnswer](r, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: names.Key(typed)})
	if err != nil {
		return nil, err
	}
	k := &answer.Key
	t := &Target{policy: "key-" + k.KeyID, resource: k.ARN, rights: keyRights[k.KeyUsage],
		usual: keyRights[k.KeyUsage], always: []string{kms.OpDescribeKey.Action}}
	if k.KeySpec != kms.SymmetricDefault && k.KeyUsage != kms.GenerateVerifyMac {
		t.always = append(t.always, kms.OpGetPublicKey.Action)
	}
	if ref, err := kms.ParseKeyRef(k.ARN); err == nil && k.MultiRegion { // Its replicas have the same id.
		t.policy += "-" + ref.Scope.Region
	}
	return t, nil
}

const folderPolicyPrefix = "secrets-"

// Folder returns the target for the secrets whose names begin with a folder, in every region. It need not exist yet.
func Folder(r *names.Resolver, folder string) (*Target, error) {
	parts := strings.Split(strings.TrimSuffix(folder, "/"), "/")
	odd := func(part string) bool { return strings.Trim(part, ".") == "" || strings.ContainsAny(part, "*?") }
	if !strings.HasSuffix(folder, "/") || slices.ContainsFunc(parts, odd) || kms.IsReservedMount(parts[0]) ||
		len(folder) > 511 {
		return nil, kms.Errorf(kms.CodeValidation, "%.60q is not a folder of secrets. One begins with its mount, "+
			"ends with a slash and has no wildcard, such as kv/shop/.", folder)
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
	}, strings.ToLower(folder))
	pattern := strings.ReplaceAll(folder, "$", "${$}") + "*"
	return &Target{policy: fmt.Sprintf("%s%.64s%.4x", folderPolicyPrefix, readable, sha256.Sum256([]byte(folder))),
		resource: "arn:" + partition + ":kv:*:" + account + ":secret/" + pattern,
		rights:   folderRights, usual: folderRights[:1],
		folder: folder, pattern: pattern, keys: "arn:" + partition + ":kms:*:" + account + ":key/*"}, nil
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
func (t *Target) document(rights []right) string {
	var actions, keyActions []string
	for _, r := range rights {
		actions = append(actions, r.actions...)
		keyActions = append(keyActions, r.keyAction)
	}
	d := document{"2012-10-17", []statement{{"Allow", append(actions, t.always...), t.resource, nil}}}
	if t.folder != "" {
		d.Statement = append(d.Statement, statement{"Allow", keyActions, t.keys, map[string]map[string]string{
			"Bool": {"kv:ViaSecret": "true"}, "StringLike": {"kms:EncryptionContext:kv:name": t.pattern}}})
	}
	text, _ := json.MarshalIndent(d, "", "  ") // Encoding strings cannot fail.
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
	return t.where(func(r right) bool { return slices.Contains(first.Action, r.actions[0]) }), first.Resource
}

package main

import (
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"

	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

// sees runs a command that must succeed and print each text, or not print it if it begins with "!".
func (p person) sees(line string, texts ...string) {
	p.t.Helper()
	code, out, problem := lockstep(p.t, p.env, p.input, strings.Fields(line)...)
	all := strings.Join(strings.Fields(out+problem), " ")
	for _, text := range texts {
		if bare, absent := strings.CutPrefix(text, "!"); code != 0 || strings.Contains(all, bare) == absent {
			p.t.Errorf("%s: status %d, want %q:\n%s%s", line, code, text, out, problem)
		}
	}
}

func TestAllowGroupAndSecret(t *testing.T) {
	root := newRoot(t)
	ann := root.hires("ann")
	root.does("group create team", "group add-user team ann", "key create --alias k", "secret put kv/a/db a=b --key k",
		"secret put kv/a/db2 a=b", "secret put kv/a/db/inner a=b")
	root.sees("secret allow kv/a/db --group team", "!Warning")
	ann.does("secret get kv/a/db")
	ann.isDenied("secret get kv/a/db2", "secret get kv/a/db/inner", "secret list kv/a/", "secret put kv/a/db a=c")
	root.gets(1, "secret disallow kv/a/ --group team", "secret kv/a/db")
	root.gets(1, "secret disallow kv/a/db --user ann", "may still read")
	root.sees("secret disallow kv/a/db --group team", "!Warning")
	ann.isDenied("secret get kv/a/db")

	root.does("key allow k --group team", "key allow k --user ann --to decrypt")
	ann.does("encrypt k")
	root.sees("key disallow k --group team", "user/ann may still decrypt", "!still encrypt")
	root.piping(`{"Statement":{"Effect":"Deny","Action":"kms:*","Resource":"*"}}`).does("user policy put ann deny")
	root.sees("key allow k --group team", "1 of 1 members still may not encrypt")
}

func TestAllowManyFolders(t *testing.T) {
	root := newRoot(t)
	shop := root.hires("shop")
	line := func(i int) string { return fmt.Sprintf("secret allow kv/teams/team-%d/ --user shop", i) }
	var wg sync.WaitGroup
	for first := range 2 {
		wg.Go(func() {
			for i := first; i < 200; i += 2 {
				root.does(line(i))
			}
		})
	}
	wg.Wait()
	if n := strings.Count(root.does("user policy list shop"), "secrets-"); n != 200 {
		t.Fatalf("%d of 200 policies were kept", n)
	}
	for i := 200; i < 250; i++ {
		lockstep(t, root.env, "", strings.Fields(line(i))...)
	}
	root.gets(1, line(250), "--group")
	root.does("access suspend user/shop --yes", "access resume user/shop")
	for _, folder := range []string{"kv/teams/team-0/", "kv/teams/team-199/"} { // an indented and a compact policy
		shop.does("secret list " + folder)
		root.does("secret disallow " + folder + " --user shop")
		shop.isDenied("secret list " + folder)
	}
}

// The name and the text of a policy must not change, or permissions from earlier releases could not be removed.
func TestAllowKeepsItsPolicyNames(t *testing.T) {
	root := newRoot(t)
	root.does("user create shop", "secret allow kv/shop/ --user shop")
	root.gets(0, "user policy get shop secrets-kv-shop-2904cfd6", "{\n  \"Version\"")
}

func TestReviewShowsConditionalAndIndirectAccess(t *testing.T) {
	root := newRoot(t)
	ann := root.hires("ann")
	root.createsRole("app")
	root.does("user create bob", "key create --alias k", "key allow k --user ann", "secret put kv/a/db a=b")
	root.sees("key disallow k --user ann", "!Warning")
	root.piping(string(st.Permit("kms:Decrypt", "*", `{"StringEquals":{"kms:EncryptionContext:app":"x"}}`))).
		does("user policy put ann own")
	root.sees("key disallow k --user ann", "user/ann may still decrypt", "EncryptionContext:app", "!still encrypt")
	root.sees("key disallow k --user ann -o json", `"remaining"`, `"access": "conditional"`)
	const explain = "policy explain --principal ann --action decrypt --resource k"
	root.sees(explain, "Access is conditional", "(implicitDeny)")
	root.sees(explain+" --context kms:EncryptionContext:app=x", "!conditional", "(allowed)")

	root.piping(string(st.Permit("sts:AssumeRole", "*"))).does("user policy put ann assume")
	root.does("key allow k --role app", "secret allow kv/a/ --role app")
	root.sees("key disallow k --user ann", "may still encrypt by assuming role/app")
	root.sees("secret disallow kv/a/ --user ann", "may still read by assuming role/app")
	root.sees("who-can k decrypt", "PRINCIPAL SOURCE POLICY STATEMENT GRANT ACCESS", "user/ann identity policy arn:",
		"user/ann own - - conditional [1]", "user/ann by assuming role/app - - - yes", "!bob", "!Warning",
		"EncryptionContext:app", "Not checked:")
	_, rows, _ := strings.Cut(root.does("who-can k decrypt"), "\n")
	_, page, _ := strings.Cut(root.does("who-can k decrypt --limit 1"), "\n")
	for row := range strings.Lines(rows + page) {
		if !strings.HasPrefix(row, "arn:") {
			t.Errorf("a script would read this line as a principal: %q", row)
		}
	}
	root.sees("who-can k decrypt -o json", "!Not checked:")
	root.sees("who-can kv/a/ read", "user/ann", "!bob", "!Warning")
	root.sees("who-can kv/a/bd read", "Warning")
	root.sees("who-can nowhere get-object", "Warning")
	root.sees("access show ann", "alias/k", "By assuming role/app", "kv/a/", ann.env["LOCKSTEP_ACCESS_KEY_ID"])
	root.hires("auditor --policy LockstepAuditor").does("who-can kv/a/ read", "access show ann", explain)
	ann.sees("access show", "user/ann", "Decrypt")
	ann.isDenied("access show user/bob")
	root.does("access suspend user/ann --yes")
	root.sees("access show ann", "suspended")

	clerk := root.hires("clerk")
	root.piping(string(st.Permit("iam:*UserPolicy kms:DescribeKey", "*"))).does("user policy put clerk own")
	clerk.sees("key disallow k --user bob", "Could not check", "you lack a permission")
}

// A Deny on other networks refuses a simulated request, which has no address, but not the real ones.
func TestAllowUnderAConditionalDeny(t *testing.T) {
	root := newRoot(t)
	ann := root.hires("ann")
	root.piping(`{"Statement":{"Effect":"Deny","Action":"*","Resource":"*",
		"Condition":{"NotIpAddress":{"aws:SourceIp":"127.0.0.0/8"}}}}`).does("user policy put ann network")
	root.does("key create --alias k")
	root.sees("key allow k --user ann", "127.0.0.0/8")
	ann.does("encrypt k")
}

func TestDisallowNamesWhatItDidNotCheck(t *testing.T) {
	root := newRoot(t)
	root.does("user create shop", "key create --alias orders", "key allow orders --user shop")
	root.gets(0, "key disallow orders --user shop", "Not checked: role sessions")
}

func TestWhoCanWithSimulationsLimitedByARN(t *testing.T) {
	root := newRoot(t)
	clerk := root.hires("clerk")
	root.does("user create ann", "user create bob", "secret put kv/a/db a=b", "secret allow kv/a/ --user ann")
	root.piping(string(st.Permit("kv:*", "*", `{"IpAddress":{"aws:SourceIp":"192.0.2.0/24"}}`))).
		does("user policy put bob own")
	root.piping(string(st.Permit("iam:List*", "*"))).does("user policy put clerk list")
	clerk.isDenied("who-can kv/a/db read")
	root.piping(string(st.Permit("iam:SimulatePrincipalPolicy", "arn:aws:iam::*:root arn:aws:iam::*:user/*"))).
		does("user policy put clerk simulate")
	clerk.sees("who-can kv/a/db read", "user/ann", "user/bob", "192.0.2.0/24", "!user/clerk", "access through roles")
}

func TestDisallowOfAFolderWithoutItsSlash(t *testing.T) {
	root := newRoot(t)
	const line, advice = "secret disallow kv/shop --user ann", "For the folder, write kv/shop/."
	root.does("user create ann", "secret allow kv/shop/eu/ --user ann")
	root.gets(1, line, advice)
	root.does("secret put kv/shop a=b", line, "secret allow kv/shop/ --user ann")
	root.gets(1, line, "Nothing was removed: ann keeps")
	root.does("secret allow kv/shop --user ann")
	root.sees(line, advice)
	root.gets(1, "secret disallow kv/shop/ --user ann", "Removed the permission to read that")
}

func TestExplainCoversMoreThanTheAction(t *testing.T) {
	root := newRoot(t)
	ann := root.hires("ann")
	root.createsRole("app")
	root.does("key create --alias k", "secret put kv/db a=b --key k")
	root.piping(string(st.Permit("kv:* kmip:* sts:*", "*"))).does("user policy put ann own")
	const explain = "policy explain --principal ann --action "
	ann.isDenied("secret get kv/db")
	root.sees(explain+"read --resource kv/db", "may not do", "the secret's key", "!(allowed)")
	root.sees(explain+"get-object --resource mysql", "may not do", "KMIP clients")
	root.does("key allow k --user ann")
	root.sees(explain+"read --resource kv/db", "may do", "!but")
	root.sees(explain+"assume-role --resource app", "may do")
	root.does("access suspend role/app --yes")
	root.sees(explain+"assume-role --resource app", "may not do", "the role is suspended")
	root.does("access suspend user/ann --yes")
	root.sees(explain+"decrypt --resource k", "may not do", "ann is suspended", "!(allowed)")
}

func TestReviewsNameSuspendedIdentities(t *testing.T) {
	root := newRoot(t)
	root.createsRole("app")
	root.does("key create --alias k", "user create ann", "user create bob", "key allow k --role app",
		"access suspend user/ann --yes", "access suspend user/bob --yes", "access suspend role/app --yes",
		"key allow k --user ann", "group create team", "group add-user team ann")
	root.sees("who-can k decrypt", "user ann is suspended", "role app is suspended", "!bob", "!user/ann")
	root.sees("key disallow k --group team", "user ann is suspended", "through suspended roles")
}

func TestWhoCanAdvisesOnItsArguments(t *testing.T) {
	root := newRoot(t)
	root.does("key create --alias app", "secret put kv/a/db a=b")
	root.gets(1, "who-can decrypt app", "who-can app decrypt")
	root.gets(1, "who-can kms:Decrypt app", "who-can app kms:Decrypt")
	root.gets(1, "who-can read kv/a/db", "who-can kv/a/db read")
	root.gets(1, "who-can kv/a/db raed", "read, write or list")
	root.gets(1, "who-can kv/a/db decrypt", "For a secret or folder")
	root.sees("who-can app kms:Sing", "such as kms:Sign")
	root.gets(1, "who-can app encrpyt", "such as kms:Encrypt")
	root.sees("who-can kv/a/ list", ":root", "!Warning")
	root.sees("who-can kv/a/db get", ":root", "!Warning")
}

func TestAllowWhatOnlyTransitDoes(t *testing.T) {
	root := newRoot(t)
	root.does("user create ann", "group create team", "group add-user team ann", "key create --alias aes",
		"key create --alias rsa --key-spec RSA_2048 --key-usage SIGN_VERIFY",
		"key create --alias ec --key-spec ECC_NIST_P256 --key-usage SIGN_VERIFY")
	root.sees("key allow aes --user ann", "encrypt, decrypt", "!mac", "!Warning")
	root.sees("key allow rsa --user ann", "sign, verify", "!crypt", "!Warning")
	root.sees("key allow aes --user ann --to generate-mac", "decrypt, generate-mac", "only in the Vault API")
	root.sees("key allow rsa --user ann --to encrypt,decrypt", "verify, encrypt, decrypt", "only in the Vault API")
	root.sees("policy explain --principal ann --action kms:GenerateMac --resource aes", "(allowed)")
	root.sees("policy explain --principal ann --action kms:Decrypt --resource rsa", "(allowed)")
	root.gets(1, "key allow ec --user ann --to encrypt", "does not apply")
	root.gets(1, "key allow aes --user ann --to sign", "does not apply")
	root.sees("key disallow rsa --user ann", "nothing by", "!may still")
	root.sees("key allow rsa --group team --to encrypt", "!may not", "!Could not check")

	// A plain disallow checks these permissions only if it has removed them.
	root.sees("key allow aes --group team --to generate-mac", "!may not", "!Could not check")
	root.gets(1, "key disallow aes --user ann", "may still generate-mac")
	root.sees("key disallow aes --user ann", "!generate-mac")
	root.gets(1, "key disallow aes --user ann --to generate-mac", "may still generate-mac")
}

func TestAllowReEncryptWithoutDecrypt(t *testing.T) {
	root := newRoot(t)
	job := root.hires("job")
	root.does("key create --alias k", "key create --alias other")
	job = job.piping(root.does("encrypt k"))
	job.isDenied("re-encrypt k")

	root.sees("key allow k --user job --to re-encrypt", "re-encrypt", "!decrypt", "!Warning")
	root.piping(job.does("re-encrypt k")).gets(0, "decrypt", "hello")
	job.isDenied("decrypt", "encrypt k", "generate-data-key k", "re-encrypt other")

	root.sees("key disallow k --user job", "nothing by", "!Warning")
	job.isDenied("re-encrypt k")
}

func TestAllowKeepsThePolicyTextOfAKey(t *testing.T) {
	root := newRoot(t)
	root.does("user create shop", "key create --alias k")
	root.sees("key allow k --user shop", "encrypt, decrypt", "!re-encrypt")
	root.sees("key allow k --user shop --to encrypt", "encrypt, decrypt", "!re-encrypt")

	name := regexp.MustCompile(`key-\S+`).FindString(root.does("user policy list shop"))
	got := strings.Join(strings.Fields(root.does("user policy get shop "+name)), "")
	const want = `"Action":["kms:Encrypt","kms:GenerateDataKey*","kms:ReEncryptTo","kms:Decrypt","kms:ReEncryptFrom",` +
		`"kms:DescribeKey"],`
	if !strings.Contains(got, want) {
		t.Errorf("got the policy %s, want it to have %s", got, want)
	}
}

func TestDisallowOfPermissionsThatOverlapWithReEncrypt(t *testing.T) {
	root := newRoot(t)
	job := root.hires("job")
	root.does("key create --alias k", "key allow k --user job --to encrypt,decrypt,re-encrypt")
	job = job.piping(root.does("encrypt k"))
	root.gets(1, "key disallow k --user job --to re-encrypt", "the permissions to decrypt and encrypt include that")

	root.does("key allow k --user job --to re-encrypt")
	root.sees("key disallow k --user job --to decrypt", "keeps kms:ReEncryptFrom", "!may still")
	job.does("re-encrypt k")
	job.isDenied("decrypt")

	root.sees("key disallow k --user job --to re-encrypt", "keeps kms:ReEncryptTo", "!may still")
	job.does("encrypt k")
	job.isDenied("re-encrypt k")
}

func TestAllowReEncryptChecksBothDirections(t *testing.T) {
	root := newRoot(t)
	root.does("user create job", "key create --alias k")
	root.piping(`{"Version":"2012-10-17","Statement":{"Effect":"Deny","Action":"kms:ReEncryptTo","Resource":"*"}}`).
		does("user policy put job deny -")
	root.gets(1, "key allow k --user job --to re-encrypt", "still may not re-encrypt")
}

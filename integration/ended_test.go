package integration

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
)

// TestDeletionEndsEveryCredential deletes a user and both kinds of providers, creates them again, and tries all that
// came from them at every API of every node.
func TestDeletionEndsEveryCredential(t *testing.T) {
	t.Parallel()
	o := startOffboarding(t)
	ctx, root := background(t), o.c.Client()
	user, person, machine, job := o.newUser("ann"), o.newPerson("bo"), o.newMachine("machine-1"), o.newJob("")
	sessions, bystander := slices.Concat(user.signIn(), person.signIn(), machine.signIn()), job.signIn()
	o.expect("at first", accepted, sessions)

	keys, err := root.ListAccessKeys(ctx, &kms.IdentityRequest{Name: "ann"})
	check(t, err)
	for _, k := range keys.AccessKeys {
		check(t, root.DeleteAccessKey(ctx, &kms.DeleteAccessKeyRequest{Name: "ann", AccessKeyID: k.AccessKeyID}))
	}
	inline, err := root.ListUserPolicies(ctx, &kms.IdentityRequest{Name: "ann"})
	check(t, err)
	check(t, root.DeleteUserPolicy(ctx, &kms.DeleteInlinePolicyRequest{Name: "ann", PolicyName: inline.PolicyNames[0]}))
	check(t, root.DeleteUser(ctx, &kms.IdentityRequest{Name: "ann"}))
	check(t, root.DeleteTrustAnchor(ctx, &kms.ProviderRequest{Provider: "machines"}))
	check(t, root.DeleteOpenIDConnectProvider(ctx,
		&kms.ProviderRequest{Provider: strings.TrimPrefix(o.issuer.URL(), "https://")}, client.WaitAll(time.Minute)))
	o.expect("deleted", rejected, sessions)

	o.createProviders()
	o.expect("created again", accepted, o.newUser("ann").signIn(), person.signIn(), machine.signIn(), bystander)
	o.expect("created again", rejected, sessions)
}

func TestNamesakeGetsNothingInAnyAPI(t *testing.T) {
	t.Parallel()
	o := startOffboarding(t)
	ctx, root := background(t), o.c.Client()
	who := &kms.IdentityRequest{Name: "app"}
	create := func() (credentials, []credentialUse) {
		o.do("root", "POST /v1/users", `{"name":"app"}`)
		made := o.do("root", "POST /v1/users/app/create-access-key?wait=all", "")
		key := credentials{id: made.at("access_key.access_key_id"), secret: made.at("secret_access_key")}
		o.Callers["app"] = basic(key.id, key.secret)
		uses := []credentialUse{o.restUse("user", "app"), o.signedUses("user", key)[0],
			o.vaultUse("user", key.id+"."+key.secret, transitEncrypt), o.assumeUse("app", "target")}
		for i := range uses {
			uses[i].refusal = "(?i)denied|not authorized"
		}
		return key, uses
	}
	key, uses := create()
	o.do("root", "POST /v1/roles", `{"name":"target","assume_role_policy_document":%s}`,
		trusting("sts:AssumeRole", `{"AWS":"`+o.arn("user/app")+`"}`))
	_, err := root.PutKeyPolicy(ctx, &kms.PutKeyPolicyRequest{KeyID: o.keyID, Policy: kms.PolicyDocument(
		`{"Statement":{"Effect":"Allow","Action":"kms:*","Resource":"*","Principal":{"AWS":["` + o.arn("root") +
			`","` + o.arn("user/app") + `"]}}}`)})
	check(t, err)
	_, err = root.CreateGrant(ctx, &kms.CreateGrantRequest{KeyID: o.keyID, GranteePrincipal: o.arn("user/app"),
		Operations: []kms.GrantOperation{"Encrypt"}}, client.WaitAll(time.Minute))
	check(t, err)
	reviews := func() (found []bool) {
		whoCan, err := root.WhoCan(ctx, &kms.WhoCanRequest{Action: "kms:Encrypt", KeyID: o.keyID})
		check(t, err)
		access, err := root.ListAccess(ctx, &kms.ListAccessRequest{PrincipalARN: o.arn("user/app")})
		check(t, err)
		explained, err := root.SimulatePrincipalPolicy(ctx, &kms.SimulateRequest{PrincipalARN: o.arn("user/app"),
			Action: "kms:Encrypt", Resource: o.keyID})
		check(t, err)
		isApp := func(p kms.PrincipalAccess) bool { return p.Principal == o.arn("user/app") }
		return []bool{slices.ContainsFunc(whoCan.Principals, isApp), len(access.Resources) > 0,
			explained.Verdict.Decision == "allowed"}
	}
	o.expect("at first", accepted, uses)
	if got := reviews(); slices.Contains(got, false) {
		t.Errorf("who-can, access show and policy explain find access: %v, want all", got)
	}

	check(t, root.DeleteAccessKey(ctx, &kms.DeleteAccessKeyRequest{Name: "app", AccessKeyID: key.id}))
	check(t, root.DeleteUser(ctx, who))
	_, uses = create()
	o.expect("as a namesake", rejected, uses)
	if got := reviews(); slices.Contains(got, true) {
		t.Errorf("who-can, access show and policy explain find access: %v, want none", got)
	}
}

func TestMisplacedSecretsAreNeitherRecordedNorPrinted(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Nodes: 1})
	session, err := c.Client().GetSessionToken(background(t), &kms.GetSessionTokenRequest{})
	check(t, err)
	secrets := []string{c.Shares[0], string(session.SessionToken), c.AccessKeyID + "." + c.SecretAccessKey,
		c.SecretAccessKey}

	var seen strings.Builder
	for _, secret := range secrets {
		for _, line := range []string{"audit search --principal", "access suspend", "key describe", "secret get",
			"user get", "audit search --resource", "who-can app"} {
			said, _ := command(t.Context(), t, c, append(strings.Fields(line), secret)...)
			seen.WriteString(line + ": " + said)
		}
		_, err := c.Client().DescribeKey(background(t), &kms.DescribeKeyRequest{KeyID: "alias/" + secret})
		seen.WriteString(err.Error())
	}
	for _, addr := range []string{"http://ann:hunter2hunter2@127.0.0.1:1", "ann:hunter2hunter2@127.0.0.1:1",
		"http://ann:hunter2hunter2,x@127.0.0.1:1"} {
		cmd := exec.CommandContext(t.Context(), testcluster.Binary(t), "status")
		cmd.Env = append(environment(c), "LOCKSTEP_ADDR="+addr)
		said, _ := cmd.CombinedOutput()
		seen.Write(said)
	}
	c.Stop()
	for _, name := range []string{"audit.jsonl", "server.log"} {
		written, err := os.ReadFile(filepath.Join(c.Nodes[0].Dir, name))
		check(t, err)
		seen.Write(written)
	}

	for line := range strings.Lines(seen.String()) {
		for _, secret := range append(secrets, "..........hunter2hunter2") {
			if strings.Contains(line, secret[10:min(len(secret), 40)]) {
				t.Errorf("got a secret in %s", line)
			}
		}
	}
	if !strings.Contains(seen.String(), `"[redacted]"`) {
		t.Error("no record has a redacted parameter")
	}
}

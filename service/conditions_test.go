package service_test

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/internal/testutil/manual"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// trial is a test case for one condition key, with a request that supplies the key.
type trial struct {
	key      string // condition key
	operator string
	yes, no  string // space-separated values for which the condition holds, and does not hold
	op       *kms.Operation
	edit     func(w *world, s *servicetest.Subject, request any)  // modifies the operation's valid request
	prepare  func(t *testing.T, w *world, s *servicetest.Subject) // optional setup
	call     func(*gate.Call)                                     // optional; modifies the call
	spec     *kms.CreateKeyRequest                                // overrides the operation's default kind of key
	// the actions that get the condition, if not the operation's own
	actions string
	free    string // actions that are allowed unconditionally
}

func (x trial) condition(values string) string {
	return `{"` + x.operator + `":{"` + x.key + `":["` + strings.Join(strings.Fields(values), `","`) + `"]}}`
}

func tagged(t *testing.T, w *world, s *servicetest.Subject) {
	w.Must(t, w.Alice, kms.OpTagResource, &kms.TagResourceRequest{KeyID: s.ID, Tags: map[string]string{"Team": "blue"}})
}

func withContext(context map[string]string) func(*world, *servicetest.Subject, any) {
	return func(_ *world, _ *servicetest.Subject, request any) {
		request.(*kms.EncryptRequest).EncryptionContext = context
	}
}

func constrained(subset bool) func(*world, *servicetest.Subject, any) {
	return func(_ *world, _ *servicetest.Subject, request any) {
		q, context := request.(*kms.CreateGrantRequest), map[string]string{"App": "shop"}
		q.Operations, q.Constraints = []kms.GrantOperation{"Encrypt", "Decrypt"}, &kms.GrantConstraints{EncryptionContextEquals: context}
		if subset {
			q.Constraints = &kms.GrantConstraints{EncryptionContextSubset: context}
		}
	}
}

func byAlias(_ *world, s *servicetest.Subject, request any) {
	request.(*kms.EncryptRequest).KeyID = s.Alias
}

func overTLS(c *gate.Call) { c.TLS = true }

var shopContext = map[string]string{"App": "shop", "Stage": "test"}

var trials = []trial{
	{key: "aws:PrincipalArn", operator: "ArnEquals", yes: "arn:aws:iam::" + servicetest.AliceID + ":user/carl",
		no: servicetest.AliceRoot, op: kms.OpDescribeKey},
	{key: "aws:PrincipalAccount", operator: "StringEquals", yes: servicetest.AliceID, no: servicetest.BobID,
		op: kms.OpDescribeKey},
	{key: "aws:PrincipalType", operator: "StringEquals", yes: "User", no: "Account", op: kms.OpDescribeKey},
	{key: "aws:username", operator: "StringEquals", yes: "carl", no: "dora", op: kms.OpDescribeKey},
	{key: "aws:PrincipalTag/Team", operator: "StringEquals", yes: "blue", no: "red", op: kms.OpDescribeKey},
	{key: "aws:principaltag/TEAM", operator: "StringEquals", yes: "blue", no: "Blue", op: kms.OpDescribeKey},
	{key: "aws:ResourceTag/Team", operator: "StringEquals", yes: "blue", no: "red", op: kms.OpDescribeKey, prepare: tagged},
	{key: "aws:ResourceTag/Team", operator: "StringEquals", yes: "${aws:PrincipalTag/Team}", no: "${aws:PrincipalTag/None}", op: kms.OpDescribeKey, prepare: tagged},
	{key: "aws:ResourceTag/Team", operator: "Null", yes: "true", no: "false", op: kms.OpDescribeKey},
	{key: "aws:RequestTag/a", operator: "StringEquals", yes: "b", no: "c", op: kms.OpTagResource},
	{key: "aws:RequestTag/k", operator: "StringEquals", yes: "v", no: "w", op: kms.OpCreateKey, actions: "kms:CreateKey kms:TagResource"},
	{key: "aws:RequestTag/k", operator: "StringEquals", yes: "v", no: "w", op: kms.OpCreateKey, actions: "kms:TagResource", free: "kms:CreateKey"},
	{key: "aws:TagKeys", operator: "ForAllValues:StringEquals", yes: "a b", no: "b c", op: kms.OpTagResource},
	{key: "aws:TagKeys", operator: "ForAnyValue:StringEquals", yes: "a b", no: "b c", op: kms.OpUntagResource},
	{key: "aws:SourceIp", operator: "IpAddress", yes: "192.0.2.0/24", no: "198.51.100.0/24", op: kms.OpDescribeKey},
	{key: "aws:CurrentTime", operator: "DateLessThan", yes: "9000-01-01T00:00:00Z", no: "2020-01-01T00:00:00Z", op: kms.OpDescribeKey},
	{key: "aws:EpochTime", operator: "NumericLessThan", yes: "9000000000", no: "1000000000", op: kms.OpDescribeKey},
	{key: "aws:SecureTransport", operator: "Bool", yes: "false", no: "true", op: kms.OpDescribeKey},
	{key: "aws:SecureTransport", operator: "Bool", yes: "true", no: "false", op: kms.OpEncrypt, call: overTLS},
	{key: "aws:MultiFactorAuthPresent", operator: "Bool", yes: "false", no: "true", op: kms.OpDescribeKey},
	{key: "aws:UserAgent", operator: "StringEquals", yes: "servicetest", no: "curl", op: kms.OpDescribeKey},
	{key: "aws:RequestedRegion", operator: "StringEquals", yes: servicetest.FirstRegion, no: servicetest.SecondRegion,
		op: kms.OpDescribeKey},
	{key: "aws:RequestedRegion", operator: "StringEquals", yes: servicetest.SecondRegion, no: servicetest.FirstRegion,
		op: kms.OpReplicateKey, actions: "kms:CreateKey", free: "kms:ReplicateKey"},
	{key: "aws:ResourceAccount", operator: "StringEquals", yes: servicetest.AliceID, no: servicetest.BobID,
		op: kms.OpDescribeKey},

	{key: "kms:CallerAccount", operator: "StringEquals", yes: servicetest.AliceID, no: servicetest.BobID,
		op: kms.OpEncrypt},
	{key: "kms:ViaService", operator: "Null", yes: "true", no: "false", op: kms.OpEncrypt},
	{key: "kms:KeySpec", operator: "StringEquals", yes: "SYMMETRIC_DEFAULT", no: "RSA_2048", op: kms.OpEncrypt},
	{key: "kms:KeySpec", operator: "StringEquals", yes: "SYMMETRIC_DEFAULT", no: "RSA_2048", op: kms.OpCreateKey, free: "kms:TagResource"},
	{key: "kms:CustomerMasterKeySpec", operator: "StringEquals", yes: "ECC_NIST_P256", no: "SYMMETRIC_DEFAULT", op: kms.OpSign},
	{key: "kms:KeyUsage", operator: "StringEquals", yes: "SIGN_VERIFY", no: "ENCRYPT_DECRYPT", op: kms.OpSign},
	{key: "kms:KeyUsage", operator: "StringEquals", yes: "ENCRYPT_DECRYPT", no: "SIGN_VERIFY", op: kms.OpCreateKey, free: "kms:TagResource"},
	{key: "kms:CustomerMasterKeyUsage", operator: "StringEquals", yes: "SIGN_VERIFY", no: "ENCRYPT_DECRYPT", op: kms.OpSign},
	{key: "kms:KeyOrigin", operator: "StringEquals", yes: "AWS_KMS", no: "EXTERNAL", op: kms.OpDescribeKey},
	{key: "kms:KeyOrigin", operator: "StringEquals", yes: "EXTERNAL", no: "AWS_KMS", op: kms.OpDescribeKey,
		spec: servicetest.ExternalKey},
	{key: "kms:KeyOrigin", operator: "StringEquals", yes: "AWS_KMS", no: "EXTERNAL", op: kms.OpCreateKey, free: "kms:TagResource"},
	{key: "kms:MultiRegion", operator: "Bool", yes: "false", no: "true", op: kms.OpDescribeKey},
	{key: "kms:MultiRegion", operator: "Bool", yes: "true", no: "false", op: kms.OpDescribeKey,
		spec: servicetest.RegionalKey},
	{key: "kms:MultiRegion", operator: "Bool", yes: "true", no: "false", op: kms.OpCreateKey, free: "kms:TagResource",
		edit: func(_ *world, _ *servicetest.Subject, q any) { q.(*kms.CreateKeyRequest).MultiRegion = true }},
	{key: "kms:MultiRegionKeyType", operator: "StringEquals", yes: "PRIMARY", no: "REPLICA", op: kms.OpDescribeKey,
		spec: servicetest.RegionalKey},
	{key: "kms:MultiRegionKeyType", operator: "StringEquals", yes: "PRIMARY", no: "REPLICA", op: kms.OpCreateKey,
		free: "kms:TagResource", edit: func(_ *world, _ *servicetest.Subject, q any) {
			q.(*kms.CreateKeyRequest).MultiRegion = true
		}},
	{key: "kms:RequestAlias", operator: "StringLike", yes: "alias/trial-*", no: "alias/other", op: kms.OpEncrypt, edit: byAlias},
	{key: "kms:RequestAlias", operator: "Null", yes: "true", no: "false", op: kms.OpEncrypt},
	{key: "kms:ResourceAliases", operator: "ForAnyValue:StringLike", yes: "alias/trial-*", no: "alias/other", op: kms.OpEncrypt},

	{key: "kms:EncryptionContext:App", operator: "StringEquals", yes: "shop", no: "bank", op: kms.OpEncrypt, edit: withContext(shopContext)},
	{key: "kms:encryptioncontext:APP", operator: "StringEquals", yes: "shop", no: "Shop", op: kms.OpEncrypt, edit: withContext(shopContext)},
	{key: "kms:EncryptionContext:App", operator: "Null", yes: "true", no: "false", op: kms.OpEncrypt},
	{key: "kms:EncryptionContextKeys", operator: "ForAllValues:StringEquals", yes: "App Stage", no: "App", op: kms.OpEncrypt, edit: withContext(shopContext)},
	{key: "kms:EncryptionContextKeys", operator: "ForAnyValue:StringEquals", yes: "App", no: "Zone", op: kms.OpEncrypt, edit: withContext(shopContext)},
	{key: "kms:EncryptionAlgorithm", operator: "StringEquals", yes: "SYMMETRIC_DEFAULT", no: "RSAES_OAEP_SHA_256", op: kms.OpEncrypt},
	{key: "kms:EncryptionAlgorithm", operator: "StringEquals", yes: "SYMMETRIC_DEFAULT", no: "RSAES_OAEP_SHA_256", op: kms.OpDecrypt},
	{key: "kms:EncryptionAlgorithm", operator: "StringEquals", yes: "SYMMETRIC_DEFAULT", no: "RSAES_OAEP_SHA_256", op: kms.OpReEncrypt, actions: "kms:ReEncryptFrom", free: "kms:ReEncryptTo"},
	{key: "kms:EncryptionAlgorithm", operator: "StringEquals", yes: "SYMMETRIC_DEFAULT", no: "RSAES_OAEP_SHA_256", op: kms.OpReEncrypt, actions: "kms:ReEncryptTo", free: "kms:ReEncryptFrom"},
	{key: "kms:EncryptionAlgorithm", operator: "StringEquals", yes: "SYMMETRIC_DEFAULT", no: "RSAES_OAEP_SHA_256", op: kms.OpGenerateDataKey},
	{key: "kms:EncryptionAlgorithm", operator: "StringEquals", yes: "SYMMETRIC_DEFAULT", no: "RSAES_OAEP_SHA_256", op: kms.OpGenerateDataKeyPair},
	{key: "kms:ReEncryptOnSameKey", operator: "Bool", yes: "true", no: "false", op: kms.OpReEncrypt, actions: "kms:ReEncrypt*"},
	{key: "kms:ReEncryptOnSameKey", operator: "Bool", yes: "true", no: "false", op: kms.OpReEncrypt, actions: "kms:ReEncryptFrom", free: "kms:ReEncryptTo",
		edit: func(_ *world, s *servicetest.Subject, q any) { q.(*kms.ReEncryptRequest).SourceKeyID = s.Alias }},
	{key: "kms:ReEncryptOnSameKey", operator: "Bool", yes: "false", no: "true", op: kms.OpReEncrypt, actions: "kms:ReEncrypt*",
		edit: func(w *world, _ *servicetest.Subject, q any) { q.(*kms.ReEncryptRequest).KeyID = w.CreateKey(w.Alice) }},
	{key: "kms:ReEncryptOnSameKey", operator: "Null", yes: "true", no: "false", op: kms.OpEncrypt},
	{key: "kms:DataKeyPairSpec", operator: "StringEquals", yes: "ECC_NIST_P256", no: "ECC_NIST_P384", op: kms.OpGenerateDataKeyPair},
	{key: "kms:DataKeyPairSpec", operator: "StringEquals", yes: "ECC_NIST_P384", no: "ECC_NIST_P256", op: kms.OpGenerateDataKeyPairWithoutPlaintext},
	{key: "kms:SigningAlgorithm", operator: "StringEquals", yes: "ECDSA_SHA_256", no: "ECDSA_SHA_384", op: kms.OpSign},
	{key: "kms:SigningAlgorithm", operator: "StringEquals", yes: "ECDSA_SHA_256", no: "ECDSA_SHA_384", op: kms.OpVerify},
	{key: "kms:MessageType", operator: "StringEquals", yes: "RAW", no: "DIGEST", op: kms.OpSign},
	{key: "kms:MessageType", operator: "StringEquals", yes: "DIGEST", no: "RAW", op: kms.OpSign,
		edit: func(_ *world, _ *servicetest.Subject, request any) {
			q := request.(*kms.SignRequest)
			q.MessageType, q.Message = "DIGEST", servicetest.DigestOf(kms.ECDSASHA256, q.Message)
		}},
	{key: "kms:MessageType", operator: "StringEquals", yes: "RAW", no: "DIGEST", op: kms.OpVerify},
	{key: "kms:MacAlgorithm", operator: "StringEquals", yes: "HMAC_SHA_256", no: "HMAC_SHA_512", op: kms.OpGenerateMac},
	{key: "kms:MacAlgorithm", operator: "StringEquals", yes: "HMAC_SHA_256", no: "HMAC_SHA_512", op: kms.OpVerifyMac},
	{key: "kms:KeyAgreementAlgorithm", operator: "StringEquals", yes: "ECDH", no: "DH", op: kms.OpDeriveSharedSecret},

	{key: "kms:GrantOperations", operator: "ForAllValues:StringEquals", yes: "Encrypt Decrypt Sign", no: "Encrypt", op: kms.OpCreateGrant, edit: constrained(false)},
	{key: "kms:GrantOperations", operator: "ForAnyValue:StringEquals", yes: "Encrypt Sign", no: "Sign", op: kms.OpCreateGrant, edit: constrained(false)},
	{key: "kms:GrantConstraintType", operator: "StringEquals", yes: "EncryptionContextEquals", no: "EncryptionContextSubset", op: kms.OpCreateGrant, edit: constrained(false)},
	{key: "kms:GrantConstraintType", operator: "StringEquals", yes: "EncryptionContextSubset", no: "EncryptionContextEquals", op: kms.OpCreateGrant, edit: constrained(true)},
	{key: "kms:GrantConstraintType", operator: "Null", yes: "true", no: "false", op: kms.OpCreateGrant},
	{key: "kms:GranteePrincipal", operator: "StringEquals", yes: servicetest.BobRoot, no: servicetest.AliceRoot,
		op: kms.OpCreateGrant},
	{key: "kms:RetiringPrincipal", operator: "StringEquals", yes: servicetest.AliceRoot, no: servicetest.BobRoot,
		op: kms.OpCreateGrant},
	{key: "kms:RetiringPrincipal", operator: "Null", yes: "true", no: "false", op: kms.OpCreateGrant,
		edit: func(_ *world, _ *servicetest.Subject, q any) { q.(*kms.CreateGrantRequest).RetiringPrincipal = "" }},
	{key: "kms:GrantIsForAWSResource", operator: "Bool", yes: "false", no: "true", op: kms.OpCreateGrant},
	{key: "kms:GrantIsForAWSResource", operator: "Bool", yes: "false", no: "true", op: kms.OpListGrants},
	{key: "kms:GrantIsForAWSResource", operator: "Bool", yes: "false", no: "true", op: kms.OpRevokeGrant},

	{key: "kms:RotationPeriodInDays", operator: "NumericGreaterThanEquals", yes: "365", no: "366", op: kms.OpEnableKeyRotation},
	{key: "kms:RotationPeriodInDays", operator: "NumericGreaterThanEquals", yes: "90", no: "91",
		op: kms.OpEnableKeyRotation, edit: func(_ *world, _ *servicetest.Subject, q any) {
			q.(*kms.EnableKeyRotationRequest).RotationPeriodInDays = new(90)
		}},
	{key: "kms:ScheduleKeyDeletionPendingWindowInDays", operator: "NumericGreaterThanEquals", yes: "7", no: "8", op: kms.OpScheduleKeyDeletion},
	{key: "kms:ScheduleKeyDeletionPendingWindowInDays", operator: "NumericGreaterThanEquals", yes: "30", no: "31",
		op: kms.OpScheduleKeyDeletion, edit: func(_ *world, _ *servicetest.Subject, q any) {
			q.(*kms.ScheduleKeyDeletionRequest).PendingWindowInDays = nil
		}},
	{key: "kms:TrailingDaysWithoutKeyUsage", operator: "NumericLessThan", yes: "1", no: "0", op: kms.OpScheduleKeyDeletion},
	{key: "kms:TrailingDaysWithoutKeyUsage", operator: "NumericGreaterThanEquals", yes: "0", no: "1", op: kms.OpDisableKey},
	{key: "kms:TrailingDaysWithoutKeyUsage", operator: "Null", yes: "true", no: "false", op: kms.OpEncrypt},
	{key: "kms:BypassPolicyLockoutSafetyCheck", operator: "Bool", yes: "false", no: "true", op: kms.OpPutKeyPolicy},
	{key: "kms:BypassPolicyLockoutSafetyCheck", operator: "Bool", yes: "true", no: "false", op: kms.OpPutKeyPolicy,
		edit: func(_ *world, _ *servicetest.Subject, q any) {
			q.(*kms.PutKeyPolicyRequest).BypassPolicyLockoutSafetyCheck = true
		}},
	{key: "kms:BypassPolicyLockoutSafetyCheck", operator: "Bool", yes: "true", no: "false", op: kms.OpCreateKey,
		free: "kms:TagResource", edit: func(_ *world, _ *servicetest.Subject, q any) {
			q.(*kms.CreateKeyRequest).BypassPolicyLockoutSafetyCheck = true
		}},
	{key: "kms:BypassPolicyLockoutSafetyCheck", operator: "Bool", yes: "false", no: "true", op: kms.OpReplicateKey, free: "kms:CreateKey"},
	{key: "kms:ReplicaRegion", operator: "StringEquals", yes: servicetest.SecondRegion, no: servicetest.FirstRegion,
		op: kms.OpReplicateKey, free: "kms:CreateKey"},
	{key: "kms:PrimaryRegion", operator: "StringEquals", yes: servicetest.SecondRegion, no: servicetest.FirstRegion,
		op: kms.OpUpdatePrimaryRegion},
	{key: "kms:WrappingAlgorithm", operator: "StringEquals", yes: "RSAES_OAEP_SHA_256", no: "RSAES_OAEP_SHA_1", op: kms.OpGetParametersForImport},
	{key: "kms:WrappingKeySpec", operator: "StringEquals", yes: "RSA_2048", no: "RSA_4096", op: kms.OpGetParametersForImport},
	{key: "kms:ExpirationModel", operator: "StringEquals", yes: "KEY_MATERIAL_DOES_NOT_EXPIRE", no: "KEY_MATERIAL_EXPIRES", op: kms.OpImportKeyMaterial},
	{key: "kms:ValidTo", operator: "DateLessThan", yes: "9000-01-01T00:00:00Z", no: "2020-01-01T00:00:00Z",
		op: kms.OpImportKeyMaterial, edit: func(w *world, _ *servicetest.Subject, request any) {
			q := request.(*kms.ImportKeyMaterialRequest)
			q.ExpirationModel, q.ValidTo = kms.MaterialExpires, w.After(24*time.Hour)
		}},
}

// untried lists the condition keys that have no trial, with the reason.
var untried = map[string]string{
	"aws:userid": "of the principal, see package auth", "aws:tokenissuetime": "likewise", "aws:federatedprovider": "likewise",
	"aws:principalisawsservice": "likewise", "aws:viaawsservice": "likewise",
	"aws:sourcearn": "of trust policies, see TestCertificateGetsCredentials",
	"kms:key":       "a type of resources",
}

// Every condition key in the code or in docs/reference/compatibility.md must have a trial, be listed there, and be
// accepted by policy lint.
func TestEveryConditionKeyIsTried(t *testing.T) {
	tried := maps.Clone(untried)
	for _, x := range trials {
		tried[family(x.key)] = "here"
	}
	list := manual.Section(t, "../docs/reference/compatibility.md", "Condition keys")
	list, _, _ = strings.Cut(list, "\nOthers: ")
	list += "`kms:CustomerMasterKeySpec` `kms:CustomerMasterKeyUsage`" // AWS's older names
	inPage := map[string]string{}
	for _, name := range regexp.MustCompile("`((?:aws|kms):[^`]+)`").FindAllStringSubmatch(list, -1) {
		inPage[family(name[1])] = name[1]
	}
	known := slices.Collect(maps.Keys(inPage))
	files, err := filepath.Glob("*/*.go") // Each package defines its own condition keys.
	if err != nil || len(files) < 50 {
		t.Fatal(len(files), err)
	}
	nested, _ := filepath.Glob("*/*/*.go")
	ofPrincipals, _ := filepath.Glob("../auth/*.go")
	for _, file := range slices.Concat(files, nested, ofPrincipals) {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		for _, name := range regexp.MustCompile(`"((?:aws|kms):[a-z]+)"`).FindAllStringSubmatch(string(source), -1) {
			known = append(known, name[1])
		}
	}
	for _, name := range []string{"aws:sourceip", "aws:principalarn"} { // One is in service, and one in auth.
		if !slices.Contains(known[len(inPage):], name) {
			t.Errorf("the search of the source missed %s", name)
		}
	}
	slices.Sort(known)
	for _, name := range slices.Compact(known) {
		if tried[name] == "" {
			t.Errorf("%s has no row in trials", name)
		}
		if inPage[name] == "" && untried[name] == "" {
			t.Errorf("%s is not in docs/reference/compatibility.md", name)
		}
		d, err := policy.Parse(policy.IdentityPolicy,
			string(servicetest.Permit("kms:*", "*", `{"Null":{"`+cmp.Or(inPage[name], name)+`":"true"}}`)))
		if err != nil {
			t.Fatal(err)
		}
		if untried[name] == "" && len(policy.Lint(d, &policy.Vocabulary{})) > 0 {
			t.Errorf("auth/policy/lint.go does not know %s", name)
		}
	}
}

// family returns a condition key in lower case, without its user-defined suffix.
func family(key string) string {
	name, _, _ := strings.Cut(key, "/")
	if parts := strings.Split(name, ":"); len(parts) > 2 {
		name = parts[0] + ":" + parts[1]
	}
	return strings.ToLower(name)
}

// A real request is allowed if the condition holds and denied if it does not. With the condition in a Deny statement,
// the results are reversed.
func TestConditions(t *testing.T) {
	w := newWorld(t, servicetest.TwoRegions)
	carl := w.NewUserOf(t, w.Alice, "carl", "")
	w.Must(t, w.Alice, kms.OpTagUser, &kms.TagIdentityRequest{Name: "carl", Tags: map[string]string{"Team": "blue"}})
	for i, x := range trials {
		name := fmt.Sprintf("%s %s of %s", x.operator, x.key, x.op.Name)
		s := w.topicOf(t, x, fmt.Sprintf("alias/trial-%d", i))
		request := servicetest.ValidRequests[x.op].Request(s)
		if q, ok := request.(*kms.PutKeyPolicyRequest); ok {
			q.Policy = servicetest.DefaultPolicy(servicetest.AliceID)
		}
		if x.edit != nil {
			x.edit(w, s, request)
		}
		do := func() error {
			call := servicetest.Call(carl, x.op, request)
			if x.call != nil {
				x.call(call)
			}
			_, err := w.Service.Do(context.Background(), call)
			return err
		}
		actions := x.actions
		if actions == "" {
			actions = x.op.Action
		}
		free := x.free + " kms:None"
		for _, one := range []struct {
			policy kms.PolicyDocument
			code   kms.Code
		}{
			{servicetest.Policy(servicetest.Statement("Allow", actions, "*", x.condition(x.no)),
				servicetest.Statement("Allow", free, "*")), kms.CodeAccessDenied},
			{servicetest.Policy(servicetest.Statement("Allow", "kms:*", "*"),
				servicetest.Statement("Deny", actions, "*", x.condition(x.yes))), kms.CodeAccessDenied},
			{servicetest.Policy(servicetest.Statement("Allow", actions, "*", x.condition(x.yes)),
				servicetest.Statement("Allow", free, "*"), servicetest.Statement("Deny", actions, "*",
					x.condition(strings.Fields(x.no)[0]))), ""},
		} {
			// With several values, the Deny would match other values too.
			if one.code == "" && strings.HasPrefix(x.operator, "For") {
				one.policy = servicetest.Policy(servicetest.Statement("Allow", actions, "*", x.condition(x.yes)),
					servicetest.Statement("Allow", free, "*"))
			}
			w.PutInline(t, w.Alice, kms.OpPutUserPolicy, "carl", one.policy)
			if err := do(); kms.CodeOf(err) != one.code {
				t.Errorf("%s: %v, want %q with %s", name, err, one.code, one.policy)
			}
		}
	}
}

// topicOf is like topic, but uses the trial's own kind of key and setup.
func (w *world) topicOf(t *testing.T, x trial, alias string) *servicetest.Subject {
	t.Helper()
	s := w.NewSubject(t, w.Alice, x.op, alias)
	if x.spec != nil {
		s.ID = w.NewKey(t, w.Alice, x.spec).KeyID
		s.Name = s.ID
	}
	if x.prepare != nil {
		x.prepare(t, w, s)
	}
	return s
}

// The same conditions work in key policies.
func TestConditionsOfKeyPolicies(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	dora, key := w.NewUserOf(t, w.Bob, "dora", servicetest.Permit("kms:*", "*")), w.CreateKey(w.Alice)
	encrypt := func(context map[string]string) error {
		_, err := w.Do(dora, kms.OpEncrypt, &kms.EncryptRequest{KeyID: servicetest.KeyARN(key), Plaintext: []byte("p"),
			EncryptionContext: context})
		return err
	}
	for _, row := range []struct {
		condition string
		context   map[string]string
		code      kms.Code
	}{
		{`{"StringEquals":{"kms:CallerAccount":"` + servicetest.BobID + `"}}`, nil, ""},
		{`{"StringEquals":{"kms:CallerAccount":"` + servicetest.AliceID + `"}}`, nil, kms.CodeAccessDenied},
		{`{"StringEquals":{"aws:ResourceAccount":"` + servicetest.AliceID + `"}}`, nil, ""},
		{`{"StringEquals":{"kms:EncryptionContext:App":"shop"}}`, shopContext, ""},
		{`{"StringEquals":{"kms:EncryptionContext:App":"shop"}}`, map[string]string{"app": "shop"}, ""},
		// If the context has two spellings of a name, the policy's spelling wins.
		{`{"StringEquals":{"kms:EncryptionContext:app":"shop"}}`, map[string]string{"App": "bank", "app": "shop"}, ""},
		{`{"StringEquals":{"kms:EncryptionContext:App":"shop"}}`, map[string]string{"App": "bank", "app": "shop"}, kms.CodeAccessDenied},
		{`{"StringEquals":{"kms:EncryptionContext:App":"shop"}}`, nil, kms.CodeAccessDenied},
		{`{"ArnLike":{"aws:PrincipalArn":"arn:aws:iam::*:user/dora"}}`, nil, ""},
		{`{"StringEquals":{"aws:PrincipalTag/Team":"blue"}}`, nil, kms.CodeAccessDenied},
	} {
		w.PutKeyPolicy(t, key, servicetest.DelegatingPolicy(servicetest.AllowTo("*", "kms:Encrypt", row.condition)))
		servicetest.Want(t, fmt.Sprint(row.condition, row.context), encrypt(row.context), row.code)
	}
}

// In a re-encryption, each key is authorized with its own algorithm and context.
func TestReEncryptionHasTwoConditions(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	carl := w.NewUserOf(t, w.Alice, "carl", "")
	asymmetric := w.NewKey(t, w.Alice, &kms.CreateKeyRequest{KeySpec: kms.RSA2048, KeyUsage: kms.EncryptDecrypt}).KeyID
	a := w.Must(t, w.Alice, kms.OpEncrypt, &kms.EncryptRequest{KeyID: asymmetric, Plaintext: []byte("p"),
		EncryptionAlgorithm: kms.RSAESOAEPSHA256}).(*kms.EncryptAnswer)
	for i, row := range []struct {
		from, to string
		code     kms.Code
	}{
		{`{"StringEquals":{"kms:EncryptionAlgorithm":"RSAES_OAEP_SHA_256"}}`, `{"StringEquals":{"kms:EncryptionAlgorithm":"SYMMETRIC_DEFAULT","kms:EncryptionContext:App":"shop"}}`, ""},
		{`{"StringEquals":{"kms:EncryptionAlgorithm":"SYMMETRIC_DEFAULT"}}`, `{"Null":{"kms:ViaService":"true"}}`, kms.CodeAccessDenied},
		{`{"Null":{"kms:ViaService":"true"}}`, `{"StringEquals":{"kms:EncryptionAlgorithm":"RSAES_OAEP_SHA_256"}}`, kms.CodeAccessDenied},
		{`{"StringEquals":{"kms:EncryptionContext:App":"shop"}}`, `{"Null":{"kms:ViaService":"true"}}`, kms.CodeAccessDenied},
	} {
		w.PutInline(t, w.Alice, kms.OpPutUserPolicy, "carl", servicetest.Policy(servicetest.Statement("Allow",
			"kms:ReEncryptFrom", "*", row.from), servicetest.Statement("Allow", "kms:ReEncryptTo", "*", row.to)))
		// The managed key does not exist yet.
		for _, to := range []string{w.CreateKey(w.Alice), fmt.Sprintf("alias/aws/made-%d", i)} {
			if strings.Contains(row.to, "EncryptionContext") && strings.HasPrefix(to, "alias") {
				continue // The context cannot be known before the key exists.
			}
			_, err := w.Do(carl, kms.OpReEncrypt, &kms.ReEncryptRequest{KeyID: to, SourceKeyID: asymmetric, CiphertextBlob: a.CiphertextBlob,
				SourceEncryptionAlgorithm: kms.RSAESOAEPSHA256, DestinationEncryptionContext: shopContext})
			servicetest.Want(t, fmt.Sprint(row, to), err, row.code)
		}
	}
	w.PutInline(t, w.Alice, kms.OpPutUserPolicy, "carl",
		servicetest.Policy(servicetest.Statement("Allow", "kms:ReEncryptFrom", "*"),
			servicetest.Statement("Allow", "kms:ReEncryptTo", "*",
				`{"StringEquals":{"kms:EncryptionAlgorithm":"SYMMETRIC_DEFAULT"}}`)))
	_, err := w.Do(carl, kms.OpReEncrypt, &kms.ReEncryptRequest{KeyID: "alias/aws/made", SourceKeyID: asymmetric, CiphertextBlob: a.CiphertextBlob, SourceEncryptionAlgorithm: kms.RSAESOAEPSHA256})
	servicetest.Want(t, "into a managed key that is made", err, "")
}

// A key can be deleted only if no member knows of a use within the number of days that the policy requires.
func TestTrailingDaysWithoutKeyUsage(t *testing.T) {
	var w *world
	o := servicetest.Options{Now: func() time.Time {
		if w == nil {
			return time.UnixMilli(servicetest.Epoch)
		}
		return time.UnixMilli(w.Now())
	}}
	w = newWorld(t, o)
	second := w.Cluster.Node(o)
	carl := w.NewUserOf(t, w.Alice, "carl", servicetest.Permit("kms:DisableKey kms:ScheduleKeyDeletion", "*",
		`{"NumericGreaterThanEquals":{"kms:TrailingDaysWithoutKeyUsage":"30"}}`))
	key := w.CreateKey(w.Alice)
	tries := func(what string, code kms.Code) {
		t.Helper()
		_, err := w.Do(carl, kms.OpDisableKey, &kms.KeyRequest{KeyID: key})
		servicetest.Want(t, what+": disable", err, code)
		_, err = w.Do(carl, kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: key})
		servicetest.Want(t, what+": schedule deletion", err, code)
	}
	tries("made today", kms.CodeAccessDenied)
	w.Advance(30 * 24 * time.Hour)
	w.Encrypt(t, w.Alice, key, servicetest.Message, nil)
	tries("used today", kms.CodeAccessDenied)
	w.Advance(29 * 24 * time.Hour)
	_, err := second.Do(w.Alice, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("p")})
	servicetest.Want(t, "encrypt", err, "")
	w.Advance(2 * 24 * time.Hour)
	tries("another member used it", kms.CodeAccessDenied)
	w.Advance(28*24*time.Hour - time.Minute)
	tries("a minute too early", kms.CodeAccessDenied)
	w.Advance(time.Hour)
	second.Catalog.Seal()
	tries("a silent member", kms.CodeAccessDenied)
	second.Unseal()
	tries("thirty days", "")
}

// Only operations that take a key out of use have the trailing-days condition key. Other requests neither wait for the
// members nor fail because of it.
func TestTrailingDaysOfOtherRequests(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	days := `{"NumericLessThan":{"kms:TrailingDaysWithoutKeyUsage":"30"}}`
	carl := w.NewUserOf(t, w.Alice, "carl", servicetest.Policy(servicetest.Statement("Allow", "kms:*", "*"),
		servicetest.Statement("Deny", "kms:*", "*", days)))
	key := w.CreateKey(carl)
	servicetest.Want(t, "use", servicetest.TryEncrypt(w.Node, carl, key), "")
	servicetest.Want(t, "use of a managed key that is made", servicetest.TryEncrypt(w.Node, carl, "alias/aws/days"), "")
	servicetest.Want(t, "use of what is not there", servicetest.TryEncrypt(w.Node, carl, "alias/none"),
		kms.CodeNotFound)
	_, err := w.Do(carl, kms.OpCreateKey,
		&kms.CreateKeyRequest{Policy: servicetest.DelegatingPolicy(servicetest.DenyTo("*", "kms:*", days))})
	servicetest.Want(t, "create", err, "")
	_, err = w.Do(carl, kms.OpDisableKey, &kms.KeyRequest{KeyID: key})
	servicetest.Want(t, "disable", err, kms.CodeAccessDenied)
}

// Conditions see the role and tags of a session.
func TestConditionsOfSessions(t *testing.T) {
	w := newWorld(t, servicetest.SessionOptions)
	key := w.CreateKey(w.Alice)
	do := w.NewSession(t, w.Alice, "role", "")
	w.Must(t, w.Alice, kms.OpTagRole, &kms.TagIdentityRequest{Name: "role", Tags: map[string]string{"Team": "blue"}})
	for condition, code := range map[string]kms.Code{
		`{"ArnEquals":{"aws:PrincipalArn":"` + servicetest.IAMARN(servicetest.AliceID, "role/role") + `"}}`: "",
		`{"ArnEquals":{"aws:PrincipalArn":"` + servicetest.IAMARN(servicetest.AliceID, "role/other") +
			`"}}`: kms.CodeAccessDenied,
		`{"StringEquals":{"aws:PrincipalType":"AssumedRole"}}`:              "",
		`{"StringEquals":{"aws:PrincipalTag/Team":"blue"}}`:                 "",
		`{"Null":{"aws:username":"true"}}`:                                  "",
		`{"StringLike":{"aws:userid":"*:session"}}`:                         "",
		`{"DateGreaterThan":{"aws:TokenIssueTime":"2020-01-01T00:00:00Z"}}`: "",
		`{"DateLessThan":{"aws:TokenIssueTime":"2020-01-01T00:00:00Z"}}`:    kms.CodeAccessDenied,
	} {
		w.PutInline(t, w.Alice, kms.OpPutRolePolicy, "role", servicetest.Permit("kms:DescribeKey", "*", condition))
		_, err := do(kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: key})
		servicetest.Want(t, condition, err, code)
	}
}

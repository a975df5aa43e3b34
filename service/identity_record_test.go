package service_test

import (
	"crypto/tls"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// lastRecord returns the record that was written last.
func (w *world) lastRecord(t *testing.T) (r struct {
	UserIdentity     map[string]any
	ResponseElements map[string]any
	TLSDetails       map[string]any
	Event            string         `json:"eventName"`
	Additional       map[string]any `json:"additionalEventData"`
}) {
	t.Helper()
	lines := strings.Split(strings.TrimSpace(string(w.Lines())), "\n")
	if err := json.Unmarshal([]byte(lines[len(lines)-1]), &r); err != nil {
		t.Fatal(err)
	}
	return r
}

// Every kind of caller appears in the audit record in the form of CloudTrail's userIdentity.
func TestRecordedIdentities(t *testing.T) {
	c := servicetest.NewClock()
	w := newWorld(t, servicetest.Options{Now: c.Now})
	role := w.NewRole(t, "r", servicetest.TrustPolicy("arn:aws:iam::"+servicetest.AliceID+":root"),
		servicetest.AllowAll)
	carl := w.NewCarl(t)
	attributes := map[string]any{"mfaAuthenticated": "false"}
	issuer := map[string]any{"type": "Role", "arn": role, "accountId": servicetest.AliceID, "userName": "r"}
	root := map[string]any{"type": "Root", "arn": servicetest.IAMARN(servicetest.AliceID, "root"),
		"accountId": servicetest.AliceID, "accessKeyId": w.Alice.AccessKeyID}
	user := map[string]any{"type": "IAMUser", "arn": servicetest.IAMARN(servicetest.AliceID, "user/carl"),
		"accountId": servicetest.AliceID, "userName": "carl"}
	session := map[string]any{"type": "AssumedRole", "arn": "arn:aws:sts::" + servicetest.AliceID +
		":assumed-role/r/build", "accountId": servicetest.AliceID,
		"sessionContext": map[string]any{"sessionIssuer": issuer, "attributes": attributes}}
	own := maps.Clone(user)
	own["sessionContext"] = map[string]any{"attributes": attributes}
	ca := servicetest.NewIssuingCA(t, c.Now())
	w.Must(t, w.Alice, kms.OpCreateTrustAnchor, &kms.CreateTrustAnchorRequest{Name: "a", Certificate: ca.PEM(),
		Mappings: []kms.CertificateMapping{{Role: "machine", CommonName: "*"}}})
	machine := w.NewRole(t, "machine", servicetest.AnchorTrust("a", ""), servicetest.AllowAll)
	certified := map[string]any{"type": "AssumedRole", "arn": "arn:aws:sts::" + servicetest.AliceID +
		":assumed-role/machine/abc123", "accountId": servicetest.AliceID,
		"sessionContext": map[string]any{"sessionIssuer": map[string]any{"type": "Role", "arn": machine,
			"accountId": servicetest.AliceID, "userName": "machine"}, "attributes": attributes}}

	by := func(who servicetest.Credentials, change func(*gate.Call)) func() error {
		return func() error {
			call := servicetest.Call(who, kms.OpGetCallerIdentity, &kms.Empty{})
			if change != nil {
				change(call)
			}
			_, err := w.Service.Do(t.Context(), call)
			return err
		}
	}
	assumed := w.Assume(t, w.Alice, &kms.AssumeRoleRequest{RoleARN: role, RoleSessionName: "build"})
	for name, row := range map[string]struct {
		call func() error
		want map[string]any
	}{
		"root":    {by(w.Alice, nil), root},
		"user":    {by(carl, nil), user},
		"session": {by(servicetest.Credentials{}, servicetest.Bearer(assumed.SessionToken)), session},
		"own session": {by(servicetest.Credentials{}, servicetest.Bearer(w.SessionToken(t, carl, nil).SessionToken)),
			own},
		"certificate": {by(servicetest.Credentials{}, servicetest.ByCertificate(servicetest.AliceID,
			ca.Client(t, "c", nil))), certified},
		"nobody": {func() error { by(servicetest.Credentials{}, nil)(); return nil }, map[string]any{"type": "Unknown"}},
	} {
		servicetest.Want(t, name, row.call(), "")
		got := w.lastRecord(t).UserIdentity
		if context, ok := got["sessionContext"].(map[string]any); ok {
			given := context["attributes"].(map[string]any)
			if at, err := time.Parse(time.RFC3339, given["creationDate"].(string)); err != nil ||
				c.Now().Sub(at).Abs() > time.Minute {
				t.Errorf("%s: the session was made at %v", name, given)
			}
			delete(given, "creationDate")
			if issuer, ok := context["sessionIssuer"].(map[string]any); ok {
				if id, _ := issuer["principalId"].(string); !strings.HasPrefix(id, "AROA") || !strings.HasPrefix(got["principalId"].(string), id+":") {
					t.Errorf("%s: %v", name, got)
				}
				delete(issuer, "principalId")
			}
		}
		if id, _ := got["principalId"].(string); id == "" && name != "nobody" {
			t.Errorf("%s has no principal id", name)
		}
		origin, _ := got["origin"].(map[string]any)
		if name == "certificate" && origin["principalId"] != "c" ||
			name == "session" && origin["name"] != servicetest.IAMARN(servicetest.AliceID, "root") {
			t.Errorf("%s has the origin %v", name, origin)
		}
		delete(got, "origin")
		delete(got, "principalId")
		if name != "root" {
			delete(got, "accessKeyId")
		}
		if !reflect.DeepEqual(got, row.want) {
			t.Errorf("%s is\n%v, want\n%v", name, got, row.want)
		}
	}
}

// A web identity exists only at its issuer, and the record of its session names that issuer.
func TestRecordedWebIdentity(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	s := w.NewSubject(t, w.Alice, kms.OpAssumeRoleWithWebIdentity, "alias/web")
	request := servicetest.ValidRequests[kms.OpAssumeRoleWithWebIdentity].Request(s)
	answer := w.Must(t, servicetest.Credentials{}, kms.OpAssumeRoleWithWebIdentity, request).(*kms.SessionAnswer)
	record := w.lastRecord(t)
	_, issuer, _ := strings.Cut(answer.Provider, "/")
	const subject = "system:serviceaccount:shop:orders"
	if want := map[string]any{"type": "WebIdentityUser", "principalId": issuer + ":lockstep:" + subject,
		"origin":   map[string]any{"accountId": servicetest.AliceID, "issuer": answer.Provider, "principalId": subject},
		"userName": subject, "identityProvider": issuer}; !reflect.DeepEqual(record.UserIdentity, want) {
		t.Errorf("it is %v, want %v", record.UserIdentity, want)
	}
	if got := record.ResponseElements; got["subjectFromWebIdentityToken"] != subject || got["provider"] != answer.Provider || got["audience"] != "lockstep" ||
		!reflect.DeepEqual(got["credentials"], map[string]any{"accessKeyId": answer.AccessKeyID, "expiration": answer.Expiration.UTC().Format(time.RFC3339)}) {
		t.Errorf("responseElements: %v", got)
	}
	_, err := servicetest.DoWithProof(w.Node, servicetest.Bearer(answer.SessionToken), kms.OpGetCallerIdentity,
		&kms.Empty{})
	servicetest.Want(t, "the session", err, "")
	context := w.lastRecord(t).UserIdentity["sessionContext"].(map[string]any)
	if want := map[string]any{"federatedProvider": answer.Provider, "attributes": map[string]any{issuer + ":sub": subject}}; !reflect.DeepEqual(context["webIdFederationData"], want) {
		t.Errorf("%v, want %v", context, want)
	}
}

// The audit record shows the connection's TLS details and the door that received the call.
func TestRecordedConnection(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	call := servicetest.Call(w.Alice, kms.OpListKeys, &kms.ListRequest{})
	call.Auth.TLS = &tls.ConnectionState{Version: tls.VersionTLS13, CipherSuite: tls.TLS_AES_128_GCM_SHA256}
	call.Auth.Host = "kms.example:8443"
	_, err := w.Service.Do(t.Context(), call)
	servicetest.Want(t, "list", err, "")
	r := w.lastRecord(t)
	if want := map[string]any{"tlsVersion": "TLSv1.3", "cipherSuite": "TLS_AES_128_GCM_SHA256", "clientProvidedHostHeader": "kms.example:8443"}; !reflect.DeepEqual(r.TLSDetails, want) || r.Additional["door"] != "test" {
		t.Errorf("%+v", r)
	}
}

// responses lists, for each operation that has responseElements, the names of their fields. Nested fields are written
// with a dot.
var responses = map[string]string{
	"CreateSecretID":              "accessor",
	"ImportSecretID":              "accessor",
	"GetSecret":                   "version",
	"ImportSecret":                "importedVersions",
	"PutSecret":                   "version",
	"AssumeRole":                  "assumedRoleUser.arn assumedRoleUser.assumedRoleId credentials.accessKeyId credentials.expiration",
	"AssumeRoleWithWebIdentity":   "assumedRoleUser.arn assumedRoleUser.assumedRoleId audience credentials.accessKeyId credentials.expiration provider subjectFromWebIdentityToken",
	"CancelKeyDeletion":           "keyId",
	"CreateAccessKey":             "accessKey.accessKeyId accessKey.createDate accessKey.status accessKey.userName",
	"CreateAccount":               "accessKeyId accountId",
	"CreateAlias":                 "keyId",
	"CreateGrant":                 "grantId keyId",
	"CreateGroup":                 "group.arn group.createDate group.groupId group.groupName group.path",
	"CreateKey":                   "keyMetadata.AWSAccountId keyMetadata.arn keyMetadata.creationDate keyMetadata.customerMasterKeySpec keyMetadata.description keyMetadata.enabled keyMetadata.encryptionAlgorithms keyMetadata.keyId keyMetadata.keyManager keyMetadata.keySpec keyMetadata.keyState keyMetadata.keyUsage keyMetadata.multiRegion keyMetadata.origin",
	"CreateOpenIDConnectProvider": "openIDConnectProviderArn",
	"CreatePolicy":                "policy.arn policy.createDate policy.defaultVersionId policy.path policy.policyId policy.policyName policy.updateDate",
	"CreatePolicyVersion":         "policyVersion.createDate policyVersion.isDefaultVersion policyVersion.versionId",
	"CreateRole":                  "role.arn role.createDate role.path role.roleId role.roleName",
	"CreateTrustAnchor":           "trustAnchor.createdAt trustAnchor.name trustAnchor.trustAnchorArn",
	"CreateUser":                  "user.arn user.createDate user.path user.userId user.userName",
	"DeleteAlias":                 "keyId",
	"DeleteImportedKeyMaterial":   "keyId",
	"SuspendAccount":              "accountId",
	"ResumeAccount":               "accountId",
	"DisableAccount":              "accountId",
	"DisableKey":                  "keyId",
	"DisableKeyRotation":          "keyId",
	"EnableKey":                   "keyId",
	"EnableKeyRotation":           "keyId",
	"GetSessionToken":             "credentials.accessKeyId credentials.expiration",
	"ImportKeyMaterial":           "keyId keyMaterialId",
	"CreateCustomKeyStore":        "customKeyStoreId",
	"PutAuthMount":                "accountId",
	"PutKeyPolicy":                "keyId",
	"PutSetting":                  "name value",
	"ReplicateKey":                "replicaKeyMetadata.AWSAccountId replicaKeyMetadata.arn replicaKeyMetadata.creationDate replicaKeyMetadata.customerMasterKeySpec replicaKeyMetadata.description replicaKeyMetadata.enabled replicaKeyMetadata.encryptionAlgorithms replicaKeyMetadata.keyId replicaKeyMetadata.keyManager replicaKeyMetadata.keySpec replicaKeyMetadata.keyState replicaKeyMetadata.keyUsage replicaKeyMetadata.multiRegion replicaKeyMetadata.origin",
	"RetireGrant":                 "keyId",
	"RevokeGrant":                 "keyId",
	"RotateKeyOnDemand":           "keyId",
	"ScheduleKeyDeletion":         "deletionDate keyId keyState pendingWindowInDays",
	"RestoreSnapshot":             "at index keys lost restored revived unreadable",
	"ResetKeyPolicy":              "keyId",
	"Release":                     "aheadSeconds held passed released",
	"AcceptOpenItems":             "closed failed",
	"DismissOpenItems":            "closed failed",
	"RejoinSite":                  "added done joined missing repeated unfinished",

	"MergeSnapshot":        "added at left merged missing repeated",
	"Seal":                 "sealed unreachable",
	"TagResource":          "keyId",
	"UntagResource":        "keyId",
	"UpdateAlias":          "keyId",
	"UpdateKeyDescription": "keyId",
	"TransferLeadership":   "leaderName",
	"UpdatePrimaryRegion":  "keyId",
	"CreateObject":         "objectId",
	"RegisterObject":       "objectId",
	"RekeyObject":          "objectId",
}

// The audit record has responseElements for operations that change something or return credentials or a secret. Other
// reads have none.
func TestResponseElements(t *testing.T) {
	for _, op := range servicetest.Operations {
		w := newWorld(t, servicetest.TwoRegions)
		s := w.NewSubject(t, w.Root, op, "alias/a")
		_, err := w.Do(s.Caller, op, servicetest.ValidRequests[op].Request(s))
		servicetest.Want(t, op.Name, err, servicetest.ExpectedCode(op))
		var names []string
		for name, value := range w.lastRecord(t).ResponseElements {
			object, ok := value.(map[string]any)
			if !ok {
				names = append(names, name)
			}
			for member := range object {
				names = append(names, name+"."+member)
			}
		}
		slices.Sort(names)
		if got := strings.Join(names, " "); got != responses[op.Name] {
			t.Errorf("%q: %q,", op.Name, got)
		}
	}
}

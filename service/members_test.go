package service_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// excused lists the request fields that no audit record shows, with the reason for each.
var excused = map[string]string{
	"ImportSecretIDRequest.SecretID": "secret",
	"CreateSecretIDRequest.Metadata": "the caller's text, which might be secret",
	"ImportSecretIDRequest.Metadata": "the caller's text, which might be secret",
	"DeleteSecretIDRequest.Accessor": "shown once it is found, since it might be a secret id in the wrong place",

	"EnableApprovalsRequest.Approvers": "shown as fingerprints once they are valid, since one might be a private key",
	"SignApprovalsRequest.Signature":   "shown with its statement once it is verified",

	"ImportSecretRequest.Planned": "only a dry run has it, and it is the sum of other requests",

	"EncryptRequest.Plaintext":                                     "plaintext",
	"DecryptRequest.CiphertextBlob":                                "ciphertext",
	"ReEncryptRequest.CiphertextBlob":                              "ciphertext",
	"PutSecretRequest.Value":                                       "plaintext",
	"ImportSecretRequest.Versions":                                 "plaintext; the response has the numbers",
	"SignRequest.Message":                                          "plaintext",
	"VerifyRequest.Message":                                        "plaintext",
	"VerifyRequest.Signature":                                      "ciphertext",
	"GenerateMacRequest.Message":                                   "plaintext",
	"VerifyMacRequest.Message":                                     "plaintext",
	"VerifyMacRequest.Mac":                                         "ciphertext",
	"DecapsulateRequest.SharedSecretCiphertextBlob":                "ciphertext",
	"DeriveSharedSecretRequest.PublicKey":                          "too large: 8 KiB of a key that the caller has anyway",
	"ImportKeyMaterialRequest.EncryptedKeyMaterial":                "ciphertext of key material",
	"ImportKeyMaterialRequest.ImportToken":                         "token",
	"RetireGrantRequest.GrantToken":                                "token; the grant's key is among the resources",
	"AssumeRoleWithWebIdentityRequest.WebIdentityToken":            "token; who it names is the identity of the record",
	"CreateCustomKeyStoreRequest.KeyStorePassword":                 "secret",
	"UpdateCustomKeyStoreRequest.KeyStorePassword":                 "secret",
	"CreateCustomKeyStoreRequest.XksProxyAuthenticationCredential": "secret",
	"UpdateCustomKeyStoreRequest.XksProxyAuthenticationCredential": "secret",
	"CreateCustomKeyStoreRequest.TrustAnchorCertificate":           "too large: a certificate",
	"CreateOIDCProviderRequest.CACertificate":                      "too large: certificates",
	"CreateOIDCProviderRequest.JWKS":                               "too large: keys",
	"CreateTrustAnchorRequest.Certificate":                         "too large: certificates",
	"UpdateOIDCProviderRequest.CACertificate":                      "too large: certificates; that they are replaced is shown",
	"UpdateOIDCProviderRequest.JWKS":                               "too large: keys; that they are replaced is shown",
	"UpdateTrustAnchorRequest.Certificate":                         "too large: certificates; that they are replaced is shown",
	"GenerateDataKeyRequest.WithoutPlaintext":                      "the name of the event says it",
	"GenerateDataKeyPairRequest.WithoutPlaintext":                  "the name of the event says it",
	"GenerateRandomRequest.CustomKeyStoreID":                       "refused before anything is recorded, whatever it is",
	"*.Recipient":                                                  "refused before anything is recorded, whatever it is",
	"StageSnapshotRequest.Data":                                    "too large: ciphertext",
	"MergeSnapshotRequest.Proof":                                   "too large: the answer says what the backup is",
	"RestoreSnapshotRequest.Proof":                                 "too large: the answer says what the backup is",
	"*.ClientSecret":                                               "secret",
	"*.KeyShares":                                                  "secrets; their number is shown",
	"*.InitToken":                                                  "secret",
	"*.GrantTokens":                                                "tokens; the grants that they name are known by the key",

	"*.Expected":                          "the policy that an earlier record shows",
	"LocateObjectsRequest.After":          "the door derives it from the offset",
	"ObjectCipherRequest.Data":            "plaintext or ciphertext",
	"ObjectCipherRequest.IV":              "part of a ciphertext",
	"ObjectCipherRequest.AAD":             "may hold anything",
	"RegisterObjectRequest.Value":         "plaintext",
	"*.Attributes":                        "may hold anything; their names and the object's are shown",
	"SetObjectAttributeRequest.Attribute": "may hold anything; its name is shown",
	"SetObjectAttributeRequest.Repeats":   "follows from the attribute's name",
	"CreateKMIPClientRequest.Certificate": "too large: its fingerprint is shown",
	"RenewKMIPClientRequest.Certificate":  "too large: its fingerprint is shown",
}

func excuse(request, member string) string {
	if why := excused[request+"."+member]; why != "" {
		return why
	}
	return excused["*."+member]
}

// fieldValues supplies valid values for the fields that the standard valid requests leave empty.
var fieldValues = map[string]any{
	"Expected":                     new("an earlier policy"),
	"RevokeKMIPClientRequest.Keep": "0a1b2c3d4e5f",
	"LocateObjectsRequest.After":   "an earlier page",

	"RoleID":        new("role-id"),
	"TokenPeriodic": new(true),
	"AnyAZP":        new(true),
	"SecretIDTTL":   new(61),
	"SecretIDUses":  new(62),
	"TokenTTL":      new(63),
	"TokenMaxTTL":   new(64),
	"TokenUses":     new(65),
	"ClockLeeway":   new(66),

	"CreateRoleRequest.ClaimTags": map[string]string{"job": "nomad_job_id"},
	"UpdateRoleRequest.ClaimTags": &map[string]string{"job": "nomad_job_id"},

	"StageSnapshotRequest.Size":    654321,
	"StageSnapshotRequest.Records": 54321,

	"Lifetime": new(67),
	"Uses":     new(68),

	"KVVersion":                   new(1),
	"ImportSecretRequest.Source":  "system_seven",
	"ImportSecretRequest.Hide":    []int{77},
	"ImportSecretRequest.Planned": &kms.PlannedSecrets{Bytes: 7654321987654},

	"SearchKeysRequest.Query":                "orders",
	"SearchKeysRequest.KeyState":             "Enabled",
	"SearchKeysRequest.KeySpec":              "HMAC_256",
	"PreviousState":                          "before-restore.backup",
	"OpenItemsRequest.IDs":                   []string{"5d41402abc4b2a76"},
	"ListApprovalsRequest.Marker":            "5d41402abc4b2a76",
	"ListOpenItemsRequest.Marker":            "5d41402abc4b2a76",
	"RejoinSiteRequest.GiveUp":               []string{"given-up"},
	"MergeSnapshotRequest.Keys":              []string{"alias/merged"},
	"MergeSnapshotRequest.Secrets":           []string{"merged"},
	"Agreed":                                 strings.Repeat("0a", 16),
	"Limit":                                  17,
	"RekeyRequest.Recipients":                []string{"age184sr3c7x07rxhw5ju4hmhzz7s9t70zpxxn7admekhwxdvjp7w3aq9hkv09", "age1225tehrka60fa2qpn32p2gs75sjx3539nayu0949ctapahqyl4zs8v2jkp", "age1ttvja5l9pfhj6plcyyd53cz8up8vskdgj664qrmpmxm9cndusaqqjnhl5q", "age1zqg8axuclqrm54qplwlh86mlz4qy5akfqf4aua83j2hqzf9dceasktyrfy", "age14nncx4j0zs4g64tp0ntr08s4x9knx8xhaufdfxwg0du5kfm0sqrqayrv55"},
	"Marker":                                 "bWFya2Vy",
	"CreateKeyRequest.AliasName":             "alias/given",
	"AllowMemberRequest.Key":                 "SHA256:" + strings.Repeat("5e", 32),
	"Part":                                   9,
	"InitToken":                              kms.SensitiveString("the init token"),
	"Path":                                   "/a/path/",
	"PermissionsBoundary":                    "arn:aws:iam::" + servicetest.AliceID + ":policy/boundary",
	"Description":                            "a description",
	"EncryptionContext":                      map[string]string{"tenant": "seven"},
	"Tags":                                   map[string]string{"a": "tagged"},
	"DryRunModifiers":                        []string{"IGNORE_CIPHERTEXT"},
	"EncryptionAlgorithm":                    kms.AlgorithmSymmetricDefault,
	"SourceEncryptionAlgorithm":              kms.AlgorithmSymmetricDefault,
	"DestinationEncryptionAlgorithm":         kms.AlgorithmSymmetricDefault,
	"SourceEncryptionContext":                map[string]string{"from": "here"},
	"DestinationEncryptionContext":           map[string]string{"to": "there"},
	"DecryptRequest.KeyID":                   "alias/a",
	"SourceKeyID":                            "alias/source",
	"CreateKeyRequest.KeySpec":               kms.HMAC256,
	"CreateKeyRequest.KeyUsage":              kms.EncryptDecrypt,
	"CreateKeyRequest.Origin":                kms.OriginExternal,
	"Policy":                                 servicetest.AllowAll,
	"CreateKeyRequest.Policy":                servicetest.DefaultPolicy(servicetest.AliceID),
	"ReplicateKeyRequest.Policy":             servicetest.DefaultPolicy(servicetest.AliceID),
	"PolicyName":                             "default",
	"TransitiveTagKeys":                      []string{"team"},
	"PolicyARNs":                             []string{"arn:aws:iam::" + servicetest.AliceID + ":policy/narrow"},
	"RotationPeriodInDays":                   new(99),
	"PendingWindowInDays":                    new(9),
	"IncludeKeyMaterial":                     "ALL_KEY_MATERIAL",
	"ValidTo":                                new(time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC)),
	"ImportType":                             kms.ImportExistingMaterial,
	"KeyMaterialID":                          strings.Repeat("0b", 32),
	"Vault":                                  &kms.VaultImport{Version: 7, Cipher: kms.VaultAES256, KDF: kms.VaultHKDF},
	"GetSecretRequest.Version":               7,
	"CAS":                                    new(7),
	"PutAuthMountRequest.AccountID":          servicetest.BobID,
	"WhoCanRequest.PrincipalARN":             "arn:aws:iam::111111111111:user/a",
	"WhoCanAccessRequest.PrincipalARN":       "arn:aws:iam::111111111111:user/a",
	"ListAccessRequest.Subject":              "a-subject",
	"Issuer":                                 "https://issuer.example",
	"RolePrefix":                             "prefix-",
	"DefaultRole":                            "usual",
	"ClientSecret":                           kms.SensitiveString("the client secret"),
	"UpdateOIDCProviderRequest.ClientSecret": new(kms.SensitiveString("the client secret")),
	"CreateOIDCProviderRequest.Scope":        "email groups",
	"UpdateOIDCProviderRequest.Scope":        new("email groups"),
	"DropOldest":                             new(true),
	"Tuning":                                 map[string]string{"a": "tuned"},
	"CreatedAt":                              new(time.Date(2020, 1, 2, 3, 4, 5, 0, time.UTC)),
	"MaxVersions":                            new(23),
	"CreateMountRequest.Description":         new("a description"),
	"UpdateMountRequest.Description":         new("a description"),
	"CASRequired":                            new(true),
	"Prefix":                                 "kv/listed/",
	"Delimiter":                              "/",
	"Metadata":                               map[string]string{"a": "noted"},
	"KeyMaterialDescription":                 "from the vault",
	"GrantID":                                strings.Repeat("0c", 32),
	"ListGrantsRequest.GranteePrincipal":     "arn:aws:iam::" + servicetest.BobID + ":user/grantee",
	"Constraints":                            &kms.GrantConstraints{EncryptionContextSubset: map[string]string{"c": "constrained"}},
	"CreateGrantRequest.Name":                "grant-name",
	"NumberOfBytes":                          new(77),
	"GenerateDataKeyRequest.KeySpec":         kms.DataKeyAES128,
	"MessageType":                            kms.MessageDigest,
	"SignatureFormat":                        kms.SignatureRaw,
	"TagFilters":                             []kms.TagFilter{{Key: "filtered", Values: []string{"by value"}}},
	"ResourceTypeFilters":                    []string{"kms:key"},
	"ResourceARNList":                        []string{"arn:aws:kms:us-east-1:" + servicetest.AliceID + ":key/x"},
	"ResourcesPerPage":                       18,
	"TagsPerPage":                            119,
	"PaginationToken":                        "cGFnZQ",
	"CreateKeyRequest.CustomKeyStoreID":      "cks-7",
	"XksKeyID":                               "external-7",
	"CloudHsmClusterID":                      "cluster-7",
	"XksProxyVpcEndpointServiceName":         "service-7",
	"XksProxyVpcEndpointServiceOwner":        "777777777777",
	"DescribeCustomKeyStoresRequest.CustomKeyStoreID":   "cks-7",
	"DescribeCustomKeyStoresRequest.CustomKeyStoreName": "store seven",
	"StartTime":                           "2026-01-02T03:04:05Z",
	"EndTime":                             "2027-01-02T03:04:05Z",
	"DestructionStatusRequest.KeyID":      "0f0e0d0c-0b0a-4908-8706-050403020100",
	"LookupEventsRequest.Principal":       "arn:aws:iam::" + servicetest.AliceID + ":user/looked-for",
	"LookupEventsRequest.EventName":       "LookedFor",
	"LookupEventsRequest.UserName":        "somebody",
	"LookupEventsRequest.SourceIPAddress": "192.0.2.78",
	"LookupEventsRequest.ErrorCode":       "looked_for",
	"LookupEventsRequest.RequestID":       "looked-for-request",
	"LookupEventsRequest.EventID":         "looked-for-event",
	"LookupEventsRequest.AccountID":       "777777777777",
	"LookupEventsRequest.Resource":        "kv/looked-for",
	"LookupEventsRequest.ReadOnly":        "true",
	"LookupEventsRequest.Failed":          "false",
	"MaxSessionDuration":                  new(3661),
	"RetireKeyVersionsRequest.Before":     new(1),
	"Before":                              new(time.Date(2020, 1, 2, 3, 4, 5, 0, time.UTC)),
	"VersionID":                           "v3",
	"ThumbprintList":                      []string{strings.Repeat("0d", 20)},
	"DurationSeconds":                     new(901),
	"ExternalID":                          "external-id",
	"UpdateOIDCProviderRequest.JWKS":      new(`{"keys":[]}`),
	"UpdateTrustAnchorRequest.Mappings":   []kms.CertificateMapping{{Role: "mapped", CommonName: "named"}},
	"Context":                             map[string][]string{"aws:SourceIp": {"192.0.2.77"}},

	"Attributes": kms.ObjectAttributes{Others: []kms.ObjectAttribute{{Name: "x-a", Value: []byte("its canary")}}},

	"SecretType":                      7,
	"LocateObjectsRequest.ObjectID":   "located",
	"LocateObjectsRequest.Type":       7,
	"LocateObjectsRequest.State":      3,
	"LocateObjectsRequest.Offset":     16,
	"SetObjectAttributeRequest.Index": 5,
	"RevokeObjectRequest.Message":     "stolen",
	"RevokeObjectRequest.Occurred":    77,
	"ObjectCipherRequest.AAD":         kms.Sensitive("additional data"),
	"ImportedID":                      "17",
	"TagBytes":                        13,
	"RekeyObjectRequest.Offset":       new(time.Hour),
}

// companionFields sets the other fields that a field in fieldValues requires.
var companionFields = map[string]func(q reflect.Value){
	"ImportSecretRequest.Hide": func(q reflect.Value) { q.FieldByName("Follow").SetBool(true) },
	"DryRunModifiers": func(q reflect.Value) {
		q.FieldByName("DryRun").SetBool(true)
		// Name the key in a request that would otherwise take it from the ciphertext.
		for _, member := range []string{"SourceKeyID", "KeyID"} {
			if f := q.FieldByName(member); f.IsValid() && f.String() == "" {
				f.SetString("alias/a")
			}
		}
	},
	"CreateKeyRequest.KeySpec":             func(q reflect.Value) { q.FieldByName("KeyUsage").SetString(string(kms.GenerateVerifyMac)) },
	"ValidTo":                              func(q reflect.Value) { q.FieldByName("ExpirationModel").SetString(string(kms.MaterialExpires)) },
	"GenerateDataKeyRequest.NumberOfBytes": func(q reflect.Value) { q.FieldByName("KeySpec").SetZero() },
	"GenerateDataKeyRequest.KeySpec":       func(q reflect.Value) { q.FieldByName("NumberOfBytes").SetZero() },
	"TransitiveTagKeys":                    func(q reflect.Value) { q.FieldByName("Tags").Set(reflect.ValueOf(map[string]string{"team": "red"})) },
	"RetireGrantRequest.GrantToken":        func(q reflect.Value) { q.FieldByName("KeyID").SetZero(); q.FieldByName("GrantID").SetZero() },
}

// leaves collects the leaf values of decoded JSON into all, by field name.
func leaves(of any, name string, all map[string][]string) {
	switch v := of.(type) {
	case map[string]any:
		for k, one := range v {
			leaves(one, k, all)
		}
	case []any:
		for _, one := range v {
			leaves(one, name, all)
		}
	default:
		all[name] = append(all[name], fmt.Sprint(v))
	}
}

// words returns the strings and numbers in a request field, as an audit record would show them.
func words(v reflect.Value) (all []string) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		if at, ok := v.Interface().(*time.Time); ok {
			return []string{at.UTC().Format(time.RFC3339)}
		}
		return words(v.Elem())
	case reflect.Struct:
		if at, ok := v.Interface().(time.Time); ok {
			return words(reflect.ValueOf(&at))
		}
		for i := range v.NumField() {
			if !v.Field(i).IsZero() {
				all = append(all, words(v.Field(i))...)
			}
		}
	case reflect.Map:
		for _, k := range v.MapKeys() {
			all = append(all, words(v.MapIndex(k))...)
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return []string{string(v.Bytes())}
		}
		for i := range v.Len() {
			all = append(all, words(v.Index(i))...)
		}
	case reflect.String:
		return []string{v.String()}
	case reflect.Uint32:
		return []string{fmt.Sprint(v.Uint())}
	default:
		return []string{fmt.Sprint(v.Interface())}
	}
	return all
}

// The value of every field of every request appears in the audit record, unless the field is excused. Excused fields
// never appear.
func TestEveryMemberIsRecordedOrExcused(t *testing.T) {
	w := newWorld(t, servicetest.Options{Regions: servicetest.TwoRegions.Regions})
	key := w.CreateKey(w.Alice)
	ciphertext := w.Encrypt(t, w.Alice, key, "p", nil)
	all := servicetest.Requests(key, "alias/a", ciphertext)
	used := map[string]bool{}
	for _, op := range kms.OperationsWithAction(kms.APIREST | kms.APIAWS | kms.APIKMIP) {
		right := rightOf(t, all, op)
		of := op.RequestType()
		for i := range of.NumField() {
			member := of.Field(i)
			q := reflect.New(of)
			q.Elem().Set(reflect.ValueOf(right).Elem())
			fixRequest(q.Interface())
			fillField(q.Elem(), member)
			if q.Elem().Field(i).IsZero() {
				t.Errorf("%s, %s.%s: the tests have no value for it", op.Name, of.Name(), member.Name)
				continue
			}
			before := len(w.Lines())
			who := w.Alice
			if op.Resource == kms.ResourceCluster {
				who = w.Root
			}
			if op == kms.OpSeal {
				who = w.Alice // The call is denied, so that the test can continue with an unsealed node.
			}
			_, err := w.Do(who, op, q.Interface())
			text := w.Lines()[before:]
			var record map[string]any
			// The records of side effects, such as a new managed key, may come before or after the call's own.
			for records := json.NewDecoder(bytes.NewReader(text)); record["eventType"] != "AwsApiCall"; {
				record = nil
				if err := records.Decode(&record); err != nil {
					t.Fatalf("%s has no record: %v", op.Name, err)
				}
			}
			shown := map[string][]string{}
			leaves(record["requestParameters"], "", shown)
			if why := excuse(of.Name(), member.Name); why != "" {
				used[of.Name()+"."+member.Name], used["*."+member.Name] = true, true
				for _, word := range words(q.Elem().Field(i)) {
					if servicetest.ContainsSecret(text, word) {
						t.Errorf("%s: the record shows %s.%s, which is excused as %s", op.Name, of.Name(), member.Name, why)
					}
				}
				continue
			}
			for _, word := range words(q.Elem().Field(i)) {
				found := false
				for name, values := range shown {
					if word == "true" {
						found = found || strings.EqualFold(name, member.Name) && slices.Contains(values, word)
					} else {
						found = found || slices.Contains(values, word)
					}
				}
				if !found {
					t.Errorf("%s: the record does not show %s.%s (%q, %v): note it by its tag `is`, or say in excused why not: %s", op.Name, of.Name(), member.Name, word, err, text)
				}
			}
		}
	}
	for name := range excused {
		if !used[name] {
			t.Errorf("%s is excused and is no member", name)
		}
	}
}

// fixRequest makes a standard request well-formed in the cases where a single key cannot suit every operation.
func fixRequest(request any) {
	switch q := request.(type) {
	case *kms.RevokeGrantRequest:
		q.GrantID = strings.Repeat("0e", 32)
	case *kms.RetireGrantRequest:
		q.KeyID, q.GrantID = "arn:aws:kms:us-east-1:"+servicetest.AliceID+":key/00000000-0000-4000-8000-000000000001",
			strings.Repeat("0e", 32)
	case *kms.DeleteImportedKeyMaterialRequest:
		q.KeyMaterialID = strings.Repeat("0e", 32)
	}
}

// fillField gives a field a value, unless the request already has one.
func fillField(q reflect.Value, member reflect.StructField) {
	f := q.FieldByIndex(member.Index)
	value := fieldValues[q.Type().Name()+"."+member.Name]
	if value == nil && f.IsZero() {
		value = fieldValues[member.Name]
	}
	switch {
	case value != nil:
		f.Set(reflect.ValueOf(value).Convert(f.Type()))
	case f.Kind() == reflect.Bool:
		f.SetBool(true)
	case f.IsZero() && excuse(q.Type().Name(), member.Name) != "":
		excusedValue(f)
	}
	for _, name := range []string{member.Name, q.Type().Name() + "." + member.Name} {
		if set := companionFields[name]; set != nil {
			set(q)
		}
	}
}

// excusedValue sets an excused field to a canary value that would be detected in a record.
func excusedValue(f reflect.Value) {
	const canary = "canary of the members"
	switch {
	case f.Type() == reflect.TypeFor[kms.Recipient]():
		f.Set(reflect.ValueOf(kms.Recipient{"AttestationDocument": canary}))
	case f.Kind() == reflect.String:
		f.SetString(canary)
	case f.Type() == reflect.TypeFor[[]string]():
		f.Set(reflect.ValueOf([]string{canary}))
	case f.Kind() == reflect.Slice:
		f.SetBytes([]byte(canary))
	case f.Kind() == reflect.Pointer:
		f.Set(reflect.ValueOf(&kms.XksProxyAuthenticationCredential{AccessKeyID: canary, RawSecretAccessKey: canary}))
	}
}

package keys_test

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// TestKeyStoresAreNotServed checks that key store requests are refused as unsupported, but only after validation errors
// are reported.
func TestKeyStoresAreNotServed(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	const unserved = "unsupported_operation: Key stores outside the cluster are not served: "
	one := func(id string) *kms.CustomKeyStoreRequest { return &kms.CustomKeyStoreRequest{CustomKeyStoreID: id} }
	index := w.State().Index()
	rows := []servicetest.ErrorCase{
		{"whole", kms.OpCreateCustomKeyStore, servicetest.CreateStoreRequest(), kms.CodeUnsupported, unserved},
		{"a name only", kms.OpCreateCustomKeyStore, &kms.CreateCustomKeyStoreRequest{CustomKeyStoreName: "n"}, kms.CodeUnsupported, unserved},
		{"whole", kms.OpUpdateCustomKeyStore, servicetest.UpdateStoreRequest(), kms.CodeUnsupported, unserved},
		{"nothing new", kms.OpUpdateCustomKeyStore, &kms.UpdateCustomKeyStoreRequest{CustomKeyStoreID: "cks-1"}, kms.CodeUnsupported, unserved},
		{"no id", kms.OpUpdateCustomKeyStore, &kms.UpdateCustomKeyStoreRequest{}, kms.CodeValidation, "Value at 'customKeyStoreId' failed to satisfy constraint: Member must not be null"},

		{"all", kms.OpDescribeCustomKeyStores, &kms.DescribeCustomKeyStoresRequest{Limit: 1000}, "", ""},
		{"id", kms.OpDescribeCustomKeyStores, &kms.DescribeCustomKeyStoresRequest{CustomKeyStoreID: "cks-1"}, kms.CodeCustomKeyStoreNotFound, "cks-1 does not exist."},
		{"name", kms.OpDescribeCustomKeyStores, &kms.DescribeCustomKeyStoresRequest{CustomKeyStoreName: "n"}, kms.CodeCustomKeyStoreNotFound, "n does not exist."},
		{"both", kms.OpDescribeCustomKeyStores, &kms.DescribeCustomKeyStoresRequest{CustomKeyStoreID: "cks-1", CustomKeyStoreName: "n"}, kms.CodeValidation, "not by both"},
		{"long id", kms.OpDescribeCustomKeyStores, &kms.DescribeCustomKeyStoresRequest{CustomKeyStoreID: strings.Repeat("i", 257)}, kms.CodeValidation, "customKeyStoreId"},
		{"long name", kms.OpDescribeCustomKeyStores, &kms.DescribeCustomKeyStoresRequest{CustomKeyStoreName: strings.Repeat("ä", 257)}, kms.CodeValidation, "customKeyStoreName"},
		{"limit", kms.OpDescribeCustomKeyStores, &kms.DescribeCustomKeyStoresRequest{Limit: 1001}, kms.CodeValidation, "limit"},
		{"marker", kms.OpDescribeCustomKeyStores, &kms.DescribeCustomKeyStoresRequest{Marker: "AAAA"}, kms.CodeInvalidMarker, ""},

		{"key in a store", kms.OpCreateKey, &kms.CreateKeyRequest{CustomKeyStoreID: "cks-1"}, kms.CodeUnsupported, unserved + "leave CustomKeyStoreId"},
		{"key of a proxy", kms.OpCreateKey, &kms.CreateKeyRequest{XksKeyID: "k-1_.2"}, kms.CodeUnsupported, unserved + "leave CustomKeyStoreId"},
		{"origin too", kms.OpCreateKey, &kms.CreateKeyRequest{Origin: kms.OriginExternalKeyStore, CustomKeyStoreID: "cks-1", XksKeyID: "k"}, kms.CodeUnsupported, unserved + "origin is"},
		{"key, long store", kms.OpCreateKey, &kms.CreateKeyRequest{CustomKeyStoreID: strings.Repeat("i", 257)}, kms.CodeValidation, "customKeyStoreId"},
		{"key, long proxy's", kms.OpCreateKey, &kms.CreateKeyRequest{XksKeyID: strings.Repeat("i", 257)}, kms.CodeValidation, "xksKeyId"},
		{"random of a store", kms.OpGenerateRandom, &kms.GenerateRandomRequest{NumberOfBytes: new(1),
			CustomKeyStoreID: "cks-1"}, kms.CodeUnsupported, unserved + "leave CustomKeyStoreId"},
		{"random, long store", kms.OpGenerateRandom, &kms.GenerateRandomRequest{NumberOfBytes: new(1),
			CustomKeyStoreID: strings.Repeat("i", 257)}, kms.CodeValidation, "customKeyStoreId"},
	}
	for _, op := range []*kms.Operation{kms.OpDeleteCustomKeyStore, kms.OpConnectCustomKeyStore, kms.OpDisconnectCustomKeyStore} {
		rows = append(rows,
			servicetest.ErrorCase{"any", op, one(strings.Repeat("i", 256)), kms.CodeUnsupported, unserved},
			servicetest.ErrorCase{"none", op, one(""), kms.CodeValidation,
				"Value at 'customKeyStoreId' failed to satisfy constraint: Member must not be null"},
			servicetest.ErrorCase{"long", op, one(strings.Repeat("i", 257)), kms.CodeValidation,
				"Member must have length less than or equal to 256"})
	}
	w.RunErrorCases(t, rows)
	if w.State().Index() != index {
		t.Error("something was written")
	}
	answer := w.Must(t, w.Alice, kms.OpDescribeCustomKeyStores,
		&kms.DescribeCustomKeyStoresRequest{}).(*kms.DescribeCustomKeyStoresAnswer)
	if answer.CustomKeyStores == nil || len(answer.CustomKeyStores) != 0 || answer.NextMarker != "" {
		t.Errorf("the key stores are %+v", answer)
	}
}

// TestKeyStoreMembers checks that only required fields and the length of audited fields are validated.
func TestKeyStoreMembers(t *testing.T) {
	const null, most = "Member must not be null", "Member must have length less than or equal to 256"
	long := strings.Repeat("a", 257)
	w := newWorld(t, servicetest.Options{})
	for i, row := range []struct {
		member, value, words string // member is the name of the Go field; a field of the credential follows a dot
	}{
		{"CustomKeyStoreName", long, most},
		{"CustomKeyStoreName", "", null},
		{"NewCustomKeyStoreName", long, most},
		{"CustomKeyStoreID", long, most},
		{"CustomKeyStoreID", "", null},
		{"CustomKeyStoreType", long, most},
		{"CloudHsmClusterID", long, most},
		{"XksProxyUriEndpoint", long, most},
		{"XksProxyUriPath", long, most},
		{"XksProxyVpcEndpointServiceName", long, most},
		{"XksProxyVpcEndpointServiceOwner", long, most},
		{"XksProxyConnectivity", long, most},
		{"XksProxyAuthenticationCredential.AccessKeyID", "", null},
		{"XksProxyAuthenticationCredential.AccessKeyID", long, most},
		{"XksProxyAuthenticationCredential.RawSecretAccessKey", "", null},
		{"XksProxyAuthenticationCredential.RawSecretAccessKey", long, most},
	} {
		for op, request := range map[*kms.Operation]any{kms.OpCreateCustomKeyStore: servicetest.CreateStoreRequest(),
			kms.OpUpdateCustomKeyStore: servicetest.UpdateStoreRequest()} {
			v := reflect.ValueOf(request).Elem()
			field := ""
			for name := range strings.SplitSeq(row.member, ".") {
				if v = reflect.Indirect(v).FieldByName(name); !v.IsValid() {
					break
				}
				field += "." + strings.ToLower(name[:1]) + strings.ReplaceAll(name[1:], "ID", "Id")
			}
			if !v.IsValid() {
				continue // Only the other request has this field.
			}
			v.SetString(row.value)
			_, err := w.Do(w.Alice, op, request)
			text := fmt.Sprintf("validation: 1 validation error detected: Value at '%s' failed to satisfy constraint: %s", field[1:], row.words)
			if err == nil || err.Error() != text {
				t.Errorf("row %d, %s: %v\nwant %s", i, op.Name, err, text)
			}
		}
	}
	_, err := w.Do(w.Alice, kms.OpCreateCustomKeyStore, &kms.CreateCustomKeyStoreRequest{CustomKeyStoreName: "\xff"})
	servicetest.Want(t, "not UTF-8", err, kms.CodeInvalidRequest)
}

// TestKeyStoresNeedRights checks that the operations need a policy that allows them, and that a denied caller learns
// nothing else.
func TestKeyStoresNeedRights(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	ops := append([]*kms.Operation{kms.OpDescribeCustomKeyStores}, servicetest.UnsupportedOps...)
	for i, op := range ops {
		carl := w.NewUserOf(t, w.Alice, fmt.Sprintf("carl-%d", i), servicetest.Permit(op.Action, "*"))
		for _, other := range ops {
			code := kms.CodeAccessDenied
			if other == op {
				code = servicetest.ExpectedCode(op)
			}
			_, err := w.Do(carl, other, servicetest.Requests("", "", nil)[other])
			servicetest.Want(t, fmt.Sprintf("%s by who may %s", other.Name, op.Action), err, code)
		}
	}
}

// TestKeyStoresInTheAuditRecord checks that the audit record names the key store and shows no credential, whether or
// not the request is valid.
func TestKeyStoresInTheAuditRecord(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	for op, request := range map[*kms.Operation]any{kms.OpCreateCustomKeyStore: servicetest.CreateStoreRequest(),
		kms.OpUpdateCustomKeyStore: servicetest.UpdateStoreRequest()} {
		_, err := w.Do(w.Alice, op, request)
		servicetest.Want(t, op.Name, err, kms.CodeUnsupported)
		records := w.Records()
		last := records[len(records)-1]
		parameters := fmt.Sprint(last["requestParameters"])
		for _, text := range []string{"ustomKeyStoreName:näme", "xksProxyUriEndpoint:https://xks.example", "xksProxyConnectivity:VPC_ENDPOINT_SERVICE"} {
			if !strings.Contains(parameters, text) {
				t.Errorf("%s: %s is missing in %s", op.Name, text, parameters)
			}
		}
		if last["readOnly"] != false || last["errorCode"] != string(kms.CodeUnsupported) {
			t.Errorf("%s is recorded as %v", op.Name, last)
		}
	}
	wrong := servicetest.CreateStoreRequest()
	wrong.XksProxyAuthenticationCredential.RawSecretAccessKey += kms.SensitiveString(strings.Repeat("!", 256))
	_, err := w.Do(w.Alice, kms.OpCreateCustomKeyStore, wrong)
	servicetest.Want(t, "wrong", err, kms.CodeValidation)
	for _, secret := range []string{servicetest.HSMPassword, servicetest.XKSAccessKey, servicetest.XKSSecret} {
		if servicetest.ContainsSecret(w.Lines(), secret) || strings.Contains(err.Error(), secret) {
			t.Errorf("%s shows", secret)
		}
	}
}

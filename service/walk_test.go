package service_test

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// secretsOf returns every byte string and secret text in a request or response.
func secretsOf(v reflect.Value) (all []string) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		if !v.IsNil() {
			all = secretsOf(v.Elem())
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if name := v.Type().Field(i).Name; name == "GrantToken" {
				all = append(all, v.Field(i).String())
			}
			all = append(all, secretsOf(v.Field(i))...)
		}
	case reflect.Slice:
		if v.Type() == reflect.TypeFor[json.RawMessage]() { // an audit record
			return nil
		}
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return []string{string(v.Bytes())}
		}
		for i := range v.Len() {
			all = append(all, secretsOf(v.Index(i))...)
		}
	case reflect.String:
		if v.Type() == reflect.TypeFor[kms.SensitiveString]() {
			return []string{v.String()}
		}
	}
	return all
}

// TestEveryOperation checks that every operation in the table is served, or is refused as unsupported despite a valid
// request. The response has the type in the table, and the call is audited once, under its own name, without any
// secret.
func TestEveryOperation(t *testing.T) {
	for _, op := range servicetest.Operations {
		t.Run(op.Name, func(t *testing.T) {
			w := newWorld(t, servicetest.TwoRegions)
			s := w.NewSubject(t, w.Root, op, "alias/a")
			request := servicetest.ValidRequests[op].Request(s)
			before, counts := w.RecordCount(), w.Counts()
			answer, err := w.Do(s.Caller, op, request)
			servicetest.Want(t, op.Name, err, servicetest.ExpectedCode(op))
			if got := fmt.Sprintf("%T", answer); err == nil && got != "*"+op.AnswerType().String() {
				t.Errorf("the answer is a %s", got)
			}
			records := w.Records()[before:]
			if len(records) != 1 || records[0]["eventName"] != op.Name || records[0]["readOnly"] != !op.Mutates {
				t.Fatalf("audit records: %v", records)
			}
			for _, v := range []any{request, answer} {
				if v == nil {
					continue // A refusal has no response.
				}
				for _, secret := range append(secretsOf(reflect.ValueOf(v)), w.Root.Secret) {
					if servicetest.ContainsSecret(w.Lines(), secret) {
						t.Errorf("the audit records show %q of %T", secret, v)
					}
				}
			}
			after := w.Counts()
			proposed, confirmed, leases := after.Proposals-counts.Proposals, after.Confirmations-counts.Confirmations, after.Leases-counts.Leases
			switch {
			case op.Crypto && (proposed != 0 || confirmed != 0 || leases < 2):
				t.Errorf("cryptography made %d proposals, %d confirmations and asked for %d leases", proposed, confirmed, leases)
			case err != nil && (proposed != 0 || confirmed == 0):
				t.Errorf("a refusal made %d proposals and %d confirmations", proposed, confirmed)
			case !op.Crypto && !op.Mutates && leases != 0:
				t.Error("a confirmed read asked for the lease")
			case op.Revokes && after.Awaits == counts.Awaits:
				t.Error("a revocation did not wait for the members")
			}
		})
	}
}

// TestEveryFormOfAName checks that a key's owner can name it by id, ARN, alias or alias ARN. The operations that create
// or list aliases do not accept an alias.
func TestEveryFormOfAName(t *testing.T) {
	for _, op := range kms.Operations {
		if op.Resource != kms.ResourceKey && op.Resource != kms.ResourceAlias && op != kms.OpListAliases {
			continue
		}
		t.Run(op.Name, func(t *testing.T) {
			w := newWorld(t, servicetest.TwoRegions)
			for i, form := range []string{"id", "arn", "alias", "alias arn"} {
				s := w.NewSubject(t, w.Alice, op, fmt.Sprintf("alias/%d", i))
				arn := "arn:aws:kms:" + servicetest.FirstRegion + ":" + servicetest.AliceID + ":"
				s.Name = map[string]string{"id": s.ID, "arn": arn + "key/" + s.ID, "alias": s.Alias, "alias arn": arn +
					s.Alias}[form]
				request := servicetest.ValidRequests[op].Request(s)
				switch q := request.(type) {
				case *kms.DecryptRequest:
					q.KeyID = s.Name
				case *kms.ReEncryptRequest:
					q.SourceKeyID = s.Name
				case *kms.PutKeyPolicyRequest:
					q.Policy = servicetest.DefaultPolicy(servicetest.AliceID)
				case *kms.CreateAliasRequest:
					q.AliasName = fmt.Sprintf("alias/new-%d", i)
				}
				code := kms.Code("")
				switch op {
				case kms.OpCreateAlias, kms.OpUpdateAlias:
					if i >= 2 {
						code = kms.CodeValidation
					}
				case kms.OpListAliases:
					if i >= 2 {
						code = kms.CodeInvalidKeyID
					}
				}
				_, err := w.Do(w.Alice, op, request)
				servicetest.Want(t, form, err, code)
				records := w.Records()
				if last := fmt.Sprint(records[len(records)-1]["resources"]); code == "" &&
					op.Resource == kms.ResourceKey && !strings.Contains(last, "key/"+s.ID) {
					t.Errorf("by %s the audit record has the resources %s", form, last)
				}
			}
		})
	}
}

// TestEveryOperationRefusesWhatIsMalformed checks that every operation refuses a request of the wrong type or without a
// key, and audits the refusal once.
func TestEveryOperationRefusesWhatIsMalformed(t *testing.T) {
	w := newWorld(t, servicetest.TwoRegions)
	type stranger struct{ KeyID string }
	for _, op := range servicetest.Operations {
		if op == kms.OpSeal {
			continue
		}
		before := w.RecordCount()
		for _, request := range []any{nil, &stranger{"x"}, reflect.Zero(reflect.PointerTo(op.RequestType())).Interface()} {
			_, err := w.Do(w.Root, op, request)
			servicetest.Want(t, op.Name, err, kms.CodeInvalidRequest)
		}
		if n := w.RecordCount() - before; n != 3 {
			t.Errorf("%s: %d audit records", op.Name, n)
		}
		if op.Resource != kms.ResourceKey {
			continue
		}
		for _, name := range []string{"nonsense", "", "arn:aws:kms:" + servicetest.FirstRegion + ":" +
			servicetest.AliceID + ":key/x", "arn:aws:kms:" + servicetest.FirstRegion + ":1:key/x",
			strings.Repeat("x", 2049), "alias/", "ALIAS/a", "\x00", "mrk-00000000000000000000000000000000 "} {
			request := servicetest.Requests(name, "alias/a", []byte("x"))[op]
			if q, ok := request.(*kms.DecryptRequest); ok {
				q.KeyID = name
			}
			proposals, confirmed := w.Counts().Proposals, w.Counts().Confirmations
			_, err := w.Do(w.Root, op, request)
			if code := kms.CodeOf(err); code != kms.CodeInvalidKeyID && code != kms.CodeValidation && code != kms.CodeInvalidARN && code != kms.CodeInvalidCiphertext {
				t.Errorf("%s of %q: %v", op.Name, name, err)
			}
			if w.Counts().Proposals != proposals || op.Crypto && w.Counts().Confirmations != confirmed {
				t.Errorf("%s of %q cost a poll", op.Name, name)
			}
		}
	}
}

// TestEveryOperationNeedsIdentity checks that a caller without a valid identity learns nothing from any operation, and
// that each refusal is confirmed and audited.
func TestEveryOperationNeedsIdentity(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	ciphertext := w.Encrypt(t, w.Alice, key, "p", nil)
	messages := map[string]bool{}
	for _, who := range []servicetest.Credentials{
		{}, {AccessKeyID: w.Alice.AccessKeyID, Secret: "wrong"},
		{AccessKeyID: "AKIAAAAAAAAAAAAAAAAA", Secret: w.Alice.Secret},
	} {
		for op, request := range servicetest.Requests(key, "alias/a", ciphertext) {
			records, confirmed := w.RecordCount(), w.Counts().Confirmations
			_, err := w.Do(who, op, request)
			if op.Open { // The token in the request is not a valid identity either.
				servicetest.Want(t, op.Name, err, kms.CodeInvalidIdentityToken)
				continue
			}
			servicetest.Want(t, op.Name, err, kms.CodeUnauthenticated)
			messages[err.Error()] = true
			if w.RecordCount() != records+1 {
				t.Errorf("%s: the refusal is not audited", op.Name)
			}
			if w.Counts().Confirmations == confirmed {
				t.Errorf("%s: the refusal left unconfirmed", op.Name)
			}
		}
	}
	if len(messages) != 1 {
		t.Errorf("refusals differ: %v", messages)
	}
}

// TestTenantsCannotSeeEachOther calls every operation with each form of another tenant's names, and checks that nothing
// leaks.
func TestTenantsCannotSeeEachOther(t *testing.T) {
	w := newWorld(t, servicetest.TwoRegions)
	key := w.CreateKey(w.Alice)
	w.Must(t, w.Alice, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/secret-name", TargetKeyID: key})
	ciphertext := w.Encrypt(t, w.Alice, key, "p", nil)
	own := w.CreateKey(w.Bob)
	const nowhere = "00000000-0000-4000-8000-000000000001"
	account := "arn:aws:kms:" + servicetest.FirstRegion + ":" + servicetest.AliceID + ":"

	for i, op := range kms.Operations {
		if op == kms.OpSeal {
			continue // Seal is tested below with the other cluster operations. Here it could end the test early.
		}
		theirs := w.NewSubject(t, w.Alice, op, fmt.Sprintf("alias/theirs-%d", i))
		if w.As(w.Root).Approvals(t).Enabled { // Later operations would need approval.
			shares := []kms.SensitiveString{w.KeyShare()}
			w.Must(t, w.Root, kms.OpDisableApprovals, &ceremony.KeySharesRequest{KeyShares: shares})
		}
		for form, name := range map[string]string{"id": theirs.ID, "arn": account + "key/" + theirs.ID,
			"alias arn": account + theirs.Alias} {
			ask := func(name string) (any, error) {
				s := *theirs
				s.Name = name
				request := servicetest.ValidRequests[op].Request(&s)
				switch q := request.(type) {
				case *kms.PutKeyPolicyRequest:
					q.Policy = servicetest.DefaultPolicy(servicetest.BobID)
				case *kms.ListRetirableGrantsRequest:
					q.RetiringPrincipal = "arn:aws:iam::" + servicetest.AliceID + ":root"
				}
				return w.Do(w.Bob, op, request)
			}
			answer, err := ask(name)
			if op == kms.OpCreateCustomKeyStore { // It names nothing that exists.
				continue
			} else if slices.Contains(servicetest.StoreChanges, op) {
				servicetest.Want(t, op.Name, err, kms.CodeCustomKeyStoreNotFound)
				continue
			}
			switch op {
			case kms.OpCreateKey, kms.OpUpdateSecret, kms.OpListKeys, kms.OpGenerateRandom, kms.OpGetCallerIdentity, kms.OpGetSessionToken, kms.OpListRetirableGrants, kms.OpGetResources, kms.OpSearchKeys, kms.OpDescribeCustomKeyStores:
				servicetest.Want(t, op.Name, err, "")
				if text := fmt.Sprintf("%+v", answer); strings.Contains(text, theirs.ID) ||
					strings.Contains(text, servicetest.AliceID) {
					t.Errorf("%s shows the other tenant: %s", op.Name, text)
				}
				continue
			}
			if op.Resource == kms.ResourceMount || op == kms.OpImportSecret || op == kms.OpListObjects ||
				op == kms.OpGenerateObject ||
				op == kms.OpWhoCanAccess ||
				op == kms.OpListKMIPClients || op == kms.OpCreateKMIPClient { // A name means the caller's own.
				if strings.Contains(fmt.Sprintf("%+v %v", answer, err), servicetest.AliceID) {
					t.Errorf("%s shows the other tenant: %+v, %v", op.Name, answer, err)
				}
				continue
			}
			if op == kms.OpLookupEvents && form != "alias arn" { // The lookup succeeds, but reveals nothing.
				servicetest.Want(t, op.Name, err, "")
				if events := answer.(*kms.LookupEventsAnswer).Events; len(events) != 0 {
					t.Errorf("%s by %s shows the other tenant: %s", op.Name, form, events)
				}
				continue
			}
			if op == kms.OpAssumeRoleWithWebIdentity { // The token, not the tenant, identifies the caller.
				servicetest.Want(t, op.Name, err, "")
				continue
			}
			if strings.Contains(op.Name, "SecretID") || op == kms.OpListAccess { // Only the caller's own are found.
				servicetest.Want(t, op.Name, err, kms.CodeNotFound)
				continue
			}
			if op.Resource == kms.ResourceIdentity && (op.Created && op != kms.OpCreateAccessKey || strings.HasPrefix(op.Name, "List") && op.RequestType().Name() != "IdentityRequest" && op.RequestType().Name() != "PolicyRequest") {
				// Each account has its own namespace, so the other tenant's names are available here and are not
				// listed.
				if code := kms.CodeOf(err); code != "" && code != kms.CodeAlreadyExists {
					t.Errorf("%s by %s: %v", op.Name, form, err)
				}
				if text := fmt.Sprintf("%+v", answer); err == nil &&
					strings.Contains(text, "iam::"+servicetest.AliceID+":user/") {
					t.Errorf("%s shows the other tenant: %s", op.Name, text)
				}
				continue
			}
			if err == nil {
				t.Errorf("%s by %s succeeds: %+v", op.Name, form, answer)
				continue
			}
			code := kms.CodeOf(err)
			if code != kms.CodeAccessDenied && code != kms.CodeNotFound && code != kms.CodeValidation && code != kms.CodeInvalidKeyID && code != kms.CodeInvalidARN {
				t.Errorf("%s by %s: %v", op.Name, form, err)
			}
			// A missing resource gives the same message as a resource of another account.
			if form == "alias arn" || op.Resource != kms.ResourceKey || op == kms.OpDecrypt || op == kms.OpReEncrypt {
				continue
			}
			_, missing := ask(strings.ReplaceAll(name, theirs.ID, nowhere))
			if missing == nil || strings.ReplaceAll(missing.Error(), nowhere, theirs.ID) != err.Error() {
				t.Errorf("%s by %s tells existence: %v, %v", op.Name, form, err, missing)
			}
		}
	}
	var err error

	// Decrypt the other tenant's ciphertext, first without a key id and then with bob's own key.
	_, err = w.Do(w.Bob, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: ciphertext})
	servicetest.Want(t, "decrypt", err, kms.CodeAccessDenied)
	_, err = w.Do(w.Bob, kms.OpDecrypt, &kms.DecryptRequest{KeyID: own, CiphertextBlob: ciphertext})
	servicetest.Want(t, "decrypt with own key", err, kms.CodeIncorrectKey)
	_, err = w.Do(w.Bob, kms.OpReEncrypt, &kms.ReEncryptRequest{KeyID: own, CiphertextBlob: ciphertext})
	servicetest.Want(t, "re-encrypt", err, kms.CodeAccessDenied)

	// The same alias name in another account is a different alias.
	_, err = w.Do(w.Bob, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/secret-name", TargetKeyID: own})
	servicetest.Want(t, "alias of the same name", err, "")
	answer, err := w.Do(w.Alice, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: "alias/secret-name"})
	servicetest.Want(t, "describe", err, "")
	if answer.(*kms.KeyAnswer).Key.KeyID != key {
		t.Error("the other tenant moved the alias")
	}
}

// TestClusterOperationsAreTheOperators checks that only the operator account may call operations on the cluster.
func TestClusterOperationsAreTheOperators(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	for op, request := range servicetest.Requests("k", "alias/a", nil) {
		if op.Resource != kms.ResourceCluster {
			continue
		}
		_, err := w.Do(w.Alice, op, request)
		servicetest.Want(t, op.Name, err, kms.CodeAccessDenied)
	}
	if w.Catalog.Sealed() {
		t.Error("a tenant sealed the node")
	}
}

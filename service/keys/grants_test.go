package keys_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestGrantRules(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	symmetric, signing, mac := w.CreateKey(w.Alice), w.NewKey(t, w.Alice, servicetest.SigningKey).KeyID,
		w.NewKey(t, w.Alice, servicetest.MACKey).KeyID
	agreement := w.NewKey(t, w.Alice, servicetest.AgreementKey).KeyID
	kem := w.NewKey(t, w.Alice, &kms.CreateKeyRequest{KeySpec: kms.MLKEM768,
		KeyUsage: kms.EncapsulateDecapsulate}).KeyID
	rsa := w.NewKey(t, w.Alice, &kms.CreateKeyRequest{KeySpec: kms.RSA2048, KeyUsage: kms.EncryptDecrypt}).KeyID
	every := []kms.GrantOperation{"CreateGrant", "RetireGrant", "DescribeKey"}
	data := []kms.GrantOperation{"Encrypt", "Decrypt", "ReEncryptFrom", "ReEncryptTo"}
	for key, own := range map[string][]kms.GrantOperation{
		symmetric: append([]kms.GrantOperation{"GenerateDataKey", "GenerateDataKeyWithoutPlaintext", "GenerateDataKeyPair", "GenerateDataKeyPairWithoutPlaintext"}, data...),
		rsa:       append([]kms.GrantOperation{"GetPublicKey"}, data...),
		signing:   {"Sign", "Verify", "GetPublicKey"},
		mac:       {"GenerateMac", "VerifyMac"},
		agreement: {"DeriveSharedSecret", "GetPublicKey"},
		kem:       {"Encapsulate", "Decapsulate", "GetPublicKey"},
	} {
		allowed := map[kms.GrantOperation]bool{}
		for _, o := range append(own, every...) {
			allowed[o] = true
		}
		for _, o := range kms.GrantOperations {
			code := kms.CodeValidation
			if allowed[o] {
				code = ""
			}
			_, err := w.Do(w.Alice, kms.OpCreateGrant, &kms.CreateGrantRequest{KeyID: key,
				GranteePrincipal: servicetest.BobRoot, Operations: []kms.GrantOperation{o}})
			servicetest.Want(t, fmt.Sprint(o, " of ", key), err, code)
		}
	}

	context := func(pairs int, value string) map[string]string {
		m := map[string]string{}
		for i := range pairs {
			m[fmt.Sprint(i)] = value
		}
		return m
	}
	long := strings.Repeat("é", 384)
	with := func(key string, o kms.GrantOperation, equals, subset map[string]string) *kms.CreateGrantRequest {
		return &kms.CreateGrantRequest{KeyID: key, GranteePrincipal: servicetest.BobRoot,
			Operations:  []kms.GrantOperation{o},
			Constraints: &kms.GrantConstraints{EncryptionContextEquals: equals, EncryptionContextSubset: subset}}
	}
	for _, row := range []struct {
		name string
		q    *kms.CreateGrantRequest
		code kms.Code
	}{
		{"equals", with(symmetric, "Encrypt", context(8, long), nil), ""},
		{"subset", with(symmetric, "Encrypt", nil, context(8, long)), ""},
		{"neither", with(symmetric, "DescribeKey", nil, nil), ""},
		{"both", with(symmetric, "Encrypt", context(1, "v"), context(1, "v")), kms.CodeValidation},
		{"9 pairs", with(symmetric, "Encrypt", context(9, "v"), nil), kms.CodeValidation},
		{"385 characters", with(symmetric, "Encrypt", nil, context(1, long+"x")), kms.CodeValidation},
		{"nothing has a context", with(symmetric, "DescribeKey", context(1, "v"), nil), kms.CodeValidation},
		{"asymmetric", with(rsa, "Encrypt", context(1, "v"), nil), kms.CodeValidation},
		{"no operation", &kms.CreateGrantRequest{KeyID: symmetric, GranteePrincipal: servicetest.BobRoot},
			kms.CodeValidation},
		{"no such operation", &kms.CreateGrantRequest{KeyID: symmetric, GranteePrincipal: servicetest.BobRoot,
			Operations: []kms.GrantOperation{"ListKeys"}}, kms.CodeValidation},
		{"nobody", &kms.CreateGrantRequest{KeyID: symmetric, Operations: every}, kms.CodeValidation},
		{"no principal", &kms.CreateGrantRequest{KeyID: symmetric, GranteePrincipal: "bob", Operations: every}, kms.CodeInvalidARN},
		{"no principal to retire", &kms.CreateGrantRequest{KeyID: symmetric, GranteePrincipal: servicetest.BobRoot,
			RetiringPrincipal: "arn:aws:s3:::x", Operations: every}, kms.CodeInvalidARN},
		{"name", &kms.CreateGrantRequest{KeyID: symmetric, GranteePrincipal: servicetest.BobRoot, Operations: every,
			Name: "a b"}, kms.CodeValidation},
		{"dry", &kms.CreateGrantRequest{KeyID: symmetric, GranteePrincipal: servicetest.BobRoot, Operations: every,
			Name: "dry", DryRun: true}, kms.CodeDryRun},
	} {
		_, err := w.Do(w.Alice, kms.OpCreateGrant, row.q)
		servicetest.Want(t, row.name, err, row.code)
	}
	w.Must(t, w.Alice, kms.OpDisableKey, &kms.KeyRequest{KeyID: symmetric})
	_, err := w.Do(w.Alice, kms.OpCreateGrant, servicetest.GrantRequest(symmetric))
	servicetest.Want(t, "on a disabled key", err, kms.CodeKeyDisabled)
}

func TestGrantNames(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	request := func(name string, operations ...kms.GrantOperation) *kms.CreateGrantRequest {
		return &kms.CreateGrantRequest{KeyID: key, GranteePrincipal: servicetest.BobRoot, Operations: operations,
			Name: name}
	}
	first := w.Grant(t, request("a", "Encrypt", "Decrypt"))
	again := w.Grant(t, request("a", "Decrypt", "Encrypt", "Decrypt")) // the same set of operations
	if again.GrantID != first.GrantID || again.GrantToken == first.GrantToken {
		t.Errorf("%+v, then %+v", first, again)
	}
	ids := map[string]bool{first.GrantID: true}
	other := request("a", "Encrypt", "Decrypt")
	other.RetiringPrincipal = servicetest.AliceRoot
	constrained := request("a", "Encrypt", "Decrypt")
	constrained.Constraints = &kms.GrantConstraints{EncryptionContextEquals: map[string]string{"k": "v"}}
	subset := request("a", "Encrypt", "Decrypt")
	subset.Constraints = &kms.GrantConstraints{EncryptionContextSubset: map[string]string{"k": "v"}}
	different := []*kms.CreateGrantRequest{request("a", "Encrypt"), request("b", "Encrypt", "Decrypt"), other, constrained, subset, request("", "Encrypt"), request("", "Encrypt")}
	for _, q := range different {
		ids[w.Grant(t, q).GrantID] = true
	}
	if len(ids) != len(different)+1 || len(w.Grants(t, &kms.ListGrantsRequest{KeyID: key})) != len(ids) {
		t.Errorf("%d grants of %d", len(ids), len(different)+1)
	}
	w.Must(t, w.Alice, kms.OpRevokeGrant, &kms.RevokeGrantRequest{KeyID: key, GrantID: first.GrantID})
	if next := w.Grant(t, request("a", "Encrypt", "Decrypt")); next.GrantID == first.GrantID {
		t.Error("a grant that was revoked came back with its id")
	}
}

// A grant that is revoked during a repeated CreateGrant does not come back.
func TestRevokedUnderARepetition(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	n := w.Cluster.Node(servicetest.Options{})
	key := w.CreateKey(w.Alice)
	q := servicetest.GrantRequest(key)
	q.Name = "a"
	first := w.Grant(t, q)
	decided, may, revoked := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	begun := false
	n.SetFaults(servicetest.Faults{BeforePropose: func(*fsm.Txn) {
		if !begun {
			begun = true
			close(decided)
			<-may
		}
	}})
	go func() {
		_, err := n.Do(w.Alice, kms.OpRevokeGrant, &kms.RevokeGrantRequest{KeyID: key, GrantID: first.GrantID})
		revoked <- err
	}()
	<-decided
	w.CreateKey(w.Alice)
	once := false
	w.SetFaults(servicetest.Faults{BeforePropose: func(*fsm.Txn) {
		if !once {
			once = true
			close(may)
			servicetest.Want(t, "revoke", <-revoked, "")
		}
	}})
	if again := w.Grant(t, q); again.GrantID == first.GrantID {
		t.Error("the revoked grant is back")
	}
}

func TestGrantTokensAndEnds(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	foreign := newWorld(t, servicetest.Options{})
	theirs := foreign.Grant(t, servicetest.GrantRequest(foreign.CreateKey(foreign.Alice)))
	g := w.Grant(t, servicetest.GrantRequest(key))
	flip := func(s string) string {
		if s[20] == '0' {
			return s[:20] + "1" + s[21:]
		}
		return s[:20] + "0" + s[21:]
	}
	for name, token := range map[string]string{"tampered": flip(g.GrantToken), "short": g.GrantToken[:20], "no hex": "zz", "of another cluster": theirs.GrantToken} {
		_, err := w.Do(w.Alice, kms.OpRetireGrant, &kms.RetireGrantRequest{GrantToken: token})
		servicetest.Want(t, name, err, kms.CodeInvalidGrantToken)
		_, err = w.Do(w.Alice, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("x"),
			GrantTokens: []string{token}})
		servicetest.Want(t, name, err, kms.CodeInvalidGrantToken)
		_, err = w.Do(w.Alice, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: key, GrantTokens: []string{token}})
		servicetest.Want(t, name, err, kms.CodeInvalidGrantToken)
	}
	w.Must(t, w.Alice, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("x"),
		GrantTokens: []string{g.GrantToken}})
	w.Must(t, w.Alice, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: key, GrantTokens: []string{g.GrantToken}})
	for _, q := range []*kms.RetireGrantRequest{{}, {GrantToken: "a", KeyID: key}, {KeyID: key}, {GrantID: g.GrantID}} {
		_, err := w.Do(w.Alice, kms.OpRetireGrant, q)
		servicetest.Want(t, fmt.Sprint(q), err, kms.CodeValidation)
	}
	_, err := w.Do(w.Bob, kms.OpRetireGrant, &kms.RetireGrantRequest{GrantToken: g.GrantToken})
	servicetest.Want(t, "retire a foreign grant", err, kms.CodeAccessDenied)
	_, err = w.Do(w.Alice, kms.OpRetireGrant, &kms.RetireGrantRequest{GrantToken: g.GrantToken, DryRun: true})
	servicetest.Want(t, "dry", err, kms.CodeDryRun)
	w.Must(t, w.Alice, kms.OpRetireGrant, &kms.RetireGrantRequest{GrantToken: g.GrantToken})
	_, err = w.Do(w.Alice, kms.OpRetireGrant, &kms.RetireGrantRequest{GrantToken: g.GrantToken})
	servicetest.Want(t, "again", err, kms.CodeNotFound)
	g = w.Grant(t, servicetest.GrantRequest(key))
	w.Must(t, w.Alice, kms.OpRetireGrant, &kms.RetireGrantRequest{KeyID: "arn:aws:kms:us-east-1:" +
		servicetest.AliceID + ":key/" + key, GrantID: g.GrantID})
	g = w.Grant(t, servicetest.GrantRequest(key))
	w.ScheduleDeletion(t, key, 7) // Grants can be ended in every key state.
	awaits := w.Counts().Awaits
	w.Must(t, w.Alice, kms.OpRevokeGrant, &kms.RevokeGrantRequest{KeyID: key, GrantID: g.GrantID})
	if w.Counts().Awaits != awaits+1 {
		t.Error("the revocation did not wait for the members")
	}
	if left := w.Grants(t, &kms.ListGrantsRequest{KeyID: key}); len(left) != 0 {
		t.Errorf("left %v", left)
	}
}

func TestGrantListings(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key, other := w.CreateKey(w.Alice), w.CreateKey(w.Alice)
	mine := map[string]bool{}
	for i := range 7 {
		q := servicetest.GrantRequest(key)
		if i == 3 {
			q.GranteePrincipal = servicetest.AliceRoot
		}
		mine[w.Grant(t, q).GrantID] = true
	}
	apart := w.Grant(t, servicetest.GrantRequest(other)).GrantID
	got := w.Grants(t, &kms.ListGrantsRequest{KeyID: key, Limit: 3})
	for _, id := range got {
		if !mine[id] {
			t.Errorf("%s is not one of the key's", id)
		}
	}
	if len(got) != 7 {
		t.Errorf("%d grants", len(got))
	}
	if n := len(w.Grants(t, &kms.ListGrantsRequest{KeyID: key, GranteePrincipal: servicetest.BobRoot,
		Limit: 4})); n != 6 {
		t.Errorf("%d grants to bob", n)
	}
	if ids := w.Grants(t, &kms.ListGrantsRequest{KeyID: key, GrantID: got[2]}); len(ids) != 1 || ids[0] != got[2] {
		t.Errorf("by id %v", ids)
	}
	_, err := w.Do(w.Alice, kms.OpListGrants, &kms.ListGrantsRequest{KeyID: key, GrantID: apart})
	servicetest.Want(t, "of another key", err, kms.CodeNotFound)
	_, err = w.Do(w.Alice, kms.OpListGrants, &kms.ListGrantsRequest{KeyID: key, Limit: 101})
	servicetest.Want(t, "page", err, kms.CodeValidation)
	retirable, marker := 0, ""
	for {
		a := w.Must(t, w.Alice, kms.OpListRetirableGrants,
			&kms.ListRetirableGrantsRequest{RetiringPrincipal: servicetest.AliceRoot, Limit: 3,
				Marker: marker}).(*kms.ListGrantsAnswer)
		retirable += len(a.Grants)
		if marker = a.NextMarker; marker == "" {
			break
		}
	}
	if retirable != 8 {
		t.Errorf("%d grants may be retired", retirable)
	}
	// Another account sees none of these grants.
	a, err := w.Do(w.Bob, kms.OpListRetirableGrants,
		&kms.ListRetirableGrantsRequest{RetiringPrincipal: servicetest.AliceRoot})
	servicetest.Want(t, "bob", err, "")
	if len(a.(*kms.ListGrantsAnswer).Grants) != 0 {
		t.Error("bob sees grants of alice")
	}
	for _, name := range []string{key, "arn:aws:kms:us-east-1:" + servicetest.AliceID + ":key/" + key} {
		_, err = w.Do(w.Bob, kms.OpListGrants, &kms.ListGrantsRequest{KeyID: name})
		if code := kms.CodeOf(err); code != kms.CodeNotFound && code != kms.CodeAccessDenied {
			t.Errorf("bob: %v", err)
		}
	}
}

// The limit counts the records in the scope, so the test fills the scope with cheap fake records.
func TestGrantLimit(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	b := w.Barrier()
	defer b.Wipe()
	scope := catalog.NewIDs(b).GrantsOf(servicetest.AliceScope, key)
	w.Lag(true)
	const limit, each = 50_000, 250
	for i := 0; i < limit-1; {
		txn := &fsm.Txn{ID: servicetest.NewTxnID(), Event: "test", Based: w.Now()}
		for ; len(txn.Writes) < each && i < limit-1; i++ {
			txn.Writes = append(txn.Writes, fsm.Write{Kind: fsm.KindNode, ID: fsm.ID(fmt.Sprintf("%016d", i)), Revision: 1 << 20, Body: []byte("x"), Scopes: []fsm.ScopeID{scope}})
		}
		if o := w.Commit(txn); o[0].Status != fsm.Applied {
			t.Fatalf("%+v", o)
		}
	}
	w.Lag(false)
	q := servicetest.GrantRequest(key)
	q.Name = "last"
	w.Grant(t, q)
	w.Grant(t, q) // Repeating the same grant does not count against the limit.
	_, err := w.Do(w.Alice, kms.OpCreateGrant, servicetest.GrantRequest(key))
	servicetest.Want(t, "one more", err, kms.CodeLimitExceeded)
}

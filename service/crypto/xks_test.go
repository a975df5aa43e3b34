package crypto_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"reflect"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/crypto"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

var saidXKS = crypto.XKS{AWSPrincipalARN: "arn:aws:iam::123456789012:user/Alice", AWSSourceVPC: "vpc-1", AWSSourceVPCE: "vpce-1",
	KMSKeyARN: "arn:aws:kms:us-east-2:123456789012:key/k", KMSOperation: "GenerateDataKey", KMSRequestID: "a request", KMSViaService: "ebs"}

// doXKS makes a call as the door for external key stores does.
func doXKS(n *servicetest.Node, who servicetest.Credentials, x crypto.XKS, op *kms.Operation, request any) (
	any, error) {
	if says := reflect.ValueOf(request).Elem().FieldByName("XKS"); says.IsValid() {
		says.Set(reflect.ValueOf(x))
	}
	result, err := n.Service.Do(context.Background(), servicetest.Call(who, op, request))
	if err != nil {
		return nil, err
	}
	return result.Answer, nil
}

func xksDecryptRequest(key string, e *crypto.XKSEncryptAnswer, data []byte) *crypto.XKSDecryptRequest {
	return &crypto.XKSDecryptRequest{KeyID: key, Metadata: e.Metadata, IV: e.IV, Ciphertext: e.Ciphertext, Tag: e.Tag, Data: data}
}

// TestXKSRoundTrip checks that every node can decrypt an XKS ciphertext, also after rotations. This includes a node
// that learns of a rotation only when it cannot find the version.
func TestXKSRoundTrip(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	second := w.Cluster.Node(servicetest.Options{})
	key, data, text := w.CreateKey(w.Alice), []byte("project=nile"), []byte("a data key")
	var made []*crypto.XKSEncryptAnswer
	second.Lag(true)
	for range 3 {
		a, err := doXKS(w.Node, w.Alice, saidXKS, kms.OpEncrypt, &crypto.XKSEncryptRequest{KeyID: key, Plaintext: text,
			Data: data, Integrity: true})
		servicetest.Want(t, "encrypt", err, "")
		e := a.(*crypto.XKSEncryptAnswer)
		sum := sha256.Sum256(bytes.Join([][]byte{data, e.Metadata, e.IV, e.Ciphertext, e.Tag}, nil))
		if !bytes.Equal(e.Integrity, sum[:]) || len(e.Metadata) != 20 || len(e.IV) != 16 || len(e.Tag) != 16 || len(e.Ciphertext) != len(text) {
			t.Errorf("%+v", e)
		}
		made = append(made, e)
		for _, n := range []*servicetest.Node{w.Node, second} {
			for _, e := range made {
				a, err := doXKS(n, w.Alice, saidXKS, kms.OpDecrypt, xksDecryptRequest(key, e, data))
				servicetest.Want(t, "decrypt", err, "")
				if got := a.(*crypto.XKSDecryptAnswer).Plaintext; !bytes.Equal(got, text) {
					t.Errorf("%q", []byte(got))
				}
			}
		}
		w.Must(t, w.Alice, kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: key})
	}
	if bytes.Equal(made[0].Metadata[:5], made[2].Metadata[:5]) {
		t.Error("the version stayed")
	}
	a, err := doXKS(w.Node, w.Alice, saidXKS, kms.OpEncrypt, &crypto.XKSEncryptRequest{KeyID: key, Plaintext: text})
	servicetest.Want(t, "encrypt", err, "")
	if a.(*crypto.XKSEncryptAnswer).Integrity != nil {
		t.Error("integrity that nobody wanted")
	}
}

func TestXKSDecisions(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key, other, disabled := w.CreateKey(w.Alice), w.CreateKey(w.Alice), w.CreateKey(w.Alice)
	w.Must(t, w.Alice, kms.OpDisableKey, &kms.KeyRequest{KeyID: disabled})
	rsa := w.NewKey(t, w.Alice, &kms.CreateKeyRequest{KeySpec: kms.RSA2048, KeyUsage: kms.EncryptDecrypt}).KeyID
	mac := w.NewKey(t, w.Alice, &kms.CreateKeyRequest{KeySpec: kms.HMAC256, KeyUsage: kms.GenerateVerifyMac}).KeyID
	w.Must(t, w.Alice, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/xks", TargetKeyID: key})
	enc := func(key string, text, data int) *crypto.XKSEncryptRequest {
		return &crypto.XKSEncryptRequest{KeyID: key, Plaintext: make([]byte, text), Data: make([]byte, data)}
	}
	a, err := doXKS(w.Node, w.Alice, saidXKS, kms.OpEncrypt, enc(key, 3, 0))
	servicetest.Want(t, "encrypt", err, "")
	e := a.(*crypto.XKSEncryptAnswer)
	dec := func(key string, change func(*crypto.XKSDecryptRequest)) *crypto.XKSDecryptRequest {
		q := xksDecryptRequest(key, e, nil)
		if change != nil {
			change(q)
		}
		return q
	}
	nowhere := "00000000-0000-4000-8000-000000000001"
	long := saidXKS
	long.KMSRequestID = strings.Repeat("r", 2049)
	for _, row := range []struct {
		name    string
		who     servicetest.Credentials
		x       crypto.XKS
		op      *kms.Operation
		request any
		code    kms.Code
	}{
		{"largest", w.Alice, saidXKS, kms.OpEncrypt, enc(key, 4300, 8192), ""},
		{"empty", w.Alice, saidXKS, kms.OpEncrypt, enc(key, 0, 0), kms.CodeValidation},
		{"large", w.Alice, saidXKS, kms.OpEncrypt, enc(key, 4301, 0), kms.CodeTooLarge},
		{"large data", w.Alice, saidXKS, kms.OpEncrypt, enc(key, 1, 8193), kms.CodeTooLarge},
		{"long words", w.Alice, long, kms.OpEncrypt, enc(key, 1, 0), kms.CodeTooLarge},
		{"disabled", w.Alice, saidXKS, kms.OpEncrypt, enc(disabled, 1, 0), kms.CodeKeyDisabled},
		{"RSA", w.Alice, saidXKS, kms.OpEncrypt, enc(rsa, 1, 0), kms.CodeInvalidKeyUsage},
		{"HMAC", w.Alice, saidXKS, kms.OpEncrypt, enc(mac, 1, 0), kms.CodeInvalidKeyUsage},
		{"no key", w.Alice, saidXKS, kms.OpEncrypt, enc(nowhere, 1, 0), kms.CodeNotFound},
		{"no id", w.Alice, saidXKS, kms.OpEncrypt, enc("non_existing_key", 1, 0), kms.CodeInvalidKeyID},
		{"alias", w.Alice, saidXKS, kms.OpEncrypt, enc("alias/xks", 1, 0), kms.CodeInvalidKeyID},
		{"ARN", w.Alice, saidXKS, kms.OpEncrypt, enc(servicetest.KeyARN(key), 1, 0), kms.CodeInvalidKeyID},
		{"of another account", w.Bob, saidXKS, kms.OpEncrypt, enc(key, 1, 0), kms.CodeNotFound},
		{"nobody", servicetest.Credentials{}, saidXKS, kms.OpEncrypt, enc(key, 1, 0), kms.CodeUnauthenticated},
		{"as it is", w.Alice, saidXKS, kms.OpDecrypt, dec(key, nil), ""},
		{"other key", w.Alice, saidXKS, kms.OpDecrypt, dec(other, nil), kms.CodeInvalidCiphertext},
		{"other data", w.Alice, saidXKS, kms.OpDecrypt, dec(key, func(q *crypto.XKSDecryptRequest) {
			q.Data = []byte("x")
		}), kms.CodeInvalidCiphertext},
		{"other version", w.Alice, saidXKS, kms.OpDecrypt, dec(key, func(q *crypto.XKSDecryptRequest) {
			q.Metadata = servicetest.FlipBit(q.Metadata, 4)
		}), kms.CodeInvalidCiphertext},
		{"other form", w.Alice, saidXKS, kms.OpDecrypt, dec(key, func(q *crypto.XKSDecryptRequest) {
			q.Metadata = servicetest.FlipBit(q.Metadata, 0)
		}), kms.CodeInvalidCiphertext},
		{"no metadata", w.Alice, saidXKS, kms.OpDecrypt, dec(key, func(q *crypto.XKSDecryptRequest) {
			q.Metadata = nil
		}), kms.CodeInvalidCiphertext},
		{"bytes moved", w.Alice, saidXKS, kms.OpDecrypt, dec(key, func(q *crypto.XKSDecryptRequest) {
			q.Metadata, q.IV = q.Metadata[:19], append([]byte{q.Metadata[19]}, q.IV...)
		}), kms.CodeInvalidCiphertext},
		{"short tag", w.Alice, saidXKS, kms.OpDecrypt, dec(key, func(q *crypto.XKSDecryptRequest) {
			q.Tag = q.Tag[1:]
		}), kms.CodeInvalidCiphertext},
		{"no ciphertext", w.Alice, saidXKS, kms.OpDecrypt, dec(key, func(q *crypto.XKSDecryptRequest) {
			q.Ciphertext = nil
		}), kms.CodeValidation},
		{"disabled", w.Alice, saidXKS, kms.OpDecrypt, dec(disabled, nil), kms.CodeKeyDisabled},
		{"describe", w.Alice, saidXKS, kms.OpDescribeKey, &crypto.XKSDescribeRequest{KeyID: disabled}, ""},
		{"describe no key", w.Alice, saidXKS, kms.OpDescribeKey, &crypto.XKSDescribeRequest{KeyID: nowhere},
			kms.CodeNotFound},
		{"describe by alias", w.Alice, saidXKS, kms.OpDescribeKey, &crypto.XKSDescribeRequest{KeyID: "alias/xks"},
			kms.CodeInvalidKeyID},
		{"health", w.Alice, saidXKS, kms.OpGetCallerIdentity, &crypto.XKSHealthRequest{}, ""},
		{"health of nobody", servicetest.Credentials{}, saidXKS, kms.OpGetCallerIdentity, &crypto.XKSHealthRequest{}, kms.CodeUnauthenticated},
		{"another operation", w.Alice, saidXKS, kms.OpListKeys, enc(key, 1, 0), kms.CodeInvalidRequest},
	} {
		_, err := doXKS(w.Node, row.who, row.x, row.op, row.request)
		servicetest.Want(t, row.op.Name+" "+row.name, err, row.code)
	}
}

// TestXKSConditionsAndRecords checks that the metadata from AWS KMS can restrict permissions, and appears in the audit
// record without any plaintext.
func TestXKSConditionsAndRecords(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	carl := w.NewUserOf(t, w.Alice, "carl", "")
	const secret = "a text that nobody writes down"
	q := &crypto.XKSEncryptRequest{KeyID: key, Plaintext: []byte(secret), Data: []byte(secret)}
	for name, value := range map[string]string{
		"xks:AwsPrincipalArn": saidXKS.AWSPrincipalARN, "xks:AwsSourceVpc": saidXKS.AWSSourceVPC, "xks:AwsSourceVpce": saidXKS.AWSSourceVPCE, "xks:KmsKeyArn": saidXKS.KMSKeyARN,
		"xks:KmsOperation": saidXKS.KMSOperation, "xks:KmsRequestId": saidXKS.KMSRequestID, "xks:KmsViaService": saidXKS.KMSViaService, "kms:EncryptionAlgorithm": "SYMMETRIC_DEFAULT",
	} {
		w.PutInline(t, w.Alice, kms.OpPutUserPolicy, "carl",
			servicetest.Permit("kms:*", "*", `{"StringEquals":{"`+name+`":"`+value+`"}}`))
		_, err := doXKS(w.Node, carl, saidXKS, kms.OpEncrypt, q)
		servicetest.Want(t, name, err, "")
		if strings.HasPrefix(name, "xks:") {
			_, err = doXKS(w.Node, carl, crypto.XKS{}, kms.OpEncrypt, q)
			servicetest.Want(t, name+" not said", err, kms.CodeAccessDenied)
			_, err = w.Do(carl, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("p")})
			servicetest.Want(t, name+" of another door", err, kms.CodeAccessDenied)
		}
	}
	w.PutInline(t, w.Alice, kms.OpPutUserPolicy, "carl", servicetest.Permit("kms:Encrypt", "*"))
	_, err := doXKS(w.Node, carl, saidXKS, kms.OpDecrypt, &crypto.XKSDecryptRequest{KeyID: key,
		Metadata: make([]byte, 20), IV: make([]byte, 16), Ciphertext: []byte(secret), Tag: make([]byte, 16)})
	servicetest.Want(t, "decrypt", err, kms.CodeAccessDenied)
	_, err = doXKS(w.Node, carl, saidXKS, kms.OpDescribeKey, &crypto.XKSDescribeRequest{KeyID: key})
	servicetest.Want(t, "describe", err, kms.CodeAccessDenied)
	_, err = doXKS(w.Node, carl, saidXKS, kms.OpGetCallerIdentity, &crypto.XKSHealthRequest{})
	servicetest.Want(t, "health", err, "")

	if bytes.Contains(w.Lines(), []byte(secret)) {
		t.Error("a text stands in the records")
	}
	records := w.Records()
	last := records[len(records)-3] // the refused decryption
	parameters := last["requestParameters"].(map[string]any)
	said := parameters["requestMetadata"].(map[string]any)
	if last["eventName"] != "Decrypt" || parameters["keyId"] != key || len(said) != 7 || said["kmsRequestId"] != "a request" || said["awsPrincipalArn"] != saidXKS.AWSPrincipalARN {
		t.Errorf("%v", last)
	}
}

// TestXKSHealth checks that the health check fails whenever a key could not be used or described, and does not count as
// a use of a key.
func TestXKSHealth(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	health := func(code kms.Code, f servicetest.Faults) {
		t.Helper()
		w.SetFaults(f)
		a, err := doXKS(w.Node, w.Alice, saidXKS, kms.OpGetCallerIdentity, &crypto.XKSHealthRequest{})
		servicetest.Want(t, "health", err, code)
		if h, ok := a.(*crypto.XKSHealth); code == "" && (!ok || len(h.Members) == 0) {
			t.Errorf("%+v", a)
		}
	}
	health("", servicetest.Faults{})
	health(kms.CodeNoLease, servicetest.Faults{Lease: func() error { return kms.Errorf(kms.CodeNoLease, "No.") }})
	health(kms.CodeCannotConfirm, servicetest.Faults{Confirm: func() error { return kms.Errorf(kms.CodeCannotConfirm, "No.") }})
	health(kms.CodeAuditBlocked, servicetest.Faults{Audit: func([]byte) error { return kms.Errorf(kms.CodeAuditBlocked, "No.") }})
	w.SetFaults(servicetest.Faults{})
	w.Catalog.Seal()
	health(kms.CodeSealed, servicetest.Faults{})
}

// TestXKSAnswersLeaveUnderTheLease checks that no plaintext is returned after the lease has ended, or without its audit
// record.
func TestXKSAnswersLeaveUnderTheLease(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	a, err := doXKS(w.Node, w.Alice, saidXKS, kms.OpEncrypt,
		&crypto.XKSEncryptRequest{KeyID: key, Plaintext: []byte("p")})
	servicetest.Want(t, "encrypt", err, "")
	e := a.(*crypto.XKSEncryptAnswer)
	asked := 0
	w.SetFaults(servicetest.Faults{Lease: func() error {
		if asked++; asked > 1 {
			return kms.Errorf(kms.CodeNoLease, "It ended meanwhile.")
		}
		return nil
	}})
	_, err = doXKS(w.Node, w.Alice, saidXKS, kms.OpDecrypt, xksDecryptRequest(key, e, nil))
	servicetest.Want(t, "past the lease", err, kms.CodeNoLease)
	w.SetFaults(servicetest.Faults{Audit: func([]byte) error { return kms.Errorf(kms.CodeAuditBlocked, "No.") }})
	_, err = doXKS(w.Node, w.Alice, saidXKS, kms.OpDecrypt, xksDecryptRequest(key, e, nil))
	servicetest.Want(t, "without a record", err, kms.CodeAuditBlocked)
}

package service_test

import (
	"context"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/crypto"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// A lagging node must not reject a request just because its state is stale; it confirms its state and decides again.
// Each row makes a change on one node and sends a request to another node that has not applied it.
func TestFreshRefusal(t *testing.T) {
	rows := []struct {
		name string
		make func(t *testing.T, w *world) (who servicetest.Credentials, op *kms.Operation, request any)
		code kms.Code // expected on the fresh view
	}{
		{"a new key is used", func(t *testing.T, w *world) (servicetest.Credentials, *kms.Operation, any) {
			return w.Alice, kms.OpEncrypt, &kms.EncryptRequest{KeyID: w.CreateKey(w.Alice), Plaintext: []byte("p")}
		}, ""},
		{"a new key's ciphertext is decrypted", func(t *testing.T, w *world) (servicetest.Credentials, *kms.Operation, any) {
			return w.Alice, kms.OpDecrypt,
				&kms.DecryptRequest{CiphertextBlob: w.Encrypt(t, w.Alice, w.CreateKey(w.Alice), "p", nil)}
		}, ""},
		{"a new alias is used", func(t *testing.T, w *world) (servicetest.Credentials, *kms.Operation, any) {
			_, err := w.Do(w.Alice, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/new",
				TargetKeyID: w.CreateKey(w.Alice)})
			servicetest.Want(t, "alias", err, "")
			return w.Alice, kms.OpEncrypt, &kms.EncryptRequest{KeyID: "alias/new", Plaintext: []byte("p")}
		}, ""},
		{"a new identity authenticates", func(t *testing.T, w *world) (servicetest.Credentials, *kms.Operation, any) {
			return w.CreateAccount("444444444444"), kms.OpGenerateRandom,
				&kms.GenerateRandomRequest{NumberOfBytes: new(1)}
		}, ""},
		{"an alias is free again", func(t *testing.T, w *world) (servicetest.Credentials, *kms.Operation, any) {
			_, err := w.Do(w.Alice, kms.OpDeleteAlias, &kms.DeleteAliasRequest{AliasName: "alias/old"})
			servicetest.Want(t, "delete", err, "")
			return w.Alice, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/old",
				TargetKeyID: w.CreateKey(w.Alice)}
		}, ""},
		{"a stale read finds a new key", func(t *testing.T, w *world) (servicetest.Credentials, *kms.Operation, any) {
			return w.Alice, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: w.CreateKey(w.Alice)}
		}, ""},
		{"a policy names a new role", func(t *testing.T, w *world) (servicetest.Credentials, *kms.Operation, any) {
			w.Must(t, w.Alice, kms.OpCreateRole, &kms.CreateRoleRequest{Name: "new",
				AssumeRolePolicyDocument: servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID, "root"))})
			return w.Alice, kms.OpCreateKey,
				&kms.CreateKeyRequest{Policy: policyFor(servicetest.IAMARN(servicetest.AliceID, "root"),
					servicetest.IAMARN(servicetest.AliceID, "role/new"))}
		}, ""},
		{"a policy names nobody", func(t *testing.T, w *world) (servicetest.Credentials, *kms.Operation, any) {
			return w.Alice, kms.OpCreateKey,
				&kms.CreateKeyRequest{Policy: policyFor(servicetest.IAMARN(servicetest.AliceID, "root"),
					servicetest.IAMARN(servicetest.AliceID, "role/none"))}
		}, kms.CodeMalformedPolicy},
		{"what is not there is refused", func(t *testing.T, w *world) (servicetest.Credentials, *kms.Operation, any) {
			return w.Alice, kms.OpEncrypt, &kms.EncryptRequest{KeyID: "alias/none", Plaintext: []byte("p")}
		}, kms.CodeNotFound},
	}
	for _, row := range rows {
		t.Run(row.name, func(t *testing.T) {
			w := newWorld(t, servicetest.Options{})
			_, err := w.Do(w.Alice, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/old",
				TargetKeyID: w.CreateKey(w.Alice)})
			servicetest.Want(t, "alias", err, "")
			n := w.LaggingNode(t)
			who, op, request := row.make(t, w)
			call := servicetest.Call(who, op, request)
			call.AllowStale = true
			n.SetFaults(servicetest.Faults{Confirm: func() error {
				return kms.Errorf(kms.CodeCannotConfirm,
					"No leader.")
			}})
			_, err = n.Service.Do(t.Context(), call)
			servicetest.Want(t, "without confirmation", err, kms.CodeCannotConfirm)
			n.SetFaults(servicetest.Faults{})
			before := n.Counts().Confirmations
			_, err = n.Service.Do(t.Context(), call)
			servicetest.Want(t, "with confirmation", err, row.code)
			if got := n.Counts().Confirmations - before; got != 1 {
				t.Errorf("%d confirmations", got)
			}
		})
	}
}

// policyFor returns a key policy that allows the principals everything.
func policyFor(principals ...string) kms.PolicyDocument {
	return kms.PolicyDocument(`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"kms:*","Resource":"*","Principal":{"AWS":["` + strings.Join(principals, `","`) + `"]}}]}`)
}

// A check of the key type uses the alias's current target. An error in the request itself does not cause a poll of the
// leader.
func TestFreshRefusalOfKinds(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	signs, signsToo := w.NewKey(t, w.Alice, servicetest.SigningKey).KeyID,
		w.NewKey(t, w.Alice, servicetest.SigningKey).KeyID
	w.Must(t, w.Alice, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/a",
		TargetKeyID: w.CreateKey(w.Alice)})
	n := w.LaggingNode(t)
	w.Must(t, w.Alice, kms.OpDeleteAlias, &kms.DeleteAliasRequest{AliasName: "alias/a"})
	w.Must(t, w.Alice, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/a", TargetKeyID: signs})
	_, err := n.Do(w.Alice, kms.OpUpdateAlias, &kms.UpdateAliasRequest{AliasName: "alias/a", TargetKeyID: signsToo})
	servicetest.Want(t, "on a node that knows the alias of an encryption key", err, "")
	before := n.Counts().Confirmations
	_, err = n.Do(w.Alice, kms.OpUpdateAlias, &kms.UpdateAliasRequest{AliasName: "alias/a", TargetKeyID: "alias/b"})
	servicetest.Want(t, "an alias of an alias", err, kms.CodeValidation)
	_, err = n.Do(w.Alice, kms.OpCreateKey, &kms.CreateKeyRequest{Policy: "{}"})
	servicetest.Want(t, "no policy", err, kms.CodeMalformedPolicy)
	if got := n.Counts().Confirmations - before; got != 0 {
		t.Errorf("what is wrong in itself was confirmed %d times", got)
	}
}

// A key that was disabled and enabled again elsewhere is usable on a node that has applied only the disabling.
func TestFreshRefusalOfState(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	_, err := w.Do(w.Alice, kms.OpDisableKey, &kms.KeyRequest{KeyID: key})
	servicetest.Want(t, "disable", err, "")
	n := w.LaggingNode(t)
	_, err = w.Do(w.Alice, kms.OpEnableKey, &kms.KeyRequest{KeyID: key})
	servicetest.Want(t, "enable", err, "")
	_, err = n.Do(w.Alice, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("p")})
	servicetest.Want(t, "encrypt", err, "")
}

// Malformed input is rejected without contacting the leader.
func TestMalformedIsRefusedAtOnce(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	w.SetFaults(servicetest.Faults{Confirm: func() error { return kms.Errorf(kms.CodeCannotConfirm, "") }})
	for _, row := range []servicetest.ErrorCase{
		{"", kms.OpEncrypt, &kms.EncryptRequest{KeyID: "x", Plaintext: []byte("p")}, kms.CodeInvalidKeyID, ""},
		{"", kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: []byte("garbage")}, kms.CodeInvalidCiphertext, ""},
		{"", kms.OpCreateKey, &kms.CreateKeyRequest{KeySpec: "SM2"}, kms.CodeUnsupported, ""},
		{"", kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "x"}, kms.CodeInvalidAliasName, ""},
	} {
		records := w.RecordCount()
		_, err := w.Do(w.Alice, row.Op, row.Request)
		servicetest.Want(t, row.Op.Name, err, row.Code)
		if w.RecordCount() != records+1 {
			t.Errorf("%s: not audited", row.Op.Name)
		}
	}
}

// Management reads are linearizable unless the caller asks for a stale read.
func TestControlReadsAreConfirmed(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	n := w.LaggingNode(t)
	_, err := w.Do(w.Alice, kms.OpDisableKey, &kms.KeyRequest{KeyID: key})
	servicetest.Want(t, "disable", err, "")
	call := servicetest.Call(w.Alice, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: key})
	call.AllowStale = true
	result, err := n.Service.Do(t.Context(), call)
	servicetest.Want(t, "stale", err, "")
	if !result.Answer.(*kms.KeyAnswer).Key.Enabled {
		t.Error("the test's node is not behind")
	}
	stale := result.Index
	call.AllowStale = false
	result, err = n.Service.Do(t.Context(), call)
	servicetest.Want(t, "confirmed", err, "")
	if result.Answer.(*kms.KeyAnswer).Key.Enabled || result.Index <= stale {
		t.Error("a confirmed read answered the old state")
	}
	n.SetFaults(servicetest.Faults{Confirm: func() error { return kms.Errorf(kms.CodeCannotConfirm, "") }})
	_, err = n.Service.Do(t.Context(), call)
	servicetest.Want(t, "unconfirmed", err, kms.CodeCannotConfirm)
}

// The lease is checked before the key is used, and again before the response is sent.
func TestLease(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	lost := kms.Errorf(kms.CodeNoLease, "The node has not heard from the leader.")
	for i, op := range servicetest.Operations {
		if !op.Crypto {
			continue
		}
		w.SetFaults(servicetest.Faults{})
		s := w.NewSubject(t, w.Alice, op, "alias/"+strconv.Itoa(i))
		request := servicetest.ValidRequests[op].Request(s)
		for holds := range 2 { // the number of checks that pass before the lease is lost
			var asked int
			w.SetFaults(servicetest.Faults{Lease: func() error {
				if asked++; asked > holds {
					return lost
				}
				return nil
			}})
			records := w.RecordCount()
			answer, err := w.Do(s.Caller, op, request)
			servicetest.Want(t, op.Name, err, kms.CodeNoLease)
			if answer != nil {
				t.Errorf("%s: an answer beside the refusal", op.Name)
			}
			all := w.Records()[records:]
			if holds == 0 && (len(all) != 1 || all[0]["errorCode"] != string(kms.CodeNoLease)) {
				t.Errorf("%s: refused at once, the records are %v", op.Name, all)
			}
			if holds == 1 {
				checkWithheld(t, all, op, kms.CodeNoLease)
			}
		}
	}
	w.SetFaults(servicetest.Faults{Lease: func() error { return lost }})
	_, err := w.Do(w.Alice, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: key})
	servicetest.Want(t, "control work without a lease", err, "")
}

// checkWithheld checks the audit records of a call whose response was withheld at the last moment. There must be the
// call's own record and a node event that refers to it.
func checkWithheld(t *testing.T, records []map[string]any, op *kms.Operation, why kms.Code) {
	t.Helper()
	if len(records) != 2 {
		t.Errorf("%s: the records are %v", op.Name, records)
		return
	}
	call, event := records[0], records[1]
	details, _ := event["serviceEventDetails"].(map[string]any)
	if call["eventName"] != op.Name || call["errorCode"] != nil || event["eventName"] != "AnswerWithheld" || event["eventType"] != "AwsServiceEvent" || event["requestID"] != nil ||
		details["eventID"] != call["eventID"] || details["requestID"] != call["requestID"] || details["errorCode"] != string(why) {
		t.Errorf("%s: the records are %v", op.Name, records)
	}
}

// No response, not even an error, is sent without its audit record. No change is proposed while records cannot be
// written.
func TestAuditRefusal(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	ciphertext := w.Encrypt(t, w.Alice, key, "p", nil)
	blocked := servicetest.Faults{Audit: func([]byte) error { return servicetest.ErrFault }}
	for _, op := range servicetest.Operations {
		if op == kms.OpSeal {
			continue
		}
		w.SetFaults(blocked)
		// Try both a valid request and a request that would be rejected.
		for _, who := range []servicetest.Credentials{w.Root, {}} {
			answer, err := w.Do(who, op, servicetest.Requests(key, "alias/a", ciphertext)[op])
			servicetest.Want(t, op.Name, err, kms.CodeAuditBlocked)
			if answer != nil {
				t.Errorf("%s: an answer beside the refusal", op.Name)
			}
		}
		w.SetFaults(servicetest.Faults{})
		_, err := w.Do(w.Alice, kms.OpGetCallerIdentity, &kms.Empty{})
		servicetest.Want(t, "once records are written again", err, "")
	}
	proposals := w.Counts().Proposals
	w.SetFaults(blocked)
	_, err := w.Do(w.Alice, kms.OpGetCallerIdentity, &kms.Empty{})
	servicetest.Want(t, "blocked", err, kms.CodeAuditBlocked)
	_, err = w.Do(w.Alice, kms.OpDisableKey, &kms.KeyRequest{KeyID: key})
	servicetest.Want(t, "a change", err, kms.CodeAuditBlocked)
	if w.Counts().Proposals != proposals {
		t.Error("a change was proposed that could not be audited")
	}
	acts := w.Counts().ClusterOps
	_, err = w.Do(w.Root, kms.OpRemoveMember, &kms.RemoveMemberRequest{Name: "node-9"})
	servicetest.Want(t, "an act of the cluster", err, kms.CodeAuditBlocked)
	if w.Counts().ClusterOps != acts {
		t.Error("the cluster did what could not be audited")
	}
}

// If the audit record of a committed change cannot be written, the error says so, and a later retry with the same
// idempotency key succeeds.
func TestAuditFailsAfterTheChange(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	w.SetFaults(servicetest.Faults{Audit: func(line []byte) error {
		if strings.Contains(string(line), `"eventName":"CreateKey"`) {
			return servicetest.ErrFault
		}
		return nil
	}})
	call := servicetest.Call(w.Alice, kms.OpCreateKey, &kms.CreateKeyRequest{Description: "once"})
	call.IdempotencyKey = "k"
	_, err := w.Service.Do(t.Context(), call)
	servicetest.Want(t, "create", err, kms.CodeAuditBlocked)
	if !strings.Contains(err.Error(), "change was made") {
		t.Errorf("it does not say that the change was made: %v", err)
	}
	w.SetFaults(servicetest.Faults{})
	result, err := w.Service.Do(t.Context(), call)
	servicetest.Want(t, "retry", err, "")
	if result.Answer.(*kms.KeyAnswer).Key.Description != "once" {
		t.Error("the retry is answered with another key")
	}
	if n := len(w.Keys(t, w.Alice)); n != 1 {
		t.Errorf("%d keys", n)
	}
}

func TestMinIndex(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	n := w.LaggingNode(t)
	key := w.CreateKey(w.Alice)
	index := w.State().Index()
	call := servicetest.Call(w.Alice, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("p")})
	call.MinEpoch, call.MinIndex = 1, index
	caught := make(chan error, 1)
	go func() { caught <- n.CatchUp(context.Background()) }()
	result, err := n.Service.Do(t.Context(), call)
	servicetest.Want(t, "an index that comes", err, "")
	servicetest.Want(t, "catching up", <-caught, "")
	if result.Index < index || result.Epoch != 1 {
		t.Errorf("answered at %d.%d", result.Epoch, result.Index)
	}
	if n.Counts().Confirmations != 0 {
		t.Error("the node did not wait, it confirmed")
	}
	call.MinEpoch, call.MinIndex = 0, 1<<60
	_, err = n.Service.Do(t.Context(), call)
	servicetest.Want(t, "an index of an earlier epoch", err, "")
	call.MinEpoch = 2
	result, err = n.Service.Do(t.Context(), call)
	servicetest.Want(t, "a later epoch", err, kms.CodeIndexNotReached)
	if result == nil || result.Index == 0 {
		t.Error("the refusal does not say how far the node is")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	call.MinEpoch, call.MinIndex = 1, 1<<60
	_, err = n.Service.Do(ctx, call)
	servicetest.Want(t, "an index that does not come", err, kms.CodeIndexNotReached)
}

func TestWaitForMembers(t *testing.T) { synctest.Test(t, testWaitForMembers) }

func testWaitForMembers(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	disable := func(change func(*gate.Call)) (*gate.Result, error) {
		call := servicetest.Call(w.Alice, kms.OpDisableKey, &kms.KeyRequest{KeyID: key})
		change(call)
		return w.Service.Do(t.Context(), call)
	}
	var index atomic.Uint64
	w.SetFaults(servicetest.Faults{AwaitAll: func(ctx context.Context, i uint64) ([]string, error) {
		index.Store(i)
		<-ctx.Done()
		return []string{"node-2"}, nil
	}})
	result, err := disable(func(c *gate.Call) { c.Wait, c.Timeout = gate.WaitAll, 10*time.Millisecond })
	servicetest.Want(t, "wait=all with a timeout", err, "")
	if len(result.Awaiting) != 1 || result.Awaiting[0] != "node-2" || index.Load() != result.Index {
		t.Errorf("awaited %d: %+v", index.Load(), result)
	}
	result, err = disable(func(c *gate.Call) { c.Wait = gate.WaitNone })
	servicetest.Want(t, "wait=none", err, "")
	if result.Awaiting != nil {
		t.Errorf("wait=none: %+v", result)
	}
	result, err = disable(func(*gate.Call) {}) // The default wait is 2 s.
	servicetest.Want(t, "by default", err, "")
	if result.Awaiting != nil || w.Counts().Awaits != 2 {
		t.Errorf("by default: %+v after %d waits", result, w.Counts().Awaits)
	}

	var tries atomic.Int32
	w.SetFaults(servicetest.Faults{AwaitAll: func(context.Context, uint64) ([]string, error) {
		if tries.Add(1) < 3 {
			return nil, kms.Errorf(kms.CodeNoQuorum, "An election is running.")
		}
		return nil, nil
	}})
	result, err = disable(func(c *gate.Call) { c.Wait = gate.WaitAll })
	servicetest.Want(t, "wait=all across an election", err, "")
	if result.Awaiting != nil || tries.Load() != 3 {
		t.Errorf("across an election: %+v after %d tries", result, tries.Load())
	}
	w.SetFaults(servicetest.Faults{AwaitAll: func(context.Context, uint64) ([]string, error) {
		return nil, kms.Errorf(kms.CodeNoQuorum, "")
	}})
	result, err = disable(func(c *gate.Call) { c.Wait, c.Timeout = gate.WaitAll, 10*time.Millisecond })
	servicetest.Want(t, "wait=all without a leader", err, "")
	if result.Awaiting == nil || len(result.Awaiting) != 0 {
		t.Errorf("without a leader: %+v", result)
	}
}

func TestSealedAndNotInitialized(t *testing.T) {
	c := servicetest.New(t)
	n := c.Node(servicetest.Options{Sealed: true})
	for op, request := range servicetest.Requests("k", "alias/a", nil) {
		_, err := n.Do(c.Root, op, request)
		servicetest.Want(t, op.Name, err, kms.CodeSealed)
	}
	if n.RecordCount() != len(servicetest.Operations) {
		t.Errorf("%d audit records", n.RecordCount())
	}
	n.Unseal()
	_, err := n.Do(c.Root, kms.OpSeal, &kms.SealRequest{})
	servicetest.Want(t, "seal", err, "")
	_, err = n.Do(c.Root, kms.OpGetCallerIdentity, &kms.Empty{})
	servicetest.Want(t, "after", err, kms.CodeSealed)
	n.Unseal()
	n.SetFaults(servicetest.Faults{Confirm: func() error { return kms.Errorf(kms.CodeCannotConfirm, "") }})
	_, err = n.Do(c.Root, kms.OpSeal, &kms.SealRequest{Cluster: true})
	servicetest.Want(t, "seal without a quorum", err, "")

	// Sealing does not wait for the audit trail either, but an unauthenticated attempt to seal does.
	n.Unseal()
	n.SetFaults(servicetest.Faults{Audit: func([]byte) error { return servicetest.ErrFault }})
	_, err = n.Do(servicetest.Credentials{}, kms.OpSeal, &kms.SealRequest{})
	servicetest.Want(t, "a stranger's seal without an audit trail", err, kms.CodeAuditBlocked)
	if n.Catalog.Sealed() {
		t.Fatal("a stranger sealed the node")
	}
	answer, err := n.Do(c.Root, kms.OpSeal, &kms.SealRequest{})
	servicetest.Want(t, "seal without an audit trail", err, "")
	if a, ok := answer.(*kms.SealAnswer); !ok || len(a.Sealed) != 1 || !n.Catalog.Sealed() {
		t.Errorf("%+v", answer)
	}
}

// Requests that hold the view while the node is being sealed run to completion, and every returned ciphertext decrypts.
func TestSealUnderLoad(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	blobs := make(chan []byte, 1<<16)
	const workers = 4
	done := make(chan error, workers)
	for range workers {
		go func() {
			for {
				answer, err := w.Do(w.Alice, kms.OpEncrypt,
					&kms.EncryptRequest{KeyID: key, Plaintext: []byte("under load")})
				if err != nil {
					done <- err
					return
				}
				select {
				case blobs <- answer.(*kms.EncryptAnswer).CiphertextBlob:
				default:
				}
			}
		}()
	}
	for len(blobs) < 100 {
		<-time.After(time.Millisecond)
	}
	w.Catalog.Seal()
	for range workers {
		servicetest.Want(t, "a worker", <-done, kms.CodeSealed)
	}
	close(blobs)
	w.Unseal()
	for blob := range blobs {
		answer, err := w.Do(w.Alice, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: blob})
		servicetest.Want(t, "decrypt", err, "")
		if string(answer.(*kms.DecryptAnswer).Plaintext) != "under load" {
			t.Fatal("another plaintext")
		}
	}
}

// Sealing drops the lease. A request that notices this reports the seal, because no connection was lost.
func TestLeaseLostBySealing(t *testing.T) {
	encrypt := func(w *world, key string) (any, error) {
		return w.Do(w.Alice, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("p")})
	}
	health := func(w *world, _ string) (any, error) {
		return w.Do(w.Alice, kms.OpGetCallerIdentity, &crypto.XKSHealthRequest{})
	}
	for name, row := range map[string]struct {
		holds int // the number of checks that pass before the node is sealed
		call  func(*world, string) (any, error)
	}{"before encrypting": {0, encrypt}, "after encrypting": {1, encrypt}, "XKS health check": {0, health}} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, servicetest.Options{})
			key := w.CreateKey(w.Alice)
			var asked int
			w.SetFaults(servicetest.Faults{Lease: func() error {
				if asked++; asked <= row.holds {
					return nil
				}
				go w.Catalog.Seal()
				synctest.Wait()
				return kms.Errorf(kms.CodeNoLease, "The node has not heard from the leader.")
			}})
			_, err := row.call(w, key)
			servicetest.Want(t, name, err, kms.CodeSealed)
		})
	}
}

// A response that is not ready within sealing's grace period is not sent.
func TestSealDropsLateAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, servicetest.Options{})
		key := w.CreateKey(w.Alice)
		w.Encrypt(t, w.Alice, key, "p", nil)
		var asked int
		w.SetFaults(servicetest.Faults{Lease: func() error {
			if asked++; asked == 2 { // The ciphertext exists by the second check.
				time.Sleep(10 * time.Second) // simulated time
			}
			return nil
		}})
		late := make(chan error)
		go func() {
			_, err := w.Do(w.Alice, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("p")})
			late <- err
		}()
		synctest.Wait()
		w.Catalog.Seal()
		servicetest.Want(t, "late", <-late, kms.CodeSealed)
		all := w.Records()
		checkWithheld(t, all[len(all)-2:], kms.OpEncrypt, kms.CodeSealed)
	})
}

// An operation that is not in the table is rejected.
func TestUnknownOperation(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	for _, op := range []*kms.Operation{nil, {Name: "Encrypt"}} {
		_, err := w.Do(w.Alice, op, &kms.Empty{})
		servicetest.Want(t, "unknown", err, kms.CodeUnsupported)
	}
}

func TestConflictIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, servicetest.Options{})
		key := w.CreateKey(w.Alice)
		// Change the key between each decision and its proposal.
		proposals := 0
		w.SetFaults(servicetest.Faults{BeforePropose: func(*fsm.Txn) {
			w.TouchKey(t, key)
			proposals++
			time.Sleep(60 * time.Millisecond)
		}})
		_, err := w.Do(w.Alice, kms.OpDisableKey, &kms.KeyRequest{KeyID: key})
		servicetest.Want(t, "disable", err, kms.CodeConflict)
		if proposals != 84 {
			t.Errorf("%d proposals in 5 s", proposals)
		}
		if all := w.Records(); all[len(all)-1]["errorCode"] != string(kms.CodeConflict) {
			t.Error("the conflict is not audited")
		}
	})
}

// TestNotUnderstoodIsRecorded passes in a call that a door could not parse. The call is rejected with the door's error
// and is audited. If the record cannot be written, that error is withheld.
func TestNotUnderstoodIsRecorded(t *testing.T) {
	n := newWorld(t, servicetest.Options{})
	before := n.RecordCount()
	refused := kms.Errorf(kms.CodeInvalidRequest, "The body is not JSON.")
	c := &gate.Call{Operation: kms.OpEncrypt, RequestID: "r-1", Source: "192.0.2.7", Refused: refused}
	_, err := n.Service.Do(t.Context(), c)
	if err == nil || kms.AsError(err).Message != refused.Message {
		t.Fatalf("it is refused with %v", err)
	}
	all := n.Records()
	if len(all) != before+1 {
		t.Fatalf("%d records for one call", len(all)-before)
	}
	if r := all[before]; r["eventName"] != "Encrypt" || r["errorCode"] != "invalid_request" || r["requestID"] != "r-1" || r["sourceIPAddress"] != "192.0.2.7" {
		t.Errorf("the record: %v", r)
	}
	n.SetFaults(servicetest.Faults{Audit: func([]byte) error { return servicetest.ErrFault }})
	_, err = n.Service.Do(t.Context(), c)
	if kms.CodeOf(err) != kms.CodeAuditBlocked {
		t.Errorf("unrecorded it is answered with %v", err)
	}
}

// TestLongestBoundIsRemembered lowers the revocation bound twice. The view must report the original bound for as long
// as a lease under it can last.
func TestLongestBoundIsRemembered(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	set := func(value string) {
		t.Helper()
		_, err := w.Do(w.Root, kms.OpPutSetting, &kms.PutSettingRequest{Name: kms.SettingRevocationBound, Value: value})
		servicetest.Want(t, "setting "+value, err, "")
	}
	longest := func(want time.Duration) {
		t.Helper()
		v := w.Catalog.View()
		if got := v.LongestRevocationBound(v.LogTime()); got != want {
			t.Errorf("the longest bound is %s, want %s", got, want)
		}
	}
	longest(kms.DefaultRevocationBound)
	set("1h")
	set("10m")
	set("1s")
	longest(time.Hour)
	w.Advance(30 * time.Minute)
	set("2s")
	longest(time.Hour)
	w.Advance(2 * time.Hour)
	set("3s")
	longest(3 * time.Second)
}

// TestLeaseCoversTheView completes a poll between a request's arrival and its lease check. The request must be decided
// on the state that the lease covers, not on the earlier view.
func TestLeaseCoversTheView(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	n := w.LaggingNode(t)
	_, err := w.Do(w.Alice, kms.OpDisableKey, &kms.KeyRequest{KeyID: key})
	servicetest.Want(t, "disable", err, "")
	n.SetFaults(servicetest.Faults{Lease: func() error { return n.CatchUp(context.Background()) }})
	_, err = n.Do(w.Alice, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("p")})
	servicetest.Want(t, "a request on a view older than the lease", err, kms.CodeKeyDisabled)
}

// TestRepeatIsAuthorizedAnew serves a retry from the node's own memory, as a node does when there is no leader. Without
// a confirmation no response is sent, and with a confirmation the caller's current permissions apply.
func TestRepeatIsAuthorizedAnew(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	call := servicetest.Call(w.Alice, kms.OpCreateKey, &kms.CreateKeyRequest{Description: "one"})
	call.IdempotencyKey = "k"
	do := func(n *servicetest.Node) error {
		c := *call
		_, err := n.Service.Do(t.Context(), &c)
		return err
	}
	servicetest.Want(t, "the first", do(w.Node), "")

	n := w.Cluster.Node(servicetest.Options{})
	n.Lag(true)
	_, err := w.Do(w.Root, kms.OpDisableAccount, &kms.AccountRequest{AccountID: servicetest.AliceID})
	servicetest.Want(t, "disable the account", err, "")

	cutOff := kms.Errorf(kms.CodeCannotConfirm, "")
	n.SetFaults(servicetest.Faults{Confirm: func() error { return cutOff }, NoLeader: true})
	servicetest.Want(t, "the repeat on a node that is cut off", do(n), kms.CodeCannotConfirm)
	n.SetFaults(servicetest.Faults{NoLeader: true})
	servicetest.Want(t, "the repeat once confirmed", do(n), kms.CodeUnauthenticated)
}

// TestSealedAfterTheChange seals the node between a change and its response, for longer than the grace period. The
// caller must not be told that nothing happened.
func TestSealedAfterTheChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, servicetest.Options{})
		key := w.CreateKey(w.Alice)
		w.SetFaults(servicetest.Faults{Audit: func(line []byte) error {
			if !servicetest.IsIntent(line) {
				w.Catalog.Seal()
			}
			return nil
		}})
		_, err := w.Do(w.Alice, kms.OpDisableKey, &kms.KeyRequest{KeyID: key})
		servicetest.Want(t, "a change whose node was sealed", err, kms.CodeOutcomeUnknown)
	})
}

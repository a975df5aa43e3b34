package service_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/auth/limit"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// observed records the events that a service reports to its observer.
type observed struct {
	mu     sync.Mutex
	events []string // guarded by mu
}

func (o *observed) note(format string, args ...any) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.events = append(o.events, fmt.Sprintf(format, args...))
}

// take returns the events recorded since the previous call.
func (o *observed) take() []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	told := o.events
	o.events = nil
	return told
}

func (o *observed) Request(op *kms.Operation, door string, code kms.Code, took time.Duration) {
	if took < 0 || took > time.Hour {
		o.note("%s took %s", op.Name, took)
	}
	o.note("%s %s %q", op.Name, door, code)
}

func (o *observed) Used(op *kms.Operation, spec kms.KeySpec, keyID string) {
	o.note("%s used %s %s", op.Name, spec, keyID)
}

func (o *observed) PendingDeletion(arn string) {
	o.note("%s is to be deleted", arn[strings.LastIndexByte(arn, '/')+1:])
}
func (o *observed) Scheduled(event string, code kms.Code) { o.note("%s %q", event, code) }

// Every call is reported once, with its outcome. A key counts as used only by a successful operation, not by a refusal
// or a dry run.
func TestObserver(t *testing.T) {
	o := &observed{}
	c := servicetest.New(t)
	n := c.Node(servicetest.Options{Observer: o})
	key, to := n.CreateKey(c.Root), n.CreateKey(c.Root)
	if got := o.take(); !slices.Equal(got, []string{`CreateKey test ""`, `CreateKey test ""`}) {
		t.Errorf("%q", got)
	}
	stranger := n.CreateAccount("111111111111")
	o.take()
	encrypt := func(key string) *kms.EncryptRequest { return &kms.EncryptRequest{KeyID: key, Plaintext: []byte("x")} }
	sealed, err := n.Do(c.Root, kms.OpEncrypt, encrypt(key))
	if err != nil {
		t.Fatal(err)
	}
	used := func(op, key string) string { return op + " used SYMMETRIC_DEFAULT " + key }
	if got := o.take(); !slices.Equal(got, []string{used("Encrypt", key), `Encrypt test ""`}) {
		t.Errorf("%q", got)
	}
	for name, tt := range map[string]struct {
		who     servicetest.Credentials
		op      *kms.Operation
		request any
		want    []string
	}{
		"two keys": {c.Root, kms.OpReEncrypt, &kms.ReEncryptRequest{KeyID: to, CiphertextBlob: sealed.(*kms.EncryptAnswer).CiphertextBlob},
			[]string{used("ReEncrypt", key), used("ReEncrypt", to), `ReEncrypt test ""`}},
		"by what it is": {c.Root, kms.OpGenerateDataKey, &kms.GenerateDataKeyRequest{KeyID: key, KeySpec: "AES_256", WithoutPlaintext: true},
			[]string{used("GenerateDataKeyWithoutPlaintext", key), `GenerateDataKeyWithoutPlaintext test ""`}},
		"dry run":     {c.Root, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("x"), DryRun: true}, []string{`Encrypt test "dry_run"`}},
		"malformed":   {c.Root, kms.OpEncrypt, encrypt(""), []string{`Encrypt test "validation"`}},
		"nobody":      {servicetest.Credentials{}, kms.OpEncrypt, encrypt(key), []string{`Encrypt test "unauthenticated"`}},
		"no such key": {stranger, kms.OpEncrypt, encrypt(key), []string{`Encrypt test "not_found"`}},
	} {
		_, _ = n.Do(tt.who, tt.op, tt.request)
		if got := o.take(); !slices.Equal(got, tt.want) {
			t.Errorf("%s: %q, want %q", name, got, tt.want)
		}
	}
}

// A key that is pending deletion is reported once per call, and only when an authorized caller is refused for that
// reason.
func TestObserverOfKeysToBeDeleted(t *testing.T) {
	o := &observed{}
	c := servicetest.New(t)
	n := c.Node(servicetest.Options{Observer: o})
	key, off := n.CreateKey(c.Root), n.CreateKey(c.Root)
	do := func(op *kms.Operation, request any) {
		t.Helper()
		_, _ = n.Do(c.Root, op, request)
	}
	do(kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: key, PendingWindowInDays: new(7)})
	do(kms.OpDisableKey, &kms.KeyRequest{KeyID: off})
	o.take()
	do(kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("x")})
	do(kms.OpGenerateDataKey, &kms.GenerateDataKeyRequest{KeyID: key, KeySpec: "AES_256"})
	do(kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: key})
	do(kms.OpEnableKey, &kms.KeyRequest{KeyID: key})
	do(kms.OpEncrypt, &kms.EncryptRequest{KeyID: off, Plaintext: []byte("x")})
	_, _ = n.Do(servicetest.Credentials{}, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("x")})
	want := []string{key + " is to be deleted", `Encrypt test "invalid_state"`, key + " is to be deleted", `GenerateDataKey test "invalid_state"`,
		`DescribeKey test ""`, `EnableKey test "invalid_state"`, `Encrypt test "key_disabled"`, `Encrypt test "unauthenticated"`}
	if got := o.take(); !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
	// The call is now refused for another reason.
	n.SetFaults(servicetest.Faults{Audit: func([]byte) error { return servicetest.ErrFault }})
	do(kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("x")})
	if got := o.take(); !slices.Equal(got, []string{`Encrypt test "audit_blocked"`}) {
		t.Errorf("%q", got)
	}
}

// Scheduled work is reported once when it succeeds, and also when it fails.
func TestObserverOfScheduledWork(t *testing.T) {
	o := &observed{}
	c := servicetest.New(t)
	n := c.Node(servicetest.Options{Observer: o})
	key := n.CreateKey(c.Root)
	if _, err := n.Do(c.Root, kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: key,
		PendingWindowInDays: new(7)}); err != nil {
		t.Fatal(err)
	}
	o.take()
	run := func() { _ = n.RunDue(t.Context()) }
	run()
	if got := o.take(); got != nil {
		t.Errorf("before its time: %q", got)
	}
	c.Advance(8 * 24 * time.Hour)
	n.SetFaults(servicetest.Faults{NoLeader: true})
	run()
	if got := o.take(); !slices.Equal(got, []string{`DeleteKey "no_quorum"`}) {
		t.Errorf("without a leader: %q", got)
	}
	n.SetFaults(servicetest.Faults{})
	run()
	run()
	if got := o.take(); !slices.Equal(got, []string{`DeleteKey ""`}) {
		t.Errorf("%q", got)
	}
}

// A call that panics is counted, is audited and releases everything it holds. The panic propagates to the door.
func TestPanic(t *testing.T) { synctest.Test(t, testPanic) }

func testPanic(t *testing.T) {
	o := &observed{}
	c := servicetest.New(t)
	n := c.Node(servicetest.Options{Observer: o})
	key := n.CreateKey(c.Root)
	o.take()
	n.SetFaults(servicetest.Faults{Confirm: func() error { panic("in the middle") }})
	call := servicetest.Call(c.Root, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: key})
	func() {
		defer func() {
			if p := recover(); p != "in the middle" {
				t.Errorf("the panic became %v", p)
			}
		}()
		_, _ = n.Service.Do(t.Context(), call)
	}()
	if got := o.take(); !slices.Equal(got, []string{`DescribeKey test "internal"`}) {
		t.Errorf("%q", got)
	}
	records := n.Records()
	if last := records[len(records)-1]; last["requestID"] != call.RequestID || last["errorCode"] != string(kms.CodeInternal) {
		t.Errorf("the last record is %v", last)
	}
	began := time.Now()
	n.Catalog.Seal()
	if waited := time.Since(began); waited > 0 {
		t.Errorf("sealing waited %v for the call that panicked", waited)
	}
}

func TestTheDelayAfterAFailedLoginIsNoLatency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := &observed{}
		w := newWorld(t, servicetest.Options{Observer: o,
			Backoff: limit.NewBackoff(limit.BackoffConfig{Free: -1, First: 2 * time.Hour, Longest: 2 * time.Hour})})
		o.take()

		wrong := servicetest.Credentials{AccessKeyID: w.Alice.AccessKeyID, Secret: "guessed"}
		_, _ = w.Service.Do(t.Context(), servicetest.Call(wrong, kms.OpListKeys, &kms.ListRequest{}))
		if got := o.take(); len(got) != 1 {
			t.Errorf("got %q, want one request that was quick", got)
		}
	})
}

package service_test

import (
	"context"
	"crypto/x509"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/keystore/keystoretest"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// crowd starts n requests and returns their errors.
func crowd(n int, do func() error) chan error {
	errs := make(chan error, n)
	for range n {
		go func() { errs <- do() }()
	}

	return errs
}

func TestManyRSAKeysAreCreatedAtOnce(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	errs := crowd(12, func() error {
		_, err := w.Do(w.Alice, kms.OpCreateKey, &kms.CreateKeyRequest{KeySpec: kms.RSA2048, KeyUsage: kms.SignVerify})
		return err
	})

	for i := range cap(errs) {
		servicetest.Want(t, fmt.Sprint("key ", i), <-errs, "")
	}
}

func TestKeyPairIsWithheldAfterARevocation(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	for _, want := range []kms.Code{"", kms.CodeKeyDisabled} {
		key, leases := w.CreateKey(w.Alice), 0
		w.SetFaults(servicetest.Faults{Lease: func() error {
			if leases++; leases == 2 { // The pair has just been generated.
				op := map[bool]*kms.Operation{true: kms.OpEnableKey, false: kms.OpDisableKey}[want == ""]
				w.CreateKey(w.Bob)
				w.Must(t, w.Alice, op, &kms.KeyRequest{KeyID: key})
			}
			return nil
		}})

		a, err := w.Do(w.Alice, kms.OpGenerateDataKeyPair,
			&kms.GenerateDataKeyPairRequest{KeyID: key, KeyPairSpec: kms.RSA2048})
		servicetest.Want(t, "the key pair", err, want)
		if err == nil {
			if _, err := x509.ParsePKCS8PrivateKey(a.(*kms.GenerateDataKeyPairAnswer).PrivateKeyPlaintext); err != nil {
				t.Errorf("the pair of the first run: %v", err)
			}
		}
	}
}

func TestQueuedCreateKeyGeneratesNothingAfterARevocation(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, servicetest.Options{})
		carl := w.NewCarl(t)
		holder, err := w.Service.Background(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer holder.Release()
		if err := holder.AwaitKeygen(kms.RSA2048); err != nil {
			t.Fatal(err)
		}

		queued := crowd(1, func() error {
			_, err := w.Do(carl, kms.OpCreateKey, &kms.CreateKeyRequest{KeySpec: kms.RSA2048, KeyUsage: kms.SignVerify})
			return err
		})
		<-time.After(time.Second)
		w.PutPolicy(t, "user/", "carl", servicetest.Permit("kms:ListKeys", "*"))

		// A change is proposed only once its key has been generated.
		w.SetFaults(servicetest.Faults{BeforePropose: func(txn *fsm.Txn) { t.Errorf("%s was proposed", txn.Event) }})
		holder.EndTurn()
		servicetest.Want(t, "the queued request", <-queued, kms.CodeAccessDenied)
	})
}

// Batches alternate between a core and the key store. Writes meanwhile must neither fail them nor leak a turn.
func TestBatchesOutlastWritesInAQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, alice := servicetest.AliceWorld(t, servicetest.Options{})
		key := alice.NewKey(t, servicetest.KeyIn(alice.NewStore(t, "hsm"), "k")).KeyID
		w.Proxy.SetFault(func(*keystoretest.Exchange) { time.Sleep(130 * time.Millisecond) })
		batch := &kms.EncryptBatchRequest{KeyID: key,
			Items: slices.Repeat([]kms.EncryptItem{{Plaintext: []byte("a")}}, 6)}
		failed := func(r kms.BatchResult) bool { return r.Error != nil }

		errs := crowd(130, func() error {
			a, err := alice(kms.OpEncrypt, batch)
			if err == nil && slices.ContainsFunc(a.(*kms.BatchAnswer).Results, failed) {
				return fmt.Errorf("an item failed: %+v", a)
			}
			return err
		})
		for len(errs) < cap(errs) {
			w.CreateKey(w.Bob)
			time.Sleep(50 * time.Millisecond)
		}

		for range cap(errs) {
			servicetest.Want(t, "a batch", <-errs, "")
		}
	})
}

// noRoom is a door whose waiting room is full.
type noRoom struct{}

func (noRoom) Reserve(int) error                 { return nil }
func (noRoom) MoveToWaitingRoom(...string) error { return kms.Busy("No room.") }

// The test fills a key store's turns, because it can hold those for as long as it likes. Other queues work alike.
func TestARequestInAQueue(t *testing.T) {
	const turns = 63
	for name, row := range map[string]struct {
		meanwhile     func(t *testing.T, w *world, key string)
		noRoom, stops bool
		want          kms.Code
	}{
		"is served": {meanwhile: func(_ *testing.T, w *world, _ string) { w.CreateKey(w.Alice) }},
		"sees a revocation": {want: kms.CodeKeyDisabled, meanwhile: func(t *testing.T, w *world, key string) {
			w.Must(t, w.Alice, kms.OpDisableKey, &kms.KeyRequest{KeyID: key})
		}},
		"is refused by a node that stops":   {stops: true, want: kms.CodeUnavailable},
		"needs a place in the waiting room": {noRoom: true, want: kms.CodeThrottled},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				closing, stop := context.WithCancel(t.Context())
				defer stop()
				base, alice := servicetest.AliceWorld(t, servicetest.Options{Closing: closing})
				w := &world{World: base}
				key := alice.NewKey(t, servicetest.KeyIn(alice.NewStore(t, "hsm"), "k")).KeyID
				hang := make(chan struct{})
				let := sync.OnceFunc(func() { close(hang) })
				defer let()
				w.Proxy.SetFault(func(*keystoretest.Exchange) { <-hang })
				running := crowd(turns, func() error { return servicetest.TryEncrypt(w.Node, w.Alice, key) })
				synctest.Wait()

				call := servicetest.Call(w.Alice, kms.OpEncrypt,
					&kms.EncryptRequest{KeyID: key, Plaintext: []byte("a")})
				if row.noRoom {
					call.Capacity = noRoom{}
				}
				queued := crowd(1, func() error {
					_, err := w.Service.Do(t.Context(), call)
					return err
				})
				time.Sleep(time.Second / 2) // in simulated time
				if row.meanwhile != nil {
					row.meanwhile(t, w, key)
				}
				if row.stops {
					stop()
					synctest.Wait()
				}
				let()

				err := <-queued
				servicetest.Want(t, "the queued request", err, row.want)
				if row.noRoom && kms.AsError(err).Reason != kms.ReasonBusy {
					t.Errorf("the refusal has the reason %q", kms.AsError(err).Reason)
				}
				for range turns {
					<-running
				}
			})
		})
	}
}

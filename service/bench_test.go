package service_test

import (
	"context"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/metrics"
	"github.com/lockstep-kms/lockstep/service"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// leaseOnlyNode is a gate.Node that only holds its lease, as cheaply as a real node.
type leaseOnlyNode struct{}

func (leaseOnlyNode) Propose(context.Context, *fsm.Txn) (fsm.Outcome, error)     { panic("a Raft entry") }
func (leaseOnlyNode) Confirm(context.Context) error                              { panic("a hop") }
func (leaseOnlyNode) Lease() error                                               { return nil }
func (leaseOnlyNode) AwaitAll(context.Context, uint64) (who []string, err error) { return nil, nil }
func (leaseOnlyNode) Seen(*fsm.View) fsm.Clock                                   { return fsm.Clock{} }
func (leaseOnlyNode) Due(int64) bool                                             { return false }
func (leaseOnlyNode) Clock() int64                                               { return servicetest.Epoch }

// discard is a sink that drops all records.
type discard struct{}

func (discard) Name() string             { return "discard" }
func (discard) Write(*audit.Batch) error { return nil }
func (discard) Close() error             { return nil }

// benchService returns a service with a real catalog and no-op implementations of everything else.
func benchService(b testing.TB) (s *service.Service, who servicetest.Credentials, key string) {
	return observedBenchService(b, nil)
}

// observedBenchService is like benchService, with an observer.
func observedBenchService(b testing.TB, o gate.Observer) (s *service.Service, who servicetest.Credentials, key string) {
	c := servicetest.New(b)
	n := c.Node(servicetest.Options{})
	log, err := audit.New(audit.Options{Sinks: []audit.Sink{discard{}}})
	if err != nil {
		b.Fatal(err)
	}
	s = service.New(gate.Config{Catalog: n.Catalog, Node: leaseOnlyNode{},
		Authenticator: auth.NewAuthenticator(auth.Options{}), Audit: log, NodeName: "node-1", Observer: o},
		new(service.Controls))
	return s, c.Root, n.CreateKey(c.Root)
}

func BenchmarkEncrypt(b *testing.B) {
	s, who, key := benchService(b)
	for name, call := range map[string]*gate.Call{
		"plain":   servicetest.Call(who, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: make([]byte, 32)}),
		"context": servicetest.Call(who, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: make([]byte, 32), EncryptionContext: map[string]string{"tenant": "a", "purpose": "b"}}),
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if _, err := s.Do(context.Background(), call); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkEncryptObserved measures the overhead of metrics by encrypting with and without them.
func BenchmarkEncryptObserved(b *testing.B) {
	for name, o := range map[string]gate.Observer{"unobserved": nil, "metrics": metrics.New(metrics.Options{Doors: []string{"test"}, Keys: 50, State: func() metrics.State { return metrics.State{} }})} {
		s, who, key := observedBenchService(b, o)
		call := servicetest.Call(who, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: make([]byte, 32)})
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if _, err := s.Do(context.Background(), call); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func BenchmarkEncryptParallel(b *testing.B) {
	s, who, key := benchService(b)
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		call := servicetest.Call(who, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: make([]byte, 32)})
		for pb.Next() {
			if _, err := s.Do(context.Background(), call); err != nil {
				b.Fatal(err)
			}
		}
	})
}

func BenchmarkDecrypt(b *testing.B) {
	s, who, key := benchService(b)
	result, err := s.Do(context.Background(), servicetest.Call(who, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: make([]byte, 32)}))
	if err != nil {
		b.Fatal(err)
	}
	call := servicetest.Call(who, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: result.Answer.(*kms.EncryptAnswer).CiphertextBlob})
	b.ReportAllocs()
	for b.Loop() {
		if _, err := s.Do(context.Background(), call); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkCreateKey measures key creation without Raft.
func BenchmarkCreateKey(b *testing.B) {
	c := servicetest.New(b)
	n := c.Node(servicetest.Options{Sink: discard{}, Limits: gate.Limits{MaxKeys: 1 << 40}})
	b.ReportAllocs()
	for b.Loop() {
		n.CreateKey(c.Root)
	}
}

func (leaseOnlyNode) AwaitPresent(context.Context, uint64) ([]string, bool) { return nil, true }
func (leaseOnlyNode) CutOff() (time.Duration, bool)                         { return 0, false }

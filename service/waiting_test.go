package service_test

import (
	"context"
	"slices"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// Whoever asks for it learns who has not got the change yet, whatever it is; nobody else waits but for what takes rights away.
// Sealing waits for nobody: a node that is sealed has nothing left to ask with.
func TestEveryChangeWaitsForWhoAsks(t *testing.T) {
	for _, op := range kms.Operations {
		if !op.Mutates || servicetest.ExpectedCode(op) != "" {
			continue
		}
		t.Run(op.Name, func(t *testing.T) {
			for _, mode := range []gate.WaitMode{gate.WaitAll, gate.WaitDefault, gate.WaitNone} {
				w := newWorld(t, servicetest.TwoRegions)
				s := w.NewSubject(t, w.Root, op, "alias/a")
				waits := 0
				w.Break(servicetest.Faults{AwaitAll: func(context.Context, uint64) ([]string, error) {
					waits++
					return []string{"node-2"}, nil // it hangs
				}})
				call := servicetest.Call(w.Root, op, servicetest.ValidRequests[op].Request(s))
				call.Wait = mode
				result, err := w.Service.Do(t.Context(), call)
				if err != nil {
					t.Fatal(err)
				}
				told := mode == gate.WaitAll && op != kms.OpSeal
				waited := told || mode == gate.WaitDefault && op.Revokes
				if slices.Equal(result.Awaiting, []string{"node-2"}) != told || waits > 0 != waited {
					t.Errorf("wait mode %d: %d waits, awaiting %v", mode, waits, result.Awaiting)
				}
			}
		})
	}
}

// A node without its lease answers nothing from its own state, however old an answer may be: what it knows of the caller's rights
// is as old.
func TestUnconfirmedReadsNeedTheLease(t *testing.T) {
	for _, op := range kms.Operations {
		if op.Mutates || op.Open {
			continue
		}
		t.Run(op.Name, func(t *testing.T) {
			w := newWorld(t, servicetest.TwoRegions)
			s := w.NewSubject(t, w.Root, op, "alias/a")
			read := func(leases int) error {
				asked := 0
				w.Break(servicetest.Faults{
					Confirm: func() error { return kms.Errorf(kms.CodeCannotConfirm, "") },
					Lease: func() error {
						if asked++; asked > leases {
							return kms.Errorf(kms.CodeNoLease, "")
						}
						return nil
					},
				})
				call := servicetest.Call(w.Root, op, servicetest.ValidRequests[op].Request(s))
				call.Stale = true
				_, err := w.Service.Do(t.Context(), call)
				return err
			}
			if op.Resource == kms.ResourceRole || op == kms.OpGetSessionToken { // a session outlives the state that it was issued on
				servicetest.Want(t, "a session", read(2), kms.CodeCannotConfirm)
				return
			}
			servicetest.Want(t, "with the lease", read(2), "")
			servicetest.Want(t, "without it", read(0), kms.CodeNoLease)
			servicetest.Want(t, "when it ends meanwhile", read(1), kms.CodeNoLease)
		})
	}
}

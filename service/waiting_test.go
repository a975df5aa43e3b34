package service_test

import (
	"context"
	"slices"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// TestEveryChangeWaitsForWhoAsks checks that any change can wait for all nodes on request, and then reports the nodes
// that lack it. By default, only changes that revoke permissions wait. Sealing never waits, because a sealed node can
// no longer ask the others.
func TestEveryChangeWaitsForWhoAsks(t *testing.T) {
	for _, op := range servicetest.Operations {
		if !op.Mutates || servicetest.ExpectedCode(op) != "" {
			continue
		}
		t.Run(op.Name, func(t *testing.T) {
			for _, mode := range []gate.WaitMode{gate.WaitAll, gate.WaitDefault, gate.WaitNone} {
				w := newWorld(t, servicetest.TwoRegions)
				s := w.NewSubject(t, w.Root, op, "alias/a")
				waits := 0
				w.SetFaults(servicetest.Faults{AwaitAll: func(context.Context, uint64) ([]string, error) {
					waits++
					return []string{"node-2"}, nil // This node hangs.
				}})
				call := servicetest.Call(s.Caller, op, servicetest.ValidRequests[op].Request(s))
				call.Wait = mode
				result, err := w.Service.Do(t.Context(), call)
				if err != nil {
					t.Fatal(err)
				}
				told := mode == gate.WaitAll && op != kms.OpSeal
				isAwaited := op.Revokes || op == kms.OpRotateKeyOnDemand
				waited := told || (mode == gate.WaitDefault && isAwaited)
				if slices.Equal(result.Awaiting, []string{"node-2"}) != told || waits > 0 != waited {
					t.Errorf("wait mode %d: %d waits, awaiting %v", mode, waits, result.Awaiting)
				}
			}
		})
	}
}

// TestUnconfirmedReadsNeedTheLease checks that a node without a lease serves no read from its own state, even a read
// that allows stale data, because its view of the caller's permissions is stale too.
func TestUnconfirmedReadsNeedTheLease(t *testing.T) {
	for _, op := range servicetest.Operations {
		if op.Mutates || op.Open {
			continue
		}
		t.Run(op.Name, func(t *testing.T) {
			w := newWorld(t, servicetest.TwoRegions)
			s := w.NewSubject(t, w.Root, op, "alias/a")
			read := func(leases int) error {
				asked := 0
				w.SetFaults(servicetest.Faults{
					Confirm: func() error { return kms.Errorf(kms.CodeCannotConfirm, "") },
					Lease: func() error {
						if asked++; asked > leases {
							return kms.Errorf(kms.CodeNoLease, "")
						}
						return nil
					},
				})
				call := servicetest.Call(s.Caller, op, servicetest.ValidRequests[op].Request(s))
				call.AllowStale = true
				_, err := w.Service.Do(t.Context(), call)
				return err
			}
			// A session outlives the state on which it was issued.
			if op.Resource == kms.ResourceRole || op == kms.OpGetSessionToken {
				servicetest.Want(t, "a session", read(2), kms.CodeCannotConfirm)
				return
			}
			servicetest.Want(t, "with the lease", read(2), "")
			servicetest.Want(t, "without it", read(0), kms.CodeNoLease)
			servicetest.Want(t, "when it ends meanwhile", read(1), kms.CodeNoLease)
		})
	}
}

package gate

import (
	"runtime"
	"time"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/fairqueue"
	"github.com/lockstep-kms/lockstep/service/material"
)

const (
	heavyAll     = 32 // requests that make RSA keys or wait for their turn
	heavyAccount = 8  // of them from one account
)

// Generate makes the material of a key, once for a request, however often that is decided again. It is wiped at the end of the
// request.
func (r *Request) Generate(spec kms.KeySpec) (secret.Bytes, error) {
	if r.generated != nil {
		return r.generated, nil
	}
	leave, err := r.EnterHeavy(spec)
	if err != nil {
		return nil, err
	}
	defer leave()
	r.generated, err = material.Generate(spec)
	return r.generated, err
}

// WipeGenerated wipes the material that Generate made. Only a background request has to call it.
func (r *Request) WipeGenerated() { r.generated.Wipe() }

// newHeavyWork bounds how many requests make RSA keys, which takes seconds of a core. They must leave cores and places to other
// requests, and one account must leave turns to the others.
func newHeavyWork() *fairqueue.Queue {
	return fairqueue.NewQueue(max(1, runtime.GOMAXPROCS(0)/2), heavyAll, heavyAccount)
}

// EnterHeavy waits for its turn to make a key of the spec, if that takes long.
func (r *Request) EnterHeavy(spec kms.KeySpec) (leave func(), err error) {
	if spec != kms.RSA2048 && spec != kms.RSA3072 && spec != kms.RSA4096 {
		return func() {}, nil
	}
	leave, ok := r.gate.heavy.Wait(r.Ctx, r.Scope.Account)
	if !ok {
		return nil, kms.Errorf(kms.CodeThrottled, "Too many RSA keys are being made on this node; try again later.").RetryIn(5 * time.Second)
	}
	if err := r.hold.Err(); err != nil { // sealed while it waited
		leave()
		return nil, err
	}
	return leave, nil
}

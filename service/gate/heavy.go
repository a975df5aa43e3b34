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
	maxRSAKeygens           = 32 // limit on requests that are generating RSA keys or waiting to do so
	maxRSAKeygensPerAccount = 8  // the same limit for a single account
)

// Generate generates key material. If the gate runs the handler again for the same request, Generate returns the same
// material. The material is wiped when the request ends.
func (r *Request) Generate(spec kms.KeySpec) (secret.Bytes, error) {
	if r.generatedMaterial != nil {
		return r.generatedMaterial, nil
	}
	leave, err := r.WaitForKeygenSlot(spec)
	if err != nil {
		return nil, err
	}
	defer leave()
	r.generatedMaterial, err = material.Generate(spec)
	return r.generatedMaterial, err
}

// WipeGenerated wipes the material that Generate made. Gate.Do does this by itself, so only the owner of a request from
// Gate.Background has to call it.
func (r *Request) WipeGenerated() { r.generatedMaterial.Wipe() }

// newRSAKeygenQueue returns the queue that limits concurrent RSA key generation, which occupies a core for seconds. The
// limits leave cores and request slots for other requests, and keep one account from starving the others.
func newRSAKeygenQueue() *fairqueue.Queue {
	return fairqueue.NewQueue(max(1, runtime.GOMAXPROCS(0)/2), maxRSAKeygens, maxRSAKeygensPerAccount)
}

// WaitForKeygenSlot waits for a turn to generate a key, if generating a key of this spec is slow (RSA). The caller must
// call leave afterwards.
func (r *Request) WaitForKeygenSlot(spec kms.KeySpec) (leave func(), err error) {
	if spec != kms.RSA2048 && spec != kms.RSA3072 && spec != kms.RSA4096 {
		return func() {}, nil
	}
	leave, ok := r.gate.rsaKeygenQueue.Wait(r.Ctx, r.Scope.Account)
	if !ok {
		return nil, kms.Errorf(kms.CodeThrottled,
			"Too many RSA keys are being generated on this node; try again later.").RetryIn(5 * time.Second)
	}
	if err := r.pin.Err(); err != nil { // The node was sealed during the wait.
		leave()
		return nil, err
	}
	return leave, nil
}

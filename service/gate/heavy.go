package gate

import (
	"runtime"
	"slices"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/material"
)

// queuedKeygens is about how many keys one core generates within longestWait. A caller with more is refused at once.
var queuedKeygens = map[kms.KeySpec]int{kms.RSA2048: 256, kms.RSA3072: 64, kms.RSA4096: 32}

// Generate generates key material. If the gate runs the handler again for the same request, Generate returns the same
// material. The material is wiped when the request ends.
func (r *Request) Generate(spec kms.KeySpec) (secret.Bytes, error) {
	if r.generatedMaterial != nil {
		return r.generatedMaterial, nil
	}
	err := r.AwaitKeygen(spec)
	if err != nil {
		return nil, err
	}
	defer r.EndTurn()
	r.generatedMaterial, err = material.Generate(spec)
	return r.generatedMaterial, err
}

// GeneratePair generates a data key pair, whose private key the caller must wipe. An RSA key takes seconds, in which
// a permission may be revoked. So GeneratePair calls Recheck, and keeps the pair for the handler's next run.
func (r *Request) GeneratePair(spec kms.KeySpec) (material.Pair, error) {
	if r.generatedMaterial == nil {
		if err := r.AwaitKeygen(spec); err != nil {
			return material.Pair{}, err
		}

		pair, err := material.GeneratePair(spec)
		r.EndTurn()
		r.generatedMaterial, r.generatedPublic = pair.Private, pair.Public
		_, r.waited = queuedKeygens[spec]
		if err == nil {
			err = r.Recheck()
		}
		if err != nil {
			return material.Pair{}, err
		}
	}

	return material.Pair{Private: slices.Clone(r.generatedMaterial), Public: r.generatedPublic}, nil
}

// WipeGenerated wipes the material that Generate made. Gate.Do does this by itself, so only the owner of a request from
// Gate.Background has to call it.
func (r *Request) WipeGenerated() { r.generatedMaterial.Wipe() }

func keygenCores() int { return max(1, runtime.GOMAXPROCS(0)/2) }

// AwaitKeygen waits for a turn to generate a key, if generating a key of this spec is slow (RSA); see enqueue.
func (r *Request) AwaitKeygen(spec kms.KeySpec) error {
	if _, slow := queuedKeygens[spec]; !slow {
		return nil
	}

	return r.enqueue(r.gate.keygenFor(spec), r.Scope.Account)
}

func (s *queues) keygenFor(spec kms.KeySpec) queue {
	q := s.keygen
	q.perCaller = queuedKeygens[spec] * keygenCores()
	return q
}

package gate

import (
	"cmp"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/keystore"
)

// maxProxyWait is the total time after which a request, such as a batch, gets no further call to a proxy.
const maxProxyWait = 3 * keystore.Timeout

// CallProxy runs a function that makes one call to the proxy of a key store. The request gives up its turn on a CPU
// core meanwhile. It keeps its pin on the catalog, but no call begins once the node is being sealed, so sealing waits
// for keystore.Timeout at most.
func (r *Request) CallProxy(s *kms.KeyStore, call func(*keystore.Client, keystore.Call) error) error {
	if r.handler.Change != nil && !r.confirmed {
		// No guard takes a call back. The gate meets this refusal by confirming the view and deciding again.
		return kms.Errorf(kms.CodeInvalidState, "This node has not caught up with the leader.")
	}
	if r.Ctx.Err() != nil {
		return r.errContextEnded()
	}
	if r.proxyWait >= maxProxyWait {
		return kms.Errorf(kms.CodeThrottled, "The request has waited %s for external key stores. Send fewer items "+
			"at a time.", maxProxyWait).WithCause(kms.ErrKeyStore).Because(kms.ReasonKeyStore)
	}

	hadTurn, began := r.turn.Turn != nil, time.Now()
	err := r.hold(r.gate.proxies, s.ID)
	if err == nil && !r.calledProxy { // Starting over later would repeat the calls, and might never end.
		err = r.Recheck()
	}
	if r.viewOutdated {
		return err
	}

	if err = cmp.Or(r.pin.Sealing(), err); err == nil {
		r.calledProxy = true
		err = call(r.gate.KeyStores, keystore.Call{Store: s, Principal: r.Principal.ARN, Operation: r.Op.Name,
			RequestID: cmp.Or(r.Call.RequestID, "-")})
	}

	r.EndTurn()
	r.proxyWait += time.Since(began)
	if hadTurn { // TakeTurn would start the batch over whenever the state has changed, so it might never end.
		return cmp.Or(r.awaitCore(), err)
	}
	return err
}

package console

import (
	"context"
	"net"
	"net/url"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
)

// callSystem runs f, which calls a system route of the node such as init or unseal. It applies the same concurrency
// limit as the system door, and passes f the caller's description.
func callSystem[A any](v *visit, f func(context.Context, sys.Caller) (*A, error)) (*A, error) {
	if err := v.admission.MoveTo(v.door.System.Limiter()); err != nil {
		return nil, err
	}
	// Unsealing can take long, because the node decrypts every record before it responds to the last key share.
	door.Extend(v.w, door.MaxResponseTime)
	defer door.Extend(v.w, 0)
	return f(door.Context(v.w, v.q), v.caller())
}

// caller describes the visitor to the node. The system door never treats a browser's request as local. The console can,
// because it knows that a form comes from its own page. A request is local if it arrives over loopback and the page's
// host is "localhost" or a loopback IP address. Other names that resolve to a loopback address do not count, because
// anybody could own such a name.
func (v *visit) caller() sys.Caller {
	q := v.q.Clone(v.q.Context())
	q.Header.Del("Origin")
	who := v.door.System.Caller(v.w, q)
	u, err := url.Parse(v.origin())
	who.Loopback = who.Loopback && err == nil && (u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback())
	return who
}

func showUnseal(v *visit) error {
	if !v.Health.Initialized {
		v.redirectURL = startPath
	}
	if v.isVerifyingShares() {
		v.redirectURL = provePath
	}
	v.Data["Seal"] = v.door.Node.SealStatus()
	v.prepareShareField()
	return nil
}

// prepareShareField provides what the template "share" shows: the nodes that receive a share, or why they are unknown.
func (v *visit) prepareShareField() {
	if relay, err := v.door.Node.UnsealRecipients(); err != nil {
		v.Data["RelayUnknown"] = kms.AsError(err).Message
	} else {
		v.Data["Relay"] = relay
	}
	v.showSystemEquivalent(wire.Unseal, "operator unseal --cluster", &wire.UnsealRequest{Share: "SHARE", Cluster: true})
}

func (v *visit) submitShare() (*sys.UnsealAnswer, error) {
	return callSystem(v, func(ctx context.Context, who sys.Caller) (*sys.UnsealAnswer, error) {
		return v.door.Node.Unseal(ctx, who, v.Field("share"), true, "")
	})
}

// isVerifyingShares reports whether this browser has initialized the cluster and still waits for holders to confirm
// their key shares. A normal unseal at this point would skip that check for the remaining shares.
func (v *visit) isVerifyingShares() bool {
	return v.Health.Initialized && v.Health.Sealed && startCookie.get(v) != ""
}

func unseal(v *visit) error {
	if v.isVerifyingShares() {
		return verifySavedShare(v)
	}
	a, err := v.submitShare()
	if err != nil {
		return v.redirectWithError(unsealPath, err)
	}

	next, said := unsealPath, "The share is valid and is being sent to every sealed node."
	if v.Health.Sealed && !a.Sealed {
		next = homePath
		said = "The threshold was reached. This node is unsealed and is forwarding the shares to the other nodes."
	}
	if len(a.NotRelayed) > 0 {
		m := a.NotRelayed[0]
		said += " But " + m.Name + " at " + m.PeerAddr + " gets none, because this node has not seen it unsealed " +
			"there. Run 'lockstep operator unseal --cluster' to see what to do."
	}
	v.redirect(next, flashMessage{Text: said})
	return nil
}

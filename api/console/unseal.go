package console

import (
	"context"
	"net"
	"net/url"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/api/wire"
)

// callSystem calls the node in the same way as the system door. That door never treats a browser's request as local.
// Here the request is known to come from the console's own page, so it counts as local if the page has a loopback
// address. A name that merely resolves to a loopback address is not enough, because anybody could own it.
func callSystem[A any](v *visit, f func(context.Context, sys.Caller) (*A, error)) (*A, error) {
	place := v.door.Door.Acquire(v.door.System.Limiter(), v.q)
	if place == nil {
		return nil, door.Busy()
	}
	defer place.Release()
	// The response to the last share is sent only after every record is decrypted.
	door.Extend(v.w, door.MaxResponseTime)
	defer door.Extend(v.w, 0)
	return f(door.Context(v.w, v.q), v.caller())
}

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
		v.next = startPath
	}
	if v.inFirstStart() {
		v.next = provePath
	}
	v.Data["Seal"] = v.door.Node.SealStatus()
	v.showUnsealEquivalent()
	return nil
}

func (v *visit) showUnsealEquivalent() {
	v.showSystemEquivalent(wire.Unseal, "operator unseal --cluster", &wire.UnsealRequest{Share: "SHARE", Cluster: true})
}

func (v *visit) submitShare() (*sys.UnsealAnswer, error) {
	return callSystem(v, func(ctx context.Context, who sys.Caller) (*sys.UnsealAnswer, error) {
		return v.door.Node.Unseal(ctx, who, v.Field("share"), true, "")
	})
}

// inFirstStart reports whether this browser is in the middle of a first start. A normal unseal would end the first
// start before all shares are proven.
func (v *visit) inFirstStart() bool {
	return v.Health.Initialized && v.Health.Sealed && startCookie.get(v) != ""
}

func unseal(v *visit) error {
	if v.inFirstStart() {
		return prove(v)
	}
	switch a, err := v.submitShare(); {
	case err != nil:
		return v.redirectWithError(unsealPath, err)
	case v.Health.Sealed && !a.Sealed:
		v.redirect(homePath, note{Text: "That was the last share: the cluster is unsealed."})
	default:
		v.redirect(unsealPath, note{Text: "The share is right, and goes to every sealed node."})
	}
	return nil
}

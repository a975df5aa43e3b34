package console

import (
	"context"
	"net"
	"net/url"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/api/wire"
)

// system calls the node as the system door does. That door takes no request of a browser for a local one. Here it is known to come
// from our own page, so it is local if that page is at a loopback address: a name that merely resolves to one may be anybody's.
func system[A any](v *visit, f func(context.Context, sys.Caller) (*A, error)) (*A, error) {
	place := v.door.Door.Acquire(v.door.System.Gate(), v.q)
	if place == nil {
		return nil, door.Busy()
	}
	defer place.Release()
	door.Extend(v.w, door.Longest) // the last share is answered once every record is decrypted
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
	if v.starting() {
		v.next = provePath
	}
	v.Data["Seal"] = v.door.Node.SealStatus()
	v.offerUnseal()
	return nil
}

func (v *visit) offerUnseal() {
	v.offerSystem(wire.Unseal, "operator unseal --cluster", &wire.UnsealRequest{Share: "SHARE", Cluster: true})
}

func (v *visit) giveShare() (*sys.UnsealAnswer, error) {
	return system(v, func(ctx context.Context, who sys.Caller) (*sys.UnsealAnswer, error) {
		return v.door.Node.Unseal(ctx, who, v.Field("share"), true, "")
	})
}

// starting reports whether this browser is in the middle of a first start, which unsealing would end before all shares are proven.
func (v *visit) starting() bool {
	return v.Health.Initialized && v.Health.Sealed && startCookie.get(v) != ""
}

func unseal(v *visit) error {
	if v.starting() {
		return prove(v)
	}
	switch a, err := v.giveShare(); {
	case err != nil:
		return v.leadBack(unsealPath, err)
	case v.Health.Sealed && !a.Sealed:
		v.lead(homePath, note{Text: "That was the last share: the cluster is unsealed."})
	default:
		v.lead(unsealPath, note{Text: "The share is right, and goes to every sealed node."})
	}
	return nil
}

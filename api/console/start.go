package console

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"strconv"
	"strings"

	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/internal/aead"
	"github.com/lockstep-kms/lockstep/kms"
)

// The first start shows each secret once, on a page of its own, although no node keeps them. They travel from page to page in a hidden
// field, each encrypted under its own key. A cookie has the key of the next one, and each key is the hash of the one before. So once
// a secret was shown, nothing that the browser still has opens it.

const (
	maxShares    = 32
	handoutLabel = "lockstep console handout"
)

// ceremony is how far a first start is.
type ceremony struct {
	Next        int           // the secret to show: the shares, then the secret access key
	Key         kms.Sensitive // that opens it
	Shares      []holder
	Threshold   int
	AccessKeyID string
}

type holder struct {
	Digest string // of the share
	Proven bool
}

func nextKey(key []byte) []byte {
	sum := sha256.Sum256(key)
	return sum[:]
}

func showStart(v *visit) error {
	if v.Health.Initialized && (v.Field("again") == "" || !v.Health.Sealed) && v.Problem == nil {
		v.next = homePath
		return nil
	}
	ticket := rand.Text()
	ticketCookie.set(v, ticket)
	v.Data["Ticket"] = ticket
	v.Data["Local"], v.Data["Most"] = v.caller().Loopback, maxShares
	v.offerSystem(wire.Init, "operator init --shares 5 --threshold 3", map[string]int{"shares": 5, "threshold": 3})
	return nil
}

func start(v *visit) error {
	if v.Field("handouts") != "" {
		return handOut(v)
	}
	if err := makeShares(v); err != nil {
		return v.leadBack(v.q.URL.RequestURI(), err)
	}
	return nil
}

func makeShares(v *visit) error {
	r := &sys.InitRequest{InitToken: kms.SensitiveString(v.Field("token")), Again: v.Field("again") != ""}
	r.Shares, _ = strconv.Atoi(v.Field("shares")) // the node refuses 0
	r.Threshold, _ = strconv.Atoi(v.Field("threshold"))
	if ticket := ticketCookie.get(v); ticket == "" || ticket != v.Field("ticket") {
		v.Problem = kms.Errorf(kms.CodeInvalidRequest, "Nothing was made: this form was sent before, or this browser does not keep cookies, without which it cannot show the shares.")
		return nil // a note would need a cookie
	}
	a, err := system(v, func(ctx context.Context, who sys.Caller) (*sys.InitAnswer, error) {
		return v.door.Node.Init(ctx, who, r)
	})
	if err != nil {
		return err
	}
	ticketCookie.set(v, "")
	c := ceremony{Key: make([]byte, aead.KeySize), Threshold: r.Threshold, AccessKeyID: a.AccessKeyID}
	rand.Read(c.Key)
	for _, share := range a.Shares {
		c.Shares = append(c.Shares, holder{Digest: digest(string(share))})
	}
	key, handouts := c.Key, make([][]byte, len(a.Shares)+1)
	for i, secret := range append(a.Shares, a.SecretAccessKey) {
		if handouts[i], err = aead.Seal(nil, key, handoutLabel, nil, nil, []byte(secret)); err != nil {
			return err
		}
		key = nextKey(key)
	}
	startCookie.set(v, pack(c))
	v.template, v.Data["Ceremony"], v.Data["Handouts"] = "handout", c, pack(handouts)
	return nil
}

// handOut shows the secret that the form asks for, if it is the next one; otherwise the page that calls for the next holder.
func handOut(v *visit) error {
	var c ceremony
	var handouts [][]byte
	lost := kms.Errorf(kms.CodeInvalidRequest, "This browser can no longer open the shares that were made.")
	if !unpack(startCookie.get(v), &c) || !unpack(v.Field("handouts"), &handouts) || c.Next < 0 {
		return v.leadBack(startPath+"?again=1", lost)
	}
	if c.Next >= len(handouts) {
		v.next = provePath
		return nil
	}
	if v.Field("show") == strconv.Itoa(c.Next) {
		secret, err := aead.Open(nil, c.Key, handoutLabel, nil, nil, handouts[c.Next])
		if err != nil {
			return v.leadBack(startPath+"?again=1", lost)
		}
		defer clear(secret)
		v.Data["Secret"], v.Data["Origin"] = string(secret), v.origin()
		c.Next, c.Key = c.Next+1, nextKey(c.Key)
		startCookie.set(v, pack(c))
	}
	v.template, v.Data["Ceremony"], v.Data["Handouts"] = "handout", c, v.Field("handouts")
	return nil
}

func showProof(v *visit) error {
	var c ceremony
	if !unpack(startCookie.get(v), &c) || !v.Health.Sealed {
		if startCookie.get(v) != "" { // a link from elsewhere comes without it, and must not remove it
			startCookie.set(v, "")
		}
		v.next = homePath
	}
	v.Data["Ceremony"] = c
	v.offerUnseal()
	return nil
}

// prove takes a share back from its holder. Only the last ones go to the cluster, so it is unsealed when all are proven, and until
// then it can be started again if one was lost.
func prove(v *visit) error {
	var c ceremony
	unpack(startCookie.get(v), &c) // without it no share is known
	given, missing, i := digest(strings.ToLower(v.Field("share"))), 0, -1
	for n, h := range c.Shares {
		if subtle.ConstantTimeCompare([]byte(h.Digest), []byte(given)) == 1 {
			i = n
		}
		if !h.Proven {
			missing++
		}
	}
	switch {
	case i < 0:
		return v.leadBack(provePath, kms.Errorf(kms.CodeInvalidShare, "This is none of the shares that were just made. Look for a missing or mistyped character."))
	case c.Shares[i].Proven:
		return v.leadBack(provePath, kms.Errorf(kms.CodeShareDuplicate, "Share %d is proven already. Ask the next holder.", i+1))
	case missing <= c.Threshold:
		a, err := v.giveShare()
		if err != nil && kms.CodeOf(err) != kms.CodeShareDuplicate {
			return v.leadBack(provePath, err)
		}
		if missing == 1 && (a == nil || a.Sealed && !a.Opening) {
			startCookie.set(v, "")
			return v.leadBack(unsealPath, kms.Errorf(kms.CodeSealed, "Every share is proven, but the cluster is still sealed: it forgets shares after 15 minutes, and at a restart. Keep the holders here, and give them again."))
		}
	}
	if missing == 1 {
		startCookie.set(v, "")
		v.lead(homePath, note{Text: "Every holder has their share."})
		return nil
	}
	c.Shares[i].Proven = true
	startCookie.set(v, pack(c))
	v.lead(provePath, note{Text: fmt.Sprintf("Share %d is proven.", i+1)})
	return nil
}

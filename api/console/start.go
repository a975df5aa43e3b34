package console

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"strconv"

	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/internal/aead"
	"github.com/lockstep-kms/lockstep/internal/sharetext"
	"github.com/lockstep-kms/lockstep/kms"
)

// When a cluster is initialized from the console, each key share and the secret access key is shown once, on its own
// page. No node stores these secrets. Instead, they are passed from page to page in a hidden form field, each encrypted
// with its own key. A cookie holds only the key of the next secret, and each key is the hash of the previous key. A
// hash cannot be reversed, so nothing left in the browser can decrypt a secret that has already been shown.

const (
	maxShares    = 32
	handoutLabel = "lockstep console handout"
)

// initProgress tracks the initialization of a cluster from the console: which secrets have been shown, and which key
// shares their holders have entered again. It is stored in startCookie.
type initProgress struct {
	Next        int           // index of the next secret to show: the shares, then the secret access key
	Key         kms.Sensitive // key that decrypts the next secret
	Shares      []shareStatus
	Threshold   int
	AccessKeyID string
}

type shareStatus struct {
	Digest string // digest of the share
	// Proven is true once the holder has entered the share again, which shows that it was saved correctly.
	Proven bool
}

func nextKey(key []byte) []byte {
	sum := sha256.Sum256(key)
	return sum[:]
}

func showStart(v *visit) error {
	if v.Health.Initialized && (v.Field("again") == "" || !v.Health.Sealed) && v.Problem == nil {
		v.redirectURL = homePath
		return nil
	}
	if !v.Health.Initialized && !status.InEmptyCluster(&v.Health) {
		v.Data["Unjoined"] = true
		return nil
	}
	ticket := rand.Text()
	ticketCookie.set(v, ticket)
	v.Data["Ticket"] = ticket
	v.Data["Local"], v.Data["Most"] = v.caller().Loopback, maxShares
	v.showSystemEquivalent(wire.Init, "operator init --shares 5 --threshold 3",
		map[string]int{"shares": 5, "threshold": 3})
	return nil
}

func handleInitForm(v *visit) error {
	if v.Field("handouts") != "" {
		return showNextSecret(v)
	}
	if err := makeShares(v); err != nil {
		return v.redirectWithError(v.q.URL.RequestURI(), err)
	}
	return nil
}

func makeShares(v *visit) error {
	r := &sys.InitRequest{InitToken: kms.SensitiveString(v.Field("token")), Again: v.Field("again") != ""}
	r.Shares, _ = strconv.Atoi(v.Field("shares")) // A parse error gives 0, which the node rejects.
	r.Threshold, _ = strconv.Atoi(v.Field("threshold"))
	if ticket := ticketCookie.get(v); ticket == "" || ticket != v.Field("ticket") {
		v.Problem = kms.Errorf(kms.CodeInvalidRequest, "No shares were created. Either this form was already "+
			"submitted, or this browser blocks the cookies that are required to show the shares.")
		return nil // Do not redirect, because the message would travel in a cookie, and cookies may be off.
	}
	a, err := callSystem(v, func(ctx context.Context, who sys.Caller) (*sys.InitAnswer, error) {
		return v.door.Node.Init(ctx, who, r)
	})
	if err != nil {
		return err
	}
	ticketCookie.set(v, "")
	c := initProgress{Key: make([]byte, aead.KeySize), Threshold: r.Threshold, AccessKeyID: a.AccessKeyID}
	rand.Read(c.Key)
	for _, share := range a.Shares {
		c.Shares = append(c.Shares, shareStatus{Digest: digest(string(share))})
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

// showNextSecret shows the next key share, or the secret access key, if the form asks for exactly that secret.
// Otherwise it shows the page that asks the next share holder to come to the screen.
func showNextSecret(v *visit) error {
	var c initProgress
	var handouts [][]byte
	lost := kms.Errorf(kms.CodeInvalidRequest, "This browser can no longer decrypt the generated shares.")
	if !unpack(startCookie.get(v), &c) || !unpack(v.Field("handouts"), &handouts) || c.Next < 0 {
		return v.redirectWithError(startPath+"?again=1", lost)
	}
	if c.Next >= len(handouts) {
		v.redirectURL = provePath
		return nil
	}
	if v.Field("show") == strconv.Itoa(c.Next) {
		secret, err := aead.Open(nil, c.Key, handoutLabel, nil, nil, handouts[c.Next])
		if err != nil {
			return v.redirectWithError(startPath+"?again=1", lost)
		}
		defer clear(secret)
		v.Data["Secret"], v.Data["Origin"] = string(secret), v.origin()
		c.Next, c.Key = c.Next+1, nextKey(c.Key)
		startCookie.set(v, pack(c))
	}
	v.template, v.Data["Ceremony"], v.Data["Handouts"] = "handout", c, v.Field("handouts")
	return nil
}

func showVerifyShares(v *visit) error {
	var c initProgress
	if !unpack(startCookie.get(v), &c) || !v.Health.Sealed {
		if startCookie.get(v) != "" { // A link from another site arrives without the cookie and must not delete it.
			startCookie.set(v, "")
		}
		v.redirectURL = homePath
	}
	v.Data["Ceremony"] = c
	v.prepareShareField()
	return nil
}

// verifySavedShare checks a key share that its holder enters again to show that it was saved correctly. Every share is
// compared with its digest. The last shares, as many as the threshold, are also submitted to unseal the cluster. The
// cluster therefore stays sealed until every share has been checked. Until then, it can be initialized again if a share
// was lost.
func verifySavedShare(v *visit) error {
	var c initProgress
	unpack(startCookie.get(v), &c) // Without the cookie, no share matches.
	share := sharetext.Compact(v.Field("share"))
	given, missing, i := digest(share), 0, -1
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
		return v.redirectWithError(provePath, kms.Errorf(kms.CodeInvalidShare,
			"This is not one of the shares that were just created: %s.",
			cmp.Or(sharetext.Flaw(share), "check for a mistyped character")))
	case c.Shares[i].Proven:
		return v.redirectWithError(provePath,
			kms.Errorf(kms.CodeShareDuplicate, "Share %d is already proven. Ask the next holder.", i+1))
	case missing <= c.Threshold:
		a, err := v.submitShare()
		if err != nil && kms.CodeOf(err) != kms.CodeShareDuplicate {
			return v.redirectWithError(provePath, err)
		}
		if missing == 1 && (a == nil || a.Sealed && !a.Opening) {
			startCookie.set(v, "")
			return v.redirectWithError(unsealPath, kms.Errorf(kms.CodeSealed, "All shares were verified, but the "+
				"cluster is still sealed because some submissions expired. Submissions expire after 15 minutes or a "+
				"restart. Ask the holders to submit their shares again."))
		}
	}
	if missing == 1 {
		startCookie.set(v, "")
		v.redirect(homePath, flashMessage{Text: "Every holder has their share."})
		return nil
	}
	c.Shares[i].Proven = true
	startCookie.set(v, pack(c))
	v.redirect(provePath, flashMessage{Text: fmt.Sprintf("Share %d is proven.", i+1)})
	return nil
}

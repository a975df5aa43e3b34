package console

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

// cookie is something that the browser keeps for the console, out of the reach of scripts and of other hosts.
type cookie struct {
	name  string
	lasts time.Duration
	site  http.SameSite
}

var (
	sessionCookie = cookie{"__Host-lockstep-session", time.Hour, http.SameSiteStrictMode}
	loginCookie   = cookie{"__Host-lockstep-login", 10 * time.Minute, http.SameSiteLaxMode} // has to come back from the identity provider
	startCookie   = cookie{"__Host-lockstep-start", 4 * time.Hour, http.SameSiteStrictMode}
	ticketCookie  = cookie{"__Host-lockstep-ticket", 4 * time.Hour, http.SameSiteStrictMode} // good for making shares once
	noteCookie    = cookie{"__Host-lockstep-note", time.Minute, http.SameSiteStrictMode}
)

// maxCookie is the longest value that browsers keep beside such a name.
const maxCookie = 4000

// set with "" removes the cookie.
func (c cookie) set(v *visit, value string) {
	age := int(c.lasts.Seconds())
	if value == "" {
		age = -1
	}
	http.SetCookie(v.w, &http.Cookie{Name: c.name, Value: value, Path: "/", MaxAge: age, Secure: true, HttpOnly: true, SameSite: c.site})
}

func (c cookie) get(v *visit) string {
	if sent, err := v.q.Cookie(c.name); err == nil && len(sent.Value) <= maxCookie {
		return sent.Value
	}
	return ""
}

// pack makes a structure fit for a cookie or a hidden field, and unpack reads it.
func pack(value any) string {
	raw, _ := json.Marshal(value) // texts, bytes and numbers
	return base64.RawURLEncoding.EncodeToString(raw)
}

func unpack(text string, into any) bool {
	raw, err := base64.RawURLEncoding.DecodeString(text)
	return err == nil && json.Unmarshal(raw, into) == nil
}

// note is a sentence for the next page. It is not in the address, where anybody could write one.
type note struct {
	Text string
	Bad  bool
	Same []same // of the change that was made
}

func (v *visit) lead(next string, n note) {
	n.Text = fmt.Sprintf("%.450s", n.Text)
	if len(pack(n)) > maxCookie { // a long policy, which the editor offers anyway
		n.Same = nil
	}
	noteCookie.set(v, pack(n))
	v.next = next
}

// leadBack answers a form that had a secret and failed. A page that answered it directly would keep the form in the browser's history.
func (v *visit) leadBack(next string, err error) error {
	v.door.Door.Failed(v.w, v.q, err)
	v.lead(next, note{Text: kms.AsError(err).Message, Bad: true})
	return nil
}

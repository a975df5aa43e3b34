package console

import (
	"net/url"
	"regexp"
	"testing"

	"github.com/lockstep-kms/lockstep/service/keystore/keystoretest"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestKeyStorePages(t *testing.T) {
	s := newSite(t).signIn()
	post := func(page, form, want string) string {
		t.Helper()
		w := s.send(page, form)
		if next := w.Header().Get("Location"); next != "" {
			w = s.send(next, "")
		}
		if !has(w, want) || has(w, servicetest.XKSSecret[:30]) {
			t.Fatalf("the page lacks %q, or shows the secret: %s", want, w.Body)
		}
		return w.Body.String()
	}
	create := "do=create&called=hsm&endpoint=https://xks.example&path=/kms/xks/v1&access=" + servicetest.XKSAccessKey +
		"&content=" + url.QueryEscape(servicetest.XKSSecret)
	store := "store=" + regexp.MustCompile(`cks-\w+`).FindString(post(storesPath, create, "--xks-secret-file"))
	post(storesPath, create, "already has this name")
	s.cluster.Proxy.SetFault(keystoretest.Fail(401, "AuthenticationFailedException"))
	post(storesPath, store+"&do=connect", "could not be connected")
	s.cluster.Proxy.SetFault(nil)
	post(storesPath, store+"&do=disconnect", "is disconnected")
	post(storesPath, store+"&do=connect", "is connected")
	post(storesPath, store+"&do=update&called=renamed", "<h2>renamed")
	post("/ui/keys/new", store+"&do=create&external=in-the-hsm", "in-the-hsm")
	post(storesPath, store+"&do=delete", "still has keys")
}

package dial

import (
	"fmt"
	"net"
	"net/url"
	"strings"
)

// CheckPrivate returns an error if requests to a node's URL would cross the network without TLS.
func CheckPrivate(u *url.URL) error {
	host := strings.ToLower(u.Hostname())
	if u.Scheme != "http" || host == "localhost" || host == "host.docker.internal" || net.ParseIP(host).IsLoopback() {
		return nil
	}
	return fmt.Errorf("http://%s would send credentials over the network in clear text: use https://", u.Host)
}

// WithoutUser removes the user name and the password from an address, even if that is no valid URL.
func WithoutUser(addr string) string {
	at := strings.LastIndexByte(addr, '@')
	if scheme, _, ok := strings.Cut(addr[:at+1], "://"); ok {
		return scheme + "://" + addr[at+1:]
	}
	return addr[at+1:]
}

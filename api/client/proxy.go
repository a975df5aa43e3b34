package client

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"
)

// proxyNote names the proxy that requests to the node pass through. It returns "" if there is none.
func (n *node) proxyNote() string {
	u, err := url.Parse(n.baseURL)
	if err != nil || n.proxy == nil {
		return ""
	}

	via, err := n.proxy(&http.Request{URL: u})
	if err != nil || via == nil {
		return ""
	}

	name := via.Host + " "
	if strings.Contains(via.Path+via.RawQuery+via.Fragment, "@") { // The host may be part of an unescaped password.
		name = ""
	}
	return " (through the proxy " + name + "in " + strings.ToUpper(u.Scheme) + "_PROXY; to connect directly, add the " +
		"node's host to NO_PROXY)"
}

// nameProxy adds the proxy to an error of net/http, which reports a proxy's refusal as a bare "Forbidden".
func (n *node) nameProxy(err error) error {
	e, ok := err.(*url.Error)
	if !ok {
		return err
	}
	if note := n.proxyNote(); note != "" && !errors.Is(err, context.Canceled) {
		return &url.Error{Op: e.Op, URL: e.URL, Err: proxiedError{e, note}}
	}
	return err
}

// proxiedError is the cause in a url.Error, with a note. The embedded error keeps Timeout, Temporary and Unwrap.
type proxiedError struct {
	*urlError
	note string
}

type urlError = url.Error // An embedded field called Error would collide with the method.

// Error implements error.
func (e proxiedError) Error() string { return e.Err.Error() + e.note }

// Package awsenv reads how to reach AWS's services, and others with the same API, from the variables that AWS's own tools use.
//
// It promises that credentials come from the variables, a web identity token file or a profile. It never asks the
// machine's or the container's metadata address.
package awsenv

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"net/url"

	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"

	"github.com/lockstep-kms/lockstep/internal/text"
)

// Env returns the value of a variable, "" when it is not set.
type Env func(name string) string

// Region returns the region, by default us-east-1.
func (env Env) Region() string {
	return cmp.Or(env("AWS_REGION"), env("AWS_DEFAULT_REGION"), "us-east-1")
}

// Endpoint returns the URL of a service, which AWS's tools call "S3" or "KMS"; "" when it is AWS's own.
func (env Env) Endpoint(service string) string {
	return cmp.Or(env("AWS_ENDPOINT_URL_"+service), env("AWS_ENDPOINT_URL"))
}

// checkEndpoint refuses the URL of a service that gets or gives secrets, unless it has TLS or is on this machine.
func checkEndpoint(service, endpoint string) error {
	u, err := url.Parse(endpoint)
	if err != nil || u.Host == "" || u.User != nil || u.Scheme != "https" && u.Scheme != "http" {
		return fmt.Errorf("AWS_ENDPOINT_URL_%s is no URL such as https://kms.example.com:8200", service)
	}
	if u.Scheme == "http" && u.Hostname() != "localhost" && !net.ParseIP(u.Hostname()).IsLoopback() {
		return fmt.Errorf("AWS_ENDPOINT_URL_%s: keys do not travel over plain HTTP; use https", service)
	}
	return nil
}

// noRedirect keeps a client from following a redirect, which would take a key or a token to somebody else.
func noRedirect(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }

// Client returns a client that trusts the CAs of AWS_CA_BUNDLE, or the machine's.
func (env Env) Client() (*awshttp.BuildableClient, error) {
	client, file := awshttp.NewBuildableClient(), env("AWS_CA_BUNDLE")
	if file == "" {
		return client, nil
	}
	pem, err := text.ReadPEM(file)
	pool := x509.NewCertPool()
	if err == nil && !pool.AppendCertsFromPEM(pem) {
		err = fmt.Errorf("%s has no certificates", file)
	}
	if err != nil {
		return nil, fmt.Errorf("AWS_CA_BUNDLE: %w", err)
	}
	return client.WithTransportOptions(func(t *http.Transport) {
		if t.TLSClientConfig == nil {
			t.TLSClientConfig = &tls.Config{MinVersion: tls.VersionTLS12}
		}
		t.TLSClientConfig.RootCAs = pool
	}), nil
}

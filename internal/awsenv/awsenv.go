// Package awsenv configures access to AWS services, and to services with the same API, from the environment variables
// that AWS's own tools use.
//
// Credentials come from the variables, a web identity token file or a profile. The package never contacts the instance
// or container metadata service.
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

	"github.com/lockstep-kms/lockstep/internal/egress"
	"github.com/lockstep-kms/lockstep/internal/text"
)

// Env returns the value of an environment variable, or "" if it is not set.
type Env func(name string) string

// Region returns the configured region, or us-east-1 by default.
func (env Env) Region() string {
	return cmp.Or(env("AWS_REGION"), env("AWS_DEFAULT_REGION"), "us-east-1")
}

// Endpoint returns the custom URL of a service such as "S3" or "KMS". It returns "" if AWS's own endpoint is to be
// used.
func (env Env) Endpoint(service string) string {
	return cmp.Or(env("AWS_ENDPOINT_URL_"+service), env("AWS_ENDPOINT_URL"))
}

// checkEndpoint validates the URL of a service that handles secrets. The URL must use TLS or point to this machine.
func checkEndpoint(service, endpoint string) error {
	u, err := url.Parse(endpoint)
	if err != nil || u.Host == "" || u.User != nil || u.Scheme != "https" && u.Scheme != "http" {
		return fmt.Errorf("AWS_ENDPOINT_URL_%s must be a URL such as https://kms.example.com:8200", service)
	}
	if u.Scheme == "http" && u.Hostname() != "localhost" && !net.ParseIP(u.Hostname()).IsLoopback() {
		return fmt.Errorf("AWS_ENDPOINT_URL_%s: keys must not be sent over plain HTTP; use https", service)
	}
	return nil
}

// noRedirect keeps a client from following redirects, which could send a key or a token to another host.
func noRedirect(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }

// Client returns an HTTP client that trusts the CAs in AWS_CA_BUNDLE, or the system's CAs if that is not set.
func (env Env) Client() (*awshttp.BuildableClient, error) {
	client := awshttp.NewBuildableClient().WithTransportOptions(func(t *http.Transport) {
		t.Proxy = egress.FromEnvironment
	})
	file := env("AWS_CA_BUNDLE")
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

// Package awsenv reads how to reach AWS's services, and others with the same API, from the variables that AWS's own tools use.
//
// It promises that credentials come from the environment alone: it asks no file, no machine's role and no metadata address.
package awsenv

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io/fs"
	"net/http"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"

	"github.com/lockstep-kms/lockstep/text"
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

// Retrieve implements aws.CredentialsProvider. Without credentials the error is fs.ErrPermission.
func (env Env) Retrieve(context.Context) (aws.Credentials, error) {
	c := aws.Credentials{AccessKeyID: env("AWS_ACCESS_KEY_ID"), SecretAccessKey: env("AWS_SECRET_ACCESS_KEY"), SessionToken: env("AWS_SESSION_TOKEN")}
	if !c.HasKeys() {
		return c, fmt.Errorf("%w: AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY are not set", fs.ErrPermission)
	}
	return c, nil
}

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

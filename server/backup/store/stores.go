package store

import (
	"context"
	"crypto/fips140"
	"crypto/md5"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"net/http"
	"strconv"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/lockstep-kms/lockstep/internal/awsenv"
)

// This file has what stores of different makers need differently.

const pathStyleVariable = "AWS_S3_FORCE_PATH_STYLE"

// pathStyle reports whether the bucket's name goes into the path and not the host name. That is the default for an
// endpoint other than AWS's, because a store on one's own machines seldom has wildcard DNS.
func pathStyle(env awsenv.Env) (bool, error) {
	if env(pathStyleVariable) == "" {
		return env.Endpoint("S3") != "", nil
	}
	force, err := strconv.ParseBool(env(pathStyleVariable))
	if err != nil {
		return false, fmt.Errorf("%s is true or false", pathStyleVariable)
	}
	return force, nil
}

// remedies are added to the errors of stores, by their codes.
var remedies = map[string]string{
	"PathStyleDomainForbidden":   "set " + pathStyleVariable + "=false", // Tencent COS
	"SecondLevelDomainForbidden": "set " + pathStyleVariable + "=false", // Alibaba OSS
	"ExpiredToken":               "use AWS_WEB_IDENTITY_TOKEN_FILE or a credential_process, which are renewed",
}

// signer leaves Accept-Encoding out of the signature, as the AWS CLI does. Google's front end and some proxies rewrite
// that header before the store checks the signature.
type signer struct{ s3.HTTPSignerV4 }

// SignHTTP implements s3.HTTPSignerV4.
func (s signer) SignHTTP(ctx context.Context, c aws.Credentials, q *http.Request, hash, service, region string,
	at time.Time, options ...func(*v4.SignerOptions),
) error {
	if accepted, ok := q.Header["Accept-Encoding"]; ok {
		delete(q.Header, "Accept-Encoding")
		defer func() { q.Header["Accept-Encoding"] = accepted }()
	}
	return s.HTTPSignerV4.SignHTTP(ctx, c, q, hash, service, region, at, options...)
}

// checksums returns the one checksum that goes with a request's body, which a bucket with Object Lock insists on.
// Every store knows Content-MD5, so that is the default; it only guards the transfer. The CRC is computed here,
// because over TLS the SDK would send it in a trailer of a chunked body, which many stores cannot read.
func (b *Bucket) checksums(body []byte) (contentMD5, crc *string) {
	switch {
	case b.crc:
		sum := binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE(body))
		return nil, aws.String(base64.StdEncoding.EncodeToString(sum))
	case fips140.Enabled():
		return nil, nil
	}
	sum := md5.Sum(body)
	return aws.String(base64.StdEncoding.EncodeToString(sum[:])), nil
}

// unsupported reports whether a store has refused a request as one that it does not understand.
func unsupported(err error) bool {
	answer, ok := errors.AsType[*awshttp.ResponseError](err)
	if !ok {
		return false
	}
	status := answer.HTTPStatusCode()
	return status == http.StatusBadRequest || status == http.StatusMethodNotAllowed ||
		status == http.StatusNotImplemented
}

// ifAbsent makes the request that creates an object with If-None-Match: *, so that the store replaces nothing and a
// bucket policy can insist on that. A store without conditional writes is asked again without the header.
func ifAbsent(create func(ifNoneMatch *string) error) error {
	err := create(aws.String("*"))
	if unsupported(err) {
		return create(nil)
	}
	return err
}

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
	"github.com/lockstep-kms/lockstep/internal/text"
)

// This file handles the differences between the S3 services of different vendors.

const pathStyleVariable = "AWS_S3_FORCE_PATH_STYLE"

// pathStyle reports whether the bucket's name goes into the URL path instead of the host name. That is the default for
// a custom endpoint, because a self-hosted service rarely has wildcard DNS.
func pathStyle(env awsenv.Env) (bool, error) {
	if env(pathStyleVariable) == "" {
		return env.Endpoint("S3") != "", nil
	}
	force, err := strconv.ParseBool(env(pathStyleVariable))
	if err != nil {
		return false, fmt.Errorf("%s must be true or false", pathStyleVariable)
	}
	return force, nil
}

// remedies maps the error codes of S3 services to advice that is added to the error.
var remedies = map[string]string{
	"PathStyleDomainForbidden":   "set " + pathStyleVariable + "=false", // Tencent COS
	"SecondLevelDomainForbidden": "set " + pathStyleVariable + "=false", // Alibaba OSS
	"InvalidObjectState":         "restore the file from its storage class first",
	"ExpiredToken": "use AWS_WEB_IDENTITY_TOKEN_FILE or a credential_process, so that the credentials " +
		"are renewed automatically",
}

// ErrArchived means that a file is in a storage class from which it must be restored before it can be read.
var ErrArchived = errors.New("the file is in an archive storage class")

var errLocked = errors.New("the file is locked")

// denials gives the meaning of the error codes that have the status 403 although no permission is missing.
var denials = map[string]error{
	"InvalidObjectState":    ErrArchived,
	"RetentionPolicyNotMet": errLocked, // Google Cloud Storage
	"ObjectUnderActiveHold": errLocked, // Google Cloud Storage
}

// ErrRegion means that the bucket is not in the configured region.
var ErrRegion = errors.New("the bucket is in another region")

var regionPattern = text.Pattern(`^[\w-]{1,64}$`)

// regionRemedy returns advice if a response says that the bucket is not in the region used.
func regionRemedy(answer *awshttp.ResponseError, used string) string {
	moved := answer.HTTPStatusCode() == http.StatusMovedPermanently
	if !moved && answer.HTTPStatusCode() != http.StatusBadRequest {
		return ""
	}
	switch region := answer.Response.Header.Get("X-Amz-Bucket-Region"); {
	case region != used && regionPattern().MatchString(region):
		return fmt.Sprintf("the bucket is in %s, not %s: set AWS_REGION=%[1]s", region, used)
	case moved && region != used:
		return "the bucket may not be in " + used + ": set AWS_REGION to its region"
	}
	return ""
}

// signer leaves Accept-Encoding out of the signature, as the AWS CLI does. Google's front end and some proxies rewrite
// that header before the service checks the signature.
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

// checksums returns the checksum to send with a request's body, because a bucket with Object Lock requires one. At most
// one result is set. The default is Content-MD5, which every service supports. It only detects transfer errors.
//
// The CRC is computed here and not by the SDK. Over TLS, the SDK would send it in the trailer of a chunked body, which
// many services cannot read.
func (b *Bucket) checksums(body []byte) (contentMD5, crc *string) {
	switch {
	case b.useCRC32:
		sum := binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE(body))
		return nil, aws.String(base64.StdEncoding.EncodeToString(sum))
	case fips140.Enabled():
		return nil, nil
	}
	sum := md5.Sum(body)
	return aws.String(base64.StdEncoding.EncodeToString(sum[:])), nil
}

// isUnsupported reports whether the service rejected a request because it does not understand it.
func isUnsupported(err error) bool {
	answer, ok := errors.AsType[*awshttp.ResponseError](err)
	if !ok {
		return false
	}
	status := answer.HTTPStatusCode()
	return status == http.StatusBadRequest || status == http.StatusMethodNotAllowed ||
		status == http.StatusNotImplemented
}

// createIfAbsent calls create with If-None-Match: *, so that no object is replaced and a bucket policy can require the
// header. If the service does not support conditional writes, it retries without the header.
func createIfAbsent(create func(ifNoneMatch *string) error) error {
	err := create(aws.String("*"))
	if isUnsupported(err) {
		return create(nil)
	}
	return err
}

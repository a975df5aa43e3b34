package store

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"

	"github.com/lockstep-kms/lockstep/internal/awsenv"
)

// Scheme begins the URL of a bucket: s3://BUCKET/PREFIX.
const Scheme = "s3://"

const (
	partSize        = 8 << 20         // bytes per request; a file can have at most 10,000 parts
	requestTimeout  = 5 * time.Minute // limit for one request, including its retries
	randomReadSize  = 64 << 10        // bytes fetched for a read that does not continue the previous read
	maxReadAttempts = 3               // attempts to fetch a range whose response is truncated
)

// Bucket is a Store in an S3-compatible service.
type Bucket struct {
	client   *s3.Client
	bucket   string
	prefix   string // "" or ending with a slash
	timeout  time.Duration
	useCRC32 bool // uploads carry CRC32 checksums

	generations generations
}

// NewBucket returns the Store for an s3:// URL. The endpoint and the credentials come from env.
func NewBucket(at string, env awsenv.Env) (*Bucket, error) {
	u, err := url.Parse(at)
	if err != nil || u.Scheme+"://" != Scheme || u.Host == "" || u.Port() != "" || u.User != nil || u.RawQuery != "" || u.Fragment != "" {
		return nil, errors.New("a bucket must have the form s3://BUCKET or s3://BUCKET/PREFIX; set the endpoint in " +
			"AWS_ENDPOINT_URL_S3, and the credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	}
	b := &Bucket{bucket: u.Host, prefix: strings.Trim(u.Path, "/"), timeout: requestTimeout}
	if b.prefix != "" {
		b.prefix += "/"
	}
	client, err := env.Client()
	if err != nil {
		return nil, err
	}
	o := s3.Options{
		Region: env.Region(), Credentials: env.Credentials(), HTTPClient: client,
		// Other vendors' services reject the checksums that AWS's SDK adds by default. Put reads the stored file back
		// anyway.
		RequestChecksumCalculation: aws.RequestChecksumCalculationWhenRequired, ResponseChecksumValidation: aws.ResponseChecksumValidationWhenRequired,
	}
	b.useCRC32 = strings.EqualFold(env("AWS_REQUEST_CHECKSUM_CALCULATION"), "when_supported")
	if endpoint := env.Endpoint("S3"); endpoint != "" {
		o.BaseEndpoint = &endpoint
	}
	if o.UsePathStyle, err = pathStyle(env); err != nil {
		return nil, err
	}
	o.APIOptions = append(o.APIOptions, b.generations.install)
	b.client = s3.New(o, func(o *s3.Options) { o.HTTPSignerV4 = signer{o.HTTPSignerV4} })
	return b, nil
}

func (b *Bucket) key(name string) *string { return aws.String(b.prefix + name) }

// bucketError is an error reported by the S3 service.
type bucketError struct {
	url, message string
	kind         error
}

func (r *bucketError) Error() string { return r.url + ": " + r.message }
func (r *bucketError) Unwrap() error { return r.kind }

// wrapError converts err to a bucketError that quotes the service's message and wraps the matching error of package fs.
func (b *Bucket) wrapError(name string, err error) error {
	if err == nil {
		return nil
	}
	r := &bucketError{url: Scheme + b.bucket + "/" + b.prefix + name, message: err.Error(), kind: err}
	var said smithy.APIError
	if errors.As(err, &said) {
		r.message = strings.TrimSuffix(said.ErrorCode()+": "+said.ErrorMessage(), ": ")
		if remedy := remedies[said.ErrorCode()]; remedy != "" {
			r.message += " (" + remedy + ")"
		}
	}
	var answer *awshttp.ResponseError
	if errors.As(err, &answer) {
		switch answer.HTTPStatusCode() {
		case http.StatusNotFound:
			r.kind = fs.ErrNotExist
		case http.StatusForbidden, http.StatusUnauthorized:
			r.kind = fs.ErrPermission
		case http.StatusPreconditionFailed:
			r.kind = fs.ErrExist
		}
		if remedy := regionRemedy(answer, b.client.Options().Region); remedy != "" {
			r.message += " (" + remedy + ")"
			r.kind = errors.Join(r.kind, ErrRegion)
		}
	}
	if said != nil && denials[said.ErrorCode()] != nil {
		r.kind = denials[said.ErrorCode()]
	}
	return r
}

// call makes one request, limited by the bucket's timeout.
func call[In, Out any](ctx context.Context, b *Bucket, name string, f func(context.Context, *In, ...func(*s3.Options)) (*Out, error), in *In) (*Out, error) {
	ctx, cancel := context.WithTimeout(ctx, b.timeout)
	defer cancel()
	out, err := f(ctx, in)
	return out, b.wrapError(name, err)
}

// Put implements Store. A multipart file becomes visible once its last part is uploaded.
func (b *Bucket) Put(ctx context.Context, name string, write func(io.Writer) error, check func(io.ReaderAt, int64) error) error {
	switch _, err := b.size(ctx, name); {
	case err == nil:
		return &bucketError{url: Scheme + b.bucket + "/" + b.prefix + name, message: "it exists", kind: fs.ErrExist}
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	u := &upload{Bucket: b, ctx: ctx, name: name, sum: sha256.New()}
	err := write(u)
	if err == nil {
		if err = u.finish(); err != nil && !errors.Is(err, context.DeadlineExceeded) && u.isStored() {
			err = nil
		}
	}
	if err != nil {
		return errors.Join(err, u.abort())
	}
	c, err := b.Open(ctx, name)
	if err == nil {
		err = errors.Join(check(c, c.Size()), c.Close())
	}
	if err != nil {
		err = errors.Join(err, b.Remove(context.WithoutCancel(ctx), name))
	}
	return err
}

// upload is a file that is being written.
type upload struct {
	*Bucket
	ctx   context.Context
	name  string
	id    *string // multipart upload id; nil until there is more than one part
	parts []types.CompletedPart
	buf   []byte
	sum   hash.Hash // of all that was written
}

func (u *upload) Write(p []byte) (n int, err error) {
	u.sum.Write(p)

	for len(p) > 0 {
		if len(u.buf) == partSize {
			if err := u.send(); err != nil {
				return n, err
			}
		}
		if u.buf == nil {
			u.buf = make([]byte, 0, partSize)
		}
		some := min(len(p), partSize-len(u.buf))
		u.buf, p, n = append(u.buf, p[:some]...), p[some:], n+some
	}
	return n, nil
}

// send uploads the buffered part.
func (u *upload) send() error {
	if u.id == nil {
		in := &s3.CreateMultipartUploadInput{Bucket: &u.bucket, Key: u.key(u.name)}
		if u.useCRC32 { // The service rejects a part with a checksum that the upload did not announce.
			in.ChecksumAlgorithm = types.ChecksumAlgorithmCrc32
		}
		begun, err := call(u.ctx, u.Bucket, u.name, u.client.CreateMultipartUpload, in)
		if err != nil {
			return err
		}
		u.id = begun.UploadId
	}
	number := aws.Int32(int32(len(u.parts) + 1))
	in := &s3.UploadPartInput{Bucket: &u.bucket, Key: u.key(u.name), UploadId: u.id, PartNumber: number,
		Body: bytes.NewReader(u.buf)}
	in.ContentMD5, in.ChecksumCRC32 = u.checksums(u.buf)
	sent, err := call(u.ctx, u.Bucket, u.name, u.client.UploadPart, in)
	if err != nil {
		return err
	}
	u.parts = append(u.parts, types.CompletedPart{PartNumber: number, ETag: sent.ETag, ChecksumCRC32: in.ChecksumCRC32})
	u.buf = u.buf[:0]
	return nil
}

func (u *upload) finish() error {
	if u.id == nil {
		return createIfAbsent(func(ifNoneMatch *string) error {
			in := &s3.PutObjectInput{Bucket: &u.bucket, Key: u.key(u.name), Body: bytes.NewReader(u.buf)}
			in.ContentMD5, in.ChecksumCRC32 = u.checksums(u.buf)
			in.IfNoneMatch = ifNoneMatch
			_, err := call(u.ctx, u.Bucket, u.name, u.client.PutObject, in)
			return err
		})
	}
	if err := u.send(); err != nil {
		return err
	}
	return createIfAbsent(func(ifNoneMatch *string) error {
		in := &s3.CompleteMultipartUploadInput{Bucket: &u.bucket, Key: u.key(u.name), UploadId: u.id,
			MultipartUpload: &types.CompletedMultipartUpload{Parts: u.parts}, IfNoneMatch: ifNoneMatch}
		_, err := call(u.ctx, u.Bucket, u.name, u.client.CompleteMultipartUpload, in)
		return err
	})
}

// isStored reports whether the bucket has exactly the bytes that were written. A service can store a file and still
// respond with an error. The SDK's retry then fails because the file exists, or because the upload has ended.
func (u *upload) isStored() bool {
	u.buf = nil // Reading needs a buffer of its own.
	c, err := u.Open(u.ctx, u.name)
	if err != nil {
		return false
	}
	defer c.Close()

	stored := sha256.New()
	_, err = io.Copy(stored, io.NewSectionReader(c, 0, c.Size()))
	return err == nil && bytes.Equal(stored.Sum(nil), u.sum.Sum(nil))
}

// abort discards the parts that were uploaded. It also runs while the node is stopping.
func (u *upload) abort() error {
	if u.id == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(u.ctx), time.Second)
	defer cancel()
	_, err := call(ctx, u.Bucket, u.name, u.client.AbortMultipartUpload, &s3.AbortMultipartUploadInput{Bucket: &u.bucket, Key: u.key(u.name), UploadId: u.id})
	return err
}

// List implements Store.
func (b *Bucket) List(ctx context.Context) (all []File, err error) {
	for in := (&s3.ListObjectsV2Input{Bucket: &b.bucket, Prefix: &b.prefix, Delimiter: aws.String("/")}); ; {
		some, err := call(ctx, b, "", b.client.ListObjectsV2, in)
		if err != nil {
			return nil, err
		}
		for _, o := range some.Contents {
			all = append(all, File{strings.TrimPrefix(aws.ToString(o.Key), b.prefix), aws.ToInt64(o.Size)})
		}
		if in.ContinuationToken = some.NextContinuationToken; !aws.ToBool(some.IsTruncated) || in.ContinuationToken == nil {
			slices.SortFunc(all, func(x, y File) int { return cmp.Compare(x.Name, y.Name) })
			return all, nil
		}
	}
}

func (b *Bucket) head(ctx context.Context, name string) (*s3.HeadObjectOutput, error) {
	return call(ctx, b, name, b.client.HeadObject, &s3.HeadObjectInput{Bucket: &b.bucket, Key: b.key(name)})
}

// size returns the size of a file. If the credentials may list only a prefix, Ceph responds with 403 for a missing key,
// so after a 403 the file is looked up in the listing.
func (b *Bucket) size(ctx context.Context, name string) (int64, error) {
	head, err := b.head(ctx, name)
	if errors.Is(err, fs.ErrPermission) || isUnsupported(err) {
		files, failed := b.List(ctx)
		if failed != nil {
			return 0, failed // Prefer the listing's error, because the response to a HEAD request gives no reason.
		}
		if !slices.ContainsFunc(files, func(f File) bool { return f.Name == name }) {
			at := Scheme + b.bucket + "/" + b.prefix + name
			return 0, &bucketError{url: at, message: "it does not exist", kind: fs.ErrNotExist}
		}
	}
	if err != nil {
		return 0, err
	}
	return aws.ToInt64(head.ContentLength), nil
}

// Open implements Store.
func (b *Bucket) Open(ctx context.Context, name string) (Content, error) {
	size, err := b.size(ctx, name)
	if err != nil {
		return nil, err
	}
	return &object{Bucket: b, ctx: ctx, name: name, size: size}, nil
}

// object is a file in a bucket. It is read in ranges, and caches the most recent range.
type object struct {
	*Bucket
	ctx  context.Context
	name string
	size int64

	mu           sync.Mutex
	cachedOffset int64  // guarded by mu; offset of the cached range
	cached       []byte // guarded by mu
}

func (o *object) Size() int64  { return o.size }
func (o *object) Close() error { return nil }

// ReadAt implements io.ReaderAt.
func (o *object) ReadAt(p []byte, off int64) (n int, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for n < len(p) {
		from := off + int64(n)
		if from >= o.size {
			return n, io.EOF
		}
		if end := o.cachedOffset + int64(len(o.cached)); from < o.cachedOffset || from >= end {
			start, length := from/randomReadSize*randomReadSize, int64(randomReadSize)
			if from == end && o.cached != nil {
				start, length = from, partSize
			}
			if o.cached, err = o.read(start, min(start+length, o.size)); err != nil {
				return n, err
			}
			o.cachedOffset = start
		}
		n += copy(p[n:], o.cached[from-o.cachedOffset:])
	}
	return n, nil
}

// read fetches the bytes in the range [from, to). It retries if a response is truncated.
func (o *object) read(from, to int64) (p []byte, err error) {
	ctx, cancel := context.WithTimeout(o.ctx, o.timeout)
	defer cancel()
	for range maxReadAttempts {
		var got *s3.GetObjectOutput
		got, err = o.client.GetObject(ctx, &s3.GetObjectInput{Bucket: &o.bucket, Key: o.key(o.name), Range: aws.String(fmt.Sprintf("bytes=%d-%d", from, to-1))})
		if err != nil {
			break
		}
		p = make([]byte, to-from)
		_, err = io.ReadFull(got.Body, p)
		if got.Body.Close(); err == nil {
			return p, nil
		}
	}
	return nil, o.wrapError(o.name, err)
}

// Remove implements Store.
func (b *Bucket) Remove(ctx context.Context, name string) error {
	_, err := call(ctx, b, name, b.client.DeleteObject, &s3.DeleteObjectInput{Bucket: &b.bucket, Key: b.key(name)})
	return err
}

// Sweep implements Store. If the credentials or the service do not allow listing uploads, cleanup is left to the
// bucket's lifecycle rules.
func (b *Bucket) Sweep(ctx context.Context, mine func(string) bool) error {
	begun, err := call(ctx, b, "", b.client.ListMultipartUploads, &s3.ListMultipartUploadsInput{Bucket: &b.bucket, Prefix: &b.prefix})
	if err != nil {
		return ctx.Err()
	}
	for _, u := range begun.Uploads {
		if name := strings.TrimPrefix(aws.ToString(u.Key), b.prefix); mine(name) {
			_, failed := call(ctx, b, name, b.client.AbortMultipartUpload, &s3.AbortMultipartUploadInput{Bucket: &b.bucket, Key: u.Key, UploadId: u.UploadId})
			err = errors.Join(err, failed)
		}
	}
	return err
}

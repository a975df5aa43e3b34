package store

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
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
	piece    = 8 << 20         // bytes of one request; 10,000 of them are the largest file
	patience = 5 * time.Minute // with one request, its repetitions included
	glance   = 64 << 10        // bytes of a read that does not continue the one before
	again    = 3               // times that a piece is asked for which arrives cut off
)

// Bucket is a place in a store that speaks S3.
type Bucket struct {
	client   *s3.Client
	bucket   string
	prefix   string // "" or ending with a slash
	patience time.Duration
	crc      bool // uploads carry CRC32 checksums
}

// NewBucket returns the place at a URL. How to reach it and with which credentials, the environment says.
func NewBucket(at string, env awsenv.Env) (*Bucket, error) {
	u, err := url.Parse(at)
	if err != nil || u.Scheme+"://" != Scheme || u.Host == "" || u.Port() != "" || u.User != nil || u.RawQuery != "" || u.Fragment != "" {
		return nil, errors.New("a bucket is s3://BUCKET or s3://BUCKET/PREFIX; the store's address is in AWS_ENDPOINT_URL_S3, credentials are in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	}
	b := &Bucket{bucket: u.Host, prefix: strings.Trim(u.Path, "/"), patience: patience}
	if b.prefix != "" {
		b.prefix += "/"
	}
	client, err := env.Client()
	if err != nil {
		return nil, err
	}
	o := s3.Options{
		Region: env.Region(), Credentials: env.Credentials(), HTTPClient: client,
		// Other makers' stores refuse the checksums that AWS's SDK adds by default. What is stored is read back anyway.
		RequestChecksumCalculation: aws.RequestChecksumCalculationWhenRequired, ResponseChecksumValidation: aws.ResponseChecksumValidationWhenRequired,
	}
	b.crc = strings.EqualFold(env("AWS_REQUEST_CHECKSUM_CALCULATION"), "when_supported")
	if endpoint := env.Endpoint("S3"); endpoint != "" {
		o.BaseEndpoint = &endpoint
	}
	if o.UsePathStyle, err = pathStyle(env); err != nil {
		return nil, err
	}
	b.client = s3.New(o, func(o *s3.Options) { o.HTTPSignerV4 = signer{o.HTTPSignerV4} })
	return b, nil
}

func (b *Bucket) key(name string) *string { return aws.String(b.prefix + name) }

// refusal is an error of the store.
type refusal struct {
	at, says string
	kind     error
}

func (r *refusal) Error() string { return r.at + ": " + r.says }
func (r *refusal) Unwrap() error { return r.kind }

// explain says what was refused in the store's own words, and which error of package fs that is.
func (b *Bucket) explain(name string, err error) error {
	if err == nil {
		return nil
	}
	r := &refusal{at: Scheme + b.bucket + "/" + b.prefix + name, says: err.Error(), kind: err}
	var said smithy.APIError
	if errors.As(err, &said) {
		r.says = strings.TrimSuffix(said.ErrorCode()+": "+said.ErrorMessage(), ": ")
		if remedy := remedies[said.ErrorCode()]; remedy != "" {
			r.says += " (" + remedy + ")"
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
	}
	return r
}

// call makes one request, with patience.
func call[In, Out any](ctx context.Context, b *Bucket, name string, f func(context.Context, *In, ...func(*s3.Options)) (*Out, error), in *In) (*Out, error) {
	ctx, cancel := context.WithTimeout(ctx, b.patience)
	defer cancel()
	out, err := f(ctx, in)
	return out, b.explain(name, err)
}

// Put implements Place. A file of several pieces appears when the last one is there.
func (b *Bucket) Put(ctx context.Context, name string, write func(io.Writer) error, check func(io.ReaderAt, int64) error) error {
	switch _, err := b.size(ctx, name); {
	case err == nil:
		return &refusal{at: Scheme + b.bucket + "/" + b.prefix + name, says: "it exists", kind: fs.ErrExist}
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	u := &upload{Bucket: b, ctx: ctx, name: name}
	err := write(u)
	if err == nil {
		err = u.finish()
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
	id    *string // nil until there is more than one piece
	parts []types.CompletedPart
	next  []byte
}

func (u *upload) Write(p []byte) (n int, err error) {
	for len(p) > 0 {
		if len(u.next) == piece {
			if err := u.send(); err != nil {
				return n, err
			}
		}
		if u.next == nil {
			u.next = make([]byte, 0, piece)
		}
		some := min(len(p), piece-len(u.next))
		u.next, p, n = append(u.next, p[:some]...), p[some:], n+some
	}
	return n, nil
}

// send sends the next piece.
func (u *upload) send() error {
	if u.id == nil {
		in := &s3.CreateMultipartUploadInput{Bucket: &u.bucket, Key: u.key(u.name)}
		if u.crc { // The store refuses a part with a checksum that the upload has not announced.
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
		Body: bytes.NewReader(u.next)}
	in.ContentMD5, in.ChecksumCRC32 = u.checksums(u.next)
	sent, err := call(u.ctx, u.Bucket, u.name, u.client.UploadPart, in)
	if err != nil {
		return err
	}
	u.parts = append(u.parts, types.CompletedPart{PartNumber: number, ETag: sent.ETag, ChecksumCRC32: in.ChecksumCRC32})
	u.next = u.next[:0]
	return nil
}

func (u *upload) finish() error {
	if u.id == nil {
		return ifAbsent(func(ifNoneMatch *string) error {
			in := &s3.PutObjectInput{Bucket: &u.bucket, Key: u.key(u.name), Body: bytes.NewReader(u.next)}
			in.ContentMD5, in.ChecksumCRC32 = u.checksums(u.next)
			in.IfNoneMatch = ifNoneMatch
			_, err := call(u.ctx, u.Bucket, u.name, u.client.PutObject, in)
			return err
		})
	}
	if err := u.send(); err != nil {
		return err
	}
	return ifAbsent(func(ifNoneMatch *string) error {
		in := &s3.CompleteMultipartUploadInput{Bucket: &u.bucket, Key: u.key(u.name), UploadId: u.id,
			MultipartUpload: &types.CompletedMultipartUpload{Parts: u.parts}, IfNoneMatch: ifNoneMatch}
		_, err := call(u.ctx, u.Bucket, u.name, u.client.CompleteMultipartUpload, in)
		return err
	})
}

// abort drops the pieces that were sent, also when the node stops.
func (u *upload) abort() error {
	if u.id == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(u.ctx), time.Second)
	defer cancel()
	_, err := call(ctx, u.Bucket, u.name, u.client.AbortMultipartUpload, &s3.AbortMultipartUploadInput{Bucket: &u.bucket, Key: u.key(u.name), UploadId: u.id})
	return err
}

// List implements Place.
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

// size returns the size of a file. Where only a prefix may be listed, Ceph answers 403 for a key that is missing, so
// the listing decides then.
func (b *Bucket) size(ctx context.Context, name string) (int64, error) {
	head, err := b.head(ctx, name)
	if errors.Is(err, fs.ErrPermission) || unsupported(err) {
		files, failed := b.List(ctx)
		if failed != nil {
			return 0, failed // The answer to a listing has a reason, which the answer to a HEAD lacks.
		}
		if !slices.ContainsFunc(files, func(f File) bool { return f.Name == name }) {
			at := Scheme + b.bucket + "/" + b.prefix + name
			return 0, &refusal{at: at, says: "it does not exist", kind: fs.ErrNotExist}
		}
	}
	if err != nil {
		return 0, err
	}
	return aws.ToInt64(head.ContentLength), nil
}

// Open implements Place.
func (b *Bucket) Open(ctx context.Context, name string) (Content, error) {
	size, err := b.size(ctx, name)
	if err != nil {
		return nil, err
	}
	return &object{Bucket: b, ctx: ctx, name: name, size: size}, nil
}

// object is a file in a bucket. It is read in pieces, of which it has the last one.
type object struct {
	*Bucket
	ctx  context.Context
	name string
	size int64

	mu   sync.Mutex
	at   int64  // guarded by mu: where the piece begins
	last []byte // guarded by mu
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
		if end := o.at + int64(len(o.last)); from < o.at || from >= end {
			start, length := from/glance*glance, int64(glance)
			if from == end && o.last != nil {
				start, length = from, piece
			}
			if o.last, err = o.read(start, min(start+length, o.size)); err != nil {
				return n, err
			}
			o.at = start
		}
		n += copy(p[n:], o.last[from-o.at:])
	}
	return n, nil
}

// read reads the bytes from from until to. An answer that is cut off is asked for again.
func (o *object) read(from, to int64) (p []byte, err error) {
	ctx, cancel := context.WithTimeout(o.ctx, o.patience)
	defer cancel()
	for range again {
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
	return nil, o.explain(o.name, err)
}

// Remove implements Place.
func (b *Bucket) Remove(ctx context.Context, name string) error {
	_, err := call(ctx, b, name, b.client.DeleteObject, &s3.DeleteObjectInput{Bucket: &b.bucket, Key: b.key(name)})
	return err
}

// Sweep implements Place. Where the credentials do not allow it, or the store does not have it, that is left to the rules of the bucket.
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

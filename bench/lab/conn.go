package lab

import (
	"bufio"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
)

const dialTimeout = 10 * time.Second

// Request is an HTTP/1.1 request in wire format.
type Request []byte

// NewRequest formats a POST with a JSON body. headers are complete header lines without the line ending.
func NewRequest(target, body string, headers ...string) (address string, r Request, err error) {
	u, err := url.Parse(target)
	if err != nil {
		return "", nil, err
	}
	if u.Scheme != "http" || u.Port() == "" {
		return "", nil, fmt.Errorf("%q is not of the form http://host:port/path", target)
	}
	return u.Host, FormatRequest(http.MethodPost, u, body, headers...), nil
}

// FormatRequest formats a request with any method. Its body is JSON or empty.
func FormatRequest(method string, u *url.URL, body string, headers ...string) Request {
	head := fmt.Sprintf("%s %s HTTP/1.1\r\nHost: %s\r\nContent-Type: application/json\r\nContent-Length: %d\r\n",
		method, u.RequestURI(), u.Host, len(body))
	for _, line := range headers {
		head += line + "\r\n"
	}
	return Request(head + "\r\n" + body)
}

// Header formats the access key as an Authorization header line for NewRequest.
func (c Credential) Header() string {
	return "Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(c.ID+":"+c.Secret))
}

// Sign signs a POST with a JSON body at the current time, and returns the header lines for NewRequest. operation is the
// value of X-Amz-Target, or "" to omit that header.
func (c Credential) Sign(target, operation, body string) ([]string, error) {
	return c.SignAsSession("", target, operation, body)
}

// SignAsSession is like Sign, for the temporary access key of a session with the given token.
func (c Credential) SignAsSession(token, target, operation, body string) ([]string, error) {
	q, err := http.NewRequest(http.MethodPost, target, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	q.Header.Set("Content-Type", "application/json")
	var lines []string
	if operation != "" {
		q.Header.Set("X-Amz-Target", operation)
		lines = append(lines, "X-Amz-Target: "+operation)
	}
	if token != "" {
		lines = append(lines, "X-Amz-Security-Token: "+token)
	}
	sum := sha256.Sum256([]byte(body))
	key := aws.Credentials{AccessKeyID: c.ID, SecretAccessKey: c.Secret, SessionToken: token}
	if err := v4.NewSigner().SignHTTP(context.Background(), key, q, hex.EncodeToString(sum[:]), "kms", "us-east-1", time.Now()); err != nil {
		return nil, err
	}
	return append(lines, "X-Amz-Date: "+q.Header.Get("X-Amz-Date"), "Authorization: "+q.Header.Get("Authorization")), nil
}

// Exchange sends a request and reads its response.
type Exchange func(out io.Writer, in *bufio.Reader, r Request) (status int, body []byte, err error)

// Conn is one keep-alive connection. The load generator uses raw connections to stay cheap, because it shares the
// machine with the servers.
type Conn struct {
	Exchange Exchange // nil for HTTP

	mu   sync.Mutex // held by a Load, whose workers may pick the same connection
	conn net.Conn
	in   *bufio.Reader
}

// Dial connects to a host:port.
func Dial(address string) (*Conn, error) { return DialTLS(address, nil) }

// DialTLS connects to a host:port over TLS, or without TLS if config is nil.
func DialTLS(address string, config *tls.Config) (*Conn, error) {
	return DialWithin(dialTimeout, address, config)
}

// DialWithin is DialTLS with another time limit.
func DialWithin(limit time.Duration, address string, config *tls.Config) (*Conn, error) {
	dialer := &net.Dialer{Timeout: limit}
	dial := dialer.Dial
	if config != nil {
		dial = (&tls.Dialer{NetDialer: dialer, Config: config}).Dial
	}
	conn, err := dial("tcp", address)
	if err != nil {
		return nil, err
	}
	return &Conn{conn: conn, in: bufio.NewReader(conn)}, nil
}

// Do sends one request and reads the whole response, within the time limit.
func (c *Conn) Do(r Request, limit time.Duration) (status int, body []byte, err error) {
	if err := c.conn.SetDeadline(time.Now().Add(limit)); err != nil {
		return 0, nil, err
	}
	if c.Exchange != nil {
		return c.Exchange(c.conn, c.in, r)
	}
	return exchange(c.conn, c.in, r)
}

func exchange(out io.Writer, in *bufio.Reader, r Request) (status int, body []byte, err error) {
	if _, err := out.Write(r); err != nil {
		return 0, nil, err
	}
	answer, err := http.ReadResponse(in, nil)
	if err != nil {
		return 0, nil, err
	}
	defer answer.Body.Close()
	if n := answer.ContentLength; n >= 0 && n < 1<<20 {
		body = make([]byte, n)
		_, err = io.ReadFull(answer.Body, body)
	} else {
		body, err = io.ReadAll(io.LimitReader(answer.Body, 1<<20))
	}
	return answer.StatusCode, body, err
}

// Close ends the connection.
func (c *Conn) Close() { c.conn.Close() }

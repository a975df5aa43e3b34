package sink

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"syscall"
	"time"

	"github.com/lockstep-kms/lockstep/internal/platform"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/internal/dial"
)

// SyslogOptions configures OpenSyslog.
type SyslogOptions struct {
	Node    string           // HOSTNAME of the messages
	Timeout time.Duration    // for connecting, and for writing a batch; 0 means 2 s
	TLS     *tls.Config      // for syslog+tls; nil means the system's CAs and no client certificate
	Now     func() time.Time // nil means time.Now

	// Renewed, if not nil, is called before each TLS connection is made. It returns a new TLS configuration, or nil to
	// keep the current configuration.
	Renewed func() *tls.Config

	Dial func() (net.Conn, error) // for tests: replaces the network
}

// These are the limits of a SyslogSink.
const (
	syslogMinBackoff = 100 * time.Millisecond // backoff after a failed connection; doubles with each further failure
	syslogMaxBackoff = 5 * time.Second
	syslogCatchUp    = time.Second      // time for a stalled collector to empty its buffers
	syslogAckTimeout = 10 * time.Second // a connection without TCP acknowledgements for this long is dead (RFC 5482)
	maxDatagram      = 65507            // maximum UDP payload in IPv4 (RFC 768, RFC 791); IPv6 allows 20 bytes more
	maxMsgID         = 32               // RFC 5424, section 6
	defaultTimeout   = 2 * time.Second
	maxKeptBuffer    = 1 << 20 // largest buffer, in bytes, that is reused for another batch
)

// syslogPRI starts every message. It encodes facility 13 (log audit), severity 6 (informational) and the protocol
// version.
const syslogPRI = "<110>1 "

// SyslogSink is an audit.Sink that sends each record as an RFC 5424 message whose MSG is the record's line:
//
//	<110>1 EVENTTIME NODE lockstep - EVENTNAME - {"eventVersion":...}
//
// EVENTNAME is truncated to 32 bytes. The MSG has no byte order mark (the RFC's form MSG-ANY), so a collector stores
// the line byte for byte, and the line's hash can still be verified. Over TCP and TLS, messages are framed by octet
// counting (RFC 6587, section 3.4.1; RFC 5425). Over UDP each message is a datagram (RFC 5426), and a batch is refused
// as a whole if any record does not fit in a datagram.
//
// Collectors do not acknowledge messages, so Write returns nil once the kernel has accepted them. Any datagram, and the
// last messages before a connection breaks, may be lost without the sink noticing. The sink does notice a connection
// that was closed before a write, or that has had no TCP acknowledgement for 10 s.
//
// The sink connects only when it has something to write. If the collector is down when the node starts, the sink fails
// at first and later recovers on its own.
type SyslogSink struct {
	url     URL           // immutable
	options SyslogOptions // immutable, with defaults filled in

	// The remaining fields need no lock, because the methods that use them never run concurrently.
	tls       *tls.Config
	conn      *collectorConn // nil if not connected
	headerBuf []byte
	buf       []byte
	ends      []int         // end offset of each message in buf
	backoff   time.Duration // current reconnect backoff; 0 if the last connection was healthy
	retryAt   time.Time
	stalled   bool  // the last connection timed out, and the collector may still have its messages to read
	lastErr   error // the last connection error, which Write returns until the next attempt is due
}

// collectorConn is a connection to a syslog collector. Incoming data is discarded. The connection is read only to
// detect that it was closed.
type collectorConn struct {
	net.Conn
	survivedWrite bool          // a later Write found the connection still open after the first Write
	ended         chan struct{} // closed when reading stops; nil if the connection is not watched
	err           error         // written before ended is closed
}

// OpenSyslog returns a sink for a URL of kind syslog+tcp, syslog+tls or syslog+udp.
func OpenSyslog(u URL, o SyslogOptions) *SyslogSink {
	if o.Timeout == 0 {
		o.Timeout = defaultTimeout
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.TLS == nil {
		o.TLS = &tls.Config{}
	}
	return &SyslogSink{url: u, options: o, tls: collectorTLSConfig(o.TLS, u)}
}

// collectorTLSConfig returns a copy of c with the minimum version and server name set for the collector at u.
func collectorTLSConfig(c *tls.Config, u URL) *tls.Config {
	c = c.Clone()
	c.MinVersion = max(c.MinVersion, tls.VersionTLS12) // RFC 9662
	if c.ServerName == "" {
		c.ServerName, _, _ = net.SplitHostPort(u.Addr)
	}
	return c
}

// Name implements audit.Sink.
func (s *SyslogSink) Name() string { return s.url.String() }

// Write implements audit.Sink.
func (s *SyslogSink) Write(b *audit.Batch) error {
	if err := s.frame(b); err != nil {
		return err
	}
	if err := s.connect(); err != nil {
		return err
	}
	if err := s.send(); err != nil {
		s.stalled = os.IsTimeout(err)
		s.disconnect()
		return err
	}
	if cap(s.buf) > maxKeptBuffer {
		s.buf = nil
	}
	return nil
}

// frame formats the records of b as syslog messages in buf.
func (s *SyslogSink) frame(b *audit.Batch) error {
	s.buf, s.ends = s.buf[:0], s.ends[:0]
	start := 0
	for i, end := range b.Ends {
		line := b.Lines[start : end-1]
		start = end
		s.headerBuf = s.appendHeader(s.headerBuf[:0], line)
		size := len(s.headerBuf) + len(line)
		switch {
		case s.url.Kind != SyslogUDP:
			s.buf = append(strconv.AppendInt(s.buf, int64(size), 10), ' ')
		case size > maxDatagram:
			return fmt.Errorf("record %d needs a message of %d bytes, but a datagram can hold at most %d",
				b.First+uint64(i), size, maxDatagram)
		}
		s.buf = append(append(s.buf, s.headerBuf...), line...)
		s.ends = append(s.ends, len(s.buf))
	}
	return nil
}

// appendHeader appends the part of SYSLOG-MSG that precedes MSG.
func (s *SyslogSink) appendHeader(b, line []byte) []byte {
	b = append(append(b, syslogPRI...), headerValue(line, `"eventTime":"`)...)
	b = append(append(b, ' '), s.options.Node...)
	b = append(append(b, " lockstep - "...), headerValue(line, `"eventName":"`)...)
	return append(b, " - "...)
}

// headerValue returns the string value of a JSON field, or "-" if the field is missing. The value is truncated to the
// length that a syslog header allows. A plain text search finds the right field, because the top-level field precedes
// any caller data, and quotes within values are escaped.
func headerValue(line []byte, member string) []byte {
	_, text, _ := bytes.Cut(line, []byte(member))
	end := 0
	for end < len(text) && end < maxMsgID && text[end] > ' ' && text[end] < 0x7f && text[end] != '"' {
		end++
	}
	if end == 0 {
		return []byte{'-'}
	}
	return text[:end]
}

// connect connects to the collector, unless the current connection still seems to be open.
func (s *SyslogSink) connect() error {
	if c := s.conn; c != nil {
		err, ended := c.hasEnded()
		if !ended {
			c.survivedWrite, s.backoff = c.survivedWrite || c.ended != nil, 0
			return nil
		}
		s.disconnect()
		s.stalled = os.IsTimeout(err)
		// Fail, so that the next connection begins with a notice about the messages that may be lost.
		return s.backOff(fmt.Errorf("the collector ended the connection: %w", err))
	}
	if s.options.Now().Before(s.retryAt) {
		return s.lastErr
	}
	conn, err := s.dial()
	if err != nil {
		return s.backOff(err)
	}
	s.conn = &collectorConn{Conn: conn}
	if s.url.Kind != SyslogUDP {
		s.conn.ended = make(chan struct{})
		go s.conn.watch()
	}
	if _, ok := conn.(halfCloser); ok && s.stalled {
		// A collector that resumes reads all its connections at once, and would mix new messages with the old ones. So
		// probe it with an empty connection, and then give it time to catch up.
		s.stalled = os.IsTimeout(s.finish(s.options.Timeout))
		s.backoff = syslogCatchUp / 2
		return s.backOff(errStalled)
	}
	return nil
}

var errStalled = errors.New("the collector stopped reading; waiting for it to catch up")

type halfCloser interface{ CloseWrite() error }

// finish closes the sending side of the connection, and waits for the collector to close the other side, which it does
// once it has read everything. It then returns io.EOF.
func (s *SyslogSink) finish(timeout time.Duration) error {
	c := s.conn
	s.conn = nil
	transport := c.Conn
	if secure, ok := transport.(*tls.Conn); ok {
		transport = secure.NetConn()
	}
	defer transport.Close()
	go func() { // With TLS this is a write, which can block.
		for _, layer := range []net.Conn{c.Conn, transport} {
			if h, ok := layer.(halfCloser); ok {
				_ = h.CloseWrite() // A broken connection fails the read too.
			}
		}
	}()
	select {
	case <-c.ended:
		return c.err
	case <-time.After(timeout):
		return os.ErrDeadlineExceeded
	}
}

// Drain ends the connection, and reports whether the collector has read all messages.
func (s *SyslogSink) Drain() bool {
	if s.conn == nil {
		return false
	}
	_, able := s.conn.Conn.(halfCloser)
	_, ended := s.conn.hasEnded()
	return able && !ended && s.finish(s.options.Timeout/4) == io.EOF
}

// Disconnected reports whether the collector has closed a working connection cleanly, as it does when it restarts. The
// next Write then reconnects at once, and its batch must begin with a notice.
func (s *SyslogSink) Disconnected() bool {
	c := s.conn
	if c == nil || !c.survivedWrite {
		return false
	}
	if err, _ := c.hasEnded(); err != io.EOF {
		return false
	}
	s.conn = nil
	go c.Close() // With TLS this can block.
	return true
}

// backOff records a connection error and sets the time of the next attempt.
func (s *SyslogSink) backOff(err error) error {
	s.backoff = min(max(2*s.backoff, syslogMinBackoff), syslogMaxBackoff)
	s.retryAt, s.lastErr = s.options.Now().Add(s.backoff), err
	return err
}

func (s *SyslogSink) dial() (net.Conn, error) {
	if s.options.Dial != nil {
		return s.options.Dial()
	}
	ctx, cancel := dial.WithTimeout(context.Background(), s.options.Timeout)
	defer cancel()
	if s.url.Kind == SyslogUDP {
		return dial.Dialer{}.DialContext(ctx, "udp", s.url.Addr)
	}
	d := dial.Dialer{Dialer: net.Dialer{Control: setAckTimeout, KeepAliveConfig: net.KeepAliveConfig{Enable: true,
		Idle: 10 * time.Second, Interval: 5 * time.Second, Count: 3}}}
	if s.url.Kind == SyslogTLS {
		if s.options.Renewed != nil {
			if c := s.options.Renewed(); c != nil {
				s.tls = collectorTLSConfig(c, s.url)
			}
		}
		return d.DialTLS(ctx, s.url.Addr, s.tls)
	}
	return d.DialContext(ctx, "tcp", s.url.Addr)
}

// setAckTimeout limits how long sent data may stay unacknowledged. The default is about 15 minutes.
func setAckTimeout(_, _ string, c syscall.RawConn) error {
	var err error
	if controlErr := c.Control(func(fd uintptr) {
		err = platform.BoundUnacked(fd, syslogAckTimeout)
	}); controlErr != nil {
		return controlErr
	}
	return err
}

// watch reads until the collector closes the connection.
func (c *collectorConn) watch() {
	defer close(c.ended)
	var b [512]byte
	for c.err == nil {
		_, c.err = c.Read(b[:])
	}
}

// hasEnded returns the error that ended the connection, and reports whether it has ended.
func (c *collectorConn) hasEnded() (error, bool) {
	select {
	case <-c.ended: // A nil channel is never ready, so the default case is taken.
		return c.err, true
	default:
		return nil, false
	}
}

// send writes the messages that frame prepared.
func (s *SyslogSink) send() error {
	if err := s.conn.SetWriteDeadline(time.Now().Add(s.options.Timeout)); err != nil {
		return err
	}
	if s.url.Kind != SyslogUDP {
		_, err := s.conn.Write(s.buf)
		return err
	}
	start := 0
	for _, end := range s.ends {
		if _, err := s.conn.Write(s.buf[start:end]); err != nil {
			return err
		}
		start = end
	}
	return nil
}

func (s *SyslogSink) disconnect() {
	if s.conn != nil {
		s.conn.Close()
		s.conn = nil
	}
}

// Close implements audit.Sink.
func (s *SyslogSink) Close() error {
	if s.conn == nil {
		return nil
	}
	err := s.conn.Close()
	s.conn = nil
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

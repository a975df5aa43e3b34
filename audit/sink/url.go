// Package sink implements the audit sinks other than local files: syslog collectors and standard output. File sinks are
// in package audit.
//
// A successful write does not prove that the destination has stored the records; see SyslogSink. If any part of a batch
// was certainly not delivered, the sink fails the whole batch, so that the trail records the loss.
package sink

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

// These are the values of URL.Kind.
const (
	File      = "file"
	Stdout    = "stdout"
	SyslogTCP = "syslog+tcp"
	SyslogTLS = "syslog+tls"
	SyslogUDP = "syslog+udp"
)

const maxURL = 4096 // bytes

// URL names the destination of a sink:
//
//	file:/var/log/lockstep/audit.jsonl
//	stdout:
//	syslog+tcp://host:port
//	syslog+tls://host:port?ca_file=/path&cert_file=/path&key_file=/path
//	syslog+udp://host:port
//
// All query parameters are optional. Their values are escaped as in any URL, but the path of a file sink is not
// escaped.
type URL struct {
	Kind string
	Path string // absolute, cleaned path of a file sink
	Addr string // host:port of a syslog collector

	CAFile   string // PEM file of the CAs that the collector's certificate must chain to; "" for the system's CAs
	CertFile string // PEM file of this node's certificate
	KeyFile  string // PEM file of the certificate's key
}

// String returns the name of the sink, which is the URL without its TLS parameters.
func (u URL) String() string {
	switch u.Kind {
	case File:
		return "file:" + u.Path
	case Stdout:
		return "stdout:"
	default:
		return u.Kind + "://" + strings.ReplaceAll(u.Addr, "%", "%25") // Escape the "%" of an IPv6 zone.
	}
}

var hostNamePattern = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9._-]*[A-Za-z0-9])?$`)

func isHostName(s string) bool { return len(s) <= 253 && hostNamePattern.MatchString(s) }

// Parse parses the URL of a sink. It rejects commas, because sink names appear in comma-separated lists.
func Parse(text string) (URL, error) {
	if len(text) > maxURL {
		return URL{}, fmt.Errorf("a sink URL can have at most %d bytes", maxURL)
	}
	for _, r := range text {
		if r <= ' ' || r == ',' || r == 0x7f || r == '\ufffd' {
			return URL{}, errors.New("a sink URL must not contain spaces, commas or control characters")
		}
	}
	kind, rest, _ := strings.Cut(text, ":")
	u := URL{Kind: kind}
	switch kind {
	case File:
		u.Path = filepath.Clean(rest)
		if !strings.HasPrefix(rest, "/") || strings.HasPrefix(rest, "//") || strings.HasSuffix(rest, "/") || u.Path == "/" {
			return URL{}, errors.New("a file sink must have the form file:/absolute/path")
		}
		return u, nil
	case Stdout:
		if text != "stdout:" {
			return URL{}, errors.New("standard output must be written as 'stdout:'")
		}
		return u, nil
	case SyslogTCP, SyslogTLS, SyslogUDP:
		return u, u.parseSyslog(text)
	}
	return URL{}, errors.New("a sink must be file:/path, stdout:, syslog+tcp://host:port, syslog+tls://host:port or " +
		"syslog+udp://host:port")
}

func (u *URL) parseSyslog(text string) error {
	parsed, err := url.Parse(text)
	if err != nil {
		return errors.New("it is not a URL")
	}
	host, port := parsed.Hostname(), parsed.Port()
	n, err := strconv.ParseUint(port, 10, 16)
	ip, ipErr := netip.ParseAddr(host)
	switch {
	case ipErr != nil && !isHostName(host), ip.Zone() != "" && !isHostName(ip.Zone()):
		return fmt.Errorf("specify the collector: %s://host:port", u.Kind)
	case err != nil || n == 0 || port[0] == '0':
		return fmt.Errorf("specify the port of the collector: %s://host:port", u.Kind)
	case parsed.User != nil || parsed.Path != "" || parsed.Fragment != "" || strings.HasSuffix(text, "#"):
		return fmt.Errorf("a collector URL must have the form %s://host:port", u.Kind)
	}
	u.Addr = net.JoinHostPort(strings.ToLower(host), port)
	query, err := url.ParseQuery(parsed.RawQuery)
	if err != nil {
		return errors.New("the query must have the form name=value&name=value")
	}
	for name, values := range query {
		to := map[string]*string{"ca_file": &u.CAFile, "cert_file": &u.CertFile, "key_file": &u.KeyFile}[name]
		switch {
		case u.Kind != SyslogTLS:
			return fmt.Errorf("%s does not use certificates: remove everything after the port", u.Kind)
		case to == nil:
			return fmt.Errorf("%q is not one of ca_file, cert_file, key_file", name)
		case len(values) != 1 || values[0] == "" || strings.ContainsRune(values[0], 0):
			return fmt.Errorf("%s must appear once, with a file name", name)
		}
		*to = values[0]
	}
	if (u.CertFile == "") != (u.KeyFile == "") {
		return errors.New("cert_file and key_file must be set together")
	}
	return nil
}

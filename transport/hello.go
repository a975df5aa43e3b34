package transport

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Every stream starts with this handshake, after TLS:
//
//	dialer    hello ──────────────▶ acceptor checks; a refusal ends the stream
//	dialer    checks ◀────────────── hello
//	dialer    accept, or refusal ──▶ acceptor starts using the stream
//
// Each message has the form
//
//	kind 1 | length 2 | body          length <= 2048, integers big-endian
//
// and the bodies are
//
//	hello    protocol 4 | feature level 4 | cluster id | node id | name | api addr | peer addr | version
//	         extensions 4 | epoch 8 | release 4
//	accept   empty
//	refusal  code: length 1 | text; the rest is the message (cut at 512 bytes)
//
// Each text in a hello is a length byte followed by printable ASCII. Earlier releases leave out some or all of the
// last three fields. Trailing bytes are ignored, so that a later release can append fields.
const (
	kindHello   = 1
	kindAccept  = 2
	kindRefusal = 3

	handshakeHeaderSize = 3
	maxHandshake        = 2048
	maxHelloText        = 255
	maxErrorCode        = 64
	maxRefusal          = 512
)

var (
	errHelloFormat = errors.New("malformed hello")
	errHelloText   = fmt.Errorf("hello: a text field is longer than %d bytes or is not printable ASCII", maxHelloText)
)

// The extensions, as bits of Hello.Extensions.
const extensionTraced = 1 // traced requests, which release 9 sends only to a peer that announces them

func (h *Hello) texts() [6]*string {
	return [6]*string{&h.ClusterID, &h.NodeID, &h.Name, &h.APIAddr, &h.PeerAddr, &h.Version}
}

func encodeHello(h Hello) ([]byte, error) {
	b := binary.BigEndian.AppendUint32(nil, h.Protocol)
	b = binary.BigEndian.AppendUint32(b, h.FeatureLevel)
	for _, text := range h.texts() {
		if len(*text) > maxHelloText || !printable(*text) {
			return nil, errHelloText
		}
		b = append(b, byte(len(*text)))
		b = append(b, *text...)
	}
	b = binary.BigEndian.AppendUint32(b, h.Extensions)
	b = binary.BigEndian.AppendUint64(b, h.Epoch)
	b = binary.BigEndian.AppendUint32(b, h.Release)
	return b, nil
}

func decodeHello(b []byte) (Hello, error) {
	var h Hello
	if len(b) < 8 || len(b) > maxHandshake {
		return Hello{}, errHelloFormat
	}
	h.Protocol = binary.BigEndian.Uint32(b)
	h.FeatureLevel = binary.BigEndian.Uint32(b[4:])
	b = b[8:]
	for _, text := range h.texts() {
		if len(b) == 0 || len(b) < 1+int(b[0]) {
			return Hello{}, errHelloFormat
		}
		end := 1 + int(b[0])
		*text = string(b[1:end])
		b = b[end:]
		if !printable(*text) {
			return Hello{}, errHelloText
		}
	}
	if len(b) >= 4 {
		h.Extensions = binary.BigEndian.Uint32(b)
	}
	if len(b) >= 12 {
		h.Epoch = binary.BigEndian.Uint64(b[4:])
	}
	if len(b) >= 16 {
		h.Release = binary.BigEndian.Uint32(b[12:])
	}
	return h, nil
}

func printable(s string) bool {
	for i := range len(s) {
		if s[i] < 0x20 || s[i] > 0x7e {
			return false
		}
	}
	return true
}

// appendFault appends the wire form of an error, as used in the handshake and in call responses. decodeFault parses it.
func appendFault(b []byte, code, message string, maxMessage int) []byte {
	code = code[:min(len(code), maxErrorCode)]
	b = append(b, byte(len(code)))
	b = append(b, code...)
	return append(b, message[:min(len(message), maxMessage)]...)
}

func decodeFault(b []byte) (code, message string, err error) {
	if len(b) == 0 || int(b[0]) > maxErrorCode || len(b) < 1+int(b[0]) {
		return "", "", errors.New("malformed error response")
	}
	end := 1 + int(b[0])
	return sanitize(b[1:end]), sanitize(b[end:]), nil
}

// sanitize makes a peer's text safe to log by replacing unprintable characters with question marks.
func sanitize(b []byte) string {
	return strings.Map(func(r rune) rune {
		if r == utf8.RuneError || !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, string(b))
}

// errorCode returns the code that err carries for a peer, or "" if it has none.
func errorCode(err error) string {
	var coded interface{ RPCCode() string }
	if errors.As(err, &coded) {
		return coded.RPCCode()
	}
	return ""
}

func writeHandshake(w io.Writer, kind byte, body []byte) error {
	if len(body) > maxHandshake {
		return errHelloFormat
	}
	message := append([]byte{kind, byte(len(body) >> 8), byte(len(body))}, body...)
	_, err := w.Write(message)
	return err
}

func readHandshake(r io.Reader) (kind byte, body []byte, err error) {
	var header [handshakeHeaderSize]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return 0, nil, err
	}
	length := int(header[1])<<8 | int(header[2])
	if length > maxHandshake {
		return 0, nil, errHelloFormat
	}
	body = make([]byte, length)
	if _, err := io.ReadFull(r, body); err != nil {
		return 0, nil, err
	}
	return header[0], body, nil
}

// sendHello writes h as a handshake message.
func sendHello(w io.Writer, h Hello) error {
	body, err := encodeHello(h)
	if err != nil {
		return err
	}
	return writeHandshake(w, kindHello, body)
}

func receiveHello(r io.Reader) (Hello, error) {
	body, err := receive(r, kindHello)
	if err != nil {
		return Hello{}, err
	}
	return decodeHello(body)
}

func receiveAccept(r io.Reader) error {
	_, err := receive(r, kindAccept)
	return err
}

// receive reads a message of the wanted kind. If a refusal arrives instead, it returns a *RefusedError.
func receive(r io.Reader, want byte) ([]byte, error) {
	kind, body, err := readHandshake(r)
	switch {
	case err != nil:
		return nil, err
	case kind == want:
		return body, nil
	case kind == kindRefusal:
		code, message, err := decodeFault(body)
		if err != nil {
			return nil, err
		}
		return nil, &RefusedError{Remote: true, Code: code, Message: message}
	default:
		return nil, errHelloFormat
	}
}

func sendRefusal(w io.Writer, refusal error) error {
	message := refusal.Error()
	var refused *RefusedError
	if errors.As(refusal, &refused) {
		message = refused.Message
	}
	return writeHandshake(w, kindRefusal, appendFault(nil, errorCode(refusal), message, maxRefusal))
}

// checkPeer checks a peer's identity. The hello must have this protocol version and the same name as the certificate,
// and that name must not be this node's own. If all of that holds, checkPeer calls the optional function check, which
// is Config.Check.
func checkPeer(p Peer, certName, ownName string, check func(Peer) error) error {
	refuse := func(format string, args ...any) error {
		return &RefusedError{Message: fmt.Sprintf(format, args...)}
	}
	switch {
	case p.Protocol != ProtocolVersion:
		return refuse("protocol %d is not supported; this node uses protocol %d", p.Protocol, ProtocolVersion)
	case p.Name != certName:
		return refuse("the handshake is from node %q, but the certificate names node %q", p.Name, certName)
	case p.Name == ownName:
		return refuse("both ends of the connection have the node name %q", p.Name)
	case p.NodeID == "":
		return refuse("the handshake has no node ID")
	case check == nil:
		return nil
	}
	if err := check(p); err != nil {
		return &RefusedError{Code: errorCode(err), Message: err.Error()}
	}
	return nil
}

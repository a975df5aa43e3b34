// Package fakedns replaces the name servers of a test process. It sends nothing over the network.
package fakedns

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync"

	"golang.org/x/net/dns/dnsmessage"
)

var answers sync.Map // func() []netip.Addr by name

var install = sync.OnceFunc(func() {
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		go serve(far)
		return near, nil
	}}
})

// Set makes the function answer the IPv4 lookups of a name. It may block, and returns nil if the name does not exist.
// Call Set before the test process runs anything in parallel.
func Set(name string, answer func() []netip.Addr) {
	install()
	answers.Store(name, answer)
}

func serve(conn net.Conn) {
	defer conn.Close()
	var size uint16
	var m dnsmessage.Message
	if binary.Read(conn, binary.BigEndian, &size) != nil {
		return
	}
	query := make([]byte, size)
	if _, err := io.ReadFull(conn, query); err != nil || m.Unpack(query) != nil {
		return
	}

	q := m.Questions[0]
	m.Response = true
	m.Authoritative = true
	if answer, ok := answers.Load(strings.TrimSuffix(q.Name.String(), ".")); ok && q.Type == dnsmessage.TypeA {
		for _, a := range answer.(func() []netip.Addr)() {
			m.Answers = append(m.Answers, dnsmessage.Resource{Body: &dnsmessage.AResource{A: a.As4()},
				Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}})
		}
	}

	response, _ := m.Pack()
	_, _ = conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(response))), response...))
}

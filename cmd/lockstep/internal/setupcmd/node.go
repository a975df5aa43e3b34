package setupcmd

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-kms/lockstep/transport"
)

const (
	defaultPort = 8200
	peerOffset  = 100 // from a node's API port to its peer port
	vaultOffset = 200 // from a node's API port to that of Vault's API
	maxPort     = 65535 - peerOffset
)

// node is one NAME=HOST argument.
type node struct {
	name string
	host string // a DNS name in lower case, or an IP address without brackets
	port int    // of the API
	site string // "" if it has none
}

// numericHost matches what is meant as an IPv4 address, because no DNS name ends with a number.
var numericHost = regexp.MustCompile(`(^|\.)[0-9]+$`)

// parseNodes parses a list of NAME=HOST, in which no name may occur twice.
func parseNodes(args []string) (all []node, err error) {
	for _, arg := range args {
		n, err := parseNode(arg)
		if err != nil {
			return nil, fmt.Errorf("%.300q: %w", arg, err)
		}
		if slices.ContainsFunc(all, n.sameName) {
			return nil, fmt.Errorf("two nodes have the name %s", n.name)
		}
		all = append(all, n)
	}
	return all, nil
}

func parseNode(arg string) (node, error) {
	name, addr, ok := strings.Cut(arg, "=")
	addr, site, hasSite := strings.Cut(addr, "@")
	switch {
	case !ok || addr == "":
		return node{}, errors.New("specify each node as NAME=HOST, such as kms1=kms1.example.com")
	case !transport.ValidName(name):
		return node{}, errors.New("a node name must have 1 to 63 lowercase letters, digits, hyphens or dots, and " +
			"must begin and end with a letter or digit")
	case hasSite && strings.Contains(site, "."): // This is more likely USER@HOST, as for ssh.
		return node{}, errors.New("specify HOST without a user name; in HOST@SITE, SITE cannot contain a dot")
	case hasSite && !transport.ValidName(site):
		return node{}, errors.New("a site name must have 1 to 63 lowercase letters, digits or hyphens, and must " +
			"begin and end with a letter or digit")
	case name == operatorFolder:
		return node{}, errors.New("this node name is reserved for the operator's folder; choose another")
	case strings.Contains(addr, "/"):
		return node{}, errors.New("specify HOST or HOST:PORT, not a URL or a network")
	}
	n := node{name: name, host: addr, port: defaultPort, site: site}
	if host, port, err := net.SplitHostPort(addr); err == nil {
		if n.port, err = strconv.Atoi(port); err != nil || n.port < 1 || n.port > maxPort {
			return node{}, fmt.Errorf("a port must be from 1 to %d", maxPort)
		}
		n.host = host
	} else if strings.HasPrefix(addr, "[") && strings.HasSuffix(addr, "]") {
		n.host = addr[1 : len(addr)-1]
	}
	if ip, err := netip.ParseAddr(n.host); err == nil {
		if ip = ip.Unmap(); ip.IsUnspecified() || ip.IsMulticast() || ip.Zone() != "" {
			return node{}, errors.New("other machines cannot connect to this address")
		}
		n.host = ip.String()
		return n, nil
	}
	if checkHosts(n.host) != nil || numericHost.MatchString(n.host) || strings.HasPrefix(n.host, "*") {
		return node{}, errors.New("HOST is neither a host name nor an IP address")
	}
	n.host = strings.ToLower(n.host)
	if !transport.ValidText(n.apiURL()) {
		return node{}, errors.New("HOST is too long")
	}
	return n, nil
}

// checkHosts returns an error unless a certificate can name the hosts.
func checkHosts(hosts ...string) error { return transport.AddHosts(&x509.Certificate{}, hosts) }

func (n node) String() string { return strings.TrimSuffix(n.name+"="+n.apiAddr()+"@"+n.site, "@") }

func (n node) sameName(other node) bool { return n.name == other.name }
func (n node) apiAddr() string          { return net.JoinHostPort(n.host, strconv.Itoa(n.port)) }
func (n node) apiURL() string           { return "https://" + n.apiAddr() }
func (n node) peerAddr() string         { return net.JoinHostPort(n.host, strconv.Itoa(n.port+peerOffset)) }

func (n node) isLoopback() bool { return n.host == "localhost" || net.ParseIP(n.host).IsLoopback() }

// listenHost returns the host that the node listens on. It is empty, meaning every interface, except on loopback: a
// name or a translated address need not belong to an interface of the machine.
func (n node) listenHost() string {
	switch {
	case n.host == "localhost":
		return "127.0.0.1"
	case n.isLoopback():
		return n.host
	}
	return ""
}

// sharesMachine reports whether another of the nodes is known to run on the same machine.
func (n node) sharesMachine(nodes []node) bool {
	return slices.ContainsFunc(nodes, func(other node) bool {
		return other.name != n.name && (other.host == n.host || other.isLoopback() && n.isLoopback())
	})
}

// sameHost reports whether two nodes listen on the same address, and so need different ports.
func (n node) sameHost(other node) bool {
	return n.host == other.host || n.isLoopback() && n.listenHost() == other.listenHost()
}

// losesVaultPortTo reports whether other has its API where n would serve Vault's. checkTogether rules out every other
// way to collide with that port.
func (n node) losesVaultPortTo(other node) bool {
	return n.sameHost(other) && other.port == n.port+vaultOffset
}

// vaultListen returns the node's setting vault_listen, which is empty if it cannot have the port.
func (n node) vaultListen(nodes []node) string {
	if n.port+vaultOffset > 65535 || slices.ContainsFunc(nodes, n.losesVaultPortTo) {
		return ""
	}
	return net.JoinHostPort(n.listenHost(), strconv.Itoa(n.port+vaultOffset))
}

// checkTogether returns an error if two nodes need the same port, or cannot reach each other.
func checkTogether(nodes []node) error {
	for i, n := range nodes {
		for _, other := range nodes[:i] {
			if n.isLoopback() != other.isLoopback() {
				return fmt.Errorf("%s and %s cannot reach each other, because only one of them has a loopback "+
					"address", other, n)
			}
			sameHost := n.sameHost(other)
			if gap := max(n.port-other.port, other.port-n.port); sameHost && (gap == 0 || gap == peerOffset) {
				return fmt.Errorf("%s and %s need the same port on the same host: correct the host, or specify "+
					"different ports (HOST:8200, HOST:8201 and so on)", other, n)
			}
		}
	}
	return nil
}

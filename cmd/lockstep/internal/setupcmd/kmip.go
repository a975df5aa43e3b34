package setupcmd

import (
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"

	"github.com/lockstep-kms/lockstep/internal/text"
)

const (
	usualKMIPPort = 5696
	kmipOffset    = 300 // from an API port that is not the usual one to that of KMIP
)

func (n node) kmipPort() int {
	if n.port == defaultPort {
		return usualKMIPPort
	}
	return n.port + kmipOffset
}

// losesKMIPPortTo reports whether other may listen where n would serve KMIP.
func (n node) losesKMIPPortTo(other node) bool {
	ports := []int{other.port, other.port + peerOffset, other.port + vaultOffset, other.kmipPort()}
	return n.name != other.name && n.sameHost(other) && slices.Contains(ports, n.kmipPort())
}

// kmipListen returns the node's setting kmip_listen, which is empty if it cannot have the port.
func (n node) kmipListen(nodes []node) string {
	if n.kmipPort() > 65535 || slices.ContainsFunc(nodes, n.losesKMIPPortTo) {
		return ""
	}
	return net.JoinHostPort(n.listenHost(), strconv.Itoa(n.kmipPort()))
}

// warnOfKMIPPorts is like warnOfVaultPorts.
func (p *plan) warnOfKMIPPorts(w io.Writer) {
	for _, n := range p.all {
		switch isNew := p.isNew || slices.Contains(p.unknown, n); {
		case isNew && n.kmipListen(p.all) == "":
			fmt.Fprintf(w, "lockstep: %s cannot use port %d for KMIP; to enable it, set kmip_listen in %s\n",
				n.name, n.kmipPort(), text.ShellWord(p.path(n.name, configFile)))
		case slices.ContainsFunc(p.unknown, n.losesKMIPPortTo):
			fmt.Fprintf(w, "lockstep: a new node needs port %d; if the kmip_listen of %s uses that port, change that "+
				"setting before you start the new node\n",
				n.kmipPort(), n.name)
		}
	}
}

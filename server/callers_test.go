package server

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
	"github.com/lockstep-kms/lockstep/transport"
)

// openMethods lists what a node may call before it is a member, and why. The calls that only a node with peer
// auto-unseal serves are tested in package peerunseal.
var openMethods = map[string]string{
	"replica.status": "an empty node looks for the cluster",
	"replica.join":   "the leader decides who may join",
	"replica.follow": "likewise, as a replica",
	"replica.recall": "a node that lags must still tell a member what it remembers of that member",
	"site.survey":    "an outsider learns only whether there is a leader",
	"seal.share":     "a sealed node may not know the members, and a share proves itself",
	"seal.held":      "whether an operator has sealed the node is no secret",
	"seal.status":    "nor is whether it is sealed",
	"seal.peer.look": "its proof of that works only for the caller's nonce",
	"node.partition": "nor is the partition, which a joining node needs",
}

// outsiderOf returns a peer that has a certificate from the cluster's CA, and is not a member.
func outsiderOf(t *testing.T, n *node) *transport.Transport {
	ca, err := transport.LoadCA(filepath.Dir(n.cfg.PeerTLS.CAFile))
	st.Want(t, "load the CA", err, "")
	pair, err := ca.IssueNode("outsider", nil, transport.Validity{})
	st.Want(t, "issue", err, "")
	cert, err := pair.TLS()
	st.Want(t, "parse", err, "")

	hello := transport.Hello{NodeID: strings.Repeat("ab", 16), FeatureLevel: fsm.NewestLevel}
	outsider, err := transport.New(transport.Config{
		Listen: "127.0.0.1:0", Cert: cert, CA: ca.Pool(), Name: "outsider",
		Local:   func() transport.Hello { return hello },
		Resolve: func(string) (string, error) { return n.cfg.PeerAddr, nil },
	})
	st.Want(t, "listen", err, "")
	t.Cleanup(func() { outsider.Close() })
	return outsider
}

func TestPeerMethodsRefuseNonMembersUnlessListed(t *testing.T) {
	t.Parallel()
	n, _ := startUnsealed(t)
	outsider := outsiderOf(t, n)

	refusal := regexp.MustCompile(`outsider .*is not a member`)
	methods := n.transport.Methods()
	for _, method := range methods {
		_, err := outsider.Call(t.Context(), n.cfg.Name, method, nil)
		refused := err != nil && refusal.MatchString(err.Error())
		if why, open := openMethods[method]; refused == open {
			t.Errorf("%s: got %v, want a refusal unless there is a reason: %q", method, err, why)
		}
	}
	for method := range openMethods {
		if !slices.Contains(methods, method) {
			t.Errorf("the open method %s is not among %v", method, methods)
		}
	}

	log, err := os.ReadFile(n.cfg.Audit.File)
	if n.catalog.Sealed() || !strings.Contains(string(log), "Node outsider is not a member") {
		t.Errorf("got sealed = %t and this audit log (%v), want a refused seal:\n%s", n.catalog.Sealed(), err, log)
	}
}

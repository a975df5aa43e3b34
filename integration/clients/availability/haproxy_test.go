package availability

import (
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
	"github.com/lockstep-kms/lockstep/integration/clients/need"
)

func TestMain(m *testing.M) { cluster.Main(m) }

// fakeNode leaves every response unfinished until finish is signalled, except those to health checks.
type fakeNode struct {
	stopping, frozen atomic.Bool
	failedChecks     atomic.Int32
	finish           chan struct{}
}

func (n *fakeNode) ServeHTTP(w http.ResponseWriter, q *http.Request) {
	switch {
	case q.URL.Path != "/v1/sys/health":
		w.(http.Flusher).Flush()
		select {
		case <-n.finish:
		case <-q.Context().Done():
		}
	case n.frozen.Load():
		n.failedChecks.Add(1)
		<-q.Context().Done()
	case n.stopping.Load():
		n.failedChecks.Add(1)
		w.WriteHeader(http.StatusServiceUnavailable)
	}
}

// The manual's HAProxy configurations send nothing new to a stopping node, but let its requests finish. They close
// the connections to a frozen node, except for KMIP, whose clients may never reconnect.
func TestHAProxyLeavesNodes(t *testing.T) {
	for section, page := range map[string]string{
		"frontend kms": "operations/nodes.md", "lockstep-vault": "operations/nodes.md",
		"lockstep-site": "operations/nodes.md", "lockstep-kv": "integrations/storage.md",
		"lockstep-kmip": "integrations/kmip.md",
	} {
		for _, fault := range []string{"stopping", "frozen"} {
			t.Run(section+"/"+fault, func(t *testing.T) {
				t.Parallel()
				manual := new(cluster.Cluster).Manual(t, page)
				node := &fakeNode{finish: make(chan struct{})}
				get := proxyTo(t, manual, section, node)
				var running io.Reader
				manual.Await("a response", func() (err error) {
					running, err = get()
					return err
				})
				node.stopping.Store(fault == "stopping")
				node.frozen.Store(fault == "frozen")
				manual.Await("the end of two failed checks", func() error {
					if n := node.failedChecks.Load(); n < 3 {
						return fmt.Errorf("%d have begun", n)
					}
					return nil
				})
				if _, err := get(); err == nil {
					t.Error("the node still gets new requests")
				}
				close(node.finish)
				_, err := io.ReadAll(running)
				if wantClosed := fault == "frozen" && section != "lockstep-kmip"; (err != nil) != wantClosed {
					t.Errorf("the running request ended with error %v; want an error: %v", err, wantClosed)
				}
			})
		}
	}
}

// proxyTo runs a section of the manual with node as its only server. It returns a function that starts a request.
func proxyTo(t *testing.T, manual *cluster.Manual, section string, node http.Handler) func() (io.Reader, error) {
	server := httptest.NewTLSServer(node)
	t.Cleanup(server.Close)
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	config := manual.Block(section, "/etc/lockstep/ca.pem", manual.Write("ca.pem", string(ca)))
	addr := cluster.SpareAddress(t)
	config = regexp.MustCompile(`bind .*`).ReplaceAllString(config, "bind "+addr)
	config, _, _ = strings.Cut(config, "server kms1")
	config = fmt.Sprintf("defaults\nmode http\n%sserver node %s\n", config, server.Listener.Addr())
	manual.Start(nil, need.Program(t, "haproxy"), "-db", "-f", manual.Write("haproxy.cfg", config))
	url := "http://" + addr
	if strings.Contains(config, "mode tcp") {
		url = "https://" + addr
	}
	return func() (io.Reader, error) {
		response, err := server.Client().Get(url)
		if err != nil {
			return nil, err
		}
		t.Cleanup(func() { response.Body.Close() })
		if response.StatusCode != http.StatusOK {
			return nil, fmt.Errorf("status %s", response.Status)
		}
		return response.Body, nil
	}
}

package integration

import (
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/freeport"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
)

// TestLargestRequestsFitInto256MiB sends each kind of largest request from many connections at once. The node has the
// runtime limit that it derives from a cgroup of 256 MiB. It may throttle, but must stay within that memory.
func TestLargestRequestsFitInto256MiB(t *testing.T) {
	c := testcluster.Start(t, testcluster.Options{Nodes: 1, Processes: true,
		Env:    []string{"GOMEMLIMIT=230MiB", "GOMAXPROCS=2"},
		Config: func(_ int, cfg *config.Node) { cfg.VaultListen = freeport.Addr(t) }})
	node, transport := c.Nodes[0], &http.Transport{MaxIdleConnsPerHost: 1000}
	defer transport.CloseIdleConnections()
	// do returns the status, or 0 if the node closed the connection, as it does if a throttled body is slow.
	do := func(route, body string, response io.Writer) int {
		method, path, _ := strings.Cut(route, " ")
		q, _ := http.NewRequestWithContext(background(t), method, node.APIAddr+path, strings.NewReader(body))
		if strings.HasPrefix(path, "/v1/secrets/") {
			q.SetBasicAuth(c.AccessKeyID, c.SecretAccessKey)
		} else {
			q.URL.Host = node.Config.VaultListen
			q.Header.Set("X-Vault-Token", c.AccessKeyID+"."+c.SecretAccessKey)
		}
		r, err := transport.RoundTrip(q)
		if err != nil {
			return 0
		}
		defer r.Body.Close()
		if _, err := io.Copy(response, r.Body); err != nil {
			return 0
		}
		return r.StatusCode
	}
	plaintext := `{"plaintext":"` + base64.StdEncoding.EncodeToString(make([]byte, kms.MaxPlaintext)) + `"}`
	var made, members strings.Builder
	do("PUT /v1/transit/encrypt/k", plaintext, &made)
	ciphertext := "{" + regexp.MustCompile(`"ciphertext":"[^"]+"`).FindString(made.String()) + "}"
	for i := 0; members.Len() < 511<<10; i++ { // Many members cost more than one long string.
		fmt.Fprintf(&members, `"%020x":0,`, i)
	}
	value := fmt.Sprintf(`{"data":{%s"z":"%*s"}}`, &members, 512<<10-members.Len()-len(`{"z":""}`), "")

	for _, load := range []struct {
		route, body string
		clients     int
	}{
		{"PUT /v1/transit/encrypt/k", plaintext, 200},
		{"PUT /v1/transit/decrypt/k", ciphertext, 200},
		{"PUT /v1/transit/rewrap/k", ciphertext, 200},
		{"PUT /v1/secret/data/a", value, 100},
		{"GET /v1/secret/data/a", "", 500},
		{"GET /v1/secrets/secret%2Fa/value", "", 500},
		{"GET /v1/secret/subkeys/a", "", 200},
		{"PATCH /v1/secret/data/a", `{"data":{"z":""}}`, 100},
	} {
		var mu sync.Mutex
		var clients sync.WaitGroup
		statuses := map[int]int{}
		for range load.clients {
			clients.Go(func() {
				status := do(load.route, load.body, io.Discard)
				mu.Lock()
				defer mu.Unlock()
				statuses[status]++
			})
		}
		clients.Wait()
		peak := peakMemory(t, node)
		t.Logf("%s: statuses %v, peak %d MiB", load.route, statuses, peak>>20)
		if load.body == "" && statuses[0] > 0 {
			t.Error("a read got no response")
		}
		if peak > 256<<20 || statuses[200] == 0 || statuses[200]+statuses[429]+statuses[0] != load.clients {
			t.Fatal("the node used too much memory, served no request, or failed one")
		}
	}
}

// peakMemory returns a node's highest resident bytes, without the pages of files, which the kernel can drop.
func peakMemory(t *testing.T, n *testcluster.Node) int {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.PID()))
	check(t, err)
	field := func(name string) (kib int) {
		_, rest, _ := strings.Cut(string(status), name+":")
		_, err := fmt.Sscan(rest, &kib)
		check(t, err)
		return kib
	}
	return (field("VmHWM") - field("RssFile") - field("RssShmem")) << 10
}

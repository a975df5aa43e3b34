package main

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/statuscmd"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
)

// advised returns the arguments of the commands that a text quotes.
func advised(t *testing.T, text string, want int) (lines []string) {
	t.Helper()
	for _, m := range regexp.MustCompile(`'lockstep ([^']+)'`).FindAllStringSubmatch(text, -1) {
		lines = append(lines, m[1])
	}
	if len(lines) < want {
		t.Fatalf("got %d commands, want %d: %s", len(lines), want, text)
	}
	return lines
}

func rootOf(t *testing.T, c *testcluster.Cluster) person {
	return person{t, map[string]string{"LOCKSTEP_ADDR": c.Nodes[0].APIAddr, "LOCKSTEP_ACCESS_KEY_ID": c.AccessKeyID,
		"LOCKSTEP_SECRET_ACCESS_KEY": c.SecretAccessKey}, ""}
}

func TestDoctorLeadsToTheCallerOfAFullNode(t *testing.T) {
	t.Parallel()
	source := "192.0.2.7"
	c := testcluster.Start(t, testcluster.Options{Nodes: 1, Config: func(_ int, cfg *config.Node) {
		cfg.TrustedProxies = []string{"127.0.0.1/32"}
	}})
	root := rootOf(t, c)
	noisy := root.hires("noisy").env
	credentials := base64.StdEncoding.EncodeToString(
		[]byte(noisy["LOCKSTEP_ACCESS_KEY_ID"] + ":" + noisy["LOCKSTEP_SECRET_ACCESS_KEY"]))
	send := func(route string, length int) net.Conn {
		conn, err := net.Dial("tcp", c.Nodes[0].Config.APIListen)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		fmt.Fprintf(conn, "%s HTTP/1.1\r\nHost: localhost\r\nX-Forwarded-For: %s\r\nAuthorization: Basic %s\r\n"+
			"Content-Type: application/json\r\nContent-Length: %d\r\n\r\n", route, source, credentials, length)
		return conn
	}
	before, out, _ := lockstep(t, root.env, "", "doctor", "-o", "json")
	if strings.Contains(out, "has throttled") {
		t.Errorf("before any refusal: %s", out)
	}

	// Large uploads that stall take all places for such requests, and the node refuses the rest unauthenticated.
	responses := make(chan struct{}, 200)
	for range cap(responses) {
		conn := send("POST /v1/decrypt", 900_000)
		go func() {
			conn.Write(make([]byte, 70_000))
			conn.Read(make([]byte, 1))
			responses <- struct{}{}
		}()
	}
	for range 120 {
		<-responses
	}
	send("GET /v1/caller-identity", 0).Read(make([]byte, 1))

	var d statuscmd.Diagnosis
	err := json.Unmarshal([]byte(root.gets(before, "doctor -o json", "")), &d)
	i := slices.IndexFunc(d.Reminders, func(f kms.Finding) bool { return f.Check == "throttled" })
	if err != nil || i < 0 {
		t.Fatalf("got %+v and %v, want a reminder", d, err)
	}

	commands := advised(t, d.Reminders[i].Advice, 3)
	root.gets(0, commands[0], source)
	root.gets(0, strings.Replace(commands[1], "ADDRESS", source, 1), "user/noisy")

	source = "192.0.2.8" // Further refusals of the first address may be recorded up to a second later.
	credentials = base64.StdEncoding.EncodeToString([]byte(noisy["LOCKSTEP_ACCESS_KEY_ID"] + ":wrong"))
	send("GET /v1/caller-identity", 0).Read(make([]byte, 1))
	root.gets(0, commands[2], source)
}

func TestFullAccountLeadsToItsLargestSecrets(t *testing.T) {
	t.Parallel()
	root := rootOf(t, testcluster.Start(t, testcluster.Options{Nodes: 1, Config: func(_ int, cfg *config.Node) {
		cfg.Limits.MaxSecretBytes = 100 << 10
	}}))
	root.does("secret put kv/a v=1", "secret put kv/b v="+strings.Repeat("x", 60<<10))
	_, _, problem := lockstep(t, root.env, "", "secret", "put", "kv/c", "v="+strings.Repeat("x", 60<<10))
	got := strings.Join(strings.Fields(root.does(advised(t, problem, 1)[0])), " ")
	if want := "KIB NAME 61 kv/b 1 kv/a"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestSizesOfAllPages(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		switch query := q.URL.Query(); {
		case query.Has("marker"):
			fmt.Fprint(w, `{"names":["kv/b"],"sizes_kib":{"kv/b":9}}`)
		default:
			fmt.Fprint(w, `{"names":["kv/a"],"sizes_kib":{"kv/a":2},"next_marker":"m"}`)
		}
	}))
	defer s.Close()
	p := person{t, map[string]string{"LOCKSTEP_ADDR": s.URL, "LOCKSTEP_ACCESS_KEY_ID": "id",
		"LOCKSTEP_SECRET_ACCESS_KEY": "secret"}, ""}
	p.gets(0, "secret list --sizes", "9    kv/b\n2    kv/a\n")
	p.gets(0, "secret list --sizes -o json", `"kv/a": 2`)
	p.gets(2, "secret list --sizes --limit 1", "[sizes limit]")
}

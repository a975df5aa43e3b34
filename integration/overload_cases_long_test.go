//go:build long && linux

package integration

import (
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/transport"
)

// overloads returns the cases of TestOverload.
func overloads(n *noisy) []overload {
	const ms = time.Millisecond
	var (
		repeat   = strings.Repeat
		stranger = &noisy{t: n.t, credentials: credentials{id: n.id, secret: "wrong"}}
		// The console redirects to its form, and XKS waits only briefly for the leader.
		refusal = []int{303, 400, 401, 403, 413, 503}
		hello   = message{peerPort, clientHello(n.t)}
		noise   = repeat("\x16\x03\xff\x00\r\n\x80", 4096)
		unread  = []message{stranger.rest("GET /v1/sys/health", noise), stranger.rest("POST /nowhere", noise), stranger.vault("nowhere", noise)}
		begun   = slices.Concat(shortened(100, stranger.everyDoor(noise)), shortened(100, unread),
			[]message{{apiPort, "GET /v1/ke"}, {vaultPort, "GET / HTTP/1.1\r\nA: "}, hello, hello.short(100)})
		dataKeys = func(items int) message {
			return n.rest("POST /v1/keys/alias%2Fplain/generate-data-key-batch", `{"items":[`+series(items, `{"number_of_bytes":1024}`, ",")+`]}`)
		}
		signatures = func(items int) message {
			return n.vault("transit/sign/rsa", `{"batch_input":[`+series(items, `{"input":"eA=="}`, ",")+`]}`)
		}
		matched = `{"plaintext":"eA==","encryption_context":{"a":"` + repeat("a", 4000) + `"}}`
	)
	return []overload{
		// Broken clients.
		{name: "noise", conns: 150, senders: each(halfCloses, message{apiPort, noise}, message{vaultPort, noise}, message{peerPort, noise})},
		{name: "half closed", conns: 150, senders: each(halfCloses, begun...)},
		{name: "reset", conns: 150, senders: each(resets, slices.Concat(begun, n.everyDoor("{}"))...)},
		{name: "slow", conns: 300, senders: each(trickles, begun...)},
		{name: "silent connections", conns: 1500, senders: each(holds, message{apiPort, ""})},
		{name: "stalled handshakes", conns: 600, kept: 256, senders: each(holds, hello, hello.short(100))},
		{name: "stalled large bodies", conns: 280, cpu: 5 * ms, senders: each(holds, shortened(1, stranger.everyDoor(repeat(" ", 1e6)))...)},

		// Unauthenticated clients.
		{name: "long headers", conns: 32, cpu: 5 * ms, senders: each(sendsRepeatedly(1, 431), message{apiPort,
			"GET /" + repeat("a", 50<<10)}, message{vaultPort, "GET / HTTP/1.1\r\n" + series(6000, "H#: a", "\r\n")})},
		{name: "long paths and queries", conns: 16, cpu: 5 * ms, senders: each(
			sendsRepeatedly(10, 200, 400, 401, 404, 413),
			stranger.rest("GET /v1"+repeat("/a", 15000), ""),
			stranger.rest("GET /v1/"+repeat("a", 30000), ""), stranger.rest("GET /v1/keys?"+series(4000, "a#=", "&"), ""), stranger.rest("GET /ui/keys?"+series(4000, "a#=", "&"), ""))},
		{name: "announced too large", conns: 70, senders: each(sendsRepeatedly(1, 400, 413, 501),
			shortened(2e6, stranger.everyDoor(repeat(" ", 2e6)))...)},
		{name: "endless chunks", conns: 16, cpu: 20 * ms, senders: each(sendsRepeatedly(1, 413), message{apiPort,
			"POST /v1/decrypt HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n" + repeat("1000\r\n"+repeat(" ", 4096)+"\r\n", 4096) + "0\r\n\r\n"})},
		{name: "deep nesting", conns: 28, cpu: 20 * ms, senders: each(sendsRepeatedly(1, refusal...),
			stranger.everyDoor(repeat(`{"a":[`, 160000))...)},
		{name: "long lists", conns: 32, cpu: 20 * ms, senders: each(sendsRepeatedly(1, refusal...),
			stranger.rest("POST /v1/decrypt-batch", `{"items":[`+series(340000, "{}", ",")+`]}`),
			stranger.kms("TagResource", `{"Tags":[`+series(340000, "{}", ",")+`]}`), stranger.rest("POST /v1/sys/root-access-key", `{"shares":[`+series(340000, `""`, ",")+`]}`))},
		{name: "lists at the limit", conns: 16, cpu: 50 * ms, senders: each(sendsRepeatedly(1, refusal...),
			stranger.rest("POST /v1/decrypt-batch", `{"items":[`+series(50000, "{}", ",")+`]}`))},
		{name: "many members", conns: 32, cpu: 20 * ms, senders: each(sendsRepeatedly(1, refusal...),
			append(stranger.everyDoor("{"+series(100000, `"#":0`, ",")+"}"),
				stranger.kms("Encrypt", `{"EncryptionContext":{`+series(90000, `"#":""`, ",")+"}}"))...)},
		{name: "many form fields", conns: 28, cpu: 20 * ms, senders: each(sendsRepeatedly(1, refusal...),
			stranger.everyDoor(series(120000, "a#=", "&"))...)},
		{name: "wrong secrets", conns: 700, senders: each(sendsRepeatedly(1, refusal...), stranger.everyDoor("{}")...)},
		{name: "open pages", conns: 64, senders: each(sendsRepeatedly(10, 200), stranger.rest("GET /v1/openapi.json",
			""), stranger.rest("GET /ui/sign-in", ""), stranger.rest("GET /v1/sys/health", ""))},
		{name: "open pages unread", conns: 500, cpu: 5 * ms, senders: each(stopsReading, stranger.rest("GET /v1/openapi.json", ""))},

		// Tenants.
		{name: "encryptions", conns: 256, cpu: ms / 2, senders: each(sendsRepeatedly(20, 200),
			n.rest("POST /v1/keys/alias%2Fplain/encrypt", `{"plaintext":"eA=="}`),
			n.kms("Encrypt", `{"KeyId":"alias/plain","Plaintext":"eA=="}`), n.vault("transit/encrypt/plain", `{"plaintext":"eA=="}`))},
		{name: "batches", conns: 128, cpu: 40 * ms, senders: each(sendsRepeatedly(1, 200), dataKeys(500))},
		{name: "batches unread", conns: 300, cpu: 60 * ms, memory: 384 * mebibyte, senders: each(stopsReading, dataKeys(500))},
		{name: "waits for an index", conns: 1024, senders: each(sendsRepeatedly(1, 412),
			n.rest("POST /v1/random", `{"number_of_bytes":1}`, "Lockstep-Min-Index", "1.99999999"))},
		{name: "RSA keys", conns: 100, cpu: 200 * ms, senders: each(sendsRepeatedly(1, 200),
			n.rest("POST /v1/keys/alias%2Fplain/generate-data-key-pair", `{"key_pair_spec":"RSA_2048"}`))},
		{name: "signatures", conns: 400, cpu: 15 * ms, senders: each(sendsRepeatedly(2, 200), signatures(1))},
		{name: "abandoned signatures", conns: 32, cpu: 100 * ms, senders: each(halfCloses, signatures(1000))},
		{name: "costly policy", conns: 300, cpu: 10 * ms,
			senders: each(sendsRepeatedly(2, 400), n.rest("POST /v1/keys/alias%2Fguarded/encrypt", matched))},
		{name: "costly policy in batches", conns: 16, cpu: 200 * ms, senders: each(sendsRepeatedly(1, 200),
			n.rest("POST /v1/keys/alias%2Fguarded/encrypt-batch", `{"items":[`+series(200, matched, ",")+`]}`))},
		{name: "simulations", conns: 32, cpu: 100 * ms,
			senders: each(sendsRepeatedly(2, 200),
				n.query("iam", "Action=SimulatePrincipalPolicy&Version=2010-05-08&PolicySourceArn="+url.QueryEscape(
					n.user)+"&"+series(100, "ActionNames.member.#=kms:Encrypt", "&")))},
		{name: "listings and searches", conns: 128, cpu: 20 * ms,
			senders: each(sendsRepeatedly(3, 200), n.rest("GET /v1/keys?limit=1000", ""),
				n.rest("GET /v1/search-keys?query=aaaaaaab", ""), n.rest("GET /v1/search-keys?query=a&limit=100", ""), n.rest("POST /v1/get-resources", "{}"))},
		{name: "searches of the trail", conns: 64, cpu: 20 * ms, senders: each(sendsRepeatedly(2, 200),
			n.rest("GET /v1/audit/events?limit=1000", ""), n.rest("GET /v1/audit/events?error=none", ""))},
		{name: "changes of one key", conns: 200, cpu: 5 * ms, writes: true,
			senders: each(sendsRepeatedly(1, 200, 409, 503), n.rest("POST /v1/keys/"+n.key+"/update-key-description",
				`{"description":"mine"}`))},
		{name: "new keys", conns: 200, cpu: 5 * ms, writes: true,
			senders: each(sendsRepeatedly(2, 201), n.rest("POST /v1/keys", "{}"))},
	}
}

// series joins n copies of item, replacing # with a counter that starts at 1.
func series(n int, item, between string) string {
	all := make([]string, n)
	for i := range all {
		all[i] = strings.ReplaceAll(item, "#", fmt.Sprint(i+1))
	}
	return strings.Join(all, between)
}

func shortened(by int, all []message) (short []message) {
	for _, m := range all {
		short = append(short, m.short(by))
	}
	return short
}

// clientHello returns the first message of a TLS handshake.
func clientHello(t *testing.T) string {
	ours, theirs := net.Pipe()
	defer theirs.Close()
	go func() {
		_ = tls.Client(ours, &tls.Config{ServerName: "node", NextProtos: []string{string(transport.ChannelRaft)}}).HandshakeContext(t.Context())
	}()
	b := make([]byte, 4096)
	n, err := theirs.Read(b)
	if err != nil {
		t.Fatal(err)
	}
	return string(b[:n])
}

// noisy builds the requests of a tenant that overloads the node.
type noisy struct {
	t *testing.T
	credentials
	key, user string
}

func newAccount(t *testing.T, c *testcluster.Cluster, name string) credentials {
	a, err := c.Client().CreateAccount(background(t), &kms.CreateAccountRequest{Name: name})
	if err != nil {
		t.Fatal(err)
	}
	return credentials{id: a.AccessKeyID, secret: string(a.SecretAccessKey)}
}

// newNoisy creates an account with resources that are expensive to use.
func newNoisy(t *testing.T, c *testcluster.Cluster) *noisy {
	n := &noisy{t: t, credentials: newAccount(t, c, "noisy")}
	a := &author{t: t, c: c}
	a.Callers = map[string]caller{"root": basic(n.id, n.secret)}
	key := func(alias, format string, args ...any) string {
		id := a.do("root", "POST /v1/keys", format, args...).at("key.key_id")
		a.do("root", "POST /v1/aliases", `{"name":%s,"target_key_id":%s}`, "alias/"+alias, id)
		return id
	}
	n.key, n.user = key("plain", "{}"), a.do("root", "POST /v1/users", `{"name":"ann"}`).at("user.arn")
	key("rsa", `{"key_spec":"RSA_3072","key_usage":"SIGN_VERIFY"}`)
	root := `"Effect":"Allow","Resource":"*","Principal":{"AWS":"` + strings.Replace(n.user, "user/ann", "root", 1) + `"}`
	key("guarded", `{"policy":%s}`, `{"Version":"2012-10-17","Statement":[{`+root+`,"NotAction":"kms:Encrypt"},{`+root+
		`,"Action":"kms:Encrypt","Condition":{"StringLike":{"kms:EncryptionContext:a":[`+series(9, `"*`+strings.Repeat("a?", 100)+`#*"`, ",")+`]}}}]}`)
	cl := c.NewClient(n.id, n.secret, c.Leader())
	var all sync.WaitGroup
	for range 10 {
		all.Go(func() {
			for range 20 {
				if _, err := cl.CreateKey(background(t), &kms.CreateKeyRequest{Description: strings.Repeat("a", 8192)}); err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
	return n
}

// everyDoor returns a request with the same body for each door.
func (n *noisy) everyDoor(body string) []message {
	return []message{n.rest("POST /v1/decrypt", body), n.rest("POST /v1/sys/root-access-key", body), n.rest("POST /ui/sign-in", body), n.kms("Decrypt", body),
		n.query("sts", body), n.vault("transit/decrypt/plain", body), n.message("kms-xks-proxy", "POST /xks/us-east-1/kms/xks/v1/health", body)}
}

func (n *noisy) rest(call, body string, header ...string) message {
	return n.message("", call, body, append(header, "Authorization", basic(n.id, n.secret).Authorization)...)
}

func (n *noisy) kms(action, body string) message {
	return n.message("kms", "POST /", body, "X-Amz-Target", "TrentService."+action, "Content-Type", "application/x-amz-json-1.1")
}

func (n *noisy) query(service, form string) message {
	return n.message(service, "POST /", form, "Content-Type", "application/x-www-form-urlencoded")
}

func (n *noisy) vault(path, body string) message {
	return message{vaultPort, n.message("", "POST /v1/"+path, body, "X-Vault-Token", n.id+"."+n.secret).bytes}
}

// message returns a request in wire format. It is signed if service is not empty.
func (n *noisy) message(service, call, body string, header ...string) message {
	method, path, _ := strings.Cut(call, " ")
	q, err := http.NewRequest(method, "http://127.0.0.1"+path, strings.NewReader(body))
	if err != nil {
		n.t.Fatal(err)
	}
	for pair := range slices.Chunk(header, 2) {
		q.Header.Set(pair[0], pair[1])
	}
	if service != "" {
		sum := sha256.Sum256([]byte(body))
		by := aws.Credentials{AccessKeyID: n.id, SecretAccessKey: n.secret}
		if err := v4.NewSigner().SignHTTP(q.Context(), by, q, hex.EncodeToString(sum[:]), service, "us-east-1", time.Now()); err != nil {
			n.t.Fatal(err)
		}
	}
	var out strings.Builder
	if err := q.Write(&out); err != nil {
		n.t.Fatal(err)
	}
	return message{apiPort, out.String()}
}

package main

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/bench/lab"
)

const callTimeout = 10 * time.Second

// bench is a node with an ordinary and an external key, and the proxy of its key store.
type bench struct {
	options
	node, proxy        *lab.Cluster
	ordinary, external requests

	mu    sync.Mutex
	waits []time.Duration // guarded by mu; how long each call to the hanging proxy took
}

// requests are the signed requests for one key. A signature is valid for five minutes.
type requests struct{ encrypt, decrypt lab.Request }

func (b *bench) start(ctx context.Context, dir string) error {
	cert, err := lab.NewCertificate(dir)
	if err != nil {
		return err
	}
	b.proxy, err = lab.StartDev(ctx, lab.DevOptions{Dir: dir, DataDir: filepath.Join(dir, "proxy"), Nodes: 1,
		BasePort: b.basePort + 10})
	if err != nil {
		return err
	}
	if err := b.proxy.RestartWithTLS(ctx, cert); err != nil {
		return err
	}
	if b.node, err = lab.StartDev(ctx, lab.DevOptions{Dir: dir, Nodes: 1, BasePort: b.basePort}); err != nil {
		return err
	}
	return b.node.RestartWithSettings(ctx, "LOCKSTEP_KEY_STORE_HOSTS="+b.proxy.Nodes[0].Address(),
		"LOCKSTEP_KEY_STORE_CA_FILE="+cert.CertFile, "LOCKSTEP_LOG_LEVEL=error")
}

func (b *bench) close() {
	for _, c := range []*lab.Cluster{b.node, b.proxy} {
		if c != nil {
			c.Close()
		}
	}
}

func (b *bench) createKeys(ctx context.Context) error {
	behind, err := b.proxy.CreateKey(ctx, b.proxy.Nodes[0])
	if err != nil {
		return err
	}
	_, store, err := b.call("CreateCustomKeyStore", `{"CustomKeyStoreName":"bench",
		"CustomKeyStoreType":"EXTERNAL_KEY_STORE","XksProxyConnectivity":"PUBLIC_ENDPOINT",
		"XksProxyUriEndpoint":%q,"XksProxyUriPath":"/xks/us-east-1/kms/xks/v1",
		"XksProxyAuthenticationCredential":{"AccessKeyId":%q,"RawSecretAccessKey":%q}}`,
		b.proxy.Nodes[0].URL, b.proxy.Root().ID, b.proxy.Root().Secret)
	if err != nil {
		return err
	}
	if _, _, err := b.call("ConnectCustomKeyStore", `{"CustomKeyStoreId":%q}`, store.CustomKeyStoreID); err != nil {
		return err
	}
	if b.ordinary, err = b.createKey(`{}`); err != nil {
		return err
	}
	b.external, err = b.createKey(`{"Origin":"EXTERNAL_KEY_STORE","CustomKeyStoreId":%q,"XksKeyId":%q}`,
		store.CustomKeyStoreID, behind)
	return err
}

func (b *bench) createKey(format string, args ...any) (r requests, err error) {
	_, a, err := b.call("CreateKey", format, args...)
	if err != nil {
		return r, err
	}
	r.encrypt, a, err = b.call("Encrypt", `{"KeyId":%q,"Plaintext":%q}`, a.KeyMetadata.KeyID,
		base64.StdEncoding.EncodeToString(make([]byte, 32)))
	if err != nil {
		return r, err
	}
	r.decrypt, _, err = b.call("Decrypt", `{"CiphertextBlob":%q}`, a.CiphertextBlob)
	return r, err
}

// answer holds the fields of AWS KMS's responses that the set-up reads.
type answer struct {
	CustomKeyStoreID, CiphertextBlob string
	KeyMetadata                      struct{ KeyID string }
}

// call sends one request to the node's AWS door. It also returns the request, for sending it again.
func (b *bench) call(operation, format string, args ...any) (r lab.Request, a answer, err error) {
	url, body := b.node.Nodes[0].URL+"/", fmt.Sprintf(format, args...)
	headers, err := b.node.Root().Sign(url, "TrentService."+operation, body)
	if err != nil {
		return nil, a, err
	}
	address, r, err := lab.NewRequest(url, body, headers...)
	if err != nil {
		return nil, a, err
	}
	conn, err := lab.Dial(address)
	if err != nil {
		return nil, a, err
	}
	defer conn.Close()
	status, text, err := conn.Do(r, callTimeout)
	if err != nil {
		return nil, a, err
	}
	if status != http.StatusOK {
		return nil, a, &lab.StatusError{Request: operation, Status: status, Body: text}
	}
	err = json.Unmarshal(text, &a)
	return r, a, err
}

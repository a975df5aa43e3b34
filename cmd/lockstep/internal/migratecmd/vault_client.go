package migratecmd

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/transport"
)

const (
	vaultTimeout          = time.Minute
	vaultMaxResponseBytes = 64 << 20

	// The pause between two tries doubles, so a request is given up after about six seconds.
	vaultTries      = 7
	vaultFirstPause = 100 * time.Millisecond
	vaultMaxPause   = 30 * time.Second // A longer Retry-After is cut to this.
)

// vaultServer is a client for the paths below one mount of Vault or OpenBao.
type vaultServer struct {
	*vaultConnection
	mount string // without slashes at its ends; "" for all of Vault
}

// vaultConnection is what the clients of all mounts share.
type vaultConnection struct {
	http       *http.Client
	addr       *url.URL
	token      kms.SensitiveString
	namespace  string
	firstPause time.Duration
	answered   atomic.Bool // Vault has answered before, so its address is not mistyped.
	isLockstep atomic.Bool // The variables of 'lockstep dev' lead to the cluster itself.
	listed     []string    // the paths of the folders that were listed, which happens one at a time
}

// at returns a client for another mount.
func (s *vaultServer) at(mount string) *vaultServer {
	return &vaultServer{s.vaultConnection, strings.Trim(mount, "/")}
}

// vaultError is an answer of Vault's that is not a success.
type vaultError struct {
	request, text string
	status        int
	retryAfter    time.Duration
	// isAbsence says that Vault itself has found nothing there. A proxy's 404, or that of a missing mount, does not.
	isAbsence bool
}

func (e *vaultError) Error() string {
	return fmt.Sprintf("%s: Vault returned %d: %.300s", e.request, e.status, e.text)
}

// vaultStatus returns the HTTP status of the answer behind err, or 0 if there was none.
func vaultStatus(err error) int {
	if e, ok := errors.AsType[*vaultError](err); ok {
		return e.status
	}
	return 0
}

// errVaultUnreachable replaces the network's error. The CLI adds advice to the network errors that it recognizes, and
// that advice is about reaching the cluster.
var errVaultUnreachable = errors.New("cannot reach Vault")

func (a commands) vaultEnv(name string) string {
	return cmp.Or(a.Env("VAULT_"+name), a.Env("BAO_"+name))
}

// vaultServer creates a client from the environment variables that Vault's own CLI uses.
func (a commands) vaultServer(o vaultOptions) (*vaultServer, error) {
	u, err := url.Parse(cmp.Or(o.addr, a.vaultEnv("ADDR")))
	if err != nil || u.Host == "" || u.Scheme != "https" && u.Scheme != "http" {
		return nil, cli.UsageErrorf("specify the Vault URL in VAULT_ADDR or with --from, or saved keys with --file")
	}
	if u.Scheme == "http" && u.Hostname() != "localhost" && !net.ParseIP(u.Hostname()).IsLoopback() {
		return nil, cli.UsageErrorf("a token that can export keys must not cross the network unencrypted: use https, " +
			"or a tunnel to 127.0.0.1")
	}
	token := a.vaultEnv("TOKEN")
	if home := cmp.Or(a.Env("HOME"), a.Env("USERPROFILE")); token == "" && home != "" {
		saved, _ := a.ReadText(filepath.Join(home, ".vault-token")) // A missing token is reported below.
		token = string(saved)
	}
	if token = strings.TrimSpace(token); token == "" {
		return nil, cli.UsageErrorf("no Vault token was found: set VAULT_TOKEN, or run 'vault login'")
	}
	config := &tls.Config{ServerName: a.vaultEnv("TLS_SERVER_NAME")}
	if config.RootCAs, err = a.vaultRoots(); err != nil {
		return nil, err
	}
	if config.Certificates, err = a.vaultClientCertificate(); err != nil {
		return nil, err
	}
	c := &vaultConnection{
		addr: u, token: kms.SensitiveString(token), namespace: a.vaultEnv("NAMESPACE"), firstPause: vaultFirstPause,
		http: &http.Client{
			Timeout:   vaultTimeout,
			Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: config},
			// Following a redirect would forward the token.
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
	}
	return &vaultServer{c, strings.Trim(o.mount, "/")}, nil
}

// vaultRoots returns the CAs of VAULT_CACERT, or else those of the files below VAULT_CAPATH, or else nil.
func (a commands) vaultRoots() (*x509.CertPool, error) {
	variable, root := "VAULT_CACERT", a.vaultEnv("CACERT")
	if root == "" {
		variable, root = "VAULT_CAPATH", a.vaultEnv("CAPATH")
	}
	if root == "" {
		return nil, nil
	}
	pool, found := x509.NewCertPool(), false
	read := func(file string) error {
		certificates, err := a.ReadPEM(file)
		found = pool.AppendCertsFromPEM(certificates) || found
		return err
	}
	var err error
	if variable == "VAULT_CACERT" {
		err = read(root)
	} else {
		err = fs.WalkDir(os.DirFS(root), ".", func(name string, entry fs.DirEntry, err error) error {
			if err == nil && !entry.IsDir() {
				_ = read(filepath.Join(root, name)) // Such folders often have other files, too.
			}
			return err
		})
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s=%s: %w", variable, root, err)
	case !found:
		return nil, fmt.Errorf("%s: %s holds no certificate", variable, root)
	}
	return pool, nil
}

func (a commands) vaultClientCertificate() ([]tls.Certificate, error) {
	certificateFile, keyFile := a.vaultEnv("CLIENT_CERT"), a.vaultEnv("CLIENT_KEY")
	switch {
	case certificateFile == "" && keyFile == "":
		return nil, nil
	case certificateFile == "" || keyFile == "":
		return nil, cli.UsageErrorf("set both VAULT_CLIENT_CERT and VAULT_CLIENT_KEY, or neither")
	}
	certificate, err := a.ReadPEM(certificateFile)
	if err != nil {
		return nil, fmt.Errorf("VAULT_CLIENT_CERT: %w", err)
	}
	key, err := a.ReadPEM(keyFile)
	if err != nil {
		return nil, fmt.Errorf("VAULT_CLIENT_KEY: %w", err)
	}
	defer clear(key)
	pair, err := transport.ParsePair(certificate, key)
	if err != nil {
		return nil, fmt.Errorf("VAULT_CLIENT_CERT and VAULT_CLIENT_KEY: %w", err)
	}
	return []tls.Certificate{pair}, nil
}

// call sends a request and decodes the answer's "data" into data. It tries again while Vault is busy or behind.
func (s *vaultServer) call(ctx context.Context, method, path string, in map[string]any, data any) error {
	return s.retry(ctx, s.mayPass, func() error { return s.callOnce(ctx, method, path, in, data) })
}

func (s *vaultServer) get(ctx context.Context, path string, data any) error {
	return s.call(ctx, http.MethodGet, path, nil, data)
}

// mayPass reports whether a later try may succeed. The statuses are those that Vault's own client retries.
func (s *vaultServer) mayPass(err error) bool {
	switch status := vaultStatus(err); status {
	case 0:
		return errors.Is(err, errVaultUnreachable) && s.answered.Load()
	case http.StatusPreconditionFailed, http.StatusTooManyRequests:
		return true
	default:
		return status >= 500 && status != http.StatusNotImplemented
	}
}

func (s *vaultServer) retry(ctx context.Context, mayPass func(error) bool, try func() error) error {
	for n := 0; ; n++ {
		err := try()
		if err == nil || n == vaultTries-1 || !mayPass(err) {
			return err
		}
		pause := s.firstPause << n
		if e, ok := errors.AsType[*vaultError](err); ok {
			pause = max(pause, e.retryAfter)
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(pause):
		}
	}
}

func (s *vaultServer) callOnce(ctx context.Context, method, path string, in map[string]any, data any) error {
	q, err := s.newRequest(ctx, method, path, in)
	if err != nil {
		return err
	}
	r, err := s.http.Do(q)
	if err != nil {
		return explainVaultTransport(err)
	}
	defer r.Body.Close()
	s.answered.Store(true)
	if r.Header.Get(wire.HeaderIndex) != "" {
		s.isLockstep.Store(true)
	}
	raw, err := io.ReadAll(io.LimitReader(r.Body, vaultMaxResponseBytes+1))
	defer clear(raw)
	if err != nil {
		return explainVaultTransport(err)
	}
	request := method + " " + q.URL.Path
	if len(raw) > vaultMaxResponseBytes {
		return fmt.Errorf("%s: the response is larger than %d MiB", request, vaultMaxResponseBytes>>20)
	}
	answer := struct {
		Data   any
		Errors []string
	}{Data: data}
	err = json.Unmarshal(raw, &answer)
	switch {
	case r.StatusCode/100 == 3:
		return fmt.Errorf("%s: redirects are not followed: specify the URL of the active Vault node", request)
	case r.StatusCode/100 != 2:
		text := strings.Join(strings.Fields(strings.Join(answer.Errors, "; ")), " ")
		seconds, _ := strconv.ParseUint(r.Header.Get("Retry-After"), 10, 16)
		return &vaultError{request, cmp.Or(text, http.StatusText(r.StatusCode)), r.StatusCode,
			min(time.Duration(seconds)*time.Second, vaultMaxPause),
			r.StatusCode == http.StatusNotFound && answer.Errors != nil && text == ""}
	case data != nil && err != nil: // err is not reported, because it may quote the answer.
		return fmt.Errorf("%s: the response is not in the expected Vault format", request)
	}
	return nil
}

func (s *vaultServer) newRequest(ctx context.Context, method, path string, in map[string]any) (*http.Request, error) {
	var body []byte
	var err error
	if in != nil {
		if body, err = json.Marshal(in); err != nil {
			return nil, err
		}
	}
	address := s.addr.JoinPath("v1", escapePath(s.mount)).String() + "/" + path
	q, err := http.NewRequestWithContext(ctx, method, address, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	q.Header.Set("X-Vault-Token", string(s.token))
	q.Header.Set("X-Vault-Request", "true")
	if s.namespace != "" {
		q.Header.Set("X-Vault-Namespace", s.namespace)
	}
	return q, nil
}

// escapePath escapes a path for a URL, and keeps its slashes.
func escapePath(path string) string { return (&url.URL{Path: path}).EscapedPath() }

func explainVaultTransport(err error) error {
	if _, untrusted := errors.AsType[x509.UnknownAuthorityError](err); untrusted {
		return errors.New("the Vault certificate is not trusted: set VAULT_CACERT to its CA file")
	}
	// crypto/tls has no exported type for the alerts of the other side.
	if text := err.Error(); strings.Contains(text, "remote error: tls") && strings.Contains(text, "certificate") {
		return fmt.Errorf("the connection needs a client certificate that Vault trusts: set VAULT_CLIENT_CERT and "+
			"VAULT_CLIENT_KEY (%v)", err)
	}
	return fmt.Errorf("%w: %v", errVaultUnreachable, err)
}

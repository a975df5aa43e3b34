package migratecmd

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

const (
	vaultTimeout          = time.Minute
	vaultMaxResponseBytes = 16 << 20
	// name prefix of the temporary public keys under which Vault wraps material
	vaultTempKeyPrefix = "lockstep-migrate-"
)

// vaultServer is a client for a transit engine of Vault or OpenBao.
type vaultServer struct {
	http      *http.Client
	base      *url.URL // URL of the mount
	token     kms.SensitiveString
	namespace string
}

// vaultServer creates a client from the environment variables that Vault's own CLI uses.
func (a commands) vaultServer(o vaultOptions) (*vaultServer, error) {
	env := func(name string) string { return cmp.Or(a.Env("VAULT_"+name), a.Env("BAO_"+name)) }
	u, err := url.Parse(cmp.Or(o.addr, env("ADDR")))
	if err != nil || u.Host == "" || u.Scheme != "https" && u.Scheme != "http" {
		return nil, cli.UsageErrorf("give Vault's URL in VAULT_ADDR or with --from, or saved keys with --file")
	}
	if u.Scheme == "http" && u.Hostname() != "localhost" && !net.ParseIP(u.Hostname()).IsLoopback() {
		return nil, cli.UsageErrorf("a token that can export keys must not cross the network in clear: use https, or " +
			"a tunnel to 127.0.0.1")
	}
	token := env("TOKEN")
	if home := cmp.Or(a.Env("HOME"), a.Env("USERPROFILE")); token == "" && home != "" {
		saved, _ := a.ReadText(filepath.Join(home, ".vault-token")) // A missing token is reported below.
		token = string(saved)
	}
	if token = strings.TrimSpace(token); token == "" {
		return nil, cli.UsageErrorf("there is no token for Vault: set VAULT_TOKEN, or run 'vault login'")
	}
	config := &tls.Config{ServerName: env("TLS_SERVER_NAME")}
	if file := env("CACERT"); file != "" {
		certificates, err := a.ReadPEM(file)
		if err != nil {
			return nil, fmt.Errorf("VAULT_CACERT: %w", err)
		}
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(certificates) {
			return nil, fmt.Errorf("VAULT_CACERT: %s holds no certificate", file)
		}
	}
	return &vaultServer{base: u.JoinPath("v1", o.mount), token: kms.SensitiveString(token), namespace: env("NAMESPACE"),
		http: &http.Client{Timeout: vaultTimeout, Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: config},
			CheckRedirect: func(*http.Request, []*http.Request) error { // A redirect would forward the token.
				return errors.New("redirects are not followed: give the URL of Vault's active node")
			}}}, nil
}

// call sends a request and decodes the response's "data" field into data.
func (s *vaultServer) call(ctx context.Context, method, path string, in map[string]any, data any) (err error) {
	var body []byte
	if in != nil {
		if body, err = json.Marshal(in); err != nil {
			return err
		}
	}
	q, err := http.NewRequestWithContext(ctx, method, strings.TrimSuffix(s.base.String(), "/")+"/"+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	q.Header.Set("X-Vault-Token", string(s.token))
	q.Header.Set("X-Vault-Request", "true")
	if s.namespace != "" {
		q.Header.Set("X-Vault-Namespace", s.namespace)
	}
	r, err := s.http.Do(q)
	if _, untrusted := errors.AsType[x509.UnknownAuthorityError](err); untrusted {
		return errors.New("the certificate of Vault is not trusted: set VAULT_CACERT to the file of its CA")
	}
	if err != nil {
		// Use %v and not %w. The CLI adds advice to the network errors that it recognizes, and that advice is about
		// reaching the cluster, not Vault.
		return fmt.Errorf("cannot reach Vault: %v", err)
	}
	defer r.Body.Close()
	raw, err := io.ReadAll(io.LimitReader(r.Body, vaultMaxResponseBytes))
	defer clear(raw)
	if err != nil {
		return fmt.Errorf("cannot read Vault's answer: %v", err)
	}
	answer := struct {
		Data   any
		Errors []string
	}{Data: data}
	err = json.Unmarshal(raw, &answer)
	switch {
	case r.StatusCode/100 != 2:
		said := cmp.Or(strings.Join(strings.Fields(strings.Join(answer.Errors, "; ")), " "), http.StatusText(r.StatusCode))
		return fmt.Errorf("%s %s: Vault answers %d: %.300s", method, q.URL.Path, r.StatusCode, said)
	case data != nil && err != nil: // Do not report err, because it may quote the response.
		return fmt.Errorf("%s %s: the answer is not one of Vault's transit engine", method, q.URL.Path)
	}
	return nil
}

func (s *vaultServer) list(ctx context.Context) ([]string, error) {
	var data struct{ Keys []string }
	if err := s.call(ctx, http.MethodGet, "keys?list=true", nil, &data); err != nil {
		return nil, fmt.Errorf("no transit keys were found: %w", err)
	}
	return slices.DeleteFunc(data.Keys, func(name string) bool { return strings.HasPrefix(name, vaultTempKeyPrefix) }),
		nil
}

func (s *vaultServer) describe(ctx context.Context, name string) (*vaultKey, error) {
	k := &vaultKey{}
	err := s.call(ctx, http.MethodGet, "keys/"+url.PathEscape(name), nil, k)
	k.Name = name
	return k, err
}

// export returns the plaintext material of a key of the given type. Vault keeps an HMAC key with every key, whatever
// its type. Pass the type "hmac" to get that HMAC key.
func (s *vaultServer) export(ctx context.Context, name, keyType string) (vaultVersions, error) {
	part := "signing-key"
	switch vaultSpecs[keyType] {
	case kms.SymmetricDefault:
		part = "encryption-key"
	case kms.HMAC256:
		part = "hmac-key"
	}
	var data vaultExport
	if err := s.call(ctx, http.MethodGet, "export/"+part+"/"+url.PathEscape(name), nil, &data); err != nil {
		return nil, err
	}
	return data.versions(keyType)
}

// backup fetches a key's backup and stores its material in k.
func (s *vaultServer) backup(ctx context.Context, k *vaultKey) error {
	var data struct{ Backup kms.Sensitive }
	if err := s.call(ctx, http.MethodGet, "backup/"+url.PathEscape(k.Name), nil, &data); err != nil {
		return err
	}
	defer clear(data.Backup)
	saved, err := parseVaultBackup(data.Backup)
	if err == nil {
		k.Material, k.HMAC = saved.Material, saved.HMAC
	}
	return err
}

// exportWrapped returns the versions of a key, encrypted under the 3072-bit RSA public key spki. Vault must hold that
// public key as a temporary transit key during the export.
func (s *vaultServer) exportWrapped(ctx context.Context, name string, spki []byte,
	o *vaultOutcome) (map[int][]byte, error) {
	ctx = context.WithoutCancel(ctx) // An interruption must not leave the temporary key behind.
	temporary := vaultTempKeyPrefix + strings.ToLower(rand.Text())
	public := string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: spki}))
	if err := s.call(ctx, http.MethodPut, "keys/"+temporary+"/import", map[string]any{"type": "rsa-3072", "public_key": public}, nil); err != nil {
		return nil, err
	}
	var data struct{ Keys map[int][]byte }
	err := s.call(ctx, http.MethodGet, "byok-export/"+temporary+"/"+url.PathEscape(name), nil, &data)
	left := s.call(ctx, http.MethodPut, "keys/"+temporary+"/config", map[string]any{"deletion_allowed": true}, nil)
	if left == nil {
		left = s.call(ctx, http.MethodDelete, "keys/"+temporary, nil, nil)
	}
	if left != nil {
		o.addNote("The public key %s is left in Vault, and nothing needs it: %s", temporary, cli.OneLine(left))
	}
	return data.Keys, err
}

// encrypt returns a ciphertext of the key's newest version. The derivation context is in base64.
func (s *vaultServer) encrypt(ctx context.Context, name string, plaintext []byte, derivation string) (string, error) {
	var data struct{ Ciphertext string }
	err := s.call(ctx, http.MethodPut, "encrypt/"+url.PathEscape(name), map[string]any{"plaintext": plaintext, "context": derivation}, &data)
	return data.Ciphertext, err
}

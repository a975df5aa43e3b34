package migratecmd

import (
	"encoding/base64"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

// Complete migrations are tested in integration/clients/fromvault.

func TestVaultTypesOfBothForks(t *testing.T) {
	for members, want := range map[string]string{`"type":10,"key_size":32`: "hmac", `"type":11,"key_size":32`: "hmac",
		`"type":11`: "xchacha20-poly1305", `"type":10`: "number 10", `"type":12`: "number 12", `"type":-1`: "number -1"} {
		if k, err := parseVaultBackup([]byte(`{"policy":{"name":"a","keys":{"1":{}},` + members + `}}`)); err != nil || k.Type != want {
			t.Errorf("%s: %+v, %v", members, k, err)
		}
	}
}

func TestVaultTokenStaysWithVault(t *testing.T) {
	a := commands{&cli.App{Streams: cli.Streams{Env: func(name string) string { return map[string]string{"VAULT_TOKEN": "token"}[name] }}}}
	if _, err := a.vaultServer(vaultOptions{addr: "http://vault.invalid"}); !cli.IsUsageError(err) { // nothing is sent
		t.Errorf("plain HTTP: %v", err)
	}
	elsewhere := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the redirect was followed") }))
	defer elsewhere.Close()
	standby := httptest.NewServer(http.RedirectHandler(elsewhere.URL, http.StatusTemporaryRedirect))
	defer standby.Close()
	untrusted := httptest.NewTLSServer(http.NotFoundHandler())
	defer untrusted.Close()
	for addr, remedy := range map[string]string{standby.URL: "active Vault node", untrusted.URL: "VAULT_CACERT"} {
		s, err := a.vaultServer(vaultOptions{addr: addr, mount: "transit"})
		if err == nil {
			_, err = s.list(t.Context(), false)
		}
		if err == nil || !strings.Contains(err.Error(), remedy) {
			t.Errorf("%v does not say %q", err, remedy)
		}
	}
}

func FuzzVaultFile(f *testing.F) {
	for _, seed := range []string{
		`{"data":{"name":"a","type":"ed25519","keys":{"1":"AAAA","2":"-----BEGIN "}}}`,
		`{"data":{"name":"a","type":"hmac","latest_version":9223372036854775807,"min_decryption_version":9223372036854775807}}`,
		`{"policy":{"name":"a","type":1,"latest_version":1,"keys":{"1":{"ec_d":7}}},"archived_keys":{"keys":[{}]}}`,
		`{"policy":{"name":"a","type":3,"latest_version":1,"keys":{"1":{"rsa_key":{"N":15,"E":3,"D":null,"Primes":[0,5]}}}}}`,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, file []byte) {
		for _, file := range [][]byte{file, base64.StdEncoding.AppendEncode(nil, file)} {
			k, err := parseVaultFile(file)
			if err != nil || k.checkMovable(k.firstVersion(false)) != nil {
				continue
			}
			if targets, err := (&vaultMigration{targetMount: kms.TransitMount}).planTargets(k); err == nil &&
				len(targets[0].material[k.Latest]) == 0 {
				t.Errorf("%+v would be moved without its newest version", k)
			}
		}
	})
}

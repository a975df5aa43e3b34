package provider

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/seal/tpm/tpmtest"
)

func emptyEnv(string) string { return "" }

func TestAddresses(t *testing.T) {
	for at, good := range map[string]bool{
		"file:/etc/k": true, "aws-kms:alias/k": true, "aws-kms:arn:aws:kms:eu-west-1:111122223333:key/x": true,
		"": false, "tpm:/dev/tpmrm0": true, "tpm:": false, "peer:": false, "file:": false, "aws-kms:": false, "/etc/k": false, "kms:k": false,
	} {
		if _, err := newWith(at, emptyEnv); (err == nil) != good {
			t.Errorf("%q: %v", at, err)
		}
	}
	for endpoint, good := range map[string]bool{"https://kms.example.com:8200": true, "http://127.0.0.1:1": true, "http://[::1]:1": true,
		"http://kms.example.com": false, "kms.example.com": false, "ftp://127.0.0.1": false, "https://u:p@kms.example.com": false} {
		_, err := newWith("aws-kms:k", func(name string) string {
			if name == "AWS_ENDPOINT_URL_KMS" {
				return endpoint
			}
			return ""
		})
		if (err == nil) != good {
			t.Errorf("%s: %v", endpoint, err)
		}
	}
	for key, endpoint := range map[string]string{"k": "https://kms.us-east-1.amazonaws.com", "arn:aws:kms:eu-west-1:111122223333:key/x": "https://kms.eu-west-1.amazonaws.com",
		"arn:aws-cn:kms:cn-north-1:111122223333:key/x": "https://kms.cn-north-1.amazonaws.com.cn"} {
		if k, err := newKMS(key, emptyEnv); err != nil || k.Endpoint != endpoint {
			t.Errorf("%s is asked at %s, %v", key, k.Endpoint, err)
		}
	}
}

// barrier returns the configuration and keys of a new cluster.
func barrier(t *testing.T) (seal.Config, *seal.Barrier) {
	t.Helper()
	c, _, b, err := seal.Initialize(seal.Params{Shares: 3, Threshold: 2, AllowUnlocked: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Wipe)
	return c, b
}

// checkUnseals wraps a key with the provider and checks that it unseals the cluster.
func checkUnseals(t *testing.T, p Provider) {
	t.Helper()
	c, b := barrier(t)
	w, err := Wrap(t.Context(), p, b, c)
	if err != nil {
		t.Fatal(err)
	}
	if c, err = b.WithWrappers(c, []seal.Wrapper{w}); err != nil {
		t.Fatal(err)
	}
	opened, err := Open(t.Context(), p, c, w, true)
	if err != nil {
		t.Fatal(err)
	}
	opened.Wipe()
	other, _ := barrier(t)
	if _, err := Open(t.Context(), p, other, w, true); err == nil {
		t.Error("it opens for another cluster")
	}
}

func TestKeyFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "unseal.key")
	if err := WriteFile(path); err != nil {
		t.Fatal(err)
	}
	first, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := WriteFile(path); err == nil {
		t.Error("a key file was replaced")
	}
	p, err := newWith("file:"+path, emptyEnv)
	if err != nil {
		t.Fatal(err)
	}
	checkUnseals(t, p)
	if info, err := os.Stat(path); err != nil || platform.PrivateModes && info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info.Mode(), err)
	}

	c, b := barrier(t)
	w, err := Wrap(t.Context(), p, b, c)
	if err != nil {
		t.Fatal(err)
	}
	refused := func(what, says string) {
		t.Helper()
		_, err := Open(t.Context(), p, c, w, true)
		if err == nil || !strings.Contains(err.Error(), says) || strings.Contains(err.Error(), string(first[len(fileHeader):])) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if platform.PrivateModes {
		// modes that systemd and Kubernetes give to such files
		for _, mode := range []os.FileMode{0o400, 0o440, 0o640} {
			if err := os.Chmod(path, mode); err != nil {
				t.Fatal(err)
			}
			checkUnseals(t, p)
		}
		for _, mode := range []os.FileMode{0o644, 0o604, 0o660, 0o620} {
			if err := os.Chmod(path, mode); err != nil {
				t.Fatal(err)
			}
			refused(mode.String(), "chmod 600")
		}
		onReadOnlyMount = func(string) bool { return true }
		refused("a read-only mount", "defaultMode: 0440")
		onReadOnlyMount = readOnlyMount
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	refused("no file", "no such file")
	if err := WriteFile(path); err != nil {
		t.Fatal(err)
	}
	refused("another key", "has the key file:")
	for _, text := range []string{"", "x", string(first) + "x", string(first[:40]), strings.ToUpper(string(first))} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		refused(text, "is not a key file")
	}
	if err := os.WriteFile(path, bytes.ReplaceAll(first, []byte("\n"), []byte("\r\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := p.Decrypt(t.Context(), "", w.Name, w.Key); err == nil ||
		!strings.Contains(err.Error(), "cannot be decrypted") {
		t.Errorf("a file that an editor saved: %v", err)
	}
}

func FuzzKeyFile(f *testing.F) {
	f.Add([]byte(fileHeader + strings.Repeat("0a", keySize) + "\n"))
	f.Add([]byte(fileHeader))
	f.Fuzz(func(t *testing.T, text []byte) {
		if key, err := parseFile(text); (err == nil) != (len(key) == keySize) {
			t.Errorf("%q: %d bytes, %v", text, len(key), err)
		}
	})
}

// fakeKMS starts a fake AWS KMS that returns the request as the ciphertext. If answer is set, it handles the requests
// instead.
func fakeKMS(t *testing.T, answer http.HandlerFunc) (awsVariables func(string) string) {
	t.Helper()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		if answer != nil {
			answer(w, q)
			return
		}
		body, _ := io.ReadAll(q.Body)
		var m kmsRequest
		if err := json.Unmarshal(body, &m); err != nil || m.EncryptionContext["lockstep:purpose"] != "auto-unseal" || !strings.Contains(q.Header.Get("Authorization"), "/us-east-1/kms/aws4_request") {
			t.Errorf("%s %v: %s", q.Header.Get("X-Amz-Target"), q.Header, body)
		}
		out := map[string]any{"KeyId": "arn:aws:kms:us-east-1:111122223333:key/k"}
		if q.Header.Get("X-Amz-Target") == "TrentService.Encrypt" {
			out["CiphertextBlob"] = body
		} else {
			var was kmsRequest
			if json.Unmarshal(m.CiphertextBlob, &was) != nil || was.EncryptionContext["lockstep:cluster"] != m.EncryptionContext["lockstep:cluster"] {
				w.WriteHeader(http.StatusBadRequest)
				io.WriteString(w, `{"__type":"com.amazonaws.kms#InvalidCiphertextException","message":""}`)
				return
			}
			out["Plaintext"] = was.Plaintext
		}
		json.NewEncoder(w).Encode(out)
	}))
	t.Cleanup(s.Close)
	return func(name string) string {
		return map[string]string{"AWS_ENDPOINT_URL_KMS": s.URL, "AWS_ACCESS_KEY_ID": "AKIA", "AWS_SECRET_ACCESS_KEY": "hidden"}[name]
	}
}

func TestKMS(t *testing.T) {
	p, err := newWith("aws-kms:alias/k", fakeKMS(t, nil))
	if err != nil {
		t.Fatal(err)
	}
	checkUnseals(t, p)
}

// A key that was added in one region is requested in another region by the ARN of its replica key, however the address
// names it.
func TestKMSReplicaOfAMultiRegionKey(t *testing.T) {
	const east, west = "arn:aws:kms:us-east-1:111122223333:", "arn:aws:kms:eu-west-1:111122223333:"
	for _, tt := range []struct{ address, region, stored, sent string }{
		{west + "key/mrk-12", "", east + "key/mrk-12", west + "key/mrk-12"},
		{"alias/unseal", "eu-west-1", east + "key/mrk-12", west + "key/mrk-12"},
		{east + "key/mrk-12", "eu-west-1", east + "key/mrk-12", east + "key/mrk-12"},
		{"alias/unseal", "eu-west-1", east + "key/12", east + "key/12"},
	} {
		env := fakeKMS(t, func(w http.ResponseWriter, q *http.Request) {
			var m kmsRequest
			json.NewDecoder(q.Body).Decode(&m)
			json.NewEncoder(w).Encode(kmsResponse{Plaintext: []byte(m.KeyID)})
		})
		p, err := newWith(SchemeKMS+tt.address, func(name string) string {
			if name == "AWS_REGION" {
				return tt.region
			}
			return env(name)
		})
		if err != nil {
			t.Fatal(err)
		}
		if sent, err := p.Decrypt(t.Context(), "c", SchemeKMS+tt.stored, []byte{1}); string(sent) != tt.sent {
			t.Errorf("%+v: %q, %v", tt, string(sent), err)
		}
	}
}

// A bad response from a provider becomes an error that names the provider and quotes it, without secrets and cut to one
// line.
func TestKMSRefusals(t *testing.T) {
	elsewhere := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("a redirect was followed") }))
	defer elsewhere.Close()
	for name, tt := range map[string]struct {
		answer http.HandlerFunc
		says   string
	}{
		"refused": {func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusBadRequest)
			io.WriteString(w, `{"__type":"AccessDeniedException","message":"no\nright"}`)
		}, "AccessDeniedException: no?right"},
		"no service": {http.NotFound, "404 Not Found"},
		"no JSON": {func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "<html>") },
			"not a valid AWS KMS response"},
		"nothing": {func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "{}") }, "no key or no ciphertext"},
		"without end": {func(w http.ResponseWriter, _ *http.Request) {
			w.Write(bytes.Repeat([]byte(" "), 2*maxResponseBytes))
		}, "too long"},
		"a redirect": {func(w http.ResponseWriter, q *http.Request) {
			http.Redirect(w, q, elsewhere.URL, http.StatusTemporaryRedirect)
		}, "307"},
		"another text": {func(w http.ResponseWriter, _ *http.Request) {
			io.WriteString(w, `{"KeyId":"k","CiphertextBlob":"AAAA","Plaintext":"AAAA"}`)
		}, "did not return the original plaintext"},
	} {
		p, err := newWith("aws-kms:alias/k", fakeKMS(t, tt.answer))
		if err != nil {
			t.Fatal(err)
		}
		c, b := barrier(t)
		if _, err := Wrap(t.Context(), p, b, c); err == nil || !strings.Contains(err.Error(), tt.says) || strings.Contains(err.Error(), "hidden") {
			t.Errorf("%s: %v", name, err)
		}
	}
	p, err := newWith("aws-kms:k", emptyEnv)
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := p.Encrypt(t.Context(), "c", nil); err == nil || !strings.Contains(err.Error(), "AWS_ACCESS_KEY_ID") {
		t.Errorf("without credentials: %v", err)
	}
}

// Another cluster reports which clusters must be up for it to unseal. An invalid response is ignored.
func TestClusters(t *testing.T) {
	for body, want := range map[string]int{
		`{"unseal_clusters":["00ff","0a"]}`: 2,
		`{"unseal_clusters":["no id"]}`:     0,
		`{"initialized":true}`:              0,
		`<html>`:                            0,
		`{"unseal_clusters":["0a"` + strings.Repeat(`,"0a"`, 99) + `]}`: maxClusters,
	} {
		p, err := newWith("aws-kms:k", fakeKMS(t, func(w http.ResponseWriter, q *http.Request) {
			if q.URL.Path != "/v1/sys/health" || q.Header.Get("Authorization") != "" {
				t.Errorf("%s %v", q.URL, q.Header)
			}
			io.WriteString(w, body)
		}))
		if err != nil {
			t.Fatal(err)
		}
		if got := p.Clusters(t.Context()); len(got) != want {
			t.Errorf("%s: %q", body, got)
		}
	}
}

func newWith(at string, env func(string) string) (Provider, error) { return New(at, Node{Env: env}) }

func TestTPM(t *testing.T) {
	p := tpmProvider{"tpm:a", tpmtest.NewSoft(t)}
	name, ciphertext, err := p.Encrypt(t.Context(), "one", []byte("key"))
	if err != nil {
		t.Fatal(err)
	}
	if key, err := p.Decrypt(t.Context(), "one", name, ciphertext); err != nil || string(key) != "key" {
		t.Error(err)
	}
	if _, err := p.Decrypt(t.Context(), "two", name, ciphertext); err == nil {
		t.Error("it opens for another cluster")
	}
	for _, other := range []tpmProvider{{"tpm:b", p.key}, {"tpm:a", tpmtest.NewSoft(t)}} {
		if _, err := other.Decrypt(t.Context(), "one", name, ciphertext); !errors.Is(err, ErrOtherKey) {
			t.Errorf("%s: %v", other.name, err)
		}
	}
}

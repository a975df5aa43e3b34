// Package keystoretest is a proxy of an external key store for tests. It has a key for every id, and checks no
// signatures.
package keystoretest

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"sync/atomic"
)

// Exchange is one request, and the response that the proxy is about to send.
type Exchange struct {
	Request   *http.Request
	Plaintext []byte // of a request to encrypt
	Status    int
	Response  map[string]any
}

// Proxy serves over HTTP, or stands in for the network. The zero value follows the specification.
type Proxy struct {
	Calls atomic.Int64
	fault atomic.Pointer[func(*Exchange)]
}

// SetFault lets a function delay or change every response. Nil ends the fault.
func (p *Proxy) SetFault(fault func(*Exchange)) { p.fault.Store(&fault) }

// Hang is a fault that never responds.
func Hang(e *Exchange) { <-e.Request.Context().Done() }

// Fail returns a fault that responds with an error.
func Fail(status int, name string) func(*Exchange) {
	return func(e *Exchange) {
		e.Status, e.Response = status, map[string]any{"errorName": name, "errorMessage": "the proxy's own words"}
	}
}

// Set returns a fault that replaces one member of the response.
func Set(name string, value any) func(*Exchange) {
	return func(e *Exchange) { e.Response[name] = value }
}

// RoundTrip implements http.RoundTripper.
func (p *Proxy) RoundTrip(q *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	if p.ServeHTTP(w, q); q.Context().Err() != nil {
		return nil, q.Context().Err()
	}
	return w.Result(), nil
}

// ServeHTTP implements http.Handler.
func (p *Proxy) ServeHTTP(w http.ResponseWriter, q *http.Request) {
	p.Calls.Add(1)
	e := &Exchange{Request: q, Status: http.StatusOK}
	e.respond()
	if fault := p.fault.Load(); fault != nil && *fault != nil {
		(*fault)(e)
	}
	w.WriteHeader(e.Status)
	_ = json.NewEncoder(w).Encode(e.Response)
}

func (e *Exchange) respond() {
	var q struct {
		Plaintext, Ciphertext, InitializationVector, AuthenticationTag []byte

		AAD []byte `json:"additionalAuthenticatedData"`
	}
	body, _ := io.ReadAll(e.Request.Body)
	_ = json.Unmarshal(body, &q)
	name, operation := path.Split(e.Request.URL.Path)
	key := sha256.Sum256([]byte(path.Base(name)))
	block, _ := aes.NewCipher(key[:])
	gcm, _ := cipher.NewGCM(block)
	switch e.Plaintext = q.Plaintext; operation {
	case "health":
		e.Response = map[string]any{"ekmFleetDetails": []any{map[string]any{"healthStatus": "ACTIVE"}}}
	case "metadata":
		e.Response = map[string]any{"keySpec": "AES_256", "keyStatus": "ENABLED",
			"keyUsage": []string{"ENCRYPT", "DECRYPT"}}
	case "encrypt":
		iv, n := make([]byte, 12), len(q.Plaintext)
		rand.Read(iv)
		sealed := gcm.Seal(nil, iv, q.Plaintext, q.AAD)
		integrity := sha256.Sum256(slices.Concat(q.AAD, iv, sealed))
		e.Response = map[string]any{"initializationVector": iv, "ciphertext": sealed[:n],
			"authenticationTag": sealed[n:], "ciphertextDataIntegrityValue": integrity[:]}
	case "decrypt":
		plaintext, err := gcm.Open(nil, q.InitializationVector, slices.Concat(q.Ciphertext, q.AuthenticationTag), q.AAD)
		if e.Response = map[string]any{"plaintext": plaintext}; err != nil {
			Fail(http.StatusBadRequest, "InvalidCiphertextException")(e)
		}
	}
}

// Command floor is the baseline for bench/compare: a minimal encrypt server on net/http and gorilla/mux. It parses
// JSON, derives a per-message key, encrypts, appends an audit line and responds. It does no authentication,
// authorization or replication. /echo only returns the request body.
//
// Do not change the work that this server does per request. bench/compare divides Lockstep's cost by this server's
// cost, and that ratio should change only when Lockstep does.
package main

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"flag"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/gorilla/mux"
)

type request struct {
	Plaintext []byte            `json:"plaintext"`
	Context   map[string]string `json:"encryption_context"`
}

type answer struct {
	Ciphertext []byte `json:"ciphertext"`
	KeyID      string `json:"key_id"`
}

func main() {
	listen := flag.String("listen", "127.0.0.1:18999", "address to serve on")
	listenTLS := flag.String("listen-tls", "", "address to serve on over TLS, in addition to -listen")
	certFile := flag.String("cert-file", "", "with -listen-tls: PEM file of the certificate")
	keyFile := flag.String("key-file", "", "with -listen-tls: PEM file of the certificate's key")
	flag.Parse()
	key := make([]byte, 32)
	rand.Read(key)
	audit, err := os.CreateTemp("", "floor-audit-*")
	if err != nil {
		panic(err)
	}
	os.Remove(audit.Name())
	var mu sync.Mutex
	r := mux.NewRouter()
	r.HandleFunc("/v1/keys/{key}/echo", func(w http.ResponseWriter, q *http.Request) {
		b, _ := io.ReadAll(q.Body)
		w.Header().Set("Content-Type", "application/json")
		w.Write(b)
	}).Methods("POST")
	r.HandleFunc("/v1/keys/{key}/encrypt", func(w http.ResponseWriter, q *http.Request) {
		var in request
		if json.NewDecoder(q.Body).Decode(&in) != nil {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		salt := make([]byte, 16)
		rand.Read(salt)
		k, _ := hkdf.Key(sha256.New, key, salt, "enc/v1", 64)
		b, _ := aes.NewCipher(k[:32])
		g, _ := cipher.NewGCMWithRandomNonce(b)
		ct := g.Seal(nil, nil, in.Plaintext, []byte("aad"))
		out := answer{Ciphertext: append(append(salt, k[32:]...), ct...), KeyID: mux.Vars(q)["key"]}
		line, _ := json.Marshal(map[string]any{"time": time.Now(), "op": "Encrypt", "key": out.KeyID,
			"principal": "root", "ip": q.RemoteAddr, "ctx": in.Context, "id": "abc"})
		mu.Lock()
		audit.Write(append(line, '\n'))
		mu.Unlock()
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(out)
	}).Methods("POST")
	if *listenTLS != "" {
		// This port opens first, so that both are open once -listen accepts connections.
		l, err := net.Listen("tcp", *listenTLS)
		if err != nil {
			log.Fatal(err)
		}
		go func() { log.Fatal(http.ServeTLS(l, r, *certFile, *keyFile)) }()
	}
	log.Fatal(http.ListenAndServe(*listen, r))
}

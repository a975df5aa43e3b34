// Command goclients runs the Go client for integration/clients/availability, whose module cannot import it. It serves
// net/rpc on standard input and output until the input ends.
//
//	goclients CA_FILE ADDRESS...
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log"
	"net/rpc"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms"
)

// Request describes one call.
type Request struct {
	Client    int    // Each number has its own client and connections.
	Token     string // ACCESS_KEY_ID.SECRET
	Deadline  time.Time
	Operation string
	Name      string // of the key or secret
	Data      []byte
}

// Clients is the RPC service.
type Clients struct {
	config   client.Config
	byNumber sync.Map
}

func (s *Clients) client(r Request) (*client.Client, error) {
	if c, ok := s.byNumber.Load(r.Client); ok {
		return c.(*client.Client), nil
	}
	config := s.config
	config.AccessKeyID, config.SecretAccessKey, _ = strings.Cut(r.Token, ".")
	c, err := client.New(config)
	if err == nil {
		s.byNumber.Store(r.Client, c)
	}
	return c, err
}

// Call makes a call, and stores the ciphertext, plaintext or secret value in out.
func (s *Clients) Call(r Request, out *[]byte) error {
	c, err := s.client(r)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithDeadline(context.Background(), r.Deadline)
	defer cancel()
	switch r.Operation {
	case "encrypt":
		response, err := c.Encrypt(ctx, &kms.EncryptRequest{KeyID: r.Name, Plaintext: r.Data})
		if err == nil {
			*out = response.CiphertextBlob
		}
		return err
	case "decrypt":
		response, err := c.Decrypt(ctx, &kms.DecryptRequest{KeyID: r.Name, CiphertextBlob: r.Data})
		if err == nil {
			*out = response.Plaintext
		}
		return err
	case "read":
		response, err := c.GetSecret(ctx, &kms.GetSecretRequest{Name: r.Name})
		if err == nil {
			*out = response.Value
		}
		return err
	case "write":
		_, err := c.PutSecret(ctx, &kms.PutSecretRequest{Name: r.Name, Value: r.Data})
		return err
	}
	return fmt.Errorf("unknown operation %q", r.Operation)
}

func main() {
	if len(os.Args) < 3 {
		log.Fatal("usage: goclients CA_FILE ADDRESS...")
	}
	ca, err := os.ReadFile(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	config := client.Config{Addrs: os.Args[2:], TLS: &tls.Config{RootCAs: roots}}
	if err := rpc.Register(&Clients{config: config}); err != nil {
		log.Fatal(err)
	}
	rpc.ServeConn(struct {
		io.Reader
		io.WriteCloser
	}{os.Stdin, os.Stdout})
}

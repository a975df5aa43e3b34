// Command aead lets the tests of third-party clients, which import nothing of the product, use client.AEAD:
//
//	aead encrypt|decrypt direct|envelope KEY ASSOCIATED-DATA-IN-HEX <input >output
package main

import (
	"context"
	"encoding/hex"
	"io"
	"log"
	"os"

	"github.com/tink-crypto/tink-go/v2/aead"
	"github.com/tink-crypto/tink-go/v2/tink"

	"github.com/lockstep-kms/lockstep/api/client"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	var a tink.AEADWithContext = must(client.FromEnv()).AEAD(os.Args[3])
	if os.Args[2] == "envelope" {
		a = must(aead.NewKMSEnvelopeAEADWithContext(aead.AES256GCMKeyTemplate(), a))
	}
	operation := a.EncryptWithContext
	if os.Args[1] == "decrypt" {
		operation = a.DecryptWithContext
	}
	output := must(operation(context.Background(), must(io.ReadAll(os.Stdin)), must(hex.DecodeString(os.Args[4]))))
	must(os.Stdout.Write(output))
}

package awsenv

import (
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
)

func TestBundleWithAByteOrderMark(t *testing.T) {
	store := httptest.NewTLSServer(http.NotFoundHandler())
	defer store.Close()
	file, ca := filepath.Join(t.TempDir(), "ca.pem"), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: store.Certificate().Raw})
	if err := os.WriteFile(file, append([]byte("\uFEFF"), ca...), 0o600); err != nil {
		t.Fatal(err)
	}
	client, err := Env(func(string) string { return file }).Client()
	if err != nil {
		t.Fatal(err)
	}
	answer, err := (&http.Client{Transport: client.GetTransport()}).Get(store.URL)
	if err != nil {
		t.Fatal(err)
	}
	answer.Body.Close()
}

package approvalcmd

import (
	"bytes"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

func TestSplitCountsEncodedBytes(t *testing.T) {
	third := ceremony.PendingApproval{Effects: []string{strings.Repeat(`"`, ceremony.MaxStatementBytes/6)}}
	batches := split(&ceremony.ApprovalsAnswer{Requests: []ceremony.PendingApproval{third, third, third}}, true)
	if len(batches) != 2 || len(batches[0].Requests) != 2 || len(batches[1].Requests) != 1 {
		t.Errorf("got %d batches, want one of two requests and one of one", len(batches))
	}
}

func TestListAllReadsEveryPage(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("marker") == "a" {
			fmt.Fprint(w, `{"requests":[{"id":"b"}]}`)
		} else {
			fmt.Fprint(w, `{"requests":[{"id":"a"}],"next_marker":"a","exceptions":{}}`)
		}
	}))
	defer s.Close()
	c, err := client.New(client.Config{Addrs: []string{s.URL}})
	if err != nil {
		t.Fatal(err)
	}
	all, err := listAll(t.Context(), c, true)
	if err != nil || len(all.Requests) != 2 || all.NextMarker != "" || all.Exceptions == nil {
		t.Errorf("got %+v, %v", all, err)
	}
}

func TestRejectedErasureNamesItsRemedy(t *testing.T) {
	effect := "Erase the KMIP object on or after 2027-01-07T02:25:11.186Z: " + kms.ObjectARN("aws", "1", "db", "6f1c")
	got := nextStep(ceremony.PendingApproval{Held: true, RejectedBy: "ann", Effects: []string{effect}})
	if !strings.HasSuffix(got, "lockstep kmip restore 6f1c") {
		t.Errorf("got %q", got)
	}
}

func FuzzPublicKeyOf(f *testing.F) {
	public := ssh.Marshal(struct{ Type, Key, App string }{ssh.KeyAlgoSKED25519, strings.Repeat("k", 32), "ssh:"})
	handle := append([]byte("openssh-key-v1\x00"), ssh.Marshal(struct {
		Cipher, KDF, Options string
		Count                uint32
		Public, Private      []byte
	}{"none", "none", "", 1, public, []byte("handle")})...)
	parse := func(b []byte) ssh.PublicKey {
		return publicKeyOf(pem.EncodeToMemory(&pem.Block{Type: "OPENSSH PRIVATE KEY", Bytes: b}))
	}
	if key := parse(handle); key == nil || !bytes.Equal(key.Marshal(), public) {
		f.Fatalf("the handle of a security key selects %v", key)
	}
	f.Add(handle)
	f.Fuzz(func(_ *testing.T, b []byte) { parse(b) })
}

package index

import (
	"os"
	"path/filepath"
	"testing"
)

func TestAttributesMatchOnlyWhatIsShown(t *testing.T) {
	line := []byte(`{"eventTime":"2026-01-02T03:04:05.000Z","eventSource":"kms.amazonaws.com","eventName":"Encrypt",` +
		`"awsRegion":"eu-west-1","userIdentity":{"type":"IAMUser","userName":"\u0061nn"},` +
		`"resources":[{"accountId":"2","type":"AWS::KMS::Key","ARN":"arn:aws:kms:eu-west-1:2:key/abc"}],` +
		`"recipientAccountId":"1"}`)
	path := filepath.Join(t.TempDir(), "audit.jsonl")
	check(t, os.WriteFile(path, append(line, '\n'), 0o600))
	x := Open(Options{Path: path})
	defer x.Close()

	for _, c := range []struct {
		account string
		by      Attributes
		found   bool
	}{
		{"1", Attributes{Username: "ann"}, true},
		{"1", Attributes{Username: "an"}, false},
		{"2", Attributes{Username: "ann"}, false},
		{"2", Attributes{ResourceName: "abc", Region: "eu-west-1"}, true},
		{"2", Attributes{ResourceName: "bc"}, false},
		{"1", Attributes{Region: "us-east-1"}, false},
	} {
		page, err := x.Search(t.Context(), Query{Visible: c.account, Attributes: &c.by, Limit: 10, Bytes: 1 << 20})
		check(t, err)
		if (len(page.Hits) > 0) != c.found {
			t.Errorf("account %s, by %+v: got %d records, want found: %t", c.account, c.by, len(page.Hits), c.found)
		}
	}
}

package index

import "testing"

// A node of an earlier release ignores Attributes, so Show must apply them, and only to what the account may see.
func TestAttributesMatchOnlyWhatIsShown(t *testing.T) {
	line := []byte(`{"eventTime":"2026-01-02T03:04:05.000Z","eventSource":"kms.amazonaws.com","eventName":"Encrypt",` +
		`"awsRegion":"eu-west-1","userIdentity":{"type":"IAMUser","userName":"\u0061nn"},` +
		`"resources":[{"accountId":"2","type":"AWS::KMS::Key","ARN":"arn:aws:kms:eu-west-1:2:key/abc"}],` +
		`"recipientAccountId":"1"}`)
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
		q := Query{Visible: c.account, Attributes: &c.by}
		if shown := q.Show(line); (shown != nil) != c.found {
			t.Errorf("account %s, by %+v: %q", c.account, c.by, shown)
		}
	}
}

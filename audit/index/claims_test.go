package index

import (
	"testing"

	"github.com/lockstep-kms/lockstep/audit"
)

// One claim is in a chunk of the index file, and one only in memory.
func TestSearchForClaimsAndFailures(t *testing.T) {
	const role, total = "arn:aws:iam::1:role/orders", maxRows + 10
	l, path := openWriter(t, 0)
	for n := range total {
		rec := newChange(n)
		rec.Recipient, rec.Resources = "1", []audit.Resource{{ARN: "key", AccountID: "2"}}
		if n == 100 || n == total-1 {
			rec.Identity, rec.ErrorCode, rec.Claim = audit.Identity{}, "unauthenticated", audit.Claim{ARN: role}
		}
		check(t, l.Append(rec))
	}

	x := Open(Options{Path: path})
	defer x.Close()
	for _, tt := range []struct {
		q    Query
		want int
	}{
		{Query{Visible: "1", Principal: role}, 2},
		{Query{Visible: "2", Principal: role}, 0},
		{Query{Visible: "1", Principal: role, Succeeded: true}, 0},
		{Query{Visible: "1", Failed: true}, 2},
	} {
		tt.q.Limit, tt.q.Bytes = 9, 1e6
		page, err := x.Search(t.Context(), tt.q)
		check(t, err)
		if len(page.Hits) != tt.want {
			t.Errorf("%+v finds %d records, want %d", tt.q, len(page.Hits), tt.want)
		}
	}
}

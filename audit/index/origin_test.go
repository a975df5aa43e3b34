package index

import (
	"testing"

	"github.com/lockstep-kms/lockstep/audit"
)

// The first chunk has no origin columns, the second has them, and the last record is only in memory.
func TestSearchByOrigin(t *testing.T) {
	l, path := openWriter(t, 0)
	origin := audit.Origin{AccountID: "1", PrincipalID: "AIDAANN", Name: "arn:aws:iam::1:user/ann"}
	for n := range 2*maxRows + 10 {
		rec := newChange(n)
		rec.Recipient, rec.Resources = "1", []audit.Resource{{ARN: "key", AccountID: "2"}}
		if n == maxRows+100 || n == 2*maxRows+9 {
			rec.Identity.Origin = origin
		}
		check(t, l.Append(rec))
	}
	for range 2 { // The second round reads the index file.
		x := Open(Options{Path: path})
		for _, principal := range []string{origin.PrincipalID, origin.Name} {
			for account, want := range map[string]int{"1": 2, "2": 0} {
				page, err := x.Search(t.Context(), Query{Visible: account, Principal: principal, Limit: 9, Bytes: 1e6})
				if check(t, err); len(page.Hits) != want {
					t.Errorf("account %s finds %d records of %s, want %d", account, len(page.Hits), principal, want)
				}
			}
		}
		x.Close()
	}
}

// Earlier releases wrote 16 columns, and zeros where the header now describes the origin's.
func TestChunkWithoutOriginsKeepsItsFormat(t *testing.T) {
	c := newTail(0, noTime)
	c.rows = 1
	b := c.appendChunk(nil)
	if len(b) != chunkHeaderSize+16*valueSize || [10]byte(b[58:]) != [10]byte{} {
		t.Errorf("%d bytes: %x", len(b), b)
	}
}

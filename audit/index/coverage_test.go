package index

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

// Each word is a record whose number is also its time, and a bar begins the next file.
func TestCoverage(t *testing.T) {
	for _, c := range []struct {
		log  string
		q    Query
		want string
	}{
		{log: "1 2 | 3 4:AuditRecordsMissed 5 torn 6:AuditStarted 7", want: "{1 [] map[]}"},
		{log: "5 6 | 7", want: "{5 [{0 5}] map[]}"},
		{log: "5 6 | 7", q: Query{From: 6}, want: "{5 [] map[]}"},
		{log: "1 2 | 7 | 8", want: "{1 [{2 7}] map[]}"},
		{log: "1 2 torn 7:AuditRecordsMissed 8 | 9", want: "{1 [{2 7}] map[]}"},
		{log: "1 2 7:AuditRecordsMissed 8", q: Query{From: 3, To: 4}, want: "{1 [{2 7}] map[]}"},
		{log: "1 2 7:AuditRecordsMissed 8", q: Query{To: 1}, want: "{1 [] map[]}"},
		{log: "1 2 3:AuditStarted 4:AuditAnchorFound 5", want: "{1 [{2 4}] map[]}"},
		{log: "1 2:MemberRemoved 3", want: "{1 [] map[m:2]}"},
	} {
		path := filepath.Join(t.TempDir(), "audit.jsonl")
		for i, file := range strings.Split(c.log, "|") {
			var b []byte
			for _, word := range strings.Fields(file) {
				number, name, _ := strings.Cut(word, ":")
				seq, torn := strconv.Atoi(number)
				start := len(b)
				b = fmt.Appendf(b, `{"eventTime":%q,"eventName":%q,"serviceEventDetails":{"member":"m","missing":1},`+
					`"additionalEventData":{"node":"n"`, time.UnixMilli(int64(seq)).Format(time.RFC3339Nano), name)
				if torn == nil {
					b, _ = chain.AppendLink(b, start, uint64(seq), chain.Hash{})
				}
				b = append(b, '\n')
			}
			if err := os.WriteFile(fmt.Sprint(path, ".", i+1), b, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		x := Open(Options{Path: path})
		c.q.All, c.q.Cover = true, true
		for range 2 { // The second search uses the cache.
			if page, err := x.Search(t.Context(), c.q); err != nil || fmt.Sprint(page.Coverage) != "&"+c.want {
				t.Errorf("%s: %v, %v, want %s", c.log, page.Coverage, err, c.want)
			}
		}
		x.Close()
	}
}

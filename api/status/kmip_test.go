package status

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/wire"
)

func TestKMIPClientsAreReportedOnce(t *testing.T) {
	const metric = "lockstep_kmip_client_certificate_expiry_timestamp_seconds"
	now := time.Now()
	// For 0 days, the node's metrics cannot be read.
	for days, want := range map[int]string{-1: "db of account 1 expired on", 29: "expires on", 31: "",
		0: "problem 0"} {
		n := &Reported{Node: Node{Health: warnedOf(wire.WarningKMIPClientExpiry)}}
		if days != 0 {
			n.Sample, _ = Parse(fmt.Appendf(nil, "# TYPE %s gauge\n%[1]s{account=\"1\",client=\"db\"} %d\n", metric,
				now.AddDate(0, 0, days).Unix()), now)
		}
		r := Report{Nodes: []*Reported{n, n}}
		r.Judge(now)
		if len(r.rendered()) != min(len(want), 1) || !strings.Contains(fmt.Sprint(r.rendered()), want) {
			t.Errorf("%d days: %v", days, r.rendered())
		}
	}
}

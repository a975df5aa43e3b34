package status

import (
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/wire"
)

func TestFailingKeyStores(t *testing.T) {
	sample, err := Parse([]byte(`# TYPE lockstep_key_store_healthy gauge
lockstep_key_store_healthy{key_store="well"} 1
lockstep_key_store_healthy{key_store="dead"} 0
# TYPE lockstep_key_store_info gauge
lockstep_key_store_info{key_store="off",state="DISCONNECTED"} 1
lockstep_key_store_info{key_store="wrong",state="FAILED"} 1
# TYPE lockstep_keys gauge
lockstep_keys{key_state="Unavailable"} 2
`), time.Now())
	if err != nil {
		t.Fatal(err)
	}
	var r Report
	var n Reported
	n.Health, n.Sample = &wire.HealthAnswer{Name: "a", Leader: true}, sample
	r.judgeKeyStores(&n)
	if w := r.texts(); len(w) != 2 || !strings.Contains(w[0], "dead") || !strings.Contains(w[1], "wrong") {
		t.Errorf("%q", w)
	}
	r.judgeMetrics(&n, time.Now())
	const want = "2 keys are unavailable; these key stores are not connected: off, wrong"
	if w := r.texts(); len(w) != 3 || w[2] != want {
		t.Errorf("%q", w)
	}
}

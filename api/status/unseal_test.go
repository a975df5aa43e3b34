package status

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

func TestKeysLeftBehind(t *testing.T) {
	var r Report
	r.JudgeUnsealKeys([]ceremony.AutoUnsealKey{{Name: "file:00"}, {Name: "tpm:a"}, {Name: "tpm:b"}, {Name: "peer:b"}, {Name: "tpm:gone"}}, []kms.Member{{Name: "a"}, {Name: "b"}})
	if len(r.texts()) != 2 || !strings.Contains(r.texts()[0], "tpm:b can decrypt its disk") ||
		!strings.Contains(r.texts()[1], "tpm:gone belongs") {
		t.Errorf("%q", r.texts())
	}
}

func TestStoppedProvider(t *testing.T) {
	var r Report
	r.judgeUnseal("", &wire.HealthAnswer{Name: "a", AutoUnseal: ceremony.AutoUnsealFailing, AutoUnsealStopped: true})
	if len(r.texts()) != 1 || !strings.Contains(r.texts()[0], "is not retried") {
		t.Errorf("%q", r.texts())
	}
}

func TestAMissingKeyIsAddedAtItsNode(t *testing.T) {
	h := &wire.HealthAnswer{Name: "c", AutoUnseal: ceremony.AutoUnsealMissing}
	r := Report{Nodes: []*Reported{{Node: Node{Addr: "https://c:8200", Health: h}}}}
	r.Judge(time.Time{})
	if got := fmt.Sprint(r.rendered()); !strings.Contains(got, "auto-unseal add --addr https://c:8200'") {
		t.Error(got)
	}
}

package status

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/internal/phrase"
	"github.com/lockstep-kms/lockstep/kms"
)

// warnedOf returns the health of a node that has warnings with these codes.
func warnedOf(codes ...wire.WarningCode) *wire.HealthAnswer {
	var all []wire.NodeWarning
	for i, code := range codes {
		all = append(all, wire.NodeWarning{Code: code, Text: fmt.Sprint("problem ", i)})
	}
	return &wire.HealthAnswer{Name: "a", Leader: true, Warnings: &all}
}

func findingsOf(h *wire.HealthAnswer, s *Sample) []kms.Finding {
	r := Report{Nodes: []*Reported{{Node: Node{Health: h}, Sample: s}}}
	r.Judge(time.Unix(1, 0))
	return r.rendered()
}

func TestEveryWarningCodeIsKnownAndDocumented(t *testing.T) {
	source, _ := wire.Sources.ReadFile("warnings.go")
	page, err := os.ReadFile("../../docs/reference/warnings.md")
	if err != nil {
		t.Fatal(err)
	}
	var declared []wire.WarningCode
	for _, match := range regexp.MustCompile(`WarningCode = "(\w+)"`).FindAllStringSubmatch(string(source), -1) {
		declared = append(declared, wire.WarningCode(match[1]))
		if !strings.Contains(string(page), "| `"+match[1]+"` |") {
			t.Errorf("docs/reference/warnings.md lacks %s", match[1])
		}
	}
	slices.Sort(declared)
	if got := WarningCodes(); !slices.Equal(declared, got) {
		t.Errorf("warningKinds has %v, want %v", got, declared)
	}
}

func TestCodeDecidesTheAdvice(t *testing.T) {
	for code, k := range map[wire.WarningCode]*Kind{
		wire.WarningMemoryLow: memoryFull, wire.WarningAccountFull: accountFull, wire.WarningTLSReload: told,
		wire.WarningRegionMissing:    regionMissing,
		wire.WarningAuditDegraded:    told,
		wire.WarningKMIPClientExpiry: kmipClient, wire.WarningCertificateExpiry: certificate, "future": told,
	} {
		for _, text := range []string{"reworded", phrase.MemoryLow, phrase.CertificateExpired} {
			h := warnedOf(code)
			h.Warning = text
			(*h.Warnings)[0].Text = text
			if got := findingsOf(h, nil); len(got) != 1 || got[0].Advice != k.Advice {
				t.Errorf("%s with the text %q: %v", code, text, got)
			}
		}
	}
}

func TestNoWarningHidesAnother(t *testing.T) {
	expiring, err := Parse([]byte(`# TYPE lockstep_certificate_not_after_timestamp_seconds gauge
lockstep_certificate_not_after_timestamp_seconds{certificate="api"} 86400
`), time.Unix(1, 0))
	if err != nil {
		t.Fatal(err)
	}
	codes := append([]wire.WarningCode{"future"}, WarningCodes()...)
	for _, first := range codes {
		for _, second := range codes {
			if got := findingsOf(warnedOf(first, second), nil); first != second && len(got) != 2 {
				t.Errorf("%s and %s: %v", first, second, got)
			}
		}
		if got := fmt.Sprint(findingsOf(warnedOf(first), expiring)); strings.Count(got, certificate.Advice) != 1 {
			t.Errorf("%s and an expiring certificate in the metrics: %s", first, got)
		}
	}
}

func TestUnknownCodeOfANodeLeftBehindIsShown(t *testing.T) {
	h := warnedOf("future")
	h.Epoch = 1
	r := Report{Nodes: []*Reported{{Node: Node{Health: h}}, {Node: Node{Health: &wire.HealthAnswer{Epoch: 2}}}}}
	r.Judge(time.Unix(1, 0))
	if !r.Nodes[0].LeftBehind || !slices.Contains(r.texts(), "a: problem 0 (future)") {
		t.Errorf("left behind: %v, warnings: %q", r.Nodes[0].LeftBehind, r.texts())
	}
}

// The console's findings come from the reports that nodes send each other.
func TestCodesSurviveANodeReport(t *testing.T) {
	w := NewWatch(func() wire.HealthAnswer { return *warnedOf(wire.WarningMemoryLow, "future") },
		func() []*dto.MetricFamily { return nil }, time.Now)
	report, err := w.Report()
	if err != nil {
		t.Fatal(err)
	}
	got := fmt.Sprint(w.Judge(voters("a"), nil, [][]byte{report}).Findings)
	if !strings.Contains(got, memoryFull.Advice) || !strings.Contains(got, "problem 1 (future)") {
		t.Error(got)
	}
}

func TestReminderIsReportedOnce(t *testing.T) {
	got := findingsOf(warnedOf(wire.WarningOpenItems, wire.WarningOpenItems, wire.WarningTLSReload), nil)
	if len(got) != 2 || !isReminder(got[0]) || got[0].Advice == "" || isReminder(got[1]) {
		t.Error(got)
	}
}

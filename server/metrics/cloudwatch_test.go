package metrics

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/manual"
)

// The page's section on CloudWatch names only metrics and labels that the page's generated tables have.
func TestCloudWatchSection(t *testing.T) {
	const page = "../../docs/reference/metrics.md"
	section := manual.Section(t, page, "CloudWatch")
	tables, _, _ := strings.Cut(manual.Section(t, page, ""), section)
	labelsOf := func(metric string) string {
		row := regexp.MustCompile("\n\\| `" + metric + "` \\| \\w+ \\|([^|]*)").FindStringSubmatch(tables)
		if row == nil {
			t.Fatalf("there is no metric %s", metric)
		}
		return row[1] + " `node`" // The scrape configuration adds this label.
	}
	named := regexp.MustCompile(`lockstep_\w+`).FindAllString(section, -1)
	if len(named) < 5 {
		t.Errorf("the section names only the metrics %q", named)
	}
	for _, metric := range named {
		labelsOf(metric)
	}
	config := manual.BlockWith(t, page, `"metric_declaration":`)
	_, list, _ := strings.Cut(config, `"metric_declaration":`)
	var declarations []struct {
		Dimensions [][]string
		Selectors  []string `json:"metric_selectors"`
	}
	err := json.NewDecoder(strings.NewReader(list)).Decode(&declarations)
	if err != nil || len(declarations) == 0 || !json.Valid([]byte(config)) {
		t.Fatalf("the agent's configuration is no JSON, or declares no metrics: %v", err)
	}
	for _, d := range declarations {
		for _, selector := range d.Selectors {
			for _, label := range slices.Concat(d.Dimensions...) {
				if !strings.Contains(labelsOf(strings.Trim(selector, "^$")), "`"+label+"`") {
					t.Errorf("%s has no label %s", selector, label)
				}
			}
		}
	}
}

package setupcmd

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestSites(t *testing.T) {
	settings := regexp.MustCompile(`(?m)^(site: \w+|replica)`)
	// A semicolon separates two runs. The value describes the last run.
	for runs, want := range map[string]string{
		"x=h1 y=h2":                   "[][]",
		"x=h1@b y=h2:9000@a z=h3@b":   "[site: b][site: a replica][site: b]",
		"x=h1@a y=h2@b z=h3@c":        "[site: a][site: b][site: c]",
		"x=h1@a y=h2@b;z=h3@b w=h4@a": "[site: b replica][site: a]",
		"x=h1;y=h2@b":                 "[site: b replica]",
		"x=h1@a y=h2":                 "y needs a site",
		"x=h1@a;y=h2":                 "y needs a site",
		"x=h1@a;x=h1@b":               "already has node x=h1:8200@a",
		"x=h1@":                       "a site name must have 1 to 63",
		"x=root@kms1.example.com":     "without a user",
	} {
		dir, got := t.TempDir(), ""
		for run := range strings.SplitSeq(runs, ";") {
			var p *plan
			nodes, err := parseNodes(strings.Fields(run))
			if err == nil {
				p, err = newPlan(dir, nodes, nil, 9)
			}
			if err == nil {
				_, err = p.write()
			}
			if got = ""; err != nil {
				got = err.Error()
				break
			}
			for _, n := range nodes {
				config, err := os.ReadFile(p.path(n.name, configFile))
				if err != nil {
					t.Fatal(err)
				}
				got += fmt.Sprint(settings.FindAllString(string(config), -1))
			}
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", runs, got, want)
		}
	}
}

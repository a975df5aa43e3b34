package setupcmd

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestVaultPort(t *testing.T) {
	setting := regexp.MustCompile(`(?m)^vault_listen: (.*)`)
	// A semicolon separates two runs. The value matches the nodes' settings and the warnings.
	for runs, want := range map[string]string{
		"a=h b=i:8400":             `^":8400"":8600"$`,
		"a=localhost b=[::1]:8201": `^"127.0.0.1:8400""\[::1]:8401"$`,
		"a=h b=h:8400":             `^""":8600"lockstep: a cannot have port 8400 `,
		"a=h:65400":                `^""lockstep: a cannot have port 65600 `,
		"a=h;b=h:8400":             `^":8400"":8600"lockstep: a new node needs port 8400; .* of a,`,
	} {
		dir := t.TempDir()
		var got strings.Builder
		for run := range strings.SplitSeq(runs, ";") {
			nodes, err := parseNodes(strings.Fields(run))
			if err != nil {
				t.Fatal(err)
			}
			p, err := newPlan(dir, nodes, nil, 9)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := p.write(); err != nil {
				t.Fatal(err)
			}
			for _, n := range nodes {
				config, err := os.ReadFile(p.path(n.name, configFile))
				if err != nil {
					t.Fatal(err)
				}
				got.Write(setting.FindSubmatch(config)[1])
			}
			p.warnOfVaultPorts(&got)
		}
		if !regexp.MustCompile(want).MatchString(got.String()) {
			t.Errorf("%s: %s, want %s", runs, &got, want)
		}
	}
}

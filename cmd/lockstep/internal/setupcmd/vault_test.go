package setupcmd

import (
	"io"
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestVaultPort(t *testing.T) {
	checkPorts(t, "vault_listen", (*plan).warnOfVaultPorts, map[string]string{
		"a=h b=i:8400":             `^":8400"":8600"$`,
		"a=localhost b=[::1]:8201": `^"127.0.0.1:8400""\[::1]:8401"$`,
		"a=h b=h:8400":             `^""":8600"lockstep: a cannot use port 8400 `,
		"a=h:65400":                `^""lockstep: a cannot use port 65600 `,
		"a=h;b=h:8400":             `^":8400"":8600"lockstep: a new node needs port 8400; .* of a uses`,
	})
}

func TestKMIPPort(t *testing.T) {
	checkPorts(t, "kmip_listen", (*plan).warnOfKMIPPorts, map[string]string{
		"a=h b=i c=i:8201":  `^":5696"":5696"":8501"$`,
		"a=h:9000 b=h:9200": `^""":9500"lockstep: a cannot use port 9300 `,
		"a=h:65300":         `^""lockstep: a cannot use port 65600 `,
		"a=h:9000;b=h:9300": `^":9300"":9600"lockstep: a new node needs port 9300; .* of a uses`,
	})
}

// In a case, a semicolon separates two runs. The value matches the nodes' settings and the warnings.
func checkPorts(t *testing.T, name string, warn func(*plan, io.Writer), cases map[string]string) {
	setting := regexp.MustCompile(`(?m)^` + name + `: (.*)`)
	for runs, want := range cases {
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
			warn(p, &got)
		}
		if !regexp.MustCompile(want).MatchString(got.String()) {
			t.Errorf("%s: %s, want %s", runs, &got, want)
		}
	}
}

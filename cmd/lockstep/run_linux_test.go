package main

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/effort"
)

// inShell runs a script in an empty directory, and returns its output followed by any error.
func (p person) inShell(shell, script string) string {
	cmd := exec.CommandContext(p.t.Context(), shell, "-c", script)
	cmd.Dir = p.t.TempDir()
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "LANG=C.UTF-8"}
	for name, value := range p.env {
		cmd.Env = append(cmd.Env, name+"="+value)
	}
	out, err := cmd.CombinedOutput()
	if err != nil {
		return string(out) + err.Error()
	}
	return string(out)
}

func TestRunProgram(t *testing.T) {
	root := newRoot(t)
	root.does("secret put kv/a A=1 B=1", "secret put kv/b B=2")
	root.piping(`{"LD_PRELOAD":"hidden","a-b":"hidden","N":"hidden\u0000"}`).does("secret put kv/bad")
	large := ""
	for i := range 5 {
		root.does(fmt.Sprintf("secret put kv/large%d L%[1]d=%s", i, strings.Repeat("hidden", 5000+i)))
		large += fmt.Sprint(" --secret kv/large", i)
	}
	for script, wants := range map[string][]string{
		`A=0 C=3 RUN --secret kv/b -- printenv A B C`:    {"1\n2\n3\n"},
		`echo in | RUN cat -n`:                           {"1\tin"},
		`RUN -- sh -c 'exit 42'`:                         {"status 42"},
		`exec RUN -- sh -c "test \$\$ = $$ && kill $$"`:  {"signal: terminated"},
		`RUN --secret kv/none -- echo hidden`:            {"kv/none", "status 1"},
		`RUN --secret kv/bad -- echo hidden`:             {`"LD_PRELOAD"`, `"a-b"`, `"N"`, "status 1"},
		`RUN kv/b -- echo hidden`:                        {"repeat --secret", "status 2"},
		`RUN -- no-such-program`:                         {"status 127"},
		`RUN -- ./none`:                                  {"status 127"},
		`touch p; RUN -- ./p`:                            {"status 126"},
		`touch p; PATH=$PATH:$PWD RUN -- p`:              {"status 126"},
		`echo : > p; chmod +x p; PATH=$PATH:. RUN -- p`:  {"#! line", "status 126"},
		`ulimit -s 512; RUN` + large + ` -- echo hidden`: {`"L4" (30024 bytes)`, "status 126"},
	} {
		out := root.inShell("sh", strings.Replace(script, "RUN", "lockstep run --secret kv/a", 1))
		for _, want := range wants {
			if !strings.Contains(out, want) || strings.Contains(out, "hidden") {
				t.Errorf("%s: want %q: %s", script, want, out)
			}
		}
	}
}

func TestRunWithholdsCredentials(t *testing.T) {
	root := newRoot(t)
	root.does("secret put kv/a A=1")
	for variables, want := range map[string]string{
		`LOCKSTEP_UNSEAL_SHARES=s LOCKSTEP_INIT_TOKEN=t`:                             "",
		`AWS_ACCESS_KEY_ID=i AWS_SECRET_ACCESS_KEY=$S VAULT_TOKEN=i.$S AWS_REGION=r`: "AWS_REGION",

		`AWS_SECRET_ACCESS_KEY=other VAULT_TOKEN=other`: "AWS_SECRET_ACCESS_KEY VAULT_TOKEN",

		`LOCKSTEP_ROLE=arn:a AWS_ROLE_ARN=arn:a AWS_WEB_IDENTITY_TOKEN_FILE=f`: "",
		`LOCKSTEP_ROLE=arn:a AWS_ROLE_ARN=arn:b`:                               "AWS_ROLE_ARN",

		`eval "$(lockstep get-session-token --export)"; BAO_TOKEN=$LOCKSTEP_SESSION_TOKEN`: "",
	} {
		out := root.inShell("sh", "S=$LOCKSTEP_SECRET_ACCESS_KEY; "+variables+
			" lockstep run --secret kv/a -- env | grep -oE '^(LOCKSTEP|AWS|VAULT|BAO)[^=]*'")
		if !slices.Equal(slices.Sorted(strings.FieldsSeq(out)),
			slices.Sorted(strings.FieldsSeq(want+" LOCKSTEP_ADDR"))) {
			t.Errorf("%s: the program inherits %s", variables, out)
		}
	}
}

func TestRunKeepsCredentials(t *testing.T) {
	root := newRoot(t)
	root.does("secret put kv/a A=1")
	const run = " lockstep run --secret kv/a --keep-credentials -- "
	out := root.inShell("sh", "LOCKSTEP_UNSEAL_SHARES=s LOCKSTEP_INIT_TOKEN=t LOCKSTEP_ROLE=r "+
		"VAULT_TOKEN=i.$LOCKSTEP_SECRET_ACCESS_KEY"+run+"env | grep -oE '^(LOCKSTEP|VAULT)[^=]*' | sort | xargs")
	if out != "LOCKSTEP_ACCESS_KEY_ID LOCKSTEP_ADDR LOCKSTEP_ROLE LOCKSTEP_SECRET_ACCESS_KEY VAULT_TOKEN\n" {
		t.Errorf("the program inherits %s", out)
	}

	root.does("secret put kv/b LOCKSTEP_ADDR=http://elsewhere")
	if out = root.inShell("sh", strings.Replace(run, "kv/a", "kv/b", 1)+"true"); !strings.Contains(out, "status 1") {
		t.Errorf("with a field that redirects the credentials: %s", out)
	}

	out = root.inShell("sh", `umask 077; env | grep ^LOCKSTEP >key; echo "addr: $LOCKSTEP_ADDR" >profile.yaml
		echo "credentials: key" >>profile.yaml; unset LOCKSTEP_ACCESS_KEY_ID LOCKSTEP_SECRET_ACCESS_KEY
		lockstep run --profile ./profile.yaml --secret kv/a --keep-credentials -- echo started`)
	if !strings.Contains(out, "passes on only variables") || !strings.HasSuffix(out, "started\n") {
		t.Errorf("with a profile: %s", out)
	}
}

func arbitraryValue(r *rand.Rand) string {
	pieces := []string{"'", `"`, `\`, "\n", "\r\n", " ", " #", "$HOME", "${A}", "$(echo x)", "`echo x`", `'\''`, `\n`,
		"\\\n", "~", "*", "!", "=", "\ufeff", "\u2028", "\x01", "\x7f", "\u0081", "\nexport A=b"}
	var b strings.Builder
	for range r.IntN(1 << r.IntN(7)) {
		if r.IntN(2) == 0 {
			b.WriteString(pieces[r.IntN(len(pieces))])
		} else {
			b.WriteRune(1 + r.Int32N([]int32{0x7f, 0x7ff, 0x10ffff}[r.IntN(3)]))
		}
	}
	return b.String()
}

func TestValuesReachProgramsUnchanged(t *testing.T) {
	root := newRoot(t)
	const evaluate = `v=$(lockstep secret get kv/a -o env) || exit; eval "$v"; env -0`
	for seed := range effort.Pick(3, 50) {
		r := rand.New(rand.NewPCG(uint64(seed), 0))
		fields := map[string]string{}
		for i := range 300 {
			fields[fmt.Sprint("V", i)] = arbitraryValue(r)
		}
		value, _ := json.Marshal(fields)
		root.piping(string(value)).does("secret put kv/a")
		root.piping(root.does("secret get kv/a -o env")).does("secret put kv/copy --env-file -")
		for _, way := range [][2]string{{"sh", evaluate}, {"bash", evaluate},
			{"sh", "lockstep run --secret kv/a -- env -0"}, {"sh", "lockstep run --secret kv/copy -- env -0"}} {
			got := strings.Split(root.inShell(way[0], way[1]), "\x00")
			for name, value := range fields {
				if !slices.Contains(got, name+"="+value) {
					t.Fatalf("seed %d, %q: %s is not %q: %s", seed, way, name, value, got[len(got)-1])
				}
			}
		}
	}
}

package main

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/operatorcmd"
	"github.com/lockstep-kms/lockstep/kms"
)

func TestAdviceLeadsToTheSameCluster(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	a := commands{&cli.App{Streams: cli.Streams{Out: &out, Err: &out, Env: func(string) string { return "" }}}}
	root := cli.Group("lockstep", "", "", operatorcmd.Command(a.App), newCertCommand())
	unseal, _, _ := root.Find([]string{"operator", "unseal"})
	mustSucceed(t, unseal.ParseFlags([]string{"--profile", "a b/operator", "--cacert", "ca.pem"}))
	for _, text := range []string{ // @ marks where the flags belong.
		"Next: lockstep operator unseal --cluster@\n",
		"Next:\n  lockstep operator unseal --cluster@\n  lockstep operator snapshot release@\n",
		"It's 'lockstep operator rekey finish@' or 'lockstep operator rekey cancel@'.\n",
		"Try 'lockstep operator allow a@ --key'.\n",
		"See 'lockstep cert renew', 'lockstep operator recover --help' or 'lockstep nonsense'.\n",
	} {
		plain := strings.ReplaceAll(text, "@", "")
		want := strings.ReplaceAll(text, "@", " --profile 'a b/operator' --cacert ca.pem")
		out.Reset()
		mustSucceed(t, a.Print(nil, func(w io.Writer) { fmt.Fprint(w, plain) }))
		a.In = strings.NewReader("\n")
		_, err := a.Ask(plain)
		if got := out.String() + a.WithAdvice(fmt.Errorf("%s", plain)).Error(); got != want+want+want || err != nil {
			t.Errorf("as a sentence, a question and an error:\n%s%v", got, err)
		}
	}
	out.Reset()
	mustSucceed(t, a.Print(nil, func(w io.Writer) {
		cli.Pairs(w, "DESCRIPTION", "'lockstep operator seal'", "WARNING", cli.Advice(w, "'lockstep operator level'"))
	}))
	if got := out.String(); !strings.Contains(got, "seal'") || !strings.Contains(got, "level --profile") {
		t.Errorf("data must stay as it is, and a warning must not:\n%s", got)
	}
}

// A node may suggest any command. Each one that calls the API must get the profile, and no command an unknown flag.
func TestAdviceForEveryCommand(t *testing.T) {
	t.Parallel()
	n, dir := &node{}, t.TempDir()
	env := serve(t, n)
	saveFile(t, dir+"/profile.yaml", "addr: "+env["LOCKSTEP_ADDR"])
	var advice []string // @ marks where the flag belongs.
	visitRunnable(newRootCommand(cli.Streams{}), func(cmd *cobra.Command) {
		if cmd.Annotations[cli.OperationKey] != "" || cmd.Flag("profile") != nil {
			advice = append(advice, "'"+cmd.CommandPath()+"@'", "'"+cmd.CommandPath()+"@ -- x --help'")
		} else {
			advice = append(advice, "'"+cmd.CommandPath()+"'")
		}
	})
	n.refuse = map[*kms.Operation]error{kms.OpDescribeKey: kms.Errorf(kms.CodeAccessDenied, "%s",
		strings.ReplaceAll(strings.Join(advice, " "), "@", ""))}
	_, _, said := lockstep(t, env, "", "key", "describe", testKey, "--profile", dir)
	for _, one := range advice {
		if want := strings.ReplaceAll(one, "@", " --profile "+dir); !strings.Contains(said, want) {
			t.Error("the error lacks", want)
		}
	}
}

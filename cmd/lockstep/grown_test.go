package main

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/profile"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/statuscmd"
	"github.com/lockstep-kms/lockstep/internal/testutil/freeport"
	"github.com/lockstep-kms/lockstep/kms"
)

func TestSetupGivesTheFirstNodeItsPeers(t *testing.T) {
	t.Chdir(t.TempDir())
	const list = "  peers:\n    - a=10.0.0.1:8300\n    - b=10.0.0.2:8300\n    - c=10.0.0.3:8300\n"
	if said := setUp(t, 0, "a=10.0.0.1"); strings.Contains(said, "peers") {
		t.Errorf("got %s, want nothing about the peers of one node", said)
	}

	for _, args := range []string{"b=10.0.0.2 c=10.0.0.3", "a=10.0.0.1"} {
		if said := setUp(t, 0, args); !strings.Contains(said, list) {
			t.Errorf("%s: got %s, want %s", args, said, list)
		}
	}

	mustSucceed(t, os.RemoveAll("prod/a"))
	said := setUp(t, 0, "a=10.0.0.1")
	if got, want := checkedConfig(t, "prod/a").Peers, checkedConfig(t, "prod/b").Peers; !slices.Equal(got, want) {
		t.Errorf("got the peers %v in a rewritten folder, want %v", got, want)
	}
	if strings.Contains(said, list) || !strings.Contains(said, "Replacing a node") {
		t.Errorf("got %s, want no list, and the page for a replacement", said)
	}
}

func TestDoctorNamesTheProfileAfterARemoval(t *testing.T) {
	n := &node{members: &kms.MembersAnswer{Members: []kms.Member{{Name: "node-0", Voter: true, Healthy: true}}}}
	n.forming = slices.Repeat([]sys.Health{{Name: "node-0", Initialized: true, CanServeCrypto: true, CanWrite: true,
		Leader: true}}, 10)
	env := serve(t, n)
	t.Chdir(t.TempDir())
	addr := env["LOCKSTEP_ADDR"]
	env["LOCKSTEP_ADDR"] += ",http://" + freeport.Addr(t)
	p := profile.Profile{Addrs: profile.SplitAddrs(env["LOCKSTEP_ADDR"])}
	mustSucceed(t, os.Mkdir("ops", 0o700), p.Write("ops/"+profile.FileName))

	_, out, _ := lockstep(t, env, "", "doctor", "--profile", "./ops")
	if want := "'lockstep profile set ./ops --addr " + addr + "'"; !strings.Contains(out, want) {
		t.Errorf("got %s, want %s", out, want)
	}
}

func TestDoctorOnlyRemindsOfAnIgnoredAWSProfile(t *testing.T) {
	t.Chdir(t.TempDir())
	setUp(t, 0, "a=127.0.0.1 b=127.0.0.2 --backup-to s3://backups")
	mustSucceed(t, os.WriteFile("aws", []byte("[default]\nregion = eu-west-1\n"), 0o600))
	t.Setenv("AWS_CONFIG_FILE", "aws")
	for _, name := range []string{"AWS_PROFILE", "AWS_REGION", "AWS_DEFAULT_REGION"} {
		t.Setenv(name, "")
	}

	d := &statuscmd.Diagnosis{Report: new(status.Report)}
	cfg := checkedConfig(t, "prod/a")
	cfg.Audit.File = ""
	mustSucceed(t, checkConfiguredFiles(d.Report, cfg, ""))
	d.Conclude(false)
	if strings.Contains(fmt.Sprint(d.Findings), "AWS_REGION") ||
		!strings.Contains(fmt.Sprint(d.Reminders), "AWS_REGION") {
		t.Errorf("got the problems %v and the reminders %v, want a reminder", d.Findings, d.Reminders)
	}
}

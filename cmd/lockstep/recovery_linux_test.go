package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/wait"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/config"
)

// newOperator starts a real node. Its operator has the key shares on standard input.
func newOperator(t *testing.T) person {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Nodes: 1})
	return person{t, map[string]string{"LOCKSTEP_ADDR": c.Nodes[0].APIAddr, "LOCKSTEP_ACCESS_KEY_ID": c.AccessKeyID,
		"LOCKSTEP_SECRET_ACCESS_KEY": c.SecretAccessKey}, strings.Join(c.Shares[:3], "\n") + "\n"}
}

// types runs a command on a terminal, where the person types their input and then the reply.
func (p person) types(reply string, status int, line string) string {
	p.t.Helper()
	var said strings.Builder
	code := run(p.t.Context(), strings.Fields(line), cli.Streams{In: terminal(p.t, p.input+reply+"\n"),
		Out: &said, Err: &said, Env: func(name string) string { return p.env[name] }})
	if p.t.Log(said.String()); code != status {
		p.t.Fatalf("%s: status %d", line, code)
	}
	return said.String()
}

// emptyNode stands for a replacement machine that has not joined.
func emptyNode(t *testing.T) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if strings.HasSuffix(r.URL.Path, "/health") {
			io.WriteString(w, `{"name":"new","sealed":true,"reason":"not_initialized"}`)
			return
		}
		w.WriteHeader(http.StatusServiceUnavailable)
		io.WriteString(w, `{"error":{"code":"not_initialized","message":"Run 'lockstep operator init'."}}`)
	}))
	t.Cleanup(s.Close)
	return s.URL
}

func TestRollbackAsksWithoutLosses(t *testing.T) {
	o, file := newOperator(t), t.TempDir()+"/b"
	o.does("key create --alias k", "operator snapshot save "+file)
	restore := "operator snapshot restore --unseal " + file
	for _, addrs := range []string{"", " --addr " + emptyNode(t) + "," + o.env["LOCKSTEP_ADDR"]} {
		if said := o.types("no", 1, restore+addrs); !strings.Contains(said, "NOTE") {
			t.Error("the question has no notes")
		}
		o.sees("health", "!restored")
	}
	for flag, questions := range map[string]int{"": 1, " --yes": 0, " --drill": 0} {
		if said := o.types("yes", 0, restore+flag); strings.Count(said, "Type yes") != questions {
			t.Errorf("%q: want %d questions", flag, questions)
		}
	}
	o.gets(1, restore, "would undo every change")
	o.sees(restore+" --yes", "restored and unsealed", "!operator unseal", "!could not")
	o.does("key create --alias late")
	o.gets(1, restore, "--yes")
	if said := o.types("yes\nyes", 0, restore); strings.Count(said, "WOULD BE LOST") != 1 {
		t.Error("want one question with the loss")
	}
	o.does("encrypt k")
}

func TestUnsealFlag(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"failover", "site failover b", "rejoin", "site rejoin a", "snapshot restore f"} {
		for _, flag := range []string{" --collect", " --preview"} {
			person{t, serve(t, &node{}), "one"}.gets(2, "operator "+command+" --unseal"+flag, "cannot be used with")
		}
	}
	for _, tt := range []struct{ flags, shares, given, says string }{
		{"--unseal", "one two", "[one two]", "!operator unseal"},
		{"--unseal", "wrong two", "[]", "could not unseal"},
		{"--unseal --dry-run", "one two", "[]", "Nothing was changed"},
		{"", "one two", "[]", "operator unseal --cluster"},
	} {
		n := &node{need: 2, answers: map[*kms.Operation]any{kms.OpRejoinSite: &ceremony.RejoinSiteAnswer{
			Done: !strings.Contains(tt.flags, "dry"), Threshold: 2, Joined: []string{"node-1"}}}}
		other := &node{refuse: map[*kms.Operation]error{kms.OpRejoinSite: kms.Errorf(kms.CodeSealed, "Sealed.")}}
		env := serve(t, n)
		env["LOCKSTEP_ADDR"] = serve(t, other)["LOCKSTEP_ADDR"] + "," + env["LOCKSTEP_ADDR"]
		person{t, env, tt.shares}.sees("operator rejoin --yes "+tt.flags, tt.says)
		if fmt.Sprint(n.given) != tt.given || len(other.given) > 0 {
			t.Errorf("%+v: the nodes got %v and %v", tt, n.given, other.given)
		}
	}
}

func TestNoInitAdviceBesideAnInitializedNode(t *testing.T) {
	t.Parallel()
	env := serve(t, &node{refuse: map[*kms.Operation]error{kms.OpListKeys: kms.Errorf(kms.CodeSealed, "Sealed.")}})
	for other, advised := range map[string]bool{env["LOCKSTEP_ADDR"]: false, emptyNode(t): true} {
		for _, line := range []string{"key list", "operator unseal"} {
			code, _, said := lockstep(t, env, "one", strings.Fields(line+" --addr "+emptyNode(t)+","+other)...)
			if code != 1 || strings.Contains(said, "operator init") != advised {
				t.Errorf("%s: %d %s", line, code, said)
			}
		}
	}
}

func TestDismissingTheLastItemNamesGiveUp(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		open []ceremony.OpenItem
		site kms.Site
		says string
	}{
		{nil, kms.Site{Unmerged: []string{"a", "b"}}, "'lockstep operator rejoin --unseal --give-up a,b'"},
		{nil, kms.Site{Name: "s", Unmerged: []string{"a"}, LeftBehind: []string{"a"}}, "site rejoin s --unseal'"},
		{testItems, kms.Site{Unmerged: []string{"a"}}, "!--give-up"},
		{nil, kms.Site{Name: "s"}, "!--give-up"},
	} {
		n := &node{answers: map[*kms.Operation]any{kms.OpListOpenItems: &ceremony.ListOpenItemsAnswer{Items: tt.open},
			kms.OpDismissOpenItems: &ceremony.OpenItemsAnswer{Closed: testItems},
			kms.OpListSites:        &kms.SitesAnswer{Sites: []kms.Site{tt.site}}}}
		person{t, serve(t, n), ""}.sees("operator open-item dismiss a1", tt.says)
		for _, c := range n.calls[1:] {
			if c.Operation.Mutates {
				t.Error("it also called", c.Operation.Name)
			}
		}
	}
}

func TestNewerManualBackupIsNamed(t *testing.T) {
	o, dir := newOperator(t), t.TempDir()
	scheduled := archive.Name{Cluster: strings.Repeat("a", 32), Epoch: 1, Made: time.Now(), Node: "a"}.String()
	save := "operator snapshot save " + dir + "/"
	o.does(save+"older.backup", "key create", save+scheduled)
	mustSucceed(t, os.WriteFile(filepath.Join(dir, "notes.txt"), nil, 0o600))
	o.sees("operator snapshot verify "+dir, "!manual", "!Could not")
	o.does("key create", save+"friday", "key create", save+"monday")
	mustSucceed(t, os.WriteFile(filepath.Join(dir, "cut.backup"), nil, 0o600))
	for _, verb := range []string{"restore --drill", "merge --dry-run", "verify", "inspect"} {
		o.sees("operator snapshot "+verb+" "+dir, dir+"/monday, "+dir+"/friday", "cut.backup", "!older.backup")
	}
	o.sees("operator snapshot inspect "+dir, scheduled)
	o.does(save + strings.Replace(scheduled, "aaaa", "bbbb", 1))
	o.gets(1, "operator snapshot verify "+dir, "friday, monday")
}

func TestInitWarnsOfEarlierBackups(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	mustSucceed(t, os.WriteFile(filepath.Join(dir, "earlier.backup"), nil, 0o600))
	c := testcluster.Start(t, testcluster.Options{Nodes: 1, Uninitialized: true,
		Config: func(_ int, c *config.Node) { c.Backup.Schedule, c.Backup.To = time.Hour, dir }})
	wait.Until(t, "the node has found the backup", func() bool {
		h, err := c.Nodes[0].Client().Health(t.Context())
		return err == nil && h.Backup != nil && h.Backup.Found > 0
	})
	person{t, map[string]string{"LOCKSTEP_ADDR": c.Nodes[0].APIAddr}, ""}.sees("operator init", "earlier cluster")
}

func TestAdviceRecoversADestroyedSecret(t *testing.T) {
	o, file := newOperator(t), t.TempDir()+"/b"
	o.does("secret put kv/a v=precious", "secret put kv/b v=precious", "operator snapshot save "+file)
	for name, destroy := range map[string]string{"kv/a": "destroy kv/a 1", "kv/b": "destroy-all kv/b"} {
		advice := "operator snapshot merge FILE --secret " + name
		for _, line := range []string{destroy + " --yes", "get " + name, "undelete " + name + " 1"} {
			_, _, said := lockstep(t, o.env, "", strings.Fields("secret "+line)...)
			if !strings.Contains(said, advice) {
				t.Errorf("%s: %s", line, said)
			}
		}
		o.types("yes", 0, strings.Replace(advice, "FILE", file, 1))
		o.sees("secret get "+name, "precious")
	}
}

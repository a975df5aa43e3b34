package dev

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/outfile"
	"github.com/lockstep-kms/lockstep/internal/text"
)

// layoutFile holds the layout of a cluster with sites. A later start must not forget it: with only the first site's
// nodes, the cluster would lack its voters after a switchover, and revive an outdated state after a failover.
const layoutFile = "sites.json"

// layout holds the values of the flags with the same names.
type layout struct {
	Sites    int `json:"sites"`
	Nodes    int `json:"nodes"`
	Replicas int `json:"replicas"`
}

// resolveLayout fills in the flags that were not given, from the --data folder or from the defaults for sites.
func (o *options) resolveLayout(given func(flag string) bool) error {
	if o.sites == 2 && !given("replicas") {
		o.replicas = o.nodes
	}
	if o.dataDir == "" {
		return nil
	}
	if _, err := os.Stat(filepath.Join(o.dataDir, "dev.json")); err != nil {
		return nil // The folder has no cluster yet. Other errors are reported when the file is read.
	}
	file := filepath.Join(o.dataDir, layoutFile)
	raw, err := text.ReadText(file, text.MaxFileBytes)
	if errors.Is(err, os.ErrNotExist) {
		if o.sites > 0 {
			return cli.UsageErrorf("%s has a cluster without sites; choose another --data folder", o.dataDir)
		}
		return nil
	}
	var kept layout
	if err == nil {
		err = json.Unmarshal(raw, &kept)
	}
	if err != nil {
		return fmt.Errorf("reading %s: %w", file, err)
	}
	if given("sites") && o.sites != kept.Sites || given("nodes") && o.nodes != kept.Nodes ||
		given("replicas") && o.replicas != kept.Replicas {
		return cli.UsageErrorf("%s has a cluster that was created with --sites %d --nodes %d --replicas %d; omit "+
			"these flags, or choose another --data folder", o.dataDir, kept.Sites, kept.Nodes, kept.Replicas)
	}
	o.sites, o.nodes, o.replicas = kept.Sites, kept.Nodes, kept.Replicas
	return nil
}

func (d *cluster) saveLayout() error {
	if d.opts.sites == 0 {
		return nil
	}
	raw, err := json.Marshal(layout{d.opts.sites, d.opts.nodes - d.opts.replicas, d.opts.replicas})
	if err != nil {
		return err
	}
	return outfile.Replace(filepath.Join(d.dir, layoutFile), append(raw, '\n'), 0o600)
}

func siteName(number int) string { return string(rune('a' + number)) }

// siteOf returns the site of node i, or "" in a cluster without sites.
func (d *cluster) siteOf(i int) string {
	switch sites, voters := d.opts.sites, d.opts.nodes-d.opts.replicas; {
	case sites == 0:
		return ""
	case sites == 2: // Voters at both of two sites would survive the loss of only one of them, or of neither.
		return siteName(min(i/voters, 1))
	case i < voters:
		return siteName(i * sites / voters)
	default:
		return siteName((i - voters) % sites)
	}
}

func (d *cluster) nodesAt(site string) (all []int) {
	for i := range d.opts.nodes {
		if d.siteOf(i) == site {
			all = append(all, i)
		}
	}
	return all
}

func nodeNames(nodes []int) string {
	var names []string
	for _, i := range nodes {
		names = append(names, fmt.Sprintf("node-%d", i))
	}
	return strings.Join(names, ", ")
}

// siteEnvironment returns the variables that --sites adds to the env file.
func (d *cluster) siteEnvironment() (all [][2]string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for number := range d.opts.sites {
		var addrs, pids []string
		for _, i := range d.nodesAt(siteName(number)) {
			addrs = append(addrs, "http://"+d.apiAddr(i))
			if cmd := d.nodes[i].cmd; cmd != nil { // A 0 for a stopped node would make kill end the user's own shell.
				pids = append(pids, fmt.Sprint(cmd.Process.Pid))
			}
		}
		prefix := "LOCKSTEP_SITE_" + strings.ToUpper(siteName(number))
		all = append(all, [2]string{prefix + "_ADDR", strings.Join(addrs, ",")},
			[2]string{prefix + "_PIDS", strings.Join(pids, ",")})
	}
	return all
}

// isLeftBehind reports whether a node has quarantined itself, as the nodes do that took no part in a failover. Neither
// shares nor waiting make such a node serve.
func isLeftBehind(h *client.Health) bool { return h.Site != "" && h.Reason == "quarantined" }

// leftBehind returns the running nodes that a failover left behind.
func (d *cluster) leftBehind(ctx context.Context) (all []int) {
	if d.opts.sites == 0 {
		return nil
	}
	for i := range d.opts.nodes {
		if h, err := d.client(i).Health(ctx); err == nil && isLeftBehind(h) {
			all = append(all, i)
		}
	}
	return all
}

// sharesPipe begins a command line that reads the key shares. It works in a POSIX shell and in PowerShell.
const sharesPipe = "echo $SHARES | "

// wayBack returns the commands that make left-behind nodes members again, without losing what only they have.
func (d *cluster) wayBack(nodes []int) string {
	site, self := d.siteOf(nodes[0]), selfCommand(d.executable)
	return fmt.Sprintf(`A failover left %[1]s behind. %[2]s no requests.
To fail back:

  %[3]s%[4]s operator site rejoin %[5]s --unseal --yes
  %[4]s operator site switchover %[5]s`,
		nodeNames(nodes), text.Plural(len(nodes), "It serves", "They serve"), sharesPipe, self, site)
}

// printSitesWelcome is printWelcome for a cluster with several sites.
func (d *cluster) printSitesWelcome(ctx context.Context, out io.Writer, took time.Duration) {
	fmt.Fprintf(out, "\n%s\n", d.readyLine(took))
	for number := range d.opts.sites {
		fmt.Fprintf(out, "Site %s: %s\n", siteName(number), nodeNames(d.nodesAt(siteName(number))))
	}
	export, set := "  export %s='%s'\n", "  SHARES='%s'\n"
	if runtime.GOOS == "windows" {
		export, set = "  $env:%s = '%s'\n", "  $SHARES = '%s'\n"
	}
	fmt.Fprint(out, "\nIn another terminal, first:\n\n")
	for _, kv := range append(d.environment()[:3], d.vaultEnvironment()...) {
		fmt.Fprintf(out, export, kv[0], kv[1])
	}
	s := d.secrets.Load()
	fmt.Fprintf(out, set, strings.Join(s.Shares[:s.Threshold], ","))
	if behind := d.leftBehind(ctx); len(behind) > 0 {
		fmt.Fprintf(out, "\n%s\n\n", d.wayBack(behind))
	} else {
		d.printSitesTour(out)
	}
	d.printPlaces(out)
}

// printSitesTour prints the commands with which to try the loss of the leader's site.
func (d *cluster) printSitesTour(out io.Writer) {
	leader, _ := d.leader()
	self, first, second := selfCommand(d.executable), d.siteOf(max(leader, 0)), "b"
	if first == second {
		second = "a"
	}
	kill, restart := d.userCommandLine("kill "+first), d.userCommandLine("restart "+first)
	fmt.Fprintf(out, `
Look at the sites, and encrypt something:

  %[1]s operator site status
  %[1]s key create --alias alias/first
  %[1]s encrypt alias/first --plaintext-text hello > hello.encrypted
`, self)
	if d.opts.sites > 2 {
		fmt.Fprintf(out, `
Stop the leader's site. If the other sites have a quorum, they keep working:

  %[2]s
  %[1]s key create --alias alias/second
  %[1]s status
  %[3]s

`, self, kill, restart)
		return
	}
	fmt.Fprintf(out, `
Move the votes to site %[3]s, and back:

  %[1]s operator site switchover %[3]s
  %[1]s operator site switchover %[2]s

Let site %[3]s serve alone for a day, and stop site %[2]s:

  %[1]s operator site bound %[3]s 1d
  %[4]s
  cat hello.encrypted | %[1]s decrypt
  %[1]s operator site status

Fail over. When site %[2]s returns, the last command prints the failback steps:

  %[6]s%[1]s operator site failover %[3]s --unseal --yes
  %[5]s

`, self, first, second, kill, restart, sharesPipe)
}

package setupcmd

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/text"
)

// printSteps prints what was written and what to do next. A test holds the commands equal to docs/deploy/install.md.
func (p *plan) printSteps(app *cli.App, r *result) error {
	var b strings.Builder
	verb := map[bool]string{true: "wrote", false: "kept "}
	fmt.Fprintf(&b, "%s %s (the CA's key and your profile: keep it off the nodes)\n", verb[r.Operator.Written],
		r.Operator.Path)
	for _, f := range r.Nodes {
		fmt.Fprintf(&b, "%s %s (%s)\n", verb[f.Written], f.Path, f.APIAddr)
	}
	flag := "--profile " + text.ShellWord(r.Operator.Path)
	var added []node
	for _, n := range p.asked {
		if !slices.Contains(p.founders, n) {
			added = append(added, n)
		}
	}
	if len(added) > 0 {
		b.WriteString("\nIf you changed settings of the other nodes, change them in the new config.yaml\n" +
			"too. Then let the running cluster accept each new node's name:\n")
		for _, n := range added {
			fmt.Fprintf(&b, "  lockstep operator allow %s %s\n", n.name, flag)
		}
		p.printStart(&b, added)
		addrs := slices.Clone(p.profile.Addrs)
		for _, n := range added {
			if !slices.Contains(addrs, n.apiURL()) {
				addrs = append(addrs, n.apiURL())
			}
		}
		fmt.Fprintf(&b, "\nThen update your profile, and unseal with a threshold of the shares:\n"+
			"  lockstep profile set %s --addr \\\n    %s\n",
			text.ShellWord(r.Operator.Path), text.ShellWord(strings.Join(addrs, ",")))
		for _, n := range added { // The other nodes relay no shares to it before they have seen it unsealed.
			fmt.Fprintf(&b, "  lockstep operator unseal %s \\\n    --addr %s\n", flag, text.ShellWord(n.apiURL()))
		}
	} else {
		if len(p.all) > len(p.founders) {
			b.WriteString("\nThese steps create a new cluster. For a running cluster, see \"Replacing a node\"\n" +
				"in docs/operations/recovery.md instead.\n")
		}

		p.printStart(&b, p.asked)
		fmt.Fprintf(&b, `
On this machine, create the key shares and first access key (shown only once).
You see all shares, unless you add a --recipient for each holder. Unseal three
times, each time with a different share. Then check the cluster:
  lockstep operator init --shares 5 --threshold 3 %[1]s
  lockstep operator unseal --cluster %[1]s
  export LOCKSTEP_ACCESS_KEY_ID=... LOCKSTEP_SECRET_ACCESS_KEY=...
  lockstep doctor %[1]s
`, flag)
		if p.upkeep.Backup.To == "" {
			fmt.Fprintf(&b, "  lockstep operator snapshot save first.backup %s\n", flag)
		}
		b.WriteString("Unset those two variables before you work with another cluster.\n")
	}
	p.printPeers(&b)
	p.printSites(&b, flag)
	n, noun := len(p.voters()), "node"
	if n < len(p.all) {
		noun = "voter"
	}
	if n < 3 {
		fmt.Fprintf(&b, "\nA cluster of %s cannot survive a node failure. Use three or five.\n", text.Count(n, noun))
	} else if n%2 == 0 {
		fmt.Fprintf(&b, "\n%s tolerate only as many failures as %d would.\n", text.Count(n, noun), n-1)
	}
	if app.Env("LOCKSTEP_CACERT") != "" {
		b.WriteString("\nLOCKSTEP_CACERT would override the profile. Run first: unset LOCKSTEP_CACERT\n")
	}
	_, err := app.Out.Write(text.EscapeInvisible([]byte(b.String())))
	return err
}

// printPeers asks for the added nodes in the peers setting of a sole founder. printSites covers replicas.
func (p *plan) printPeers(w io.Writer) {
	if len(p.founders) > 1 || len(p.voters()) == 1 {
		return
	}

	first := p.founders[0]
	file := p.path(first.name, configFile)
	content, _ := readText(file) // The folder of a node may be deleted once it is installed.
	if slices.ContainsFunc(p.all[1:], func(n node) bool { return bytes.Contains(content, []byte(n.peerAddr())) }) {
		return
	}

	fmt.Fprintf(w, "\nIf %[1]s lists only itself in peers, it starts an empty cluster when its disk is\n"+
		"replaced. Set this list on %[1]s, which needs no restart, and in\n%s:\n  peers:\n", first.name, file)
	for _, n := range p.all {
		fmt.Fprintf(w, "    - %s=%s\n", n.name, n.peerAddr())
	}
}

// warnOfMissingHosts tells of names that an added node may need, such as a load balancer's.
func (p *plan) warnOfMissingHosts(w io.Writer) {
	for _, n := range p.unknown {
		for _, host := range p.missingHosts(n) {
			fmt.Fprintf(w, "lockstep: other nodes' certificates include the host name %s; if %s needs it too:\n"+
				"  lockstep cert renew %s --host %s --ca %s\n", cli.Cell(host), n.name,
				text.ShellWord(p.path(n.name, apiCertFile)), text.ShellWord(cli.Cell(host)),
				text.ShellWord(p.path(operatorFolder)))
		}
	}
}

// warnOfVaultPorts tells of nodes that cannot serve Vault's API on the usual port. An earlier run may have given such a
// node the port that an added one needs.
func (p *plan) warnOfVaultPorts(w io.Writer) {
	for _, n := range p.all {
		switch isNew := p.isNew || slices.Contains(p.unknown, n); {
		case isNew && n.vaultListen(p.all) == "":
			fmt.Fprintf(w, "lockstep: %s cannot use port %d for the Vault API; to enable it, set vault_listen in %s\n",
				n.name, n.port+vaultOffset, text.ShellWord(p.path(n.name, configFile)))
		case slices.ContainsFunc(p.unknown, n.losesVaultPortTo):
			fmt.Fprintf(w, "lockstep: a new node needs port %d; if the vault_listen of %s uses that port, change "+
				"that setting before you start the new node\n",
				n.port+vaultOffset, n.name)
		}
	}
}

// printStart prints how to install and start nodes.
func (p *plan) printStart(w io.Writer, nodes []node) {
	var shared, alone []node
	for _, n := range nodes {
		if n.sharesMachine(p.all) {
			shared = append(shared, n)
		} else {
			alone = append(alone, n)
		}
	}
	if len(alone) > 0 {
		command := "sh " + text.ShellWord(p.path(deployFile)) + " lockstep_*.deb"
		for _, n := range alone {
			if len(alone) < len(p.all) {
				command += " " + n.name
			}
		}
		fmt.Fprintf(w, "%s\nInstall the package (deb or rpm) and start the nodes, with ssh and sudo:\n  %s\n",
			p.backupNote(alone[0]), command)
	}
	if len(shared) > 0 {
		fmt.Fprintln(w, p.backupNote(shared[0])+"\nStart each node on its machine, in a terminal of its own:")
		for _, n := range shared {
			fmt.Fprintf(w, "  lockstep server --config %s\n", text.ShellWord(p.path(n.name, configFile)))
		}
	}
}

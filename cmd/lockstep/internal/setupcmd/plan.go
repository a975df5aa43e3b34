package setupcmd

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/profile"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/transport"
)

// The operator's folder remembers the cluster in these files, because the nodes' folders may be deleted once they are
// installed. Each file holds a list, with one entry a line. An added node has a file of its own, so that adding one
// changes no file.
const (
	operatorFolder = "operator"
	foundersFile   = "nodes.txt" // the nodes that form the cluster, as NAME=HOST:PORT
	hostsFile      = "hosts.txt" // the values of --host
	hostsPrefix    = "hosts-"    // followed by N.txt, for the values of a later run
	addedPrefix    = "added-"    // followed by NAME.txt

	upkeepFile = "settings-%d.yaml" // not a list: the values of --backup-to and --audit-retain-size

	maxListBytes = 128 << 10
)

// plan is what one run has to write. Making it changes nothing.
type plan struct {
	dir      string
	isNew    bool     // whether the operator's folder has to be written
	founders []node   // the nodes that form the cluster, in the order of their setting peers
	all      []node   // the founders, and then the nodes that join later
	asked    []node   // the nodes of the command line
	unknown  []node   // those of them that the operator's folder does not list yet
	hosts    []string // further names for the API's certificates
	newHosts []string // those of them that the operator's folder does not list yet
	profile  *profile.Profile
	ca       *transport.CA // nil if no folder is missing

	upkeep        upkeep // for the folders that this run writes
	newUpkeepFile string // "" if the operator's folder has those values already
	hasNewUpkeep  bool   // whether the settings for backups or audit retention have changed
}

func (p *plan) path(names ...string) string { return filepath.Join(p.dir, filepath.Join(names...)) }

func newPlan(dir string, asked []node, hosts []string, maxNodes int) (*plan, error) {
	if err := checkHosts(hosts...); err != nil {
		return nil, cli.UsageErrorf("--host: %w", err)
	}
	p := &plan{dir: dir, asked: asked}
	begin := p.resume
	if p.isNew = !exists(p.path(operatorFolder)); p.isNew {
		begin = p.found
	}
	if err := begin(); err != nil {
		return nil, err
	}
	missing := false
	for _, n := range asked {
		if err := p.admit(n); err != nil {
			return nil, err
		}
		missing = missing || !exists(p.path(n.name))
	}
	if len(p.all) > maxNodes {
		return nil, cli.UsageErrorf("a cluster can have at most %d nodes", maxNodes)
	}
	if err := checkTogether(p.all); err != nil {
		return nil, cli.AsUsageError(err)
	}
	if err := p.checkSites(); err != nil {
		return nil, err
	}
	if err := p.addHosts(hosts); err != nil {
		return nil, err
	}
	if missing && !p.isNew {
		return p, p.loadCA()
	}
	return p, nil
}

// found plans a new cluster.
func (p *plan) found() (err error) {
	// Without this check, a node that is added while the CA is locked away would found a cluster of its own.
	entries, _ := os.ReadDir(p.dir) // The folder need not exist.
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), ".") && exists(p.path(e.Name(), peerCertFile)) {
			return fmt.Errorf("%s is a node's folder, but %s is missing: restore the missing folder, or choose "+
				"another --out for a new cluster", p.path(e.Name()), p.path(operatorFolder))
		}
	}
	p.founders, p.all = p.asked, slices.Clone(p.asked)
	p.profile = &profile.Profile{CACert: transport.CACertFile,
		InitToken: kms.SensitiveString(rand.Text()), MetricsToken: kms.SensitiveString(rand.Text())}
	for _, n := range p.founders {
		p.profile.Addrs = append(p.profile.Addrs, n.apiURL())
	}
	p.ca, err = transport.NewCA("Lockstep CA", transport.Validity{})
	return err
}

// resume reads what earlier runs left in the operator's folder.
func (p *plan) resume() (err error) {
	operator := p.path(operatorFolder)
	if !exists(filepath.Join(operator, foundersFile)) {
		return fmt.Errorf("%s exists but has no %s, so 'lockstep setup' did not create that folder: choose another "+
			"--out",
			operator, foundersFile)
	}
	if p.founders, err = readNodes(filepath.Join(operator, foundersFile)); err != nil {
		return err
	}
	p.all = slices.Clone(p.founders)
	entries, err := os.ReadDir(operator)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), addedPrefix) && strings.HasSuffix(e.Name(), ".txt") {
			added, err := readNodes(filepath.Join(operator, e.Name()))
			if err != nil {
				return err
			}
			p.all = append(p.all, added...)
		}
		if e.Name() == hostsFile || strings.HasPrefix(e.Name(), hostsPrefix) && strings.HasSuffix(e.Name(), ".txt") {
			if err := p.readHosts(filepath.Join(operator, e.Name())); err != nil {
				return err
			}
		}
	}
	p.profile, err = profile.Read(operator)
	return err
}

func (p *plan) readHosts(file string) error {
	hosts, err := readList(file)
	if err != nil {
		return err
	}
	if err := checkHosts(hosts...); err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	p.hosts = append(p.hosts, hosts...)
	return nil
}

// admit adds a node of the command line to the plan, unless it contradicts an earlier run.
func (p *plan) admit(n node) error {
	at, folder := slices.IndexFunc(p.all, n.sameName), p.path(n.name)
	switch {
	case at >= 0 && p.all[at] != n:
		return fmt.Errorf("the folder %s already has node %s: use a different name for a new machine, or choose "+
			"another --out to start over",
			p.dir, p.all[at])
	case exists(folder) && (at < 0 || p.isNew):
		return fmt.Errorf("%s already exists: move it, or choose another name", folder)
	case at < 0:
		p.all, p.unknown = append(p.all, n), append(p.unknown, n)
	case exists(folder):
		for _, file := range nodeFiles {
			if !exists(filepath.Join(folder, file)) {
				return fmt.Errorf("%s lacks %s: restore the file, or move the folder away so that setup "+
					"recreates it with new keys",
					folder, file)
			}
		}
	}
	return nil
}

// addHosts adds the values of --host. It refuses a new one if an existing folder would silently go without it.
func (p *plan) addHosts(hosts []string) error {
	for _, host := range hosts {
		if slices.Contains(p.hosts, host) {
			continue
		}
		for _, n := range p.asked {
			file := p.path(n.name, apiCertFile)
			if exists(file) && !isValidFor(file, p.path(n.name, apiKeyFile), host) {
				return fmt.Errorf("certificate %s lacks a host name given with --host, and setup never overwrites "+
					"files; add the name with 'lockstep cert renew %s --host %s --ca %s'",
					file, text.ShellWord(file), host, text.ShellWord(p.path(operatorFolder)))
			}
		}
		p.hosts, p.newHosts = append(p.hosts, host), append(p.newHosts, host)
	}
	return nil
}

// missingHosts returns the names that other nodes' certificates have gained by 'cert renew --host', and that n's lacks.
// They are not copied, because such a name may belong to that node alone.
func (p *plan) missingHosts(n node) (missing []string) {
	for _, other := range p.all {
		pair, err := transport.LoadPair(p.path(other.name, apiCertFile), p.path(other.name, apiKeyFile))
		if err != nil {
			continue // The folder of a node may be deleted once it is installed.
		}
		hosts := slices.Clone(pair.Leaf.DNSNames)
		for _, ip := range pair.Leaf.IPAddresses {
			hosts = append(hosts, ip.String())
		}
		for _, host := range hosts {
			if host != other.host && !slices.Contains(missing, host) &&
				!isValidFor(p.path(n.name, apiCertFile), p.path(n.name, apiKeyFile), host) {
				missing = append(missing, host)
			}
		}
	}
	return missing
}

func isValidFor(certFile, keyFile, host string) bool {
	pair, err := transport.LoadPair(certFile, keyFile)
	return err == nil && pair.Leaf.VerifyHostname(host) == nil
}

func (p *plan) loadCA() (err error) {
	operator := p.path(operatorFolder)
	if p.ca, err = transport.LoadCA(operator); err != nil {
		return fmt.Errorf("cannot issue node certificates without the CA and its key: %w. If the key is lost, see "+
			"\"Rotating the CA\" in docs/operations/README.md", err)
	}
	if time.Now().After(p.ca.Cert.NotAfter) {
		return fmt.Errorf("the CA has expired: renew it with 'lockstep cert renew %s --ca %s'",
			text.ShellWord(filepath.Join(operator, transport.CACertFile)), text.ShellWord(operator))
	}
	return nil
}

func readNodes(file string) ([]node, error) {
	lines, err := readList(file)
	if err != nil {
		return nil, err
	}
	nodes, err := parseNodes(lines)
	if err == nil && len(nodes) == 0 {
		err = errors.New("the file lists no nodes")
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return nodes, nil
}

func readText(file string) ([]byte, error) {
	return text.ReadText(file, maxListBytes)
}

// readList returns the words of a file, without its comments.
func readList(file string) (words []string, _ error) {
	content, err := readText(file)
	for line := range strings.Lines(strings.ReplaceAll(string(content), "\r", "\n")) {
		line, _, _ = strings.Cut(line, "#")
		words = append(words, strings.Fields(line)...)
	}
	return words, err
}

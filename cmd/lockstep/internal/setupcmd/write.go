package setupcmd

import (
	"bytes"
	_ "embed"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"text/template"

	"go.yaml.in/yaml/v4"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/outfile"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/profile"
	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/transport"
)

// A node's folder has these files and the CA's certificate. config.yaml.tmpl names them too.
const (
	configFile   = "config.yaml"
	peerCertFile = "peer.pem"
	peerKeyFile  = "peer-key.pem"
	apiCertFile  = "api.pem"
	apiKeyFile   = "api-key.pem"
)

var nodeFiles = []string{configFile, transport.CACertFile, peerCertFile, peerKeyFile, apiCertFile, apiKeyFile}

// draftPrefix begins the name of a folder that is being written.
const draftPrefix = ".lockstep-setup-"

//go:embed config.yaml.tmpl
var configTemplate string

//go:embed install.sh
var installScript []byte

//go:embed deploy.sh
var deployScript []byte

const deployFile = "deploy.sh"

// write writes the missing folders. The operator's comes first, so no node's folder is ever without its CA.
func (p *plan) write() (*result, error) {
	if err := platform.MakeDirs(p.dir); err != nil {
		return nil, err
	}
	lock, err := os.Open(p.dir)
	if err != nil {
		return nil, err
	}
	defer lock.Close()
	// Some systems cannot lock a folder. Drafts stay there, because one may belong to a run that is still going.
	if err := platform.LockFile(lock); errors.Is(err, platform.ErrHeld) {
		return nil, fmt.Errorf("another 'lockstep setup' is writing to %s: try again when it has finished", p.dir)
	} else if err == nil {
		p.removeDrafts()
	}
	r := &result{Operator: folder{Path: p.path(operatorFolder), Written: p.isNew}}
	if p.isNew {
		if err := p.writeFolder(operatorFolder, p.fillOperator); err != nil {
			return nil, err
		}
	} else if err := p.rememberUpkeep(r.Operator.Path); err != nil {
		return nil, err
	}
	if !p.isNew && len(p.newHosts) > 0 {
		if err := p.rememberHosts(); err != nil {
			return nil, err
		}
	}
	for _, n := range p.unknown {
		err := writeList(p.path(operatorFolder, addedPrefix+n.name+".txt"), "A node that was added later.", []node{n})
		if err != nil {
			return nil, err
		}
		if err := platform.SyncDir(r.Operator.Path); err != nil {
			return nil, err
		}
	}
	for _, n := range p.asked {
		f := folder{Name: n.name, Path: p.path(n.name), APIAddr: n.apiURL()}
		if f.Written = p.ca != nil && !exists(f.Path); f.Written {
			if err := p.writeFolder(n.name, func(dir string) error { return p.fillNode(dir, n) }); err != nil {
				return nil, err
			}
		}
		if err := p.writeDropIn(f.Path); err != nil {
			return nil, err
		}
		if script := filepath.Join(f.Path, "install.sh"); !n.sharesMachine(p.all) && !exists(script) {
			if err := outfile.Replace(script, installScript, 0o644); err != nil {
				return nil, err
			}
		}
		r.Nodes = append(r.Nodes, f)
	}
	if p.usesUnit() && !exists(p.path(deployFile)) {
		return r, outfile.Replace(p.path(deployFile), deployScript, 0o755)
	}
	return r, nil
}

// rememberHosts lists the new values of --host in a file of their own, so that no file changes.
func (p *plan) rememberHosts() error {
	for n := 2; ; n++ {
		if file := p.path(operatorFolder, hostsPrefix+strconv.Itoa(n)+".txt"); !exists(file) {
			if err := writeList(file, hostsComment, p.newHosts); err != nil {
				return err
			}
			return platform.SyncDir(filepath.Dir(file))
		}
	}
}

const hostsComment = "Further names for the API's certificates."

// removeDrafts removes the folders that interrupted runs left, because they hold keys.
func (p *plan) removeDrafts() {
	entries, _ := os.ReadDir(p.dir) // A draft that stays does no harm to this run.
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), draftPrefix) {
			_ = os.RemoveAll(p.path(e.Name()))
		}
	}
}

// writeFolder makes a folder with mode 0700 appear together with the files that fill writes.
func (p *plan) writeFolder(name string, fill func(dir string) error) error {
	draft, err := os.MkdirTemp(p.dir, draftPrefix)
	if err != nil {
		return err
	}
	defer os.RemoveAll(draft)
	if err := fill(draft); err != nil {
		return fmt.Errorf("writing %s: %w", p.path(name), err)
	}
	if err := platform.SyncDir(draft); err != nil {
		return fmt.Errorf("writing %s: %w", p.path(name), err)
	}
	if err := os.Rename(draft, p.path(name)); err != nil { // A folder replaces neither a file nor a folder with files.
		return err
	}
	return platform.SyncDir(p.dir)
}

func (p *plan) fillOperator(dir string) error {
	if err := p.ca.Save(dir); err != nil {
		return err
	}
	if err := p.rememberUpkeep(dir); err != nil {
		return err
	}
	if err := p.profile.Write(filepath.Join(dir, profile.FileName)); err != nil {
		return err
	}
	if err := writeList(filepath.Join(dir, foundersFile), "The nodes that formed the cluster.",
		p.founders); err != nil {
		return err
	}
	return writeList(filepath.Join(dir, hostsFile), hostsComment, p.hosts)
}

func writeList[T any](file, comment string, entries []T) error {
	b := bytes.NewBufferString("# " + comment + " 'lockstep setup' reads this file.\n")
	for _, entry := range entries {
		fmt.Fprintln(b, entry)
	}
	return outfile.Replace(file, b.Bytes(), 0o644)
}

func (p *plan) fillNode(dir string, n node) error {
	peer, err := p.ca.IssueNode(n.name, []string{n.host}, transport.Validity{})
	if err != nil {
		return err
	}
	defer clear(peer.KeyPEM)
	// The loopback names serve commands on the node itself, and SSH tunnels.
	hosts := slices.Concat([]string{n.host}, p.hosts, []string{"localhost", "127.0.0.1", "::1"})
	api, err := p.ca.IssueServer(hosts, transport.Validity{})
	if err != nil {
		return err
	}
	defer clear(api.KeyPEM)
	config, err := p.config(n)
	if err != nil {
		return err
	}
	if err := peer.Save(filepath.Join(dir, peerCertFile), filepath.Join(dir, peerKeyFile)); err != nil {
		return err
	}
	if err := api.Save(filepath.Join(dir, apiCertFile), filepath.Join(dir, apiKeyFile)); err != nil {
		return err
	}
	if err := outfile.Replace(filepath.Join(dir, transport.CACertFile), p.ca.CertPEM(), 0o644); err != nil {
		return err
	}
	return outfile.Replace(filepath.Join(dir, configFile), config, 0o600)
}

// config returns a node's config.yaml.
func (p *plan) config(n node) ([]byte, error) {
	// The founders form a cluster only if their lists are equal. A later node asks any member, so it lists them all.
	peers, initToken, isFounder := p.all, "", slices.Contains(p.founders, n)
	if isFounder {
		initToken = string(p.profile.InitToken)
	}
	if isFounder && len(p.founders) > 1 { // A sole founder that listed only itself could never join again.
		peers = p.founders
	}

	var list []string
	for _, peer := range peers {
		list = append(list, peer.name+"="+peer.peerAddr())
	}
	t, err := template.New("").Funcs(template.FuncMap{"yaml": func(s string) (string, error) {
		encoded, err := yaml.Marshal(s)
		return string(bytes.TrimSpace(encoded)), err
	}}).Parse(configTemplate)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	err = t.Execute(&b, map[string]any{
		"Name": n.name, "Peers": list, "IsFounder": isFounder, "SharesMachine": n.sharesMachine(p.all),
		"APIAddr": n.apiURL(), "APIListen": net.JoinHostPort(n.listenHost(), strconv.Itoa(n.port)),
		"PeerListen": net.JoinHostPort(n.listenHost(), strconv.Itoa(n.port+peerOffset)),
		"InitToken":  initToken, "MetricsToken": string(p.profile.MetricsToken),
		"Site": n.site, "IsReplica": p.isReplica(n), "VaultListen": n.vaultListen(p.all),
		"KMIPListen": n.kmipListen(p.all), "BackupTo": p.upkeep.Backup.To, "RetainSize": p.upkeep.Audit.RetainSize,
		"ARNs": p.upkeep.arnParts,
	})
	return b.Bytes(), err
}

package dev

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/outfile"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/transport"
)

// renewBefore is the remaining validity at which nodes begin to warn about a certificate.
const renewBefore = 30 * 24 * time.Hour

// writeConfigs writes each node's configuration into its own folder, and creates certificates from a CA made for this
// cluster. Existing certificates are reused.
func (d *cluster) writeConfigs() error {
	if err := d.makeCertificates(); err != nil {
		return err
	}
	var peers strings.Builder
	for i := range d.opts.nodes {
		fmt.Fprintf(&peers, "  - {name: node-%d, addr: %q}\n", i, d.peerAddr(i))
	}
	for i := range d.opts.nodes {
		n := &node{name: fmt.Sprintf("node-%d", i), dir: filepath.Join(d.dir, fmt.Sprintf("node-%d", i))}
		n.configPath = filepath.Join(n.dir, "config.yaml")
		if err := os.MkdirAll(n.dir, 0o700); err != nil {
			return err
		}
		text := fmt.Sprintf(`# Written by 'lockstep dev' at each start.
name: %s
data_dir: %q
api_listen: %s
api_addr: http://%s
peer_listen: %s
peer_addr: %s
peer_tls:
  ca_file: %q
  cert_file: %q
  key_file: %q
peers:
%soperator_account_id: %q
regions: [%s]
audit:
  file: %q
dev: true
`, n.name, filepath.Join(n.dir, "data"), d.apiAddr(i), d.apiAddr(i), d.peerAddr(i), d.peerAddr(i),
			d.certPath("ca.pem"), d.certPath(n.name+".pem"), d.certPath(n.name+"-key.pem"),
			peers.String(), d.opts.accountID, strings.Join(d.opts.regions, ", "), filepath.Join(n.dir, "audit.jsonl"))
		if d.opts.vault {
			text += "vault_listen: " + d.vaultAddr(i) + "\n"
		}
		text += d.kmipSettings(i)
		if site := d.siteOf(i); site != "" {
			text += "site: " + site + "\n"
		}
		if i >= d.opts.nodes-d.opts.replicas {
			text += "replica: true\n"
		}
		if err := outfile.Replace(n.configPath, []byte(text), 0o600); err != nil {
			return err
		}
		d.nodes = append(d.nodes, n)
	}
	return nil
}

func (d *cluster) certPath(name string) string { return filepath.Join(d.dir, "certs", name) }

// environment returns the variables of the env file, in a fixed order.
func (d *cluster) environment() [][2]string {
	var addrs, pids []string
	d.mu.Lock()
	for i, n := range d.nodes {
		addrs = append(addrs, "http://"+d.apiAddr(i))
		pid := 0
		if n.cmd != nil {
			pid = n.cmd.Process.Pid
		}
		pids = append(pids, fmt.Sprint(pid))
	}
	d.mu.Unlock()
	s := d.secrets.Load()
	return append([][2]string{
		{"LOCKSTEP_ADDR", strings.Join(addrs, ",")},
		{"LOCKSTEP_ACCESS_KEY_ID", s.AccessKeyID},
		{"LOCKSTEP_SECRET_ACCESS_KEY", s.SecretAccessKey},
		{"LOCKSTEP_UNSEAL_SHARES", strings.Join(s.Shares, ",")},
		{"LOCKSTEP_UNSEAL_THRESHOLD", fmt.Sprint(s.Threshold)},
		{"LOCKSTEP_NODE_PIDS", strings.Join(pids, ",")},
		{"AWS_ENDPOINT_URL_KMS", addrs[0]},
		{"AWS_ENDPOINT_URL_STS", addrs[0]},
		{"AWS_ENDPOINT_URL_IAM", addrs[0]},
		{"AWS_ENDPOINT_URL", addrs[0]}, // keeps tools from sending this access key to AWS
		{"AWS_ACCESS_KEY_ID", s.AccessKeyID},
		{"AWS_SECRET_ACCESS_KEY", s.SecretAccessKey},
		{"AWS_REGION", d.opts.regions[0]},
		{"AWS_DEFAULT_REGION", d.opts.regions[0]}, // read by boto3 and older clients
	}, slices.Concat(d.vaultEnvironment(), d.kmipEnvironment(), d.siteEnvironment())...)
}

// vaultEnvironment returns the variables of the env file for Vault's clients.
func (d *cluster) vaultEnvironment() [][2]string {
	if !d.opts.vault {
		return nil
	}
	var addrs []string
	for i := range d.nodes {
		addrs = append(addrs, "http://"+d.vaultAddr(i))
	}
	s := d.secrets.Load()
	return [][2]string{
		{"VAULT_ADDR", addrs[0]},
		{"VAULT_TOKEN", s.AccessKeyID + "." + s.SecretAccessKey},
		{"LOCKSTEP_VAULT_ADDR", strings.Join(addrs, ",")},
	}
}

// writeEnv writes the env file atomically, as the last step of startup. The file's existence means that the cluster is
// ready.
func (d *cluster) writeEnv() error {
	if d.opts.envFile == "" || !d.ready.Load() {
		return nil
	}
	var b strings.Builder
	for _, kv := range d.environment() {
		fmt.Fprintf(&b, "%s=%s\n", kv[0], kv[1])
	}
	d.wroteEnv.Store(true)
	return outfile.Replace(d.opts.envFile, []byte(b.String()), 0o600)
}

// printWelcome prints example commands that can be pasted into another terminal. Those that are needed first come last,
// so that they stay on a small screen.
func (d *cluster) printWelcome(out io.Writer, took time.Duration) {
	self := selfCommand(d.executable)
	first, second := "http://"+d.apiAddr(0), "http://"+d.apiAddr(min(1, d.opts.nodes-1))
	leader, pid := d.leader()
	if runtime.GOOS == "windows" {
		d.printPowerShell(out, took, leader, pid)
		return
	}
	fmt.Fprintf(out, "\n%s\nThe examples need the export lines at the end.\n", d.readyLine(took))
	fmt.Fprintf(out, `
Create a key, encrypt, decrypt:

  %[1]s key create --alias alias/first
  echo -n 'hello' | %[1]s encrypt alias/first > hello.encrypted
  %[1]s decrypt < hello.encrypted

The same over REST%[5]s:

  curl -s -u "$LOCKSTEP_ACCESS_KEY_ID:$LOCKSTEP_SECRET_ACCESS_KEY" \
      %[2]s/v1/keys -d '{"alias_name":"alias/second"}'
  curl -s -u "$LOCKSTEP_ACCESS_KEY_ID:$LOCKSTEP_SECRET_ACCESS_KEY" \
      %[3]s/v1/keys/alias%%2Fsecond/encrypt \
      -d '{"plaintext":"aGVsbG8="}'

The same from AWS clients:

  export AWS_ACCESS_KEY_ID="$LOCKSTEP_ACCESS_KEY_ID"
  export AWS_SECRET_ACCESS_KEY="$LOCKSTEP_SECRET_ACCESS_KEY"
  export AWS_DEFAULT_REGION=%[4]s
  aws --endpoint-url %[3]s kms describe-key \
      --key-id alias/second

`, self, first, second, d.opts.regions[0],
		text.Plural(d.opts.nodes, "", ", with a key created on one node and used on another"))
	if d.opts.vault {
		fmt.Fprintf(out, `The same from Vault clients:

  export VAULT_ADDR=http://%s
  export VAULT_TOKEN="$LOCKSTEP_ACCESS_KEY_ID.$LOCKSTEP_SECRET_ACCESS_KEY"
  curl -s -H "X-Vault-Token: $VAULT_TOKEN" \
      $VAULT_ADDR/v1/transit/encrypt/second -d '{"plaintext":"aGVsbG8="}'

`, d.vaultAddr(0))
	}
	if d.opts.nodes > 1 && leader >= 0 {
		fmt.Fprintf(out, `Kill the leader (node-%d); the others keep encrypting, and accept writes again
within about a second:

  kill -9 %d
  %s encrypt alias/second --plaintext-text 'still here'
  %s

`, leader, pid, self, d.restartCommand(leader))
	}

	fmt.Fprint(out, "In another terminal, first:\n\n")
	for _, kv := range d.environment()[:3] {
		fmt.Fprintf(out, "  export %s=%s\n", kv[0], text.ShellWord(kv[1]))
	}
	fmt.Fprintln(out)
	d.printPlaces(out)
}

// printPowerShell is printWelcome for Windows.
func (d *cluster) printPowerShell(out io.Writer, took time.Duration, leader, pid int) {
	self := selfCommand(d.executable)
	fmt.Fprintf(out, "\n%s\n\nIn another PowerShell, first:\n\n", d.readyLine(took))
	for _, kv := range append(d.environment()[:3], d.vaultEnvironment()...) {
		fmt.Fprintf(out, "  $env:%s = '%s'\n", kv[0], kv[1])
	}
	fmt.Fprintf(out, `
Create a key and use it; the command line fails over between the nodes:

  %[1]s key create --description first --alias alias/first
  $secret = %[1]s encrypt alias/first --plaintext-text hello
  %[1]s decrypt $secret
  %[1]s operator members

`, self)
	if d.opts.nodes > 1 && leader >= 0 {
		fmt.Fprintf(out, `Kill the leader (node-%d); the others keep encrypting, and accept writes again
within about a second:

  taskkill /F /PID %d
  %s encrypt alias/first --plaintext-text 'still here'
  %s

`, leader, pid, self, d.restartCommand(leader))
	}
	d.printPlaces(out)
}

func (d *cluster) readyLine(took time.Duration) string {
	s := d.secrets.Load()
	return fmt.Sprintf("Lockstep is ready after %.1f s: %s, unsealed with %d of %s.", took.Seconds(),
		text.Count(d.opts.nodes, "node"), s.Threshold, text.Count(len(s.Shares), "share"))
}

// printPlaces prints where the console and the data are.
func (d *cluster) printPlaces(out io.Writer) {
	d.printKMIP(out)
	fmt.Fprintf(out, "The console is at http://%s/ui/ (sign in with the key above).\n", d.apiAddr(0))
	fmt.Fprintf(out, "Data, logs and audit records: %s\n", d.dir)
	if d.temporary {
		fmt.Fprintln(out, "They are removed on exit; --data DIR keeps them.")
	}
	fmt.Fprintln(out, "Ctrl-C stops the cluster.")
}

// leader returns the index and process id of the leader. The index is -1 if no node reports being the leader.
func (d *cluster) leader() (node, pid int) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	for i := range d.opts.nodes {
		if h, err := d.client(i).Health(ctx); err == nil && h.Leader {
			d.mu.Lock()
			defer d.mu.Unlock()
			if d.nodes[i].cmd == nil {
				return -1, 0
			}
			return i, d.nodes[i].cmd.Process.Pid
		}
	}
	return -1, 0
}

// printEvents prints the cluster's events until ctx ends.
func (d *cluster) printEvents(ctx context.Context, out io.Writer) {
	for {
		select {
		case <-ctx.Done():
			return
		case line := <-d.events:
			fmt.Fprintln(out, line)
		}
	}
}

// makeCertificates creates a CA and a certificate for each node, and renews those that already exist if necessary.
func (d *cluster) makeCertificates() error {
	dir := filepath.Join(d.dir, "certs")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	ca, err := transport.LoadCA(dir)
	if errors.Is(err, os.ErrNotExist) {
		if ca, err = transport.NewCA("lockstep dev", transport.Validity{}); err == nil {
			err = ca.Save(dir)
		}
	}
	if err != nil {
		return err
	}
	if err := d.renewCertificate(ca, "ca"); err != nil {
		return err
	}
	for i := range d.opts.nodes {
		name := fmt.Sprintf("node-%d", i)
		if _, err := os.Stat(d.certPath(name + "-key.pem")); err == nil {
			if err := d.renewCertificate(ca, name); err != nil {
				return err
			}
			continue
		}
		pair, err := ca.IssueNode(name, []string{"127.0.0.1"}, transport.Validity{})
		if err != nil {
			return err
		}
		if err := pair.Save(d.certPath(name+".pem"), d.certPath(name+"-key.pem")); err != nil {
			return err
		}
	}
	return d.makeKMIPCertificate(ca)
}

// renewCertificate renews a certificate that has expired or soon will, because a folder that is committed for tests
// can outlive it. The key stays, because the cluster knows its members by their keys.
func (d *cluster) renewCertificate(ca *transport.CA, name string) error {
	pair, err := transport.LoadPair(d.certPath(name+".pem"), d.certPath(name+"-key.pem"))
	if err != nil || time.Until(pair.Leaf.NotAfter) > renewBefore {
		return err
	}
	renewed, err := ca.Renew(pair.Leaf, transport.Validity{})
	if err != nil {
		return err
	}
	if renewed.IsCA {
		ca.Cert = renewed
	}
	return outfile.Replace(d.certPath(name+".pem"), transport.CertPEM(renewed), 0o644)
}

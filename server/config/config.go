// Package config defines the settings of one node, with their defaults and the checks of their values. It opens none
// of the files or addresses that they name.
package config

import (
	"fmt"
	"net"
	"reflect"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/server/logs"
	"github.com/lockstep-kms/lockstep/server/settings"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// Node is one node's configuration. It is read from a YAML file, in which an unknown name is an error. Every setting
// can also be given as a LOCKSTEP_* variable or as a flag (see Settings). A variable overrides the file, and a flag
// overrides both. The zero value of a setting means its default.
type Node struct {
	Name    string `yaml:"name" help:"this node's name, unique in the cluster and equal to the name in its certificate"`
	DataDir string `yaml:"data_dir" help:"directory for the log, snapshots and node identity (created with mode 0700)"`
	BaseDir string `yaml:"base_dir" help:"base directory for relative paths in the configuration file"`

	APIListen string   `yaml:"api_listen" help:"listen address for the API"`
	APIAddr   string   `yaml:"api_addr" help:"URL at which clients reach this node's API"`
	APITLS    TLSFiles `yaml:"api_tls" ca_file:"PEM file of the CA that issues operator client certificates"`

	VaultListen string `yaml:"vault_listen" help:"listen address for the Vault API (uses api_tls); off if empty"`

	KMIPListen string   `yaml:"kmip_listen" help:"listen address for KMIP (uses kmip_tls if set, otherwise api_tls)"`
	KMIPTLS    TLSFiles `yaml:"kmip_tls" ca_file:"PEM file of the CA that KMIP clients use to verify this node"`

	ClientCertificates bool     `yaml:"client_certificates" help:"let API clients authenticate with TLS certificates"`
	Console            bool     `yaml:"console" help:"serve the web console at /ui/"`
	LeanHTTP           bool     `yaml:"lean_http" help:"use a faster HTTP parser than Go's for simple requests"`
	TrustedProxies     []string `yaml:"trusted_proxies" help:"proxy IPs or CIDRs trusted for X-Forwarded-For"`
	IssuerHosts        []string `yaml:"issuer_hosts" help:"if set, the only hosts and CIDRs allowed for OIDC issuers"`

	KeyStoreHosts  []string `yaml:"key_store_hosts" help:"allowed HOST[:PORT]s and CIDRs of external key stores"`
	KeyStoreCAFile string   `yaml:"key_store_ca_file" help:"CA file (PEM) for key stores; replaces system CAs"`

	KeyStoreCertFile string `yaml:"key_store_cert_file" help:"PEM file of a client certificate for key stores"`
	KeyStoreKeyFile  string `yaml:"key_store_key_file" help:"PEM private key for key_store_cert_file"`

	ProxyFromEnvironment bool `yaml:"proxy_from_environment" help:"also use HTTPS_PROXY for OIDC and key stores"`

	PeerListen string   `yaml:"peer_listen" help:"listen address for other nodes (Raft, RPC and gossip)"`
	PeerAddr   string   `yaml:"peer_addr" help:"host:port at which the other nodes reach this one"`
	PeerTLS    TLSFiles `yaml:"peer_tls" ca_file:"PEM file of the CA that issues node certificates"`
	Peers      []Peer   `yaml:"peers" help:"all nodes as name=host:port, including this one; same on every node"`
	Replica    bool     `yaml:"replica" help:"run as a replica, which has no vote and need not be listed in peers"`

	Site string `yaml:"site" help:"the data center or zone of this node; nodes of one site may fail together"`

	StopDelay time.Duration `yaml:"stop_delay" help:"how long a stopping node keeps serving while load balancers drain"`

	LevelSoak time.Duration `yaml:"level_soak" help:"time from upgrading the last node until the upgrade is finalized"`

	InitToken string `yaml:"init_token" help:"token required to run 'operator init' remotely" secret:"true"`

	MetricsListen string `yaml:"metrics_listen" help:"address for unauthenticated HTTP /metrics; off if empty"`
	MetricsToken  string `yaml:"metrics_token" help:"bearer token that enables /metrics on api_listen" secret:"true"`
	MetricsKeys   int    `yaml:"metrics_keys" help:"how many of the most used keys get their own metric series"`

	Partition         string   `yaml:"partition" help:"ARN partition"`
	OperatorAccountID string   `yaml:"operator_account_id" help:"12-digit ID of the account that runs the cluster"`
	Regions           []string `yaml:"regions" help:"regions served; the first is the default"`

	AutoUnseal string `yaml:"auto_unseal" help:"provider that unseals the node: aws-kms:, exec:, file:, peer: or tpm:"`

	Audit Audit `yaml:"audit"`

	Backup Backup `yaml:"backup"`

	AllowUnlockedMemory bool `yaml:"allow_unlocked_memory" help:"run even if key memory may be swapped to disk"`

	Log    Log    `yaml:"log"`
	Limits Limits `yaml:"limits"`
	Raft   Raft   `yaml:"raft"`

	// Dev marks a node of 'lockstep dev': it may serve plain HTTP, on loopback only.
	Dev bool `yaml:"dev" help:"run as a development node, which may serve plain HTTP on loopback addresses"`
}

// TLSFiles holds the paths of the PEM files for one TLS endpoint.
type TLSFiles struct {
	CAFile   string `yaml:"ca_file"` // its help is in the ca_file tag of each group
	CertFile string `yaml:"cert_file" help:"PEM file of the certificate chain"`
	KeyFile  string `yaml:"key_file" help:"PEM file of the private key"`
}

// Peer is an expected node of the cluster.
type Peer struct {
	Name string `yaml:"name"`
	Addr string `yaml:"addr"`
}

// UnmarshalText parses a peer in the form name=host:port.
func (p *Peer) UnmarshalText(text []byte) error {
	name, addr, ok := strings.Cut(string(text), "=")
	if !ok {
		return fmt.Errorf("%q is not name=host:port", text)
	}
	p.Name, p.Addr = name, addr
	return nil
}

// Audit says where audit records go.
type Audit struct {
	File  string   `yaml:"file" help:"file for the audit records (mode 0600), outside the data directory"`
	Sinks []string `yaml:"sinks" help:"additional audit destinations, such as file:/path or syslog+tls://host:port"`

	Durability string `yaml:"durability" help:"'write' to sync the records of changes, 'fsync' to sync every record"`

	Timeout time.Duration `yaml:"timeout" help:"timeout for writing a record to an audit sink, or syncing it"`
	Require int           `yaml:"require" help:"how many sinks must accept a record before the response is sent"`

	RequireFile bool `yaml:"require_file" help:"require each record to reach a regular file, to avoid losing records"`

	MaxSize  int64         `yaml:"max_size" help:"size in bytes at which the file is rotated; 0 means never"`
	MaxAge   time.Duration `yaml:"max_age" help:"file rotation interval, counted from midnight UTC; 0 means never"`
	Retain   time.Duration `yaml:"retain" help:"how long rotated files are kept; 0 means forever"`
	Compress bool          `yaml:"compress" help:"gzip rotated audit files, except the newest"`

	RetainSize int64 `yaml:"retain_size" help:"total bytes of audit files to keep (newest first); 0 means no limit"`
}

// Backup sets the schedule and the destination of automatic backups.
type Backup struct {
	Schedule time.Duration `yaml:"schedule" help:"backup interval, counted from midnight UTC; 0 disables backups"`
	To       string        `yaml:"to" help:"directory or s3://BUCKET/PREFIX where backups are stored"`
	Retain   time.Duration `yaml:"retain" help:"how long to keep older scheduled backups; 0 means forever"`
}

// Log configures the node's log on standard error.
type Log = logs.Config

// Raft tunes consensus. The defaults fit a local network.
type Raft struct {
	HeartbeatTimeout time.Duration `yaml:"heartbeat_timeout" help:"time without a leader before an election starts"`
	ElectionTimeout  time.Duration `yaml:"election_timeout" help:"time after which a failed election is repeated"`
	CommitTimeout    time.Duration `yaml:"commit_timeout" help:"delay between batches sent to a lagging follower"`

	TrailingLogs uint64 `yaml:"trailing_logs" help:"log entries to keep after a snapshot, for slow followers"`

	TrailingBytes      int64         `yaml:"trailing_bytes" help:"log bytes kept after a snapshot; 0 means no limit"`
	SnapshotThreshold  uint64        `yaml:"snapshot_threshold" help:"new log entries needed to trigger a snapshot"`
	SnapshotBytes      int64         `yaml:"snapshot_bytes" help:"new log bytes that trigger a snapshot; 0 disables"`
	SnapshotInterval   time.Duration `yaml:"snapshot_interval" help:"how often a node checks whether snapshot_threshold is reached"`
	CheckpointInterval time.Duration `yaml:"checkpoint_interval" help:"how often the nodes compare digests of their state"`
}

const (
	unsetDuration = time.Duration(-1) // marks a setting whose default depends on other settings
	// defaultStopDelay gives a load balancer time to notice that the node is stopping. It covers two failed health
	// checks, 2 s apart, and their timeout.
	defaultStopDelay = 5 * time.Second
)

// Default returns the defaults that depend on no other setting. Load fills in the rest.
func Default() Node {
	return Node{
		APIListen: ":8200", PeerListen: ":8300", StopDelay: unsetDuration,
		MetricsKeys: 50, LevelSoak: 24 * time.Hour,
		Partition: "aws", OperatorAccountID: "000000000000", Regions: []string{"us-east-1"},
		Audit: Audit{Durability: "write", Timeout: 2 * time.Second, Require: 1, RequireFile: true,
			MaxSize: 256 << 20, MaxAge: 24 * time.Hour, Compress: true},
		Console: true, LeanHTTP: true,
		Backup: Backup{Retain: 30 * 24 * time.Hour},
		Log:    Log{Level: "info", Format: "text"},
		Limits: Limits{MaxBodyBytes: 1 << 20, MaxConcurrent: 1024, MaxSecretBytes: gate.DefaultMaxSecretBytes},
		Raft: Raft{HeartbeatTimeout: 350 * time.Millisecond, ElectionTimeout: defaultElectionTimeout,
			CommitTimeout: 5 * time.Millisecond,
			TrailingLogs:  200_000, TrailingBytes: 32 << 20, SnapshotThreshold: 50_000, SnapshotBytes: 8 << 20,
			SnapshotInterval: 30 * time.Second, CheckpointInterval: time.Minute},
	}
}

// Settings lists all settings, in the order of the Node struct.
func Settings() []settings.Setting { return settings.Of(reflect.TypeFor[Node]()) }

// Load reads the file at path (unless path is empty), then the environment through lookupEnv, then flags (keyed
// by flag name). It fills in defaults and validates the result. The error reports every problem, each with advice on
// how to fix it.
func Load(path string, lookupEnv func(string) (string, bool), flags map[string]string) (Node, error) {
	cfg := Default()
	cfg.Raft.ElectionTimeout = unsetDuration // See applySiteDefaults.
	if err := cfg.load(path, lookupEnv, flags); err != nil {
		return Node{}, err
	}
	if cfg.APIAddr == "" {
		cfg.APIAddr = cfg.defaultAPIAddr()
	}
	if cfg.PeerAddr == "" {
		cfg.PeerAddr = cfg.peerAddrFromPeers()
	}
	if cfg.StopDelay == unsetDuration {
		if cfg.StopDelay = defaultStopDelay; cfg.Dev {
			cfg.StopDelay = 0
		}
	}
	cfg.applySiteDefaults()
	return cfg, cfg.Validate()
}

func (c *Node) defaultAPIAddr() string {
	host, port, err := net.SplitHostPort(c.APIListen)
	if err != nil {
		return ""
	}
	if host == "" {
		host = "127.0.0.1"
	}
	scheme := "https"
	if c.APITLS.CertFile == "" {
		scheme = "http"
	}
	return scheme + "://" + net.JoinHostPort(host, port)
}

func (c *Node) peerAddrFromPeers() string {
	for _, p := range c.Peers {
		if p.Name == c.Name {
			return p.Addr
		}
	}
	return ""
}

// The defaults of raft.election_timeout. A first vote takes about six round trips: three for the connection, two to
// check that neither node has lost data, and one for the vote. Sites may be 100 ms apart.
const (
	defaultElectionTimeout = 350 * time.Millisecond
	siteElectionTimeout    = time.Second
)

// applySiteDefaults fills in the settings whose default depends on whether the node has a site.
func (c *Node) applySiteDefaults() {
	if c.Raft.ElectionTimeout == unsetDuration {
		if c.Raft.ElectionTimeout = defaultElectionTimeout; c.Site != "" {
			c.Raft.ElectionTimeout = siteElectionTimeout
		}
	}
}

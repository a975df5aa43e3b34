package server

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/audit/sink"
	"github.com/lockstep-kms/lockstep/auth/oidc"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/logs"
	"github.com/lockstep-kms/lockstep/server/settings"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/keystore"
	"github.com/lockstep-kms/lockstep/transport"
)

// Config is one node's configuration. It is read from a YAML file, in which an unknown name is an error. Every setting
// can also be given as a LOCKSTEP_* variable or as a flag (see Settings). A variable overrides the file, and a flag
// overrides both. The zero value of a setting means its default.
type Config struct {
	Name    string `yaml:"name" help:"this node's name, unique in the cluster and equal to the name in its certificate"`
	DataDir string `yaml:"data_dir" help:"directory for the log, snapshots and node identity (created with mode 0700)"`
	BaseDir string `yaml:"base_dir" help:"where the file's relative paths begin, itself relative to the file"`

	APIListen string   `yaml:"api_listen" help:"address that serves the API"`
	APIAddr   string   `yaml:"api_addr" help:"URL under which clients reach this node's API"`
	APITLS    TLSFiles `yaml:"api_tls"`

	VaultListen string `yaml:"vault_listen" help:"address that serves Vault's HTTP API, with the certificate of api_tls; none when empty"`

	ClientCertificates bool     `yaml:"client_certificates" help:"ask API clients for a certificate, which the trust anchors of an account can map to a role"`
	Console            bool     `yaml:"console" help:"serve the console for browsers at /ui/"`
	LeanHTTP           bool     `yaml:"lean_http" help:"serve simple requests by a faster parser than net/http"`
	TrustedProxies     []string `yaml:"trusted_proxies" help:"addresses or CIDRs of proxies whose X-Forwarded-For says where a request comes from"`
	IssuerHosts        []string `yaml:"issuer_hosts" help:"hosts, addresses and CIDRs where nodes may ask OpenID Connect issuers for their keys; when empty, everywhere except link-local addresses and the nodes' own ports"`

	KeyStoreHosts  []string `yaml:"key_store_hosts" help:"allowed HOST[:PORT]s and CIDRs of external key stores"`
	KeyStoreCAFile string   `yaml:"key_store_ca_file" help:"PEM file of key stores' CAs, instead of the system's"`

	PeerListen string   `yaml:"peer_listen" help:"address that serves the other nodes (one port: Raft, RPC, gossip)"`
	PeerAddr   string   `yaml:"peer_addr" help:"host:port under which the other nodes reach this one"`
	PeerTLS    TLSFiles `yaml:"peer_tls"`
	Peers      []Peer   `yaml:"peers" help:"the nodes that form the cluster, this one included, the same list on each, as name=host:port"`
	Replica    bool     `yaml:"replica" help:"run as a replica, which has no vote and need not be listed in peers"`

	Site string `yaml:"site" help:"the data center or zone of this node; nodes of one site may fail together"`

	StopDelay time.Duration `yaml:"stop_delay" help:"how long a stopping node keeps serving after its health turns 503, so that load balancers can move away; by default 0s on a development node"`

	LevelSoak time.Duration `yaml:"level_soak" help:"how long all nodes run a new release before its level is taken"`

	InitToken string `yaml:"init_token" help:"token that 'operator init' must present when it does not come from loopback" secret:"true"`

	MetricsListen string `yaml:"metrics_listen" help:"address that serves GET /metrics over plain HTTP, to everybody who reaches it; none when empty"`
	MetricsToken  string `yaml:"metrics_token" help:"bearer token for GET /metrics on the API's address; without one only a development node serves it there" secret:"true"`
	MetricsKeys   int    `yaml:"metrics_keys" help:"how many of the most used keys get their own metric; all other keys share one"`

	Partition         string   `yaml:"partition" help:"ARN partition"`
	OperatorAccountID string   `yaml:"operator_account_id" help:"12-digit id of the account that init makes"`
	Regions           []string `yaml:"regions" help:"regions served; the first is the default"`

	AutoUnseal string `yaml:"auto_unseal" help:"provider that unseals the node: aws-kms:, exec:, file:, peer: or tpm:"`

	Audit AuditConfig `yaml:"audit"`

	Backup BackupConfig `yaml:"backup"`

	AllowUnlockedMemory bool `yaml:"allow_unlocked_memory" help:"run although key memory cannot be locked and may be swapped to disk"`

	Log    LogConfig    `yaml:"log"`
	Limits LimitsConfig `yaml:"limits"`
	Raft   RaftConfig   `yaml:"raft"`

	// Dev marks a node of 'lockstep dev': it may serve plain HTTP, on loopback only.
	Dev bool `yaml:"dev" help:"development node: plain HTTP on loopback"`
}

// TLSFiles holds the paths of the PEM files for one TLS endpoint.
type TLSFiles struct {
	CAFile   string `yaml:"ca_file" help:"PEM file of the CA of the nodes (peer_tls) or of operators (api_tls)"`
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

// AuditConfig says where audit records go.
type AuditConfig struct {
	File       string        `yaml:"file" help:"file for the audit records (mode 0600), outside the data directory"`
	Sinks      []string      `yaml:"sinks" help:"further sinks of the same records: file:/path, syslog+tcp://host:port, syslog+tls://host:port?ca_file=&cert_file=&key_file=, syslog+udp://host:port, stdout:"`
	Durability string        `yaml:"durability" help:"when a record counts as written: write (survives the process) or fsync (survives power loss)"`
	Timeout    time.Duration `yaml:"timeout" help:"how long a sink may take for a record; after that it counts as failed"`
	Require    int           `yaml:"require" help:"how many sinks must accept a record before the response is sent"`

	MaxSize    int64         `yaml:"max_size" help:"size in bytes at which the file is rotated; 0 is never"`
	MaxAge     time.Duration `yaml:"max_age" help:"how often the file is rotated, counted from midnight UTC; 0 is never"`
	Retain     time.Duration `yaml:"retain" help:"how long rotated files are kept; 0 is for ever"`
	Compress   bool          `yaml:"compress" help:"compress rotated files with gzip, except for the newest; false if other programs read them as they are"`
	RetainSize int64         `yaml:"retain_size" help:"bytes that the files may take together; beyond that the oldest rotated ones are removed. 0 is no limit"`
}

// BackupConfig sets the schedule and the destination of automatic backups.
type BackupConfig struct {
	Schedule time.Duration `yaml:"schedule" help:"how often a backup is made, counted from midnight UTC; 0 is never"`
	To       string        `yaml:"to" help:"directory or s3://BUCKET/PREFIX where backups are stored"`
	Retain   time.Duration `yaml:"retain" help:"how long scheduled backups are kept; the newest one always stays. 0 is for ever"`
}

// LogConfig configures the node's log on standard error.
type LogConfig = logs.Config

// LimitsConfig limits the resources that requests may use.
type LimitsConfig struct {
	MaxBodyBytes      int64 `yaml:"max_body_bytes" help:"largest request body"`
	MaxConcurrent     int   `yaml:"max_concurrent" help:"requests served at once; further ones get status 429"`
	MaxKeysPerAccount int   `yaml:"max_keys_per_account" help:"keys an account may hold in all regions together"`
	MaxPlaintextBytes int   `yaml:"max_plaintext_bytes" help:"largest plaintext that the REST and Vault doors encrypt, 4096 (as AWS KMS) to 65536"`

	MaxKeyBytes    int64 `yaml:"max_key_bytes_per_account" help:"bytes of keys an account may store; 0: automatic"`
	MaxSecretBytes int64 `yaml:"max_secret_bytes_per_account" help:"bytes of secrets an account may store"`

	MaxSecretValueBytes int `yaml:"max_secret_value_bytes" help:"largest value of a secret, 32768 to 1048576"`

	RequestsPerSecond int `yaml:"requests_per_second" help:"rate limit per identity on this node; 0 is no limit"`
	RequestsBurst     int `yaml:"requests_burst" help:"burst size of the rate limit; 0 means requests_per_second"`
}

// RaftConfig tunes consensus. The defaults fit a local network.
type RaftConfig struct {
	HeartbeatTimeout   time.Duration `yaml:"heartbeat_timeout" help:"time without a leader before an election starts"`
	ElectionTimeout    time.Duration `yaml:"election_timeout" help:"time after which a failed election is repeated"`
	CommitTimeout      time.Duration `yaml:"commit_timeout" help:"pause between calls to a follower that is behind"`
	TrailingLogs       uint64        `yaml:"trailing_logs" help:"log entries kept behind a snapshot so that a follower can catch up without one"`
	TrailingBytes      int64         `yaml:"trailing_bytes" help:"log bytes kept behind a snapshot; 0 is no limit"`
	SnapshotThreshold  uint64        `yaml:"snapshot_threshold" help:"log entries after which a snapshot is taken"`
	SnapshotBytes      int64         `yaml:"snapshot_bytes" help:"log bytes that trigger a snapshot; 0 is no limit"`
	SnapshotInterval   time.Duration `yaml:"snapshot_interval" help:"how often a node checks whether snapshot_threshold is reached"`
	CheckpointInterval time.Duration `yaml:"checkpoint_interval" help:"how often the nodes compare digests of their state"`
}

const (
	unsetDuration = time.Duration(-1) // marks a setting whose default depends on other settings
	// defaultStopDelay gives a load balancer time to notice that the node is stopping. It covers two failed health
	// checks, 2 s apart, and their timeout.
	defaultStopDelay = 5 * time.Second
)

func defaultConfig() Config {
	return Config{
		APIListen: ":8200", PeerListen: ":8300", StopDelay: unsetDuration,
		MetricsKeys: 50, LevelSoak: 24 * time.Hour,
		Partition: "aws", OperatorAccountID: "000000000000", Regions: []string{"us-east-1"},
		Audit:   AuditConfig{Durability: "write", Timeout: 2 * time.Second, Require: 1, MaxSize: 256 << 20, MaxAge: 24 * time.Hour, Compress: true},
		Console: true, LeanHTTP: true,
		Backup: BackupConfig{Retain: 30 * 24 * time.Hour},
		Log:    LogConfig{Level: "info", Format: "text"},
		Limits: LimitsConfig{MaxBodyBytes: 1 << 20, MaxConcurrent: 1024, MaxKeysPerAccount: 100_000,
			MaxPlaintextBytes: 4096, MaxSecretBytes: gate.DefaultMaxSecretBytes,
			MaxSecretValueBytes: kms.DefaultMaxSecretValue},
		Raft: RaftConfig{HeartbeatTimeout: 350 * time.Millisecond, ElectionTimeout: defaultElectionTimeout,
			CommitTimeout: 5 * time.Millisecond,
			TrailingLogs:  200_000, TrailingBytes: 32 << 20, SnapshotThreshold: 50_000, SnapshotBytes: 8 << 20,
			SnapshotInterval: 30 * time.Second, CheckpointInterval: time.Minute},
	}
}

// Settings lists all settings, in the order of the Config struct.
func Settings() []settings.Setting { return settings.Of(reflect.TypeFor[Config]()) }

// LoadConfig reads the file at path (unless path is empty), then the environment through lookupEnv, then flags (keyed
// by flag name). It fills in defaults and validates the result. The error reports every problem, each with advice on
// how to fix it.
func LoadConfig(path string, lookupEnv func(string) (string, bool), flags map[string]string) (Config, error) {
	cfg := defaultConfig()
	cfg.Raft.ElectionTimeout = unsetDuration // See applySiteDefaults.
	if err := cfg.load(path, lookupEnv, flags); err != nil {
		return Config{}, err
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

func (c *Config) defaultAPIAddr() string {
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

func (c *Config) peerAddrFromPeers() string {
	for _, p := range c.Peers {
		if p.Name == c.Name {
			return p.Addr
		}
	}
	return ""
}

var (
	nodeNamePattern  = regexp.MustCompile(`^[a-z0-9]([a-z0-9.-]{0,61}[a-z0-9])?$`)
	accountIDPattern = regexp.MustCompile(`^[0-9]{12}$`)
	regionPattern    = regexp.MustCompile(`^[a-z]{2}(-[a-z]+)+-[0-9]+$`)
	partitionPattern = regexp.MustCompile(`^[a-z][a-z-]{0,31}$`)
)

// Validate checks c and returns all problems as one joined error.
func (c *Config) Validate() error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	if !nodeNamePattern.MatchString(c.Name) {
		bad("name: give this node a name of 1 to 63 characters a-z, 0-9, '-' and '.'")
	}
	if c.DataDir == "" {
		bad("data_dir: name the directory that holds this node's state")
	}
	c.validateAPI(bad)
	c.validateVault(bad)
	c.validatePeers(bad)
	if !partitionPattern.MatchString(c.Partition) {
		bad("partition: %q is not an ARN partition such as aws", c.Partition)
	}
	if !accountIDPattern.MatchString(c.OperatorAccountID) {
		bad("operator_account_id: an account id has 12 digits")
	}
	if len(c.Regions) == 0 {
		bad("regions: name at least one region")
	}
	for i, r := range c.Regions {
		if !regionPattern.MatchString(r) {
			bad("regions: %q is not a region such as us-east-1", r)
		}
		if slices.Contains(c.Regions[:i], r) {
			bad("regions: %q stands twice", r)
		}
	}
	if c.InitToken != "" && len(c.InitToken) < 16 {
		bad("init_token: a token has at least 16 characters")
	}
	c.validateSite(bad)
	if c.StopDelay < 0 || c.StopDelay > 5*time.Minute {
		bad("stop_delay: from 0s to 5m")
	}
	c.validateMetrics(bad)
	c.validateAudit(bad)
	c.validateBackup(bad)
	c.validateAutoUnseal(bad)
	validateLog(c.Log, bad)
	if c.Limits.MaxBodyBytes < 16<<10 || c.Limits.MaxConcurrent < 1 || c.Limits.MaxKeysPerAccount < 1 {
		bad("limits: max_body_bytes is at least 16384, the others at least 1")
	}
	if c.Limits.MaxKeyBytes < 0 || c.Limits.MaxKeyBytes > 1<<50 {
		bad("limits: max_key_bytes_per_account is from 0 to %d", int64(1<<50))
	}
	if c.Limits.MaxSecretBytes < 1 || c.Limits.MaxSecretBytes > 1<<50 {
		bad("limits: max_secret_bytes_per_account is from 1 to %d", int64(1<<50))
	}
	switch size := c.Limits.MaxSecretValueBytes; {
	case size < kms.DefaultMaxSecretValue || size > kms.MaxSecretValue:
		bad("limits: max_secret_value_bytes is from %d to %d", kms.DefaultMaxSecretValue, kms.MaxSecretValue)
	case size > kms.DefaultMaxSecretValue && c.Limits.MaxBodyBytes < 2*int64(size): // The REST API takes base64.
		bad("limits: a request must have room for max_secret_value_bytes, so set max_body_bytes to %d or more", 2*size)
	}
	if c.Limits.MaxPlaintextBytes < 4096 || c.Limits.MaxPlaintextBytes > 64<<10 {
		bad("limits: max_plaintext_bytes is from 4096 to 65536")
	}
	if c.Limits.RequestsPerSecond < 0 || c.Limits.RequestsBurst < 0 {
		bad("limits: requests_per_second and requests_burst are not negative")
	}
	for _, p := range c.TrustedProxies {
		if _, err := parseProxy(p); err != nil {
			bad("trusted_proxies: %q is neither an address nor a CIDR such as 10.0.0.0/8", p)
		}
	}
	if _, err := oidc.ParseReach(c.IssuerHosts); err != nil {
		bad("issuer_hosts: %w", err)
	}
	if _, err := keystore.ParseReach(c.KeyStoreHosts); err != nil {
		bad("key_store_hosts: %w", err)
	}
	if c.ClientCertificates && c.APITLS.CertFile == "" {
		bad("client_certificates: certificates come with TLS only; set api_tls")
	}
	if c.Raft.HeartbeatTimeout < 50*time.Millisecond || c.Raft.ElectionTimeout < c.Raft.HeartbeatTimeout || c.Raft.CommitTimeout < time.Millisecond {
		bad("raft: heartbeat_timeout is at least 50ms, election_timeout not below it, commit_timeout at least 1ms")
	}
	if c.Raft.SnapshotInterval != 0 && c.Raft.SnapshotInterval < 5*time.Millisecond || c.Raft.CheckpointInterval < 0 {
		bad("raft: snapshot_interval is at least 5ms, checkpoint_interval not negative")
	}
	// The minimum for trailing_bytes is more than the log data that can be in flight to a follower.
	if c.Raft.SnapshotBytes < 0 || c.Raft.TrailingBytes != 0 && c.Raft.TrailingBytes < 4<<20 {
		bad("raft: trailing_bytes is 0 or at least 4194304, snapshot_bytes not negative")
	}
	if c.LevelSoak < time.Second {
		bad("level_soak: at least 1s; 'lockstep operator level take' takes a level at once")
	}
	return errors.Join(errs...)
}

func (c *Config) validateAudit(bad func(string, ...any)) {
	a := &c.Audit
	if a.File == "" {
		bad("audit.file: name the file that takes the audit records; nothing is answered unaudited")
	} else if c.DataDir != "" && isInsideDir(c.DataDir, a.File) {
		bad("audit.file: audit records are readable and may not be kept in data_dir, which holds ciphertext only")
	}
	if !utf8.ValidString(a.File) {
		bad("audit.file: %q is not UTF-8", a.File)
	}
	validateOneOf(bad, "audit.durability", a.Durability, "write", "fsync")
	if a.Timeout < 10*time.Millisecond || a.Timeout > time.Minute {
		bad("audit.timeout: between 10ms and 1m")
	}
	if sinks := 1 + len(a.Sinks); a.Require < 1 || a.Require > sinks {
		bad("audit.require: from 1 to the number of sinks, %d", sinks)
	}
	c.validateSinks(bad)
	if a.MaxSize != 0 && a.MaxSize < 1<<20 {
		bad("audit.max_size: at least 1048576, or 0")
	}
	if a.MaxAge != 0 && a.MaxAge < time.Minute {
		bad("audit.max_age: at least 1m, or 0")
	}
	if a.Retain != 0 && a.Retain < time.Hour {
		bad("audit.retain: at least 1h, or 0")
	}
	if a.RetainSize != 0 && a.RetainSize < max(a.MaxSize, 1<<20) {
		bad("audit.retain_size: at least max_size, or 0")
	}
}

// validateSinks checks that the additional audit sinks are well-formed and distinct.
func (c *Config) validateSinks(bad func(string, ...any)) {
	files := []string{resolvePath(c.Audit.File)}
	names := map[string]bool{"file:" + files[0]: true}
	for _, text := range c.Audit.Sinks {
		u, err := sink.Parse(text)
		if err != nil {
			bad("audit.sinks: %q: %w", text, err)
			continue
		}
		name := u.String()
		if u.Kind == sink.File {
			path := resolvePath(u.Path)
			name = "file:" + path
			if other := slices.IndexFunc(files, func(f string) bool {
				return isRotatedName(f, path) ||
					isRotatedName(path, f)
			}); other >= 0 {
				bad("audit.sinks: %q: this file and %s collide: one has the name that the other gets when it is "+
					"rotated", text, files[other])
			}
			files = append(files, path)
			if c.DataDir != "" && isInsideDir(c.DataDir, u.Path) {
				bad("audit.sinks: %q: audit records are readable and may not be kept in data_dir, which holds ciphertext only", text)
			}
		}
		if names[name] {
			bad("audit.sinks: %q stands twice", text)
		}
		names[name] = true
	}
}

// isRotatedName reports whether rotating the original file could give it the name in path.
func isRotatedName(original, path string) bool {
	_, _, ok := chain.Rotated(original, filepath.Base(path))
	return ok && filepath.Dir(original) == filepath.Dir(path)
}

// parseProxy parses an IP address or a CIDR.
func parseProxy(text string) (netip.Prefix, error) {
	if addr, err := netip.ParseAddr(text); err == nil {
		addr = addr.Unmap().WithZone("")
		return netip.PrefixFrom(addr, addr.BitLen()), nil
	}
	p, err := netip.ParsePrefix(text)
	if err == nil && p.Addr().Is4In6() {
		err = errors.New("an IPv4 network is written as one")
	}
	return p.Masked(), err
}

func validateOneOf(bad func(string, ...any), name, value string, allowed ...string) {
	if !slices.Contains(allowed, value) {
		bad("%s: %q is not one of %s", name, value, strings.Join(allowed, ", "))
	}
}

func (c *Config) validateAPI(bad func(string, ...any)) {
	host, _, err := net.SplitHostPort(c.APIListen)
	if err != nil {
		bad("api_listen: %q is not host:port", c.APIListen)
	}
	u, err := url.Parse(c.APIAddr)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" || u.Path != "" {
		bad("api_addr: %q is not a URL such as https://kms1.example.com:8200", c.APIAddr)
	}
	switch {
	case !transport.ValidText(c.APIAddr):
		bad("api_addr: at most 255 characters of ASCII; the other nodes are told it")
	case c.Dev && !isLoopback(host):
		bad("dev: a development node serves plain HTTP and so listens on loopback only; %q is not", c.APIListen)
	case !c.Dev && (c.APITLS.CertFile == "" || c.APITLS.KeyFile == ""):
		bad("api_tls: cert_file and key_file are needed; the API is served over TLS only ('lockstep cert server' makes a certificate)")
	}
}

func (c *Config) validateVault(bad func(string, ...any)) {
	if c.VaultListen == "" {
		return
	}
	switch host, _, err := net.SplitHostPort(c.VaultListen); {
	case err != nil:
		bad("vault_listen: %q is not host:port", c.VaultListen)
	case c.VaultListen == c.APIListen:
		bad("vault_listen: choose another port than that of api_listen; the paths of the two APIs collide")
	case c.Dev && !isLoopback(host):
		bad("vault_listen: a development node serves plain HTTP and so listens on loopback only; %q is not", c.VaultListen)
	}
}

func (c *Config) validateMetrics(bad func(string, ...any)) {
	if c.MetricsListen != "" {
		if _, _, err := net.SplitHostPort(c.MetricsListen); err != nil {
			bad("metrics_listen: %q is not host:port", c.MetricsListen)
		}
	}
	if c.MetricsToken != "" && len(c.MetricsToken) < 16 {
		bad("metrics_token: a token has at least 16 characters")
	}
	if c.MetricsKeys < 0 || c.MetricsKeys > 1000 {
		bad("metrics_keys: from 0 to 1000")
	}
}

func isLoopback(host string) bool {
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}

func (c *Config) validatePeers(bad func(string, ...any)) {
	if _, _, err := net.SplitHostPort(c.PeerListen); err != nil {
		bad("peer_listen: %q is not host:port", c.PeerListen)
	}
	if _, _, err := net.SplitHostPort(c.PeerAddr); err != nil || !transport.ValidText(c.PeerAddr) {
		bad("peer_addr: %q is not host:port", c.PeerAddr)
	}
	if c.PeerTLS.CAFile == "" || c.PeerTLS.CertFile == "" || c.PeerTLS.KeyFile == "" {
		bad("peer_tls: ca_file, cert_file and key_file are needed ('lockstep cert ca' and 'lockstep cert node' make them)")
	}
	if len(c.Peers) > cluster.MaxMembers {
		bad("peers: a cluster has at most %d nodes, not %d", cluster.MaxMembers, len(c.Peers))
		return
	}
	self := false
	for i, p := range c.Peers {
		if !nodeNamePattern.MatchString(p.Name) {
			bad("peers: %q is not a node name", p.Name)
		}
		if _, _, err := net.SplitHostPort(p.Addr); err != nil {
			bad("peers: the address %q of %s is not host:port", p.Addr, p.Name)
		}
		for _, q := range c.Peers[:i] {
			if q.Name == p.Name || q.Addr == p.Addr {
				bad("peers: %s stands twice or shares its address", p.Name)
			}
		}
		self = self || p.Name == c.Name
	}
	if !self && (!c.Replica || len(c.Peers) == 0) {
		bad("peers: list the nodes of the cluster, %q itself included", c.Name)
	}
}

var logLevels = []string{"debug", "info", "warn", "error"}

// validateLog rejects unknown log levels, components and formats.
func validateLog(c LogConfig, bad func(string, ...any)) {
	validateOneOf(bad, "log.level", c.Level, logLevels...)
	validateOneOf(bad, "log.format", c.Format, "text", "json")
	seen := map[string]bool{}
	for i, one := range c.Levels {
		at := fmt.Sprintf("log.levels[%d]", i)
		component, level, _ := strings.Cut(one, "=")
		switch {
		case !slices.Contains(logs.Components, component):
			bad("%s: %q is none of the components %s", at, component, strings.Join(logs.Components, ", "))
		case seen[component]:
			bad("%s: %s has a level already", at, component)
		default:
			validateOneOf(bad, at, level, logLevels...)
		}
		seen[component] = true
	}
}

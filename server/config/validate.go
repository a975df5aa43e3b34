package config

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/audit/sink"
	"github.com/lockstep-kms/lockstep/internal/egress"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/seal/provider"
	"github.com/lockstep-kms/lockstep/server/backup/store"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/logs"
	"github.com/lockstep-kms/lockstep/service/keystore"
	"github.com/lockstep-kms/lockstep/transport"
)

var (
	nodeNamePattern  = text.Pattern(`^[a-z0-9]([a-z0-9.-]{0,61}[a-z0-9])?$`)
	accountIDPattern = text.Pattern(`^[0-9]{12}$`)
	regionPattern    = regexp.MustCompile(`^[a-z]{2}(-[a-z]+)+-[0-9]+$`)
	partitionPattern = text.Pattern(`^[a-z][a-z-]{0,31}$`)
)

// Validate checks c and returns all problems as one joined error.
func (c *Node) Validate() error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	if !nodeNamePattern().MatchString(c.Name) {
		bad("name: give this node a name of 1 to 63 characters a-z, 0-9, '-' and '.'")
	}
	if c.DataDir == "" {
		bad("data_dir: specify the directory that holds this node's state")
	}
	c.validateAPI(bad)
	c.validateVault(bad)
	c.validateKMIP(bad)
	c.validatePeers(bad)
	c.validateARNs(bad)
	if c.InitToken != "" && len(c.InitToken) < 16 {
		bad("init_token: must have at least 16 characters")
	}
	c.validateSite(bad)
	if c.StopDelay < 0 || c.StopDelay > 5*time.Minute {
		bad("stop_delay: must be from 0s to 5m")
	}
	c.validateMetrics(bad)
	c.validateAudit(bad)
	c.validateBackup(bad)
	c.validateAutoUnseal(bad)
	validateLog(c.Log, bad)
	if c.Limits.MaxBodyBytes < 16<<10 || c.Limits.MaxConcurrent < 1 || c.Limits.MaxKeysPerAccount < 0 {
		bad("limits: max_body_bytes must be at least 16384, max_concurrent at least 1, and max_keys_per_account " +
			"at least 0")
	}
	if c.Limits.MaxConnections < 0 {
		bad("limits: max_connections must be positive, or 0 for an automatic limit")
	}
	if c.Limits.MaxKeyBytes < 0 || c.Limits.MaxKeyBytes > 1<<50 {
		bad("limits: max_key_bytes_per_account must be from 0 to %d", int64(1<<50))
	}
	if c.Limits.MaxSecretBytes < 1 || c.Limits.MaxSecretBytes > 1<<50 {
		bad("limits: max_secret_bytes_per_account must be from 1 to %d", int64(1<<50))
	}
	switch size := c.Limits.MaxSecretValueBytes; {
	case size == 0:
	case size < kms.DefaultMaxSecretValue || size > kms.MaxSecretValue:
		bad("limits: max_secret_value_bytes must be from %d to %d", kms.DefaultMaxSecretValue, kms.MaxSecretValue)
	case size > kms.DefaultMaxSecretValue && c.Limits.MaxBodyBytes < 2*int64(size): // The REST API takes base64.
		bad("limits: max_secret_value_bytes needs a larger request size: set max_body_bytes to %d or more",
			2*size)
	}
	switch size := c.Limits.MaxPlaintextBytes; {
	case size != 0 && size < 4096 || size > kms.MaxPlaintext:
		bad("limits: max_plaintext_bytes must be from 4096 to %d", kms.MaxPlaintext)
	case size > 64<<10 && size > c.Limits.DefaultPayload(): // Smaller sizes have always been accepted.
		bad("limits: max_plaintext_bytes needs a larger request size: set max_body_bytes to %d or more", 2*size)
	}
	if c.Limits.RequestsPerSecond < 0 || c.Limits.RequestsBurst < 0 {
		bad("limits: requests_per_second and requests_burst must not be negative")
	}
	for _, p := range c.TrustedProxies {
		if _, err := ParseProxy(p); err != nil {
			bad("trusted_proxies: %q is neither an address nor a CIDR such as 10.0.0.0/8", p)
		}
	}
	if _, err := egress.ParseReach(c.IssuerHosts); err != nil {
		bad("issuer_hosts: %w", err)
	}
	if _, err := keystore.ParseReach(c.KeyStoreHosts); err != nil {
		bad("key_store_hosts: %w", err)
	}
	if (c.KeyStoreCertFile == "") != (c.KeyStoreKeyFile == "") {
		bad("key_store_cert_file and key_store_key_file: set both or neither")
	}
	if c.ClientCertificates && c.APITLS.CertFile == "" {
		bad("client_certificates: requires TLS; set api_tls")
	}
	if c.Raft.HeartbeatTimeout < 50*time.Millisecond || c.Raft.ElectionTimeout < c.Raft.HeartbeatTimeout || c.Raft.CommitTimeout < time.Millisecond {
		bad("raft: heartbeat_timeout must be at least 50ms, election_timeout at least heartbeat_timeout, and " +
			"commit_timeout at least 1ms")
	}
	if c.Raft.SnapshotInterval != 0 && c.Raft.SnapshotInterval < 5*time.Millisecond || c.Raft.CheckpointInterval < 0 {
		bad("raft: snapshot_interval must be at least 5ms, and checkpoint_interval must not be negative")
	}
	// The minimum for trailing_bytes is more than the log data that can be in flight to a follower.
	if c.Raft.SnapshotBytes < 0 || c.Raft.TrailingBytes != 0 && c.Raft.TrailingBytes < 4<<20 {
		bad("raft: trailing_bytes must be 0 or at least 4194304, and snapshot_bytes must not be negative")
	}
	if c.LevelSoak < time.Second {
		bad("level_soak: must be at least 1s; 'lockstep operator level take' finalizes an upgrade immediately")
	}
	return errors.Join(errs...)
}

func (c *Node) validateAudit(bad func(string, ...any)) {
	a := &c.Audit
	if a.File == "" {
		bad("audit.file: specify the audit log file; a node cannot serve requests without one")
	} else if c.DataDir != "" && isInsideDir(c.DataDir, a.File) {
		bad("audit.file: audit records are unencrypted and must not be kept in data_dir, which holds ciphertext only")
	}
	if !utf8.ValidString(a.File) {
		bad("audit.file: %q is not UTF-8", a.File)
	}
	validateOneOf(bad, "audit.durability", a.Durability, "write", "fsync")
	if a.Timeout < 10*time.Millisecond || a.Timeout > time.Minute {
		bad("audit.timeout: must be between 10ms and 1m")
	}
	if sinks := 1 + len(a.Sinks); a.Require < 1 || a.Require > sinks {
		bad("audit.require: must be from 1 to the number of sinks, %d", sinks)
	}
	c.validateSinks(bad)
	if a.MaxSize != 0 && a.MaxSize < 1<<20 {
		bad("audit.max_size: must be at least 1048576, or 0")
	}
	if a.MaxAge != 0 && a.MaxAge < time.Minute {
		bad("audit.max_age: must be at least 1m, or 0")
	}
	if a.Retain != 0 && a.Retain < time.Hour {
		bad("audit.retain: must be at least 1h, or 0")
	}
	if a.RetainSize != 0 && a.RetainSize < max(a.MaxSize, 1<<20) {
		bad("audit.retain_size: must be at least max_size, or 0")
	}
}

// validateSinks checks that the additional audit sinks are well-formed and distinct.
func (c *Node) validateSinks(bad func(string, ...any)) {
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
				bad("audit.sinks: %q: this file and %s collide: rotation would give one file the name "+
					"of the other", text, files[other])
			}
			files = append(files, path)
			if c.DataDir != "" && isInsideDir(c.DataDir, u.Path) {
				bad("audit.sinks: %q: audit records are unencrypted and must not be kept in data_dir, which holds "+
					"ciphertext only", text)
			}
		}
		if names[name] {
			bad("audit.sinks: %q is listed twice", text)
		}
		names[name] = true
	}
}

// isRotatedName reports whether rotating the original file could give it the name in path.
func isRotatedName(original, path string) bool {
	_, _, ok := chain.Rotated(original, filepath.Base(path))
	return ok && filepath.Dir(original) == filepath.Dir(path)
}

// ParseProxy parses an IP address or a CIDR.
func ParseProxy(text string) (netip.Prefix, error) {
	if addr, err := netip.ParseAddr(text); err == nil {
		addr = addr.Unmap().WithZone("")
		return netip.PrefixFrom(addr, addr.BitLen()), nil
	}
	p, err := netip.ParsePrefix(text)
	if err == nil && p.Addr().Is4In6() {
		err = errors.New("an IPv4 network must use IPv4 notation")
	}
	return p.Masked(), err
}

func validateOneOf(bad func(string, ...any), name, value string, allowed ...string) {
	if !slices.Contains(allowed, value) {
		bad("%s: %q is not one of %s", name, value, strings.Join(allowed, ", "))
	}
}

func (c *Node) validateAPI(bad func(string, ...any)) {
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
		bad("api_addr: can have at most 255 ASCII characters")
	case c.Dev && !IsLoopback(host):
		bad("dev: a development node serves plain HTTP and must listen on loopback only, not on %q", c.APIListen)
	case !c.Dev && (c.APITLS.CertFile == "" || c.APITLS.KeyFile == ""):
		bad("api_tls: cert_file and key_file are required; the API is served over TLS only ('lockstep cert server' " +
			"creates a certificate)")
	}
}

func (c *Node) validateVault(bad func(string, ...any)) {
	if c.VaultListen == "" {
		return
	}
	switch host, _, err := net.SplitHostPort(c.VaultListen); {
	case err != nil:
		bad("vault_listen: %q is not host:port", c.VaultListen)
	case c.VaultListen == c.APIListen:
		bad("vault_listen: must use a different port from api_listen; the paths of the two APIs collide")
	case c.Dev && !IsLoopback(host):
		bad("vault_listen: a development node serves plain HTTP and must listen on loopback only, not on %q",
			c.VaultListen)
	}
}

func (c *Node) validateKMIP(bad func(string, ...any)) {
	if f := c.KMIPTLS; f != (TLSFiles{}) && (f.CAFile == "" || f.CertFile == "" || f.KeyFile == "") {
		bad("kmip_tls: set ca_file, cert_file and key_file, or none of them to use the certificate of api_tls")
	}
	if c.KMIPListen == "" {
		return
	}
	switch host, _, err := net.SplitHostPort(c.KMIPListen); {
	case err != nil:
		bad("kmip_listen: %q is not host:port", c.KMIPListen)
	case slices.Contains([]string{c.APIListen, c.PeerListen, c.VaultListen, c.MetricsListen}, c.KMIPListen):
		bad("kmip_listen: KMIP needs a port of its own, usually 5696")
	case c.Dev && !IsLoopback(host):
		bad("kmip_listen: a development node must listen on loopback only, not on %q", c.KMIPListen)
	case c.Dev && c.APITLS.CertFile == "" && c.KMIPTLS.CertFile == "":
		bad("kmip_listen: KMIP needs the certificate of api_tls or of kmip_tls")
	}
}

func (c *Node) validateMetrics(bad func(string, ...any)) {
	if c.MetricsListen != "" {
		if _, _, err := net.SplitHostPort(c.MetricsListen); err != nil {
			bad("metrics_listen: %q is not host:port", c.MetricsListen)
		}
	}
	if c.MetricsToken != "" && len(c.MetricsToken) < 16 {
		bad("metrics_token: must have at least 16 characters")
	}
	if c.MetricsKeys < 0 || c.MetricsKeys > 1000 {
		bad("metrics_keys: must be from 0 to 1000")
	}
}

// IsLoopback reports whether host is a name or an address of the loopback interface.
func IsLoopback(host string) bool {
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}

func (c *Node) validatePeers(bad func(string, ...any)) {
	if _, _, err := net.SplitHostPort(c.PeerListen); err != nil {
		bad("peer_listen: %q is not host:port", c.PeerListen)
	}
	if _, _, err := net.SplitHostPort(c.PeerAddr); err != nil || !transport.ValidText(c.PeerAddr) {
		bad("peer_addr: %q is not host:port", c.PeerAddr)
	}
	if c.PeerTLS.CAFile == "" || c.PeerTLS.CertFile == "" || c.PeerTLS.KeyFile == "" {
		bad("peer_tls: ca_file, cert_file and key_file are required ('lockstep cert ca' and 'lockstep cert node' " +
			"create them)")
	}
	if len(c.Peers) > cluster.MaxMembers {
		bad("peers: a cluster can have at most %d nodes, not %d", cluster.MaxMembers, len(c.Peers))
		return
	}
	self := false
	for i, p := range c.Peers {
		if !nodeNamePattern().MatchString(p.Name) {
			bad("peers: %q is not a node name", p.Name)
		}
		if _, _, err := net.SplitHostPort(p.Addr); err != nil {
			bad("peers: the address %q of %s is not host:port", p.Addr, p.Name)
		}
		for _, q := range c.Peers[:i] {
			if q.Name == p.Name || q.Addr == p.Addr {
				bad("peers: %s is listed twice or shares its address", p.Name)
			}
		}
		self = self || p.Name == c.Name
	}
	if !self && (!c.Replica || len(c.Peers) == 0) {
		bad("peers: list the nodes of the cluster, including %q", c.Name)
	}
}

var logLevels = []string{"debug", "info", "warn", "error"}

// validateLog rejects unknown log levels, components and formats.
func validateLog(c Log, bad func(string, ...any)) {
	validateOneOf(bad, "log.level", c.Level, logLevels...)
	validateOneOf(bad, "log.format", c.Format, "text", "json")
	seen := map[string]bool{}
	for i, one := range c.Levels {
		at := fmt.Sprintf("log.levels[%d]", i)
		component, level, _ := strings.Cut(one, "=")
		switch {
		case !slices.Contains(logs.Components, component):
			bad("%s: %q is not one of the components %s", at, component, strings.Join(logs.Components, ", "))
		case seen[component]:
			bad("%s: %s already has a log level", at, component)
		default:
			validateOneOf(bad, at, level, logLevels...)
		}
		seen[component] = true
	}
}

func (c *Node) validateBackup(bad func(string, ...any)) {
	b := &c.Backup
	if (b.Schedule == 0) != (b.To == "") {
		bad("backup: 'schedule' and 'to' must be set together")
	}
	if b.Schedule != 0 && b.Schedule < time.Minute {
		bad("backup.schedule: must be at least 1m, or 0 to disable backups")
	}
	if b.Retain != 0 && b.Retain < time.Hour {
		bad("backup.retain: must be at least 1h, or 0 to keep backups forever")
	}
	to, err := store.At(b.To, func(string) string { return "" })
	switch _, directory := to.(store.Directory); {
	case err != nil:
		bad("backup.to: %w", err)
	case b.To == "-":
		bad("backup.to: scheduled backups must go to a directory or s3://BUCKET/PREFIX, not to standard output")
	case directory && b.To != "" && c.DataDir != "" && isInsideDir(c.DataDir, b.To):
		bad("backup.to: a backup in data_dir would be lost with the node's data; use another directory, preferably " +
			"on another machine")
	}
}

func (c *Node) validateSite(bad func(string, ...any)) {
	if c.Site != "" && !nodeNamePattern().MatchString(c.Site) {
		bad("site: can have at most 63 lower-case letters, digits, hyphens and dots, with a letter or digit " +
			"at each end")
	}
}

func (c *Node) validateAutoUnseal(bad func(string, ...any)) {
	if c.AutoUnseal == "" {
		return
	}
	scheme, path, err := provider.Parse(c.AutoUnseal)
	if err != nil {
		bad("auto_unseal: %w", err)
	}
	if scheme == provider.SchemeFile && c.DataDir != "" && isInsideDir(c.DataDir, path) {
		bad("auto_unseal: a key file in data_dir lets anyone decrypt a copy of that directory; keep the file " +
			"elsewhere, preferably on another disk")
	}
}

// IsName reports whether s can name a node or a site.
func IsName(s string) bool { return nodeNamePattern().MatchString(s) }

// CheckARNs checks the settings that are part of ARNs. An empty value stands for the default.
func CheckARNs(partition, account string, regions []string) (err error) {
	c := Default()
	c.Partition, c.OperatorAccountID = cmp.Or(partition, c.Partition), cmp.Or(account, c.OperatorAccountID)
	if len(regions) > 0 {
		c.Regions = regions
	}
	c.validateARNs(func(format string, args ...any) { err = errors.Join(err, fmt.Errorf(format, args...)) })
	return err
}

func (c *Node) validateARNs(bad func(string, ...any)) {
	if !partitionPattern().MatchString(c.Partition) {
		bad("partition: %q is not an ARN partition such as aws", c.Partition)
	}
	if !accountIDPattern().MatchString(c.OperatorAccountID) {
		bad("operator_account_id: must have 12 digits")
	}
	if len(c.Regions) == 0 {
		bad("regions: specify at least one region")
	}
	for i, r := range c.Regions {
		if !regionPattern.MatchString(r) {
			bad("regions: %q is not a region such as us-east-1", r)
		}
		if slices.Contains(c.Regions[:i], r) {
			bad("regions: %q is listed twice", r)
		}
	}
}
